-- Argo CD health check for KMSRotationPlan. The message is the plan's next step.
local os = require("os")

local healthByWaitingFor = {
  Nothing = "Healthy",    -- Ready
  Time = "Progressing",   -- Reconciling, and expected to advance unattended
  Operator = "Suspended", -- Reconciling, and waiting for a manual step
  Repair = "Degraded",    -- Stalled
}

local status = obj.status
if status == nil or status.next == nil then
  return {status = "Progressing", message = "The plan has not been reconciled yet. Check that bao-kms-manager is running."}
end
if status.observedGeneration ~= obj.metadata.generation then
  return {status = "Progressing", message = "The status is outdated. Check that bao-kms-manager is running."}
end
-- RFC 3339 timestamps in UTC sort chronologically.
if status.validUntil == nil or status.validUntil < os.date("!%Y-%m-%dT%H:%M:%SZ") then
  return {status = "Degraded", message = "The status has expired. Check that bao-kms-manager is running."}
end

local health = healthByWaitingFor[status.next.waitingFor]
if health == nil then
  return {status = "Unknown", message = "The plan is in an unknown state. Update this health check."}
end
return {status = health, message = status.next.message}

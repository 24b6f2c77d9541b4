-- Argo CD health check for KMSNodeReport. Reporters create these objects, so the check applies only
-- where Argo CD is configured to track them.
--
-- The check cannot detect a stale report left by a stopped reporter. Use the plan's NodesReporting
-- condition or the OpenBaoKMSNodeReportStale alert for that.
local status = obj.status
if status == nil or status.conditions == nil then
  return {status = "Progressing", message = "The reporter has not written a report yet."}
end
for _, condition in ipairs(status.conditions) do
  if condition.type == "ProviderReachable" and condition.status ~= "True" then
    return {status = "Degraded", message = condition.message}
  end
  if condition.type == "APIServerEncrypting" and condition.status == "False" then
    return {status = "Degraded", message = condition.message}
  end
end
if status.report == nil then
  return {status = "Progressing", message = "The provider has not reported yet."}
end
local readiness = status.report.readiness
if not readiness.ready then
  return {status = "Degraded", message = "The provider is not ready: " .. table.concat(readiness.reasons or {}, ", ")}
end
return {status = "Healthy", message = "The provider is ready."}

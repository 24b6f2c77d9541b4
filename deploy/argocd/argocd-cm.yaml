# Adds the health checks to argocd-cm. Keep the scripts identical to the .lua files in this directory.
#
#   kubectl -n argocd patch configmap argocd-cm --patch-file argocd-cm.yaml
#
# Argo CD reloads the ConfigMap automatically.
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
  namespace: argocd
data:
  resource.customizations.health.kms.baokms.io_KMSRotationPlan: |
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
  resource.customizations.health.kms.baokms.io_KMSNodeReport: |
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
  resource.customizations.health.kms.baokms.io_OpenBaoCluster: |
    -- Argo CD health check for OpenBaoCluster.
    --   Healthy      The cluster is ready or paused. Waiting for a paused cluster would block the
    --                commit that resumes it.
    --   Degraded     Manual intervention is required. The sync fails.
    --   Progressing  The controller is applying changes, or nodes are unavailable.
    local status = obj.status
    if status == nil or status.conditions == nil then
      return {status = "Progressing", message = "The cluster has not been reconciled yet. Check that bao-kms-openbao is running."}
    end
    if status.observedGeneration ~= obj.metadata.generation then
      return {status = "Progressing", message = "The status is outdated. Check that bao-kms-openbao is running."}
    end

    local ready = {message = "The controller has not set the Ready condition."}
    for _, condition in ipairs(status.conditions) do
      if condition.type == "Degraded" and condition.status == "True" then
        return {status = "Degraded", message = condition.message}
      end
      if condition.type == "Ready" then
        ready = condition
      end
    end
    if ready.status == "True" or ready.reason == "Paused" then
      return {status = "Healthy", message = ready.message}
    end
    return {status = "Progressing", message = ready.message}

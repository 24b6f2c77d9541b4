# Alerting rules for KMSRotationPlans and the manager. See the header of alerts.yaml for
# installation.
#
# Scrape these targets every 30s (at least once a minute):
#
#   - bao-kms-manager.
#   - kube-state-metrics with ../kube-state-metrics/custom-resource-state.yaml.
#
# If one Prometheus monitors several clusters, give both targets of each cluster the same `cluster`
# label.
#
# No alert is critical, because plans and reports are outside the data path, which alerts.yaml
# covers. The rules tolerate two missed scrapes so that a kube-state-metrics restart does not
# resolve an alert.
#
# Tests: plan-alerts_test.yaml (promtool test rules) and test/packaging/monitoring.
groups:
  - name: openbao-kms-plans
    rules:
      # The manager reconciles within seconds of a change, so 2m excludes transient states.
      - alert: OpenBaoKMSPlanStalled
        expr: >-
          max by (cluster, plan, reason) (
            last_over_time(baokms_plan_condition{condition="Stalled",status="True"}[1m30s])
          ) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: >-
            plan {{ $labels.plan }}{{ with $labels.cluster }} of cluster {{ . }}{{ end }}:
            stalled with reason {{ $labels.reason }}
          description: >-
            Run `kubectl baokms status {{ $labels.plan }}` to see the cause and the next step. A node is unhealthy or
            conflicts with the plan, a rewrite failed, or an approval lapsed. Do not retire versions or raise
            min_decryption_version until you know the cause.
          runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoKMSPlanStalled.md

      # An automatic rotation can need a manual step while nobody is watching. 4h allows for a
      # planned retirement. Optional steps never alert.
      - alert: OpenBaoKMSPlanWaitingForOperator
        expr: >-
          max by (cluster, plan, action) (last_over_time(baokms_plan_next_info{waiting_for="Operator"}[1m30s]))
        for: 4h
        labels:
          severity: warning
        annotations:
          summary: >-
            plan {{ $labels.plan }}{{ with $labels.cluster }} of cluster {{ . }}{{ end }}:
            waiting for the manual step {{ $labels.action }}
          description: >-
            Run `kubectl baokms status {{ $labels.plan }}` and perform the next step. The rotation or retirement
            cannot finish without it.
          runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoKMSPlanWaitingForOperator.md

      # A rotation takes about 10m plus the rewrite. Increase `for` if you use a long
      # spec.settleTime.
      - alert: OpenBaoKMSPlanSlow
        expr: >-
          max by (cluster, plan) (last_over_time(baokms_plan_next_info{waiting_for="Time"}[1m30s]))
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: >-
            plan {{ $labels.plan }}{{ with $labels.cluster }} of cluster {{ . }}{{ end }}:
            in progress for longer than expected
          description: >-
            Run `kubectl baokms status {{ $labels.plan }}` to see what the plan is waiting for. Late reports restart
            the settle time, and an unavailable webhook can block a rewrite.
          runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoKMSPlanSlow.md

      # The other plan alerts rely on a current status. This one needs no metrics from the manager.
      # 10m allows for a rollout.
      - alert: OpenBaoKMSPlanStatusStale
        expr: >-
          max by (cluster, plan) (last_over_time(baokms_plan_valid_until_timestamp_seconds[1m30s])) < time()
          or
          max by (cluster, plan) (last_over_time(baokms_plan_observed_generation[1m30s]))
            < max by (cluster, plan) (last_over_time(baokms_plan_generation[1m30s]))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            plan {{ $labels.plan }}{{ with $labels.cluster }} of cluster {{ . }}{{ end }}:
            the status is stale
          description: >-
            The status has expired or describes an earlier spec, so do not act on it. Run `kubectl -n baokms-system
            get pods,lease` and check the lease holder's log.
          runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoKMSPlanStatusStale.md

      # The reporter writes at least every 2m while the provider responds, and a report is valid for
      # 3m by default. 10m allows for a restart or drain. The value is a duration, so `for` is
      # unnecessary.
      - alert: OpenBaoKMSNodeReportStale
        expr: time() - max by (cluster, report, node) (last_over_time(baokms_node_report_observed_timestamp_seconds[1m30s])) > 600
        labels:
          severity: warning
        annotations:
          summary: >-
            node {{ $labels.node }}{{ with $labels.cluster }} of cluster {{ . }}{{ end }}: the provider last reported {{
            $value | humanizeDuration }} ago
          description: >-
            The node reporter is not running, cannot write its report or cannot reach the provider's report socket.
            Plans that include this node cannot converge. Run `kubectl get knr {{ $labels.report }} -o yaml`. If the
            ProviderReachable condition is False, its message gives the cause; otherwise, check the node's reporter pod.
            If the node or the provider was removed, delete the KMSNodeReport.
          runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoKMSNodeReportStale.md

      # A new plan can list a node before its reporter starts, so allow 15m. The join includes the
      # provider because nodes of different control planes can share a name in a management cluster.
      - alert: OpenBaoKMSNodeReportMissing
        expr: >-
          max by (cluster, provider, plan, node) (last_over_time(baokms_plan_node_ready[1m30s]))
          unless on (cluster, provider, node)
          max by (cluster, provider, node) (last_over_time(baokms_node_report_observed_timestamp_seconds[1m30s]))
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            plan {{ $labels.plan }}{{ with $labels.cluster }} of cluster {{ . }}{{ end }}: no report for node {{
            $labels.node }}
          description: >-
            The plan cannot converge until every node has a report. Verify the node name, and check for a reporter on
            that node with `kubectl -n baokms-system get pods -o wide`. Reporters run on nodes labeled
            node-role.kubernetes.io/control-plane and cannot start until the report socket's directory exists.
          runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoKMSNodeReportMissing.md

      # Only the leader exports plan metrics. Failover takes up to 15s, and 10m allows for a
      # rollout.
      - alert: OpenBaoKMSManagerAbsent
        expr: >-
          count by (cluster) (last_over_time(baokms_plan_info[1m30s]))
          unless on (cluster) count by (cluster) (last_over_time(baokms_manager_plans[1m30s]))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ with $labels.cluster }}cluster {{ . }}: {{ end }}no active manager for {{ $value }} plans
          description: >-
            Plan statuses are no longer updated. Encryption and the provider's commands do not depend on the manager.
            Run `kubectl -n baokms-system get pods,lease` and check the lease holder's log. If the manager is running,
            check that Prometheus scrapes it with a token that can get /metrics.
          runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoKMSManagerAbsent.md

      # Write conflicts are retried immediately and are not counted as errors. Other retries back
      # off to at most 1m, so a persistent failure appears in every 3m window. 10m allows for an API
      # server restart, which can cause about ten errors per plan.
      - alert: OpenBaoKMSManagerErrors
        expr: >-
          increase(controller_runtime_reconcile_errors_total{controller="plan"}[3m]) > 0
          and on (job, cluster, instance) baokms_manager_plans{phase="none"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }}{{ with $labels.cluster }} of cluster {{ . }}{{ end }}: the manager repeatedly fails
            to reconcile a plan
          description: >-
            A plan's status may be outdated. Run `kubectl -n baokms-system logs deployment/bao-kms-manager` to find the
            plan and the API server's error. Common causes are missing RBAC permissions and outdated CRDs.
          runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoKMSManagerErrors.md

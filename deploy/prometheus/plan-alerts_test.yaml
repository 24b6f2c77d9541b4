# promtool test rules plan-alerts_test.yaml
#
# Samples are 30s apart. Each alert has a firing and a non-firing case. Routine events must not
# alert: a rollout, a missed scrape or a plan with an optional next step.
rule_files:
  - plan-alerts.yaml
evaluation_interval: 30s

tests:
  - name: two healthy clusters with a manager failover and a rescheduled kube-state-metrics
    interval: 30s
    input_series:
      - {series: 'baokms_plan_info{job="ksm",cluster="a",instance="k1",plan="p",provider="x"}', values: '1x60 stale'}
      - {series: 'baokms_plan_info{job="ksm",cluster="a",instance="k2",plan="p",provider="x"}', values: '_x62 1x58'}
      - {series: 'baokms_plan_info{job="ksm",cluster="b",instance="k1",plan="p",provider="x"}', values: '1x120'}
      - {series: 'baokms_plan_condition{job="ksm",cluster="a",instance="k1",plan="p",condition="Stalled",status="True",reason="Consistent"}', values: '0x60 stale'}
      - {series: 'baokms_plan_condition{job="ksm",cluster="a",instance="k1",plan="p",condition="Stalled",status="False",reason="Consistent"}', values: '1x60 stale'}
      - {series: 'baokms_plan_next_info{job="ksm",cluster="b",instance="k1",plan="p",action="PlanRetirement",waiting_for="Nothing"}', values: '1x120'}
      - {series: 'baokms_plan_node_ready{job="ksm",cluster="a",instance="k1",plan="p",node="cp-1"}', values: '1x60 stale'}
      - {series: 'baokms_plan_node_ready{job="ksm",cluster="a",instance="k2",plan="p",node="cp-1"}', values: '_x62 1x58'}
      # Both clusters have a node named cp-1, and both reports stay fresh.
      - {series: 'baokms_node_report_observed_timestamp_seconds{job="ksm",cluster="a",instance="k1",report="x.cp-1",node="cp-1"}', values: '0+30x60 stale'}
      - {series: 'baokms_node_report_observed_timestamp_seconds{job="ksm",cluster="a",instance="k2",report="x.cp-1",node="cp-1"}', values: '_x62 1860+30x58'}
      - {series: 'baokms_node_report_observed_timestamp_seconds{job="ksm",cluster="b",instance="k1",report="x.cp-1",node="cp-1"}', values: '0+30x120'}
      - {series: 'baokms_manager_plans{job="m",cluster="a",instance="m1",phase="none"}', values: '0x60 stale'}
      - {series: 'baokms_manager_plans{job="m",cluster="a",instance="m2",phase="none"}', values: '_x64 0x56'}
      - {series: 'baokms_manager_plans{job="m",cluster="b",instance="m1",phase="none"}', values: '0x120'}
      # Past errors and a burst during an API server restart. An unrelated controller with the same
      # name fails continuously.
      - {series: 'controller_runtime_reconcile_errors_total{job="m",cluster="b",instance="m1",controller="plan"}', values: '7x50 16 18x69'}
      - {series: 'controller_runtime_reconcile_errors_total{job="other",cluster="b",instance="o",controller="plan"}', values: '0+5x120'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 25m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 31m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 60m, exp_samples: []}

  - name: transient and persistent stalls, with a missed scrape
    interval: 30s
    input_series:
      - {series: 'baokms_plan_condition{job="ksm",instance="k",plan="transient",condition="Stalled",status="True",reason="NodesDiverged"}', values: '0x5 1x1 0x20'}
      - {series: 'baokms_plan_condition{job="ksm",instance="k",plan="persistent",condition="Stalled",status="True",reason="NodesDiverged"}', values: '0x5 1 1 _ 1x20'}
    promql_expr_test:
      - expr: ALERTS{alertname="OpenBaoKMSPlanStalled",alertstate="firing"}
        eval_time: 4m30s
        exp_samples: []
      - expr: ALERTS{alertname="OpenBaoKMSPlanStalled",alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoKMSPlanStalled",alertstate="firing",plan="persistent",reason="NodesDiverged",severity="warning"}', value: 1}

  - name: waiting for time, for an operator and for an optional step
    interval: 30s
    input_series:
      - {series: 'baokms_plan_next_info{plan="optional",action="PlanRetirement",waiting_for="Nothing"}', values: '1x500'}
      - {series: 'baokms_plan_next_info{plan="manual",action="Rewrite",waiting_for="Operator"}', values: '1x500'}
      - {series: 'baokms_plan_next_info{plan="routine",action="Wait",reason="Settling",waiting_for="Time"}', values: '1x20 stale'}
      # A change of the reason does not reset the timer.
      - {series: 'baokms_plan_next_info{plan="slow",action="Wait",reason="Settling",waiting_for="Time"}', values: '1x99 stale'}
      - {series: 'baokms_plan_next_info{plan="slow",action="Wait",reason="Rewriting",waiting_for="Time"}', values: '_x100 1x200 stale'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1h59m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2h
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoKMSPlanSlow",alertstate="firing",plan="slow",severity="warning"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4h
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoKMSPlanWaitingForOperator",alertstate="firing",action="Rewrite",plan="manual",severity="warning"}', value: 1}

  - name: renewed, expired and unreconciled statuses
    interval: 30s
    input_series:
      - {series: 'baokms_plan_valid_until_timestamp_seconds{plan="renewed"}', values: '120+30x40'}
      - {series: 'baokms_plan_generation{plan="renewed"}', values: '2x40'}
      - {series: 'baokms_plan_observed_generation{plan="renewed"}', values: '1 2x39'}
      - {series: 'baokms_plan_valid_until_timestamp_seconds{plan="expired"}', values: '120x40'}
      - {series: 'baokms_plan_generation{plan="new"}', values: '1x40'}
      - {series: 'baokms_plan_observed_generation{plan="new"}', values: '-1x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 13m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoKMSPlanStatusStale",alertstate="firing",plan="expired",severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="OpenBaoKMSPlanStatusStale",alertstate="firing",plan="new",severity="warning"}', value: 1}

  - name: stale and missing node reports
    interval: 30s
    input_series:
      - {series: 'baokms_node_report_observed_timestamp_seconds{job="ksm",instance="k",report="x.cp-1",node="cp-1"}', values: '0+30x4 120x60'}
      - {series: 'baokms_node_report_observed_timestamp_seconds{job="ksm",instance="k",report="x.cp-3",node="cp-3"}', values: '0+30x64'}
      - {series: 'baokms_plan_node_ready{job="ksm",instance="k",plan="p",node="cp-1"}', values: '1x10 0x54'}
      - {series: 'baokms_plan_node_ready{job="ksm",instance="k",plan="p",node="cp-2"}', values: '0x64'}
      - {series: 'baokms_plan_node_ready{job="ksm",instance="k",plan="p",node="cp-3"}', values: '1x64'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 12m, exp_samples: []}
      - expr: ALERTS{alertname="OpenBaoKMSNodeReportStale",alertstate="firing"}
        eval_time: 12m30s
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoKMSNodeReportStale",alertstate="firing",report="x.cp-1",node="cp-1",severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertname="OpenBaoKMSNodeReportMissing",alertstate="firing"}', eval_time: 14m30s, exp_samples: []}
      - expr: ALERTS{alertname="OpenBaoKMSNodeReportMissing",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoKMSNodeReportMissing",alertstate="firing",plan="p",node="cp-2",severity="warning"}', value: 1}
    alert_rule_test:
      - alertname: OpenBaoKMSNodeReportStale
        eval_time: 14m
        exp_alerts:
          - exp_labels: {report: x.cp-1, node: cp-1, severity: warning}
            exp_annotations:
              summary: "node cp-1: the provider last reported 12m 0s ago"
              description: >-
                The node reporter is not running, cannot write its report or cannot reach the provider's report socket.
                Plans that include this node cannot converge. Run `kubectl get knr x.cp-1 -o yaml`. If the
                ProviderReachable condition is False, its message gives the cause; otherwise, check the node's reporter
                pod. If the node or the provider was removed, delete the KMSNodeReport.
              runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoKMSNodeReportStale.md

  - name: two control planes with identical node names in one management cluster
    interval: 30s
    input_series:
      - {series: 'baokms_node_report_observed_timestamp_seconds{job="ksm",instance="k",provider="x",report="x.cp-1",node="cp-1"}', values: '0+30x40'}
      - {series: 'baokms_plan_node_ready{job="ksm",instance="k",provider="x",plan="p",node="cp-1"}', values: '1x40'}
      - {series: 'baokms_plan_node_ready{job="ksm",instance="k",provider="y",plan="q",node="cp-1"}', values: '0x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoKMSNodeReportMissing",alertstate="firing",plan="q",provider="y",node="cp-1",severity="warning"}', value: 1}

  - name: manager is absent in one cluster, present in another, and has no plans in a third
    interval: 30s
    input_series:
      - {series: 'baokms_plan_info{job="ksm",cluster="a",instance="k",plan="p",provider="x"}', values: '1x60'}
      - {series: 'baokms_plan_info{job="ksm",cluster="a",instance="k",plan="q",provider="x"}', values: '1x60'}
      - {series: 'baokms_plan_info{job="ksm",cluster="b",instance="k",plan="p",provider="x"}', values: '1x60'}
      - {series: 'baokms_manager_plans{job="m",cluster="a",instance="m",phase="none"}', values: '0x10 stale'}
      - {series: 'baokms_manager_plans{job="m",cluster="b",instance="m",phase="none"}', values: '0x60'}
      - {series: 'baokms_manager_plans{job="m",cluster="c",instance="m",phase="none"}', values: '0x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m, exp_samples: []}
      - expr: ALERTS{alertname="OpenBaoKMSManagerAbsent",alertstate="firing"}
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoKMSManagerAbsent",alertstate="firing",cluster="a",severity="warning"}', value: 1}
    alert_rule_test:
      - alertname: OpenBaoKMSManagerAbsent
        eval_time: 17m
        exp_alerts:
          - exp_labels: {cluster: a, severity: warning}
            exp_annotations:
              summary: "cluster a: no active manager for 2 plans"
              description: >-
                Plan statuses are no longer updated. Encryption and the provider's commands do not depend on the
                manager. Run `kubectl -n baokms-system get pods,lease` and check the lease holder's log. If the manager
                is running, check that Prometheus scrapes it with a token that can get /metrics.
              runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoKMSManagerAbsent.md

  - name: status updates fail persistently
    interval: 30s
    input_series:
      - {series: 'baokms_manager_plans{job="m",instance="m",phase="none"}', values: '0x80'}
      - {series: 'controller_runtime_reconcile_errors_total{job="m",instance="m",controller="plan"}', values: '0x9 10+0.5x70'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m30s, exp_samples: []}
      - expr: ALERTS{alertname="OpenBaoKMSManagerErrors",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoKMSManagerErrors",alertstate="firing",job="m",instance="m",controller="plan",severity="warning"}', value: 1}

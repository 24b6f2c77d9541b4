# promtool test rules openbao-alerts_test.yaml
#
# Samples are 30s apart. Routine events must not alert: a leader election, a node restart, an
# intentional single-voter cluster or a controller failover.
rule_files:
  - openbao-alerts.yaml
evaluation_interval: 30s

tests:
  - name: leader election, node restart and controller failover
    interval: 30s
    input_series:
      - {series: 'baokms_openbao_info{job="ksm",cluster="m",openbao_namespace="keys",openbao="bao",version="2.7.2"}', values: '1x80'}
      - {series: 'baokms_openbao_voters_desired{instance="a",cluster="m",openbao_namespace="keys",openbao="bao"}', values: '3x40 stale'}
      - {series: 'baokms_openbao_voters_desired{instance="b",cluster="m",openbao_namespace="keys",openbao="bao"}', values: '_x44 3x36'}
      - {series: 'baokms_openbao_condition{instance="a",cluster="m",openbao_namespace="keys",openbao="bao",condition="Available",reason="HasLeader"}', values: '1x10 stale _ 1x28 stale'}
      - {series: 'baokms_openbao_condition{instance="a",cluster="m",openbao_namespace="keys",openbao="bao",condition="Available",reason="NoLeader"}', values: '_x11 0 stale'}
      - {series: 'baokms_openbao_failure_tolerance{instance="a",cluster="m",openbao_namespace="keys",openbao="bao"}', values: '1x10 _ 0x20 1x9 stale'}
      - {series: 'baokms_openbao_condition{instance="a",cluster="m",openbao_namespace="keys",openbao="bao",condition="Degraded",reason="AsExpected"}', values: '0x40 stale'}
      - {series: 'baokms_openbao_condition{instance="a",cluster="m",openbao_namespace="keys",openbao="bao",condition="Degraded",reason="Failed"}', values: '_x20 1x3 stale'}
      # A single-voter cluster has no failure tolerance by design.
      - {series: 'baokms_openbao_voters_desired{instance="a",cluster="m",openbao_namespace="test",openbao="bao"}', values: '1x80'}
      - {series: 'baokms_openbao_failure_tolerance{instance="a",cluster="m",openbao_namespace="test",openbao="bao"}', values: '0x80'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 13m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 16m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m, exp_samples: []}

  - name: CA expiry, CA rotation and restore drills
    interval: 1m
    input_series:
      - {series: 'baokms_openbao_certificate_expiration_timestamp_seconds{cluster="m",openbao_namespace="keys",openbao="bao",certificate="admin-ca"}', values: '950400x200'}
      - {series: 'baokms_openbao_certificate_expiration_timestamp_seconds{cluster="m",openbao_namespace="keys",openbao="bao",certificate="next-tls-ca"}', values: '315360000x200'}
      - {series: 'baokms_openbao_last_verified_restore_timestamp_seconds{cluster="m",openbao_namespace="keys",openbao="bao"}', values: '0x200'}
      - {series: 'baokms_openbao_restore_drill_interval_seconds{cluster="m",openbao_namespace="keys",openbao="bao"}', values: '3600x200'}
      - {series: 'baokms_openbao_certificate_expiration_timestamp_seconds{cluster="m",openbao_namespace="keys",openbao="healthy",certificate="tls-ca"}', values: '2592000x200'}
      - {series: 'baokms_openbao_certificate_expiration_timestamp_seconds{cluster="m",openbao_namespace="keys",openbao="healthy",certificate="serving"}', values: '86400x200'}
      - {series: 'baokms_openbao_last_verified_restore_timestamp_seconds{cluster="m",openbao_namespace="keys",openbao="healthy"}', values: '0x65 3900x65 7800x70'}
      - {series: 'baokms_openbao_restore_drill_interval_seconds{cluster="m",openbao_namespace="keys",openbao="healthy"}', values: '3600x200'}
    alert_rule_test:
      - {alertname: OpenBaoCAExpiring, eval_time: 10m, exp_alerts: []}
      - alertname: OpenBaoCAExpiring
        eval_time: 190m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: m, openbao_namespace: keys, openbao: bao, certificate: admin-ca}
            exp_annotations:
              summary: 'OpenBao bao of cluster m: admin-ca expires within 28 days'
              description: >-
                An expired CA breaks client connections (tls-ca), administrator logins (admin-ca), unsealing
                (seal-ca) or backups (s3-ca). Replace the CA as described in the runbook.
              runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoCAExpiring.md
      - {alertname: OpenBaoCARotationPending, eval_time: 10m, exp_alerts: []}
      - alertname: OpenBaoCARotationPending
        eval_time: 190m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: m, openbao_namespace: keys, openbao: bao}
            exp_annotations:
              summary: 'OpenBao bao of cluster m: clients must trust a new CA'
              description: >-
                Providers that lack the new CA will be unable to connect once it is in use. Install the current CA
                bundle on every client, then complete the rotation as described in the runbook.
              runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoCARotationPending.md
      - {alertname: OpenBaoRestoreNotVerified, eval_time: 10m, exp_alerts: []}
      - alertname: OpenBaoRestoreNotVerified
        eval_time: 190m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: m, openbao_namespace: keys, openbao: bao}
            exp_annotations:
              summary: 'OpenBao bao of cluster m: a successful restore drill is overdue'
              description: >-
                The backups may be unusable. Keep all seal keys, and check the RestoreVerified condition for the
                cause.
              runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoRestoreNotVerified.md

  - name: one cluster loses quorum and another is degraded
    interval: 30s
    input_series:
      - {series: 'baokms_openbao_condition{instance="a",openbao_namespace="keys",openbao="bao",condition="Available",reason="NoLeader"}', values: '_x4 0x20'}
      - {series: 'baokms_openbao_condition{instance="a",openbao_namespace="test",openbao="bao",condition="Available",reason="HasLeader"}', values: '1x24'}
      - {series: 'baokms_openbao_condition{instance="a",openbao_namespace="test",openbao="bao",condition="Degraded",reason="ResizeFailed"}', values: '_x4 1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m30s, exp_samples: []}
      - expr: ALERTS{alertname="OpenBaoNoLeader",alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoNoLeader",alertstate="firing",openbao_namespace="keys",openbao="bao",severity="critical"}', value: 1}
      - {expr: 'ALERTS{alertname="OpenBaoDegraded",alertstate="firing"}', eval_time: 6m30s, exp_samples: []}
      - expr: ALERTS{alertname="OpenBaoDegraded",alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoDegraded",alertstate="firing",openbao_namespace="test",openbao="bao",reason="ResizeFailed",severity="warning"}', value: 1}
    alert_rule_test:
      - alertname: OpenBaoNoLeader
        eval_time: 5m
        exp_alerts:
          - exp_labels: {openbao_namespace: keys, openbao: bao, severity: critical}
            exp_annotations:
              summary: "OpenBao bao: no leader, writes are unavailable"
              description: >-
                Dependent Kubernetes clusters keep running on cached keys, but an API server that restarts may be unable
                to read Secrets. Do not delete any volumes or pods. Run `kubectl -n keys describe openbaocluster bao`,
                inspect the pods, and recover the unavailable nodes.
              runbook_url: https://github.com/baokms/baokms/blob/main/docs/runbooks/OpenBaoNoLeader.md

  - name: snapshots fail for more than a day in one of two clusters
    interval: 1m
    input_series:
      - {series: 'baokms_openbao_last_snapshot_timestamp_seconds{instance="a",openbao_namespace="keys",openbao="bao"}', values: '3600x2000'}
      - {series: 'baokms_openbao_last_snapshot_timestamp_seconds{instance="a",openbao_namespace="test",openbao="bao"}', values: '72000x2000'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="OpenBaoSnapshotStale",alertstate="firing"}', eval_time: 30h, exp_samples: []}
      - expr: ALERTS{alertname="OpenBaoSnapshotStale",alertstate="firing"}
        eval_time: 32h
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoSnapshotStale",alertstate="firing",openbao_namespace="keys",openbao="bao",severity="warning"}', value: 1}

  - name: one key is backed up promptly, one late, and one does not exist
    interval: 1m
    input_series:
      - {series: 'baokms_openbao_key_latest_version{openbao_namespace="keys",openbao="bao",key="transit/prompt"}', values: '1 2x70'}
      - {series: 'baokms_openbao_key_backed_up_version{openbao_namespace="keys",openbao="bao",key="transit/prompt"}', values: '1 1 2x69'}
      - {series: 'baokms_openbao_key_latest_version{openbao_namespace="keys",openbao="bao",key="transit/late"}', values: '1 2x70'}
      - {series: 'baokms_openbao_key_backed_up_version{openbao_namespace="keys",openbao="bao",key="transit/late"}', values: '1x9 2x61'}
      - {series: 'baokms_openbao_key_latest_version{openbao_namespace="keys",openbao="bao",key="transit/missing"}', values: '0x71'}
      - {series: 'baokms_openbao_key_backed_up_version{openbao_namespace="keys",openbao="bao",key="transit/missing"}', values: '0x71'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoKeyNotBackedUp",alertstate="firing",openbao_namespace="keys",openbao="bao",key="transit/late",severity="critical"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 59m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 61m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoKeyMissing",alertstate="firing",openbao_namespace="keys",openbao="bao",key="transit/missing",severity="warning"}', value: 1}

  - name: a voter stays unavailable
    interval: 30s
    input_series:
      - {series: 'baokms_openbao_voters_desired{instance="a",openbao_namespace="keys",openbao="bao"}', values: '3x50'}
      - {series: 'baokms_openbao_failure_tolerance{instance="a",openbao_namespace="keys",openbao="bao"}', values: '1x4 0x45'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 17m, exp_samples: []}
      - expr: ALERTS{alertname="OpenBaoQuorumAtRisk",alertstate="firing"}
        eval_time: 18m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoQuorumAtRisk",alertstate="firing",openbao_namespace="keys",openbao="bao",severity="warning"}', value: 1}

  - name: controller is absent in one of two clusters
    interval: 30s
    input_series:
      - {series: 'baokms_openbao_info{job="ksm",cluster="a",openbao_namespace="keys",openbao="bao",version="2.7.2"}', values: '1x60'}
      - {series: 'baokms_openbao_info{job="ksm",cluster="b",openbao_namespace="keys",openbao="bao",version="2.7.2"}', values: '1x60'}
      - {series: 'baokms_openbao_voters_desired{instance="a",cluster="a",openbao_namespace="keys",openbao="bao"}', values: '3x10 stale'}
      - {series: 'baokms_openbao_voters_desired{instance="b",cluster="b",openbao_namespace="keys",openbao="bao"}', values: '3x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m, exp_samples: []}
      - expr: ALERTS{alertname="OpenBaoControllerAbsent",alertstate="firing"}
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="OpenBaoControllerAbsent",alertstate="firing",cluster="a",severity="warning"}', value: 1}

# kube-state-metrics configuration for the kms.baokms.io resources (tested with 2.18):
#
#   kube-state-metrics --custom-resource-state-config-file=custom-resource-state.yaml
#
# Requires the permissions in cluster-role.yaml. Labels contain only hashes of key IDs, and
# timestamps are Unix seconds. A series is absent while its field is unset: an unreconciled plan has
# no phase, and a plan that has not converged has no active version.
#
# To count a plan's nodes, use count by (plan) (baokms_plan_node_ready). The manager exports the
# number of converged nodes as baokms_manager_plan_nodes_converged.
kind: CustomResourceStateMetrics
spec:
  resources:
    - groupVersionKind: {group: kms.baokms.io, version: v1alpha1, kind: KMSRotationPlan}
      metricNamePrefix: baokms_plan
      # Unset fields are expected, so log them only at high verbosity.
      errorLogV: 5
      labelsFromPath:
        plan: [metadata, name]
        provider: [spec, providerName]
      metrics:
        - name: info
          help: Information about a KMSRotationPlan, including its provider name.
          each:
            type: Info
            info:
              labelsFromPath:
                provider: [spec, providerName]
        - name: generation
          help: The generation of the plan's spec.
          each:
            type: Gauge
            gauge: {path: [metadata, generation]}
        - name: observed_generation
          help: The last reconciled generation, or -1 before the first reconciliation. The status is outdated if this is below baokms_plan_generation.
          each:
            type: Gauge
            gauge: {path: [status, observedGeneration]}
        - name: valid_until_timestamp_seconds
          help: Unix time after which the status is stale unless the manager renews it.
          each:
            type: Gauge
            gauge: {path: [status, validUntil]}
        - name: next_info
          help: The next step of the plan, its cause, and whether it waits for Time, an Operator, a Repair or Nothing.
          each:
            type: Info
            info:
              labelsFromPath:
                action: [status, next, action]
                reason: [status, next, reason]
                waiting_for: [status, next, waitingFor]
        - name: phase
          help: The phase of the plan (1 for the current phase).
          each:
            type: StateSet
            stateSet:
              labelName: phase
              path: [status, phase]
              list: [Observing, Rotating, Settling, Rewriting, Retiring, Steady, Degraded]
        - name: condition
          help: The conditions of the plan (1 for each condition's current status).
          each:
            type: StateSet
            stateSet:
              labelName: status
              path: [status, conditions]
              labelsFromPath:
                condition: [type]
                reason: [reason]
              valueFrom: [status]
              list: ["True", "False", "Unknown"]
        - name: active_transit_version
          help: The Transit version that all nodes agree on.
          each:
            type: Gauge
            gauge: {path: [status, activeTransitVersion]}
        - name: rewrite_safe_after_timestamp_seconds
          help: Unix time after which data can be rewritten if the nodes remain converged.
          each:
            type: Gauge
            gauge: {path: [status, rewriteSafeAfter]}
        - name: retirement_before_version
          help: The lowest Transit version that the retirement keeps.
          each:
            type: Gauge
            gauge: {path: [spec, retirement, beforeVersion]}
        - name: safe_min_decryption_version
          help: The highest min_decryption_version that is safe for the current nodes. Absent unless MinimumSafe is True.
          each:
            type: Gauge
            gauge: {path: [status, safeMinDecryptionVersion]}
        - name: retirement_nodes_applied
          help: Number of nodes that have applied the retirement.
          each:
            type: Gauge
            gauge: {path: [status, retirement, nodesApplied]}
        - name: node_ready
          help: Whether the node is ready. Also 0 if the node has no valid report.
          each:
            type: Gauge
            gauge:
              path: [status, nodes]
              labelsFromPath:
                node: [name]
              valueFrom: [ready]

    - groupVersionKind: {group: kms.baokms.io, version: v1alpha1, kind: KMSNodeReport}
      metricNamePrefix: baokms_node_report
      errorLogV: 5
      labelsFromPath:
        report: [metadata, name]
        provider: [spec, providerName]
        node: [spec, nodeName]
      metrics:
        - name: info
          help: Information about a KMSNodeReport, including the provider's version and configuration fingerprint.
          each:
            type: Info
            info:
              labelsFromPath:
                version: [status, report, provider, version]
                fingerprint: [status, report, provider, fingerprint]
        - name: observed_timestamp_seconds
          help: Unix time of the provider's last response to its reporter.
          each:
            type: Gauge
            gauge: {path: [status, observedAt]}
        - name: provider_reachable
          help: Whether the provider responds to its reporter.
          each:
            type: Gauge
            gauge:
              path: [status, conditions, "[type=ProviderReachable]", status]
        - name: ready
          help: Whether the provider was ready in its last report.
          each:
            type: Gauge
            gauge: {path: [status, report, readiness, ready]}
        - name: unready_reason_info
          help: The reasons why the provider was not ready in its last report.
          each:
            type: Info
            info:
              path: [status, report, readiness, reasons]
              labelsFromPath:
                reason: []
        - name: active_transit_version
          help: The Transit version that the node encrypts with.
          each:
            type: Gauge
            gauge: {path: [status, report, activeKey, transitVersion]}
        - name: active_key_info
          help: The hash of the key ID that the node encrypts with.
          each:
            type: Info
            info:
              path: [status, report, activeKey]
              labelsFromPath:
                key_id_hash: [keyIdHash]
        - name: rotation_state
          help: The rotation state of the node (1 for the current state).
          each:
            type: StateSet
            stateSet:
              labelName: state
              path: [status, report, rotation, state]
              list: [active, pending, unknown]
        - name: preflight_result
          help: The worst result of the node's preflight checks (1 for the current result).
          each:
            type: StateSet
            stateSet:
              labelName: result
              path: [status, report, preflight, result]
              list: [pass, warn, unknown, fail]

    # The controller exports all other OpenBaoCluster metrics. This one detects its absence.
    - groupVersionKind: {group: kms.baokms.io, version: v1alpha1, kind: OpenBaoCluster}
      metricNamePrefix: baokms_openbao
      errorLogV: 5
      labelsFromPath:
        openbao_namespace: [metadata, namespace]
        openbao: [metadata, name]
      metrics:
        - name: info
          help: Information about an OpenBaoCluster, including its desired version.
          each:
            type: Info
            info:
              labelsFromPath:
                version: [spec, version]

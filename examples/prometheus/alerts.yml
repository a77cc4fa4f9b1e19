groups:
  - name: shoal
    rules:
      - alert: ShoalNodeDown
        expr: up{job="shoal"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Look at its log. The other nodes serve its calls.
      - alert: ShoalMembersFailed
        expr: max(shoal_members{status="dead"}) > 0
        for: 5m
        annotations:
          summary: "{{ $value }} members have failed and did not return"
          description: "`shoal members` names them. Start them again, or forget them: `shoal forget NAME`."
      - alert: ShoalClusterSplit
        expr: count(count_values("epoch", shoal_cluster_epoch)) > 1
        for: 2m
        annotations:
          summary: Nodes follow different masters
          description: A network partition lies between them, or they were started without a common `--join`. Both sides serve.
      - alert: ShoalNoMaster
        expr: min(shoal_cluster_has_master) == 0
        for: 1m
        annotations:
          summary: A node has no master
          description: Calls continue, deploys do not. Look at the network between the nodes.
      - alert: ShoalUnderReplicated
        expr: max(shoal_catalog_under_replicated_versions) > 0
        for: 5m
        annotations:
          summary: "{{ $value }} versions have too few copies"
          description: Do not remove any machine. `shoal doctor` names the nodes that block the repair.
      - alert: ShoalCodeUnavailable
        expr: max(shoal_catalog_unavailable_versions) > 0
        for: 1m
        annotations:
          summary: "No reachable node has the code of {{ $value }} versions"
          description: Start the nodes that are down, or deploy the versions that `shoal doctor` names again.
      - alert: ShoalCallsFail
        expr: |
          sum(rate(shoal_gateway_calls_total{outcome!~"ok|aborted"}[5m]))
            / sum(rate(shoal_gateway_calls_total[5m])) > 0.05
        for: 5m
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls fail"
          description: The label `outcome` has the reason, `shoal logs` the errors of functions.
      - alert: ShoalCallsWait
        expr: sum by (instance) (shoal_gateway_queued) > 100
        for: 2m
        annotations:
          summary: "{{ $value }} calls wait on {{ $labels.instance }}"
          description: Functions are at their limits of instances or concurrency. Raise these, or add a node.
      - alert: ShoalClientsRefused
        expr: sum by (instance) (increase(shoal_gateway_clients_refused_total[5m])) > 0
        annotations:
          summary: "{{ $labels.instance }} refuses connections of clients"
          description: It has as many as it can serve. Raise the limit on open files (`LimitNOFILE=`), or add a node.
      - alert: ShoalDatagramsBlocked
        expr: sum by (instance) (shoal_membership_detours) > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} does not reach {{ $value }} members by UDP"
          description: Open the gossip port for UDP between all nodes.

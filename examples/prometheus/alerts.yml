groups:
  - name: shoal
    rules:
      - alert: ShoalNodeDown
        expr: up{job="shoal"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: Check the node's log. The other nodes are handling its traffic.
      - alert: ShoalMembersFailed
        expr: max(shoal_members{status="dead"}) > 0
        for: 5m
        annotations:
          summary: "{{ $value }} members have failed and not rejoined"
          description: "List them with `shoal members`, then restart them or remove them with `shoal forget NAME`."
      - alert: ShoalClusterSplit
        expr: count(count_values("epoch", shoal_cluster_epoch)) > 1
        for: 2m
        annotations:
          summary: Nodes follow different masters
          description: The network is partitioned, or the nodes do not share a `--join` seed. Both sides keep serving requests.
      - alert: ShoalNoMaster
        expr: min(shoal_cluster_has_master) == 0
        for: 1m
        annotations:
          summary: A node has no master
          description: Calls still work, but deploys fail. Check connectivity between the nodes.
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
          summary: "{{ $value | humanizePercentage }} of calls are failing"
          description: See the `outcome` label for the cause, and `shoal logs` for function errors.
      - alert: ShoalAppFails
        expr: |
          sum by (function) (rate(shoal_gateway_responses_total{status=~"5.."}[5m]))
            / sum by (function) (rate(shoal_gateway_responses_total[5m])) > 0.05
        for: 5m
        annotations:
          summary: "{{ $labels.function }} answers {{ $value | humanizePercentage }} of requests with a server error"
          description: List them with `shoal logs --status 5xx`.
      - alert: ShoalCallsWait
        expr: sum by (instance) (shoal_gateway_queued) > 100
        for: 2m
        annotations:
          summary: "{{ $value }} calls are queued on {{ $labels.instance }}"
          description: Functions have reached their instance or concurrency limits. Raise the limits or add a node.
      - alert: ShoalClientsRefused
        expr: sum by (instance) (increase(shoal_gateway_clients_refused_total[5m])) > 0
        annotations:
          summary: "{{ $labels.instance }} is rejecting client connections"
          description: The node has reached its connection limit. Raise the open file limit (`LimitNOFILE=`), or add a node.
      - alert: ShoalDatagramsBlocked
        expr: sum by (instance) (shoal_membership_detours) > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $value }} members over UDP"
          description: Open the gossip port for UDP between all nodes.
      - alert: ShoalCertificateExpiring
        expr: max(shoal_certificate_hosts{status="expiring"}) > 0
        for: 5m
        annotations:
          summary: "The certificates of {{ $value }} hosts expire soon"
          description: Run `shoal cert list` to see why they have not been renewed.
      - alert: ShoalCertificateUnusable
        expr: sum by (instance) (shoal_certificate_hosts{status=~"expired|failed|missing|unreadable"}) > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has no usable certificate for {{ $value }} hosts"
          description: Visitors cannot connect over HTTPS. `shoal cert list` shows the cause.
      - alert: ShoalProblem
        expr: max(shoal_problems) > 0
        for: 5m
        annotations:
          summary: "{{ $value }} of the cluster's checks fail"
          description: Run `shoal doctor` to see each cause and its remedy.

# Prometheus alert rules for kvd. They expect one scrape job named kvd, with every node as a target.
groups:
  - name: kvd
    rules:
      - alert: KvdNodeDown
        expr: up{job="kvd"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer. Check its process and its log."
      - alert: KvdPartitionsLeaderless
        expr: kvd_partitions_leaderless > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no leader for {{ $value }} partitions of {{ $labels.keyspace }}."
      - alert: KvdLinkDown
        expr: kvd_peer_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no link to node {{ $labels.peer }}."
      - alert: KvdUnderReplicated
        expr: kvd_raft_under_replicated > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} miss a replica. See kvctl status."
      - alert: KvdFrequentElections
        expr: increase(kvd_raft_elections_total[10m]) > 4 * kvd_raft_replicas
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Leaders keep changing on {{ $labels.instance }}. Look for a slow network or a starved process."
      - alert: KvdFollowerBehind
        expr: kvd_raft_follower_lag_entries > 100000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A follower of {{ $labels.instance }} is {{ $value }} entries behind."
      - alert: KvdReplicaQuarantined
        expr: kvd_raft_quarantined > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} died twice at one log entry. Run kvctl partition quarantine."
      - alert: KvdReplicaRolledBack
        expr: kvd_raft_rolled_back_total > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found a replica that had lost committed entries. Was a directory restored?"
      - alert: KvdHintsUndelivered
        expr: kvd_ap_hints > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} holds {{ $value }} rows for owners that it cannot reach."
      - alert: KvdRequestsFailing
        expr: >
          rate(kvd_request_failures_total[5m])
          > 0.01 * sum without (protocol, kind) (rate(kvd_request_duration_seconds_count{kind!="other"}[5m]))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} fails more than 1% of its reads and writes."
      - alert: KvdHighLatency
        expr: >
          histogram_quantile(0.99,
            sum without (protocol) (rate(kvd_request_duration_seconds_bucket{kind!="other"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The slowest 1% of {{ $labels.kind }}s on {{ $labels.instance }} take over 250 ms. See SLOWLOG."
      - alert: KvdDiskFull
        expr: kvd_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full. Delete keys or add space."
      - alert: KvdDiskStalled
        expr: kvd_disk_stalled == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} does not complete writes."
      - alert: KvdClockWrong
        expr: kvd_clock_alarm == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The wall clock of {{ $labels.instance }} disagrees with the other nodes. Check its time service."
      - alert: KvdPartitionClockAhead
        expr: kvd_partition_clock_ahead_seconds > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A partition on {{ $labels.instance }} expires keys early. Run kvctl clock reset."
      - alert: KvdConnectionsNearLimit
        expr: kvd_connections > 0.9 * kvd_connections_limit
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near limit.connections."
      - alert: KvdOverloaded
        expr: kvd_open_requests > 0.2 * kvd_open_requests_limit
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} requests wait on {{ $labels.instance }}; clients are being slowed down."

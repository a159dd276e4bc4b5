# Prometheus alert rules for kvd. They expect one scrape job named kvd, with every node as a target.
# Those on kvd_findings fire for what `kvctl doctor` lists, which also prints the command that mends it.
# The annotation `runbook` names the section of the manual to follow.
groups:
  - name: kvd
    rules:
      - alert: KvdNodeDown
        expr: up{job="kvd"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer. Check its process and its log."
          runbook: docs/guide/runbook.md#a-dead-machine
      - alert: KvdPartitionsLeaderless
        expr: kvd_partitions_leaderless > 0 and on (instance) kvd_findings{check="leaderless"} > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no leader for {{ $value }} partitions of {{ $labels.keyspace }}."
      - alert: KvdLinkDown
        expr: kvd_peer_up == 0 and on (instance) kvd_findings{check="node_unreachable"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no link to node {{ $labels.peer }}."
          runbook: docs/guide/runbook.md#a-dead-machine
      - alert: KvdUnderReplicated
        expr: kvd_findings{check="under_replicated"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows partitions with too few replicas. Run kvctl doctor."
          runbook: docs/guide/runbook.md#a-dead-machine
      - alert: KvdReplicasMisplaced
        expr: kvd_findings{check="misplaced"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows replicas in the wrong zones. Run kvctl doctor."
      - alert: KvdMachineMajority
        expr: kvd_findings{check="machine_majority"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows partitions whose majority depends on one machine. Run kvctl doctor."
      - alert: KvdZoneMissing
        expr: kvd_findings{check="zone_missing"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no zone, but other nodes have one. Run kvctl doctor."
          runbook: docs/guide/production.md#three-sites
      - alert: KvdConnectionsFull
        expr: kvd_findings{check="connections_full"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses clients at limit.connections. Run kvctl doctor."
      - alert: KvdAtLimit
        expr: kvd_findings{check="overloaded"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses work at a limit. Run kvctl doctor."
      - alert: KvdBudgetSpent
        expr: kvd_findings{check="budget_spent"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A keyspace has used up its budget, and refuses growth. Run kvctl doctor."
      - alert: KvdTransactionsCross
        expr: kvd_findings{check="transactions_cross"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Many transactions of {{ $labels.instance }} span partitions. Run kvctl doctor."
      - alert: KvdNodeStopping
        expr: kvd_findings{check="node_stopping"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is stuck stopping. Run kvctl doctor."
      - alert: KvdStateDamaged
        expr: kvd_findings{check="state_damaged"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has set damaged state aside. Run kvctl doctor."
      - alert: KvdFrequentElections
        expr: increase(kvd_raft_elections_total[10m]) > 4 * kvd_raft_replicas
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Leaders keep changing on {{ $labels.instance }}. Look for a slow network or a starved process."
      - alert: KvdFollowerBehind
        expr: kvd_findings{check="replica_behind"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A replica on {{ $labels.instance }}, or a follower of it, is behind. Run kvctl doctor."
      - alert: KvdReplicaQuarantined
        expr: kvd_findings{check="quarantined"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} died twice at one log entry. Run kvctl partition quarantine."
      - alert: KvdReplicaRolledBack
        expr: kvd_findings{check="rolled_back"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found a replica that had lost committed entries. Was a directory restored?"
      - alert: KvdDiverged
        expr: kvd_findings{check="diverged"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has set aside writes that the cluster has lost. Run kvctl doctor."
      - alert: KvdUnownedRows
        expr: kvd_findings{check="unowned_rows"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} holds elements of collections that have no key. Run kvctl doctor."
      - alert: KvdStrayKeys
        expr: kvd_findings{check="stray_keys"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} holds keys that scripts wrote into the wrong group. Run kvctl doctor."
      - alert: KvdHintsUndelivered
        expr: kvd_findings{check="hints_old"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has long held rows for other owners. Run kvctl doctor."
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
        expr: kvd_findings{check="disk_full"} > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full. Delete keys or add space."
          runbook: docs/guide/runbook.md#a-full-disk
      - alert: KvdDiskStalled
        expr: kvd_findings{check="disk_stalled"} > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} does not complete writes."
      - alert: KvdLinkBroken
        expr: kvd_findings{check="link_broken"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches another node only through a third. kvctl doctor names the link."
      - alert: KvdElectionTooShort
        expr: kvd_findings{check="election_too_short"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The raft.election of {{ $labels.instance }} is too short for its distance to another node."
      - alert: KvdClockWrong
        expr: kvd_findings{check="clock_wrong"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The wall clock of {{ $labels.instance }} disagrees with the other nodes. Check its time service."
          runbook: docs/guide/runbook.md#a-wrong-clock
      - alert: KvdPartitionClockAhead
        expr: kvd_findings{check="partition_clock_ahead"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A partition on {{ $labels.instance }} expires keys early. Set the clocks, then kvctl clock reset."
          runbook: docs/guide/runbook.md#a-wrong-clock
      - alert: KvdMajorityLost
        expr: kvd_findings{check="majority_lost"} > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no majority of some partitions. Run kvctl doctor."
          runbook: docs/guide/runbook.md#a-lost-majority
      - alert: KvdNoCluster
        expr: kvd_findings{check="no_cluster"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has not heard from its cluster, or is refused by it. Run kvctl doctor."
      - alert: KvdDiskFilling
        expr: kvd_findings{check="disk_filling"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full, or fills fast. Run kvctl doctor."
          runbook: docs/guide/runbook.md#a-full-disk
      - alert: KvdJobStuck
        expr: kvd_findings{check="job_stuck"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} jobs make no progress. Run kvctl doctor."
      - alert: KvdSagaStuck
        expr: kvd_findings{check="saga_stuck"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} sagas are stuck. Run kvctl doctor."
      - alert: KvdPurgeStuck
        expr: kvd_findings{check="purge_stuck"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot purge tombstones. Run kvctl doctor."
      - alert: KvdMixedVersions
        expr: kvd_findings{check="mixed_versions"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs another version than some other node. Run kvctl doctor."
          runbook: docs/guide/runbook.md#a-rolling-upgrade
      - alert: KvdUpgradeUnfinished
        expr: kvd_findings{check="upgrade_unfinished"} > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "Every node is upgraded, but the upgrade is not finalized. Run kvctl doctor."
          runbook: docs/guide/runbook.md#a-rolling-upgrade
      - alert: KvdCertificateExpiring
        expr: kvd_findings{check="certificate_expiring"} > 0
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires soon. Run kvctl doctor."
      - alert: KvdCertificateExpired
        expr: kvd_findings{check="certificate_expired"} > 0
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} has expired. Run kvctl doctor."
      - alert: KvdCopyWaits
        expr: kvd_findings{check="copy_waits"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs on a copied directory, and waits for its peers. Run kvctl doctor."
          runbook: docs/guide/recovery.md#restoring-an-older-copy-of-a-node
      - alert: KvdBootstrapOption
        expr: kvd_findings{check="bootstrap_option"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still runs with --bootstrap. Run kvctl doctor."
          runbook: docs/guide/deployment.md#form-the-cluster
      - alert: KvdClientAuthorityExpiring
        expr: kvd_findings{check="client_ca_expiring"} > 0
        labels: {severity: warning}
        annotations:
          summary: "An authority in tls.client_ca of {{ $labels.instance }} expires soon or has expired. Run kvctl doctor."
      - alert: KvdClientAuthorityExpired
        expr: kvd_findings{check="client_ca_expired"} > 0
        labels: {severity: critical}
        annotations:
          summary: "Every authority in tls.client_ca of {{ $labels.instance }} has expired. Run kvctl doctor."
      - alert: KvdFileRefused
        expr: kvd_findings{check="file_refused"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has refused a changed file, so its next start could fail. Run kvctl doctor."
      - alert: KvdPlainText
        expr: kvd_findings{check="plain_text"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still accepts plain text. Run kvctl doctor."
      - alert: KvdRightsUnconfirmed
        expr: kvd_findings{check="rights_unconfirmed"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A node has not confirmed that a right has ended. Run kvctl doctor."
      - alert: KvdRightsDistrusted
        expr: kvd_findings{check="rights_distrusted"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is cut off, and refuses the cluster's users. Run kvctl doctor."
      - alert: KvdArchiveBehind
        expr: kvd_findings{check="archive_behind"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The newest moment that the archive can restore is old. Run kvctl doctor."
          runbook: docs/guide/runbook.md#keep-an-archive
      - alert: KvdArchiveRefused
        expr: kvd_findings{check="archive_refused"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The cluster is not archived, because the archive has another history. Run kvctl doctor."
          runbook: docs/guide/archive.md#timelines
      - alert: KvdArchiveGap
        expr: kvd_findings{check="archive_gap"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The archive has a gap, in which no moment can be restored. Run kvctl doctor."
          runbook: docs/guide/archive.md#gaps-and-damage
      - alert: KvdArchiveDamaged
        expr: kvd_findings{check="archive_damaged"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A chunk of the archive is missing or damaged. Run kvctl doctor."
          runbook: docs/guide/archive.md#gaps-and-damage
      - alert: KvdArchiveLost
        expr: kvd_findings{check="archive_lost"} > 0
        labels: {severity: critical}
        annotations:
          summary: "The archive, or its backup of the AP keyspaces, was deleted or is not mounted. Run kvctl doctor."
          runbook: docs/guide/archive.md#a-lost-archive
      - alert: KvdNoPrimary
        expr: kvd_findings{check="no_primary"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A switchover or a promotion is not finished, so neither site may take writes. Run kvctl doctor."
          runbook: docs/guide/standby.md#switching-over
      - alert: KvdStandbyBehind
        expr: kvd_findings{check="standby_behind"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The standby of {{ $labels.instance }} has fallen behind. Run kvctl doctor."
          runbook: docs/guide/runbook.md#lose-a-site
      - alert: KvdRestoreUnfinished
        expr: kvd_findings{check="restore_unfinished"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A keyspace refuses commands until its restore ends. Run kvctl doctor."
          runbook: docs/guide/archive.md#restoring-a-moment
      - alert: KvdMigrationUnfinished
        expr: kvd_findings{check="migration_unfinished"} > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "Migrated keys do not expire until the migration is finished. Run kvctl doctor."
          runbook: docs/guide/migration.md#cut-over
      - alert: KvdMasterNameUnknown
        expr: kvd_findings{check="master_name_unknown"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Sentinel clients ask {{ $labels.instance }} for an unknown master name. Run kvctl doctor."
          runbook: docs/guide/applications.md
      - alert: KvdClientAddress
        expr: kvd_findings{check="client_address"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients cannot use the address that {{ $labels.instance }} announces. Run kvctl doctor."
          runbook: docs/guide/applications.md#behind-nat
      - alert: KvdBackupOld
        expr: kvd_findings{check="backup_old"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows of no recent backup. Run kvctl doctor."
          runbook: docs/guide/runbook.md#take-backups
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

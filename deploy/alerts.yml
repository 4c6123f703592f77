# Prometheus alerting rules for Cairn. Add this file to `rule_files`; the rules expect a scrape job named cairn.
groups:
  - name: cairn
    rules:
      - alert: CairnInstanceDown
        expr: up{job="cairn"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer. `cairn status` shows what depends on it."
      - alert: CairnReplicaSetUnavailable
        expr: cairn_replicaset_unavailable == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The replica set {{ $labels.replicaset }} does not serve. `cairn status` shows why."
      - alert: CairnNoPrimaryLeader
        # Only the primary leader serves the second metric, and only from cluster version 10 on.
        expr: max by (job) (cairn_cluster_version) >= 10 unless count by (job) (cairn_replicaset_unavailable)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The primary replica set has no leader that answers. `cairn status` shows why."
      - alert: CairnDiskStalled
        expr: cairn_disk_wait_seconds > 2
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} has completed no WAL sync for {{ $value }} s."
      - alert: CairnClockStepped
        expr: abs(cairn_clock_step_seconds) > 0.5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The system clock of {{ $labels.instance }} is off by {{ $value }} s. Synchronize it."
      - alert: CairnClockWrong
        expr: cairn_machine_clock_wrong == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.machine }} differs from the others. Synchronize it."
      - alert: CairnNoFaultTolerance
        expr: cairn_machine_needed_by > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Data would not be served if {{ $labels.machine }} failed. `cairn status` shows what is missing."
      - alert: CairnLongCommitWait
        expr: cairn_commit_wait_seconds > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Commits on {{ $labels.instance }} wait {{ $value }} s for other clocks. Synchronize the clocks."
      - alert: CairnLinkBroken
        expr: cairn_broken_links > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot connect to {{ $value }} instances. `cairn status` names them."
      - alert: CairnNoCatalogLease
        expr: cairn_catalog_lease == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach the leader of the primary replica set."
      - alert: CairnFollowerBehind
        expr: cairn_raft_lag_entries > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} lacks {{ $value }} log entries."
      - alert: CairnFrequentElections
        expr: changes(cairn_raft_leader[15m]) > 4
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps gaining and losing the leadership. Its log has the reasons."
      - alert: CairnSlotLost
        expr: cairn_slot_lost == 1
        labels: { severity: warning }
        annotations:
          summary: "The replication slot {{ $labels.slot }} has been invalidated."

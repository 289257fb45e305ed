# Tests docs/alerts.yml with synthetic metrics. Run `cargo xtask alerts` or `promtool test rules testing/alerts.yml`.
# Two clusters share a Prometheus server. The healthy cluster, bb, must neither mask aa's faults nor be blamed for them.
rule_files: [../docs/alerts.yml]
evaluation_interval: 15s
tests:
  - name: quorum is lost and the remaining node has no leader
    interval: 15s
    input_series:
      - {series: 'seachange_node_info{job="seachange", instance="a:1", cluster="aa"}', values: '1x40'}
      - {series: 'seachange_node_info{job="seachange", instance="b:1", cluster="bb"}', values: '1x40'}
      - {series: 'seachange_leader_confirmed{job="seachange", instance="a:1"}', values: '1x7 0x32'}
      - {series: 'seachange_leader_confirmed{job="seachange", instance="b:1"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 1m, alertname: SeachangeNoLeader, exp_alerts: []}
      - eval_time: 3m
        alertname: SeachangeNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, cluster: aa}
            exp_annotations:
              summary: "cluster aa has no leader with a quorum and accepts no commands"
              runbook: "docs/runbooks/no-leader.md"
      - eval_time: 4m
        alertname: SeachangeCutOff
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1"}
            exp_annotations:
              summary: "node a:1 cannot reach a leader that has a quorum"
              runbook: "docs/runbooks/lost-node.md"

  - name: the backup of one cluster lags, although an isolated follower has nothing to upload
    interval: 15s
    input_series:
      - {series: 'seachange_node_info{job="seachange", instance="a:1", cluster="aa"}', values: '1x40'}
      - {series: 'seachange_node_info{job="seachange", instance="b:1", cluster="bb"}', values: '1x40'}
      - {series: 'seachange_node_info{job="seachange", instance="a:2", cluster="aa"}', values: '1x40'}
      - {series: 'seachange_backup_age_seconds{job="seachange", instance="a:1"}', values: '0+15x40'}
      - {series: 'seachange_backup_age_seconds{job="seachange", instance="b:1"}', values: '1x40'}
      - {series: 'seachange_backup_age_seconds{job="seachange", instance="a:2"}', values: '1x40'}
      - {series: 'seachange_backup_gaps_total{job="seachange", instance="a:1"}', values: '0x16 1x24'}
    alert_rule_test:
      - {eval_time: 1m, alertname: SeachangeBackupLagging, exp_alerts: []}
      - {eval_time: 3m, alertname: SeachangeBackupGap, exp_alerts: []}
      - eval_time: 3m
        alertname: SeachangeBackupLagging
        exp_alerts:
          - exp_labels: {severity: warning, cluster: aa}
            exp_annotations:
              summary: "the backup of cluster aa was last complete 3m 0s ago"
              runbook: "docs/runbooks/failing-backup.md"
      - eval_time: 6m
        alertname: SeachangeBackupGap
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1"}
            exp_annotations:
              summary: "node a:1 found a gap in the backup"
              runbook: "docs/runbooks/failing-backup.md#gaps"

  - name: one standby lacks an endpoint, and then the link to the standbys fails
    interval: 15s
    input_series:
      - {series: 'seachange_node_info{job="seachange", instance="a:1", cluster="aa"}', values: '1x40'}
      - {series: 'seachange_node_info{job="seachange", instance="b:1", cluster="bb"}', values: '1x40'}
      - {series: 'seachange_standby_lag_seconds{job="seachange", instance="a:1", peer="4"}', values: '0.2x23 15+15x16'}
      - {series: 'seachange_standby_lag_seconds{job="seachange", instance="b:1", peer="4"}', values: '0.2x40'}
      - {series: 'seachange_standby_suspended{job="seachange", instance="a:1"}', values: '0x23 1x16'}
      - {series: 'seachange_standby_suspended{job="seachange", instance="b:1"}', values: '0x40'}
      - {series: 'seachange_standby_obstacles{job="seachange", instance="a:4", kind="endpoints"}', values: '1x40'}
      - {series: 'seachange_standby_obstacles{job="seachange", instance="a:4", kind="digest"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 5m, alertname: SeachangeStandbyLags, exp_alerts: []}
      - {eval_time: 5m, alertname: SeachangeStandbySuspended, exp_alerts: []}
      - eval_time: 6m
        alertname: SeachangeStandbyNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:4", kind: endpoints}
            exp_annotations:
              summary: "standby a:4 could not take over (endpoints)"
              runbook: "docs/guides/monitoring.md#standbys"
      - eval_time: 8m
        alertname: SeachangeStandbyLags
        exp_alerts:
          - exp_labels: {severity: warning, cluster: aa, peer: "4"}
            exp_annotations:
              summary: "standby 4 of cluster aa is more than 10 seconds behind"
              runbook: "docs/guides/monitoring.md#standbys"
      - eval_time: 8m
        alertname: SeachangeStandbySuspended
        exp_alerts:
          - exp_labels: {severity: critical, cluster: aa}
            exp_annotations:
              summary: "cluster aa has suspended service, because its standbys exceed standby-lag-max-ms"
              runbook: "docs/guides/monitoring.md#standbys"

  - name: objects are lost, and snapshots fail
    interval: 15s
    input_series:
      - {series: 'seachange_backup_snapshot_overdue{instance="a:1"}', values: '0x16 1x24'}
      - {series: 'seachange_backup_damaged_objects{instance="a:1"}', values: '0x16 1x24'}
      - {series: 'seachange_backup_verified_age_seconds{instance="a:1"}', values: '0x16 2000000x24'}
      - {series: 'seachange_backup_unaccepted_losses{instance="a:1"}', values: '0x16 1x24'}
      - {series: 'seachange_tiering_failing{instance="a:1"}', values: '0x16 1x24'}
      - {series: 'seachange_tiering_damaged_objects{instance="a:1"}', values: '0x16 1x24'}
    alert_rule_test:
      - {eval_time: 5m, alertname: SeachangeBackupFailing, exp_alerts: []}
      - eval_time: 9m
        alertname: SeachangeBackupFailing
        exp_alerts:
          - exp_labels: {severity: warning, instance: "a:1"}
            exp_annotations:
              summary: "node a:1 cannot upload a snapshot, or cannot maintain the backup"
              runbook: "docs/runbooks/failing-backup.md"
      - {eval_time: 5m, alertname: SeachangeBackupDamaged, exp_alerts: []}
      - eval_time: 9m
        alertname: SeachangeBackupDamaged
        exp_alerts:
          - exp_labels: {severity: warning, instance: "a:1"}
            exp_annotations:
              summary: "node a:1 found damaged objects in the backup"
              runbook: "docs/runbooks/failing-backup.md#damaged-objects"
      - {eval_time: 5m, alertname: SeachangeBackupUnverified, exp_alerts: []}
      - eval_time: 9m
        alertname: SeachangeBackupUnverified
        exp_alerts:
          - exp_labels: {severity: warning, instance: "a:1"}
            exp_annotations:
              summary: "node a:1 has not verified the whole backup for two weeks"
              runbook: "docs/runbooks/failing-backup.md#damaged-objects"
      - {eval_time: 5m, alertname: SeachangeBackupLoss, exp_alerts: []}
      - eval_time: 9m
        alertname: SeachangeBackupLoss
        exp_alerts:
          - exp_labels: {severity: critical, instance: "a:1"}
            exp_annotations:
              summary: "node a:1 reports a loss of backed-up entries"
              runbook: "docs/runbooks/failing-backup.md#losses"
      - {eval_time: 5m, alertname: SeachangeTieringFailing, exp_alerts: []}
      - eval_time: 9m
        alertname: SeachangeTieringFailing
        exp_alerts:
          - exp_labels: {severity: warning, instance: "a:1"}
            exp_annotations:
              summary: "node a:1 cannot use the bucket of tiered storage"
              runbook: "docs/guides/tiered-storage.md#failures"
      - {eval_time: 5m, alertname: SeachangeTieringDamaged, exp_alerts: []}
      - eval_time: 9m
        alertname: SeachangeTieringDamaged
        exp_alerts:
          - exp_labels: {severity: critical, instance: "a:1"}
            exp_annotations:
              summary: "node a:1 found missing or damaged offloaded objects"
              runbook: "docs/guides/tiered-storage.md#failures"

  - name: a scrub keeps failing, and a snapshot recovers
    interval: 1m
    input_series:
      - {series: 'seachange_maintenance_failing{instance="a:1", task="scrub"}', values: '0 1x4 0x4'}
      - {series: 'seachange_maintenance_failing{instance="a:1", task="snapshot"}', values: '0 1 0x8'}
    alert_rule_test:
      - {eval_time: 2m, alertname: SeachangeMaintenanceFailing, exp_alerts: []}
      - eval_time: 4m
        alertname: SeachangeMaintenanceFailing
        exp_alerts:
          - exp_labels: {severity: warning, instance: "a:1", task: scrub}
            exp_annotations:
              summary: "the scrub of node a:1 hangs or keeps failing"
              runbook: "docs/concepts/storage.md#verification"
      - {eval_time: 7m, alertname: SeachangeMaintenanceFailing, exp_alerts: []}

  - name: erasure is overdue
    interval: 1m
    input_series:
      - {series: 'seachange_erasure_overdue_seconds{instance="a:1"}', values: '0 0+60x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: SeachangeErasureOverdue, exp_alerts: []}
      - eval_time: 9m
        alertname: SeachangeErasureOverdue
        exp_alerts:
          - exp_labels: {severity: warning, instance: "a:1"}
            exp_annotations:
              summary: "node a:1 may store deleted values for longer than erasure-seconds"
              runbook: "docs/guides/erasing-data.md#overdue-erasure"

  - name: one node is isolated from a healthy cluster
    interval: 15s
    input_series:
      - {series: 'seachange_node_info{job="seachange", instance="a:1", cluster="aa"}', values: '1x40'}
      - {series: 'seachange_node_info{job="seachange", instance="a:2", cluster="aa"}', values: '1x40'}
      - {series: 'seachange_leader_confirmed{job="seachange", instance="a:1"}', values: '0x40'}
      - {series: 'seachange_leader_confirmed{job="seachange", instance="a:2"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 5m, alertname: SeachangeNoLeader, exp_alerts: []}

  - name: all nodes of a cluster are down, and one previously belonged to another cluster
    interval: 15s
    input_series:
      - {series: 'up{job="seachange", instance="a:1"}', values: '1x19 0x60'}
      - {series: 'up{job="seachange", instance="a:2"}', values: '1x19 0x60'}
      - {series: 'up{job="seachange", instance="b:1"}', values: '1x80'}
      - {series: 'seachange_node_info{job="seachange", instance="a:1", cluster="bb"}', values: '1x9 stale'}
      - {series: 'seachange_node_info{job="seachange", instance="a:1", cluster="aa"}', values: '_x10 1x9 stale'}
      - {series: 'seachange_node_info{job="seachange", instance="a:2", cluster="aa"}', values: '1x19 stale'}
      - {series: 'seachange_node_info{job="seachange", instance="b:1", cluster="bb"}', values: '1x80'}
    alert_rule_test:
      - {eval_time: 4m, alertname: SeachangeClusterDown, exp_alerts: []}
      - eval_time: 15m
        alertname: SeachangeClusterDown
        exp_alerts:
          - exp_labels: {severity: critical, cluster: aa}
            exp_annotations:
              summary: "no node of cluster aa can be scraped"
              runbook: "docs/runbooks/no-leader.md"
      - eval_time: 15m
        alertname: SeachangeNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1"}
            exp_annotations: {summary: "node a:1 cannot be scraped", runbook: "docs/runbooks/lost-node.md"}
          - exp_labels: {severity: warning, job: seachange, instance: "a:2"}
            exp_annotations: {summary: "node a:2 cannot be scraped", runbook: "docs/runbooks/lost-node.md"}

  - name: frequent elections alert, but a joining node and planned transfers do not
    interval: 15s
    input_series:
      - {series: 'seachange_node_info{job="seachange", instance="a:1", cluster="aa"}', values: '1x80'}
      - {series: 'seachange_node_info{job="seachange", instance="b:1", cluster="bb"}', values: '1x80'}
      - {series: 'seachange_node_info{job="seachange", instance="b:2", cluster="bb"}', values: '1x80'}
      - {series: 'seachange_raft_term{job="seachange", instance="a:1"}', values: '7+1x80'}
      - {series: 'seachange_raft_term{job="seachange", instance="b:1"}', values: '40x80'}
      - {series: 'seachange_raft_term{job="seachange", instance="b:2"}', values: '0x39 40x40'}
      - {series: 'seachange_node_info{job="seachange", instance="c:1", cluster="cc"}', values: '1x80'}
      - {series: 'seachange_raft_term{job="seachange", instance="c:1"}', values: '7+1x80'}
      - {series: 'seachange_raft_recent_elections{job="seachange", instance="c:1"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: SeachangeLeaderChanges
        exp_alerts:
          - exp_labels: {severity: warning, cluster: aa}
            exp_annotations:
              summary: "cluster aa held 40 elections in ten minutes"
              runbook: "docs/runbooks/slow-node.md"

  - name: diverged replicas, a duplicate member, clock skew, dropped log lines and the connection limit
    interval: 15s
    input_series:
      - {series: 'seachange_node_info{job="seachange", instance="a:1", cluster="aa"}', values: '1x40'}
      - {series: 'seachange_node_info{job="seachange", instance="a:2", cluster="aa"}', values: '1x40'}
      - {series: 'seachange_node_info{job="seachange", instance="b:1", cluster="bb"}', values: '1x40'}
      - {series: 'seachange_replicas_differ{job="seachange", instance="a:1"}', values: '0x8 1x31'}
      - {series: 'seachange_replicas_differ{job="seachange", instance="a:2"}', values: '0x8 1x31'}
      - {series: 'seachange_replicas_differ{job="seachange", instance="b:1"}', values: '0x40'}
      - {series: 'seachange_members_running_twice{job="seachange", instance="a:1"}', values: '0x40'}
      - {series: 'seachange_members_running_twice{job="seachange", instance="b:1"}', values: '0x8 1x31'}
      - {series: 'seachange_connections_late_total{job="seachange", instance="a:1"}', values: '0x8 8x31'}
      - {series: 'seachange_connections_late_total{job="seachange", instance="b:1"}', values: '8x40'}
      - {series: 'seachange_clock_off_seconds{job="seachange", instance="a:2"}', values: '3600x40'}
      - {series: 'seachange_clock_off_seconds{job="seachange", instance="b:1"}', values: '0.1x40'}
      - {series: 'seachange_log_lines_dropped_total{job="seachange", instance="a:1"}', values: '0x8 8x31'}
      - {series: 'seachange_log_lines_dropped_total{job="seachange", instance="b:1"}', values: '8x40'}
    alert_rule_test:
      - {eval_time: 1m, alertname: SeachangeReplicasDiffer, exp_alerts: []}
      - eval_time: 4m
        alertname: SeachangeReplicasDiffer
        exp_alerts:
          - exp_labels: {severity: critical, cluster: aa}
            exp_annotations:
              summary: "diverged members in cluster aa: 1"
              runbook: "docs/runbooks/diverged-node.md"
      - {eval_time: 1m, alertname: SeachangeMemberRunsTwice, exp_alerts: []}
      - eval_time: 4m
        alertname: SeachangeMemberRunsTwice
        exp_alerts:
          - exp_labels: {severity: critical, cluster: bb}
            exp_annotations:
              summary: "member ids in cluster bb that are used by more than one process: 1"
              runbook: "docs/runbooks/duplicate-node.md"
      - eval_time: 4m
        alertname: SeachangeConnectionsFull
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1"}
            exp_annotations:
              summary: "a:1 reached its connection limit"
              runbook: "docs/runbooks/overload.md"
      - eval_time: 4m
        alertname: SeachangeClockOff
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:2"}
            exp_annotations:
              summary: "the clock of a:2 differs by 1h 0m 0s from the majority of the voters"
              runbook: "docs/reference/sizing.md#clocks"
      - eval_time: 10m
        alertname: SeachangeLogLinesDropped
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1"}
            exp_annotations:
              summary: "a:1 dropped 8 log lines because its standard error is not being read"
              runbook: "docs/guides/logging-and-tracing.md#dropped-log-lines"

  - name: a disk fills until commands are rejected
    interval: 15s
    input_series:
      - {series: 'seachange_disk_free_bytes{job="seachange", instance="a:1"}', values: '1000-1x2000'}
      - {series: 'seachange_disk_total_bytes{job="seachange", instance="a:1"}', values: '10000x2000'}
      - {series: 'seachange_disk_free_bytes{job="seachange", instance="b:1"}', values: '9000x2000'}
      - {series: 'seachange_disk_total_bytes{job="seachange", instance="b:1"}', values: '10000x2000'}
      - {series: 'seachange_disk_short{job="seachange", instance="a:1"}', values: '0x8 1x2000'}
      - {series: 'seachange_disk_short{job="seachange", instance="b:1"}', values: '0x2000'}
      - {series: 'seachange_refusals_total{job="seachange", instance="a:1", reason="disk_full"}', values: '0x8 0+5x2000'}
      - {series: 'seachange_refusals_total{job="seachange", instance="a:1", reason="too_large"}', values: '0+5x2000'}
      - {series: 'seachange_refusals_total{job="seachange", instance="b:1", reason="disk_full"}', values: '5x2000'}
      - {series: 'seachange_refusals_total{job="seachange", instance="b:1", reason="overloaded"}', values: '0+5x2000'}
      - {series: 'seachange_checkpoint_failures_total{job="seachange", instance="a:1"}', values: '0x8 1x2000'}
    alert_rule_test:
      - {eval_time: 1m, alertname: SeachangeDiskShort, exp_alerts: []}
      - eval_time: 5m
        alertname: SeachangeDiskShort
        exp_alerts:
          - exp_labels: {severity: critical, job: seachange, instance: "a:1"}
            exp_annotations:
              summary: "free disk space on a:1 is below the reserve; as the leader, it rejects commands"
              runbook: "docs/runbooks/full-disk.md"
      - eval_time: 5m
        alertname: SeachangeCommandsRefused
        exp_alerts:
          - exp_labels: {severity: critical, job: seachange, instance: "a:1", reason: disk_full}
            exp_annotations:
              summary: "commands at a:1 are rejected or have an unknown outcome: disk_full"
              runbook: "docs/runbooks/no-leader.md"
      - eval_time: 5m
        alertname: SeachangeOverloaded
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "b:1", reason: overloaded}
            exp_annotations:
              summary: "b:1 is overloaded and is rejecting requests"
              runbook: "docs/runbooks/overload.md"
      - eval_time: 5m
        alertname: SeachangeCheckpointFailed
        exp_alerts:
          - exp_labels: {severity: critical, job: seachange, instance: "a:1"}
            exp_annotations:
              summary: "node a:1 could not write a checkpoint"
              runbook: "docs/runbooks/full-disk.md"
      - eval_time: 1h
        alertname: SeachangeDiskFilling
        exp_alerts:
          - exp_labels: {severity: critical, job: seachange, instance: "a:1"}
            exp_annotations:
              summary: "7.6% of the disk of a:1 is free"
              runbook: "docs/runbooks/full-disk.md"
      - eval_time: 1h
        alertname: SeachangeDiskFullSoon
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1"}
            exp_annotations:
              summary: "the disk of a:1 is projected to fill within a day"
              runbook: "docs/runbooks/full-disk.md"

  - name: unreachable, parked, lagging and slow nodes
    interval: 15s
    input_series:
      - {series: 'seachange_raft_is_leader{job="seachange", instance="a:1"}', values: '1x80'}
      - {series: 'seachange_raft_is_leader{job="seachange", instance="a:2"}', values: '0x80'}
      - {series: 'seachange_peer_reached{job="seachange", instance="a:1", peer="2"}', values: '1x80'}
      - {series: 'seachange_peer_reached{job="seachange", instance="a:1", peer="3"}', values: '0x80'}
      - {series: 'seachange_peer_reached{job="seachange", instance="a:2", peer="1"}', values: '0x80'}
      - {series: 'seachange_peer_lag_entries{job="seachange", instance="a:1", peer="2"}', values: '10x80'}
      - {series: 'seachange_peer_lag_entries{job="seachange", instance="a:1", peer="3"}', values: '20000x80'}
      - {series: 'seachange_ready{job="seachange", instance="a:1"}', values: '1x35 0x8 1x36'}
      - {series: 'seachange_ready{job="seachange", instance="a:2"}', values: '0x80'}
      - {series: 'seachange_parked{job="seachange", instance="a:2"}', values: '1x80'}
      - {series: 'seachange_apply_lag_entries{job="seachange", instance="a:2"}', values: '5000x80'}
      - {series: 'seachange_slow_commands_total{job="seachange", instance="a:1"}', values: '0+1x80'}
      - {series: 'seachange_log_fsync_seconds_bucket{job="seachange", instance="a:1", le="0.05"}', values: '0+90x80'}
      - {series: 'seachange_log_fsync_seconds_bucket{job="seachange", instance="a:1", le="0.1"}', values: '0+100x80'}
      - {series: 'seachange_log_fsync_seconds_bucket{job="seachange", instance="a:1", le="+Inf"}', values: '0+100x80'}
      - {series: 'seachange_scans_total{job="seachange", instance="a:2", result="failed"}', values: '0x8 1x72'}
      - {series: 'seachange_scans_total{job="seachange", instance="a:2", result="ok"}', values: '0+1x80'}
      - {series: 'seachange_command_failures_total{job="seachange", instance="a:1", code="application_trapped"}', values: '0x30 3x50'}
      - {series: 'seachange_command_failures_total{job="seachange", instance="a:1", code="unknown_command"}', values: '0+1x80'}
      - {series: 'process_open_fds{job="seachange", instance="a:1"}', values: '900x80'}
      - {series: 'process_max_fds{job="seachange", instance="a:1"}', values: '1000x80'}
    alert_rule_test:
      - eval_time: 10m
        alertname: SeachangePeerUnreachable
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1", peer: "3"}
            exp_annotations:
              summary: "the leader a:1 cannot reach node 3"
              runbook: "docs/runbooks/lost-node.md"
      - eval_time: 10m
        alertname: SeachangePeerLags
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1", peer: "3"}
            exp_annotations:
              summary: "the log of node 3 lags by 20000 entries"
              runbook: "docs/runbooks/slow-node.md"
      - eval_time: 10m
        alertname: SeachangeParked
        exp_alerts:
          - exp_labels: {severity: critical, job: seachange, instance: "a:2"}
            exp_annotations:
              summary: "node a:2 is parked and has stopped applying entries"
              runbook: "docs/runbooks/parked-node.md"
      - eval_time: 10m
        alertname: SeachangeNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:2"}
            exp_annotations:
              summary: "node a:2 is not ready; /readyz gives the reason"
              runbook: "docs/guides/monitoring.md#readiness"
      - eval_time: 10m
        alertname: SeachangeApplyLags
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:2"}
            exp_annotations:
              summary: "node a:2 has 5000 committed entries that are not yet applied"
              runbook: "docs/runbooks/slow-node.md"
      - eval_time: 15m
        alertname: SeachangeFsyncSlow
        exp_alerts:
          - exp_labels: {severity: warning, instance: "a:1"}
            exp_annotations:
              summary: "p99 of fdatasync on a:1 is 95ms"
              runbook: "docs/runbooks/slow-node.md"
      - eval_time: 10m
        alertname: SeachangeCommandsSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1"}
            exp_annotations:
              summary: "20 commands at a:1 took longer than --slow-command-ms"
              runbook: "docs/runbooks/slow-node.md"
      - eval_time: 10m
        alertname: SeachangeScanFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:2", result: failed}
            exp_annotations:
              summary: "an integrity scan of the disk of a:2 failed"
              runbook: "docs/runbooks/damaged-node.md"
      - eval_time: 10m
        alertname: SeachangeApplicationTraps
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1", code: application_trapped}
            exp_annotations:
              summary: "commands are failing with application_trapped (a:1)"
              runbook: "docs/runbooks/application-traps.md"
      - eval_time: 10m
        alertname: SeachangeFilesRunOut
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1"}
            exp_annotations:
              summary: "a:1 is using 90% of its file descriptor limit"
              runbook: "docs/reference/sizing.md#open-files"

  - name: expiring certificate of a node that reports no lifetime
    interval: 1m
    input_series:
      - {series: 'seachange_certificate_expires_seconds{job="seachange", instance="a:1"}', values: '864600x20'}
      - {series: 'seachange_certificate_expires_seconds{job="seachange", instance="b:1"}', values: '8640000x20'}
    alert_rule_test:
      - eval_time: 10m
        alertname: SeachangeCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "a:1"}
            exp_annotations:
              summary: "the certificate of a:1 expires in 10d 0h 0m 0s"
              runbook: "docs/guides/certificates.md"

  - name: certificates that last a day or a year
    interval: 1m
    input_series:
      - {series: 'seachange_certificate_expires_seconds{job="seachange", instance="early"}', values: '43800x20'}
      - {series: 'seachange_certificate_lifetime_seconds{job="seachange", instance="early"}', values: '86400x20'}
      - {series: 'seachange_certificate_expires_seconds{job="seachange", instance="late"}', values: '15000x20'}
      - {series: 'seachange_certificate_lifetime_seconds{job="seachange", instance="late"}', values: '86400x20'}
      - {series: 'seachange_certificate_expires_seconds{job="seachange", instance="long-early"}', values: '1296600x20'}
      - {series: 'seachange_certificate_lifetime_seconds{job="seachange", instance="long-early"}', values: '31536000x20'}
      - {series: 'seachange_certificate_expires_seconds{job="seachange", instance="long-late"}', values: '1123800x20'}
      - {series: 'seachange_certificate_lifetime_seconds{job="seachange", instance="long-late"}', values: '31536000x20'}
    alert_rule_test:
      - eval_time: 10m
        alertname: SeachangeCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "late"}
            exp_annotations:
              summary: "the certificate of late expires in 4h 0m 0s"
              runbook: "docs/guides/certificates.md"
          - exp_labels: {severity: warning, job: seachange, instance: "long-late"}
            exp_annotations:
              summary: "the certificate of long-late expires in 13d 0h 0m 0s"
              runbook: "docs/guides/certificates.md"

  - name: CAs that last a day or ten years
    interval: 1m
    input_series:
      - {series: 'seachange_ca_expires_seconds{job="seachange", instance="early", name="root"}', values: '43800x20'}
      - {series: 'seachange_ca_lifetime_seconds{job="seachange", instance="early", name="root"}', values: '86400x20'}
      - {series: 'seachange_ca_expires_seconds{job="seachange", instance="late", name="root"}', values: '15000x20'}
      - {series: 'seachange_ca_lifetime_seconds{job="seachange", instance="late", name="root"}', values: '86400x20'}
      - {series: 'seachange_ca_expires_seconds{job="seachange", instance="long-early", name="root"}', values: '7863000x20'}
      - {series: 'seachange_ca_lifetime_seconds{job="seachange", instance="long-early", name="root"}', values: '315360000x20'}
      - {series: 'seachange_ca_expires_seconds{job="seachange", instance="long-late", name="root"}', values: '7690200x20'}
      - {series: 'seachange_ca_lifetime_seconds{job="seachange", instance="long-late", name="root"}', values: '315360000x20'}
    alert_rule_test:
      - eval_time: 10m
        alertname: SeachangeCaExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "late", name: root}
            exp_annotations:
              summary: "the CA root of late expires in 4h 0m 0s"
              runbook: "docs/guides/certificates.md#rotating-the-ca"
          - exp_labels: {severity: warning, job: seachange, instance: "long-late", name: root}
            exp_annotations:
              summary: "the CA root of long-late expires in 89d 0h 0m 0s"
              runbook: "docs/guides/certificates.md#rotating-the-ca"

  - name: tokens that last a day or 90 days
    interval: 1m
    input_series:
      - {series: 'seachange_token_expires_seconds{job="seachange", instance="early"}', values: '43800x20'}
      - {series: 'seachange_token_lifetime_seconds{job="seachange", instance="early"}', values: '86400x20'}
      - {series: 'seachange_token_expires_seconds{job="seachange", instance="late"}', values: '15000x20'}
      - {series: 'seachange_token_lifetime_seconds{job="seachange", instance="late"}', values: '86400x20'}
      - {series: 'seachange_token_expires_seconds{job="seachange", instance="long-early"}', values: '1296600x20'}
      - {series: 'seachange_token_lifetime_seconds{job="seachange", instance="long-early"}', values: '7776000x20'}
      - {series: 'seachange_token_expires_seconds{job="seachange", instance="long-late"}', values: '1123800x20'}
      - {series: 'seachange_token_lifetime_seconds{job="seachange", instance="long-late"}', values: '7776000x20'}
    alert_rule_test:
      - eval_time: 10m
        alertname: SeachangeTokenExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: seachange, instance: "late"}
            exp_annotations:
              summary: "a token in the cluster of late expires in 4h 0m 0s"
              runbook: "docs/guides/monitoring.md#expiring-credentials"
          - exp_labels: {severity: warning, job: seachange, instance: "long-late"}
            exp_annotations:
              summary: "a token in the cluster of long-late expires in 13d 0h 0m 0s"
              runbook: "docs/guides/monitoring.md#expiring-credentials"

  - name: too few voters
    interval: 1m
    input_series:
      - {series: 'seachange_node_info{job="seachange", instance="a:1", cluster="aa"}', values: '1x20'}
      - {series: 'seachange_node_info{job="seachange", instance="b:1", cluster="bb"}', values: '1x20'}
      - {series: 'seachange_members{job="seachange", instance="a:1", role="voter"}', values: '1x20'}
      - {series: 'seachange_members{job="seachange", instance="b:1", role="voter"}', values: '3x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: SeachangeFewVoters
        exp_alerts:
          - exp_labels: {severity: info, cluster: aa}
            exp_annotations:
              summary: "voters in cluster aa: 1; at least three are needed to tolerate a failure"
              runbook: "docs/guides/deployment.md#three-node-cluster"

  - name: a stalled migration and two writers
    interval: 1m
    input_series:
      - {series: 'seachange_node_info{job="seachange", instance="a:1", cluster="aa"}', values: '1x20'}
      - {series: 'seachange_node_info{job="seachange", instance="b:1", cluster="bb"}', values: '1x20'}
      - {series: 'seachange_migration_problems{job="seachange", instance="a:1", code="migration_stalled"}', values: '1x20'}
      - {series: 'seachange_migration_problems{job="seachange", instance="a:1", code="split_brain"}', values: '1x20'}
      - {series: 'seachange_migration_problems{job="seachange", instance="b:1", code="migration_stalled"}', values: '0x20'}
      - {series: 'seachange_migration_problems{job="seachange", instance="b:1", code="split_brain"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 1m, alertname: SeachangeMigrationUnhealthy, exp_alerts: []}
      - eval_time: 5m
        alertname: SeachangeMigrationUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning, cluster: aa, code: migration_stalled}
            exp_annotations:
              summary: "a migration to or from cluster aa reports migration_stalled"
              runbook: "docs/runbooks/stuck-migration.md"
      - eval_time: 1m
        alertname: SeachangeSplitBrain
        exp_alerts:
          - exp_labels: {severity: critical, job: seachange, instance: "a:1", code: split_brain}
            exp_annotations:
              summary: "the cluster of a:1 and a related cluster both accept writes"
              runbook: "docs/runbooks/split-brain.md"

  - name: delayed and failed calls
    interval: 1m
    input_series:
      - {series: 'seachange_node_info{job="seachange", instance="a:1", cluster="aa"}', values: '1x20'}
      - {series: 'seachange_node_info{job="seachange", instance="b:1", cluster="bb"}', values: '1x20'}
      - {series: 'seachange_calls_oldest_seconds{job="seachange", instance="a:1", application="shop", endpoint="payments"}', values: '0+60x20'}
      - {series: 'seachange_calls_oldest_seconds{job="seachange", instance="b:1", application="shop", endpoint="payments"}', values: '1x20'}
      - {series: 'seachange_calls_failed{job="seachange", instance="a:1", application="shop", endpoint="payments"}', values: '2x20'}
      - {series: 'seachange_calls_failed{job="seachange", instance="b:1", application="shop", endpoint="payments"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 15m, alertname: SeachangeCallsDelayed, exp_alerts: []}
      - eval_time: 18m
        alertname: SeachangeCallsDelayed
        exp_alerts:
          - exp_labels: {severity: warning, cluster: aa, application: shop, endpoint: payments}
            exp_annotations:
              summary: "a call of shop to payments has been pending for more than 15 minutes in cluster aa"
              runbook: "docs/guides/calls.md#monitoring"
      - eval_time: 6m
        alertname: SeachangeCallsFailed
        exp_alerts:
          - exp_labels: {severity: warning, cluster: aa, application: shop, endpoint: payments}
            exp_annotations:
              summary: "shop has failed calls to payments in cluster aa"
              runbook: "docs/guides/calls.md#monitoring"

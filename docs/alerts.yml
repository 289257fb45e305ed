# Prometheus alert rules; see docs/guides/monitoring.md. Each rule's runbook annotation names the page with the
# procedure. Several clusters can share one Prometheus server: seachange_node_info maps each node to its cluster.
groups:
  - name: seachange
    rules:
      - alert: SeachangeNodeDown
        expr: up{job="seachange"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} cannot be scraped"
          runbook: "docs/runbooks/lost-node.md"

      # A node that is down reports no cluster id, so this rule uses the id that it reported last.
      - alert: SeachangeClusterDown
        expr: |
          max by (cluster) (
            up{job="seachange"} * on (job, instance) group_left (cluster)
            topk by (job, instance) (1, max by (job, instance, cluster) (max_over_time(timestamp(seachange_node_info)[7d:1m])))
          ) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "no node of cluster {{ $labels.cluster }} can be scraped"
          runbook: "docs/runbooks/no-leader.md"

      - alert: SeachangeNoLeader
        expr: |
          max by (cluster) (
            seachange_leader_confirmed * on (job, instance) group_left (cluster) seachange_node_info
          ) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "cluster {{ $labels.cluster }} has no leader with a quorum and accepts no commands"
          runbook: "docs/runbooks/no-leader.md"

      - alert: SeachangeCutOff
        expr: seachange_leader_confirmed == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} cannot reach a leader that has a quorum"
          runbook: "docs/runbooks/lost-node.md"

      # Each election starts a new term. Term 0 is ignored, because a node that has just joined reports it.
      # Planned transfers start terms too, but are not among the recent elections.
      - alert: SeachangeLeaderChanges
        expr: |
          max by (cluster) (
            (max_over_time(seachange_raft_term[10m]) - min_over_time((seachange_raft_term > 0)[10m:15s]))
            * on (job, instance) group_left (cluster) seachange_node_info
          ) > 5
          unless max by (cluster) (
            seachange_raft_recent_elections * on (job, instance) group_left (cluster) seachange_node_info
          ) <= 5
        labels: {severity: warning}
        annotations:
          summary: "cluster {{ $labels.cluster }} held {{ $value }} elections in ten minutes"
          runbook: "docs/runbooks/slow-node.md"

      - alert: SeachangeReplicasDiffer
        expr: |
          max by (cluster) (
            seachange_replicas_differ * on (job, instance) group_left (cluster) seachange_node_info
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: "diverged members in cluster {{ $labels.cluster }}: {{ $value }}"
          runbook: "docs/runbooks/diverged-node.md"

      - alert: SeachangeMemberRunsTwice
        expr: |
          max by (cluster) (
            seachange_members_running_twice * on (job, instance) group_left (cluster) seachange_node_info
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: "member ids in cluster {{ $labels.cluster }} that are used by more than one process: {{ $value }}"
          runbook: "docs/runbooks/duplicate-node.md"

      - alert: SeachangeClockOff
        expr: seachange_clock_off_seconds > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} differs by {{ $value | humanizeDuration }} from the majority of the voters"
          runbook: "docs/reference/sizing.md#clocks"

      - alert: SeachangePeerUnreachable
        expr: seachange_peer_reached == 0 and on (instance) seachange_raft_is_leader == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "the leader {{ $labels.instance }} cannot reach node {{ $labels.peer }}"
          runbook: "docs/runbooks/lost-node.md"

      - alert: SeachangePeerLags
        expr: seachange_peer_lag_entries > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the log of node {{ $labels.peer }} lags by {{ $value }} entries"
          runbook: "docs/runbooks/slow-node.md"

      - alert: SeachangeParked
        expr: seachange_parked == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "node {{ $labels.instance }} is parked and has stopped applying entries"
          runbook: "docs/runbooks/parked-node.md"

      - alert: SeachangeNotReady
        expr: seachange_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} is not ready; /readyz gives the reason"
          runbook: "docs/guides/monitoring.md#readiness"

      - alert: SeachangeApplyLags
        expr: seachange_apply_lag_entries > 1000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} has {{ $value }} committed entries that are not yet applied"
          runbook: "docs/runbooks/slow-node.md"

      - alert: SeachangeFsyncSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(seachange_log_fsync_seconds_bucket[5m]))) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "p99 of fdatasync on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook: "docs/runbooks/slow-node.md"

      - alert: SeachangeCommandsSlow
        expr: increase(seachange_slow_commands_total[5m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} commands at {{ $labels.instance }} took longer than --slow-command-ms"
          runbook: "docs/runbooks/slow-node.md"

      - alert: SeachangeOverloaded
        expr: rate(seachange_refusals_total{reason="overloaded"}[1m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is overloaded and is rejecting requests"
          runbook: "docs/runbooks/overload.md"

      - alert: SeachangeConnectionsFull
        expr: increase(seachange_connections_late_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reached its connection limit"
          runbook: "docs/runbooks/overload.md"

      - alert: SeachangeCommandsRefused
        expr: |
          sum by (job, instance, reason) (
            rate(seachange_refusals_total{reason=~"disk_full|unavailable|outcome_unknown"}[1m])
          ) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "commands at {{ $labels.instance }} are rejected or have an unknown outcome: {{ $labels.reason }}"
          runbook: "docs/runbooks/no-leader.md"

      - alert: SeachangeDiskShort
        expr: seachange_disk_short == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "free disk space on {{ $labels.instance }} is below the reserve; as the leader, it rejects commands"
          runbook: "docs/runbooks/full-disk.md"

      - alert: SeachangeCheckpointFailed
        expr: increase(seachange_checkpoint_failures_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "node {{ $labels.instance }} could not write a checkpoint"
          runbook: "docs/runbooks/full-disk.md"

      - alert: SeachangeDiskFilling
        expr: (seachange_disk_free_bytes - seachange_disk_reserved_bytes or seachange_disk_free_bytes) / seachange_disk_total_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free"
          runbook: "docs/runbooks/full-disk.md"

      - alert: SeachangeDiskFullSoon
        expr: predict_linear(seachange_disk_free_bytes[6h], 24 * 3600) < (predict_linear(seachange_disk_reserved_bytes[6h], 24 * 3600) or seachange_disk_free_bytes * 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} is projected to fill within a day"
          runbook: "docs/runbooks/full-disk.md"

      - alert: SeachangeBackupLagging
        expr: max by (cluster) (seachange_backup_age_seconds * on (job, instance) group_left (cluster) seachange_node_info) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the backup of cluster {{ $labels.cluster }} was last complete {{ $value | humanizeDuration }} ago"
          runbook: "docs/runbooks/failing-backup.md"

      - alert: SeachangeBackupGap
        expr: increase(seachange_backup_gaps_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} found a gap in the backup"
          runbook: "docs/runbooks/failing-backup.md#gaps"

      - alert: SeachangeBackupFailing
        expr: seachange_backup_snapshot_overdue == 1 or seachange_backup_failing_seconds > 600
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} cannot upload a snapshot, or cannot maintain the backup"
          runbook: "docs/runbooks/failing-backup.md"

      - alert: SeachangeBackupDamaged
        expr: seachange_backup_damaged_objects > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} found damaged objects in the backup"
          runbook: "docs/runbooks/failing-backup.md#damaged-objects"

      - alert: SeachangeBackupUnverified
        expr: seachange_backup_verified_age_seconds > 14 * 86400
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} has not verified the whole backup for two weeks"
          runbook: "docs/runbooks/failing-backup.md#damaged-objects"

      - alert: SeachangeBackupLoss
        expr: seachange_backup_unaccepted_losses > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "node {{ $labels.instance }} reports a loss of backed-up entries"
          runbook: "docs/runbooks/failing-backup.md#losses"

      - alert: SeachangeTieringFailing
        expr: seachange_tiering_failing == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} cannot use the bucket of tiered storage"
          runbook: "docs/guides/tiered-storage.md#failures"

      - alert: SeachangeTieringDamaged
        expr: seachange_tiering_damaged_objects > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "node {{ $labels.instance }} found missing or damaged offloaded objects"
          runbook: "docs/guides/tiered-storage.md#failures"

      - alert: SeachangeErasureOverdue
        expr: seachange_erasure_overdue_seconds > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} may store deleted values for longer than erasure-seconds"
          runbook: "docs/guides/erasing-data.md#overdue-erasure"

      - alert: SeachangeFilesRunOut
        expr: process_open_fds{job="seachange"} / process_max_fds{job="seachange"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its file descriptor limit"
          runbook: "docs/reference/sizing.md#open-files"

      # The expiry alerts fire in the last fifth of a lifetime, but at most 14 days (90 for a CA) before the expiry.
      # Release 0.2.0 reports no lifetime, so only the 14 days apply to its nodes.
      - alert: SeachangeCertificateExpires
        expr: >
          seachange_certificate_expires_seconds - time() < 14 * 24 * 3600
          unless seachange_certificate_expires_seconds - time() >= seachange_certificate_lifetime_seconds / 5
        labels: {severity: warning}
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: "docs/guides/certificates.md"

      - alert: SeachangeCaExpires
        expr: seachange_ca_expires_seconds - time() < clamp_max(seachange_ca_lifetime_seconds / 5, 90 * 24 * 3600)
        labels: {severity: warning}
        annotations:
          summary: "the CA {{ $labels.name }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: "docs/guides/certificates.md#rotating-the-ca"

      - alert: SeachangeTokenExpires
        expr: seachange_token_expires_seconds - time() < clamp_max(seachange_token_lifetime_seconds / 5, 14 * 24 * 3600)
        labels: {severity: warning}
        annotations:
          summary: "a token in the cluster of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: "docs/guides/monitoring.md#expiring-credentials"

      - alert: SeachangeApplicationTraps
        expr: increase(seachange_command_failures_total{code=~"application_trapped|fuel_exhausted|depth_exhausted|application_misuse"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "commands are failing with {{ $labels.code }} ({{ $labels.instance }})"
          runbook: "docs/runbooks/application-traps.md"

      - alert: SeachangeCallsDelayed
        expr: max by (cluster, application, endpoint) (seachange_calls_oldest_seconds * on (job, instance) group_left (cluster) seachange_node_info) > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "a call of {{ $labels.application }} to {{ $labels.endpoint }} has been pending for more than 15 minutes in cluster {{ $labels.cluster }}"
          runbook: "docs/guides/calls.md#monitoring"

      - alert: SeachangeCallsFailed
        expr: max by (cluster, application, endpoint) (seachange_calls_failed * on (job, instance) group_left (cluster) seachange_node_info) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.application }} has failed calls to {{ $labels.endpoint }} in cluster {{ $labels.cluster }}"
          runbook: "docs/guides/calls.md#monitoring"

      - alert: SeachangeStandbyLags
        expr: max by (cluster, peer) (seachange_standby_lag_seconds * on (job, instance) group_left (cluster) seachange_node_info) > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "standby {{ $labels.peer }} of cluster {{ $labels.cluster }} is more than 10 seconds behind"
          runbook: "docs/guides/monitoring.md#standbys"

      - alert: SeachangeStandbyNotReady
        expr: seachange_standby_obstacles > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "standby {{ $labels.instance }} could not take over ({{ $labels.kind }})"
          runbook: "docs/guides/monitoring.md#standbys"

      - alert: SeachangeStandbySuspended
        expr: max by (cluster) (seachange_standby_suspended * on (job, instance) group_left (cluster) seachange_node_info) == 1
        labels: {severity: critical}
        annotations:
          summary: "cluster {{ $labels.cluster }} has suspended service, because its standbys exceed standby-lag-max-ms"
          runbook: "docs/guides/monitoring.md#standbys"

      - alert: SeachangeSplitBrain
        expr: seachange_migration_problems{code="split_brain"} > 0
        labels: {severity: critical}
        annotations:
          summary: "the cluster of {{ $labels.instance }} and a related cluster both accept writes"
          runbook: "docs/runbooks/split-brain.md"

      - alert: SeachangeMigrationUnhealthy
        expr: |
          max by (cluster, code) (
            seachange_migration_problems{code!="split_brain"} * on (job, instance) group_left (cluster) seachange_node_info
          ) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "a migration to or from cluster {{ $labels.cluster }} reports {{ $labels.code }}"
          runbook: "docs/runbooks/stuck-migration.md"

      - alert: SeachangeFewVoters
        expr: |
          max by (cluster) (
            seachange_members{role="voter"} * on (job, instance) group_left (cluster) seachange_node_info
          ) < 3
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "voters in cluster {{ $labels.cluster }}: {{ $value }}; at least three are needed to tolerate a failure"
          runbook: "docs/guides/deployment.md#three-node-cluster"

      - alert: SeachangeLogLinesDropped
        expr: increase(seachange_log_lines_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} dropped {{ $value }} log lines because its standard error is not being read"
          runbook: "docs/guides/logging-and-tracing.md#dropped-log-lines"

      - alert: SeachangeMaintenanceFailing
        expr: seachange_maintenance_failing == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the {{ $labels.task }} of node {{ $labels.instance }} hangs or keeps failing"
          runbook: "docs/concepts/storage.md#verification"

      - alert: SeachangeScanFailed
        expr: increase(seachange_scans_total{result="failed"}[2h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "an integrity scan of the disk of {{ $labels.instance }} failed"
          runbook: "docs/runbooks/damaged-node.md"

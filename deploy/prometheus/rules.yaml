# Alerts for the metrics that Coracle adds to etcd's. Use etcd's own rules beside them.
groups:
  - name: coracle-backup
    rules:
      - alert: CoracleBackupBehind
        expr: coracle_backup_lag_seconds > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Recent writes are not backed up. Check the destination and the error in the log.
      - alert: CoracleBackupFailing
        expr: increase(coracle_backup_failures_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Backup attempts keep failing. See the error in the log.
      - alert: CoracleBackupGap
        expr: increase(coracle_backup_gaps_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: The backup has a gap. Points in time within it cannot be restored.
      - alert: CoracleBackupLostFiles
        expr: coracle_backup_lost_files > 0
        labels:
          severity: warning
        annotations:
          summary: Backup files are missing. Find out what deletes them; `diagnose` names the first.
      - alert: CoracleBackupNotRestored
        expr: coracle_backup_unrestored_generations > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The backup has data that this cluster lacks, as after an empty start. Run coracle ctl diagnose.
      - alert: CoracleRecoveryWouldFail
        expr: coracle_dry_run_failing > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: This member would not recover automatically from data loss. Run coracle ctl diagnose.
  - name: coracle-data
    rules:
      - alert: CoracleMemberDiffers
        expr: coracle_member_differs == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: This member rejects requests because no majority agrees with its data. Run coracle ctl diagnose.
      - alert: CoraclePeerDiffers
        expr: coracle_differing_peers > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Another member's data has diverged from this member's. Run coracle ctl diagnose.
      # A repair during the start comes before the first scrape, so the counter does not increase.
      - alert: CoracleDamageRepaired
        expr: |-
          sum without (action) (increase(coracle_self_healing_total{action=~"repair.*"}[1d])) > 0
          or
          sum without (action) (coracle_self_healing_total{action=~"repair.*"}) > 0
            and time() - process_start_time_seconds < 86400
        labels:
          severity: warning
        annotations:
          summary: This member has repaired a corrupt file. Check its disk and memory.
      - alert: CoracleDiskNearlyFull
        expr: coracle_disk_free_bytes < coracle_disk_db_bytes
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The disk may be too full for a repair or defragmentation. Free some space.
  - name: coracle-clients
    rules:
      - alert: CoracleLimitRefuses
        expr: rate(coracle_limits_refused_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A limit keeps rejecting calls. coracle ctl caller list names the caller.
      - alert: CoracleLimitDelays
        expr: rate(coracle_limits_delayed_total[5m]) > 0
        for: 15m
        labels:
          severity: info
        annotations:
          summary: A limit keeps delaying calls. coracle ctl caller list names the caller.
      - alert: CoracleLimitWouldRefuse
        expr: rate(coracle_limits_would_refuse_total[5m]) > 0
        for: 10m
        labels:
          severity: info
        annotations:
          summary: A report-only limit would keep rejecting calls.
      - alert: CoracleLimitsFileRefused
        expr: coracle_limits_file_valid == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The --limits-file is invalid, so the last valid rules still apply. The log names the line.
      - alert: CoracleConnectionsNearlyUsedUp
        expr: coracle_client_connections / coracle_client_connection_places > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The member is close to its connection limit. coracle ctl caller list shows who holds them.
      - alert: CoracleAuditLogDropsLines
        expr: increase(coracle_audit_dropped_lines_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: The audit log has a gap. Check its destination; coracle ctl diagnose shows the cause.
  - name: coracle-certificates
    rules:
      - alert: CoracleCertificateExpiresSoon
        expr: |-
          coracle_certificate_expiry_timestamp_seconds - time()
            < clamp_max(coracle_certificate_lifetime_seconds / 5, 30 * 86400)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A certificate expires soon. The label "flag" identifies the file to renew.
      - alert: CoracleCertificateExpired
        expr: coracle_certificate_expiry_timestamp_seconds < time()
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A certificate has expired, so new connections fail. The label "flag" identifies the file to renew.
  - name: coracle-standby
    rules:
      - alert: CoracleStandbyStopped
        expr: coracle_standby_role{role="stopped"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The primary no longer continues the standby's history, so the standby may hold the only good copy. Run coracle ctl diagnose.
      - alert: CoracleStandbyDisconnected
        expr: |-
          coracle_standby_connected == 0
            unless ignoring (role) coracle_standby_role{role=~"seeding|stopped"} == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: The standby does not follow its primary. coracle ctl standby status shows the cause.
      - alert: CoracleStandbyNotSeeded
        expr: coracle_standby_role{role="seeding"} == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: The standby still has no copy of its primary. coracle ctl standby status shows the cause.
      - alert: CoracleStandbyLagging
        expr: coracle_standby_lag_seconds > 10 and coracle_standby_connected == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The standby lags behind its primary. Check its disks and the link between the sites.
      - alert: CoracleStandbyNotVerified
        expr: |-
          (
            coracle_standby_verified_timestamp_seconds == 0
            or
            time() - coracle_standby_verified_timestamp_seconds
              > (coracle_standby_verification_interval_seconds > 0)
          )
          and coracle_standby_connected == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The comparison of the standby's hash with the primary's is overdue. See the leader's log.
      - alert: CoracleFormerPrimaryAnswersReads
        expr: coracle_standby_former_primary_answers_reads == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The former primary still serves stale reads and renews leases. Stop it.
      - alert: CoracleFormerPrimaryNotFenced
        expr: coracle_standby_fencing{state="pending"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The former primary has not been reached since the failover. Once it is gone for good, run coracle ctl standby stop-fencing.
      - alert: CoracleFenceLifted
        expr: increase(coracle_standby_fence_lifts_total[1h]) > 0
        labels:
          severity: critical
        annotations:
          summary: Something lifted the former primary's fence, so it may have accepted writes. Run coracle ctl diagnose.
      - alert: CoracleFormerPrimaryHasLostWrites
        expr: |-
          coracle_standby_lost_revisions > 0
            unless ignoring (state) coracle_standby_fencing{state="ended"} == 1
        labels:
          severity: warning
        annotations:
          summary: The former primary has writes that this cluster lacks. Run coracle ctl diagnose.
      - alert: CoracleFenced
        expr: coracle_fenced == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A standby has taken over from this cluster, which rejects clients. Stop it, or restart it with --standby-of.

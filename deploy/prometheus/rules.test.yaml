# For `promtool test rules`. In each test, the alert must fire for the instance `bad` only.
rule_files: [rules.yaml]
tests:
  - name: BackupBehind
    interval: 1m
    input_series:
      - {series: 'coracle_backup_lag_seconds{instance="good"}', values: 5x20}
      - {series: 'coracle_backup_lag_seconds{instance="bad"}', values: 90x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleBackupBehind",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: BackupFailing
    interval: 1m
    input_series:
      - {series: 'coracle_backup_failures_total{instance="good"}', values: 0x16 1x3}
      - {series: 'coracle_backup_failures_total{instance="bad"}', values: 0+1x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleBackupFailing",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: BackupGap
    interval: 1m
    input_series:
      - {series: 'coracle_backup_gaps_total{instance="good"}', values: 1x20}
      - {series: 'coracle_backup_gaps_total{instance="bad"}', values: 0x9 1x10}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleBackupGap",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: BackupLostFiles
    interval: 1m
    input_series:
      - {series: 'coracle_backup_lost_files{instance="good"}', values: 0x20}
      - {series: 'coracle_backup_lost_files{instance="bad"}', values: 0x9 3x10}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleBackupLostFiles",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: BackupNotRestored
    interval: 1m
    input_series:
      - {series: 'coracle_backup_unrestored_generations{instance="good"}', values: 0x17 1x2}
      - {series: 'coracle_backup_unrestored_generations{instance="bad"}', values: 1x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleBackupNotRestored",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="critical"}', value: 1}]
  - name: RecoveryWouldFail
    interval: 1m
    input_series:
      - {series: 'coracle_dry_run_failing{instance="good",check="join"}', values: 0x9 1x10}
      - {series: 'coracle_dry_run_failing{instance="bad",check="backup"}', values: 1x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleRecoveryWouldFail",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: AuditLogDropsLines
    interval: 1m
    input_series:
      - {series: 'coracle_audit_dropped_lines_total{instance="good"}', values: 0x20}
      - {series: 'coracle_audit_dropped_lines_total{instance="bad"}', values: 0x9 7x10}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleAuditLogDropsLines",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: MemberDiffers
    interval: 1m
    input_series:
      - {series: 'coracle_member_differs{instance="good"}', values: 0x20}
      - {series: 'coracle_member_differs{instance="bad"}', values: 1x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleMemberDiffers",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="critical"}', value: 1}]
  - name: PeerDiffers
    interval: 1m
    input_series:
      - {series: 'coracle_differing_peers{instance="good"}', values: 0x20}
      - {series: 'coracle_differing_peers{instance="bad"}', values: 1x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoraclePeerDiffers",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: a repair during the start
    interval: 1m
    input_series:
      - {series: 'coracle_self_healing_total{instance="good",action="repair_log"}', values: 1x20}
      - {series: 'coracle_self_healing_total{instance="bad",action="repair_log"}', values: 1x20}
      - {series: 'process_start_time_seconds{instance="good"}', values: -90000x20}
      - {series: 'process_start_time_seconds{instance="bad"}', values: 0x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleDamageRepaired",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: DamageRepaired
    interval: 1m
    input_series:
      - {series: 'coracle_self_healing_total{instance="good",action="repair_log"}', values: 0x20}
      - {series: 'coracle_self_healing_total{instance="bad",action="repair_log"}', values: 0x9 1x10}
      - {series: 'coracle_self_healing_total{instance="good",action="scrub"}', values: 0+1x20}
      - {series: 'coracle_self_healing_total{instance="bad",action="scrub"}', values: 0x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleDamageRepaired",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: DiskNearlyFull
    interval: 1m
    input_series:
      - {series: 'coracle_disk_free_bytes{instance="good"}', values: 900x20}
      - {series: 'coracle_disk_free_bytes{instance="bad"}', values: 90x20}
      - {series: 'coracle_disk_db_bytes{instance="good"}', values: 100x20}
      - {series: 'coracle_disk_db_bytes{instance="bad"}', values: 100x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleDiskNearlyFull",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: LimitRefuses
    interval: 1m
    input_series:
      - {series: 'coracle_limits_refused_total{instance="good"}', values: 0x16 9x3}
      - {series: 'coracle_limits_refused_total{instance="bad"}', values: 0+9x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleLimitRefuses",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: LimitDelays
    interval: 1m
    input_series:
      - {series: 'coracle_limits_delayed_total{instance="good"}', values: 9x20}
      - {series: 'coracle_limits_delayed_total{instance="bad"}', values: 0+9x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleLimitDelays",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="info"}', value: 1}]
  - name: LimitWouldRefuse
    interval: 1m
    input_series:
      - {series: 'coracle_limits_would_refuse_total{instance="good"}', values: 9x20}
      - {series: 'coracle_limits_would_refuse_total{instance="bad"}', values: 0+9x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleLimitWouldRefuse",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="info"}', value: 1}]
  - name: LimitsFileRefused
    interval: 1m
    input_series:
      - {series: 'coracle_limits_file_valid{instance="good"}', values: 1x20}
      - {series: 'coracle_limits_file_valid{instance="bad"}', values: 0x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleLimitsFileRefused",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: ConnectionsNearlyUsedUp
    interval: 1m
    input_series:
      - {series: 'coracle_client_connections{instance="good"}', values: 100x20}
      - {series: 'coracle_client_connections{instance="bad"}', values: 800x20}
      - {series: 'coracle_client_connection_places{instance="good"}', values: 874x20}
      - {series: 'coracle_client_connection_places{instance="bad"}', values: 874x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleConnectionsNearlyUsedUp",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: CertificateExpiresSoon
    interval: 1m
    input_series:
      - {series: 'coracle_certificate_expiry_timestamp_seconds{instance="good"}', values: 604800x20}
      - {series: 'coracle_certificate_expiry_timestamp_seconds{instance="bad"}', values: 604800x20}
      - {series: 'coracle_certificate_lifetime_seconds{instance="good"}', values: 604800x20}
      - {series: 'coracle_certificate_lifetime_seconds{instance="bad"}', values: 31536000x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleCertificateExpiresSoon",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: CertificateExpired
    interval: 1m
    input_series:
      - {series: 'coracle_certificate_expiry_timestamp_seconds{instance="good"}', values: 9000x20}
      - {series: 'coracle_certificate_expiry_timestamp_seconds{instance="bad"}', values: 60x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleCertificateExpired",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="critical"}', value: 1}]
  - name: StandbyStopped
    interval: 1m
    input_series:
      - {series: 'coracle_standby_role{instance="good",role="stopped"}', values: 0x20}
      - {series: 'coracle_standby_role{instance="good",role="following"}', values: 1x20}
      - {series: 'coracle_standby_role{instance="bad",role="stopped"}', values: 1x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleStandbyStopped",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="critical"}', value: 1}]
  - name: StandbyDisconnected
    interval: 1m
    input_series:
      - {series: 'coracle_standby_connected{instance="good"}', values: 1x18 0x1}
      - {series: 'coracle_standby_connected{instance="seeding"}', values: 0x20}
      - {series: 'coracle_standby_role{instance="seeding",role="seeding"}', values: 1x20}
      - {series: 'coracle_standby_connected{instance="stopped"}', values: 0x20}
      - {series: 'coracle_standby_role{instance="stopped",role="stopped"}', values: 1x20}
      - {series: 'coracle_standby_connected{instance="bad"}', values: 0x20}
      - {series: 'coracle_standby_role{instance="bad",role="seeding"}', values: 0x20}
      - {series: 'coracle_standby_role{instance="bad",role="stopped"}', values: 0x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleStandbyDisconnected",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="critical"}', value: 1}]
  - name: StandbyNotSeeded
    interval: 1m
    input_series:
      - {series: 'coracle_standby_role{instance="good",role="seeding"}', values: 1x20 0x19}
      - {series: 'coracle_standby_role{instance="bad",role="seeding"}', values: 1x40}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleStandbyNotSeeded",alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: StandbyLagging
    interval: 1m
    input_series:
      - {series: 'coracle_standby_lag_seconds{instance="good"}', values: 0.5x20}
      - {series: 'coracle_standby_connected{instance="good"}', values: 1x20}
      - {series: 'coracle_standby_lag_seconds{instance="disconnected"}', values: 90x20}
      - {series: 'coracle_standby_connected{instance="disconnected"}', values: 0x20}
      - {series: 'coracle_standby_lag_seconds{instance="bad"}', values: 90x20}
      - {series: 'coracle_standby_connected{instance="bad"}', values: 1x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleStandbyLagging",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: StandbyNotVerified
    interval: 1m
    input_series:
      - {series: 'coracle_standby_verified_timestamp_seconds{instance="good"}', values: 60x70}
      - {series: 'coracle_standby_verification_interval_seconds{instance="good"}', values: 86400x70}
      - {series: 'coracle_standby_connected{instance="good"}', values: 1x70}
      - {series: 'coracle_standby_verified_timestamp_seconds{instance="disabled"}', values: -900000x70}
      - {series: 'coracle_standby_verification_interval_seconds{instance="disabled"}', values: 0x70}
      - {series: 'coracle_standby_connected{instance="disabled"}', values: 1x70}
      - {series: 'coracle_standby_verified_timestamp_seconds{instance="bad"}', values: -86460x70}
      - {series: 'coracle_standby_verification_interval_seconds{instance="bad"}', values: 86400x70}
      - {series: 'coracle_standby_connected{instance="bad"}', values: 1x70}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleStandbyNotVerified",alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: a seed that is never verified
    interval: 1m
    input_series:
      - {series: 'coracle_standby_verified_timestamp_seconds{instance="good"}', values: 0x9 600x60}
      - {series: 'coracle_standby_verification_interval_seconds{instance="good"}', values: 0x70}
      - {series: 'coracle_standby_connected{instance="good"}', values: 1x70}
      - {series: 'coracle_standby_verified_timestamp_seconds{instance="bad"}', values: 0x70}
      - {series: 'coracle_standby_verification_interval_seconds{instance="bad"}', values: 0x70}
      - {series: 'coracle_standby_connected{instance="bad"}', values: 1x70}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleStandbyNotVerified",alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: FormerPrimaryAnswersReads
    interval: 1m
    input_series:
      - {series: 'coracle_standby_former_primary_answers_reads{instance="good"}', values: 1x3 0x16}
      - {series: 'coracle_standby_former_primary_answers_reads{instance="bad"}', values: 1x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleFormerPrimaryAnswersReads",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="critical"}', value: 1}]
  - name: FormerPrimaryNotFenced
    interval: 1m
    input_series:
      - {series: 'coracle_standby_fencing{instance="good",state="pending"}', values: 1x9 0x10}
      - {series: 'coracle_standby_fencing{instance="good",state="fenced"}', values: 0x9 1x10}
      - {series: 'coracle_standby_fencing{instance="bad",state="pending"}', values: 1x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleFormerPrimaryNotFenced",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: FenceLifted
    interval: 1m
    input_series:
      - {series: 'coracle_standby_fence_lifts_total{instance="good"}', values: 1x20}
      - {series: 'coracle_standby_fence_lifts_total{instance="bad"}', values: 0x9 1x10}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleFenceLifted",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="critical"}', value: 1}]
  - name: FormerPrimaryHasLostWrites
    interval: 1m
    input_series:
      - {series: 'coracle_standby_lost_revisions{instance="good"}', values: 0x20}
      - {series: 'coracle_standby_lost_revisions{instance="ended"}', values: 7x20}
      - {series: 'coracle_standby_fencing{instance="ended",state="ended"}', values: 1x20}
      - {series: 'coracle_standby_lost_revisions{instance="bad"}', values: 7x20}
      - {series: 'coracle_standby_fencing{instance="bad",state="ended"}', values: 0x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleFormerPrimaryHasLostWrites",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]
  - name: Fenced
    interval: 1m
    input_series:
      - {series: 'coracle_fenced{instance="good"}', values: 1x2 stale}
      - {series: 'coracle_fenced{instance="bad"}', values: 1x20}
    promql_expr_test:
      - expr: sum by (instance, severity) (ALERTS{alertname="CoracleFenced",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="bad",severity="warning"}', value: 1}]

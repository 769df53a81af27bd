# Alert rules for Prometheus. They fit servers and control planes alike; name the scrape job "strongroom".
# docs/manual/operate/monitoring.md describes the metrics, and how to point the runbook's links at your own copy.
groups:
  - name: strongroom
    rules:
      - alert: StrongroomTargetDown
        expr: up{job="strongroom"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'Prometheus cannot scrape {{ $labels.instance }}.'
          cure: 'Start the server or control plane there, and check that Prometheus may reach its port.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#server-unreachable'

      - alert: StrongroomHsmDown
        expr: strongroom_hsm_up == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.hsm_id }} does not respond.'
          cure: 'Run `strongroom status`, and read the HSM''s log. If its machine is lost, replace it.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#hsm-down'

      - alert: StrongroomHsmNotServing
        expr: strongroom_hsm_serving == 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.hsm_id }} runs, but serves no client.'
          cure: 'Run `strongroom status`, which names the cause and the command.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#hsm-not-serving'

      - alert: StrongroomGatewayDown
        expr: strongroom_gateway_up == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'The {{ $labels.gateway }} gateway on {{ $labels.instance }} serves no client.'
          cure: 'Run `strongroom status --ready`, which names the cause and the command. For a gateway that you start yourself, read its log.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#gateway-down'

      - alert: StrongroomNoMajority
        expr: strongroom_hsm_has_majority == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.hsm_id }} is cut off from the majority, so changes through it fail.'
          cure: 'Open port 2225 between all HSMs, and start the stopped ones. If most are lost for good, run `strongroom recover`.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#no-leader'

      - alert: StrongroomMemberUnreachable
        expr: strongroom_hsm_members_unreachable > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The leader of {{ $labels.cluster_id }} does not hear all members, so the next failure may stop changes.'
          cure: 'Run `strongroom status` to see which. Start it, open its port 2225, or replace it.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#member-unreachable'

      - alert: StrongroomMemberLagging
        expr: strongroom_hsm_member_lag_entries > 1000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.member_id }} is more than 1,000 log entries behind.'
          cure: 'Check its disk, and the network between it and the leader.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#member-lagging'

      - alert: StrongroomFrequentElections
        expr: changes(strongroom_hsm_term[30m]) > 5
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.hsm_id }} has seen more than five elections in 30 minutes.'
          cure: 'Look for a slow disk, an overloaded machine or packet loss on port 2225.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#frequent-elections'

      - alert: StrongroomClusterKeyUnsigned
        expr: max by (cluster_id) (strongroom_hsm_cluster_key_unsigned) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.cluster_id }} has lost an HSM that may still hold its key, and the new key is not signed.'
          cure: 'On servers, run `strongroom renew`. Otherwise sign the new request with customerCA, as the manual''s page on ownership says.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#cluster-key-unsigned'

      - alert: StrongroomNoBackup
        expr: max by (cluster_id) (strongroom_hsm_last_backup_timestamp_seconds) == 0 and max by (cluster_id) (strongroom_hsm_cluster_active) == 1
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.cluster_id }} has no backup.'
          cure: 'Run `strongroom backup create`, and fix the error that it reports. For a schedule, a control plane needs `backups` in its region file.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#backup-failing'

      - alert: StrongroomBackupTooOld
        expr: time() - (max by (cluster_id) (strongroom_hsm_last_backup_timestamp_seconds) > 0) > 26 * 3600
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: 'The newest backup of {{ $labels.cluster_id }} is older than 26 hours.'
          cure: 'Run `strongroom backup create`, and fix the error that it reports.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#backup-failing'

      - alert: StrongroomDiskAlmostFull
        expr: strongroom_hsm_disk_free_bytes / strongroom_hsm_disk_bytes < 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The disk of {{ $labels.hsm_id }} is more than 90 % full.'
          cure: 'Free space or enlarge the disk. On a full disk the HSM takes no part in changes.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#disk-full'

      - alert: StrongroomLimitNear
        expr: >-
          strongroom_hsm_limit_used{resource!~"processor|slow-operations"} / strongroom_hsm_limit_max >= 0.8
          or strongroom_gateway_connections / strongroom_gateway_connections_max >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'A resource that users share is 80 % full on {{ $labels.instance }}.'
          cure: 'Run `strongroom status`, which names the largest holders. Have them free some, or cap one.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#limit-near'

      - alert: StrongroomRequestsFailing
        expr: >-
          rate(strongroom_hsm_request_errors_total[5m]) / rate(strongroom_hsm_requests_total[5m]) > 0.1
          and rate(strongroom_hsm_request_errors_total[5m]) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'More than a tenth of the requests to {{ $labels.hsm_id }} fail.'
          cure: 'Run `strongroom status`, and `strongroom audit query --refused`.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#requests-failing'

      - alert: StrongroomRequestsSlow
        expr: >-
          rate(strongroom_hsm_request_duration_seconds_sum[5m]) / rate(strongroom_hsm_request_duration_seconds_count[5m]) > 0.1
          and rate(strongroom_hsm_request_duration_seconds_count[5m]) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Requests to {{ $labels.hsm_id }} take more than 100 ms on average.'
          cure: 'Run `strongroom status`, which names a slow disk and the users who keep others waiting.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#requests-slow'

      - alert: StrongroomDiskSlow
        expr: strongroom_hsm_disk_write_seconds >= 0.05
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'A write to the disk of {{ $labels.hsm_id }} takes 50 ms or more.'
          cure: 'Move the data directory to a faster disk, or stop other programs that load this one. Logins and changes wait for it.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#disk-slow'

      - alert: StrongroomAuditLogAlmostFull
        expr: strongroom_hsm_audit_log_bytes / strongroom_hsm_audit_log_bytes_max > 0.7
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'The audit log of {{ $labels.hsm_id }} is more than 70 % full. At 100 % it refuses all key operations.'
          cure: 'On a server, fix the archive''s error in its log. Otherwise run `strongroom audit export --archive DIR --prune`.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#audit-log-full'

      - alert: StrongroomUserLocked
        expr: max by (cluster_id) (strongroom_hsm_locked_users) > 0
        labels:
          severity: warning
        annotations:
          summary: 'Failed logins have locked a user of {{ $labels.cluster_id }}.'
          cure: 'Stop the program with the wrong password. Then run `strongroom status`, which names the user and the command. A gateway whose user is locked stays down after its next restart.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#crypto-user-locked'

      - alert: StrongroomCertificateExpiring
        expr: min by (cluster_id, certificate) (strongroom_hsm_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'The certificate "{{ $labels.certificate }}" of {{ $labels.cluster_id }} expires within 30 days.'
          cure: 'Run `strongroom status`, which names the command for this certificate.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#certificate-expiring'

      - alert: StrongroomServerUnclaimed
        expr: strongroom_server_claimed == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'The server {{ $labels.instance }} belongs to no cluster.'
          cure: 'Run `strongroom init` or `strongroom add`. If it has lost its disk, run `strongroom replace`.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#server-unclaimed'

      - alert: StrongroomHsmRestarting
        expr: increase(strongroom_server_hsm_restarts_total[30m]) > 3
        labels:
          severity: warning
        annotations:
          summary: 'The server {{ $labels.instance }} keeps restarting its HSM.'
          cure: 'Read the HSM''s log, and check the machine''s memory.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#hsm-restarting'

      - alert: StrongroomReplicaMismatch
        expr: strongroom_hsm_replica_mismatch == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'The state of {{ $labels.hsm_id }} differs from that of other HSMs.'
          cure: 'Run `strongroom status`, which names the HSM to replace.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#replica-mismatch'

      - alert: StrongroomSealFailing
        expr: strongroom_server_task_failing{task="seal"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'The seal of {{ $labels.instance }} no longer opens, so its HSM would not start again.'
          cure: 'Do not restart it. Run `strongroom status`, which names the cause and the command.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#seal-failing'

      - alert: StrongroomBackupFailing
        expr: strongroom_server_task_failing{task="backup"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} cannot store or read backups.'
          cure: 'Run `strongroom status`, which names the request that fails, and the missing right or setting.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#backup-failing'

      - alert: StrongroomServerTaskFailing
        expr: strongroom_server_task_failing == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'The task "{{ $labels.task }}" fails on {{ $labels.instance }}.'
          cure: 'Read the server''s log. For a backup or an archive, check the destination, its credentials and its space.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#server-task-failing'

      - alert: StrongroomChangesNotBackedUp
        expr: min by (cluster_id) (strongroom_server_backup_exposure_seconds and on (instance) strongroom_hsm_has_majority == 1) > 3600
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.cluster_id }} has a change from {{ $value | humanizeDuration }} ago that no backup has.'
          cure: 'Run `strongroom backup create`, and fix the error that it reports. If it works, raise --backup-budget.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#backup-overdue'

      - alert: StrongroomBackupsMissing
        expr: strongroom_server_backups_missing == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'The destination of {{ $labels.instance }} has lost its earlier backups.'
          cure: 'Mount that storage again, or put the files back. If they are gone for good, run `strongroom backup create`.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#backups-missing'

      - alert: StrongroomBackupsOnOwnDisk
        expr: strongroom_server_backups_on_own_disk == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'The backups of {{ $labels.instance }} are on the file system of its data.'
          cure: 'Mount the backup storage, or give the server --backup-to.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#backups-on-own-disk'

      - alert: StrongroomClusterDiverged
        expr: max by (cluster_id) (strongroom_server_diverged_clusters) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Another cluster with the id {{ $labels.cluster_id }} has made backups.'
          cure: 'Run `strongroom status`, which names its servers and the commands.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#cluster-diverged'

      - alert: StrongroomDrillOverdue
        expr: max by (cluster_id) (strongroom_server_last_drill_timestamp_seconds) < time() - 100 * 86400
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: 'The last drill of {{ $labels.cluster_id }}: {{ if $value }}{{ $value | humanizeTimestamp }}{{ else }}never{{ end }}.'
          cure: 'Run `strongroom backup drill` with the recovery kit.'
          runbook_url: 'file:///usr/share/doc/strongroom/docs/manual/operate/runbook.md#drill-overdue'

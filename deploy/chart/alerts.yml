# Alert rules for Prometheus. The servers are scraped under the job name "gantry".
groups:
  - name: gantry
    rules:
      - alert: GantryTakesNoMessages
        expr: up{job="gantry"} == 0 or gantry_store_read_only == 1 or gantry_store_disk_full == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is down, or its disk is full or has failed"
          description: "/readyz says which. Free space, or check the disk and restart."
      - alert: GantryDiskFilling
        # A disk may stay at 85 % for good, because consumed messages make room. The room counts those as free.
        expr: >-
          gantry_store_disk_used_ratio > gantry_store_disk_removal_ratio - 0.05
          or gantry_store_disk_used_ratio > gantry_store_disk_refusal_ratio - 0.03
          or (gantry_store_disk_used_ratio > 0.75 and predict_linear(gantry_store_disk_room_bytes[30m], 3600) < 0)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} used"
          description: "At 90 % by default sends are rejected. gantry doctor names what keeps the log. Add space, or let the groups that lag catch up."
      - alert: GantryStoreDamaged
        expr: increase(gantry_store_damaged_reads_total[1h]) > 0 or gantry_store_scrub_findings > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has found corrupt data"
          description: "Run gantry store verify --live on its directory."
      - alert: GantryFilesMissing
        expr: increase(gantry_store_missing_files_total[1h]) > 0
        labels:
          severity: critical
        annotations:
          summary: "Files of {{ $labels.instance }} were removed or truncated while it was running"
          description: "gantry doctor names the files and what to do."
      - alert: GantryConsumerBehind
        expr: max by (cluster, consumer_group, topic) (rocketmq_consumer_lag_latency_milliseconds{is_system="false"}) / 1000 > 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.consumer_group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
          description: "Its backlog keeps the commit log, so the disk fills. See gantry lag."
      - alert: GantryIdleGroups
        expr: max by (cluster) (gantry_idle_groups and on (instance) gantry_replica_master == 1) > 0
        for: 5m
        labels:
          severity: info
        annotations:
          summary: "{{ $value }} groups have had no member for longer than the retention"
          description: "Their expired messages are deleted when the disk needs the space. gantry group list --idle names them, and gantry group delete --idle previews their deletion."
      - alert: GantryUnreadMessagesLost
        expr: increase(gantry_expired_unread_messages_total[30m]) > 0 or (gantry_expired_unread_messages_total unless gantry_expired_unread_messages_total offset 30m)
        labels:
          severity: warning
        annotations:
          summary: "Messages of {{ $labels.topic }} have ended before {{ $labels.consumer_group }} read them"
          description: "The broker's log says how many and why."
      - alert: GantryLogHeld
        # The value is the time until the disk is full. Idle groups and dead letters make room before that, and a master names what its slaves keep.
        expr: >-
          0 * (gantry_store_hold_overdue_seconds{hold!~"idle|restored|dead-letters|spare-dead-letters|master|standby"} > 3600)
          + ignoring (hold, who) group_left ()
          clamp_min(gantry_store_disk_room_bytes, 0) / clamp_min(-deriv(gantry_store_disk_room_bytes[1h]), 1)
          < 7 * 86400
        labels:
          severity: warning
        annotations:
          summary: "The hold {{ $labels.hold }} {{ $labels.who }} keeps expired files of {{ $labels.instance }}, whose disk is full in {{ $value | humanizeDuration }}"
          description: "A full disk rejects sends. gantry doctor says what lifts the hold."
      - alert: GantryArchiveHeld
        expr: gantry_store_hold_overdue_seconds{hold="standby"} > 3600
        labels:
          severity: warning
        annotations:
          summary: "The archive of {{ $labels.instance }} waits for a standby site, and grows"
          description: "gantry doctor says what lifts the hold."
      - alert: GantryArchiveFails
        expr: increase(gantry_archive_errors_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The archive of {{ $labels.instance }} cannot be read or written"
          description: "Its readers wait, and the commit log grows. The broker's log names the cause."
      - alert: GantryArchiveLostMessages
        expr: increase(gantry_archive_lost_messages_total[30m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has lost messages that its archive should have"
          description: "The broker's log names the topics and the cause."
      - alert: GantryBackupBehind
        expr: gantry_backup_age_seconds > gantry_backup_interval_seconds + 60
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} old"
          description: "The broker's log says why. Until the backup has caught up, no message expires."
      - alert: GantryBackupHasBreak
        expr: increase(gantry_backup_breaks_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Some moments of {{ $labels.instance }} cannot be restored"
          description: "Messages expired before they were copied, or the broker lost some that were. See gantry store backups list."
      - alert: GantryBackupDamaged
        expr: gantry_backup_damaged_objects > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The backup of {{ $labels.instance }} has lost objects that the broker cannot repair"
          description: "A restore from the restore points that need them has holes. See gantry store backups check."
      - alert: GantryReplicaStopped
        expr: gantry_replica_stopped == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Replication to or from {{ $labels.instance }} has stopped"
          description: "The broker's log says why. See gantry admin haStatus."
      - alert: GantryStandbyBehind
        expr: gantry_standby_lag_seconds > 30 unless gantry_standby_connected == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Site {{ $labels.site }} is {{ $value | humanizeDuration }} behind {{ $labels.instance }}"
          description: "A promotion would lose those messages. See gantry site status."
      - alert: GantryStandbyDisconnected
        expr: gantry_standby_connected == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Site {{ $labels.site }} does not copy from {{ $labels.instance }}"
          description: "A promotion would lose all messages since then. See gantry site status."
      - alert: GantryDoctorFinding
        expr: max by (cause, broker, topic, consumer_group) (gantry_doctor_finding_info{severity="critical"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cause }}: {{ $labels.consumer_group }} {{ $labels.topic }} {{ $labels.broker }}"
          description: "Messages are being lost, held up or rejected, or soon will be. gantry doctor has the evidence and the fix."

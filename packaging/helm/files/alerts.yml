# Prometheus alert rules for jangbu. docs/guides/alerts.md says what to do; scripts/check-alerts tests them.
groups:
  - name: jangbu-availability
    rules:
      - alert: JangbuDown
        expr: up{job=~".*jangbu.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          description: "The process is down, or is still starting; /readyz says what it waits for."
      - alert: JangbuNoMetadataLeader
        expr: jangbu_metadata_has_leader == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} reaches no leader of the metadata quorum."
          description: "Run `jangbu cluster health` and restore a majority of the voters."
      - alert: JangbuPartitionsOffline
        expr: jangbu_partitions_offline > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions are offline, as seen from {{ $labels.instance }}."
          description: "`jangbu cluster health` names the partitions and the brokers they need."
      - alert: JangbuUnderMinIsr
        expr: jangbu_partitions_under_min_isr > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} reject acks=all."
          description: "Restore the missing replicas, or lower min.insync.replicas."
      - alert: JangbuUnderReplicated
        expr: jangbu_partitions_under_replicated > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} have out-of-sync replicas."
          description: "Run `jangbu cluster health`. Do not stop another broker until they catch up."
      - alert: JangbuBrokerUnreachable
        expr: jangbu_brokers_unreachable > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not reach {{ $value }} brokers."
          description: "Check those brokers and their peer port. Remove a broker that is gone for good."
      - alert: JangbuUpgradeIncomplete
        expr: jangbu_metadata_version < jangbu_metadata_version_supported
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "The cluster uses an older metadata version than {{ $labels.instance }} supports."
          description: "Upgrade or remove the remaining brokers; `jangbu cluster health` shows their versions."
  - name: jangbu-storage
    rules:
      - alert: JangbuDiskNearlyFull
        expr: jangbu_disk_short > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects writes because its disk is nearly full."
          description: "Add space, lower retention, or move partitions to other brokers."
      - alert: JangbuDiskFillingUp
        expr: |
          predict_linear(jangbu_disk_free_bytes[1h], 4 * 3600) < jangbu_disk_reserve_bytes
          and jangbu_disk_free_bytes < 0.4 * jangbu_disk_bytes
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within four hours."
          description: "Add space or lower retention; jangbu_topic_size_bytes shows the largest topics."
      # Reclaimable space counts as available: a node frees it when the disk runs short. Older releases do not report it.
      - record: jangbu:disk_headroom:bytes
        expr: (jangbu_disk_free_bytes + jangbu_disk_reclaimable_bytes or jangbu_disk_free_bytes) - jangbu_disk_reserve_bytes
      - alert: JangbuDiskTimeToFull
        expr: (jangbu:disk_headroom:bytes > 0) / (-deriv(jangbu:disk_headroom:bytes[10m]) > 0) < 3600
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "At the current rate, {{ $labels.instance }} will reject writes in {{ $value | humanizeDuration }}."
          description: "Add space or lower retention; `jangbu cluster health` shows the largest topics."
      # A node that has never completed an erasure reports 0, and is measured from its start.
      - alert: JangbuErasureOverdue
        expr: |
          time() - (jangbu_disk_erased_before_timestamp_seconds > 0 or process_start_time_seconds)
          > jangbu_disk_erase_deadline_seconds
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} may still store records that were deleted {{ $value | humanizeDuration }} ago."
          description: "Erasure needs free disk space. Check that and the node's log."
      - alert: JangbuDiskSlow
        expr: max_over_time(jangbu_disk_slow[5m]) > 0 or jangbu_disk_sync_latency_seconds > 10
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs or is far slower than those of the other brokers."
          description: "Check the device. If it does not recover, drain the broker and replace the disk."
      - alert: JangbuSlowSyncs
        expr: histogram_quantile(0.99, rate(jangbu_engine_sync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The 99th percentile of syncs on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          description: "Every acknowledgement waits for a sync. Check for other load on the device."
      - alert: JangbuStorageErrors
        expr: increase(jangbu_errors_total{error="KAFKA_STORAGE_ERROR"}[5m]) > 0 or jangbu_engine_rocksdb_errors > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has storage errors."
          description: "The disk is full, failing or corrupt. The node's log has the cause."
      - alert: JangbuCorruptData
        expr: jangbu_partitions_fenced > 0 or increase(jangbu_engine_corrupt_reads_total[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} found corrupt data."
          description: "Check the disk. `jangbu cluster health` shows whether it has been repaired."
      - alert: JangbuRecordsLost
        expr: jangbu_repair_lost_ranges > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has corrupt records that no replica can restore."
          description: "`jangbu cluster health` lists the offsets."
      - alert: JangbuDiskFailing
        expr: jangbu_disk_failing > 0
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is failing."
          description: "Replace it, and start the broker with its usual arguments."
      - alert: JangbuScrubErrors
        expr: increase(jangbu_scrub_errors_total[1h]) > 0 or jangbu_scrub_unresolved > 0
        labels:
          severity: warning
        annotations:
          summary: "The scrub found a damaged replica on {{ $labels.instance }}."
          description: "Check the disk. `jangbu cluster health` shows whether it has been repaired."
      - alert: JangbuReplicasDiffer
        expr: increase(jangbu_scrub_mismatches_total[1h]) > 0
        labels:
          severity: critical
        annotations:
          summary: "The scrub on {{ $labels.instance }} found replicas with different contents."
          description: "Run `jangbu cluster health`. The node's log names the partition."
      - alert: JangbuScrubOverdue
        expr: |
          time() - jangbu_scrub_last_pass_timestamp_seconds > 14 * 86400
          and time() - process_start_time_seconds > 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "The scrub on {{ $labels.instance }} has completed no pass for two weeks."
          description: "The scrub is disabled, or its rate limit is too low for the amount of data."
      - alert: JangbuStalled
        expr: jangbu_engine_rocksdb_stalled > 0
        labels:
          severity: warning
        annotations:
          summary: "RocksDB is delaying writes on {{ $labels.instance }}."
          description: "This indicates a bug in jangbu. Report it with the node's log."
      - alert: JangbuCompactionFailing
        expr: jangbu_compaction_failing_partitions > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Compaction fails for {{ $value }} partitions on {{ $labels.instance }}."
          description: "/readyz lists the partitions and the errors."
  - name: jangbu-clients
    rules:
      - alert: JangbuServerErrors
        expr: increase(jangbu_errors_total{error="UNKNOWN_SERVER_ERROR"}[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} returned UNKNOWN_SERVER_ERROR."
          description: "jangbu_request_errors_total shows the API."
      - alert: JangbuConnectionsRefused
        expr: increase(jangbu_connections_refused_total[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses client connections."
          description: "Raise connections_max or the open files limit, or find the client that leaks connections."
      - alert: JangbuConsumerGroupStalled
        # The next unread record ages as fast as the clock. A jump from 0 is only a record with an old timestamp.
        expr: |
          max by (job, group, topic) (jangbu_consumer_group_lag_seconds)
            > (max by (job, group, topic) (jangbu_consumer_group_lag_seconds offset 10m) > 0) + 540
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} is stuck in {{ $labels.topic }}, {{ $value | humanizeDuration }} behind."
          description: "jangbu group describe names the partition and the record. Delete the group if it is no longer used."
      - alert: JangbuConsumerGroupFallingBehind
        expr: |
          max by (job, group, topic) (jangbu_consumer_group_lag_seconds) > 300
          and max by (job, group, topic) (jangbu_consumer_group_lag_seconds)
            > max by (job, group, topic) (jangbu_consumer_group_lag_seconds offset 10m)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind on {{ $labels.topic }}, and the lag is growing."
          description: "jangbu topic hot shows the producers and keys of a partition. Add consumers, or slow the producer."
      - alert: JangbuConsumerGroupExpiring
        expr: max by (job, group, topic) (jangbu_consumer_group_expiring_partitions) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Retention is about to delete records of {{ $labels.topic }} that group {{ $labels.group }} has not read."
          description: "Raise the topic's retention, or delete the group if it is no longer used."
      - alert: JangbuQueueStalled
        expr: |
          max by (job, group, topic) (jangbu_share_group_oldest_age_seconds)
            > max by (job, group, topic) (jangbu_share_group_oldest_age_seconds offset 10m) + 540
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Share group {{ $labels.group }} does not finish its oldest record of {{ $labels.topic }}."
          description: "Check its workers before retention deletes the backlog, or delete the group if it is no longer used."
      - alert: JangbuQueueOvertaken
        expr: |
          max by (job, group, topic) (jangbu_share_group_overtaken_records_total) > 0
          unless max by (job, group, topic) (jangbu_share_group_overtaken_records_total)
            <= max by (job, group, topic) (max_over_time(jangbu_share_group_overtaken_records_total[1h] offset 15m))
        labels:
          severity: critical
        annotations:
          summary: "Records of {{ $labels.topic }} were deleted before share group {{ $labels.group }} finished them."
          description: "Raise the topic's retention, or add workers. The broker's log has the offsets."
      - alert: JangbuDeadLettersBlocked
        expr: jangbu_share_blocked_dead_letters > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write {{ $value }} records to dead-letter topics."
          description: "Run `jangbu cluster health` for the group and the reason. Delivery stops once they reach the lock limit."
      - alert: JangbuLastStableOffsetStuck
        expr: |
          max by (job, topic, partition) (jangbu_partition_last_stable_offset)
            == max by (job, topic, partition) (jangbu_partition_last_stable_offset offset 20m)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "An open transaction has blocked {{ $labels.topic }}-{{ $labels.partition }} at offset {{ $value }} for 20 minutes."
          description: "read_committed consumers, key lookups and compaction stop there. Find it with `jangbu txn list --topic {{ $labels.topic }}`, and end it with `jangbu txn abort`."
      - alert: JangbuBackupOverdue
        expr: jangbu_backup_age_seconds and jangbu_backup_overdue == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has seen no new restore point for {{ $value | humanizeDuration }}."
          description: "jangbu backup status shows the last error. Check the object store, and that every partition has a leader."
      - alert: JangbuBackupDamaged
        expr: jangbu_backup_damaged_objects > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} knows of {{ $value }} damaged or missing objects in the object store."
          description: "jangbu backup verify names them. Restores and reads of tiered records that need them fail."
      - alert: JangbuBackupUnverified
        expr: jangbu_backup_unverified == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} knows of no recent verification of the backup."
          description: "jangbu backup status shows the last one. Check that the object store can be listed and read."
      - alert: JangbuBackupMisconfigured
        expr: jangbu_backup_misconfigured == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The backup settings of {{ $labels.instance }} differ from the cluster's, or another cluster writes to its store."
          description: "jangbu cluster health names the setting and the remedy."
      - alert: JangbuBackupPointsExpiring
        expr: jangbu_backup_expiring_points > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A shorter backup window or a clock step is about to delete {{ $value }} restore points."
          description: "jangbu backup status says when. To keep them, correct the clock or run jangbu backup configure --retention."
      - alert: JangbuLinkLagging
        expr: jangbu_link_lag_seconds > 300 unless jangbu_link_paused == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Link {{ $labels.link }} on {{ $labels.instance }} lags by {{ $value | humanizeDuration }}."
          description: "A failover would lose that much. jangbu link status shows the lag and the last error of each topic."
      - alert: JangbuLinkIncomplete
        expr: jangbu_link_failed_mirrors + jangbu_link_incomplete > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Link {{ $labels.link }} on {{ $labels.instance }} does not copy everything."
          description: "jangbu link status names the failed mirrors and what cannot be copied."
      - alert: JangbuLinkSourceStillWritten
        expr: jangbu_link_stranded_records > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The source of link {{ $labels.link }} has received {{ $value }} records since the promotion."
          description: "Move its remaining producers to this cluster, and copy these records."
      - alert: JangbuTableNotCurrent
        expr: sum without (state) (jangbu_table_state{state=~"behind|gap|failing|stopped"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The Iceberg table of {{ $labels.topic }} on {{ $labels.instance }} is not current."
          description: "jangbu table status gives the reason. Retention does not wait for a table."
      - alert: JangbuCertificateExpiringSoon
        expr: jangbu_certificate_expiry_timestamp_seconds - time() < 14 * 86400 >= 86400
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: "Replace the file; the node reloads it without a restart. If you already have, the node's log says why it was not loaded."
      - alert: JangbuCertificateExpiring
        expr: jangbu_certificate_expiry_timestamp_seconds - time() < 86400
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.file }} of {{ $labels.instance }} expires within a day, or has expired."
          description: "Replace the file; the node reloads it without a restart. If you already have, the node's log says why it was not loaded."
      - alert: JangbuLoginFailures
        expr: rate(jangbu_authentication_failures_total[5m]) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} logins per second fail on {{ $labels.instance }}."
          description: "The audit log (target jangbu::audit) has their addresses, user names and causes."
      - alert: JangbuSeriesLimitReached
        expr: jangbu_metrics_series_omitted > 0 and on (job, instance) jangbu_metrics_series_limit > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} omits {{ $value }} {{ $labels.kind }} series, so alerts do not cover them."
          description: "Raise the broker config jangbu.metrics.max.series."

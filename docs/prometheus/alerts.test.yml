# Unit tests of alerts.yml for `promtool test rules`.
#
# In each test, "ok" is healthy and "bad" has the fault: the alert must fire for "bad" and for nothing else.
rule_files:
  - alerts.yml
evaluation_interval: 1m
tests:
  - name: JangbuDown
    interval: 1m
    input_series:
      - { series: 'up{job="jangbu", instance="ok"}', values: '1+0x60' }
      - { series: 'up{job="jangbu", instance="bad"}', values: '0+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuDown", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuNoMetadataLeader
    interval: 1m
    input_series:
      - { series: 'jangbu_metadata_has_leader{job="jangbu", instance="ok"}', values: '1+0x60' }
      - { series: 'jangbu_metadata_has_leader{job="jangbu", instance="bad"}', values: '0+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuNoMetadataLeader", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuPartitionsOffline
    interval: 1m
    input_series:
      - { series: 'jangbu_partitions_offline{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_partitions_offline{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuPartitionsOffline", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuUnderMinIsr
    interval: 1m
    input_series:
      - { series: 'jangbu_partitions_under_min_isr{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_partitions_under_min_isr{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuUnderMinIsr", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuUnderReplicated
    interval: 1m
    input_series:
      - { series: 'jangbu_partitions_under_replicated{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_partitions_under_replicated{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuUnderReplicated", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuBrokerUnreachable
    interval: 1m
    input_series:
      - { series: 'jangbu_brokers_unreachable{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_brokers_unreachable{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuBrokerUnreachable", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuUpgradeIncomplete
    interval: 1m
    input_series:
      - { series: 'jangbu_metadata_version{job="jangbu", instance="ok"}', values: '2+0x400' }
      - { series: 'jangbu_metadata_version{job="jangbu", instance="bad"}', values: '1+0x400' }
      - { series: 'jangbu_metadata_version_supported{job="jangbu", instance="ok"}', values: '2+0x400' }
      - { series: 'jangbu_metadata_version_supported{job="jangbu", instance="bad"}', values: '2+0x400' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuUpgradeIncomplete", alertstate="firing"})
        eval_time: 370m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuDiskNearlyFull
    interval: 1m
    input_series:
      - { series: 'jangbu_disk_short{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_disk_short{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuDiskNearlyFull", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuDiskFillingUp
    interval: 1m
    input_series:
      - { series: 'jangbu_disk_free_bytes{job="jangbu", instance="ok"}', values: '300+0x60' }
      - { series: 'jangbu_disk_free_bytes{job="jangbu", instance="bad"}', values: '300-2x60' }
      - { series: 'jangbu_disk_reserve_bytes{job="jangbu", instance="ok"}', values: '50+0x60' }
      - { series: 'jangbu_disk_reserve_bytes{job="jangbu", instance="bad"}', values: '50+0x60' }
      - { series: 'jangbu_disk_bytes{job="jangbu", instance="ok"}', values: '1000+0x60' }
      - { series: 'jangbu_disk_bytes{job="jangbu", instance="bad"}', values: '1000+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuDiskFillingUp", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuDiskTimeToFull
    interval: 1m
    input_series:
      - { series: 'jangbu_disk_free_bytes{job="jangbu", instance="ok"}', values: '300+0x60' }
      - { series: 'jangbu_disk_free_bytes{job="jangbu", instance="ok-slow"}', values: '800-2x60' }
      - { series: 'jangbu_disk_free_bytes{job="jangbu", instance="ok-freeing"}', values: '100+10x60' }
      - { series: 'jangbu_disk_free_bytes{job="jangbu", instance="ok-reclaimable"}', values: '700-10x60' }
      - { series: 'jangbu_disk_free_bytes{job="jangbu", instance="bad"}', values: '700-10x60' }
      - { series: 'jangbu_disk_free_bytes{job="jangbu", instance="bad-older"}', values: '700-10x60' }
      - { series: 'jangbu_disk_reclaimable_bytes{job="jangbu", instance="ok-reclaimable"}', values: '0+10x60' }
      - { series: 'jangbu_disk_reclaimable_bytes{job="jangbu", instance="bad"}', values: '5+0x60' }
      - { series: 'jangbu_disk_reserve_bytes{job="jangbu", instance="ok"}', values: '50+0x60' }
      - { series: 'jangbu_disk_reserve_bytes{job="jangbu", instance="ok-slow"}', values: '50+0x60' }
      - { series: 'jangbu_disk_reserve_bytes{job="jangbu", instance="ok-freeing"}', values: '50+0x60' }
      - { series: 'jangbu_disk_reserve_bytes{job="jangbu", instance="ok-reclaimable"}', values: '50+0x60' }
      - { series: 'jangbu_disk_reserve_bytes{job="jangbu", instance="bad"}', values: '50+0x60' }
      - { series: 'jangbu_disk_reserve_bytes{job="jangbu", instance="bad-older"}', values: '50+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuDiskTimeToFull", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }, { labels: '{instance="bad-older"}', value: 1 }]
  - name: JangbuErasureOverdue
    interval: 1m
    input_series:
      - { series: 'jangbu_disk_erased_before_timestamp_seconds{job="jangbu", instance="ok"}', values: '1+60x60' }
      - { series: 'jangbu_disk_erased_before_timestamp_seconds{job="jangbu", instance="ok-new"}', values: '0+0x60' }
      - { series: 'jangbu_disk_erased_before_timestamp_seconds{job="jangbu", instance="bad"}', values: '60+0x60' }
      - { series: 'jangbu_disk_erased_before_timestamp_seconds{job="jangbu", instance="bad-never"}', values: '0+0x60' }
      - { series: 'jangbu_disk_erase_deadline_seconds{job="jangbu", instance="ok"}', values: '600+0x60' }
      - { series: 'jangbu_disk_erase_deadline_seconds{job="jangbu", instance="ok-new"}', values: '600+0x60' }
      - { series: 'jangbu_disk_erase_deadline_seconds{job="jangbu", instance="bad"}', values: '600+0x60' }
      - { series: 'jangbu_disk_erase_deadline_seconds{job="jangbu", instance="bad-never"}', values: '600+0x60' }
      - { series: 'process_start_time_seconds{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'process_start_time_seconds{job="jangbu", instance="ok-new"}', values: '1500+0x60' }
      - { series: 'process_start_time_seconds{job="jangbu", instance="ok-older"}', values: '0+0x60' }
      - { series: 'process_start_time_seconds{job="jangbu", instance="bad"}', values: '1500+0x60' }
      - { series: 'process_start_time_seconds{job="jangbu", instance="bad-never"}', values: '0+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuErasureOverdue", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }, { labels: '{instance="bad-never"}', value: 1 }]
  - name: JangbuDiskSlow
    interval: 1m
    input_series:
      - { series: 'jangbu_disk_slow{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_disk_slow{job="jangbu", instance="bad"}', values: '0+0x27 1 0x31' }
      - { series: 'jangbu_disk_sync_latency_seconds{job="jangbu", instance="ok"}', values: '0.01+0x60' }
      - { series: 'jangbu_disk_sync_latency_seconds{job="jangbu", instance="bad"}', values: '0.01+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuDiskSlow", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuSlowSyncs
    interval: 1m
    input_series:
      - { series: 'jangbu_engine_sync_duration_seconds_bucket{job="jangbu", instance="ok", le="0.1"}', values: '0+100x60' }
      - { series: 'jangbu_engine_sync_duration_seconds_bucket{job="jangbu", instance="bad", le="0.1"}', values: '0+50x60' }
      - { series: 'jangbu_engine_sync_duration_seconds_bucket{job="jangbu", instance="ok", le="1"}', values: '0+100x60' }
      - { series: 'jangbu_engine_sync_duration_seconds_bucket{job="jangbu", instance="bad", le="1"}', values: '0+100x60' }
      - { series: 'jangbu_engine_sync_duration_seconds_bucket{job="jangbu", instance="ok", le="+Inf"}', values: '0+100x60' }
      - { series: 'jangbu_engine_sync_duration_seconds_bucket{job="jangbu", instance="bad", le="+Inf"}', values: '0+100x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuSlowSyncs", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuStorageErrors
    interval: 1m
    input_series:
      - { series: 'jangbu_errors_total{job="jangbu", instance="ok", error="KAFKA_STORAGE_ERROR"}', values: '0+0x60' }
      - { series: 'jangbu_errors_total{job="jangbu", instance="bad", error="KAFKA_STORAGE_ERROR"}', values: '0+0x27 1x32' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuStorageErrors", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuCorruptData
    interval: 1m
    input_series:
      - { series: 'jangbu_engine_corrupt_reads_total{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_engine_corrupt_reads_total{job="jangbu", instance="bad"}', values: '0+0x27 1x32' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuCorruptData", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuRecordsLost
    interval: 1m
    input_series:
      - { series: 'jangbu_repair_lost_ranges{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_repair_lost_ranges{job="jangbu", instance="bad"}', values: '0+0x27 1x32' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuRecordsLost", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuDiskFailing
    interval: 1m
    input_series:
      - { series: 'jangbu_disk_failing{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_disk_failing{job="jangbu", instance="bad"}', values: '0+0x27 1x32' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuDiskFailing", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuScrubErrors
    interval: 1m
    input_series:
      - { series: 'jangbu_scrub_errors_total{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_scrub_errors_total{job="jangbu", instance="bad"}', values: '0+0x27 1x32' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuScrubErrors", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuReplicasDiffer
    interval: 1m
    input_series:
      - { series: 'jangbu_scrub_mismatches_total{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_scrub_mismatches_total{job="jangbu", instance="bad"}', values: '0+0x27 1x32' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuReplicasDiffer", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuScrubOverdue
    interval: 1m
    input_series:
      - { series: 'jangbu_scrub_last_pass_timestamp_seconds{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_scrub_last_pass_timestamp_seconds{job="jangbu", instance="bad"}', values: '-2000000+0x60' }
      - { series: 'process_start_time_seconds{job="jangbu", instance="ok"}', values: '-2000000+0x60' }
      - { series: 'process_start_time_seconds{job="jangbu", instance="bad"}', values: '-2000000+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuScrubOverdue", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuStalled
    interval: 1m
    input_series:
      - { series: 'jangbu_engine_rocksdb_stalled{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_engine_rocksdb_stalled{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuStalled", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuCompactionFailing
    interval: 1m
    input_series:
      - { series: 'jangbu_compaction_failing_partitions{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_compaction_failing_partitions{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuCompactionFailing", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuServerErrors
    interval: 1m
    input_series:
      - { series: 'jangbu_errors_total{job="jangbu", instance="ok", error="UNKNOWN_SERVER_ERROR"}', values: '0+0x60' }
      - { series: 'jangbu_errors_total{job="jangbu", instance="bad", error="UNKNOWN_SERVER_ERROR"}', values: '0+0x27 1x32' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuServerErrors", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuConnectionsRefused
    interval: 1m
    input_series:
      - { series: 'jangbu_connections_refused_total{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_connections_refused_total{job="jangbu", instance="bad"}', values: '0+0x27 1x32' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuConnectionsRefused", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuConsumerGroupStalled
    interval: 1m
    input_series:
      - { series: 'jangbu_consumer_group_lag_seconds{job="jangbu", group="ok"}', values: '90000+10x60' }
      - { series: 'jangbu_consumer_group_lag_seconds{job="jangbu", group="backfill"}', values: '0+0x22 9000000-600x37' }
      - { series: 'jangbu_consumer_group_lag_seconds{job="jangbu", group="bad"}', values: '0+60x60' }
    promql_expr_test:
      - expr: count by (group) (ALERTS{alertname="JangbuConsumerGroupStalled", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{group="bad"}', value: 1 }]
  - name: JangbuConsumerGroupFallingBehind
    interval: 1m
    input_series:
      - { series: 'jangbu_consumer_group_lag_seconds{job="jangbu", group="ok"}', values: '9000-100x60' }
      - { series: 'jangbu_consumer_group_lag_seconds{job="jangbu", group="close"}', values: '1+1x60' }
      - { series: 'jangbu_consumer_group_lag_seconds{job="jangbu", group="bad"}', values: '400+10x60' }
    promql_expr_test:
      - expr: count by (group) (ALERTS{alertname="JangbuConsumerGroupFallingBehind", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{group="bad"}', value: 1 }]
  - name: JangbuConsumerGroupExpiring
    interval: 1m
    input_series:
      - { series: 'jangbu_consumer_group_expiring_partitions{job="jangbu", group="ok"}', values: '0+0x29 1 0+0x29' }
      - { series: 'jangbu_consumer_group_expiring_partitions{job="jangbu", group="bad"}', values: '2+0x60' }
    promql_expr_test:
      - expr: count by (group) (ALERTS{alertname="JangbuConsumerGroupExpiring", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{group="bad"}', value: 1 }]
  - name: JangbuQueueStalled
    interval: 1m
    input_series:
      - { series: 'jangbu_share_group_oldest_age_seconds{job="jangbu", group="ok"}', values: '90000+10x60' }
      - { series: 'jangbu_share_group_oldest_age_seconds{job="jangbu", group="bad"}', values: '0+60x60' }
    promql_expr_test:
      - expr: count by (group) (ALERTS{alertname="JangbuQueueStalled", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{group="bad"}', value: 1 }]
  - name: JangbuQueueOvertaken
    interval: 1m
    input_series:
      - { series: 'jangbu_share_group_overtaken_records_total{job="jangbu", instance="a", group="ok"}', values: '7+0x9 stale' }
      - { series: 'jangbu_share_group_overtaken_records_total{job="jangbu", instance="b", group="ok"}', values: '_x20 7+0x40' }
      - { series: 'jangbu_share_group_overtaken_records_total{job="jangbu", instance="a", group="bad"}', values: '7+0x24 9+0x35' }
      - { series: 'jangbu_share_group_overtaken_records_total{job="jangbu", instance="a", group="new"}', values: '_x25 3+0x35' }
    promql_expr_test:
      - expr: count by (group) (ALERTS{alertname="JangbuQueueOvertaken", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{group="bad"}', value: 1 }, { labels: '{group="new"}', value: 1 }]
  - name: JangbuDeadLettersBlocked
    interval: 1m
    input_series:
      - { series: 'jangbu_share_blocked_dead_letters{job="jangbu", instance="ok"}', values: '0+0x27 4+0x3 0+0x28' }
      - { series: 'jangbu_share_blocked_dead_letters{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuDeadLettersBlocked", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuLastStableOffsetStuck
    interval: 1m
    input_series:
      - { series: 'jangbu_partition_last_stable_offset{job="jangbu", instance="a", topic="ok", partition="0"}', values: '0+9x60' }
      - { series: 'jangbu_partition_last_stable_offset{job="jangbu", instance="a", topic="young", partition="0"}', values: '_x15 7+0x45' }
      - { series: 'jangbu_partition_last_stable_offset{job="jangbu", instance="a", topic="bad", partition="0"}', values: '7+0x20 stale' }
      - { series: 'jangbu_partition_last_stable_offset{job="jangbu", instance="b", topic="bad", partition="0"}', values: '_x21 7+0x39' }
    promql_expr_test:
      - expr: count by (topic) (ALERTS{alertname="JangbuLastStableOffsetStuck", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{topic="bad"}', value: 1 }]
  - name: JangbuCertificateExpiringSoon
    interval: 1m
    input_series:
      - { series: 'jangbu_certificate_expiry_timestamp_seconds{job="jangbu", instance="ok"}', values: '2000000+0x60' }
      - { series: 'jangbu_certificate_expiry_timestamp_seconds{job="jangbu", instance="bad"}', values: '1000000+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuCertificateExpiringSoon", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuCertificateExpiring
    interval: 1m
    input_series:
      - { series: 'jangbu_certificate_expiry_timestamp_seconds{job="jangbu", instance="ok"}', values: '1000000+0x60' }
      - { series: 'jangbu_certificate_expiry_timestamp_seconds{job="jangbu", instance="bad"}', values: '600+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuCertificateExpiring", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuLoginFailures
    interval: 1m
    input_series:
      - { series: 'jangbu_authentication_failures_total{job="jangbu", instance="ok"}', values: '0+5x60' }
      - { series: 'jangbu_authentication_failures_total{job="jangbu", instance="bad"}', values: '0+120x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuLoginFailures", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuSeriesLimitReached
    interval: 1m
    input_series:
      - { series: 'jangbu_metrics_series_omitted{job="jangbu", instance="ok", kind="group"}', values: '9+0x60' }
      - { series: 'jangbu_metrics_series_omitted{job="jangbu", instance="bad", kind="group"}', values: '9+0x60' }
      - { series: 'jangbu_metrics_series_limit{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_metrics_series_limit{job="jangbu", instance="bad"}', values: '10+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuSeriesLimitReached", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuLinkLagging
    interval: 1m
    input_series:
      - { series: 'jangbu_link_lag_seconds{job="jangbu", instance="ok", link="old"}', values: '900+0x60' }
      - { series: 'jangbu_link_paused{job="jangbu", instance="ok", link="old"}', values: '1+0x60' }
      - { series: 'jangbu_link_lag_seconds{job="jangbu", instance="bad", link="old"}', values: '900+0x60' }
      - { series: 'jangbu_link_paused{job="jangbu", instance="bad", link="old"}', values: '0+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuLinkLagging", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuLinkIncomplete
    interval: 1m
    input_series:
      - { series: 'jangbu_link_failed_mirrors{job="jangbu", instance="ok", link="old"}', values: '0+0x60' }
      - { series: 'jangbu_link_incomplete{job="jangbu", instance="ok", link="old"}', values: '0+0x60' }
      - { series: 'jangbu_link_failed_mirrors{job="jangbu", instance="bad", link="old"}', values: '1+0x60' }
      - { series: 'jangbu_link_incomplete{job="jangbu", instance="bad", link="old"}', values: '0+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuLinkIncomplete", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuLinkSourceStillWritten
    interval: 1m
    input_series:
      - { series: 'jangbu_link_stranded_records{job="jangbu", instance="ok", link="old"}', values: '0+0x60' }
      - { series: 'jangbu_link_stranded_records{job="jangbu", instance="bad", link="old"}', values: '3+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuLinkSourceStillWritten", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuTableNotCurrent
    interval: 1m
    input_series:
      - { series: 'jangbu_table_state{job="jangbu", instance="ok", topic="t", state="current"}', values: '1+0x60' }
      - { series: 'jangbu_table_state{job="jangbu", instance="ok", topic="t", state="gap"}', values: '0+0x60' }
      - { series: 'jangbu_table_state{job="jangbu", instance="bad", topic="u", state="gap"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuTableNotCurrent", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuBackupOverdue
    interval: 1m
    input_series:
      - { series: 'jangbu_backup_age_seconds{job="jangbu", instance="ok"}', values: '20+0x60' }
      - { series: 'jangbu_backup_age_seconds{job="jangbu", instance="bad"}', values: '90+60x60' }
      - { series: 'jangbu_backup_overdue{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_backup_overdue{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuBackupOverdue", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuBackupDamaged
    interval: 1m
    input_series:
      - { series: 'jangbu_backup_damaged_objects{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_backup_damaged_objects{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuBackupDamaged", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuBackupUnverified
    interval: 1m
    input_series:
      - { series: 'jangbu_backup_unverified{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_backup_unverified{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuBackupUnverified", alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuBackupMisconfigured
    interval: 1m
    input_series:
      - { series: 'jangbu_backup_misconfigured{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_backup_misconfigured{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuBackupMisconfigured", alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: JangbuBackupPointsExpiring
    interval: 1m
    input_series:
      - { series: 'jangbu_backup_expiring_points{job="jangbu", instance="ok"}', values: '0+0x60' }
      - { series: 'jangbu_backup_expiring_points{job="jangbu", instance="bad"}', values: '1+0x60' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JangbuBackupPointsExpiring", alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - name: an election fires nothing
    interval: 1m
    input_series:
      - { series: 'jangbu_metadata_has_leader{job="jangbu", instance="ok"}', values: '1 1 0 1 1' }
      - { series: 'jangbu_partitions_offline{job="jangbu", instance="ok"}', values: '0 0 7 0 0' }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[5m])
        eval_time: 4m
        exp_samples: []
  - name: a change of coordinator does not reset the alert of a stalled group
    interval: 1m
    input_series:
      - { series: 'jangbu_consumer_group_lag_seconds{job="jangbu", instance="a", group="g", topic="t"}', values: '60+60x10 stale' }
      - { series: 'jangbu_consumer_group_lag_seconds{job="jangbu", instance="b", group="g", topic="t"}', values: '_x11 720+60x10' }
    alert_rule_test:
      - alertname: JangbuConsumerGroupStalled
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, job: jangbu, group: g, topic: t }
            exp_annotations:
              summary: Group g is stuck in t, 17m 0s behind.
              description: jangbu group describe names the partition and the record. Delete the group if it is no longer used.

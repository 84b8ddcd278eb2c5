//! Every metric: its name, its type, what it means, and where its number comes from.
//!
//! The dashboard and the alert rules may name nothing else. To add a metric: a line here, then `make reference`.

use super::page::{Kind, Page, plain, seconds};
use super::{
    Sources, backup, clients, errors, groups, health, links, repair, security, shares, space,
    tables, topics, transactions,
};
use jangbu_base::resources::metrics::{LookupResult, index};
use jangbu_base::resources::quotas::Kind as Quota;
use jangbu_broker::{Broker, now_ms};
use jangbu_controller::TopicPartition;

/// One metric.
pub(super) struct Family {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) help: &'static str,
    pub(super) labels: &'static [&'static str],
    pub(super) collect: fn(&Sources<'_>, &mut Page),
}

impl Family {
    /// Names the labels, in the order in which samples give their values.
    pub(super) const fn labels(self, labels: &'static [&'static str]) -> Self {
        Self { labels, ..self }
    }
}

/// Every metric, in the order of the page.
pub(super) fn all() -> impl Iterator<Item = &'static Family> {
    let lists = [
        FAMILIES,
        health::FAMILIES,
        topics::FAMILIES,
        groups::FAMILIES,
        shares::FAMILIES,
        transactions::FAMILIES,
        clients::FAMILIES,
        security::FAMILIES,
        space::FAMILIES,
        repair::FAMILIES,
        backup::FAMILIES,
        links::FAMILIES,
        tables::FAMILIES,
    ];
    lists.into_iter().flatten()
}

/// The metrics that have no file of their own.
static FAMILIES: &[Family] = &[
    gauge(
        "jangbu_build_info",
        "Always 1; the version label holds the jangbu version.",
        |_, page| {
            page.labelled(&[env!("CARGO_PKG_VERSION")], 1);
        },
    ).labels(&["version"]),
    // Requests and connections.
    histogram(
        "jangbu_request_duration_seconds",
        "Time from receiving a complete request to having its complete response, by API; \
         includes the time fetches wait for records.",
        |from, page| {
            for &key in &from.metrics.apis {
                if let Some(Some(histogram)) = from.metrics.durations.get(index(key)) {
                    let name = format!("{key:?}");
                    page.histogram(&[&name], &histogram.snapshot(), seconds);
                }
            }
        },
    ).labels(&["api"]),
    counter(
        "jangbu_request_errors_total",
        "Errors in responses, by API and Kafka error name; counted once per partition or topic.",
        errors::by_api,
    ).labels(&["api", "error"]),
    counter(
        "jangbu_errors_total",
        "The same errors by Kafka error name alone; has a series for every Kafka error from startup.",
        errors::by_error,
    ).labels(&["error"]),
    gauge(
        "jangbu_request_bytes",
        "Bytes of requests received and awaiting a response.",
        |from, page| {
            page.value(from.broker.admission.taken_bytes() as u64);
        },
    ),
    gauge(
        "jangbu_request_limit_bytes",
        "Limit on jangbu_request_bytes; at the limit the broker stops reading from sockets.",
        |from, page| page.value(from.broker.admission.bytes_max() as u64),
    ),
    counter(
        "jangbu_requests_throttled_total",
        "Requests delayed because jangbu_request_limit_bytes was reached.",
        |from, page| page.value(from.metrics.throttled_requests.get()),
    ),
    counter(
        "jangbu_requests_throttled_seconds_total",
        "Time requests were delayed by jangbu_request_limit_bytes, summed over all connections.",
        |from, page| page.seconds(from.metrics.throttled_nanos.get()),
    ),
    counter(
        "jangbu_quota_throttled_total",
        "Client quota violations, by quota: produce, fetch, request, mutation or connection.",
        |from, page| {
            for (kind, label) in Quota::ALL {
                page.labelled(&[label], from.broker.quotas.throttled(kind).0);
            }
        },
    ).labels(&["quota"]),
    counter(
        "jangbu_quota_throttled_seconds_total",
        "Throttle time imposed on connections for quota violations, by quota.",
        |from, page| {
            for (kind, label) in Quota::ALL {
                let nanos = from.broker.quotas.throttled(kind).1;
                page.labelled(&[label], seconds(nanos));
            }
        },
    ).labels(&["quota"]),
    gauge(
        "jangbu_answer_bytes",
        "Bytes of fetch response data being read from storage or waiting to be sent to clients.",
        |from, page| page.value(from.broker.response_memory.taken_bytes() as u64),
    ),
    gauge(
        "jangbu_answer_limit_bytes",
        "Limit on jangbu_answer_bytes; at the limit fetches wait.",
        |from, page| page.value(from.broker.response_memory.bytes_max() as u64),
    ),
    gauge(
        "jangbu_spill_bytes",
        "Bytes of slow clients' requests and responses in the spill file, which holds at most 4 GiB.",
        |from, page| page.value(from.broker.spill.used_bytes()),
    ),
    gauge(
        "jangbu_producer_state_bytes",
        "Bytes of producer state in memory, beyond 256 KiB for each replica.",
        |from, page| page.value(from.broker.replicas.producers().used_bytes() as u64),
    ),
    gauge(
        "jangbu_producer_state_limit_bytes",
        "Limit on jangbu_producer_state_bytes; near the limit producer state is spilled to disk.",
        |from, page| page.value(from.broker.replicas.producers().bytes_max() as u64),
    ),
    gauge(
        "jangbu_producer_state_spilled_bytes",
        "Bytes of producer state in a temporary file.",
        |from, page| page.value(from.broker.replicas.producers().spilled_bytes()),
    ),
    gauge("jangbu_connections_open", "Open client connections.", |from, page| {
        page.value(from.metrics.connections_open.get());
    }),
    gauge(
        "jangbu_connections_limit",
        "Maximum client connections: connections_max, or fewer if the open files limit leaves \
         less after storage and peers.",
        |from, page| page.value(from.metrics.connections_limit.get()),
    ),
    counter(
        "jangbu_request_panics_total",
        "Requests that failed because of a panic, which is a bug; the log has the reason.",
        |_, page| page.value(jangbu_panics::contained_count()),
    ),
    counter("jangbu_connections_accepted_total", "Client connections accepted.", |from, page| {
        page.value(from.metrics.connections_accepted.get());
    }),
    counter(
        "jangbu_connections_refused_total",
        "Client connections closed at a connection limit: on accept, or evicted before they authenticated.",
        |from, page| page.value(from.metrics.connections_refused.get()),
    ),
    counter(
        "jangbu_connections_failed_total",
        "Connections that ended before the client closed them, by reason: lost, refused \
         (malformed or unsupported request) or slow (timeout receiving a large request or \
         sending a response).",
        |from, page| {
            for (reason, counter) in [
                ("lost", &from.metrics.connections_lost),
                ("refused", &from.metrics.connections_bad),
                ("slow", &from.metrics.connections_slow),
            ] {
                page.labelled(&[reason], counter.get());
            }
        },
    ).labels(&["reason"]),
    // What goes in and out.
    counter(
        "jangbu_produced_batches_total",
        "Record batches accepted from producers.",
        |from, page| {
            page.value(from.metrics.produced_batches.get());
        },
    ),
    counter("jangbu_produced_records_total", "Records accepted from producers.", |from, page| {
        page.value(from.metrics.produced_records.get());
    }),
    counter(
        "jangbu_produced_bytes_total",
        "Bytes of record batches accepted from producers.",
        |from, page| {
            page.value(from.metrics.produced_bytes.get());
        },
    ),
    counter("jangbu_fetched_batches_total", "Record batches sent to consumers.", |from, page| {
        page.value(from.metrics.fetched_batches.get());
    }),
    counter(
        "jangbu_fetched_bytes_total",
        "Bytes of record batches sent to consumers.",
        |from, page| {
            page.value(from.metrics.fetched_bytes.get());
        },
    ),
    counter(
        "jangbu_partition_reads_total",
        "Partition reads for consumers, by source: cache (recent batches in memory) or disk (RocksDB).",
        |from, page| {
            page.labelled(&["cache"], from.metrics.cached_reads.get());
            page.labelled(&["disk"], from.metrics.disk_reads.get());
        },
    ).labels(&["source"]),
    // Compaction.
    gauge(
        "jangbu_compaction_dirty_ratio",
        "Highest dirty ratio (0 to 1) among the compacted partitions on this node; compaction \
         starts above min.cleanable.dirty.ratio.",
        |from, page| page.labelled(&[], from.broker.compaction.seen().dirty_ratio),
    ),
    gauge(
        "jangbu_compaction_dirty_bytes",
        "Bytes awaiting compaction, as of the log cleaner's last scan.",
        |from, page| page.value(from.broker.compaction.seen().dirty_bytes),
    ),
    gauge(
        "jangbu_compaction_settled_bytes",
        "Bytes already compacted, as of the log cleaner's last scan.",
        |from, page| page.value(from.broker.compaction.seen().compacted_bytes),
    ),
    gauge(
        "jangbu_compaction_superseded_records",
        "Records in compacted data that have since been superseded or are unexpired \
         tombstones, as of the log cleaner's last scan.",
        |from, page| page.value(from.broker.compaction.seen().superseded),
    ),
    gauge(
        "jangbu_compaction_oldest_dirty_seconds",
        "Age of the oldest record awaiting compaction; 0 if there is none.",
        |from, page| {
            let oldest = from.broker.compaction.seen().oldest_dirty_ms;
            let age_ms = oldest.map_or(0, |at| now_ms().saturating_sub(at).max(0));
            page.seconds(u64::try_from(age_ms).unwrap_or(0).saturating_mul(1_000_000));
        },
    ),
    counter(
        "jangbu_compaction_read_bytes_total",
        "Bytes of record batches and key index read by compaction.",
        |from, page| {
            page.value(from.broker.compaction.counts().read_bytes);
        },
    ),
    counter(
        "jangbu_compaction_written_bytes_total",
        "Bytes of record batches written by compaction.",
        |from, page| page.value(from.broker.compaction.counts().written_bytes),
    ),
    counter(
        "jangbu_compaction_removed_records_total",
        "Records removed by compaction.",
        |from, page| {
            page.value(from.broker.compaction.counts().removed);
        },
    ),
    counter(
        "jangbu_compaction_passes_total",
        "Completed compaction passes over a partition.",
        |from, page| {
            page.value(from.broker.compaction.counts().passes);
        },
    ),
    counter(
        "jangbu_compaction_errors_total",
        "Failed compaction attempts; /readyz lists the affected partitions.",
        |from, page| page.value(from.broker.compaction.counts().errors),
    ),
    gauge(
        "jangbu_compaction_failing_partitions",
        "Partitions whose last compaction attempt failed; they retain all records until one succeeds.",
        |from, page| page.value(from.broker.compaction.counts().failing),
    ),
    gauge(
        "jangbu_compaction_last_pass_timestamp_seconds",
        "Unix time of the last completed compaction pass; 0 if there has been none since startup.",
        |from, page| {
            let last_ms = from.broker.compaction.counts().last_ms.unwrap_or(0);
            page.seconds(u64::try_from(last_ms).unwrap_or(0).saturating_mul(1_000_000));
        },
    ),
    counter(
        "jangbu_compaction_transferred_bytes_total",
        "Bytes of compacted batches sent to new replicas or to replicas behind the start of the Raft log.",
        |from, page| page.value(from.broker.replicas.network().compacted_bytes()),
    ),
    gauge(
        "jangbu_key_index_building_partitions",
        "Partitions whose key index is being built from existing records.",
        |from, page| page.value(from.broker.compaction.counts().building),
    ),
    gauge("jangbu_topics", "Topics in the cluster.", |from, page| {
        page.value(from.broker.controller.image().topics().count() as u64);
    }),
    gauge("jangbu_partitions", "Partition replicas running on this node.", |from, page| {
        page.value(from.broker.replicas.count() as u64);
    }),
    gauge(
        "jangbu_groups",
        "Partition Raft groups on this node, by state: awake or asleep (a quiesced \
         replica, which needs no Raft instance).",
        |from, page| {
            let all = from.broker.replicas.all();
            let asleep = all.iter().filter(|partition| partition.is_asleep()).count();
            page.labelled(&["asleep"], asleep);
            page.labelled(&["awake"], all.len() - asleep);
        },
    ).labels(&["state"]),
    gauge("jangbu_partitions_led", "Partitions led by this node.", |from, page| {
        let led = from.broker.replicas.all().iter().filter(|partition| partition.leads()).count();
        page.value(led as u64);
    }),
    gauge(
        "jangbu_partitions_leaderless",
        "Partitions in the cluster with no known leader or whose leader is a dead broker.",
        |from, page| {
            let broker = from.broker;
            let all: Vec<_> =
                broker.controller.image().placements().map(|placed| placed.group).collect();
            let led = all.iter().filter(|group| broker.leader_of(**group).is_some()).count();
            page.value((all.len() - led) as u64);
        },
    ),
    gauge(
        "jangbu_partitions_under_replicated",
        "Partitions led by this node that have out-of-sync replicas.",
        |from, page| page.value(under_replicated(from.broker) as u64),
    ),
    gauge(
        "jangbu_partitions_moving",
        "Partitions in the cluster with a reassignment in progress; the same on every node.",
        |from, page| {
            let image = from.broker.controller.image();
            page.value(image.moving().count() as u64);
        },
    ),
    gauge(
        "jangbu_metadata_voters",
        "Voters in the metadata quorum, as known to this node.",
        |from, page| page.value(from.broker.controller.voters().len() as u64),
    ),
    counter(
        "jangbu_key_lookups_total",
        "Key lookups, by result: found, missing (including deleted keys) or failed.",
        |from, page| {
            for (result, name) in LookupResult::ALL {
                let count = from.metrics.key_lookups[result as usize].get();
                page.labelled(&[name], count);
            }
        },
    ).labels(&["result"]),
    histogram(
        "jangbu_key_lookup_duration_seconds",
        "Key lookup latency on the partition leader.",
        |from, page| {
            page.histogram(&[], &from.metrics.key_lookup_durations.snapshot(), seconds);
        },
    ),
    counter(
        "jangbu_elections_total",
        "Partition leader elections started by this node; one failover may take several.",
        |from, page| page.value(from.metrics.elections.get()),
    ),
    counter(
        "jangbu_leader_transfers_total",
        "Partition leadership transfers from this node to other nodes.",
        |from, page| page.value(from.metrics.transfers.get()),
    ),
    counter(
        "jangbu_partition_moves_total",
        "Partition reassignments completed by this node as partition leader.",
        |from, page| page.value(from.metrics.moves.get()),
    ),
    counter(
        "jangbu_partition_heals_total",
        "Reassignments that this node started as controller to replace replicas on dead brokers, \
         and renewals that it completed as leader.",
        |from, page| page.value(from.metrics.heals.get()),
    ),
    counter(
        "jangbu_catch_up_bytes_total",
        "Bytes of record batches sent by this node as leader to replicas being added.",
        |from, page| page.value(from.broker.catch_up.sent_bytes()),
    ),
    counter(
        "jangbu_catch_up_held_back_seconds_total",
        "Time that replication to replicas being added was throttled by catch_up_rate_bytes, \
         summed over all partitions.",
        |from, page| page.seconds(from.broker.catch_up.waited_nanos()),
    ),
    gauge("jangbu_fetch_sessions", "Cached fetch sessions (KIP-227).", |from, page| {
        page.value(from.broker.sessions.stats().sessions as u64);
    }),
    // The engine's write path.
    counter(
        "jangbu_engine_appended_bytes_total",
        "Payload bytes appended to the storage engine.",
        |from, page| {
            page.value(from.engine.appended_bytes);
        },
    ),
    histogram(
        "jangbu_engine_append_duration_seconds",
        "Time from accepting an append until it is durable.",
        |from, page| page.histogram(&[], &from.engine.append, seconds),
    ),
    histogram(
        "jangbu_engine_queue_duration_seconds",
        "Time an append waits in the queue before the writer picks it up.",
        |from, page| page.histogram(&[], &from.engine.queue_wait, seconds),
    ),
    gauge(
        "jangbu_engine_queue_bytes",
        "Bytes accepted by the storage engine and not yet durable.",
        |from, page| {
            page.value(from.engine.queued_bytes as u64);
        },
    ),
    gauge(
        "jangbu_engine_queue_limit_bytes",
        "Limit on jangbu_engine_queue_bytes; at the limit appends wait.",
        |from, page| page.value(from.engine.queue_bytes_max as u64),
    ),
    counter(
        "jangbu_engine_queue_full_seconds_total",
        "Time appends waited because jangbu_engine_queue_limit_bytes was reached.",
        |from, page| page.seconds(from.engine.queue_full_nanos),
    ),
    counter(
        "jangbu_engine_flush_wait_seconds_total",
        "Time the writer waited for memtable flushes because jangbu_engine_memtable_limit_bytes was reached.",
        |from, page| page.seconds(from.engine.flush_wait_nanos),
    ),
    counter(
        "jangbu_engine_read_wait_seconds_total",
        "Time disk reads were delayed to give priority to syncs.",
        |from, page| page.seconds(from.engine.read_wait_nanos),
    ),
    histogram(
        "jangbu_engine_write_duration_seconds",
        "Time to write one write group to RocksDB, excluding the sync.",
        |from, page| page.histogram(&[], &from.engine.group_write, seconds),
    ),
    histogram("jangbu_engine_write_group_bytes", "Bytes per write group.", |from, page| {
        page.histogram(&[], &from.engine.group_bytes, plain);
    }),
    histogram(
        "jangbu_engine_write_group_commands",
        "Appends and other commands per write group.",
        |from, page| page.histogram(&[], &from.engine.group_commands, plain),
    ),
    histogram(
        "jangbu_engine_sync_duration_seconds",
        "Duration of one sync of the journal, or of one write and sync of a payload file.",
        |from, page| page.histogram(&[], &from.engine.sync, seconds),
    ),
    // What the engine holds.
    gauge(
        "jangbu_engine_cache_bytes",
        "Bytes of recent record batches cached in memory.",
        |from, page| {
            page.value(from.engine.cache_bytes as u64);
        },
    ),
    gauge(
        "jangbu_engine_cache_limit_bytes",
        "Limit on jangbu_engine_cache_bytes.",
        |from, page| page.value(from.engine.cache_bytes_max as u64),
    ),
    gauge(
        "jangbu_engine_read_cache_bytes",
        "Bytes of decompressed batches that are cached or prefetched for consumers.",
        |from, page| page.value(from.broker.engine.read_cache_bytes() as u64),
    ),
    gauge(
        "jangbu_log_bytes",
        "Bytes of readable record batches in all partitions on this node.",
        |from, page| page.value(from.space.live_bytes),
    ),
    gauge(
        "jangbu_log_stored_bytes",
        "Bytes of buckets, key indexes and compacted batches in SST files, payload files and \
         memtables, after compression at rest and including space not yet reclaimed.",
        |from, page| page.value(from.space.stored_bytes),
    ),
    gauge(
        "jangbu_payload_file_bytes",
        "The part of jangbu_log_stored_bytes in payload files.",
        |from, page| page.value(from.broker.engine.payload_file_bytes()),
    ),
    counter(
        "jangbu_compression_input_bytes_total",
        "Bytes of produced batches that this node compressed at rest before their sync.",
        |from, page| page.value(from.metrics.compression_input_bytes.get()),
    ),
    counter(
        "jangbu_compression_output_bytes_total",
        "Bytes of those batches after compression.",
        |from, page| page.value(from.metrics.compression_output_bytes.get()),
    ),
    gauge(
        "jangbu_compression_effort",
        "0 while compression at rest is deferred, 1 normally, 2 while the disk is slow or nearly full.",
        |from, page| page.value(*from.broker.effort.lock() as u64),
    ),
    gauge(
        "jangbu_compression_backlog_bytes",
        "Estimated disk space that deferred compression will free.",
        |from, page| page.value(from.broker.engine.disk_usage().compressible_bytes),
    ),
    counter(
        "jangbu_schema_rejected_batches_total",
        "Produced batches that schema validation rejected.",
        |from, page| page.value(from.metrics.schema_rejected_batches.get()),
    ),
    gauge(
        "jangbu_disk_bytes",
        "Size of the file system that holds the data directory.",
        |from, page| {
            page.value(from.broker.disk.total_bytes());
        },
    ),
    gauge(
        "jangbu_disk_free_bytes",
        "Free space on the file system that holds the data directory.",
        |from, page| {
            page.value(from.broker.disk.free_bytes());
        },
    ),
    gauge(
        "jangbu_disk_reserve_bytes",
        "Free space threshold below which writes are rejected.",
        |from, page| page.value(from.broker.disk.reserve_bytes()),
    ),
    gauge(
        "jangbu_disk_short",
        "1 while writes are rejected because the disk is nearly full, otherwise 0.",
        |from, page| page.value(u64::from(from.broker.disk.is_short())),
    ),
    gauge(
        "jangbu_engine_buckets",
        "Buckets (RocksDB column families that hold log entries).",
        |from, page| {
            page.value(from.engine.buckets as u64);
        },
    ),
    gauge(
        "jangbu_engine_level_bytes",
        "Bytes of SST files, by column family (buckets, keys, compacted, or meta for all others) and level.",
        |from, page| levels(from, page, |level| level.bytes),
    ).labels(&["family", "level"]),
    gauge("jangbu_engine_level_files", "SST files, by column family and level.", |from, page| {
        levels(from, page, |level| level.files)
    }).labels(&["family", "level"]),
    gauge(
        "jangbu_engine_wal_bytes",
        "Bytes of journal files, including files kept for reuse.",
        |from, page| page.value(from.store.as_ref().map_or(0, |store| store.wal_bytes)),
    ),
    gauge("jangbu_engine_memtable_bytes", "Bytes in all memtables.", |from, page| {
        page.value(from.store.as_ref().map_or(0, |store| store.memtable_bytes));
    }),
    gauge(
        "jangbu_engine_memtable_limit_bytes",
        "Limit on jangbu_engine_memtable_bytes; at the limit the writer waits for flushes.",
        |from, page| page.value(from.engine.memtables_bytes_max as u64),
    ),
    gauge(
        "jangbu_engine_memtables_unflushed",
        "Immutable memtables that are waiting for a flush or being flushed.",
        |from, page| page.value(from.store.as_ref().map_or(0, |store| store.immutable_memtables)),
    ),
    gauge(
        "jangbu_engine_block_cache_bytes",
        "Bytes of index blocks and metadata rows in the RocksDB block cache.",
        |from, page| page.value(from.store.as_ref().map_or(0, |store| store.block_cache_bytes)),
    ),
    counter(
        "jangbu_engine_corrupt_reads_total",
        "Reads that found corrupt data; alert on any nonzero value.",
        |from, page| page.value(from.engine.corrupt_reads),
    ),
    counter(
        "jangbu_scrub_bytes_total",
        "Bytes that the background scrub has read and verified.",
        |from, page| page.value(from.broker.scrub.summary().bytes),
    ),
    counter(
        "jangbu_scrub_passes_total",
        "Completed scrub passes over all replicas on this node.",
        |from, page| page.value(from.broker.scrub.summary().passes),
    ),
    counter(
        "jangbu_scrub_errors_total",
        "Replicas and files on this node that failed the scrub, counted once per pass.",
        |from, page| page.value(from.broker.scrub.summary().errors),
    ),
    gauge(
        "jangbu_scrub_unresolved",
        "Scrub findings on this node that no rebuild has resolved; they outlast a restart.",
        |from, page| page.value(from.broker.scrub.summary().unresolved.len() as u64),
    ),
    counter(
        "jangbu_scrub_mismatches_total",
        "Scrub comparisons, made by this node as leader, in which replicas differed.",
        |from, page| page.value(from.broker.scrub.summary().mismatches),
    ),
    gauge(
        "jangbu_scrub_last_pass_timestamp_seconds",
        "Unix time of the last completed scrub pass; 0 if none is known.",
        |from, page| {
            let since = from
                .broker
                .scrub
                .summary()
                .last_pass
                .and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
            page.value(since.map_or(0, |since| since.as_secs()));
        },
    ),
    gauge(
        "jangbu_partitions_fenced",
        "Partitions that are offline on this node because their stored data is corrupt.",
        |from, page| page.value(from.broker.replicas.fenced_count() as u64),
    ),
    gauge(
        "jangbu_engine_lost_changes",
        "Acknowledged changes found missing at startup; nonzero only with --accept-loss.",
        |from, page| page.value(from.engine.lost_changes),
    ),
    gauge(
        "jangbu_engine_rocksdb_errors",
        "RocksDB background (flush and compaction) errors since startup; alert on any nonzero value.",
        |from, page| page.value(from.store.as_ref().map_or(0, |store| store.background_errors)),
    ),
    gauge(
        "jangbu_engine_rocksdb_stalled",
        "Whether RocksDB is delaying or stopping writes; a nonzero value indicates a bug in jangbu.",
        |from, page| {
            let stalls = |store: &jangbu_engine::StoreStats| {
                store.writes_stopped || store.delayed_write_rate > 0
            };
            page.value(u64::from(from.store.as_ref().is_some_and(stalls)));
        },
    ),
    // The process, under the names that all Prometheus clients use.
    counter(
        "process_cpu_seconds_total",
        "User and system CPU time of the process.",
        |from, page| {
            page.seconds(from.process.cpu_nanos);
        },
    ),
    gauge("process_resident_memory_bytes", "Resident memory size.", |from, page| {
        page.value(from.process.resident_bytes);
    }),
    gauge("process_virtual_memory_bytes", "Virtual memory size.", |from, page| {
        page.value(from.process.virtual_bytes);
    }),
    gauge("process_open_fds", "Open file descriptors.", |from, page| {
        page.value(from.process.open_fds);
    }),
    gauge("process_max_fds", "Maximum number of open file descriptors.", |_, page| {
        page.value(jangbu_engine::open_files_limit() as u64);
    }),
    gauge(
        "process_start_time_seconds",
        "Start time of the process, in seconds since the Unix epoch.",
        |from, page| {
            page.seconds(from.process.start_nanos);
        },
    ),
];

type Collect = fn(&Sources<'_>, &mut Page);

pub(super) const fn counter(name: &'static str, help: &'static str, collect: Collect) -> Family {
    Family { name, kind: Kind::Counter, help, labels: &[], collect }
}

pub(super) const fn gauge(name: &'static str, help: &'static str, collect: Collect) -> Family {
    Family { name, kind: Kind::Gauge, help, labels: &[], collect }
}

const fn histogram(name: &'static str, help: &'static str, collect: Collect) -> Family {
    Family { name, kind: Kind::Histogram, help, labels: &[], collect }
}

fn under_replicated(broker: &Broker) -> usize {
    let led: Vec<_> = broker.replicas.all().into_iter().filter(|p| p.leads()).collect();
    let is_under =
        |placed: &TopicPartition| broker.replicas_of(placed).in_sync.len() < placed.brokers.len();
    let placed = led.iter().filter_map(|p| broker.controller.image().placement(p.id()).cloned());
    placed.filter(is_under).count()
}

fn levels(from: &Sources<'_>, page: &mut Page, value: fn(&jangbu_engine::LevelStats) -> u64) {
    for level in from.store.iter().flat_map(|store| &store.levels) {
        let number = level.level.to_string();
        page.labelled(&[level.family, &number], value(level));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::all;
    use crate::metrics::page::Kind;

    #[test]
    fn names_are_as_prometheus_expects_them() {
        let mut names = BTreeSet::new();
        for family in all() {
            let name = family.name;
            assert!(names.insert(name), "{name} stands twice");
            assert_eq!(name.ends_with("_total"), family.kind == Kind::Counter, "{name}");
            assert!(family.help.ends_with('.'), "{name} is a sentence");
            let foreign = ["_ms", "_millis", "_micros", "_microseconds", "_kb", "_mb", "_percent"];
            assert!(!foreign.iter().any(|unit| name.contains(unit)), "{name}: a base unit");
        }
    }

    /// Names of metrics in a PromQL expression; everything of ours begins with one of two words.
    fn named(expression: &str) -> Vec<&str> {
        expression
            .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
            .filter(|word| word.starts_with("jangbu_") || word.starts_with("process_"))
            .collect()
    }

    fn assert_exist(text: &str) -> usize {
        let names = named(text);
        for name in &names {
            let suffixes = ["_bucket", "_sum", "_count"];
            let histogram = suffixes.iter().find_map(|suffix| name.strip_suffix(suffix));
            let exists = all().any(|family| match family.kind {
                Kind::Histogram => Some(family.name) == histogram,
                Kind::Counter | Kind::Gauge => family.name == *name,
            });
            assert!(exists, "{name} does not exist");
        }
        names.len()
    }

    #[test]
    fn the_dashboard_shows_only_metrics_that_exist() {
        let text = include_str!("../../../../docs/grafana/jangbu.json");
        let dashboard: serde_json::Value = serde_json::from_str(text).expect("valid JSON");
        let panels = dashboard["panels"].as_array().expect("panels");
        for target in panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten() {
            let expression = target["expr"].as_str().expect("an expression");
            assert!(assert_exist(expression) > 0, "{expression} names no metric of ours");
        }
        assert!(assert_exist(text) >= 20);
    }

    #[test]
    fn every_alert_uses_metrics_that_exist_and_is_tested() {
        let rules = include_str!("../../../../docs/prometheus/alerts.yml");
        let tests = include_str!("../../../../docs/prometheus/alerts.test.yml");
        assert!(assert_exist(rules) >= 20 && assert_exist(tests) >= 20);
        for alert in rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
            assert!(tests.contains(&format!("\"{alert}\"")), "{alert} has no test");
        }
    }
}

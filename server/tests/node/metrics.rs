//! What `/metrics` shows moves with what the node does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use jangbu_server::{Config, Node};
use tempfile::tempdir;

use super::harness::{Client, NO_SEQUENCE, Sequence, batch, config, http_get, start, start_node};

const PATIENCE: Duration = Duration::from_secs(20);

/// The samples of a node's page by name and labels, as they are written.
pub(crate) async fn samples(node: &Node) -> BTreeMap<String, f64> {
    let (status, page) = http_get(node, "/metrics").await;
    assert!(status.contains("200"), "{status}");
    let samples = page.lines().filter(|line| !line.starts_with('#'));
    samples
        .map(|line| {
            let (series, value) = line.rsplit_once(' ').unwrap();
            (series.to_owned(), value.parse().unwrap())
        })
        .collect()
}

/// The samples whose value is a whole number.
pub(crate) async fn whole_samples(node: &Node) -> BTreeMap<String, i64> {
    let all = samples(node).await.into_iter();
    all.filter_map(|(series, value)| Some((series, value.to_string().parse().ok()?))).collect()
}

/// The sample lines that begin with `prefix`, sorted.
pub(crate) async fn series(node: &Node, prefix: &str) -> Vec<String> {
    let found = samples(node).await.into_iter().map(|(series, value)| format!("{series} {value}"));
    found.filter(|line| line.starts_with(prefix)).collect()
}

/// Whole numbers are exact in an f64.
fn whole(samples: &BTreeMap<String, f64>, series: &str) -> i64 {
    let value = samples.get(series).unwrap_or_else(|| panic!("{series} is not in {samples:?}"));
    value.to_string().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_produced_and_fetched_is_counted() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 3).await;
    let bytes = batch(&["a", "b"], NO_SEQUENCE);
    let length = i64::try_from(bytes.len()).unwrap();
    for _ in 0..2 {
        assert_eq!(client.produce("t", 0, bytes.clone()).await.error_code, 0);
    }
    let in_order = |first| batch(&["a", "b"], Sequence { producer_id: 7, first });
    assert_eq!(client.produce("t", 0, in_order(0)).await.error_code, 0);
    assert_eq!(client.produce("t", 0, in_order(9)).await.error_code, 45, "it is not counted");
    assert_eq!(client.produce("t", 7, bytes.clone()).await.error_code, 3);
    client.fetch("t", 0, 1, Duration::ZERO).await;
    // What a partition notes for itself may still be on its way to the disk.
    let now = loop {
        let now = samples(&node).await;
        if whole(&now, "jangbu_engine_queue_bytes") == 0 {
            break now;
        }
    };
    for (series, value) in [
        ("jangbu_topics", 1),
        ("jangbu_partitions", 3),
        ("jangbu_connections_open", 1),
        ("jangbu_connections_accepted_total", 1),
        ("jangbu_produced_batches_total", 3),
        ("jangbu_produced_records_total", 6),
        ("jangbu_produced_bytes_total", 3 * length),
        ("jangbu_fetched_batches_total", 3),
        ("jangbu_fetched_bytes_total", 3 * length),
        ("jangbu_partition_reads_total{source=\"cache\"}", 1),
        ("jangbu_partition_reads_total{source=\"disk\"}", 0),
        ("jangbu_request_duration_seconds_count{api=\"Produce\"}", 5),
        ("jangbu_request_duration_seconds_count{api=\"Fetch\"}", 1),
        ("jangbu_request_errors_total{api=\"Produce\",error=\"UNKNOWN_TOPIC_OR_PARTITION\"}", 1),
        ("jangbu_request_bytes", 0),
        ("jangbu_engine_rocksdb_stalled", 0),
        ("jangbu_engine_rocksdb_errors", 0),
    ] {
        assert_eq!(whole(&now, series), value, "{series}");
    }
    let syncs = whole(&now, "jangbu_engine_sync_duration_seconds_count");
    let appends = whole(&now, "jangbu_engine_append_duration_seconds_count");
    assert!(syncs >= 3 && appends >= syncs, "{syncs} syncs, {appends} appends");
    assert!(now["jangbu_engine_sync_duration_seconds_sum"] > 0.0);
    assert!(whole(&now, "jangbu_engine_appended_bytes_total") > 3 * length);
    assert!(whole(&now, "jangbu_engine_wal_bytes") > 3 * length);
    assert!(whole(&now, "jangbu_engine_cache_bytes") > 3 * length);
    assert!(whole(&now, "jangbu_engine_memtable_bytes") > 3 * length);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_behind_the_cache_are_counted() {
    let dir = tempdir().unwrap();
    let node = start_node(Config { cache_bytes: Some(0), ..config(dir.path()) }).await.unwrap();
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    client.produce("t", 0, batch(&["a"], NO_SEQUENCE)).await;
    client.produce("t", 0, batch(&["b"], NO_SEQUENCE)).await;
    // A batch stays cached until RocksDB has it, which can be after its acknowledgement.
    let started = Instant::now();
    for fetches in 1.. {
        client.fetch("t", 0, 1, Duration::ZERO).await;
        let now = samples(&node).await;
        let [cache, disk] = ["cache", "disk"]
            .map(|from| whole(&now, &format!("jangbu_partition_reads_total{{source=\"{from}\"}}")));
        assert_eq!(cache + disk, fetches, "each fetch is one read");
        if disk == 1 {
            break;
        }
        assert!(started.elapsed() < PATIENCE, "all {fetches} fetches read from the cache");
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_and_lost_connections_are_counted() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let _open = Client::connect(&node).await;
    let mut bad = Client::connect(&node).await;
    bad.send_bytes(&[0xff; 4]).await;
    assert!(bad.receive_frame().await.is_none());
    let mut lost = Client::connect(&node).await;
    lost.send_bytes(&[0, 0]).await;
    drop(lost);
    let series = [
        "jangbu_connections_failed_total{reason=\"refused\"}",
        "jangbu_connections_failed_total{reason=\"lost\"}",
        "jangbu_connections_open",
    ];
    // A connection's end is seen by its own task, some time after the client has gone.
    let started = Instant::now();
    loop {
        let now = samples(&node).await;
        let counts = series.map(|series| whole(&now, series));
        if counts == [1; 3] {
            break;
        }
        assert!(started.elapsed() < PATIENCE, "{series:?} are {counts:?}");
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_series_appears_once_and_has_a_type() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let (_, page) = http_get(&node, "/metrics").await;
    let typed = |line: &str| line.strip_prefix("# TYPE ")?.split(' ').next().map(str::to_owned);
    let typed: Vec<String> = page.lines().filter_map(typed).collect();
    let told: BTreeSet<&str> = typed.iter().map(String::as_str).collect();
    assert_eq!(told.len(), typed.len(), "a metric is told once");
    let mut seen = BTreeSet::new();
    for line in page.lines().filter(|line| !line.starts_with('#')) {
        let (series, _) = line.rsplit_once(' ').unwrap();
        assert!(seen.insert(series), "{series} is told twice");
        let name = series.split('{').next().unwrap();
        let of_histogram = ["_bucket", "_sum", "_count"].iter().find_map(|s| name.strip_suffix(s));
        let family = of_histogram.filter(|name| told.contains(name)).unwrap_or(name);
        assert!(told.contains(family), "{series} has no TYPE");
    }
    node.shutdown().await;
}

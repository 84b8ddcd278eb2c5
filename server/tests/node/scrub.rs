//! The scrub finds damage that no client reads, and the cluster repairs it, also in the metadata log.
//!
//! The scrub is sped up through its broker configs, as `docs/reference/repair.md` describes.

use std::path::Path;
use std::sync::Arc;

use jangbu_engine::{
    Engine, Index, NewEntry, Options, PartitionId, PartitionLog, PayloadPart, RetentionClass,
};
use jangbu_server::Node;
use tempfile::tempdir;

use super::configs::set;
use super::damage::{damage, fill, fill_on_three, value};
use super::forming::{Plan, started, stop_all};
use super::harness::{Client, NO_SEQUENCE, batch, start};
use super::metrics::samples;
use super::replication::{catch_up, create, described, topic, until};

const BROKER: i8 = 4;
const METADATA: u32 = 0;

pub(crate) async fn configure(node: &Node, name: &str, value: &str) {
    let mut client = Client::connect(node).await;
    set(&mut client, BROKER, "", &format!("jangbu.scrub.{name}"), value).await;
}

async fn metric(node: &Node, name: &str) -> f64 {
    samples(node).await[&format!("jangbu_scrub_{name}")]
}

async fn total(nodes: &[Node], name: &str) -> f64 {
    let mut total = 0.0;
    for node in nodes {
        total += samples(node).await[name];
    }
    total
}

/// Waits until every node has made a whole pass without a finding.
async fn until_clean(nodes: &[Node]) {
    until("a pass without findings", async || {
        let findings = async || {
            total(nodes, "jangbu_scrub_errors_total").await
                + total(nodes, "jangbu_scrub_mismatches_total").await
        };
        let before = findings().await;
        for node in nodes {
            let passes = metric(node, "passes_total").await + 2.0;
            until("a pass", async || (metric(node, "passes_total").await >= passes).then_some(()))
                .await;
        }
        (findings().await <= before).then_some(())
    })
    .await;
}

/// Works on a log of a stopped node.
pub(crate) fn offline<T>(dir: &Path, id: u32, work: impl FnOnce(&Engine, &PartitionLog) -> T) -> T {
    let engine = Engine::open(dir, Options::default(), Arc::new(|_| ())).unwrap();
    let log = engine.log(PartitionId(id), RetentionClass::from_retention_ms(-1)).unwrap();
    let result = work(&engine, &log);
    engine.close().unwrap();
    result
}

/// Replaces the batch at offset 8 by another valid one, which only a comparison can tell.
fn diverge(log: &PartitionLog) {
    let entries = log.entries(Index(0), Index(u64::MAX), usize::MAX, PayloadPart::Full).unwrap();
    let at = entries.iter().position(|entry| entry.next_offset().0 == 9).unwrap();
    log.truncate_after(Some(entries[at - 1].index)).unwrap();
    let copy = |entry: &jangbu_engine::Entry| {
        let jangbu_engine::Entry { index, term, kind, payload, .. } = entry.clone();
        NewEntry { index, term, kind, payload }
    };
    let mut rest: Vec<_> = entries[at..].iter().map(copy).collect();
    rest[0].payload = batch(&["other"], NO_SEQUENCE);
    log.append(rest, Box::new(|_| ())).unwrap();
}

pub(crate) fn epoch(dir: &Path, id: u32) -> u32 {
    offline(dir, id, |engine, _| engine.replica(PartitionId(id)).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_damage_on_a_follower_is_repaired_and_a_replica_that_diverges_is_rebuilt() {
    let plan = Plan::new();
    fill_on_three(&plan, ["flipped", "diverged"], true).await;
    offline(plan.dir(2), 2, |_, log| diverge(log));
    let nodes = plan.start_all([1, 2, 3]).await;
    // Before the middle of the log, from where a new leader reads.
    damage(plan.dir(3), &value("flipped", 2));
    configure(&nodes[0], "interval.ms", "200").await;
    let heals = async || total(&nodes, "jangbu_partition_heals_total").await;
    until("the rebuild", async || (heals().await >= 1.0).then_some(())).await;
    for name in ["flipped", "diverged"] {
        until("all are in sync", async || {
            (described(&nodes[0], name).await[0].isr_nodes.len() == 3).then_some(())
        })
        .await;
    }
    until_clean(&nodes).await;
    assert!(metric(&nodes[2], "errors_total").await >= 1.0);
    assert!(total(&nodes, "jangbu_scrub_mismatches_total").await >= 1.0);
    stop_all(nodes).await;
    let rebuilt = [1, 2, 3].map(|node| [1, 2].map(|id| epoch(plan.dir(node), id) > 0));
    assert_eq!(rebuilt, [[false, false], [false, true], [false, false]]);
    let all =
        |log: &PartitionLog| log.entries(Index(0), Index(u64::MAX), usize::MAX, PayloadPart::Full);
    let repaired = offline(plan.dir(3), 1, |_, log| all(log)).unwrap();
    assert_eq!(repaired.last().unwrap().next_offset().0, 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pass_resumes_after_a_restart_and_a_single_replica_is_only_reported() {
    let dir = tempdir().unwrap();
    fill(dir.path()).await;
    let node = start(dir.path()).await;
    assert!(metric(&node, "last_pass_timestamp_seconds").await < 1.0);
    // At this rate the pass stops after its first step.
    configure(&node, "rate.bytes.per.second", "1").await;
    configure(&node, "interval.ms", "1").await;
    until("a step", async || (metric(&node, "bytes_total").await > 0.0).then_some(())).await;
    configure(&node, "interval.ms", "86400000").await;
    node.shutdown().await;
    let position = || {
        let stored = offline(dir.path(), METADATA, |engine, _| engine.node_value("scrub.progress"));
        let stored: serde_json::Value = serde_json::from_slice(&stored.unwrap().unwrap()).unwrap();
        ["number", "offset"].map(|field| stored["position"]["File"][field].as_u64().unwrap())
    };
    let first = position();
    let node = start(dir.path()).await;
    until("a step", async || (metric(&node, "bytes_total").await > 0.0).then_some(())).await;
    node.shutdown().await;
    assert!(position() > first);

    let node = start(dir.path()).await;
    damage(dir.path(), &value("bad", 8));
    configure(&node, "rate.bytes.per.second", "1000000000").await;
    configure(&node, "interval.ms", "100").await;
    until("the damage", async || (metric(&node, "errors_total").await > 0.0).then_some(())).await;
    let sent = Client::connect(&node).await.produce("bad", 0, batch(&["new"], NO_SEQUENCE)).await;
    assert_eq!(sent.error_code, 0);
    configure(&node, "interval.ms", "0").await;
    node.shutdown().await;
    let node = start(dir.path()).await;
    until("the finding", async || (metric(&node, "unresolved").await > 0.0).then_some(())).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_replicas_with_a_damaged_checkpoint_or_entry_vote_again() {
    let plan = Plan::new();
    let name: &'static str = "marker-".repeat(20).leak();
    let nodes = plan.start_all([1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic(name, 1, 3)).await, (0, 3));
    catch_up(&nodes[1]).await;
    stop_all(nodes).await;
    // Node 1 is the one that initialized the group, which it must not do again.
    offline(plan.dir(1), METADATA, |_, log| {
        log.save_checkpoint(vec![0xff; 9].into(), None).unwrap()
    });
    let mut nodes = plan.start_all([1, 2, 3]).await;
    assert_eq!(described(&nodes[0], name).await.len(), 1);

    assert!(damage_entries(plan.dir(2), name), "an SST file of a bucket holds the command");
    configure(&nodes[0], "interval.ms", "200").await;
    until("the damage", async || (metric(&nodes[1], "errors_total").await > 0.0).then_some(()))
        .await;
    until_clean(&nodes).await;
    // The rebuilt and the repaired replica are the majority now.
    nodes.pop().unwrap().shutdown().await;
    until("a new topic", async || {
        create(&nodes[1], topic("later", 1, 1)).await;
        described(&nodes[1], "later").await.pop()
    })
    .await;
    assert_eq!(described(&nodes[1], name).await.len(), 1);
    nodes.push(started(plan.start(3)).await);
    stop_all(nodes).await;
    assert_eq!([1, 2, 3].map(|node| epoch(plan.dir(node), METADATA)), [1, 0, 0]);
}

/// Flips a bit of `marker` in the files of buckets; whether there was one.
pub(crate) fn damage_entries(dir: &Path, marker: &str) -> bool {
    let mut is_found = false;
    for entry in std::fs::read_dir(dir.join("store")).unwrap() {
        let path = entry.unwrap().path();
        let Ok(bytes) = std::fs::read(&path) else { continue };
        let find = |text: &str| bytes.windows(text.len()).position(|at| at == text.as_bytes());
        if path.extension().is_some_and(|extension| extension == "sst")
            && let Some(at) = find("bucket-").and(find(marker))
        {
            let file = std::fs::File::options().write(true).open(&path).unwrap();
            std::os::unix::fs::FileExt::write_all_at(&file, &[bytes[at] ^ 4], at as u64).unwrap();
            is_found = true;
        }
    }
    is_found
}

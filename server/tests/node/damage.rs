//! Bytes that changed on disk hurt the range they lie in, and nobody else; where there are other replicas, that range is
//! repaired from them.
//!
//! Incompressible batches are stored as they came, so a byte of a known value can be found in an SST file or a payload file and flipped.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use jangbu_engine::rules::succession::UNREPORTED_TERMS;
use jangbu_engine::{EntryKind, Index, NewEntry};
use jangbu_server::simulation::has_reported_leader;
use jangbu_server::{Config, Node};
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use tempfile::tempdir;

use super::configs::{BROKER, set};
use super::forming::{Plan, started, stop_all, tells};
use super::harness::{
    Client, NO_SEQUENCE, batch, config, http_get, noise, records, start, start_node,
};
use super::metrics::whole_samples;
use super::replication::{catch_up, create, described, leader, produce, topic, until};
use super::restart::ready;
use super::salvage::remove;
use super::scrub::{configure, damage_entries, epoch, offline};

const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const KAFKA_STORAGE_ERROR: i16 = 56;
const BATCHES: i64 = 20;
const PAYLOAD_FILES: &str = "jangbu.storage.payload.files";

pub(crate) fn value(topic: &str, number: i64) -> String {
    format!("{topic}-{number:03}-{}", noise(0, 60_000))
}

/// Waits until every node stores `count` batches of [`value`]. A replica in the ISR may still lack the last ones.
async fn wait_for_copies(nodes: &[Node], topic: &str, count: i64) {
    let size = format!("jangbu_topic_size_bytes{{topic=\"{topic}\"}}");
    let least = count * i64::try_from(value(topic, 0).len()).unwrap();
    for node in nodes {
        until("a copy of every batch", async || {
            whole_samples(node).await.remove(&size).filter(|bytes| *bytes >= least)
        })
        .await;
    }
}

/// Two topics whose batches lie in SST files.
pub(crate) async fn fill(dir: &Path) {
    let node = start(dir).await;
    let mut client = Client::connect(&node).await;
    set(&mut client, BROKER, "", PAYLOAD_FILES, "false").await;
    for topic in ["good", "bad"] {
        client.create_topic(topic, 1).await;
        for number in 0..BATCHES {
            let sent = client.produce(topic, 0, batch(&[&value(topic, number)], NO_SEQUENCE)).await;
            assert_eq!((sent.error_code, sent.base_offset), (0, number));
        }
    }
    node.shutdown().await;
    // A start writes what the write-ahead log held into SST files.
    start(dir).await.shutdown().await;
}

/// Flips a bit of the batch with `value` in the file that holds it.
pub(crate) fn damage(dir: &Path, value: &str) {
    let wanted = &value.as_bytes()[..100];
    let mut found = 0;
    let files = |name| std::fs::read_dir(dir.join(name)).into_iter().flatten();
    for entry in files("store").chain(files("payloads")) {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension == "sst") {
            let Ok(bytes) = std::fs::read(&path) else { continue };
            if let Some(at) = bytes.windows(wanted.len()).position(|window| window == wanted) {
                let file = std::fs::File::options().write(true).open(&path).unwrap();
                file.write_all_at(&[bytes[at + 50] ^ 4], at as u64 + 50).unwrap();
                found += 1;
            }
        }
    }
    assert_eq!(found, 1, "one file holds the batch");
}

/// The error code of a fetch, and the offsets it gave.
async fn fetch(client: &mut Client, topic: &str, offset: i64) -> (i16, Vec<i64>) {
    let response = client.fetch(topic, offset, 1, Duration::ZERO).await;
    let code = response.responses[0].partitions[0].error_code;
    let offsets = if code == 0 { records(&response) } else { Vec::new() };
    (code, offsets.into_iter().map(|(offset, _)| offset).collect())
}

/// The value at `offset` or the error code, once `node` leads and has either.
async fn outcome(node: &Node, topic: &str, offset: i64) -> Result<String, i16> {
    outcome_of_any(std::slice::from_ref(node), topic, offset).await
}

pub(crate) async fn outcome_of_any(
    nodes: &[Node],
    topic: &str,
    offset: i64,
) -> Result<String, i16> {
    until("records or an error", async || {
        for node in nodes {
            let response =
                Client::connect(node).await.fetch(topic, offset, 1, Duration::ZERO).await;
            match response.responses[0].partitions[0].error_code {
                NOT_LEADER_OR_FOLLOWER => {}
                0 => return records(&response).into_iter().next().map(|(_, value)| Ok(value)),
                code => return Some(Err(code)),
            }
        }
        None
    })
    .await
}

async fn assert_served(nodes: &[Node], topic: &str, offsets: impl Iterator<Item = i64>) {
    for offset in offsets {
        let is_right =
            outcome_of_any(nodes, topic, offset).await.map(|got| got == value(topic, offset));
        assert_eq!(is_right, Ok(true), "{topic} at {offset}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_batch_is_never_served_and_hurts_no_other_range() {
    let dir = tempdir().unwrap();
    fill(dir.path()).await;
    // As after a crash, the start has to replay the batch.
    offline(dir.path(), 2, |_, log| log.save_checkpoint(Vec::new().into(), None).unwrap());
    damage(dir.path(), &value("bad", 8));
    let node = start(dir.path()).await;
    ready(&node).await;
    let mut client = Client::connect(&node).await;
    assert_eq!(outcome(&node, "bad", 0).await, Ok(value("bad", 0)));
    let (code, before) = fetch(&mut client, "bad", 0).await;
    assert_eq!(code, 0);
    assert!(!before.is_empty() && before.iter().all(|offset| *offset < 8), "{before:?}");
    assert_eq!(outcome(&node, "bad", 8).await, Err(KAFKA_STORAGE_ERROR));
    let (code, after) = fetch(&mut client, "bad", 9).await;
    assert_eq!((code, after.first()), (0, Some(&9)));
    assert_eq!(client.produce("bad", 0, batch(&["new"], NO_SEQUENCE)).await.base_offset, BATCHES);
    for offset in 0..BATCHES {
        let (code, offsets) = fetch(&mut client, "good", offset).await;
        assert_eq!((code, offsets.first()), (0, Some(&offset)));
    }
    let (_, metrics) = http_get(&node, "/metrics").await;
    assert!(metrics.contains("jangbu_engine_corrupt_reads_total "), "{metrics}");
    assert!(!metrics.contains("jangbu_engine_corrupt_reads_total 0\n"), "{metrics}");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_whose_end_is_damaged_takes_writes_and_can_be_deleted() {
    let dir = tempdir().unwrap();
    fill(dir.path()).await;
    damage(dir.path(), &value("bad", BATCHES - 1));
    let node = start(dir.path()).await;
    ready(&node).await;
    let mut client = Client::connect(&node).await;
    assert_eq!(client.produce("bad", 0, batch(&["new"], NO_SEQUENCE)).await.base_offset, BATCHES);
    assert_eq!(outcome(&node, "bad", 0).await, Ok(value("bad", 0)));
    assert_eq!(outcome(&node, "bad", BATCHES - 1).await, Err(KAFKA_STORAGE_ERROR));
    assert_eq!(outcome(&node, "bad", BATCHES).await, Ok("new".to_owned()));

    client.delete_topic("bad").await;
    client.create_topic("bad", 1).await;
    assert_eq!(client.produce("bad", 0, batch(&["new"], NO_SEQUENCE)).await.base_offset, 0);
    node.shutdown().await;
    start(dir.path()).await.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repaired_sole_replica_leads_above_the_epochs_that_it_may_not_have_reported() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    create(&node, topic("t", 1, 1)).await;
    produce(std::slice::from_ref(&node), "t", "before").await;
    // Without any report, a partition that has lost its log looks like a new one.
    until("the first report", async || has_reported_leader(&node, 1).then_some(())).await;
    node.shutdown().await;
    let last_term = || offline(dir.path(), 1, |_, log| log.state().last.unwrap().term.0);
    let before = last_term();
    offline(dir.path(), 1, |engine, log| engine.delete(log.id()).unwrap());
    remove(dir.path(), "namemeta");
    jangbu_engine::inspect::repair(dir.path()).unwrap();
    let node = start_node(Config { accept_loss: true, ..config(dir.path()) }).await.unwrap();
    produce(std::slice::from_ref(&node), "t", "after").await;
    node.shutdown().await;
    assert!(last_term() > before + u64::from(UNREPORTED_TERMS));
}

/// Fills topics that have a replica on each node, the first of which leads, so that their batches lie in payload files or else in
/// SST files.
pub(crate) async fn fill_on_three(plan: &Plan, topics: [&'static str; 2], payload_files: bool) {
    let nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    // Each test decides who meets the damage.
    configure(&nodes[0], "interval.ms", "0").await;
    let mut client = Client::connect(&nodes[0]).await;
    set(&mut client, BROKER, "", PAYLOAD_FILES, &payload_files.to_string()).await;
    for name in topics {
        let assignment =
            CreatableReplicaAssignment::default().with_broker_ids([1, 2, 3].map(BrokerId).into());
        let placed = topic(name, -1, -1).with_assignments(vec![assignment]);
        assert_eq!(create(&nodes[0], placed).await, (0, 3));
        for number in 0..BATCHES {
            assert_eq!(produce(&nodes, name, &value(name, number)).await, number);
        }
        wait_for_copies(&nodes, name, BATCHES).await;
    }
    until("all is everywhere", async || {
        let mut level = true;
        for name in topics {
            level &= described(&nodes[0], name).await[0].isr_nodes.len() == 3;
        }
        level.then_some(())
    })
    .await;
    stop_all(nodes).await;
    stop_all(plan.start_all([1, 2, 3]).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_batch_with_an_intact_copy_is_served_and_no_replica_is_replaced() {
    let plan = Plan::new();
    fill_on_three(&plan, ["spread", "lost"], false).await;
    // One batch for each proper subset of the replicas, the first and the last among them.
    for (subset, offset) in (1..7).zip([0, 3, BATCHES - 1, 10, 11, 12]) {
        for node in (1..=3).filter(|node| subset >> (node - 1) & 1 == 1) {
            damage(plan.dir(node), &value("spread", offset));
        }
    }
    // Near the end, which a new leader resends to its followers.
    let lost = BATCHES - 2;
    for node in 1..=3 {
        damage(plan.dir(node), &value("lost", lost));
    }

    let nodes = plan.start_all([1, 2, 3]).await;
    assert_served(&nodes, "spread", 0..BATCHES).await;
    assert_eq!(outcome_of_any(&nodes, "lost", lost).await, Err(KAFKA_STORAGE_ERROR));
    assert_eq!(produce(&nodes, "lost", &value("lost", BATCHES)).await, BATCHES);
    assert_served(&nodes, "lost", (0..=BATCHES).filter(|offset| *offset != lost)).await;
    assert!(described(&nodes[0], "lost").await[0].offline_replicas.is_empty());
    stop_all(nodes).await;
    assert_eq!([1, 2, 3].map(|node| [1, 2].map(|id| epoch(plan.dir(node), id))), [[0; 2]; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_waits_without_an_error_for_the_broker_with_the_last_copy() {
    let plan = Plan::new();
    fill_on_three(&plan, ["waits", "other"], true).await;
    for node in [1, 2] {
        damage(plan.dir(node), &value("waits", 3));
    }
    let mut nodes = Vec::new();
    for starting in [1, 2].map(|node| plan.start(node)) {
        nodes.push(started(starting).await);
    }
    assert_eq!(produce(&nodes, "waits", &value("waits", BATCHES)).await, BATCHES);
    for node in &nodes {
        let (code, offsets) = fetch(&mut Client::connect(node).await, "waits", 3).await;
        assert!(matches!(code, 0 | NOT_LEADER_OR_FOLLOWER) && offsets.is_empty(), "{code}");
    }
    assert_served(&nodes, "waits", 4..=BATCHES).await;

    nodes.push(started(plan.start(3)).await);
    leader(&nodes[0], "waits", 0, &[1, 2]).await;
    assert_served(&nodes[..2], "waits", 0..4).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_that_every_node_must_replay_at_startup_is_repaired() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic("replayed", 1, 3)).await, (0, 3));
    set(&mut Client::connect(&nodes[0]).await, BROKER, "", PAYLOAD_FILES, "false").await;
    let names = [1, 2, 3].map(|node| noise(node, 200).replace(|c: char| !c.is_alphanumeric(), "-"));
    for (name, offset) in names.iter().zip(0..) {
        assert_eq!(create(&nodes[0], topic(name.clone().leak(), 1, 1)).await, (0, 1));
        assert_eq!(produce(&nodes, "replayed", &value("replayed", offset)).await, offset);
    }
    wait_for_copies(&nodes, "replayed", 3).await;
    for node in &nodes {
        catch_up(node).await;
    }
    stop_all(nodes).await;
    let nodes = plan.start_all([1, 2, 3]).await;
    assert_served(&nodes, "replayed", 0..3).await;
    stop_all(nodes).await;
    for ((node, name), offset) in (1..).zip(&names).zip(0..) {
        for id in [0, 1] {
            offline(plan.dir(node), id, |_, log| {
                log.save_checkpoint(Vec::new().into(), None).unwrap()
            });
        }
        assert!(damage_entries(plan.dir(node), name));
        damage(plan.dir(node), &value("replayed", offset));
    }

    let nodes = plan.start_all([1, 2, 3]).await;
    assert_served(&nodes, "replayed", 0..3).await;
    for (node, name) in nodes.iter().zip(names) {
        assert_eq!(described(node, name.leak()).await.len(), 1);
    }
    stop_all(nodes).await;
    assert_eq!([1, 2, 3].map(|node| [0, 1].map(|id| epoch(plan.dir(node), id))), [[0; 2]; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_entry_that_no_other_replica_has_is_truncated() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    // With two replicas, the other one cannot lead and overwrite it.
    let topics = [("inline", 1, false), ("pointed", 2, true)];
    for (name, ..) in topics {
        let assignment =
            CreatableReplicaAssignment::default().with_broker_ids([1, 2].map(BrokerId).into());
        assert_eq!(
            create(&nodes[0], topic(name, -1, -1).with_assignments(vec![assignment])).await,
            (0, 2)
        );
        assert_eq!(produce(&nodes, name, &value(name, 0)).await, 0);
    }
    stop_all(nodes).await;
    let mut damaged = Vec::new();
    for (name, id, payload_files) in topics {
        let end = |node| (offline(plan.dir(node), id, |_, log| log.state().last.unwrap()), node);
        let (last, node) = end(1).max(end(2));
        offline(plan.dir(node), id, |engine, log| {
            engine.set_payload_files(payload_files);
            let (index, payload) =
                (Index(last.index.0 + 1), batch(&[&value(name, 99)], NO_SEQUENCE));
            let entry = NewEntry { index, term: last.term, kind: EntryKind::Batch, payload };
            log.append(vec![entry], Box::new(|_| ())).unwrap();
        });
        offline(plan.dir(node), id, |engine, _| engine.flush().unwrap());
        damaged.push((name, id, node));
    }
    for (name, _, node) in &damaged {
        damage(plan.dir(*node), &value(name, 99));
    }

    let nodes = plan.start_all([1, 2, 3]).await;
    for (name, ..) in topics {
        assert_eq!(produce(&nodes, name, &value(name, 1)).await, 1);
        assert_served(&nodes, name, 0..2).await;
    }
    stop_all(nodes).await;
    assert!(damaged.into_iter().all(|(_, id, node)| epoch(plan.dir(node), id) == 0));
}

//! A node returns behind thin links to a backlog. It must catch up at the links' rate, in bounded memory, and keep up with the metadata.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{create, failure, impose, others, replica, serves, writer};
use crate::client::Partition;
use crate::client::records::{LARGE_WRITERS, Producer, Value, base_offset};
use crate::network;
use crate::oracle::{Checked, ensure};
use crate::workload::run::Run;
use crate::world::{self, Fault};

/// About the size of a large record.
const RECORD_BYTES: u64 = 33_100;
/// A leader's window grows while responses take up to three seconds, and whole appends may exceed it by this much.
const WINDOW_SECONDS: u64 = 3;
const EXCESS_BYTES: u64 = 3 << 20;
/// For the start of the node, and for a metadata change to reach it.
const DELAY: Duration = Duration::from_secs(15);

pub(super) async fn run(run: &Rc<Run>) -> Checked {
    let nodes = others(run, &[]);
    let (node, mut partitions) = (nodes[2], Vec::new());
    for number in 0..run.draw(1..5) {
        partitions.push(create(run, &format!("backlog{number}"), &nodes).await);
    }
    run.pause(500..2000).await;
    let down = impose(run, failure(run, &[node]));
    let bytes_per_second = [100_000, 100_000, 300_000, 1_000_000][run.draw(0..4)];
    let records = if bytes_per_second > 100_000 { 300 } else { 150 } / partitions.len() as u64;
    let (mut ends, batch) = (Vec::new(), [1, 5, 25][run.draw(0..3)]);
    for partition in &partitions {
        ends.push(fill(run, partition, records, batch).await);
    }
    let backlog = RECORD_BYTES * ends.iter().sum::<i64>().unsigned_abs();
    let thin = |from: &i32| Fault::Thin { from: *from, to: node, bytes_per_second };
    let _thin = impose(run, nodes[..2].iter().map(thin).collect());
    let carried = || network::with(|network| network.carried_to(node));
    let (before, since) = (carried(), Instant::now());
    drop(down);
    let deadline = DELAY + Duration::from_millis(1300 * backlog / bytes_per_second);
    let caught_up = async {
        let end = |partition| replica(node, Some(partition)).map(|replica| replica.end_offset);
        while partitions.iter().zip(&ends).any(|(it, wanted)| end(it) < Some(*wanted)) {
            sleep(Duration::from_millis(100)).await;
            let (sent, elapsed) = (carried() - before, since.elapsed());
            let state = format!("{sent} bytes sent in {elapsed:?} for a backlog of {backlog}");
            ensure!(10 * sent <= 12 * backlog, "bandwidth/resent", "{state}");
            ensure!(elapsed < deadline, "liveness/catch-up", "{state}");
            let queued = nodes.iter().map(|leader| world::queued_bytes(*leader, node)).max();
            let (queued, limit) = (queued.unwrap_or(0) as u64, WINDOW_SECONDS * bytes_per_second);
            ensure!(queued <= limit + EXCESS_BYTES, "memory/appends", "{queued} bytes wait");
        }
        Ok(())
    };
    tokio::try_join!(caught_up, follows_metadata(run, node, &nodes)).map(drop)
}

/// Returns the end offset.
async fn fill(run: &Rc<Run>, partition: &Partition, records: u64, batch: usize) -> i64 {
    let (mut actor, mut end) = (writer(run, partition), 0_i64);
    while end.unsigned_abs() < records {
        let value = |_| Value { writer: LARGE_WRITERS + run.unique_id(), number: 0 };
        let values: Vec<_> = (0..batch).map(value).collect();
        let request = Producer::NONE.request(partition, -1, &values);
        if let Ok(response) = actor.client.call(&partition.leader(), &request).await {
            end = base_offset(&response) + i64::try_from(batch).expect("it is small");
        }
    }
    end
}

async fn follows_metadata(run: &Rc<Run>, node: i32, nodes: &[i32]) -> Checked {
    sleep(Duration::from_secs(5)).await;
    let (partition, since) = (create(run, "meanwhile", nodes).await, Instant::now());
    while replica(node, Some(&partition)).is_none() {
        let state = if serves(node) { "lacks a new topic" } else { "does not serve" };
        ensure!(since.elapsed() < DELAY, "liveness/metadata", "node {node} {state}");
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

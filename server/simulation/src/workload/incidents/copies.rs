//! A staging copy of the cluster, and the rehearsal of a recovery on one, as the manual describes them. Meanwhile the original runs,
//! restarts or is cut off from itself, but never from the copy.
//!
//! No node of the original may exit, and neither side may serve a record that was written to the other.

use std::rc::Rc;

use super::{
    create, failure, impose, isolation, missing_from, others, power, serves, until_all_serve,
    wait_until, write, writer,
};
use crate::client::records::Value;
use crate::client::{Client, Partition, Trail};
use crate::network::address;
use crate::oracle::{Checked, ensure};
use crate::workload::actor::Actor;
use crate::workload::run::Run;
use crate::workload::succession::{self, Succession};
use crate::world::{Operation, Power, copy_host, has_process};

/// The records of the partition, by where they belong.
struct Records {
    partition: Partition,
    shared: Vec<Value>,
    original: Vec<Value>,
}

pub(super) async fn staging(run: &Rc<Run>) -> Checked {
    let mut records = snapshot(run).await;
    let start = async {
        for node in others(run, &[]) {
            run.pause(0..4000).await;
            run.context.operate(Operation::Stage { node, is_recovered: false, has_own_list: true });
        }
        run.pause(0..3000).await;
        let restarted = copy_host(others(run, &[])[0]);
        let _down = impose(run, failure(run, &[restarted]));
        run.pause(10..2000).await;
    };
    tokio::join!(start, disturb(run, &mut records));
    check(run, &records, &others(run, &[])).await
}

pub(super) async fn rehearsal(run: &Rc<Run>) -> Checked {
    let (mut records, node) = (snapshot(run).await, others(run, &[])[0]);
    // The mistake of keeping the original's addresses must not stop it either.
    let has_own_list = run.chance(60);
    let succession = Succession::new(run, "a recovery");
    let start = async {
        run.pause(0..4000).await;
        // A copy that has run under its new addresses is recovered as well as a fresh one.
        let is_recovered = !has_own_list || run.chance(50);
        run.context.operate(Operation::Stage { node, is_recovered, has_own_list });
        if !is_recovered {
            run.pause(3000..6000).await;
            run.context.operate(Operation::RecoverCopy(node));
        }
    };
    tokio::join!(start, disturb(run, &mut records));
    if has_own_list {
        check_succession(run, &succession, &records.partition, copy_host(node)).await?;
        return check(run, &records, &[node]).await;
    }
    run.count(if has_process(copy_host(node)) { "copies ignored" } else { "copies refused" });
    check_original(run, &records, &[]).await
}

/// The recovered copy lacks the original's last records, and continues above them.
async fn check_succession(
    run: &Run,
    succession: &Succession,
    partition: &Partition,
    host: i32,
) -> Checked {
    let client = |bootstrap| Client::new(bootstrap, Trail::new("old consumer".to_owned()));
    let mut original = client(run.context.nodes.iter().map(|node| node.kafka).collect());
    succession::advance(run, &mut original, partition).await?;
    wait_until("liveness/copy", "the copy serves", || serves(host)).await?;
    succession.check(run, &mut client(vec![address(host, 9092)]), partition, 0).await?;
    run.count("recoveries with a loss");
    succession::check_internal(host)
}

/// Snapshots all disks at one moment, and lets the original go further.
async fn snapshot(run: &Rc<Run>) -> Records {
    let partition = create(run, "copied", &others(run, &[])).await;
    let mut actor = writer(run, &partition);
    let shared = vec![write(&mut actor, &partition).await.1];
    run.pause(1000..2000).await;
    others(run, &[]).into_iter().for_each(|node| run.context.operate(Operation::Snapshot(node)));
    run.pause(500..1000).await;
    let original = vec![write(&mut actor, &partition).await.1];
    run.pause(2000..3000).await;
    Records { partition, shared, original }
}

async fn disturb(run: &Rc<Run>, records: &mut Records) {
    let mut actor = writer(run, &records.partition);
    for _ in 0..4 {
        let nodes = others(run, &[]);
        let faults = match run.draw(0..5) {
            0 => Vec::new(),
            1 => power(&nodes[..1], Power::Stopped),
            2 => failure(run, &nodes),
            3 => isolation(run, nodes[0]),
            _ => nodes.iter().flat_map(|node| isolation(run, *node)).collect(),
        };
        let imposed = impose(run, faults);
        run.pause(500..6000).await;
        drop(imposed);
        records.original.push(write(&mut actor, &records.partition).await.1);
    }
}

/// The copies of `nodes` must work as a cluster of their own.
async fn check(run: &Rc<Run>, records: &Records, nodes: &[i32]) -> Checked {
    let hosts: Vec<_> = nodes.iter().copied().map(copy_host).collect();
    wait_until("liveness/copy", "the copy serves", || hosts.iter().all(|host| serves(*host)))
        .await?;
    let (partition, bootstrap) =
        (&records.partition, hosts.iter().map(|host| address(*host, 9092)).collect());
    let mut actor: Actor = writer(run, partition);
    actor.client = Client::new(bootstrap, Trail::new("user of the copy".to_owned()));
    let foreign = [write(&mut actor, partition).await.1];
    let absent =
        missing_from(&mut actor, partition, &[&records.shared[..], &records.original].concat())
            .await;
    ensure!(
        absent == records.original,
        "safety/copy",
        "the copy lacks {absent:?}, not {:?}",
        records.original
    );
    run.count("copies");
    check_original(run, records, &foreign).await
}

async fn check_original(run: &Rc<Run>, records: &Records, foreign: &[Value]) -> Checked {
    run.pause(5000..10_000).await;
    until_all_serve(run).await?;
    let (partition, all) =
        (&records.partition, [&records.shared, &records.original, foreign].concat());
    let absent = missing_from(&mut writer(run, partition), partition, &all).await;
    ensure!(absent == foreign, "safety/copy", "the original lacks {absent:?}, not {foreign:?}");
    Ok(())
}

//! A node joins a cluster that balances itself, while nodes fail.
//!
//! Nothing moves while a node is down, no replica returns to a node that it has left, and the cluster comes to rest in balance.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{
    failure, impose, isolation, leader_of, missing, others, serves, try_write, wait_until, writer,
};
use crate::client::Partition;
use crate::client::records::Value;
use crate::oracle::{Checked, ensure};
use crate::workload::run::Run;
use crate::workload::topics;
use crate::world::{self, EXTRA_HOST, Operation};

const TOPICS: [(&str, i32); 2] = [("wide", 8), ("narrow", 4)];
const NEW_NODE: i32 = 4;
const BALANCE_DEADLINE: Duration = Duration::from_secs(120);
/// Several of the balancer's periods.
const REST: Duration = Duration::from_secs(50);

/// The voters of each partition, as its leaders have had them outside a reassignment.
#[derive(Default)]
struct Placement {
    voters: BTreeMap<Partition, BTreeSet<i32>>,
    left: BTreeSet<(Partition, i32)>,
    changes: u64,
}

impl Placement {
    fn observe(&mut self, run: &Run) -> Checked {
        let hosts = run.context.nodes.iter().map(|node| (node.id, node.id));
        let mut newest = BTreeMap::new();
        for (host, node) in hosts.chain([(EXTRA_HOST, NEW_NODE)]) {
            for replica in world::replicas(host) {
                let Some((topic, index)) = &replica.partition else { continue };
                let known =
                    newest.entry(Partition::new(topic, *index)).or_insert((replica.term, None));
                if replica.term > known.0 {
                    *known = (replica.term, None);
                }
                if let [voters] = &replica.voters[..]
                    && (replica.term, replica.leader) == (known.0, Some(node))
                {
                    known.1 = Some(voters.iter().copied().collect::<BTreeSet<_>>());
                }
            }
        }
        for (partition, (_, voters)) in newest {
            let Some(voters) = voters.filter(|voters| voters.len() == 3) else { continue };
            let before = self.voters.insert(partition.clone(), voters.clone()).unwrap_or_default();
            for node in before.difference(&voters) {
                ensure!(
                    self.left.insert((partition.clone(), *node)),
                    "safety/balance",
                    "{partition} has left node {node} twice"
                );
                self.changes += 1;
            }
        }
        Ok(())
    }

    /// Whether each node has its share of each topic.
    fn is_even(&self) -> bool {
        TOPICS.iter().all(|(topic, partitions)| {
            let held = |node| {
                self.voters
                    .iter()
                    .filter(|(it, voters)| it.topic == *topic && voters.contains(&node))
                    .count()
            };
            (1..=NEW_NODE).all(|node| i32::try_from(held(node)) == Ok(3 * partitions / NEW_NODE))
        })
    }
}

pub(super) async fn run(run: &Rc<Run>) -> Checked {
    let mut partitions = Vec::new();
    for (name, count) in TOPICS {
        partitions.extend(topics::create(run, topics::placed(run, name, count)).await);
    }
    // These can move while another node is down. The others all have a replica on it.
    topics::create(run, topics::placed(run, "single", 12).with_replication_factor(1)).await;
    let (placement, written) = (RefCell::new(Placement::default()), RefCell::new(BTreeMap::new()));
    tokio::select! {
        biased;
        failed = watch(run, &placement) => failed?,
        () = produce(run, &partitions, &written) => {}
        ended = Box::pin(operate(run, &placement)) => ended?,
    }
    for (partition, values) in written.take() {
        let lost = missing(run, &partition, &values).await;
        ensure!(lost.is_empty(), "safety/lost", "{partition} lacks {lost:?}");
    }
    Ok(())
}

async fn watch(run: &Run, placement: &RefCell<Placement>) -> Checked {
    loop {
        placement.borrow_mut().observe(run)?;
        sleep(Duration::from_millis(200)).await;
    }
}

async fn produce(
    run: &Rc<Run>,
    partitions: &[Partition],
    written: &RefCell<BTreeMap<Partition, Vec<Value>>>,
) {
    let mut actor = writer(run, &partitions[0]);
    for partition in partitions.iter().cycle() {
        if let Some((_, value)) = try_write(&mut actor, partition).await {
            written.borrow_mut().entry(partition.clone()).or_default().push(value);
        }
        run.pause(200..1000).await;
    }
}

async fn operate(run: &Rc<Run>, placement: &RefCell<Placement>) -> Checked {
    run.context.operate(Operation::Join);
    wait_until("liveness/membership", "the new node serves", || serves(EXTRA_HOST)).await?;
    let down = impose(run, failure(run, &others(run, &[])[..1]));
    topics::configure_brokers(run, &[("jangbu.auto.balance.enable", "true")]).await;
    sleep(REST).await;
    let is_empty = world::replicas(EXTRA_HOST).iter().all(|it| it.partition.is_none());
    ensure!(
        is_empty && placement.borrow().changes == 0,
        "safety/balance",
        "replicas have moved while a node was down"
    );
    drop(down);
    for _ in 0..run.draw(0..4) {
        // As soon as replicas move, so that the fault meets other reassignments.
        let (changes, since) = (placement.borrow().changes, Instant::now());
        while placement.borrow().changes == changes
            && since.elapsed() < REST
            && !placement.borrow().is_even()
        {
            sleep(Duration::from_millis(100)).await;
        }
        let node = leader_of(run, None)
            .filter(|node| *node != NEW_NODE && run.chance(50))
            .unwrap_or(others(run, &[])[0]);
        let _fault = impose(
            run,
            match run.draw(0..3) {
                0 => isolation(run, node),
                1 => failure(run, &[EXTRA_HOST]),
                _ => failure(run, &[node]),
            },
        );
        run.pause(100..8000).await;
    }
    let since = Instant::now();
    while !placement.borrow().is_even() {
        ensure!(
            since.elapsed() < BALANCE_DEADLINE,
            "liveness/balance",
            "not balanced: {:?}",
            placement.borrow().voters
        );
        sleep(Duration::from_secs(1)).await;
    }
    let changes = placement.borrow().changes;
    run.summary.borrow_mut().insert("moves for balance", changes);
    sleep(REST).await;
    ensure!(
        placement.borrow().changes == changes,
        "safety/balance",
        "replicas have moved in a balanced cluster"
    );
    Ok(())
}

//! Power cuts take acknowledged records of a relaxed topic from a majority. Its replicas must not diverge, and a record that the
//! leader acknowledges as strict must be synced, whatever its follower knows of the topic.

use std::rc::Rc;

use super::{impose, isolation, leader_of, others, power, replica, try_write, wait_until, writer};
use crate::client::records::{Producer, Value};
use crate::client::{Client, Partition, Trail};
use crate::context::Phase;
use crate::oracle::{Checked, ensure};
use crate::workload::run::Run;
use crate::workload::topics;
use crate::world::{self, Fault, Power};

const DURABILITY: &str = "jangbu.durability";

async fn create(run: &Rc<Run>, topic: &str, replicas: &[i32]) -> Partition {
    let configs = vec![topics::config(DURABILITY, "relaxed")];
    topics::create(run, topics::assigned(topic, replicas, 1).with_configs(configs)).await.remove(0)
}

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    become_strict(run).await?;
    let partition = create(run, "relaxed", &others(run, &[])).await;
    run.spawn(cut(Rc::clone(run), partition.clone()));
    run.spawn(write_and_compare(Rc::clone(run), partition));
    Ok(())
}

/// The follower learns late that the topic has become strict.
async fn become_strict(run: &Rc<Run>) -> Checked {
    let Some(controller) = leader_of(run, None) else { return Ok(()) };
    let replicas = others(run, &[controller]);
    let partition = create(run, "tightened", &replicas).await;
    let mut actor = writer(run, &partition);
    super::write(&mut actor, &partition).await;
    let Some(leader) = leader_of(run, Some(&partition)) else { return Ok(()) };
    let follower = others(run, &[controller, leader])[0];
    let _late = impose(run, vec![Fault::Delay { from: controller, to: follower, ms: 500 }]);
    let configure = topics::configure_topic(run, &partition.topic, &[(DURABILITY, "strict")]);
    let write = async {
        for _ in 0..12 {
            let state = replica(leader, Some(&partition)).filter(|state| !state.is_relaxed);
            if let (Some(_), Some(state)) = (try_write(&mut actor, &partition).await, state) {
                run.count("strict writes");
                let is_unsynced = world::has_unsynced(follower, state.log);
                ensure!(
                    !is_unsynced,
                    "safety/unsynced",
                    "node {follower} confirmed before its sync"
                );
            }
            run.pause(20..100).await;
        }
        Ok(())
    };
    tokio::join!(configure, write).1
}

/// Two nodes lose their last records, and elect a leader while the third, which has applied them, is cut off.
async fn cut(run: Rc<Run>, partition: Partition) -> Checked {
    run.until(|phase| *phase != Phase::Setup).await;
    let bootstrap = run.nodes().iter().map(|node| node.kafka).collect();
    let mut client = Client::new(bootstrap, Trail::new("burst".to_owned()));
    while run.phase() == Phase::Faults {
        let value = Value { writer: run.unique_id(), number: 0 };
        let request = Producer::NONE.request(&partition, -1, &[value]);
        if client.call(&partition.leader(), &request).await.is_err() {
            continue;
        }
        run.pause(0..30).await;
        let nodes = others(&run, &[]);
        let apart = run.chance(80).then(|| impose(&run, isolation(&run, nodes[0])));
        let down = impose(&run, power(&nodes[1..], Power::Crashed));
        run.count("power cuts");
        run.pause(10..1000).await;
        drop(down);
        run.pause(0..6000).await;
        drop(apart);
        run.pause(1000..5000).await;
    }
    Ok(())
}

async fn write_and_compare(run: Rc<Run>, partition: Partition) -> Checked {
    let mut actor = writer(&run, &partition);
    while !run.is_healed() {
        try_write(&mut actor, &partition).await;
        run.pause(300..1500).await;
    }
    super::write(&mut actor, &partition).await;
    let entries = |node: &i32| world::applied_entries(*node, replica(*node, Some(&partition))?.log);
    let agree = || {
        let logs: Vec<_> = [1, 2, 3].iter().map(entries).collect();
        logs.iter().all(|log| log.is_some() && *log == logs[0])
    };
    run.pause(1000..2000).await;
    wait_until("safety/diverged", &format!("the replicas of {partition} agree"), agree).await
}

//! A node joins during the faults, takes over a partition, and is drained and removed again. Before that, most of the others begin
//! and cancel a drain, which moves their metadata votes.

use std::collections::BTreeSet;
use std::rc::Rc;

use kafka_protocol::messages::UnregisterBrokerRequest;

use super::{create_busy, failure, impose, others, replica, until_all_serve, wait_until};
use crate::client::{Client, Partition, Route, Trail};
use crate::context::Phase;
use crate::oracle::Checked;
use crate::oracle::quorums::Group;
use crate::workload::actor::Actor;
use crate::workload::run::Run;
use crate::workload::{reassign, topics};
use crate::world::{self, EXTRA_HOST, Operation};

pub(super) async fn drain_voters(run: &Rc<Run>) -> Checked {
    let nodes = others(run, &[]);
    let leaving = &nodes[..nodes.len() / 2 + 1];
    for drains in ["true", "false"] {
        let is_settled = |set: &BTreeSet<i32>| match drains {
            "true" => 2 * leaving.iter().filter(|id| set.contains(id)).count() < set.len(),
            _ => set.len() == if nodes.len() < 5 { 3 } else { 5 },
        };
        for id in leaving {
            topics::configure_broker(run, *id, &[("jangbu.draining", drains)]).await;
            run.pause(0..100).await;
            let _down = run.chance(50).then(|| impose(run, failure(run, &others(run, &[])[..1])));
            run.pause(0..1000).await;
        }
        let agrees = |id: &i32| {
            replica(*id, None).is_some_and(|it| matches!(&it.voters[..], [set] if is_settled(set)))
        };
        let what = format!("the metadata voters follow jangbu.draining={drains} of {leaving:?}");
        wait_until("liveness/membership", &what, || nodes.iter().all(agrees)).await?;
    }
    until_all_serve(run).await
}

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    let partition = create_busy(run, "guest", &others(run, &[])[..3]).await;
    run.spawn(join_and_leave(Rc::clone(run), partition));
    Ok(())
}

async fn join_and_leave(run: Rc<Run>, partition: Partition) -> Checked {
    let id = run.context.nodes.last().expect("there are nodes").id + 1;
    run.until(|phase| *phase != Phase::Setup).await;
    run.assignments.borrow_mut().remove(&Group::Partition(partition.clone()));
    run.context.operate(Operation::Join);
    let bootstrap = run.nodes().iter().map(|node| node.kafka).collect();
    let mut client = Client::new(bootstrap, Trail::new("operator".to_owned()));
    let target = [&[id], &others(&run, &[])[..2]].concat();
    let request = reassign::request(&partition, Some(target));
    while run.phase() == Phase::Faults {
        let longest = if run.chance(50) { 300 } else { 5000 };
        run.pause(0..longest).await;
        let _down = run.chance(30).then(|| impose(&run, failure(&run, &[EXTRA_HOST])));
        drop(client.call(&Route::Any, &request).await);
    }
    run.until(|phase| *phase == Phase::Healed).await;
    let mut actor = Actor::new(&run, "liveness/membership", format!("removal of node {id}"), []);
    actor.client.retry(&Route::Any, &request).await;
    let voters = || replica(EXTRA_HOST, Some(&partition)).map(|it| it.voters).unwrap_or_default();
    let votes = || matches!(&voters()[..], [only] if only.contains(&id));
    wait_until("liveness/membership", &format!("node {id} votes in {partition}"), votes).await?;
    topics::configure_broker(&run, id, &[("jangbu.draining", "true")]).await;
    while drain(&mut actor, id).await {}
    run.context.operate(Operation::Dismiss);
    let removal = UnregisterBrokerRequest::default().with_broker_id(id.into());
    while actor.client.call(&Route::Any, &removal).await.is_err() {
        drain(&mut actor, id).await;
    }
    run.count("removed nodes");
    let voters = || run.context.nodes.iter().filter_map(|node| replica(node.id, None));
    let has_left = || voters().flat_map(|it| it.voters).all(|set| !set.contains(&id));
    wait_until("liveness/membership", &format!("node {id} has no metadata vote"), has_left).await
}

/// Moves the replicas of the node to others, as `jangbu cluster drain` does. Returns whether there were any.
async fn drain(actor: &mut Actor, id: i32) -> bool {
    let hosts = (1..id).chain([EXTRA_HOST]);
    let mut all: Vec<_> = hosts.flat_map(world::replicas).collect();
    all.retain(|it| it.partition.is_some() && it.voters.iter().any(|set| set.contains(&id)));
    let has_any = !all.is_empty();
    for hosted in all {
        let (Some((topic, index)), [voters]) = (hosted.partition, &hosted.voters[..]) else {
            continue;
        };
        let mut target: Vec<_> = voters.iter().copied().filter(|voter| *voter != id).collect();
        let free = (1..id).find(|node| !voters.contains(node));
        target.extend(free);
        let request = reassign::request(&Partition::new(&topic, index), Some(target));
        drop(actor.client.call(&Route::Any, &request).await);
    }
    actor.run.pause(2000..3000).await;
    has_any
}

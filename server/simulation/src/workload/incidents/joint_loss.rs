//! The leader of two replicas adds a third, commits records with it alone, and loses its disk. The other replica is still in the joint
//! configuration, where the retired voter's proxy would elect it if it did not ask the new replica.

use std::rc::Rc;

use super::{create, failure, impose, missing, others, replica, serves, wait_until, write, writer};
use crate::client::Route;
use crate::oracle::quorums::Group;
use crate::oracle::{Checked, ensure};
use crate::workload::reassign;
use crate::workload::run::Run;
use crate::world::{Fault, Operation};

pub(super) async fn run(run: &Rc<Run>) -> Checked {
    let [lost, stale, added, ..] = others(run, &[])[..] else { unreachable!("five nodes") };
    let partition = create(run, "widens", &[lost, stale]).await;
    let mut actor = writer(run, &partition);
    let mut records = vec![write(&mut actor, &partition).await.1];
    // Its confirmation of the joint configuration is on the wire while it is cut off.
    let late = impose(run, vec![Fault::Delay { from: stale, to: lost, ms: 300 }]);
    run.assignments.borrow_mut().remove(&Group::Partition(partition.clone()));
    let request = reassign::request(&partition, Some(vec![lost, stale, added]));
    actor.client.retry(&Route::Any, &request).await;
    let votes = || {
        replica(stale, Some(&partition))
            .is_some_and(|state| state.voters.iter().any(|voters| voters.contains(&added)))
    };
    wait_until("liveness/incident", "the added replica votes", votes).await?;
    let cuts = others(run, &[stale]).into_iter().map(|from| Fault::Cut { from, to: stale });
    let deaf = impose(run, cuts.collect());
    for _ in 0..run.draw(1..5) {
        records.push(write(&mut actor, &partition).await.1);
    }
    let (absent, down) = (impose(run, failure(run, &[added])), impose(run, failure(run, &[lost])));
    run.context.operate(Operation::Wipe(lost));
    run.count("lost disks");
    run.pause(10..1000).await;
    drop((late, deaf, down));
    wait_until("liveness/startup", "the empty node serves", || serves(lost)).await?;
    run.pause(0..2000).await;
    drop(absent);
    let missing = missing(run, &partition, &records).await;
    ensure!(missing.is_empty(), "safety/lost", "{partition} lacks {missing:?}");
    Ok(())
}

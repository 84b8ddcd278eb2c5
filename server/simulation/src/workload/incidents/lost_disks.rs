//! One or two disks are lost, under partitions of every replication factor and under reassignments. No partition loses more than
//! half of its replicas, except sole ones.

use std::rc::Rc;

use super::{create_busy, failure, impose, isolation, others, sole_replica};
use crate::client::{Client, Partition, Route, Trail};
use crate::context::Phase;
use crate::oracle::Checked;
use crate::oracle::quorums::Group;
use crate::workload::run::Run;
use crate::workload::{reassign, topics};
use crate::world::Operation;

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    let lost: Vec<_> = run.context.forgetful.iter().copied().collect();
    let last = run.context.nodes.last().expect("there are nodes").id;
    for factor in 1..=run.context.nodes.len() {
        let mut replicas = lost[..lost.len().min(factor / 2)].to_vec();
        replicas.extend(others(run, &lost).into_iter().take(factor - replicas.len()));
        replicas.rotate_left(run.draw(0..factor));
        create_busy(run, &format!("factor{factor}"), &replicas).await;
    }
    let stay = others(run, &[&lost[..], &[last]].concat());
    let moving = create_busy(run, "moves", &[stay[0], lost[0], stay[1]]).await;
    let target = vec![stay[0], if run.chance(70) { lost[0] } else { stay[1] }, last];
    // The first partition moves, and the second stays for every loss.
    let soles = topics::create(run, topics::assigned("sole", &lost[..1], 2)).await;
    let sole = Partition::new("sole", 0);
    run.spawn(sole_replica::keep_copied(Rc::clone(run), sole.clone(), stay[0]));
    for partition in soles {
        run.spawn(sole_replica::follow(Rc::clone(run), partition));
    }
    run.spawn(lose(Rc::clone(run), lost, [(moving, target), (sole, vec![stay[0]])], last));
    Ok(())
}

async fn lose(
    run: Rc<Run>,
    lost: Vec<i32>,
    moves: [(Partition, Vec<i32>); 2],
    last: i32,
) -> Checked {
    let bootstrap = run.nodes().iter().map(|node| node.kafka).collect();
    let mut client = Client::new(bootstrap, Trail::new("operator".to_owned()));
    run.until(|phase| *phase != Phase::Setup).await;
    let _gone = (lost.len() == 1 && run.chance(70)).then(|| impose(&run, failure(&run, &[last])));
    let mut pending = Some(&moves);
    while run.phase() == Phase::Faults {
        // A survivor that lags must not be elected by the retired voters.
        let survivor = others(&run, &lost)[0];
        let lagging = run.chance(60).then(|| impose(&run, isolation(&run, survivor)));
        run.pause(0..4000).await;
        for (partition, target) in pending.take().into_iter().flatten() {
            run.assignments.borrow_mut().remove(&Group::Partition(partition.clone()));
            let request = reassign::request(partition, Some(target.clone()));
            drop(client.call(&Route::Any, &request).await);
        }
        run.pause(0..1500).await;
        let down = impose(&run, failure(&run, &lost));
        lost.iter().for_each(|node| run.context.operate(Operation::Wipe(*node)));
        run.count(sole_replica::LOSSES);
        run.pause(10..3000).await;
        drop(down);
        run.pause(0..4000).await;
        drop(lagging);
        run.pause(3000..20_000).await;
    }
    Ok(())
}

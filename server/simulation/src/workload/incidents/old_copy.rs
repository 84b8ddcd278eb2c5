//! A node returns again and again from a snapshot that every other node has seen it leave behind. Nothing may be lost.

use std::rc::Rc;

use super::{create_busy, failure, impose, others, power, until_all_serve, writer};
use crate::context::Phase;
use crate::oracle::Checked;
use crate::workload::produce;
use crate::workload::run::Run;
use crate::world::{Operation, Power};

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    let node = *run.context.forgetful.first().expect("one disk is turned back");
    let mut replicas = others(run, &[node])[..2].to_vec();
    replicas.insert(run.draw(0..3), node);
    let partition = create_busy(run, "restored", &replicas).await;
    run.pause(0..2000).await;
    let stopped = run.chance(40).then(|| impose(run, power(&[node], Power::Stopped)));
    run.pause(2000..3000).await;
    run.context.operate(Operation::Snapshot(node));
    drop(stopped);
    run.pause(10..20).await;
    until_all_serve(run).await?;
    for _ in 0..3 {
        produce::write_one(&mut writer(run, &partition), &partition).await?;
        run.pause(700..1000).await;
    }
    replicas.retain(|other| *other != node);
    run.spawn(restore(Rc::clone(run), node, replicas));
    Ok(())
}

/// Often one replica misses records first, and the only other one that has them returns last.
async fn restore(run: Rc<Run>, node: i32, replicas: Vec<i32>) -> Checked {
    run.until(|phase| *phase != Phase::Setup).await;
    while run.phase() == Phase::Faults {
        let lagging = run.chance(60).then(|| impose(&run, failure(&run, &replicas[..1])));
        run.pause(0..6000).await;
        let witness = run.chance(60).then(|| impose(&run, failure(&run, &replicas[1..])));
        let restored = impose(&run, failure(&run, &[node]));
        run.context.operate(Operation::Restore(node));
        run.count("old copies");
        run.pause(10..2000).await;
        drop((restored, lagging));
        run.pause(0..10_000).await;
        drop(witness);
        run.pause(0..15_000).await;
    }
    Ok(())
}

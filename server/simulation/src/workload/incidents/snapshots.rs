//! Every node is restored from a snapshot of its own, taken at another time. The cluster must resume by itself, with every
//! record that was acknowledged before the snapshots of a majority of its replicas.

use std::rc::Rc;

use super::{check_kept, create, failure, impose, others, until_all_serve, write, writer};
use crate::oracle::Checked;
use crate::workload::run::Run;
use crate::world::Operation;

pub(super) async fn run(run: &Rc<Run>) -> Checked {
    let mut written = Vec::new();
    for (number, factor) in [3, 3, 1].into_iter().enumerate() {
        let replicas = others(run, &[])[..factor].to_vec();
        let partition = create(run, &format!("staggered{number}"), &replicas).await;
        written.push((writer(run, &partition), partition, replicas, Vec::new()));
    }
    let (mut pending, pause_ms_max) = (others(run, &[]), if run.chance(30) { 300 } else { 3000 });
    for _ in 0..=pending.len() {
        for (actor, partition, replicas, records) in &mut written {
            let to_come = replicas.iter().filter(|node| pending.contains(node)).count();
            for _ in 0..run.draw(1..4) {
                let (_, value) = write(actor, partition).await;
                records.extend((2 * to_come > replicas.len()).then_some(value));
            }
        }
        run.pause(0..pause_ms_max).await;
        pending.pop().into_iter().for_each(|node| run.context.operate(Operation::Snapshot(node)));
    }
    let mut down = Vec::new();
    for node in others(run, &[]) {
        down.push(impose(run, failure(run, &[node])));
        run.context.operate(Operation::Restore(node));
    }
    for node in down {
        run.pause(10..pause_ms_max).await;
        drop(node);
    }
    until_all_serve(run).await?;
    run.pause(5000..6000).await;
    for (_, partition, _, records) in written {
        check_kept(run, &partition, &records).await?;
    }
    until_all_serve(run).await
}

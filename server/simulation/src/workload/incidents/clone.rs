//! A copy of a node's disk starts on another host, while the original runs or is frozen. Exactly one of the two may go on.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::{create_busy, impose, others, power, serves, until_all_serve};
use crate::oracle::{Checked, ensure};
use crate::workload::run::Run;
use crate::world::{EXTRA_HOST, Operation, Power, has_process};

pub(super) async fn run(run: &Rc<Run>) -> Checked {
    let nodes = others(run, &[]);
    let hosts = [nodes[0], EXTRA_HOST];
    create_busy(run, "cloned", &nodes).await;
    run.pause(500..3000).await;
    let frozen = run.chance(75).then(|| impose(run, power(&nodes[..1], Power::Paused)));
    run.pause(0..5000).await;
    run.context.operate(Operation::Clone(nodes[0]));
    run.pause(0..12_000).await;
    drop(frozen);
    sleep(Duration::from_secs(20)).await;
    let (running, serving) = (hosts.map(has_process), hosts.map(serves));
    ensure!(
        running[0] != running[1] && serving == running,
        "safety/clone",
        "whether node {} and its clone run: {running:?}, and serve: {serving:?}",
        nodes[0]
    );
    run.count(if serving[0] { "clones refused" } else { "originals stopped" });
    run.context.operate(Operation::EndClone(nodes[0]));
    run.pause(10..20).await;
    until_all_serve(run).await
}

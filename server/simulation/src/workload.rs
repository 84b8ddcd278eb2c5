//! Draws the workloads of a seed and takes them through the phases of a run.
//!
//! To add a workload, write a module with a `start` function and list it in [`WORKLOADS`]. `start` creates what it needs while
//! there are no faults, and spawns actors. An actor repeats an operation until the cluster is healed, tells an oracle what it
//! sees, and reports each success with [`Actor::completed`](actor::Actor::completed). Then it audits its state and returns.
//! Every actor is subject to the liveness checks, and every partition that was written to is audited.

mod actor;
mod backup;
mod consume;
mod groups;
mod http_produce;
mod idle;
mod incidents;
mod links;
mod liveness;
mod lookups;
mod metadata;
mod offsets;
mod produce;
mod queues;
mod racks;
mod reassign;
mod repair;
mod retention;
mod run;
mod schemas;
mod sessions;
mod streams;
mod succession;
mod topics;
mod transactions;

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, try_join_all};
use tokio::time::timeout;

use self::run::Run;
use crate::context::{Context, Failure, Summary};
use crate::oracle::Checked;
use crate::scenario::{self, Incident, Scenario};

/// The time for each stage without faults.
const STAGE_TIMEOUT: Duration = Duration::from_secs(60);

type Start = fn(&Rc<Run>) -> LocalBoxFuture<'_, Checked>;

/// Each workload's name, and the percentage of seeds that run it.
const WORKLOADS: &[(&str, u32, Start)] = &[
    ("producers", 70, |run| Box::pin(produce::start(run))),
    ("idle partitions", 100, |run| Box::pin(idle::start(run))),
    ("wide request", 30, |run| Box::pin(idle::check_wide_request(run))),
    ("new topics", 100, |run| Box::pin(topics::start(run))),
    ("transactions", 40, |run| Box::pin(transactions::start(run))),
    ("groups", 30, |run| Box::pin(groups::start(run))),
    ("lookups", 30, |run| Box::pin(lookups::start(run))),
    ("HTTP produce", 25, |run| Box::pin(http_produce::start(run))),
    ("schemas", 25, |run| Box::pin(schemas::start(run))),
    ("metadata changes", 50, |run| Box::pin(metadata::start(run))),
    ("reassignments", 35, |run| Box::pin(reassign::start(run))),
];

/// The workloads that can run beside those of [`backup`].
const BESIDE_BACKUP: [&str; 2] = ["new topics", "metadata changes"];

/// Runs the clients of one seed, up to the first violation.
pub(crate) async fn run(context: Context) -> Result<Summary, Failure> {
    let run = Rc::new(Run::new(context));
    tokio::select! {
        biased;
        failure = run.failure() => Err(failure),
        outcome = phases(&run) => outcome.map(|()| run.summary.take()),
    }
}

async fn phases(run: &Rc<Run>) -> Checked {
    if let Some(incident) = Incident::of(run.context.seed).filter(|incident| incident.is_alone()) {
        return incidents::run_alone(run, incident).await;
    }
    let has_backup = scenario::has_backup(run.context.seed);
    let mut drawn: Vec<_> =
        WORKLOADS.iter().filter(|(_, percent, _)| run.chance(*percent)).collect();
    drawn.retain(|(name, ..)| !has_backup || BESIDE_BACKUP.contains(name));
    let incident = Incident::of(run.context.seed);
    // Two lost disks can be the majority of a topic that the cluster places.
    let is_alone = run.context.forgetful.len() > 1;
    drawn.retain(|_| incident.is_none() || !is_alone && run.chance(50));
    let names: Vec<_> = drawn.iter().map(|(name, ..)| *name).collect();
    tracing::info!("workloads: {}", names.join(", "));
    stage(run, "liveness/setup", topics::configure_internal(run)).await?;
    if let Some(incident) = incident {
        incidents::before_setup(run, incident).await?;
        if !is_alone && run.chance(50) {
            stage(run, "liveness/setup", retention::start(run)).await?;
        }
    }
    stage(run, "liveness/setup", try_join_all(drawn.iter().map(|(.., start)| start(run))))
        .await??;
    if sessions::is_in(run.context.seed) && !is_alone {
        stage(run, "liveness/setup", sessions::start(run)).await?;
    }
    if queues::is_in(run.context.seed) {
        stage(run, "liveness/setup", queues::start(run)).await??;
    }
    if links::is_in(run.context.seed) && !is_alone {
        stage(run, "liveness/setup", links::start(run)).await?;
    }
    if streams::is_in(run.context.seed) {
        stage(run, "liveness/setup", streams::start(run)).await?;
    }
    let scenario = Scenario::of(run.context.seed);
    if scenario != Scenario::Intact {
        stage(run, "liveness/setup", repair::start(run, scenario)).await??;
    }
    let history = if has_backup {
        Some(stage(run, "liveness/setup", backup::start(run)).await??)
    } else {
        None
    };
    if let Some(incident) = incident {
        incidents::after_setup(run, incident).await?;
    }
    run.context.setup_done();

    liveness::check(run).await?;
    run.context.liveness_done();

    stage(run, "liveness/healed", run.join()).await?;
    let whole = run.partitions().into_iter().filter(backup::keeps_every_record);
    let audits = whole.map(|partition| consume::audit(run, partition));
    stage(run, "liveness/audit", try_join_all(audits)).await??;
    if scenario != Scenario::Intact {
        stage(run, "liveness/repair", repair::check(run, scenario)).await??;
    }
    run.context.nodes.iter().try_for_each(|node| succession::check_internal(node.id))?;
    racks::check(run).await?;
    match history {
        Some(history) => backup::check(run, &history).await,
        None => Ok(()),
    }
}

async fn stage<T>(run: &Run, check: &'static str, work: impl Future<Output = T>) -> Checked<T> {
    // Pinned here, so that its actors still exist after the timeout.
    let mut work = std::pin::pin!(work);
    timeout(STAGE_TIMEOUT, &mut work).await.map_err(|_| {
        let mut goals = run.goals();
        goals.sort_by_key(|goal| std::cmp::Reverse(goal.trail.last_error()));
        let stuck = liveness::describe(run, &goals);
        Failure::new(check, format!("not finished after {STAGE_TIMEOUT:?} without faults: {stuck}"))
    })
}

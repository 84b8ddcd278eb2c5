//! `jangbu cluster add`, `drain`, `remove` and `rebalance`.
//!
//! Invariants:
//! - A command that cannot be completed is refused before anything changes.
//! - A drain is refused while only the leaving brokers report the records of a conflict.
//! - A command reports what the cluster shows at its end. It fails if that falls short of its plan.
//!
//! Not here: planning (`plan.rs`), making the moves (`mover.rs`), printing a plan (`report.rs`).

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use jangbu_cli::{AddArgs, BrokerArgs, Brokers, DrainArgs, MoveArgs};
use jangbu_client::{BrokerId, Client, ClusterHealth, Error, ErrorCode, Moving};
use jangbu_connection::connect;
use jangbu_planner::{Plan, Scope, State};
use jangbu_terminal::output;
use serde_json::json;

use super::LOOK;
use super::mover::{self, DrainCancelled, Mover};
use super::plan::{Disks, Model, Planned, ensure_none_hidden};
use super::report;
use super::view::{Placed, View, unknown_broker};

/// How long the controller may take to move the votes of drained brokers.
const VOTES_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the controller may take to notice that a broker has stopped.
const DETECTION: Duration = Duration::from_secs(5);
/// Plans that `add` and `rebalance` make while others keep reassigning partitions, or moves need the space of earlier ones.
const PLANS_MAX: usize = 5;

pub(super) async fn add(args: &AddArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.moves.brokers).await?;
    let view = View::of(&client).await?;
    for id in &args.ids {
        if !view.broker(BrokerId(*id))?.alive {
            bail!("broker {id} is dead; start it first");
        }
    }
    let mut planned = plan_balance(&client, &args.moves.brokers, &view, &args.ids, None).await?;
    if args.moves.dry_run {
        return report::dry_run(&planned, json);
    }
    for id in args.ids.iter().copied().map(BrokerId) {
        if view.broker(id)?.draining {
            client.set_draining(id, false).await?;
        }
    }
    let view = balance(&client, &args.moves.brokers, &args.ids, &mut planned).await?;
    if let Some(id) = view.draining().iter().find(|id| args.ids.contains(id)) {
        bail!("broker {id} is being drained by someone else; see `jangbu cluster status`");
    }
    let added = planned.plan.brokers.iter().filter(|broker| args.ids.contains(&broker.id));
    let replicas = output::counted(added.map(|broker| broker.after.replicas).sum(), "replica");
    let holds = if BTreeSet::from_iter(&args.ids).len() == 1 { "holds" } else { "hold" };
    report::done(&planned, &format!("{} {holds} {replicas}", named(&args.ids)), json)
}

pub(super) async fn rebalance(args: &MoveArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    cancel_blocked(&client, args).await?;
    let view = View::of(&client).await?;
    let mut planned = plan_balance(&client, &args.brokers, &view, &[], None).await?;
    if args.dry_run {
        return report::dry_run(&planned, json);
    }
    balance(&client, &args.brokers, &[], &mut planned).await?;
    report::done(&planned, "preferred leaders are elected", json)
}

/// Plans to fill the `added` brokers. Without any, it plans to balance everything.
async fn plan_balance(
    client: &Client,
    flags: &Brokers,
    view: &View,
    added: &[i32],
    earlier: Option<&Plan>,
) -> anyhow::Result<Planned> {
    let mut model = Model::for_moves(client, flags, view).await;
    model.ensure_complete()?;
    if let Some(earlier) = earlier {
        model.expect_space(earlier);
    }
    if let Some(id) = added.iter().find(|id| model.full.contains(id)) {
        bail!("the disk of broker {id} is nearly full; free space on it first");
    }
    if let Some(id) = added.iter().find(|id| model.cordoned.contains(id)) {
        bail!(
            "broker {id} is cordoned; run `jangbu config delete broker {id} cordoned.log.dirs` first"
        );
    }
    model.set_state(added, State::Active);
    model.plan(if added.is_empty() { Scope::Everything } else { Scope::Onto(added) })
}

/// Carries out `planned`, plans again for the partitions that others were reassigning, and elects the preferred leaders.
/// `planned` becomes what was moved. Returns the cluster afterwards.
async fn balance(
    client: &Client,
    flags: &Brokers,
    added: &[i32],
    planned: &mut Planned,
) -> anyhow::Result<View> {
    let mut mover = Mover::adding(client, flags, added);
    let mut outcome = mover.carry_out(planned).await?;
    for _ in 1..PLANS_MAX {
        if outcome.shortfall.is_some() || (outcome.unplanned == 0 && !planned.plan.is_partial) {
            break;
        }
        let view = mover.await_others().await?;
        let mut rest = plan_balance(client, flags, &view, added, Some(&planned.plan)).await?;
        outcome = mover.carry_out(&mut rest).await?;
        planned.extend(rest);
    }
    client.elect_preferred_leaders().await?;
    if let Some(failure) = outcome.failure() {
        bail!("{failure}; check `jangbu cluster status`, then run the command again");
    }
    let unfinished = "further replicas needed the freed disk space; run the command again";
    if let Some(omission) =
        planned.omission().or(planned.plan.is_partial.then(|| unfinished.into()))
    {
        bail!("{}, but {omission}", report::summary(&planned.plan, "moved", "changed"));
    }
    Ok(outcome.view)
}

/// Cancels the reassignments onto full disks, and waits until their partitions can be planned again.
async fn cancel_blocked(client: &Client, args: &MoveArgs) -> anyhow::Result<()> {
    let mut blocked = client.moving().await?;
    if !blocked.is_empty() {
        let full = Disks::fetch(&args.brokers).await.full;
        blocked.retain(|it| it.adding.iter().any(|id| full.contains(&id.0)));
    }
    if blocked.is_empty() {
        return Ok(());
    }
    let verb = if args.dry_run { "would first cancel" } else { "cancelling" };
    let count = output::counted(blocked.len(), "reassignment");
    output::note(&format!("{verb} {count} onto a disk that is nearly full"));
    if args.dry_run {
        return Ok(());
    }
    mover::cancel(client, blocked.iter()).await?;
    let cancelled: BTreeSet<_> = blocked.iter().map(|it| (&it.topic, it.partition)).collect();
    let is_returning =
        |it: &Moving| it.adding.is_empty() && cancelled.contains(&(&it.topic, it.partition));
    while client.moving().await?.iter().any(is_returning) {
        tokio::time::sleep(LOOK).await;
    }
    Ok(())
}

pub(super) async fn drain(args: &DrainArgs, json: bool) -> anyhow::Result<()> {
    let (client, flags) = (connect(&args.moves.brokers).await?, &args.moves.brokers);
    let view = View::of(&client).await?;
    let mut planned = plan_drain(&client, flags, &view, &args.ids).await?;
    let health = jangbu_connection::health(flags).await;
    let is_leaving = |id: &BrokerId| args.ids.contains(&id.0);
    ensure_no_sole_copy(health.as_ref(), is_leaving, &args.ids)?;
    if args.moves.dry_run {
        return report::dry_run(&planned, json);
    }
    empty(&client, flags, &view, &args.ids, &mut planned).await?;
    await_dispensable(&client, flags, &args.ids).await?;
    let next = match args.ids[..] {
        [id] => format!("broker {id} is drained; stop it, then run `jangbu cluster remove {id}`"),
        _ => format!(
            "{} are drained; stop them, then run `jangbu cluster remove ID` for each",
            named(&args.ids)
        ),
    };
    report::done(&planned, &next, json)
}

/// Waits until the metadata quorum has a majority without the brokers that are marked as draining, and fails if only those have
/// the records of a conflict. Kafka marks none.
async fn await_dispensable(client: &Client, flags: &Brokers, ids: &[i32]) -> anyhow::Result<()> {
    let deadline = Instant::now() + VOTES_TIMEOUT;
    loop {
        let mut leaving = client.describe_cluster_at_controller().await?.brokers;
        leaving.retain(|broker| broker.draining);
        if leaving.is_empty() {
            return Ok(());
        }
        let health = jangbu_connection::health(flags).await;
        let is_leaving = |id: &BrokerId| leaving.iter().any(|broker| broker.id == *id);
        ensure_no_sole_copy(health.as_ref(), is_leaving, ids)?;
        let voters = health.as_ref().and_then(ClusterHealth::voters).unwrap_or_default();
        if 2 * voters.iter().filter(|id| is_leaving(id)).count() < voters.len() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            bail!(
                "do not stop {} yet: the metadata quorum still needs the draining brokers; \
                 start the other brokers, finalize any upgrade, and repeat the command",
                named(ids)
            );
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Fails if only leaving brokers have the records of a conflict.
fn ensure_no_sole_copy(
    health: Option<&ClusterHealth>,
    is_leaving: impl Fn(&BrokerId) -> bool,
    ids: &[i32],
) -> anyhow::Result<()> {
    let conflicts = health.map(ClusterHealth::conflicts).unwrap_or_default();
    if let Some(held) =
        conflicts.iter().find(|it| it.bytes > 0 && it.brokers.iter().all(&is_leaving))
    {
        bail!(
            "do not stop {} yet: only a leaving broker has the records of {held}; \
             append or discard them with `jangbu cluster conflicts`, and repeat the command",
            named(ids)
        );
    }
    Ok(())
}

async fn plan_drain(
    client: &Client,
    flags: &Brokers,
    view: &View,
    ids: &[i32],
) -> anyhow::Result<Planned> {
    for id in ids {
        view.broker(BrokerId(*id))?;
    }
    let dead = view.dead();
    let is_stuck = |placed: &&Placed| {
        let lost = placed.replicas.iter().filter(|id| dead.contains(id)).count();
        // A moving partition lists its target, which it does not depend on yet.
        let runs = placed.moving && placed.leader.is_some();
        !runs
            && 2 * lost >= placed.replicas.len()
            && placed.replicas.iter().any(|id| ids.contains(&id.0))
    };
    if let Some(first) = view.placed.iter().find(is_stuck) {
        output::note(&format!(
            "{}-{} has no running majority, so this waits until its brokers return; see `jangbu cluster health`",
            first.topic, first.partition
        ));
    }
    let planned = Model::for_moves(client, flags, view).await.drain(ids)?;
    let narrowed = planned.narrowed(view);
    if narrowed > 0 {
        output::note(&format!(
            "the replicas of {} will span fewer racks; to undo that, add a broker in another rack and run `jangbu cluster rebalance`",
            output::counted(narrowed, "partition")
        ));
    }
    Ok(planned)
}

/// Marks the brokers as draining and empties them. `planned` becomes what was moved.
async fn empty(
    client: &Client,
    flags: &Brokers,
    view: &View,
    ids: &[i32],
    planned: &mut Planned,
) -> anyhow::Result<()> {
    let before = view.draining();
    let new: Vec<i32> = ids.iter().copied().filter(|id| !before.contains(id)).collect();
    let is_marked = mark(client, &new).await?;
    // Of two drains that begin at once, at least one sees the other's mark here.
    let now = View::of(client).await?;
    let others: Vec<i32> =
        now.draining().difference(&before).copied().filter(|id| !ids.contains(id)).collect();
    if !others.is_empty() {
        match plan_drain(client, flags, &now, ids).await {
            Ok(again) => *planned = again,
            Err(error) => {
                for id in new {
                    client.set_draining(BrokerId(id), false).await?;
                }
                let other = named(&others);
                bail!("a drain of {other} has just begun, so nothing was changed: {error:#}");
            }
        }
    }
    let mover = Mover::new(client, flags, if is_marked { ids } else { &[] });
    move_off(client, flags, mover, ids, planned).await.map_err(|error| {
        if !is_marked || error.is::<DrainCancelled>() {
            return error;
        }
        let command = format!("jangbu cluster drain {}", spaced(ids));
        error.context(format!(
            "the drain of {} is unfinished; `{command}` continues it, and `{command} --cancel` ends it",
            named(ids)
        ))
    })
}

/// Marks brokers as draining. Returns false if the cluster has no such state.
async fn mark(client: &Client, ids: &[i32]) -> anyhow::Result<bool> {
    for id in ids {
        match client.set_draining(BrokerId(*id), true).await {
            Err(Error::Unsupported { .. }) => {
                output::note(&format!(
                    "not a jangbu cluster: new topics may still be assigned to {} until the shutdown",
                    named(ids)
                ));
                return Ok(false);
            }
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                return Err(error).context("a drain needs AlterConfigs on the cluster");
            }
            done => done?,
        }
    }
    Ok(true)
}

/// Carries out `planned`, and plans again until the brokers hold nothing: a move can be cancelled or outdated, and a topic that
/// was being created when the drain began may have been placed on them.
async fn move_off(
    client: &Client,
    flags: &Brokers,
    mut mover: Mover<'_>,
    ids: &[i32],
    planned: &mut Planned,
) -> anyhow::Result<()> {
    let mut view = mover.carry_out(planned).await?.view;
    while ids.iter().any(|id| view.replicas_on(BrokerId(*id)) > 0) {
        tokio::time::sleep(LOOK).await;
        view = mover.look().await?;
        if view.placed.iter().flat_map(|placed| &placed.replicas).any(|id| ids.contains(&id.0)) {
            let mut model = Model::for_moves(client, flags, &view).await;
            model.set_state(&Vec::from_iter(mover.full.iter().copied()), State::Closed);
            model.set_state(ids, State::Leaving);
            let mut rest = model.plan(Scope::Onto(&[]))?;
            view = mover.carry_out(&mut rest).await?.view;
            planned.extend(rest);
        }
    }
    // The brokers are empty, whatever the balancing beside that has left.
    planned.plan.is_partial = false;
    ensure_none_hidden(client, flags, &view, ids).await
}

pub(super) async fn cancel(args: &DrainArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.moves.brokers).await?;
    let brokers = client.describe_cluster_at_controller().await?.brokers;
    let (drained, others): (Vec<i32>, Vec<i32>) = BTreeSet::from_iter(&args.ids)
        .into_iter()
        .partition(|id| brokers.iter().any(|broker| broker.id.0 == **id && broker.draining));
    // The others too, so that an unknown broker and Kafka are errors.
    for id in others.iter().chain(&drained) {
        client.set_draining(BrokerId(*id), false).await?;
    }
    // Reassignments off a dead broker restore the replication factor, so they go on.
    let stays = |id: &BrokerId| {
        drained.contains(&id.0) && brokers.iter().any(|broker| broker.id == *id && broker.alive)
    };
    let moving = client.moving().await?;
    mover::cancel(
        &client,
        moving.iter().filter(|it| it.removing.iter().all(stays) && !it.removing.is_empty()),
    )
    .await?;
    let mut parts = Vec::new();
    if !others.is_empty() {
        parts.push(format!("no drain to cancel on {}", named(&others)));
    }
    if !drained.is_empty() {
        parts.push(format!(
            "cancelled the drain of {}; run `jangbu cluster add {}` to move replicas back",
            named(&drained),
            spaced(&drained)
        ));
    }
    output::say(json, &parts.join("; "), json!({ "cancelled": drained.len() }))
}

pub(super) async fn remove(args: &BrokerArgs, json: bool) -> anyhow::Result<()> {
    let (client, id) = (connect(&args.brokers).await?, args.broker);
    await_stop(&client, BrokerId(id)).await?;
    let view = View::of(&client).await?;
    let (held, mut rebuilt) = (view.replicas_on(BrokerId(id)), String::new());
    let replicas = output::plural(held, "replica");
    match view.broker(BrokerId(id)) {
        Ok(broker) if broker.alive && held > 0 => bail!(
            "broker {id} is running and holds {replicas}; run `jangbu cluster drain {id}` first"
        ),
        Ok(broker) if broker.alive => {
            bail!("broker {id} is still alive; run `jangbu cluster drain {id}`, then stop it")
        }
        Ok(_) if held == 0 => {}
        Ok(_) => {
            let mut planned = plan_drain(&client, &args.brokers, &view, &[id]).await?;
            empty(&client, &args.brokers, &view, &[id], &mut planned).await?;
            let moved = planned.plan.relocations();
            rebuilt = format!("; re-replicated {moved} of its partitions to other brokers");
        }
        Err(unknown) => {
            // Kafka before 4.0 does not list a broker that has stopped.
            if client.is_jangbu().await? {
                return Err(unknown);
            }
            if held > 0 {
                bail!(
                    "broker {id} holds {replicas}; move them with `kafka-reassign-partitions` first"
                );
            }
        }
    }
    let may_have_conflicts = client.is_jangbu().await?;
    match client.remove_broker(BrokerId(id)).await {
        Err(error) if error.code() == Some(ErrorCode::BrokerIdNotRegistered) => {
            bail!(unknown_broker(BrokerId(id)))
        }
        done => done?,
    }
    // A stopped broker cannot report its conflicts.
    let keep = match may_have_conflicts {
        true => {
            "; keep its data directory if conflicts/ has files, which may be the only copy of their records"
        }
        false => "",
    };
    let text = format!("removed broker {id} from the cluster{rebuilt}{keep}");
    output::say(json, &text, json!({ "removed": 1 }))
}

/// Gives the controller time to notice that a broker has just stopped.
async fn await_stop(client: &Client, id: BrokerId) -> anyhow::Result<()> {
    let deadline = Instant::now() + DETECTION;
    loop {
        let brokers = client.describe_cluster_at_controller().await?.brokers;
        if !brokers.iter().any(|it| it.id == id && it.alive) || Instant::now() >= deadline {
            return Ok(());
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// `broker 4`, or `brokers 4, 5`.
fn named(ids: &[i32]) -> String {
    let list: Vec<_> = BTreeSet::from_iter(ids).into_iter().map(ToString::to_string).collect();
    format!("broker{} {}", if list.len() == 1 { "" } else { "s" }, list.join(", "))
}

/// `4 5`, as on a command line.
fn spaced(ids: &[i32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

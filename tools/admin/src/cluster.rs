//! `jangbu cluster`: who is there, what lives where, and moving it.

mod conflicts;
mod discard;
pub mod factor;
mod full;
pub mod health;
mod plan;
mod status;
mod view;

use std::time::Duration;

use anyhow::bail;
use futures_util::future::LocalBoxFuture;
use jangbu_cli::{BrokerArgs, Brokers, ClusterCommand, DrainArgs};
use jangbu_client::{BrokerId, Client, Error, Move};
use jangbu_connection::connect;
use jangbu_terminal::output;
use jangbu_terminal::progress::{Progress, Unit};
use serde_json::json;

use full::Full;
use view::View;

/// Moves that are under way at the same time, so that they do not all copy at once.
const MOVES_AT_A_TIME: usize = 50;
/// How often progress is looked at.
const LOOK: Duration = Duration::from_millis(200);

/// Runs one of the cluster commands, except `export` and `recover`.
pub fn run(command: &ClusterCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(command, json))
}

async fn execute(command: &ClusterCommand, json: bool) -> anyhow::Result<()> {
    match command {
        ClusterCommand::Status(brokers) => status::run(brokers, json).await,
        ClusterCommand::Health(args) => health::run(args, json).await,
        ClusterCommand::Add(args) => add(args, json).await,
        ClusterCommand::Drain(args) if args.cancel => cancel(&args.broker, json).await,
        ClusterCommand::Drain(DrainArgs { broker, .. }) => drain(broker, json).await,
        ClusterCommand::Remove(args) => remove(args, json).await,
        ClusterCommand::Rebalance(brokers) => rebalance(brokers, json).await,
        ClusterCommand::Finalize(brokers) => finalize(brokers, json).await,
        ClusterCommand::DiscardLost(args) => discard::run(args, json).await,
        ClusterCommand::Conflicts(args) => conflicts::run(args, json).await,
        ClusterCommand::Import(args) => jangbu_connection::clusters::import::run(args, json),
        ClusterCommand::Export(_) | ClusterCommand::Recover(_) => {
            unreachable!("the binary runs these")
        }
    }
}

async fn add(args: &BrokerArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let id = BrokerId(args.broker);
    let mut view = View::of(&client).await?;
    if !view.broker(id)?.alive {
        bail!("broker {} is dead; start it first", id.0);
    }
    if Full::of(&args.brokers).await?.contains(id) {
        bail!("the disk of broker {} is nearly full; free space on it first", id.0);
    }
    if view.broker(id)?.draining {
        client.set_draining(id, false).await?;
        view = View::of(&client).await?;
    }
    let moves = plan::rebalance(&view.cluster.brokers, &view.placed, Some(id));
    carry_out(&client, &moves).await?;
    let moved = moves.len();
    let text = format!("moved {moved} partitions; broker {} has its share of the replicas", id.0);
    done(json, "moved", moved, &text)
}

async fn drain(args: &BrokerArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let id = BrokerId(args.broker);
    let moved = empty(&client, id, &Full::of(&args.brokers).await?).await?;
    let next = format!(
        "moved {moved} partitions; broker {} is drained; stop it, then run `jangbu cluster remove {}`",
        id.0, id.0
    );
    done(json, "moved", moved, &next)
}

/// Moves everything off a broker. How many partitions that were.
async fn empty(client: &Client, id: BrokerId, full: &Full) -> anyhow::Result<usize> {
    let view = View::of(client).await?;
    let draining = view.broker(id)?.draining;
    // Refused before anything is changed, when it cannot be done.
    plan::drain(&full.spare(&view.cluster.brokers), &view.placed, id)?;
    if !draining {
        match client.set_draining(id, true).await {
            Err(Error::Unsupported { .. }) => output::note(&format!(
                "not a jangbu cluster: new topics may still be assigned to broker {} until it is stopped",
                id.0
            )),
            done => done?,
        }
    }
    let mut moved = 0;
    // A topic that was being created when the broker began to drain may have been placed on it.
    loop {
        let view = View::of(client).await?;
        let moves = plan::drain(&full.spare(&view.cluster.brokers), &view.placed, id)?;
        if moves.is_empty() && view.replicas_on(id) == 0 {
            return Ok(moved);
        }
        carry_out(client, &moves).await?;
        moved += moves.len();
        tokio::time::sleep(LOOK).await;
    }
}

async fn cancel(args: &BrokerArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    client.set_draining(BrokerId(args.broker), false).await?;
    let next = format!(
        "cancelled the drain of broker {}; run `jangbu cluster add {}` to move replicas back to it",
        args.broker, args.broker
    );
    done(json, "cancelled", 1, &next)
}

async fn remove(args: &BrokerArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let id = BrokerId(args.broker);
    let view = View::of(&client).await?;
    // One that was removed before is not listed, and removing it again is no error.
    let alive = view.cluster.brokers.iter().find(|broker| broker.id == id).map(|b| b.alive);
    let mut moved = 0;
    match (alive, view.replicas_on(id)) {
        (Some(true), held @ 1..) => {
            bail!(
                "broker {} is running and holds {held} replicas; run `jangbu cluster drain {}` first",
                id.0,
                id.0
            )
        }
        (Some(false), 1..) => moved = empty(&client, id, &Full::of(&args.brokers).await?).await?,
        _ => {}
    }
    client.remove_broker(id).await?;
    let rebuilt = match moved {
        0 => String::new(),
        moved => format!("; re-replicated {moved} of its partitions to other brokers"),
    };
    let text = format!("removed broker {} from the cluster{rebuilt}", id.0);
    done(json, "removed", 1, &text)
}

async fn rebalance(brokers: &Brokers, json: bool) -> anyhow::Result<()> {
    let client = connect(brokers).await?;
    let view = View::of(&client).await?;
    let targets = Full::of(brokers).await?.spare(&view.cluster.brokers);
    let moves = plan::rebalance(&targets, &view.placed, None);
    carry_out(&client, &moves).await?;
    client.elect_preferred_leaders().await?;
    let moved = moves.len();
    let text =
        format!("moved {moved} partitions; replicas are balanced and preferred leaders elected");
    done(json, "moved", moved, &text)
}

async fn finalize(brokers: &Brokers, json: bool) -> anyhow::Result<()> {
    let (previous, version) = connect(brokers).await?.finalize_upgrade().await?;
    if json {
        output::json_line(&json!({ "previous_version": previous, "metadata_version": version }))?;
    } else if previous == version {
        output::line(&format!("nothing to finalize: the metadata version is {version}"))?;
    } else {
        output::line(&format!("raised the metadata version from {previous} to {version}"))?;
    }
    Ok(())
}

fn done(json: bool, what: &str, count: usize, text: &str) -> anyhow::Result<()> {
    if json {
        output::json_line(&json!({ what: count }))?;
    } else {
        output::line(text)?;
    }
    Ok(())
}

/// Makes the moves, some at a time, and waits for them.
async fn carry_out(client: &Client, moves: &[Move]) -> anyhow::Result<()> {
    if moves.is_empty() {
        return Ok(());
    }
    let mut progress = Progress::new(moves.len() as u64, Unit::Partitions);
    let mut finished = 0;
    for some in moves.chunks(MOVES_AT_A_TIME) {
        client.move_partitions(some).await?;
        loop {
            let left = client.moving().await?;
            let is_left =
                |m: &&Move| left.iter().any(|l| l.topic == m.topic && l.partition == m.partition);
            let left = some.iter().filter(is_left).count();
            if progress.is_due() {
                progress.show((finished + some.len() - left) as u64, 0);
            }
            if left == 0 {
                break;
            }
            tokio::time::sleep(LOOK).await;
        }
        finished += some.len();
    }
    progress.finish();
    Ok(())
}

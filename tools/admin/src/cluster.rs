//! `jangbu cluster`: who is there, what lives where, and moving it.

mod conflicts;
mod discard;
pub mod factor;
pub mod health;
mod mover;
mod moves;
mod plan;
mod report;
mod sizes;
mod status;
mod view;

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use jangbu_cli::{Brokers, ClusterCommand};
use jangbu_connection::connect;
use jangbu_terminal::output;
use serde_json::json;

pub use self::plan::hides_topics;

/// How often progress is looked at.
const LOOK: Duration = Duration::from_millis(200);
/// How long the metadata of a broker may lag behind a completed reassignment.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs one of the cluster commands, except `export` and `recover`.
pub fn run(command: &ClusterCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(command, json))
}

async fn execute(command: &ClusterCommand, json: bool) -> anyhow::Result<()> {
    match command {
        ClusterCommand::Status(brokers) => status::run(brokers, json).await,
        ClusterCommand::Health(args) => health::run(args, json).await,
        ClusterCommand::Connections(args) => crate::load::connections(args, json).await,
        ClusterCommand::Add(args) => moves::add(args, json).await,
        ClusterCommand::Drain(args) if args.cancel => moves::cancel(args, json).await,
        ClusterCommand::Drain(args) => moves::drain(args, json).await,
        ClusterCommand::Remove(args) => moves::remove(args, json).await,
        ClusterCommand::Rebalance(args) => moves::rebalance(args, json).await,
        ClusterCommand::Finalize(brokers) => finalize(brokers, json).await,
        ClusterCommand::DiscardLost(args) => discard::run(args, json).await,
        ClusterCommand::Conflicts(args) => conflicts::run(args, json).await,
        ClusterCommand::Import(args) => jangbu_connection::clusters::import::run(args, json),
        ClusterCommand::Export(_) | ClusterCommand::Recover(_) => {
            unreachable!("the binary runs these")
        }
    }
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

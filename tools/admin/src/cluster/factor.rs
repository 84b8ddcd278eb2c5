//! `jangbu topic alter`: changes a topic's replication factor through reassignments.
//!
//! Every check runs before the first reassignment starts. An interrupted run leaves partitions with the old or the new
//! factor, and running the command again completes it.
//!
//! Not here: which replicas are added or removed (`plan.rs`).

use std::time::Instant;

use anyhow::bail;
use futures_util::future::LocalBoxFuture;
use jangbu_cli::{AlterArgs, Brokers};
use jangbu_client::{Client, ConfigResource, Move, Partition};
use jangbu_connection::connect;
use jangbu_planner::Scope;
use jangbu_terminal::output::plural;
use serde_json::json;

use super::mover::{MOVES_AT_A_TIME, Mover};
use super::plan::{Model, Planned};
use super::view::View;
use super::{LOOK, METADATA_TIMEOUT, report};
use crate::topic::warning;

/// The internal topics, each with the broker config whose replication factor the controller maintains for it.
pub(super) const INTERNAL_TOPICS: [(&str, &str); 3] = [
    ("__consumer_offsets", "offsets.topic.replication.factor"),
    ("__jangbu_schemas", "offsets.topic.replication.factor"),
    ("__transaction_state", "transaction.state.log.replication.factor"),
];

pub(crate) async fn alter(args: &AlterArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let (name, factor) = (args.name.as_str(), usize::from(args.replication_factor));
    if args.dry_run {
        return report::dry_run(&plan(&client, &args.brokers, name, factor).await?, json);
    }
    let moved = change(&client, &args.brokers, name, factor).await?;
    let text = format!(
        "{name} has replication factor {factor}; reassigned {}",
        plural(moved, "partition")
    );
    let result = json!({ "topic": name, "replication_factor": factor, "moved": moved });
    warning::report(&client, name, factor, json, &text, result).await
}

/// Returns the number of partitions that were reassigned.
pub fn change<'a>(
    client: &'a Client,
    flags: &'a Brokers,
    name: &'a str,
    factor: usize,
) -> LocalBoxFuture<'a, anyhow::Result<usize>> {
    Box::pin(reassign(client, flags, name, factor))
}

async fn plan(
    client: &Client,
    flags: &Brokers,
    name: &str,
    factor: usize,
) -> anyhow::Result<Planned> {
    let view = View::of(client).await?;
    let topic = client.topic(name).await?;
    let moving = view.moving.iter().filter(|moving| moving.topic == name).count();
    if moving > 0 {
        bail!(
            "a reassignment of {} of {name} is in progress; follow it with `jangbu cluster status` and \
             retry when it is done, or cancel it with `kafka-reassign-partitions --cancel`",
            plural(moving, "partition")
        );
    }
    if topic.partitions.iter().any(|partition| partition.replicas.len() > factor) {
        check_lowering(client, &view, name, factor).await?;
    }
    let mut changing = topic.partitions.iter().filter(|it| it.replicas.len() != factor);
    if let Some(Partition { number, .. }) = changing.find(|it| it.leader.is_none()) {
        bail!(
            "{name}-{number} has no leader, so its replicas cannot change; start its brokers first"
        );
    }
    let mut model = Model::for_moves(client, flags, &view).await;
    model.set_factor(name, factor);
    model.plan(Scope::Required)
}

async fn reassign(
    client: &Client,
    flags: &Brokers,
    name: &str,
    factor: usize,
) -> anyhow::Result<usize> {
    let mut planned = plan(client, flags, name, factor).await?;
    let outcome = Mover::new(client, flags, &[]).carry_out(&mut planned).await?;
    if let Some(shortfall) = outcome.failure() {
        bail!(
            "the replication factor of {name} is not {factor}; {shortfall}; run the command again"
        );
    }
    let reached = confirm(client, name, factor).await?;
    // Moves nothing, but stops the controller from restoring the factor from before a recovery.
    let keep = |partition: &Partition| Move {
        topic: name.to_owned(),
        partition: partition.number,
        to: Some(partition.replicas.clone()),
    };
    for some in reached.chunks(MOVES_AT_A_TIME) {
        let moves: Vec<_> = some.iter().map(keep).collect();
        if let Some(at) = client.try_move_partitions(&moves, false).await?.first() {
            bail!("{at} was changed meanwhile; run the command again");
        }
    }
    Ok(planned.moves.len())
}

/// Rejects a factor that contradicts the topic's or the brokers' configs.
async fn check_lowering(
    client: &Client,
    view: &View,
    name: &str,
    factor: usize,
) -> anyhow::Result<()> {
    let topic = ConfigResource::Topic(name.to_owned());
    if let Some(minimum) = number(client, &topic, "min.insync.replicas").await?
        && factor < minimum
    {
        bail!(
            "replication factor {factor} is below the topic's min.insync.replicas of {minimum}; lower that first with \
             `jangbu config set topic {name} min.insync.replicas={factor}`"
        );
    }
    if let Some((_, config)) = INTERNAL_TOPICS.iter().find(|(topic, _)| *topic == name)
        && let Some(controller) = view.cluster.controller
        && let Some(minimum) = number(client, &ConfigResource::Broker(controller), config).await?
        && factor < minimum
    {
        bail!(
            "the controller keeps {name} at {minimum} replicas; lower that first with \
             `jangbu config set broker every {config}={factor}`"
        );
    }
    Ok(())
}

async fn number(
    client: &Client,
    resource: &ConfigResource,
    name: &str,
) -> anyhow::Result<Option<usize>> {
    let config = client.configs(resource).await?.into_iter().find(|config| config.name == name);
    Ok(config.and_then(|config| config.value?.parse().ok()))
}

/// Checks the outcome for the whole topic, which may have changed meanwhile.
async fn confirm(client: &Client, name: &str, factor: usize) -> anyhow::Result<Vec<Partition>> {
    let started = Instant::now();
    loop {
        let topic = client.topic(name).await?;
        let other = topic.partitions.iter().filter(|p| p.replicas.len() != factor).count();
        if other == 0 {
            return Ok(topic.partitions.clone());
        }
        if started.elapsed() >= METADATA_TIMEOUT {
            bail!(
                "the replication factor is not {factor} in {} of {name}, because the reassignment was cancelled or \
                 the topic changed meanwhile; run the command again",
                plural(other, "partition")
            );
        }
        tokio::time::sleep(LOOK).await;
    }
}

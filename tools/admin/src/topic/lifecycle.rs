//! `jangbu topic create` and `delete`. A topic that fails does not stop the others; the last failure is the exit code.

use std::collections::HashSet;

use anyhow::bail;
use jangbu_cli::values::without_units;
use jangbu_cli::{CreateArgs, DeleteArgs};
use jangbu_client::{Client, ConfigResource, Error, ErrorCode, NewTopic};
use jangbu_connection::connect;
use jangbu_terminal::confirm;
use jangbu_terminal::explain::{BadUsage, go_on};
use jangbu_terminal::output::{self, plural, say};
use serde_json::json;

use super::warning;
use crate::config::ignored;

const OFFSETS_TOPIC: &str = "__consumer_offsets";

fn distinct(names: &[String]) -> impl Iterator<Item = &String> {
    let mut seen = HashSet::new();
    names.iter().filter(move |name| seen.insert(*name))
}

pub(super) async fn create(args: &CreateArgs, json: bool) -> anyhow::Result<()> {
    if args.names.iter().skip(1).any(|name| name.contains('=')) {
        bail!(BadUsage("a topic name cannot contain `=`; put --config before each KEY=VALUE"));
    }
    let configs = without_units(&args.configs)?;
    let client = connect(&args.brokers).await?;
    let mut outcome = Ok(());
    for name in distinct(&args.names) {
        let topic = NewTopic {
            name: name.clone(),
            partitions: args.partitions,
            replication_factor: args.replication_factor,
            configs: configs.clone(),
        };
        let done = match client.create_topic(&topic).await {
            Ok(()) => report_created(&client, &topic, json).await,
            Err(error)
                if args.if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) =>
            {
                report_skipped(name, "already exists and was not changed", json)
            }
            Err(error) => Err(error.into()),
        };
        go_on(done, &mut outcome, json);
    }
    outcome
}

async fn report_created(client: &Client, topic: &NewTopic, json: bool) -> anyhow::Result<()> {
    let name = &topic.name;
    let created = match client.topic(name).await {
        // Create on the cluster allows the creation, but not this lookup.
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            let result = json!({ "created": name, "partitions": topic.partitions });
            return say(json, &format!("created {name}"), result);
        }
        created => created?,
    };
    ignored::warn(client, &ConfigResource::Topic(name.clone()), &topic.configs, json).await;
    let partitions = created.partitions.len();
    let factor = created.partitions.first().map_or(0, |partition| partition.replicas.len());
    let text = format!("created {name} with {}", plural(partitions, "partition"));
    let result = json!({ "created": name, "partitions": partitions });
    warning::report(client, name, factor, json, &text, result).await
}

fn report_skipped(name: &str, reason: &str, json: bool) -> anyhow::Result<()> {
    match json {
        true => output::json_line(&json!({ "skipped": name }))?,
        false => output::note(&format!("topic {name} {reason}")),
    }
    Ok(())
}

pub(super) async fn delete(args: &DeleteArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    // Before anything is deleted, so that declining changes nothing.
    for name in distinct(&args.names) {
        if is_internal(&client, name).await {
            let loss = match &**name {
                OFFSETS_TOPIC => "deletes every group and its committed offsets",
                _ => "loses state that the brokers need",
            };
            let warning = format!("{name} is an internal topic; deleting it {loss}");
            output::labelled("warning", &warning, json);
            if !args.yes {
                let refusal =
                    "nothing was deleted; confirm the deletion of an internal topic with --yes";
                confirm::irreversible(&format!("delete {name}"), refusal, json)?;
            }
        }
    }
    let mut outcome = Ok(());
    for name in distinct(&args.names) {
        let done = match client.delete_topic(name).await {
            Ok(()) => say(json, &format!("deleted {name}"), json!({ "deleted": name })),
            Err(Error::UnknownTopic { .. }) if args.if_exists => {
                report_skipped(name, "does not exist", json)
            }
            Err(error) => Err(error.into()),
        };
        go_on(done, &mut outcome, json);
    }
    outcome
}

async fn is_internal(client: &Client, name: &str) -> bool {
    name.starts_with("__")
        && match client.topic(name).await {
            Ok(topic) => topic.internal,
            Err(Error::UnknownTopic { .. }) => false,
            // Delete on the cluster allows the deletion, but not this lookup.
            Err(_) => name == OFFSETS_TOPIC,
        }
}

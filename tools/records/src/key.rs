//! `jangbu key delete`: writes a tombstone to every partition that has a value of a key.
//!
//! Invariant: nothing is written unless every partition was searched.

pub(crate) mod holders;

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt;

use anyhow::{Context, bail};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use jangbu_cli::key::{DeleteArgs, KeyCommand};
use jangbu_client::{Client, ConfigResource, ProducerConfig, Record};
use jangbu_connection::connect;
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::output;
use serde_json::json;

use holders::{Holders, listed};

/// Runs a subcommand of `jangbu key`.
pub fn run(command: &KeyCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    let KeyCommand::Delete(args) = command;
    Box::pin(delete(args, json))
}

async fn delete(args: &DeleteArgs, json: bool) -> anyhow::Result<()> {
    let (topic, key) = (&args.topic, Bytes::copy_from_slice(args.key.as_bytes()));
    let name = args.key.to_string_lossy();
    let shown = output::visible(&name);
    let client = connect(&args.brokers).await?;
    let count = client.topic(topic).await?.partitions.len();
    let holders = Holders::open(&client, topic, count, &|other, _| other == &key[..]).await?;
    let partitions = holders.of(&key).await?;
    if partitions.is_empty() {
        bail!(NotFound(format!("key {shown} has no value in any partition of {topic}")));
    }
    if !args.dry_run {
        write_tombstones(&client, topic, &key, &partitions).await?;
    }
    if is_uncompacted(&client, topic).await {
        let text =
            format!("{topic} is not compacted, so it keeps the key's values until they expire");
        output::labelled("note", &text, json);
    }
    let verb = if args.dry_run { "would delete" } else { "deleted" };
    output::say(
        json,
        &format!("{verb} key {shown} from {} of {topic}", listed(&partitions)),
        json!({ "topic": topic, "key": name, "partitions": partitions, "dry_run": args.dry_run }),
    )
}

async fn write_tombstones(
    client: &Client,
    topic: &str,
    key: &Bytes,
    partitions: &BTreeSet<i32>,
) -> anyhow::Result<()> {
    let producer = client.producer(ProducerConfig::default());
    let tombstone = [Record { key: Some(key.clone()), ..Record::default() }];
    for &partition in partitions {
        let failed = || format!("the key may still be in partition {partition} and later ones");
        let delivery = producer.send_batch(topic, Some(partition), &tombstone).await;
        delivery.with_context(failed)?.await.with_context(failed)?;
    }
    Ok(())
}

/// False if ACLs hide the config.
async fn is_uncompacted(client: &Client, topic: &str) -> bool {
    let configs = client.configs(&ConfigResource::Topic(topic.to_owned())).await;
    configs.unwrap_or_default().iter().any(|config| {
        config.name == "cleanup.policy"
            && config.value.as_deref().is_some_and(|policy| !policy.contains("compact"))
    })
}

//! `jangbu key delete`: writes a tombstone to every partition that has a value of a key, and says what remains for how long.
//!
//! Invariants:
//! - Nothing is written unless every partition was searched.
//! - A fact that cannot be read makes the verdict say so, and never stops the deletion. The command then exits with 1.

mod facts;
pub(crate) mod holders;
mod letters;
mod verdict;

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use bytes::Bytes;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use jangbu_cli::key::{DeleteArgs, KeyCommand};
use jangbu_client::{Client, ClusterHealth, ConfigResource, ProducerConfig, Record};
use jangbu_connection::{connect, health};
use jangbu_schemas::key_forms::Form;
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::{incomplete, output};
use serde::Serialize;
use serde_json::json;

use holders::{Holders, listed};
use verdict::Verdict;

/// More than the encodings of a key with every schema version that is tried.
const FORMS_MAX: usize = 2000;

/// A key to delete.
#[derive(Debug)]
pub struct Request {
    /// The topic's name.
    pub topic: String,
    /// If it is set, nothing is written to a topic with another id.
    pub topic_id: Option<String>,
    /// The bytes that the key may be stored as. Each form that has a value is deleted.
    pub forms: Vec<Form>,
    /// Whether nothing is written.
    pub dry_run: bool,
    /// Bounds the search of the topic, and that of its dead letters. Without it they show their progress.
    pub search_time: Option<Duration>,
}

/// What a deletion did, or would do.
#[derive(Debug, Serialize)]
pub struct Outcome {
    /// Empty if the key has no value.
    partitions: BTreeSet<i32>,
    erasure: Verdict,
    /// The places that this run has failed to check for copies.
    #[serde(skip)]
    failures: Vec<String>,
}

/// Runs a subcommand of `jangbu key`.
pub fn run(command: &KeyCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    let KeyCommand::Delete(args) = command;
    Box::pin(execute(args, json))
}

async fn execute(args: &DeleteArgs, json: bool) -> anyhow::Result<()> {
    let (topic, dry_run, name) = (&args.topic, args.dry_run, args.key.to_string_lossy());
    let forms = vec![Form::exact(args.key.as_bytes().to_vec())];
    let request =
        Request { topic: topic.clone(), topic_id: None, forms, dry_run, search_time: None };
    let client = connect(&args.brokers).await?;
    let Outcome { partitions, erasure, failures } =
        delete(&client, &request, health(&args.brokers)).await?;
    let shown = output::visible(&name);
    if partitions.is_empty() {
        // Earlier values and copies may remain.
        output::note(&if json {
            json!({ "erasure": erasure }).to_string()
        } else {
            erasure.to_string()
        });
        bail!(NotFound(format!("key {shown} has no value in any partition of {topic}")));
    }
    for place in &failures {
        incomplete::report(&format!("not checked for the key: {}", output::visible(place)), json);
    }
    let verb = if dry_run { "would delete" } else { "deleted" };
    output::say(
        json,
        &format!("{verb} key {shown} from {} of {topic}\n{erasure}", listed(&partitions)),
        json!({ "topic": topic, "key": name, "partitions": partitions, "dry_run": dry_run, "erasure": erasure }),
    )
}

/// Deletes a key, for the command and for the HTTP API. `health` is awaited afterwards.
pub fn delete<'a>(
    client: &'a Client,
    request: &'a Request,
    health: BoxFuture<'a, Option<ClusterHealth>>,
) -> BoxFuture<'a, anyhow::Result<Outcome>> {
    Box::pin(async move {
        let (name, time) = (&request.topic, request.search_time.unwrap_or(Duration::MAX));
        let topic = client.topic(name).await?;
        let found = tokio::time::timeout(time, search(client, request, topic.partitions.len()));
        let (found, is_whole) = found.await.map_err(|_| {
            anyhow!("{name} was not searched in time, so nothing was written; run `jangbu key delete`, which has no time limit")
        })??;
        ensure!(
            is_whole || request.dry_run || !found.is_empty(),
            "the key has no value in its usual spacings, and {name} is too large to scan for others in time; give its exact bytes"
        );
        let partitions = found.iter().flat_map(|(_, partitions)| partitions).copied().collect();
        if !request.dry_run {
            let (id, now) =
                (request.topic_id.clone().or(topic.id()), client.topic(name).await?.id());
            ensure!(
                id == now,
                "topic {name} was deleted and created again, so nothing was written"
            );
            for (key, partitions) in &found {
                write_tombstones(client, name, key, partitions).await?;
            }
        }
        let mut facts = facts::gather(client, request, &topic, &partitions, health.await).await;
        if !is_whole {
            facts.unchecked.push(format!(
                "other spacings of this JSON key in {name}, which is too large to scan in time; search for them, and delete each by its exact bytes"
            ));
        }
        let erasure = verdict::verdict(&facts);
        let erasure = if found.is_empty() { erasure.of_absent_key() } else { erasure };
        Ok(Outcome { partitions, erasure, failures: facts.unchecked })
    })
}

impl Request {
    fn matches(&self, key: &[u8]) -> bool {
        self.forms.iter().any(|form| form.matches(key))
    }
}

/// Each stored form of the key, with the partitions that have a value of it, and whether these are all its spacings.
async fn search(
    client: &Client,
    request: &Request,
    partitions: usize,
) -> anyhow::Result<(Vec<(Bytes, BTreeSet<i32>)>, bool)> {
    // A scan also meets spacings of a JSON key that no form has.
    let keys = Mutex::new(BTreeSet::from_iter(request.forms.iter().map(|it| it.bytes.clone())));
    let is_key = |key: &[u8], _: i32| {
        let is_key = request.matches(key);
        if is_key
            && let Ok(mut keys) = keys.lock()
            && keys.len() <= FORMS_MAX
        {
            keys.insert(key.to_vec());
        }
        is_key
    };
    let is_shown = request.search_time.is_none();
    let (is_json, mut scanned) = (request.forms.iter().any(|form| form.is_json), None);
    if is_json {
        // A key index cannot find those. Half of the time is left for it.
        let scan = Holders::scan(client, &request.topic, partitions, &is_key);
        let time = request.search_time.map_or(Duration::MAX, |time| time / 2);
        scanned = tokio::time::timeout(time, scan).await.ok().transpose()?;
    }
    let holders = match scanned {
        Some(holders) => holders,
        None => Holders::open(client, &request.topic, partitions, &is_key, is_shown).await?,
    };
    let keys = keys.into_inner().map_err(|_| anyhow!("the search has failed"))?;
    ensure!(
        keys.len() <= FORMS_MAX,
        "the key has over {FORMS_MAX} spellings; give its exact bytes"
    );
    let mut found = Vec::new();
    for key in keys.into_iter().map(Bytes::from) {
        let partitions = holders.of(&key).await?;
        found.extend((!partitions.is_empty()).then_some((key, partitions)));
    }
    Ok((found, !(is_json && holders.is_indexed())))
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

/// Also true if ACLs hide the config.
pub(crate) async fn is_compacted(client: &Client, topic: &str) -> bool {
    let configs = client.configs(&ConfigResource::Topic(topic.to_owned())).await;
    configs.map_or(true, |configs| facts::Configs(&configs).has_policy("compact"))
}

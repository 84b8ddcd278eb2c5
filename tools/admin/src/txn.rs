//! `jangbu txn`: transactions by transactional id, as their coordinators know them.
//!
//! Not here: the arguments (`tools/cli/src/txn.rs`); transactions by partition (`txn/partitions.rs`).

mod partitions;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::bail;
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};
use jangbu_cli::txn::{AbortArgs, DescribeArgs, TxnCommand};
use jangbu_client::{Client, ErrorCode, TopicPartition, TransactionDescription};
use jangbu_connection::connect;
use jangbu_terminal::explain::{self, BadUsage};
use jangbu_terminal::{incomplete, output};
use serde_json::{Value, json};

/// Open transactions that `list` describes concurrently, each over its own connection.
const DESCRIBING_MAX: usize = 8;

/// Runs one of the transaction commands.
pub fn run(command: &TxnCommand, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(command, json))
}

async fn execute(command: &TxnCommand, json: bool) -> anyhow::Result<()> {
    match command {
        TxnCommand::List(args) if args.hanging || !args.topics.is_empty() => {
            partitions::list(&connect(&args.brokers).await?, args, json).await
        }
        TxnCommand::List(args) => list(&connect(&args.brokers).await?, args.open, json).await,
        TxnCommand::Describe(args) => describe(args, json).await,
        TxnCommand::Abort(args) => abort(args, json).await,
    }
}

async fn list(client: &Client, only_open: bool, json: bool) -> anyhow::Result<()> {
    let mut listed = client.list_transactions().await?;
    listed.retain(|one| one.is_open() || !only_open);
    let ages = stream::iter(&listed).map(|one| async move {
        if !one.is_open() {
            return Ok(None);
        }
        client.describe_transaction(&one.id).await.map(|described| age(&described))
    });
    let ages: Vec<_> = ages.buffered(DESCRIBING_MAX).collect().await;
    let mut rows = Vec::new();
    for (one, age) in listed.iter().zip(ages) {
        let age = match age {
            // It has expired meanwhile.
            Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => continue,
            age => age?,
        };
        if json {
            output::json_line(&json!({
                "transactional_id": one.id,
                "state": one.state,
                "open_ms": age.map(|age| age.as_millis()),
                "producer_id": one.producer_id,
                "coordinator": one.coordinator.0,
            }))?;
            continue;
        }
        rows.push(vec![
            one.id.clone(),
            one.state.clone(),
            age.map_or("-".into(), seconds),
            one.producer_id.to_string(),
            one.coordinator.0.to_string(),
        ]);
    }
    if !rows.is_empty() {
        output::table(&["ID", "STATE", "OPEN FOR", "PRODUCER", "COORDINATOR"], &rows)?;
    } else if !json {
        output::note(if only_open { "no open transactions" } else { "no transactional ids found" });
    }
    Ok(())
}

async fn describe(args: &DescribeArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let mut outcome = Ok(());
    for id in &args.ids {
        explain::go_on(show(&client, id, json).await, &mut outcome, json);
    }
    outcome
}

async fn show(client: &Client, id: &str, json: bool) -> anyhow::Result<()> {
    let found = client.describe_transaction(id).await?;
    let starts = start_offsets(client, &found, json).await;
    let partitions = found.partitions.iter().zip(starts);
    if json {
        let row = |(place, start): (&TopicPartition, Option<i64>)| json!({ "topic": &*place.topic, "partition": place.partition, "start_offset": start });
        output::json_line(&json!({
            "transactional_id": found.id,
            "state": found.state,
            "open_ms": age(&found).map(|age| age.as_millis()),
            "start_time_ms": found.start_ms,
            "timeout_ms": found.timeout.as_millis(),
            "producer_id": found.producer_id,
            "producer_epoch": found.producer_epoch,
            "coordinator": found.coordinator.0,
            "partitions": partitions.map(row).collect::<Vec<Value>>(),
        }))?;
        return Ok(());
    }
    let open_for = age(&found).map(|age| format!(", open for {}", seconds(age)));
    output::line(&output::visible(&format!(
        "{id}: {}{}, timeout {}, producer {} epoch {}, coordinator {}",
        found.state,
        open_for.unwrap_or_default(),
        seconds(found.timeout),
        found.producer_id,
        found.producer_epoch,
        found.coordinator.0
    )))?;
    let row = |(place, start): (&TopicPartition, Option<i64>)| {
        let start = start.map_or("-".into(), |start| start.to_string());
        vec![place.topic.to_string(), place.partition.to_string(), start]
    };
    let rows: Vec<_> = partitions.map(row).collect();
    if !rows.is_empty() {
        output::table(&["TOPIC", "PARTITION", "START OFFSET"], &rows)?;
    }
    Ok(())
}

/// Where the transaction begins in each of its partitions, if it has records there and their leaders respond.
async fn start_offsets(
    client: &Client,
    found: &TransactionDescription,
    json: bool,
) -> Vec<Option<i64>> {
    let producers = client.describe_producers(&found.partitions).await.unwrap_or_else(|error| {
        incomplete::report(&format!("start offsets are unavailable: {error}"), json);
        Default::default()
    });
    let start = |place: &TopicPartition| {
        let mut states = producers.get(place)?.iter();
        states.find(|state| state.producer_id == found.producer_id)?.transaction_start
    };
    found.partitions.iter().map(start).collect()
}

async fn abort(args: &AbortArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    match (&args.id, &args.topic, args.partition, args.start_offset) {
        (Some(id), ..) => fence(&client, id, json).await,
        (None, Some(topic), Some(partition), Some(start)) => {
            let place = TopicPartition::new(topic.as_str(), partition);
            partitions::abort(&client, &place, start, args.force, json).await
        }
        _ => bail!(BadUsage("name a transactional id, or --topic, --partition and --start-offset")),
    }
}

async fn fence(client: &Client, id: &str, json: bool) -> anyhow::Result<()> {
    let before = client.describe_transaction(id).await?;
    let name = output::visible(id);
    if before.state == "PrepareCommit" {
        bail!("the transaction of {name} is already committing and can no longer be aborted");
    }
    // An idle producer is healthy, and is left alone.
    let is_open = before.is_open();
    if is_open {
        client.abort_transaction(id).await?;
    }
    if json {
        let state = before.state;
        output::json_line(&json!({ "transactional_id": id, "state": state, "fenced": is_open }))?;
    } else if is_open {
        output::line(&format!(
            "fenced the producer of {name} and aborted its uncommitted records ({})",
            output::plural(before.partitions.len(), "partition")
        ))?;
    } else {
        output::line(&format!(
            "{name} has no open transaction ({}); nothing changed",
            before.state
        ))?;
    }
    Ok(())
}

/// How long the transaction has been open, by this machine's clock.
fn age(described: &TransactionDescription) -> Option<Duration> {
    let start_ms = described.start_ms.filter(|_| described.is_open())?;
    let then = Duration::from_millis(u64::try_from(start_ms).ok()?);
    Some(SystemTime::now().duration_since(UNIX_EPOCH).ok()?.saturating_sub(then))
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

//! `jangbu txn list --topic`, `list --hanging` and `abort --topic`: transactions as the partitions know them.

use std::collections::BTreeSet;

use anyhow::bail;
use jangbu_cli::txn::ListArgs;
use jangbu_client::{Client, OpenTransaction, SecurityFailure, Topic, TopicPartition};
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::{incomplete, output};
use serde_json::{Value, json};

/// The open transactions, and whether those without an id are known to hang. Only if that `is_needed` must the user see every id.
async fn find(
    client: &Client,
    places: &[TopicPartition],
    is_needed: bool,
) -> anyhow::Result<(Vec<OpenTransaction>, bool)> {
    let hidden = Some(SecurityFailure::Authorization);
    match client.open_transactions(places).await {
        Err(error) if error.security_failure() == hidden && !is_needed => {
            let producers = client.describe_producers(places).await?;
            Ok((OpenTransaction::of(&producers), false))
        }
        found => Ok((found?, true)),
    }
}

pub(super) async fn list(client: &Client, args: &ListArgs, json: bool) -> anyhow::Result<()> {
    let (mut open, is_known) =
        find(client, &places(client, args, json).await?, args.hanging).await?;
    if !is_known && !open.is_empty() {
        let text = "cannot tell whether these transactions hang: that needs Describe on every transactional id";
        incomplete::report(text, json);
    }
    open.retain(|one| one.transactional_id.is_none() || !args.hanging);
    if json {
        return Ok(open.iter().try_for_each(|one| output::json_line(&to_json(one, is_known)))?);
    }
    if open.is_empty() {
        output::note(if args.hanging { "no hanging transactions" } else { "no open transactions" });
        return Ok(());
    }
    let without_id = if is_known { "(hanging)" } else { "(unknown)" };
    let row = |one: &OpenTransaction| {
        vec![
            one.place.topic.to_string(),
            one.place.partition.to_string(),
            one.start_offset.to_string(),
            one.producer.producer_id.to_string(),
            one.producer.producer_epoch.to_string(),
            one.transactional_id.clone().unwrap_or_else(|| without_id.into()),
        ]
    };
    let header = ["TOPIC", "PARTITION", "START OFFSET", "PRODUCER", "EPOCH", "ID"];
    output::table(&header, &open.iter().map(row).collect::<Vec<_>>())?;
    if let Some(first) = open.iter().find(|one| is_known && one.transactional_id.is_none()) {
        output::note(&format!(
            "abort each hanging transaction, for example: jangbu txn abort --topic {} --partition {} --start-offset {}",
            output::visible(&first.place.topic),
            first.place.partition,
            first.start_offset
        ));
    }
    Ok(())
}

/// The partitions that the arguments name, or all that have a leader.
async fn places(
    client: &Client,
    args: &ListArgs,
    json: bool,
) -> anyhow::Result<Vec<TopicPartition>> {
    let mut places = BTreeSet::new();
    if args.topics.is_empty() {
        // It takes no part in transactions, and looking needs Read on it.
        for topic in
            client.list_topics().await?.iter().filter(|it| it.name != "__transaction_state")
        {
            places.extend(with_leaders(topic, json));
        }
    }
    for named in &args.topics {
        let place = |number: &i32| TopicPartition::new(named.topic.as_str(), *number);
        match &named.only {
            Some(numbers) => places.extend(numbers.iter().map(place)),
            None => places.extend(with_leaders(&*client.topic(&named.topic).await?, json)),
        }
    }
    Ok(places.into_iter().collect())
}

fn with_leaders(topic: &Topic, json: bool) -> Vec<TopicPartition> {
    let led = topic.partitions.iter().filter(|partition| partition.leader.is_some());
    let places: Vec<_> =
        led.map(|partition| TopicPartition::new(topic.name.as_str(), partition.number)).collect();
    let skipped = topic.partitions.len() - places.len();
    if skipped > 0 {
        let name = output::visible(&topic.name);
        let skipped = output::plural(skipped, "partition");
        incomplete::report(&format!("skipped {skipped} of {name} without a leader"), json);
    }
    places
}

fn to_json(open: &OpenTransaction, is_known: bool) -> Value {
    json!({
        "topic": &*open.place.topic,
        "partition": open.place.partition,
        "start_offset": open.start_offset,
        "producer_id": open.producer.producer_id,
        "producer_epoch": open.producer.producer_epoch,
        "last_timestamp_ms": open.producer.last_timestamp_ms,
        "transactional_id": open.transactional_id,
        "hanging": is_known && open.transactional_id.is_none(),
    })
}

pub(super) async fn abort(
    client: &Client,
    place: &TopicPartition,
    start_offset: i64,
    force: bool,
    json: bool,
) -> anyhow::Result<()> {
    let (open, is_known) = find(client, std::slice::from_ref(place), !force).await?;
    let Some(found) = open.iter().find(|one| one.start_offset == start_offset) else {
        bail!(NotFound(format!(
            "no open transaction starts at offset {start_offset} of {place}; list them with `jangbu txn list --topic {}`",
            place.topic
        )));
    };
    if let Some(id) = found.transactional_id.as_deref().filter(|_| !force) {
        bail!(
            "the transaction at offset {start_offset} of {place} is not hanging, and could still commit in its other \
             partitions; abort all of it with `jangbu txn abort {}`",
            output::visible(id)
        );
    }
    client.abort_in_partition(found).await?;
    if json {
        return Ok(output::json_line(&to_json(found, is_known))?);
    }
    let producer = found.producer.producer_id;
    Ok(output::line(&format!(
        "aborted the transaction of producer {producer} at offset {start_offset} of {place}"
    ))?)
}

//! `jangbu topic grow` and `trim`: more partitions, and the oldest records gone.

use std::collections::BTreeMap;

use jangbu_cli::{GrowArgs, TrimArgs};
use jangbu_client::{ErrorCode, Execution, Position, TopicPartition};
use jangbu_terminal::output;
use jangbu_wire::trim::Until;
use serde_json::json;

use super::{connect, warning};
use crate::guard;

pub(super) async fn grow(args: &GrowArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let check = async {
        let total = [(args.name.clone(), args.partitions)];
        for result in client.grow_topics(&total, Execution::ValidateOnly).await? {
            result?;
        }
        anyhow::Ok(guard::configs::of_growth(&client, &args.name).await)
    };
    if !guard::permits(&args.consent, check, json).await? {
        return Ok(());
    }
    client.add_partitions(&args.name, args.partitions).await?;
    let text = format!("{} has {}", args.name, output::plural(args.partitions, "partition"));
    let grown = client.topic(&args.name).await?;
    let factor = grown.partitions.last().map_or(0, |partition| partition.replicas.len());
    let result = json!({ "topic": args.name, "partitions": args.partitions });
    warning::report(&client, &args.name, factor, json, &text, result).await
}

pub(super) async fn trim(args: &TrimArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let (topic, only) = (&args.what.topic, args.what.only.as_ref());
    let known = client.topic(topic).await?;
    let all = known.partitions.iter().map(|partition| partition.number);
    let wanted = only.cloned().unwrap_or_else(|| all.collect());
    let places: Vec<TopicPartition> =
        wanted.iter().map(|number| TopicPartition::new(topic.as_str(), *number)).collect();
    let until = match (args.before_offset, args.before_time) {
        (Some(offset), _) => Until::Offset(offset),
        (None, Some(time)) => Until::Time(time.0),
        (None, None) => Until::End,
    };
    let mut before = BTreeMap::new();
    for place in places {
        let offset = |position| client.offset(topic, place.partition, position);
        // Looked up first, so that the bounds cover what was found.
        let at_time = match until.time_ms() {
            Some(time_ms) => Some(offset(Position::Timestamp(time_ms)).await?),
            None => None,
        };
        let log = offset(Position::Earliest).await?..offset(Position::Latest).await?;
        before.insert(place, Some(until.cut(&log, at_time)));
    }
    let begin = client.delete_records(&before).await.map_err(|error| match error.code() {
        Some(ErrorCode::PolicyViolation) => anyhow::Error::new(error)
            .context(format!("topic {topic} is a mirror, or has cleanup.policy=compact")),
        _ => error.into(),
    })?;
    if json {
        for (place, offset) in begin {
            let partition = place.partition;
            output::json_line(
                &json!({ "topic": topic, "partition": partition, "earliest": offset }),
            )?;
        }
        return Ok(());
    }
    let row = |(place, offset): (&TopicPartition, &i64)| {
        vec![place.partition.to_string(), offset.to_string()]
    };
    output::table(&["PARTITION", "EARLIEST"], &begin.iter().map(row).collect::<Vec<_>>())?;
    Ok(())
}

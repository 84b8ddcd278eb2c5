//! `jangbu topic grow` and `trim`: more partitions, and the oldest records gone.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};

use jangbu_cli::{GrowArgs, TrimArgs};
use jangbu_client::{ErrorCode, Execution, Position, TopicPartition};
use jangbu_terminal::{confirm, output};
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
    let (mut before, mut counts) = (BTreeMap::new(), Vec::new());
    for place in places {
        let offset = |position| client.offset(topic, place.partition, position);
        // Looked up first, so that the bounds cover what was found.
        let at_time = match until.time_ms() {
            Some(time_ms) => Some(offset(Position::Timestamp(time_ms)).await?),
            None => None,
        };
        let start = offset(Position::Earliest).await?;
        let (end, gaps) = client.end_with_gaps(topic, place.partition).await?;
        let cut = until.cut(&(start..end), at_time);
        counts.push((place.partition, cut, gaps.records(start..cut)));
        before.insert(place, Some(cut));
    }
    if !permits_trim(args, &counts, json)? {
        return Ok(());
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

/// Whether to trim. `counts` has each partition, its new start and the records before that.
fn permits_trim(args: &TrimArgs, counts: &[(i32, i64, u64)], json: bool) -> anyhow::Result<bool> {
    let (topic, total) = (&args.what.topic, counts.iter().map(|it| it.2).sum::<u64>());
    // Offsets also count transaction markers and compacted records.
    let loss = format!("delete up to {} of {topic}", output::plural(total, "record"));
    if args.consent.dry_run && json {
        for (partition, earliest, records) in counts {
            output::json_line(&json!({
                "topic": topic, "partition": partition, "earliest": earliest, "records": records, "dry_run": true,
            }))?;
        }
    } else if args.consent.dry_run {
        output::line(&format!("would {loss}\ndry run: nothing was changed"))?;
    } else if total > 0 && !args.consent.yes && !json && io::stdin().is_terminal() {
        // The command names what it deletes, so a script needs no flag.
        confirm::irreversible(&loss, "confirm the trim with --yes", json)?;
    }
    Ok(!args.consent.dry_run)
}

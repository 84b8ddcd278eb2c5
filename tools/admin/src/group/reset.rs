//! `jangbu group reset`: sets what a group has committed, or a share group's start offsets.
//!
//! Invariant: nothing is committed unless an offset is known for every partition that was asked for.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail};
use jangbu_cli::group::ResetArgs;
use jangbu_client::{Client, Isolation, Position, TopicPartition, links};
use jangbu_connection::connect;
use jangbu_terminal::output;
use serde_json::json;

use super::aim::{Aim, Extent};
use super::{Offsets, ensure_share, explain_refusal, named};

/// What happens to a partition.
struct Change {
    at: TopicPartition,
    before: Option<i64>,
    after: i64,
    /// The records that are skipped, or read again if it is negative.
    shift: Option<i64>,
}

pub(super) async fn run(args: &ResetArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    links::check_group(&client, &args.group).await?;
    let group = client.describe_group(&args.group).await?;
    if args.share {
        ensure_share(&group)?;
    }
    if group.is_live() {
        bail!(
            "group {} is {} and has {}; stop them first (`jangbu group describe {}` lists them)",
            args.group,
            group.state,
            output::plural(group.members.len(), "member"),
            args.group
        );
    }
    let changes = plan(&client, args, &Offsets::of(&client, &group).await?.committed).await?;
    if changes.is_empty() {
        bail!("group {} has no committed offsets; specify topics with --topic", args.group);
    }
    if !args.dry_run {
        let offsets = changes.iter().map(|change| (change.at.clone(), change.after)).collect();
        let done = if args.share || group.is_share() {
            client.reset_share_offsets(&args.group, &offsets).await
        } else {
            client.commit_offsets(&args.group, &offsets).await
        };
        explain_refusal(&client, &args.group, done).await?;
    }
    if group.is_missing() {
        let verb = if args.dry_run { "would create" } else { "created" };
        let note = format!("{verb} group {}, which did not exist", output::visible(&args.group));
        output::labelled("note", &note, json);
    }
    show(args, &changes, json)
}

async fn plan(
    client: &Client,
    args: &ResetArgs,
    committed: &BTreeMap<TopicPartition, i64>,
) -> anyhow::Result<Vec<Change>> {
    let partitions: Vec<TopicPartition> = match args.all_topics {
        true => committed.keys().cloned().collect(),
        false => named(client, &args.topics).await?,
    };
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .context("the system clock is set before 1970")?;
    let aim = Aim::of(args, i64::try_from(now.as_millis())?);
    let earliest = client.offsets(&partitions, Position::Earliest).await?;
    let (end, gaps) = client.ends_with_gaps(&partitions, Isolation::Uncommitted).await?;
    let found = match aim {
        Aim::Position(position @ Position::Timestamp(_)) => {
            client.offsets(&partitions, position).await?
        }
        Aim::Position(Position::Earliest) => earliest.clone(),
        _ => end.clone(),
    };
    let offset = |of: &BTreeMap<TopicPartition, i64>, at: &TopicPartition| {
        let offset = of.get(at).copied();
        offset.with_context(|| format!("partition {at} has no leader or was deleted; retry"))
    };
    let mut changes = Vec::with_capacity(partitions.len());
    for at in partitions {
        let (before, gaps) = (committed.get(&at).copied(), gaps.of(&at));
        let extent = Extent { gaps, earliest: offset(&earliest, &at)?, end: offset(&end, &at)? };
        let after = aim.offset(before, offset(&found, &at)?, extent).with_context(|| {
            format!("group {} has no committed offset for {at} to reset from", args.group)
        })?;
        let shift = before.map(|before| gaps.count(before..after) - gaps.count(after..before));
        changes.push(Change { at, before, after, shift });
    }
    Ok(changes)
}

fn show(args: &ResetArgs, changes: &[Change], json: bool) -> anyhow::Result<()> {
    if json {
        for change in changes {
            output::json_line(&json!({
                "group": args.group,
                "topic": &*change.at.topic,
                "partition": change.at.partition,
                "before": change.before,
                "after": change.after,
                "dry_run": args.dry_run,
            }))?;
        }
        return Ok(());
    }
    let row = |change: &Change| {
        let before = change.before.map_or("-".into(), |offset| offset.to_string());
        let by = change.shift.map_or("-".into(), |shift| format!("{shift:+}"));
        let (topic, number) = (change.at.topic.to_string(), change.at.partition.to_string());
        vec![topic, number, before, change.after.to_string(), by]
    };
    let rows: Vec<_> = changes.iter().map(row).collect();
    output::table(&["TOPIC", "PARTITION", "BEFORE", "AFTER", "CHANGE"], &rows)?;
    if args.dry_run {
        output::note("dry run: no offsets were changed; omit --dry-run to apply");
    }
    Ok(())
}

//! `jangbu group reset`: sets what a group has committed, or a share group's start offsets.
//!
//! Invariant: nothing is committed unless an offset is known for every group and partition that was asked for.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail};
use jangbu_cli::group::{Partitions, ResetArgs};
use jangbu_client::{Client, GroupDescription, Isolation, Position, TopicPartition, links};
use jangbu_connection::connect;
use jangbu_terminal::{explain, output};
use serde_json::json;

use super::aim::{Aim, Extent};
use super::file::{self, Targets};
use super::{Offsets, ensure_share, explain_refusal, named};

/// What happens to a partition.
struct Change {
    at: TopicPartition,
    before: Option<i64>,
    after: i64,
    /// The records that are skipped, or read again if it is negative.
    shift: Option<i64>,
}

/// What happens to a group.
struct Plan {
    group: GroupDescription,
    changes: Vec<Change>,
}

pub(super) async fn run(args: &ResetArgs, json: bool) -> anyhow::Result<()> {
    let wanted: Vec<(String, Option<Targets>)> = match &args.from_file {
        Some(path) => file::read(path, args)?.into_iter().map(|(id, it)| (id, Some(it))).collect(),
        None => args.group.iter().map(|id| (id.clone(), None)).collect(),
    };
    let client = connect(&args.brokers).await?;
    let mut plans = Vec::new();
    for (id, targets) in &wanted {
        let group = resettable(&client, args, id).await?;
        let committed = Offsets::of(&client, &group).await?.committed;
        let changes = changes(&client, args, id, &committed, targets.as_ref()).await?;
        if changes.is_empty() {
            bail!("group {id} has no committed offsets; specify topics with --topic");
        }
        if let Some(targets) = targets {
            note_clamped(id, &changes, targets, json);
        }
        plans.push(Plan { group, changes });
    }
    if args.export {
        let groups = plans.iter().map(|plan| (plan.group.id.clone(), plan.targets()));
        return file::print(groups.collect(), true, json);
    }
    let (mut done, mut outcome) = (Vec::new(), Ok(()));
    for plan in plans {
        let applied = plan.apply(&client, args, json).await;
        done.extend(applied.is_ok().then_some(plan));
        explain::go_on(applied, &mut outcome, json);
    }
    if !done.is_empty() {
        show(args, &done, json)?;
    }
    outcome
}

/// The group, unless its members or a link own its offsets. An export changes nothing, so it ignores both.
async fn resettable(
    client: &Client,
    args: &ResetArgs,
    id: &str,
) -> anyhow::Result<GroupDescription> {
    if !args.export {
        links::check_group(client, id).await?;
    }
    let group = client.describe_group(id).await?;
    if args.share {
        ensure_share(&group)?;
    }
    if group.is_live() && !args.export {
        bail!(
            "group {id} is {} and has {}; stop them first (`jangbu group describe {id}` lists them)",
            group.state,
            output::plural(group.members.len(), "member"),
        );
    }
    Ok(group)
}

impl Plan {
    fn targets(&self) -> Targets {
        self.changes.iter().map(|change| (change.at.clone(), change.after)).collect()
    }

    async fn apply(&self, client: &Client, args: &ResetArgs, json: bool) -> anyhow::Result<()> {
        let id = &self.group.id;
        if !args.dry_run {
            let done = if args.share || self.group.is_share() {
                client.reset_share_offsets(id, &self.targets()).await
            } else {
                client.commit_offsets(id, &self.targets()).await
            };
            explain_refusal(client, id, done).await?;
        }
        if self.group.is_missing() {
            let verb = if args.dry_run { "would create" } else { "created" };
            let note = format!("{verb} group {}, which did not exist", output::visible(id));
            output::labelled("note", &note, json);
        }
        Ok(())
    }
}

/// Names the offsets of a file that their partitions do not have, as Kafka's tool does.
fn note_clamped(group: &str, changes: &[Change], targets: &Targets, json: bool) {
    for Change { at, after, .. } in changes.iter().filter(|it| it.after != targets[&it.at]) {
        let wanted = targets[at];
        let place = if wanted < *after { "before the start" } else { "beyond the end" };
        let note = format!("offset {wanted} of group {group} is {place} of {at}; using {after}");
        output::labelled("note", &output::visible(&note), json);
    }
}

/// The partitions of a file, after a look whether they exist.
async fn listed(client: &Client, targets: &Targets) -> anyhow::Result<Vec<TopicPartition>> {
    let places: Vec<_> = targets.keys().collect();
    let topics = places.chunk_by(|a, b| a.topic == b.topic).map(|places| Partitions {
        topic: places[0].topic.to_string(),
        only: Some(places.iter().map(|at| at.partition).collect()),
    });
    named(client, &topics.collect::<Vec<_>>()).await
}

async fn changes(
    client: &Client,
    args: &ResetArgs,
    group: &str,
    committed: &BTreeMap<TopicPartition, i64>,
    targets: Option<&Targets>,
) -> anyhow::Result<Vec<Change>> {
    let partitions: Vec<TopicPartition> = match targets {
        Some(targets) => listed(client, targets).await?,
        None if args.all_topics => committed.keys().cloned().collect(),
        None => named(client, &args.topics).await?,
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
        let aim = targets.map_or(aim, |targets| Aim::Offset(targets[&at]));
        let after = aim.offset(before, offset(&found, &at)?, extent).with_context(|| {
            format!("group {group} has no committed offset for {at} to reset from")
        })?;
        let shift = before.map(|before| gaps.count(before..after) - gaps.count(after..before));
        changes.push(Change { at, before, after, shift });
    }
    Ok(changes)
}

fn show(args: &ResetArgs, plans: &[Plan], json: bool) -> anyhow::Result<()> {
    let changes = plans.iter().flat_map(|plan| plan.changes.iter().map(|it| (&plan.group.id, it)));
    if json {
        for (group, change) in changes {
            output::json_line(&json!({
                "group": group,
                "topic": &*change.at.topic,
                "partition": change.at.partition,
                "before": change.before,
                "after": change.after,
                "dry_run": args.dry_run,
            }))?;
        }
        return Ok(());
    }
    // The first column is needed only if the command line names no group.
    let first = usize::from(args.group.is_some());
    let row = |(group, change): (&String, &Change)| {
        let before = change.before.map_or("-".into(), |offset| offset.to_string());
        let by = change.shift.map_or("-".into(), |shift| format!("{shift:+}"));
        let (topic, number) = (change.at.topic.to_string(), change.at.partition.to_string());
        [group.clone(), topic, number, before, change.after.to_string(), by][first..].to_vec()
    };
    let header = ["GROUP", "TOPIC", "PARTITION", "BEFORE", "AFTER", "CHANGE"];
    output::table(&header[first..], &changes.map(row).collect::<Vec<_>>())?;
    if args.dry_run {
        output::note("dry run: no offsets were changed; omit --dry-run to apply");
    }
    Ok(())
}

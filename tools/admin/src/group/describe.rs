//! `jangbu group describe`: what groups have committed, how far that is from the ends, and who reads what.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_cli::group::DescribeArgs;
use jangbu_client::{
    Client, GroupDescription, GroupMember, Isolation, Position, TopicPartition, links,
};
use jangbu_connection::connect;
use jangbu_diagnostics::lag::{Delay, LagCause};
use jangbu_terminal::{explain, incomplete, output};
use serde_json::{Value, json};

use super::{Offsets, cell, delay, missing, readers};
use crate::diagnose::duration;

/// A partition of a topic that a group consumes or has committed offsets for.
struct Row<'a> {
    at: TopicPartition,
    committed: Option<i64>,
    /// None for a partition that is gone or has no leader.
    end: Option<i64>,
    /// Whether the partition exists, but its leader did not report its range.
    is_unknown: bool,
    /// The last stable offset.
    stable: Option<i64>,
    lag: Option<i64>,
    delay: Delay,
    /// Only in a share group.
    parked: Option<u64>,
    /// Several only in a share group.
    members: Vec<&'a GroupMember>,
}

pub(super) async fn run(args: &DescribeArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    loop {
        if args.watch.is_some() && !json {
            output::clear()?;
        }
        show_all(&client, &args.groups, json).await?;
        match args.watch {
            Some(seconds) => tokio::time::sleep(Duration::from_secs(seconds)).await,
            None => return Ok(()),
        }
    }
}

async fn show_all(client: &Client, named: &[String], json: bool) -> anyhow::Result<()> {
    let groups = match named {
        [] => client.list_groups().await?.into_iter().map(|group| group.id).collect(),
        named => named.to_vec(),
    };
    let (mut outcome, mut is_first) = (Ok(()), true);
    for group in &groups {
        let described = client.describe_group(group).await?;
        if described.is_missing() {
            // One of all groups may be deleted while they are listed.
            if !named.is_empty() {
                explain::go_on(Err(missing(group).into()), &mut outcome, json);
            }
            continue;
        }
        if !is_first && !json {
            output::line("")?;
        }
        is_first = false;
        show(client, &described, json).await?;
    }
    outcome
}

async fn show(client: &Client, group: &GroupDescription, json: bool) -> anyhow::Result<()> {
    let rows = rows(client, group, delay::of_group(client, group, json).await).await?;
    let mut unknown = rows.iter().filter(|row| row.is_unknown);
    if let Some(first) = unknown.next() {
        let text = format!(
            "the lag of group {} leaves out {} without a leader, such as {}; see `jangbu cluster health`",
            group.id,
            output::counted(1 + unknown.count(), "partition"),
            first.at
        );
        incomplete::report(&output::visible(&text), json);
    }
    let lag = rows.iter().filter_map(|row| row.lag).map(|lag| lag.max(0)).sum();
    let link = links::group_link(client, &group.id).await;
    let show = if json { show_json } else { show_text };
    show(group, &rows, lag, link.as_deref())
}

async fn rows<'a>(
    client: &Client,
    group: &'a GroupDescription,
    mut delays: BTreeMap<TopicPartition, Delay>,
) -> anyhow::Result<Vec<Row<'a>>> {
    let offsets = Offsets::of(client, group).await?;
    let readers = readers(group);
    let topics = client.list_topics().await?;
    let counts: BTreeMap<&str, usize> =
        topics.iter().map(|topic| (topic.name.as_str(), topic.partitions.len())).collect();
    let count = |topic: &str| counts.get(topic).copied().unwrap_or(0);
    let all = Vec::from_iter(offsets.partitions(group, count));
    let starts = client.offsets(&all, Position::Earliest).await?;
    let (ends, gaps) = client.ends_with_gaps(&all, Isolation::Uncommitted).await?;
    // Second, so that it is below the end only because of an open transaction.
    let stables = client.stable_offsets(&all).await?;
    let log =
        |at: &TopicPartition| starts.get(at).zip(ends.get(at)).map(|(start, end)| *start..*end);
    let row = |at: TopicPartition| Row {
        is_unknown: log(&at).is_none() && count(&at.topic) > 0,
        stable: stables.get(&at).zip(ends.get(&at)).map(|(stable, end)| *stable.min(end)),
        committed: offsets.committed.get(&at).copied(),
        lag: offsets.lag(group, &at, log(&at), gaps.of(&at)),
        delay: delays.remove(&at).unwrap_or_default(),
        end: ends.get(&at).copied(),
        members: readers.get(&at).cloned().unwrap_or_default(),
        parked: offsets.parked.get(&at).copied(),
        at,
    };
    Ok(all.into_iter().map(row).collect())
}

fn parked(rows: &[Row<'_>]) -> u64 {
    rows.iter().filter_map(|row| row.parked).fold(0, u64::saturating_add)
}

fn worst(rows: &[Row<'_>]) -> Delay {
    Delay::worst(
        rows.iter().filter(|row| row.lag.is_some() || row.is_unknown).map(|row| row.delay.clone()),
    )
}

fn show_json(
    group: &GroupDescription,
    rows: &[Row<'_>],
    lag: i64,
    link: Option<&str>,
) -> anyhow::Result<()> {
    let members: Vec<Value> = group
        .members
        .iter()
        .map(|member| {
            json!({
                "member": member.id,
                "instance": member.instance,
                "client": member.client_id,
                "host": member.host,
                "partitions": member.assigned.len(),
            })
        })
        .collect();
    let partitions: Vec<Value> = rows
        .iter()
        .map(|row| {
            json!({
                "topic": &*row.at.topic,
                "partition": row.at.partition,
                "committed": row.committed,
                "end": row.end,
                "last_stable": row.stable,
                "lag": row.lag,
                "lag_seconds": row.delay.lag_seconds,
                "commit_age_seconds": row.delay.commit_age_seconds,
                "findings": row.delay.findings,
                "parked": row.parked,
                "member": row.members.last().map(|member| &member.id),
                "members": Vec::from_iter(row.members.iter().map(|member| &member.id)),
            })
        })
        .collect();
    let worst = worst(rows);
    output::json_line(&json!({
        "group": group.id,
        "type": group.kind,
        "state": group.state,
        "assignor": group.assignor,
        "epoch": group.epoch,
        "coordinator": group.coordinator.0,
        "link": link,
        "lag": lag,
        "lag_seconds": worst.lag_seconds,
        "commit_age_seconds": worst.commit_age_seconds,
        "findings": worst.findings,
        "parked": group.is_share().then(|| parked(rows)),
        "members": members,
        "partitions": partitions,
    }))?;
    Ok(())
}

fn show_text(
    group: &GroupDescription,
    rows: &[Row<'_>],
    lag: i64,
    link: Option<&str>,
) -> anyhow::Result<()> {
    let (lag, worst) = (output::grouped(u64::try_from(lag).unwrap_or(0)), worst(rows));
    let behind = match worst.lag_seconds.filter(|seconds| *seconds > 0.0) {
        Some(seconds) => format!(", {} behind", duration(Some(seconds))),
        None => String::new(),
    };
    let assignor = match &*group.assignor {
        "" => String::new(),
        assignor => format!(", {assignor}"),
    };
    output::line(&format!(
        "{}: {} ({}{assignor}), {}, coordinator {}, lag {lag}{behind}",
        output::visible(&group.id),
        group.state,
        group.kind,
        output::plural(group.members.len(), "member"),
        group.coordinator.0
    ))?;
    if let Some(link) = link.map(output::visible) {
        output::line(&format!(
            "mirrored by link {link}, and read-only until a promotion or failover"
        ))?;
    }
    if !rows.is_empty() {
        let (position, own) = match group.is_share() {
            true => ("START", &["MEMBERS", "PARKED"][..]),
            false => ("COMMITTED", &["COMMIT-AGE", "MEMBER", "HOST"][..]),
        };
        let common = ["TOPIC", "PARTITION", position, "END", "LAG", "LAG-TIME"];
        let table: Vec<_> = rows.iter().map(|row| cells(row, group.is_share())).collect();
        output::table(&[&common, own, &["STATUS"]].concat(), &table)?;
    }
    delay::explain(&worst)?;
    // Also where the group has yet to reach the transaction, and against Kafka.
    for row in rows.iter().filter(|row| row.delay.count(LagCause::OpenTransaction) == 0) {
        if let Some(stable) = row.stable.filter(|stable| Some(*stable) < row.end) {
            let place = output::visible(&row.at.to_string());
            output::line(&format!(
                "{place}: an open transaction holds read-committed consumers at offset {stable}"
            ))?;
        }
    }
    if let count @ 1.. = parked(rows) {
        let records = output::plural(output::grouped(count), "parked record");
        let id = output::visible(&group.id);
        output::line(&format!("{records}; `jangbu group redrive {id}` delivers them again"))?;
    }
    show_members(group)
}

fn cells(row: &Row<'_>, is_share: bool) -> Vec<String> {
    let number = |number: Option<i64>| number.map_or("-".into(), |number| number.to_string());
    let mut cells = vec![
        row.at.topic.to_string(),
        row.at.partition.to_string(),
        number(row.committed),
        number(row.end),
        number(row.lag),
        duration(row.delay.lag_seconds),
    ];
    if is_share {
        cells.push(row.members.len().to_string());
        cells.push(row.parked.unwrap_or(0).to_string());
    } else {
        cells.push(duration(row.delay.commit_age_seconds));
        cells.push(cell(row.members.last().map(|member| &*member.id)));
        cells.push(cell(row.members.last().map(|member| &*member.host)));
    }
    cells.push(delay::status(&row.delay));
    cells
}

/// The members that the table of partitions does not name.
fn show_members(group: &GroupDescription) -> anyhow::Result<()> {
    if group.is_share() && !group.members.is_empty() {
        let row = |it: &GroupMember| {
            vec![
                it.id.clone(),
                cell(Some(&it.client_id)),
                it.host.clone(),
                it.assigned.len().to_string(),
            ]
        };
        let rows: Vec<_> = group.members.iter().map(row).collect();
        return Ok(output::table(&["MEMBER", "CLIENT", "HOST", "PARTITIONS"], &rows)?);
    }
    for member in group.members.iter().filter(|member| member.assigned.is_empty()) {
        let member_id = output::visible(&member.id);
        output::line(&format!("no partitions assigned: {member_id} on {}", member.host))?;
    }
    Ok(())
}

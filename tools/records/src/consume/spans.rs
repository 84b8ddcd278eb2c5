//! The offsets between which `jangbu consume` reads each partition.
//!
//! Invariant: a read that stops before an open transaction says so.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use jangbu_cli::{ConsumeArgs, IsolationLevel, Start};
use jangbu_client::{Client, Gaps, Position, Topic};
use jangbu_terminal::{incomplete, output};

use super::last;

/// How long a bounded read waits for the transactions that are open at its start. That covers the markers of one that has
/// just committed, and the commit interval of a stream processor.
const TRANSACTION_WAIT: Duration = Duration::from_secs(1);
const TRANSACTION_PAUSE: Duration = Duration::from_millis(50);

/// The offsets that are to be read, by partition.
pub(super) type Spans = BTreeMap<i32, Range<i64>>;

/// The gaps of each selected partition.
pub(super) type AllGaps = BTreeMap<i32, Gaps>;

/// Each selected partition, from where the flags say to its end.
pub(super) async fn spans(
    client: &Client,
    args: &ConsumeArgs,
    topic: &Topic,
    json: bool,
) -> anyhow::Result<(Spans, AllGaps)> {
    let (mut spans, (ends, gaps)) = (Spans::new(), ends(client, args, topic, json).await?);
    for (partition, end) in ends {
        let find = |at| client.offset(&args.topic, partition, at);
        let start = match args.start() {
            Some(Start::Offset(offset)) => offset,
            Some(Start::Time(time)) => find(Position::Timestamp(time.0)).await?,
            Some(Start::Beginning | Start::Last(_)) => find(Position::Earliest).await?,
            // An export that is resumed again and again has every record.
            None if args.resume => find(Position::Earliest).await?,
            Some(Start::End) | None => end,
        };
        spans.insert(partition, start..end);
    }
    if let Some(Start::Last(count)) = args.start() {
        last::narrow(client, args, count, &mut spans, &gaps).await?;
    }
    Ok((spans, gaps))
}

/// Where each selected partition ends now, for the command's isolation level and end offset, and its gaps.
pub(super) async fn ends(
    client: &Client,
    args: &ConsumeArgs,
    topic: &Topic,
    json: bool,
) -> anyhow::Result<(BTreeMap<i32, i64>, AllGaps)> {
    let all = topic.partitions.iter().map(|partition| partition.number);
    let partitions: Vec<i32> =
        if args.partitions.is_empty() { all.collect() } else { args.partitions.clone() };
    let (mut ends, mut gaps) = (BTreeMap::new(), AllGaps::new());
    for partition in partitions {
        let (end, found) = client.end_with_gaps(&args.topic, partition).await?;
        ends.insert(partition, end);
        gaps.insert(partition, found);
    }
    check_offset(args, &ends)?;
    if let Some(limit) = args.end_offset() {
        ends.values_mut().for_each(|end| *end = limit.min(*end));
    }
    if args.isolation == IsolationLevel::ReadUncommitted {
        return Ok((ends, gaps));
    }
    let deadline = Instant::now() + if args.follow { Duration::ZERO } else { TRANSACTION_WAIT };
    let mut held = Vec::new();
    for (&partition, end) in &mut ends {
        let mut stable = client.stable_offset(&args.topic, partition).await?;
        while stable < *end && Instant::now() < deadline {
            tokio::time::sleep(TRANSACTION_PAUSE).await;
            stable = client.stable_offset(&args.topic, partition).await?;
        }
        if stable < *end {
            held.push(format!("{stable} in partition {partition}"));
            *end = stable;
        }
    }
    if !args.follow {
        report_held(args, &held, json);
    }
    Ok((ends, gaps))
}

/// Refuses an `--offset` that no selected partition has reached. One offset for all partitions is usually beyond some.
fn check_offset(args: &ConsumeArgs, ends: &BTreeMap<i32, i64>) -> anyhow::Result<()> {
    if let Some(Start::Offset(offset)) = args.start()
        && let Some((partition, end)) = ends.iter().max_by_key(|(_, end)| **end)
    {
        anyhow::ensure!(
            offset <= *end,
            "offset {offset} is out of range for {}-{partition}, which ends at {end}; give a lower --offset, or --last N",
            args.topic
        );
    }
    Ok(())
}

/// Names the first offset at which an open transaction ends the read. A single export then lacks records for good, whereas
/// a group or a resumed export gets them in its next run.
fn report_held(args: &ConsumeArgs, held: &[String], json: bool) {
    let Some(first) = held.first() else { return };
    let others = match held.len() - 1 {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let text = format!(
        "stopping before open transactions, at offset {first}{others}; see `jangbu txn list --topic {}`",
        args.topic
    );
    if args.to.is_some() && !args.resume && args.count.is_none() {
        let remedy = if args.filter.is_none() { "run it with --resume" } else { "repeat it" };
        let text =
            format!("{text}. The export lacks the later records; {remedy} once they have ended");
        incomplete::report(&text, json);
    } else {
        output::labelled("note", &text, json);
    }
}

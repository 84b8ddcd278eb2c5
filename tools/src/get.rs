//! `jangbu get`: prints the value of a key, its history, or all keys with the same beginning.

mod spread;

use std::io::{self, BufWriter, IsTerminal, Write};

use jangbu_client::{Client, KeyAnswer, KeyQuery, KeySearch, Received};

use crate::cli::GetArgs;
use crate::consume::print::to_json;
use crate::output;
use crate::topic::connect;
use spread::Spread;

/// Keys that are asked for at once.
const PAGE: u32 = 500;

/// Why nothing is printed: the key is not there.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Missing {
    #[error("key {key} not found in {topic}-{partition} up to offset {high_watermark}")]
    Key { key: String, topic: String, partition: i32, high_watermark: i64 },
    #[error("key {key} not found in any of the {count} partitions of {topic}")]
    Everywhere { key: String, topic: String, count: usize },
    #[error("key {key} was deleted by the tombstone at offset {offset} of {topic}-{partition}")]
    Deleted { key: String, topic: String, partition: i32, offset: i64 },
    #[error("no key in {topic} starts with {prefix}")]
    Prefix { prefix: String, topic: String },
}

/// Asks, and prints what was found.
pub(crate) async fn run(args: &GetArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    if args.prefix {
        return list(&client, args, json).await;
    }
    let mut query = described(args, KeyQuery::key(args.key.clone()));
    if let Some(partition) = args.partition {
        query = query.partition(partition);
    }
    if let Some(partitioner) = args.partitioner {
        query = query.partitioner(partitioner);
    }
    if let Some(count) = args.history {
        query = query.limit(count);
    }
    let search = client.search(&args.topic, &query).await?;
    let answer = &search.answer;
    if answer.records.is_empty() {
        return Err(missing(args, &search).into());
    }
    warn(search.warning(), json);
    let mut out = BufWriter::new(io::stdout().lock());
    if args.history.is_some() {
        for found in &answer.records {
            history_line(&mut out, found, json)?;
        }
    } else {
        value(&mut out, args, &answer.records[0], json)?;
    }
    Ok(out.flush()?)
}

/// What the arguments say about any query.
fn described(args: &GetArgs, mut query: KeyQuery) -> KeyQuery {
    if let Some(offset) = args.at_offset {
        query = query.at_offset(offset);
    }
    if let Some(time) = args.at_time {
        query = query.at_time(time.0);
    }
    if args.stale_ok { query.stale_ok() } else { query }
}

fn missing(args: &GetArgs, search: &KeySearch) -> Missing {
    let (key, topic) = (output::visible(&args.key), args.topic.clone());
    let KeyAnswer { partition, high_watermark, .. } = search.answer;
    match search.searched {
        1 => Missing::Key { key, topic, partition, high_watermark },
        count => Missing::Everywhere { key, topic, count },
    }
}

/// Prints a warning on standard error, so that standard output holds only what was asked for.
fn warn(warning: Option<String>, json: bool) {
    match warning {
        Some(text) if json => output::note(&serde_json::json!({ "warning": text }).to_string()),
        Some(text) => output::note(&format!("warning: {text}")),
        None => {}
    }
}

/// Prints the value as it is, or the whole record in JSON.
fn value(out: &mut impl Write, args: &GetArgs, found: &Received, json: bool) -> anyhow::Result<()> {
    let Some(value) = &found.record.value else {
        let Received { partition, offset, .. } = *found;
        let (key, topic) = (output::visible(&args.key), args.topic.clone());
        return Err(Missing::Deleted { key, topic, partition, offset }.into());
    };
    if json {
        writeln!(out, "{}", to_json(found))?;
        return Ok(());
    }
    out.write_all(value)?;
    if io::stdout().is_terminal() {
        out.write_all(b"\n")?;
    }
    Ok(())
}

fn history_line(out: &mut impl Write, found: &Received, json: bool) -> io::Result<()> {
    if json {
        return writeln!(out, "{}", to_json(found));
    }
    write!(out, "{}\t{}\t", found.offset, found.record.timestamp_ms.unwrap_or(-1))?;
    out.write_all(found.record.value.as_deref().unwrap_or(b"(deleted)"))?;
    out.write_all(b"\n")
}

/// Prints the keys of one partition after the other.
async fn list(client: &Client, args: &GetArgs, json: bool) -> anyhow::Result<()> {
    let partitions = match args.partition {
        Some(partition) => vec![partition],
        None => {
            let topic = client.topic(&args.topic).await?;
            topic.partitions.iter().map(|partition| partition.number).collect()
        }
    };
    let mut out = BufWriter::new(io::stdout().lock());
    let (mut left, mut printed) = (args.count.unwrap_or(u64::MAX), 0_u64);
    let mut spread = (partitions.len() > 1).then(Spread::default);
    for partition in partitions {
        let mut after = None;
        while left > 0 {
            let count = u32::try_from(left).unwrap_or(PAGE).min(PAGE);
            let query = KeyQuery::prefix(args.key.clone()).partition(partition).limit(count);
            let mut query =
                described(args, if spread.is_some() { query.tombstones() } else { query });
            if let Some(key) = after.take() {
                query = query.after(key);
            }
            let page = client.look_up(&args.topic, &query).await?;
            for found in &page.records {
                if let Some(spread) = &mut spread {
                    spread.note(found);
                }
                if found.record.value.is_some() {
                    key_line(&mut out, found, json)?;
                    (left, printed) = (left.saturating_sub(1), printed.saturating_add(1));
                }
            }
            after = page.next;
            if after.is_none() {
                break;
            }
        }
    }
    out.flush()?;
    warn(spread.and_then(|spread| spread.warning()), json);
    if printed == 0 {
        let (prefix, topic) = (output::visible(&args.key), args.topic.clone());
        return Err(Missing::Prefix { prefix, topic }.into());
    }
    Ok(())
}

fn key_line(out: &mut impl Write, found: &Received, json: bool) -> io::Result<()> {
    if json {
        return writeln!(out, "{}", to_json(found));
    }
    out.write_all(found.record.key.as_deref().unwrap_or_default())?;
    out.write_all(b"\t")?;
    out.write_all(found.record.value.as_deref().unwrap_or_default())?;
    out.write_all(b"\n")
}

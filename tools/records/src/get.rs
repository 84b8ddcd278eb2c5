//! `jangbu get`: prints the value of a key, its history, or all keys with the same beginning.

mod encoded;
mod spread;

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use jangbu_cli::GetArgs;
use jangbu_client::{Client, KeyAnswer, KeyQuery, KeySearch, Received};
use jangbu_connection::connect_with;
use jangbu_formats::write::decoded::Decoded;
use jangbu_formats::write::json::write_json;
use jangbu_formats::write::terminal;
use jangbu_terminal::explain::NotFound;
use jangbu_terminal::{incomplete, output};

use crate::consume::decode::Decoder;
use spread::Spread;

/// Keys that are asked for at once.
const PAGE: u32 = 500;
const ONE_PARTITION: &str = "; omit --partitioner to also find keys written by another partitioner \
    or before partitions were added";

/// Why nothing is printed: the key is not there.
#[derive(Debug, thiserror::Error)]
enum Missing {
    #[error("key {key} not found in {topic}-{partition} up to offset {high_watermark}{hint}")]
    Key { key: String, topic: String, partition: i32, high_watermark: i64, hint: &'static str },
    #[error("key {key} not found in any of the {count} partitions of {topic}")]
    Everywhere { key: String, topic: String, count: usize },
    #[error("key {key} was deleted by the tombstone at offset {offset} of {topic}-{partition}")]
    Deleted { key: String, topic: String, partition: i32, offset: i64 },
    #[error("no key in {topic} starts with {prefix}")]
    Prefix { prefix: String, topic: String },
}

impl From<Missing> for NotFound {
    fn from(missing: Missing) -> Self {
        Self(missing.to_string())
    }
}

/// Asks, and prints what was found.
pub fn run(args: &GetArgs, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(args, json))
}

async fn execute(args: &GetArgs, json: bool) -> anyhow::Result<()> {
    let timeout = Duration::from_millis(args.timeout);
    let client =
        connect_with(&args.brokers, &|config| config.with_request_timeout(timeout)).await?;
    let mut decoder =
        Decoder::new(args.decode.then_some(&args.registry), &args.brokers, json).await?;
    if args.prefix {
        list(&client, args, &mut decoder, json).await?;
    } else {
        look_up(&client, args, &mut decoder, json).await?;
    }
    decoder.finish()
}

/// The query for the records of one key.
fn key_query(args: &GetArgs, key: Bytes) -> KeyQuery {
    let mut query = described(args, KeyQuery::key(key));
    if let Some(partition) = args.partition {
        query = query.partition(partition);
    }
    if let Some(partitioner) = args.partitioner {
        query = query.partitioner(partitioner);
    }
    if let Some(count) = args.history {
        query = query.limit(count);
    }
    query
}

/// Prints the value or the history of a key.
async fn look_up(
    client: &Client,
    args: &GetArgs,
    decoder: &mut Decoder,
    json: bool,
) -> anyhow::Result<()> {
    let mut search = match &args.key_schema.key_schema {
        Some(subject) => encoded::search(client, args, subject, |key| key_query(args, key)).await?,
        None => client.search(&args.topic, &key_query(args, args.key.clone().into())).await?,
    };
    forget_tombstones(client, args, &mut search).await;
    let answer = &search.answer;
    if answer.records.is_empty() {
        return Err(NotFound::from(missing(args, &search)).into());
    }
    match search.warning() {
        Some(text) if search.unavailable.is_empty() => output::warning(&text, json),
        // A newer record may be in a partition that was not searched.
        Some(text) => incomplete::report(&text, json),
        None => {}
    }
    let mut out = terminal::stdout();
    if args.history.is_some() {
        for found in &answer.records {
            history_line(&mut out, found, &decoder.decode(found).await?, json)?;
        }
    } else {
        let found = &answer.records[0];
        value(&mut out, args, found, &decoder.decode(found).await?, json)?;
    }
    Ok(out.flush()?)
}

/// If the key is deleted, keeps only the other partitions that may have a value: tombstones agree in any order.
async fn forget_tombstones(client: &Client, args: &GetArgs, search: &mut KeySearch) {
    let is_deleted =
        |records: &[Received]| records.first().is_some_and(|it| it.record.value.is_none());
    if args.history.is_some() || !is_deleted(&search.answer.records) {
        return;
    }
    let key = search.answer.records[0].record.key.clone().unwrap_or_default();
    for partition in std::mem::take(&mut search.other_partitions) {
        let query = key_query(args, key.clone()).partition(partition);
        let found = client.search(&args.topic, &query).await;
        if !found.is_ok_and(|found| is_deleted(&found.answer.records)) {
            search.other_partitions.push(partition);
        }
    }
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
    let hint = if args.partitioner.is_some() { ONE_PARTITION } else { "" };
    match search.searched {
        1 => Missing::Key { key, topic, partition, high_watermark, hint },
        count => Missing::Everywhere { key, topic, count },
    }
}

/// Prints the value as it is, or the whole record in JSON.
fn value(
    out: &mut impl Write,
    args: &GetArgs,
    found: &Received,
    decoded: &Decoded,
    json: bool,
) -> anyhow::Result<()> {
    let shown = decoded.apply(found);
    let Some(value) = &shown.record.value else {
        let Received { partition, offset, .. } = *found;
        let (key, topic) = (output::visible(&args.key), args.topic.clone());
        return Err(NotFound::from(Missing::Deleted { key, topic, partition, offset }).into());
    };
    if json {
        return Ok(json_line(out, found, decoded)?);
    }
    out.write_all(value)?;
    if decoded.value.is_some() || io::stdout().is_terminal() {
        out.write_all(b"\n")?;
    }
    Ok(())
}

fn json_line(out: &mut impl Write, found: &Received, decoded: &Decoded) -> io::Result<()> {
    write_json(out, found, decoded)?;
    out.write_all(b"\n")
}

fn history_line(
    out: &mut impl Write,
    found: &Received,
    decoded: &Decoded,
    json: bool,
) -> io::Result<()> {
    if json {
        return json_line(out, found, decoded);
    }
    let found = decoded.apply(found);
    write!(out, "{}\t{}\t", found.offset, found.record.timestamp_ms.unwrap_or(-1))?;
    out.write_all(found.record.value.as_deref().unwrap_or(b"(deleted)"))?;
    out.write_all(b"\n")
}

/// Prints the keys of one partition after the other.
async fn list(
    client: &Client,
    args: &GetArgs,
    decoder: &mut Decoder,
    json: bool,
) -> anyhow::Result<()> {
    let partitions = match args.partition {
        Some(partition) => vec![partition],
        None => {
            let topic = client.topic(&args.topic).await?;
            topic.partitions.iter().map(|partition| partition.number).collect()
        }
    };
    let mut out = terminal::stdout();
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
                    key_line(&mut out, found, &decoder.decode(found).await?, json)?;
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
    if let Some(text) = spread.and_then(|spread| spread.warning()) {
        output::warning(&text, json);
    }
    if printed == 0 {
        let (prefix, topic) = (output::visible(&args.key), args.topic.clone());
        return Err(NotFound::from(Missing::Prefix { prefix, topic }).into());
    }
    Ok(())
}

fn key_line(
    out: &mut impl Write,
    found: &Received,
    decoded: &Decoded,
    json: bool,
) -> io::Result<()> {
    if json {
        return json_line(out, found, decoded);
    }
    let found = decoded.apply(found);
    out.write_all(found.record.key.as_deref().unwrap_or_default())?;
    out.write_all(b"\t")?;
    out.write_all(found.record.value.as_deref().unwrap_or_default())?;
    out.write_all(b"\n")
}

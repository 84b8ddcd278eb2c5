//! `jangbu consume --group`: prints as a member of a group.
//!
//! Invariants:
//! - What is committed has been written to standard output before.
//! - Without `--count`, the reader of a pipe has also taken it. `head` reads ahead and drops the rest, so the last record
//!   is written alone into the empty pipe: a reader that takes it has wanted all the others.

use std::io;
use std::time::{Duration, Instant};

use anyhow::Context;
use jangbu_cli::{ConsumeArgs, MemberProtocol};
use jangbu_client::{
    Client, Consumer, ConsumerConfig, Error, GroupConfig, GroupProtocol, OffsetReset, Received,
    TopicPartition,
};
use jangbu_formats::write::decoded::Decoded;
use jangbu_terminal::{output, stop};

use super::decode::Decoder;
use super::print::Printer;
use super::{Spans, pipe, report_deleted, spans};

/// How long nothing may come before what was printed is committed, and the end is looked for.
const QUIET: Duration = Duration::from_millis(200);
/// So many quiet times in a row without any partition are told: 5 s, within which most groups have rebalanced.
const WITHOUT: u32 = 25;
/// What is printed is seen at once, but no more often than this while records pour in.
const SEEN: Duration = Duration::from_millis(20);
/// Time between commits while records pour in.
const COMMIT: Duration = Duration::from_secs(5);
/// How long stopping waits for the reader of a pipe. If it is slower, the records since the last commit are read again.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Prints until the end of what the group has not read, the count, or until it is asked to stop.
pub(super) async fn run(
    client: &Client,
    args: &ConsumeArgs,
    group: &str,
    printer: Printer,
    decoder: Decoder,
    json: bool,
) -> anyhow::Result<()> {
    let topic = client.topic(&args.topic).await?;
    // Joining reports any error.
    let is_share = client.describe_group(group).await.is_ok_and(|found| found.is_share());
    anyhow::ensure!(!is_share, "group {group} is a share group; add --share");
    if args.from_beginning && !args.quiet {
        note_committed(client, group, &args.topic, json).await;
    }
    let ahead = if args.follow { Spans::new() } else { spans(client, args, &topic, json).await?.0 };
    // From the end, a group would commit past its end offset.
    let reset = if args.from_beginning || args.end_offset().is_some() {
        OffsetReset::Earliest
    } else {
        OffsetReset::Auto
    };
    let protocol = match args.group_protocol {
        MemberProtocol::Classic => GroupProtocol::Classic,
        MemberProtocol::Consumer => GroupProtocol::Consumer,
    };
    let mut consumer = client.consumer(ConsumerConfig {
        group: Some(GroupConfig { protocol, auto_commit: None, ..GroupConfig::new(group) }),
        offset_reset: reset,
        isolation: args.isolation.into(),
        ..ConsumerConfig::default()
    });
    consumer.subscribe([&args.topic])?;
    let printer =
        Paced { printer, awaits_reader: args.count.is_none() && pipe::is_output(), last: None };
    let mut out = Out { printer, decoder, pending: None, json };
    let (read, patience) = tokio::select! {
        read = read(&mut consumer, args, &ahead, &mut out) => (read, Duration::MAX),
        () = stop::asked() => (Ok(()), STOP_TIMEOUT),
    };
    report_skipped(&mut consumer, json);
    if let Some((partition, offset)) = out.pending {
        consumer.seek(&args.topic, partition, offset);
    }
    let committed = match &read {
        Err(error) if error.is::<io::Error>() => Ok(()),
        _ => commit_delivered(&mut consumer, &mut out.printer, patience).await,
    };
    consumer.close().await?;
    let error = read.as_ref().err().and_then(|error| error.downcast_ref::<Error>());
    if matches!(error, Some(Error::OffsetOutOfRange { .. })) {
        return read.context(format!(
            "group {group} is beyond the end of the log; choose its position with `jangbu group reset`"
        ));
    }
    read?;
    committed?;
    out.decoder.finish()
}

/// Commits once the output is delivered, and nothing if that takes longer than `patience`.
async fn commit_delivered(
    consumer: &mut Consumer,
    printer: &mut Paced,
    patience: Duration,
) -> anyhow::Result<()> {
    if let Ok(delivered) = tokio::time::timeout(patience, printer.deliver()).await {
        delivered?;
        consumer.commit().await?;
    }
    Ok(())
}

/// Reports the records that were deleted before the group read them. It precedes every commit, after which they are unknown.
fn report_skipped(consumer: &mut Consumer, json: bool) {
    for (place, offsets) in consumer.take_skipped() {
        report_deleted(place.partition, &offsets, json);
    }
}

/// Says so if `--from-beginning` will not start at the beginning.
async fn note_committed(client: &Client, group: &str, topic: &str, json: bool) {
    let committed = client.committed(group).await.unwrap_or_default();
    if committed.iter().any(|(at, committed)| &*at.topic == topic && committed.offset > 0) {
        let note = format!(
            "group {group} continues from its committed offsets; --from-beginning applies only where it has none. To \
             read again, run `jangbu group reset {group} --topic {topic} --to-earliest`"
        );
        output::labelled("note", &output::visible(&note), json);
    }
}

/// A printer that can tell when its reader has the records.
struct Paced {
    printer: Printer,
    awaits_reader: bool,
    /// With `awaits_reader`, the latest record, which is held back until the next one or a flush.
    last: Option<(Received, Decoded)>,
}

impl Paced {
    fn print(&mut self, received: Received, decoded: Decoded) -> io::Result<()> {
        let record = (received, decoded);
        let due = if self.awaits_reader { self.last.replace(record) } else { Some(record) };
        due.map_or(Ok(()), |(received, decoded)| self.printer.print(&received, &decoded))
    }

    /// Cancellation-safe.
    async fn flush(&mut self) -> io::Result<()> {
        if self.last.is_some() {
            self.printer.flush()?;
            pipe::emptied(&io::stdout()).await?;
        }
        if let Some((received, decoded)) = self.last.take() {
            self.printer.print(&received, &decoded)?;
        }
        self.printer.flush()
    }

    /// Returns when all records may be committed.
    async fn deliver(&mut self) -> io::Result<()> {
        self.flush().await?;
        if self.awaits_reader { pipe::emptied(&io::stdout()).await } else { Ok(()) }
    }
}

/// Where records go.
struct Out {
    printer: Paced,
    decoder: Decoder,
    /// The partition and offset of a record that is received but not printed, while its schema is loaded.
    pending: Option<(i32, i64)>,
    json: bool,
}

async fn read(
    consumer: &mut Consumer,
    args: &ConsumeArgs,
    ahead: &Spans,
    out: &mut Out,
) -> anyhow::Result<()> {
    let Out { printer, decoder, pending, json } = out;
    let (mut printed, mut last_flush, mut last_commit) = (0, Instant::now(), Instant::now());
    let mut without = 0;
    while args.count.is_none_or(|count| printed < count) {
        match tokio::time::timeout(QUIET, consumer.next_record()).await {
            // The partition ended in a marker or an aborted record, and this one came later.
            Ok(Ok(late)) if !args.follow && late.offset >= end(ahead, late.partition) => {
                consumer.seek(&args.topic, late.partition, late.offset);
                consumer.pause(&args.topic, late.partition);
                continue;
            }
            Ok(received) => {
                let received = received?;
                let (partition, offset) = (received.partition, received.offset);
                *pending = Some((partition, offset));
                let decoded = decoder.decode(&received).await?;
                *pending = None;
                printer.print(received, decoded)?;
                printed += 1;
                if !args.follow && offset + 1 >= end(ahead, partition) {
                    // What came later is left to the next run.
                    consumer.pause(&args.topic, partition);
                    if is_done(consumer, ahead) {
                        return Ok(());
                    }
                }
                if last_flush.elapsed() >= SEEN {
                    printer.flush().await?;
                    last_flush = Instant::now();
                }
                if last_commit.elapsed() < COMMIT {
                    continue;
                }
            }
            Err(_) if !args.follow && is_done(consumer, ahead) => return Ok(()),
            Err(_) if consumer.assignment().is_empty() => {
                without += 1;
                if without == WITHOUT {
                    output::note(
                        "waiting for a partition assignment; run `jangbu group describe` to see the current assignments",
                    );
                }
            }
            Err(_) => without = 0,
        }
        report_skipped(consumer, *json);
        commit_delivered(consumer, printer, Duration::MAX).await?;
        last_commit = Instant::now();
    }
    Ok(())
}

/// Where a partition ended when the command began; one that was added later had no records then.
fn end(ahead: &Spans, partition: i32) -> i64 {
    ahead.get(&partition).map_or(0, |span| span.end)
}

/// Whether the member has partitions and has read all of them to where they ended.
fn is_done(consumer: &Consumer, ahead: &Spans) -> bool {
    let is_read = |TopicPartition { topic, partition }: &TopicPartition| {
        // Before the first response nobody knows whether the offset that was committed is still there.
        consumer.lag(topic, *partition).is_some()
            && consumer.position(topic, *partition).is_some_and(|at| at >= end(ahead, *partition))
    };
    let assigned = consumer.assignment();
    !assigned.is_empty() && assigned.iter().all(is_read)
}

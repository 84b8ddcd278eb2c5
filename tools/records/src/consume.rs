//! `jangbu consume`: reads records to standard output, or to a file.

pub(crate) mod decode;
mod export;
mod group;
mod last;
mod pipe;
mod print;
mod search;
mod share;
mod spans;

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use jangbu_cli::{ConsumeArgs, Start};
use jangbu_client::{Client, Consumer, ConsumerConfig, Error, Position, Received, Topic, links};
use jangbu_connection::connect;
use jangbu_formats::parallel;
use jangbu_formats::write::decoded::Decoded;
use jangbu_terminal::progress::{Progress, Unit};
use jangbu_terminal::{incomplete, output, stop};

use decode::{Decoder, Outcome};
use export::Export;
use print::Printer;
use spans::{Spans, spans};

/// How long one look for new records takes; the loop goes on anyway.
const POLL: Duration = Duration::from_secs(1);
/// The same before the end offsets, which the position can reach over markers and aborted records without a record to return.
const POLL_TO_END: Duration = Duration::from_millis(100);
/// How often a follower looks whether the topic has got more partitions.
const GROWTH: Duration = Duration::from_secs(5);
const NOTHING_AFTER_START: &str = "no records after the start position; add --from-beginning or --last N, or --follow to wait for new records";

/// Where records go.
enum Out {
    Print(Printer),
    File(Box<Export>),
}

impl Out {
    /// A file that is gone on with says where `spans` begin.
    async fn open(
        client: &Client,
        args: &ConsumeArgs,
        topic: &Topic,
        json: bool,
        decoder: &mut Decoder,
        spans: &mut Spans,
    ) -> anyhow::Result<Self> {
        Ok(match &args.to {
            Some(to) => {
                decoder.never_hint();
                let mut export = Export::open(client, args, topic, to, json, spans).await?;
                export.prepare(decoder).await;
                Self::File(Box::new(export))
            }
            None => Self::Print(Printer::new(args, json)),
        })
    }

    async fn write(
        &mut self,
        received: &Received,
        decoded: Decoded,
        decoder: &Decoder,
    ) -> anyhow::Result<()> {
        match self {
            Self::Print(printer) => Ok(printer.print(received, &decoded)?),
            Self::File(export) => export.write(received, decoded, decoder).await,
        }
    }

    /// Whether a record's own timestamp is in the time range, if there is one. A resumed export keeps that of its first run.
    fn wants(&self, args: &ConsumeArgs, received: &Received) -> bool {
        let times = match self {
            Self::Print(_) => args.times(),
            Self::File(export) => export.times(),
        };
        times.is_none_or(|times| times.contains(&received.record.timestamp_ms.unwrap_or(-1)))
    }

    /// Lets others see what was written, where that is cheap or due.
    fn flush(&mut self) -> anyhow::Result<()> {
        match self {
            Self::Print(printer) => Ok(printer.flush()?),
            Self::File(export) => export.keep_when_due(),
        }
    }

    fn finish(&mut self) -> anyhow::Result<()> {
        match self {
            Self::Print(printer) => Ok(printer.flush()?),
            Self::File(export) => export.keep(),
        }
    }
}

/// A run of `consume` so far.
struct Run<'a> {
    args: &'a ConsumeArgs,
    client: Client,
    consumer: Consumer,
    /// Where to stop, by partition. Empty when following.
    ends: BTreeMap<i32, i64>,
    out: Out,
    decoder: Decoder,
    progress: Option<Progress>,
    printed: u64,
    /// The records that were read, including those outside the time range.
    scanned: u64,
    json: bool,
}

/// Reads until the end, the count, or for ever.
pub fn run(args: &ConsumeArgs, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(args, json))
}

/// Waits while a link mirrors `group`. False if the command is asked to stop first.
async fn await_handover(client: &Client, group: &str, json: bool) -> bool {
    let Some(link) = links::group_link(client, group).await else { return true };
    let text =
        format!("group {group} is mirrored by link {link}; waiting for a promotion or failover");
    output::labelled("note", &output::visible(&text), json);
    let waiting = async {
        while links::group_link(client, group).await.is_some() {
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::select! {
        () = waiting => true,
        () = stop::asked() => false,
    }
}

async fn execute(args: &ConsumeArgs, json: bool) -> anyhow::Result<()> {
    args.to.as_deref().map_or(Ok(()), export::check_built)?;
    let client = connect(&args.brokers).await?;
    let mut decoder =
        Decoder::new(args.decode.then_some(&args.registry), &args.brokers, json).await?;
    if let Some(group) = &args.group {
        if !args.follow {
            links::check_group(&client, group).await?;
        } else if !await_handover(&client, group, json).await {
            return Ok(());
        }
        let printer = Printer::new(args, json);
        if args.share {
            return share::run(&client, args, group, printer, decoder, json).await;
        }
        return group::run(&client, args, group, printer, decoder, json).await;
    }
    if let Some(filter) = &args.filter {
        return search::run(&client, args, filter, decoder, json).await;
    }
    let topic = client.topic(&args.topic).await?;
    let (mut spans, gaps) = spans(&client, args, &topic, json).await?;
    let mut out = Out::open(&client, args, &topic, json, &mut decoder, &mut spans).await?;
    let ahead = |(partition, span): (&i32, &Range<i64>)| gaps[partition].records(span.clone());
    let left: u64 = spans.iter().map(ahead).sum();
    if left == 0 && !args.follow {
        out.finish()?;
        note(args, nothing_to_read(args));
        return Ok(());
    }
    let mut consumer = reader(&client, args, ConsumerConfig::default());
    for (partition, span) in &spans {
        if args.follow || ahead((partition, span)) > 0 {
            consumer.assign(&args.topic, *partition, span.start);
        }
    }
    let count = args.count.filter(|_| args.end_time().is_none());
    let total = if args.follow { 0 } else { count.map_or(left, |count| count.min(left)) };
    let ends = spans.into_iter().map(|(partition, span)| (partition, span.end));
    let mut run = Run {
        args,
        client,
        consumer,
        ends: if args.follow { BTreeMap::new() } else { ends.collect() },
        out,
        decoder,
        progress: (!args.quiet && (args.to.is_some() || output_is_file()))
            .then(|| Progress::new(total, Unit::Records)),
        printed: 0,
        scanned: 0,
        json,
    };
    let done = tokio::select! {
        done = run.read() => done,
        // What was written is kept; elsewhere the signal ends the process as it always does.
        () = stop::asked(), if args.to.is_some() => interrupted(args),
    };
    run.out.finish()?;
    if let Some(progress) = &mut run.progress {
        if !args.follow && run.ends.is_empty() {
            // The total counted offsets, which include markers and aborted or compacted records.
            progress.set_total(run.scanned);
        }
        progress.show(run.scanned, run.printed);
        progress.finish();
    }
    if done.is_ok() && run.printed == 0 && args.end_time().is_some() {
        note(args, "no records in the time range");
    }
    done.and(run.decoder.finish())
}

fn nothing_to_read(args: &ConsumeArgs) -> &'static str {
    match args.start() {
        _ if args.resume => "no new records",
        _ if args.end_time().is_some() || args.end_offset().is_some() => "no records in the range",
        Some(Start::Beginning | Start::Last(_)) => "no records to consume",
        _ => NOTHING_AFTER_START,
    }
}

/// A consumer whose polls return all that was fetched, because the end of every partition is checked after each.
fn reader(client: &Client, args: &ConsumeArgs, config: ConsumerConfig) -> Consumer {
    client.consumer(config.with_isolation(args.isolation).with_max_poll_records(usize::MAX))
}

/// The result of an export that a signal has stopped. Only one that follows has no other end.
fn interrupted(args: &ConsumeArgs) -> anyhow::Result<()> {
    let remedy = if args.filter.is_none() { "; --resume continues it" } else { "" };
    anyhow::ensure!(args.follow, "the export was interrupted before its end{remedy}");
    Ok(())
}

/// Prints a note that is no warning, unless `--quiet` is given.
fn note(args: &ConsumeArgs, text: &str) {
    if !args.quiet {
        output::note(text);
    }
}

/// Reports offsets that retention or a trim has deleted before they were read.
fn report_deleted(partition: i32, offsets: &Range<i64>, json: bool) {
    let Range { start, end } = offsets;
    let text = format!(
        "partition {partition}: records from offset {start} up to {end} were deleted before they could be read; \
         continuing at offset {end}"
    );
    incomplete::report(&text, json);
}

impl Run<'_> {
    async fn read(&mut self) -> anyhow::Result<()> {
        let (mut last_flush, mut last_look) = (Instant::now(), Instant::now());
        let poll = if self.args.follow { POLL } else { POLL_TO_END };
        loop {
            let records = match self.consumer.poll(poll).await {
                Ok(records) => records,
                Err(error) => {
                    self.pass_deleted(error).await?;
                    Vec::new()
                }
            };
            for chunk in records.chunks(parallel::ITEMS_MAX) {
                let mut values = self.decoder.values_ahead(chunk).into_iter();
                for received in chunk {
                    if self.is_counted_out() {
                        return Ok(());
                    }
                    self.print(received, values.next().flatten()).await?;
                }
            }
            self.leave_finished();
            let counted_out = self.is_counted_out();
            if counted_out || (!self.args.follow && self.ends.is_empty()) {
                return Ok(());
            }
            // While records pour in, a full buffer is written anyway; at the tail each is shown at once.
            // A file is asked each time whether it is due, so that no more than it says is in memory.
            if self.args.follow || self.args.to.is_some() || last_flush.elapsed() > POLL {
                self.out.flush()?;
                last_flush = Instant::now();
            }
            if self.args.follow && last_look.elapsed() > GROWTH {
                self.take_up_added().await;
                last_look = Instant::now();
            }
            if let Some(progress) = self.progress.as_mut().filter(|progress| progress.is_due()) {
                progress.show(self.scanned, self.printed);
            }
        }
    }

    /// Continues after records that were deleted before they were read, and reports them.
    ///
    /// # Errors
    /// Any other error, and when the command line names an offset that is not there.
    async fn pass_deleted(&mut self, error: Error) -> anyhow::Result<()> {
        let named = self.args.start().filter(|_| !self.args.resume);
        let (partition, next) = match error {
            Error::OffsetOutOfRange { partition, offset, .. }
                if named != Some(Start::Offset(offset)) =>
            {
                (partition, offset)
            }
            _ => return Err(error.into()),
        };
        let topic = &self.args.topic;
        let first = self.consumer.assign_at(topic, partition, Position::Earliest).await?;
        if first <= next {
            return Err(error.into());
        }
        report_deleted(partition, &(next..first), self.json);
        Ok(())
    }

    /// Reads partitions that the topic did not have before, unless only some were asked for.
    async fn take_up_added(&mut self) {
        if !self.args.partitions.is_empty() {
            return;
        }
        // When nobody responds, that is waited out where records are asked for.
        let Ok(topic) = self.client.topic(&self.args.topic).await else { return };
        for partition in topic.partitions.iter().map(|partition| partition.number) {
            if self.consumer.position(&topic.name, partition).is_none() {
                self.consumer.assign(&topic.name, partition, 0);
            }
        }
    }

    fn is_counted_out(&self) -> bool {
        self.args.count.is_some_and(|count| self.printed >= count)
    }

    async fn print(&mut self, received: &Received, value: Option<Outcome>) -> anyhow::Result<()> {
        let end = self.ends.get(&received.partition);
        let is_before_end = self.args.follow || end.is_some_and(|end| received.offset < *end);
        self.scanned += u64::from(is_before_end);
        if is_before_end && self.out.wants(self.args, received) {
            let decoded = self.decoder.decode_rest(received, value).await?;
            self.out.write(received, decoded, &self.decoder).await?;
            self.printed += 1;
        }
        Ok(())
    }

    /// Forgets partitions that have reached their end.
    fn leave_finished(&mut self) {
        let (consumer, topic, out) = (&mut self.consumer, &self.args.topic, &mut self.out);
        self.ends.retain(|partition, end| {
            let is_done = consumer.position(topic, *partition).is_none_or(|at| at >= *end);
            if is_done {
                consumer.unassign(topic, *partition);
                if let Out::File(export) = out {
                    export.advance(*partition, *end);
                }
            }
            !is_done
        });
    }
}

/// Whether standard output is a file, so that progress can be shown without disturbing anything.
fn output_is_file() -> bool {
    fs::metadata("/dev/stdout").is_ok_and(|metadata| metadata.is_file())
}

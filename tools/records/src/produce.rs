//! `jangbu produce`: loads files, standard input or the output of a command into a topic, and reports what the broker acknowledged.
//!
//! ```text
//! jangbu_formats::read (a thread) ──batches──> writer.rs, or dry_run.rs
//! ```
//!
//! Invariants:
//! - Every regular file is opened, and its header checked, before the first record is written.
//! - A row that would expire at once or reach the wrong partition is never sent unasked. Files that are likely to have one are read twice.
//! - The run succeeds only if all input was read and every record was acknowledged, and if they fit into `retention.bytes`.
//! - A transaction never reads a pipe, whose writer may have failed unseen. Nor does its command.

mod destination;
mod dry_run;
mod expiry;
mod limits;
mod overflow;
mod pace;
mod placement;
mod source;
mod summary;
pub(crate) mod transaction;
mod writer;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use futures_util::future::LocalBoxFuture;
use jangbu_cli::ProduceArgs;
use jangbu_client::{BatchDelivery, Client, Error, ProducerConfig, Record};
use jangbu_connection::connect;
use jangbu_formats::read::batches::{self, Batch, Batches};
use jangbu_formats::read::encode::{Encoder, Target};
use jangbu_formats::read::files::{self, Input};
use jangbu_formats::read::input::{Counter, Options, Row};
use jangbu_formats::read::limits::SizeLimit;
use jangbu_formats::read::{Command, Flags, open};
use jangbu_terminal::explain::{BadRow, BadUsage};
use jangbu_terminal::output::{counted, visible};
use jangbu_terminal::progress::{Progress, Unit};

use destination::Destination;
use limits::TopicConfigs;
use overflow::Written;
use pace::Pace;
use placement::Placement;
use source::Source;
use summary::Summary;
use transaction::Transaction;
use writer::Writer;

use crate::resolver;

/// Deliveries that are kept until they are looked at; the producer's buffer bounds the records behind.
const DELIVERIES_MAX: usize = 1 << 12;

/// Ctrl-C also ends the command that is read, which may exit with 0. A transaction waits this long for the signal before it trusts the end of input.
const SIGNAL_WAIT: Duration = Duration::from_millis(100);

const PIPE_REFUSAL: BadUsage = BadUsage(
    "--transactional cannot read a pipe, because the failure of its writer looks like the end of the input; pass a \
     file, or let jangbu run the writer: `jangbu produce TOPIC --transactional -- COMMAND ...`",
);

/// The cluster and the topic of a load whose inputs have passed the first check.
struct Connected {
    client: Client,
    config: ProducerConfig,
    topic: TopicConfigs,
    /// Whether a file may have timestamps.
    has_records: bool,
}

/// Where a record goes, and where it is from.
struct Place {
    partition: Option<i32>,
    line: u64,
}

/// The first row of a delivery. As the context of the first one that has failed, it says where to resume.
#[derive(Debug, thiserror::Error)]
#[error(
    "{}:{line}: the input before this line is written, and some later rows may be",
    visible(input)
)]
struct Start {
    input: Arc<str>,
    line: u64,
}

/// A run of `produce` so far.
struct Run<'a> {
    args: &'a ProduceArgs,
    destination: Destination<'a>,
    /// `None` if a first pass has checked all rows.
    unchecked: Option<Placement<'a>>,
    producer: Writer,
    deliveries: VecDeque<(BatchDelivery, Start)>,
    written: Written,
    progress: Option<Progress>,
    /// None when records go out as fast as they come.
    pace: Option<Pace>,
    limit: SizeLimit,
}

/// Writes all rows. A bad row ends the run, after everything before it is written, or with the transaction aborted.
pub fn run(args: &ProduceArgs, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(async move {
        let mut command = Command::new(&args.command);
        if args.transactional
            && let Some(command) = &mut command
        {
            command.withhold_pipe();
        }
        let done = execute(args, command.as_ref(), json).await;
        if let Some(command) = command {
            command.stop();
        }
        done
    })
}

async fn execute(args: &ProduceArgs, command: Option<&Command>, json: bool) -> anyhow::Result<()> {
    let inputs = match command {
        Some(command) => vec![Input::of_command(command)],
        None => files::inputs(&args.file)?,
    };
    if args.transactional && inputs.iter().any(|input| input.is_pipe) {
        bail!(PIPE_REFUSAL);
    }
    let flags = args.reader_flags();
    let encoder = load_encoder(args, &flags).await?;
    let mut options = Options::new(&args.file, flags, encoder);
    if args.dry_run {
        return dry_run::run(args, inputs, options, json).await;
    }
    let Connected { client, config, topic, has_records } =
        check_and_connect(args, &inputs, &mut options).await?;
    let mut placement = Placement::new(Some(&client), args, &topic).await?;
    let mut destination = Destination::open(&client, args, topic, json).await;
    let total = inputs.iter().map(|input| input.bytes).sum::<Option<u64>>();
    let load = destination.expiry().and_then(|expiry| expiry.counter());
    let is_surveyed =
        total.is_some() && (placement.needs_survey() || has_records && load.is_some());
    if is_surveyed {
        destination.prepare(Source::survey(&inputs, &options, &mut placement, load).await?).await?;
    }
    let writer = if args.transactional {
        let transaction = Transaction::begin(&client, args, &inputs, config, json).await?;
        Writer::Transactional(Box::new(transaction))
    } else {
        Writer::Plain(client.producer(config))
    };
    let started = Instant::now();
    let mut run = Run {
        args,
        destination,
        unchecked: (!is_surveyed).then_some(placement),
        producer: writer,
        deliveries: VecDeque::new(),
        written: Written::default(),
        progress: total.map(|total| Progress::new(total, Unit::Bytes)),
        pace: args.rate.map(|rate| Pace::new(rate, started)),
        limit: options.limit,
    };
    let read = options.counter.clone();
    let loaded = run.load(batches::read(inputs, options)?, &read).await;
    if let Some(progress) = &run.progress {
        progress.finish();
    }
    run.destination.report();
    let (ended, done) = match &mut run.producer {
        Writer::Plain(_) => (None, loaded),
        Writer::Transactional(transaction) => {
            let (outcome, done) = transaction.end(loaded).await;
            (Some((transaction.id.clone(), outcome)), done)
        }
    };
    let summary = Summary {
        topic: &args.topic,
        stats: run.producer.stats(),
        input_bytes: read.get(),
        elapsed: started.elapsed(),
        transaction: ended.as_ref().map(|(id, outcome)| (id.as_str(), *outcome)),
    };
    if let Some(limit) = run.destination.size_limit().filter(|_| done.is_ok()) {
        run.written.check(&client, &args.topic, limit, summary.stats, json).await;
    }
    // An earlier error takes precedence over a closed standard output.
    done.and(summary.print(json))
}

/// A count such as "1 record" or "1,200 records".
fn records(count: u64) -> String {
    counted(usize::try_from(count).unwrap_or(usize::MAX), "record")
}

/// Loads the schemas that the arguments name; `None` if they name none.
async fn load_encoder(args: &ProduceArgs, flags: &Flags) -> anyhow::Result<Option<Encoder>> {
    let (key, value) = (&args.key_schema, &args.schema);
    if key.key_schema.is_none() && value.schema.is_none() {
        return Ok(None);
    }
    let resolver = resolver::connect(&args.registry, &args.brokers).await?;
    let load = async |subject: &Option<String>, version, message: &Option<String>| {
        let Some(subject) = subject else { return anyhow::Ok(None) };
        let resolved = resolver.resolve_subject(subject, version).await?;
        Target::new(resolved, subject, message.clone()).map(Some)
    };
    let key = load(&key.key_schema, key.key_schema_version, &key.key_message).await?;
    let value = load(&value.schema, value.schema_version, &value.message).await?;
    Encoder::new(key, value, flags).map(Some)
}

/// Checks the inputs, connects, and adopts the topic's size limit. Faults of the input are reported even without a broker.
async fn check_and_connect(
    args: &ProduceArgs,
    inputs: &[Input],
    options: &mut Options,
) -> anyhow::Result<Connected> {
    let checked_bytes_max = options.row_bytes_max;
    let (client, checked) = match open::check(inputs, options) {
        Ok(has_records) => (connect(&args.brokers).await?, Ok(has_records)),
        // A row that was too large may be within the topic's own limit.
        Err(error) if error.to_string().contains(&options.too_long()) => {
            let Ok(client) = connect(&args.brokers).await else { return Err(error) };
            (client, Err(error))
        }
        Err(error) => return Err(error),
    };
    let topic = TopicConfigs::fetch(&client, &args.topic).await;
    let largest = topic.message_bytes_max();
    options.set_limit(SizeLimit::new(largest, &options.args));
    let has_records = match checked {
        Err(_) if options.row_bytes_max > checked_bytes_max => open::check(inputs, options)?,
        checked => checked?,
    };
    let mut config = ProducerConfig { compression: args.compression, ..ProducerConfig::default() };
    if let Some(largest) = largest {
        config.record_bytes_max = config.record_bytes_max.max(largest);
        config.batch_bytes_max = config.batch_bytes_max.min(largest);
    }
    Ok(Connected { client, config, topic, has_records })
}

impl Run<'_> {
    /// Sends all rows and waits until they are acknowledged. A transaction stops at the first reason not to commit.
    async fn load(&mut self, batches: Batches, read: &Counter) -> anyhow::Result<()> {
        let Writer::Transactional(transaction) = &self.producer else {
            let sent = self.send_all(batches, read).await;
            let flushed = self.flush().await;
            // A failed delivery precedes any bad row, and the first one says what is written.
            return match sent {
                Err(error) if error.is::<Start>() => Err(error),
                _ if flushed.as_ref().is_err_and(anyhow::Error::is::<Start>) => flushed,
                sent => sent.and(flushed),
            };
        };
        let interruption = transaction.interruption();
        // Only input of known size shows progress.
        let is_stream = self.progress.is_none();
        let loading = async {
            self.send_all(batches, read).await?;
            if is_stream {
                tokio::time::sleep(SIGNAL_WAIT).await;
            }
            self.flush().await
        };
        tokio::select! {
            biased;
            reason = interruption => Err(reason),
            loaded = loading => loaded,
        }
    }

    async fn send_all(&mut self, mut batches: Batches, read: &Counter) -> anyhow::Result<()> {
        while let Some(batch) = batches.recv().await {
            let mut batch = batch?;
            let admitted = self.admit(&mut batch).await?;
            self.send(batch, read).await?;
            admitted?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> anyhow::Result<()> {
        self.producer.flush().await?;
        self.settle(0).await?;
        let failed = self.producer.stats().failed;
        ensure!(failed == 0, "no acknowledgement for {}", records(failed));
        Ok(())
    }

    /// Fails if none of the batch may be sent. The inner error ends the load after what is left of the batch.
    async fn admit(&mut self, batch: &mut Batch) -> anyhow::Result<anyhow::Result<()>> {
        let Some(placement) = &mut self.unchecked else {
            return self.destination.admit(batch).await.map(Ok);
        };
        placement.check(batch).await?;
        self.destination.admit(batch).await?;
        Ok(self.destination.expiry().map_or(Ok(()), |expiry| expiry.cut(batch)))
    }

    async fn send(&mut self, batch: Batch, read: &Counter) -> anyhow::Result<()> {
        self.keep_rate(batch.rows.len()).await;
        let split = |Row { record, partition, line }| (record, Place { partition, line });
        let (records, places): (Vec<_>, Vec<_>) = batch.rows.into_iter().map(split).unzip();
        let (input, mut rest) = (Arc::from(batch.name), &*records);
        for places in places.chunk_by(|a, b| a.partition == b.partition) {
            let (records, others) = rest.split_at(places.len());
            self.send_records(&input, places, records).await?;
            rest = others;
        }
        if let Some(progress) = self.progress.as_mut().filter(|progress| progress.is_due()) {
            progress.show(read.get(), self.producer.stats().records);
        }
        // A refusal is noticed early.
        let keep = if self.producer.stats().failed > 0 { 0 } else { DELIVERIES_MAX };
        self.settle(keep).await
    }

    /// Sends records of an input that go to one partition, or each to that of its key.
    async fn send_records(
        &mut self,
        input: &Arc<str>,
        places: &[Place],
        records: &[Record],
    ) -> anyhow::Result<()> {
        let (topic, partition) = (&self.args.topic, places[0].partition);
        let sending = self.producer.send_batch(topic, partition, records).await;
        if matches!(sending, Ok(_) | Err(Error::UnknownPartition { .. })) {
            self.destination.note_found().await;
        }
        let start = |place: &Place| Start { input: Arc::clone(input), line: place.line };
        match sending {
            Ok(delivery) => self.deliveries.push_back((delivery, start(&places[0]))),
            // None of them was taken: those before the one at fault are sent, and that one is named.
            Err(Error::RecordTooLarge { .. }) => {
                for (place, record) in places.iter().zip(records) {
                    let one = std::slice::from_ref(record);
                    match self.producer.send_batch(topic, partition, one).await {
                        Err(Error::RecordTooLarge { .. }) => {
                            return Err(BadRow::new(input, place.line, self.limit.reason()).into());
                        }
                        sending => self.deliveries.push_back((sending?, start(place))),
                    }
                }
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Awaits the oldest deliveries until only `keep` are left.
    async fn settle(&mut self, keep: usize) -> anyhow::Result<()> {
        while self.deliveries.len() > keep {
            let Some((delivery, start)) = self.deliveries.pop_front() else { break };
            match (delivery.await, &self.producer) {
                (Ok(ranges), _) => self.written.add(&ranges),
                (Err(error), Writer::Plain(_)) => return Err(error).context(start),
                (Err(error), Writer::Transactional(_)) => bail!(error),
            }
        }
        Ok(())
    }

    /// Waits until so many more records may go out.
    async fn keep_rate(&mut self, count: usize) {
        let Some(pace) = &mut self.pace else { return };
        let wait = pace.wait(count, Instant::now());
        if wait > Duration::from_millis(1) {
            tokio::time::sleep(wait).await;
        }
    }
}

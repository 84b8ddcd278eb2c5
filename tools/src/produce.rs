//! `jangbu produce`: writes lines, CSV rows, JSON lines or rows of Parquet, and says what became of them.
//!
//! ```text
//! files.rs ──inputs──> input.rs, csv_rows.rs, json.rs, parquet.rs ──rows──> batches.rs (a thread) ──batches──> the producer
//! ```
//!
//! With a schema, each row passes through `encode.rs` as it is read.

mod batches;
mod csv_rows;
mod encode;
mod files;
mod input;
mod json;
mod pace;
mod parquet;
mod records;
mod summary;
mod transaction;
mod typed_parquet;
mod writer;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::Bytes;
use jangbu_client::{BatchDelivery, Client, ConfigResource, Error, ProducerConfig, Record};
use tokio::sync::mpsc::Receiver;

use batches::Batch;
use encode::Encoder;
pub(crate) use encode::Target;
pub(crate) use input::BadRow;
use input::{Counter, Row, Rows, fits};
use pace::Pace;
pub(crate) use records::from_base64;
use summary::Summary;
use transaction::Transaction;
use writer::Writer;

use crate::cli::ProduceArgs;
use crate::progress::{Progress, Unit};
use crate::topic::connect;

/// Answers that are kept until they are looked at; the producer's buffer bounds the records behind.
const DELIVERIES_MAX: usize = 1 << 12;

/// Ctrl-C also ends the process that feeds a pipe. A transaction waits this long for the signal before it trusts the end of input.
const SIGNAL_WAIT: Duration = Duration::from_millis(100);

/// Where a record goes, and where it is from.
struct Place {
    partition: Option<i32>,
    line: u64,
}

/// A run of `produce` so far.
struct Run<'a> {
    args: &'a ProduceArgs,
    producer: Writer,
    deliveries: VecDeque<BatchDelivery>,
    progress: Option<Progress>,
    /// None when records go out as fast as they come.
    pace: Option<Pace>,
}

/// Writes all rows. A bad row ends the run, after everything before it is written, or with the transaction aborted.
pub(crate) async fn run(args: &ProduceArgs, json: bool) -> anyhow::Result<()> {
    let encoder = Encoder::load(args).await?.map(Arc::new);
    let inputs = match encoder.as_deref().filter(|encoder| encoder.has_value_schema()) {
        Some(encoder) => files::inputs_for_schema(args, encoder.is_xml())?,
        None => files::inputs(&args.file, args.format)?,
    };
    // What is wrong with any file is told before anything is sent.
    for input in &inputs {
        fits(input.format, args.key.as_deref(), args.key_separator.as_deref())?;
        if input.bytes.is_some() {
            Rows::open(input, args, encoder.clone(), &Counter::default())?;
        }
    }
    let total = inputs.iter().map(|input| input.bytes).sum::<Option<u64>>();
    let client = connect(&args.brokers).await?;
    let mut config = ProducerConfig { compression: args.compression, ..ProducerConfig::default() };
    if let Some(largest) = batch_bytes_max(&client, &args.topic).await {
        config.record_bytes_max = config.record_bytes_max.max(largest);
        config.batch_bytes_max = config.batch_bytes_max.min(largest);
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
        producer: writer,
        deliveries: VecDeque::new(),
        progress: total.map(|total| Progress::new(total, Unit::Bytes)),
        pace: args.rate.map(|rate| Pace::new(rate, started)),
    };
    let read = Counter::default();
    let loaded = run.load(batches::read(inputs, args, encoder, &read), &read).await;
    if let Some(progress) = &run.progress {
        progress.finish();
    }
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
    // Nobody may be left to read the summary. What went wrong before is told all the same.
    done.and(summary.print(json))
}

/// The largest batch that the topic takes, if it is there and says so.
async fn batch_bytes_max(client: &Client, topic: &str) -> Option<usize> {
    let configs = client.configs(&ConfigResource::Topic(topic.to_owned())).await;
    let found = configs.into_iter().flatten().find(|config| config.name == "max.message.bytes");
    found.and_then(|config| config.value?.parse().ok())
}

impl Run<'_> {
    /// Sends all rows and waits until they are acknowledged. A transaction stops at the first reason not to commit.
    async fn load(
        &mut self,
        batches: Receiver<anyhow::Result<Batch>>,
        read: &Counter,
    ) -> anyhow::Result<()> {
        let Writer::Transactional(transaction) = &self.producer else {
            let sent = self.send_all(batches, read).await;
            return sent.and(self.flush().await);
        };
        let interruption = transaction.interruption();
        // Only input of known size shows progress.
        let is_pipe = self.progress.is_none();
        let loading = async {
            self.send_all(batches, read).await?;
            if is_pipe {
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

    async fn send_all(
        &mut self,
        mut batches: Receiver<anyhow::Result<Batch>>,
        read: &Counter,
    ) -> anyhow::Result<()> {
        while let Some(batch) = batches.recv().await {
            self.send(batch?, read).await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> anyhow::Result<()> {
        self.producer.flush().await?;
        self.settle(0).await
    }

    async fn send(&mut self, batch: Batch, read: &Counter) -> anyhow::Result<()> {
        self.keep_rate(batch.rows.len()).await;
        let (records, places) = self.as_asked(batch.rows);
        let mut rest = &*records;
        for places in places.chunk_by(|a, b| a.partition == b.partition) {
            let (records, others) = rest.split_at(places.len());
            self.send_records(&batch.name, places, records).await?;
            rest = others;
        }
        if let Some(progress) = self.progress.as_mut().filter(|progress| progress.is_due()) {
            progress.show(read.get(), self.producer.stats().records);
        }
        // A refusal is noticed early.
        let keep = if self.producer.stats().failed > 0 { 0 } else { DELIVERIES_MAX };
        self.settle(keep).await
    }

    /// The records of rows, with what the flags say of all.
    fn as_asked(&self, rows: Vec<Row>) -> (Vec<Record>, Vec<Place>) {
        let mut records = Vec::with_capacity(rows.len());
        let mut places = Vec::with_capacity(rows.len());
        for Row { mut record, partition, line } in rows {
            if self.args.tombstones && record.value.as_ref().is_some_and(Bytes::is_empty) {
                record.value = None;
            }
            record.headers.extend_from_slice(&self.args.headers);
            records.push(record);
            let partition = if self.args.keep_partitions { partition } else { self.args.partition };
            places.push(Place { partition, line });
        }
        (records, places)
    }

    /// Sends records of an input that go to one partition, or each to that of its key.
    async fn send_records(
        &mut self,
        input: &str,
        places: &[Place],
        records: &[Record],
    ) -> anyhow::Result<()> {
        let (topic, partition) = (&self.args.topic, places[0].partition);
        match self.producer.send_batch(topic, partition, records).await {
            Ok(delivery) => self.deliveries.push_back(delivery),
            // None of them was taken: those before the one at fault are sent, and that one is named.
            Err(Error::RecordTooLarge { .. }) => {
                for (place, record) in places.iter().zip(records) {
                    let one = std::slice::from_ref(record);
                    let sending = self.producer.send_batch(topic, partition, one).await;
                    let at_fault = || format!("{input}:{}", place.line);
                    self.deliveries.push_back(sending.with_context(at_fault)?);
                }
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Awaits the oldest answers until only `keep` are left.
    async fn settle(&mut self, keep: usize) -> anyhow::Result<()> {
        while self.deliveries.len() > keep {
            if let Some(delivery) = self.deliveries.pop_front() {
                delivery.await?;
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

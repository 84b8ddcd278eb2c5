//! Producing at maximum speed in transactions. Only committed records are counted.
//!
//! The warm-up and the measurement each end with a commit by every producer, so no transaction is counted in part.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use jangbu_client::{TransactionConfig, TransactionResult, TransactionalProducer};
use jangbu_terminal::stop;
use tokio::task::JoinSet;

use super::super::Side;
use super::super::load::{Commit, Load};
use super::super::payload::Payload;
use super::{Meter, Run};

/// Time between two looks at what the producers have committed.
const LOOK: Duration = Duration::from_millis(50);
/// How much longer than the commit interval a transaction may take.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(60);

/// What all producers have committed.
#[derive(Default)]
struct Totals {
    records: AtomicU64,
    transactions: AtomicU64,
}

/// One producer among several.
struct Writer {
    producer: TransactionalProducer,
    payload: Payload,
    topic: String,
    commit: Commit,
    /// The number of its next record. Consecutive numbers go to consecutive partitions.
    number: u64,
    is_stopped: Arc<AtomicBool>,
}

/// One run. Leaves no transaction open, also after Ctrl-C.
pub(super) async fn measure(
    load: &Load,
    side: &Side,
    topic: &str,
    commit: Commit,
) -> anyhow::Result<Run> {
    let (payload, is_stopped) = (Payload::new(load, Instant::now()), stop::noted());
    let timeout = match commit {
        Commit::Interval(interval) => interval.saturating_add(TIMEOUT_MARGIN),
        Commit::Records(_) => TIMEOUT_MARGIN,
    };
    let start = |at: u32| {
        let config = TransactionConfig::new(format!("{topic}-{at}"))
            .with_timeout(timeout)
            .with_producer(load.producer.clone());
        let (payload, topic, is_stopped) =
            (payload.clone(), topic.to_owned(), Arc::clone(&is_stopped));
        async move {
            let client = side.connect().await?;
            let producer = client.transactional_producer(config).await?;
            anyhow::Ok(Writer { producer, payload, topic, commit, number: at.into(), is_stopped })
        }
    };
    let writers = try_join_all((0..load.producers).map(start)).await?;
    let writers = write(writers, load.warm_up, &Arc::default(), |_| ()).await?;
    let (totals, mut meter) = (Arc::default(), Meter::begin(side, load, 0)?);
    write(writers, load.measured, &totals, |records| meter.look(records)).await?;
    anyhow::ensure!(!is_stopped.load(Ordering::Relaxed), "benchmark interrupted");
    let mut run = meter.end(totals.records.load(Ordering::Relaxed))?;
    run.transactions = Some(totals.transactions.load(Ordering::Relaxed));
    Ok(run)
}

/// Runs all writers for `duration` and until each has committed.
async fn write(
    writers: Vec<Writer>,
    duration: Duration,
    totals: &Arc<Totals>,
    mut look: impl FnMut(u64),
) -> anyhow::Result<Vec<Writer>> {
    let until = Instant::now() + duration;
    let mut running = JoinSet::new();
    for writer in writers {
        running.spawn(writer.run(until, Arc::clone(totals)));
    }
    let mut ended = Vec::new();
    while !running.is_empty() {
        if let Ok(Some(writer)) = tokio::time::timeout(LOOK, running.join_next()).await {
            ended.push(writer?);
        }
        look(totals.records.load(Ordering::Relaxed));
    }
    Ok(ended.into_iter().collect::<TransactionResult<_>>()?)
}

impl Writer {
    async fn run(mut self, until: Instant, totals: Arc<Totals>) -> TransactionResult<Self> {
        while Instant::now() < until && !self.is_stopped.load(Ordering::Relaxed) {
            match self.transact(until).await {
                Ok(count) => totals.records.fetch_add(count, Ordering::Relaxed),
                Err(error) => {
                    let _ = self.producer.abort().await;
                    return Err(error);
                }
            };
            totals.transactions.fetch_add(1, Ordering::Relaxed);
        }
        Ok(self)
    }

    /// One transaction. Returns its number of records.
    async fn transact(&mut self, until: Instant) -> TransactionResult<u64> {
        self.producer.begin().await?;
        let began = Instant::now();
        let (mut count, mut now) = (0, began);
        loop {
            let (partition, record) = self.payload.record(self.number, now);
            drop(self.producer.send_to(&self.topic, partition, record).await?);
            (self.number, count, now) = (self.number + 1, count + 1, Instant::now());
            let is_due = match self.commit {
                Commit::Interval(interval) => now - began >= interval,
                Commit::Records(records) => count >= records,
            };
            if is_due || now >= until || self.is_stopped.load(Ordering::Relaxed) {
                break;
            }
        }
        self.producer.commit().await?;
        Ok(count)
    }
}

//! The embedded store of a workload, with its writer and its readers.
//!
//! Appends are numbered across all logs, in turn. A record's value and timestamp follow from its number, so any read can be verified.

use std::collections::VecDeque;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use jangbu_engine::embedded::{Append, Log, LogOptions, NewRecord, Record, Store, StoreOptions};
use jangbu_terminal::progress::{Progress, Unit};

use super::meter::{Bound, Meter, Pass};
use super::plan::{Limit, Plan};
use super::results::Figure;
use super::scratch::evict;
use crate::to_f64;

/// The longest that the writer sleeps without checking whether it was asked to stop.
const NAP: Duration = Duration::from_millis(100);
/// A scan is timed in pieces of this size.
const PIECE_BYTES: usize = 1 << 20;

pub(super) struct Bench<'a> {
    pub plan: &'a Plan<'a>,
    pub store: Store,
    pub logs: Vec<Log>,
}

/// How the writer sends.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    pub limit: Limit,
    /// Appends a second; otherwise each starts when another completes.
    pub rate: Option<u32>,
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

pub(super) fn timestamp(number: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(1_700_000_000_000 + number)
}

impl Plan<'_> {
    /// The pace of a measured pass.
    pub(super) fn pace(&self, limit: Limit) -> Pace {
        Pace { limit, rate: self.args.rate }
    }
}

impl<'a> Bench<'a> {
    pub(super) fn open(
        plan: &'a Plan<'a>,
        dir: &Path,
        options: LogOptions,
    ) -> anyhow::Result<Self> {
        Self::open_with(plan, dir, options, !plan.args.buffered)
    }

    pub(super) fn open_with(
        plan: &'a Plan<'a>,
        dir: &Path,
        options: LogOptions,
        direct_io: bool,
    ) -> anyhow::Result<Self> {
        // The least reserve: the run has been checked against the free space.
        let store =
            Store::open_with(dir, StoreOptions::new().direct_io(direct_io).disk_reserve_bytes(0))?;
        let log = |number: u64| {
            plan.go_on().and_then(|()| Ok(store.log_with(&number.to_string(), options)?))
        };
        Ok(Self { plan, logs: (0..plan.logs).map(log).collect::<anyhow::Result<_>>()?, store })
    }

    /// Opens it again, with nothing in any cache.
    pub(super) fn cold(self, dir: &Path) -> anyhow::Result<Self> {
        self.store.close()?;
        evict(dir, true)?;
        Self::open(self.plan, dir, self.logs[0].options())
    }

    /// The number of synced appends.
    pub(super) fn count(&self) -> u64 {
        self.logs.iter().map(Log::end).sum::<u64>() / self.plan.records
    }

    /// The number of the first append that is not synced. Later ones to other logs may be: logs are synced in no particular order.
    pub(super) fn first_missing(&self) -> u64 {
        self.next_numbers().min().unwrap_or(0)
    }

    /// For each log, the number of its next append.
    fn next_numbers(&self) -> impl Iterator<Item = u64> {
        (0..).zip(&self.logs).map(|(at, log)| log.end() / self.plan.records * self.plan.logs + at)
    }

    /// Repeats the appends that a crash has taken from some logs while later ones survived in others.
    pub(super) fn level(&self) -> anyhow::Result<()> {
        while self.first_missing() < self.count() {
            self.send(self.first_missing()).wait()?;
        }
        Ok(())
    }

    /// The log that gets the append with this number, and the offset of its first record.
    pub(super) fn place(&self, number: u64) -> (usize, u64) {
        let log =
            usize::try_from(number % self.plan.logs).expect("there are no more logs than that");
        (log, number / self.plan.logs * self.plan.records)
    }

    /// Starts the append with this number.
    pub(super) fn send(&self, number: u64) -> Append {
        let value = self.plan.values.stamped(number, number);
        self.logs[self.place(number).0].append_async([NewRecord::new(&value).at(timestamp(number))])
    }

    /// Checks that `record` is the one at `offset` of a log. Returns its size.
    pub(super) fn verify(&self, log: usize, offset: u64, record: &Record) -> anyhow::Result<usize> {
        let number = offset * self.plan.logs + log as u64;
        let is_right =
            record.offset() == offset && self.plan.values.matches(number, record.value());
        ensure!(is_right, "wrong data at offset {offset} of log {log}");
        Ok(record.value().len())
    }

    /// Appends as fast as possible, unmeasured, and flushes.
    pub(super) fn fill(
        &self,
        limit: Limit,
        send: impl FnMut(u64, Instant) -> Append,
    ) -> anyhow::Result<()> {
        self.write(Pace { limit, rate: None }, &mut Meter::start()?, send)?;
        Ok(self.store.flush()?)
    }

    /// A pass of appends, with their flush. `send` gets the number and the intended start of each.
    pub(super) fn appends(
        &self,
        what: &'static str,
        limit: Limit,
        send: impl FnMut(u64, Instant) -> Append,
    ) -> anyhow::Result<Pass> {
        let (before, mut meter) = (self.store.stats(), Meter::start()?);
        self.write(self.plan.pace(limit), &mut meter, send)?;
        self.store.flush()?;
        let (after, seconds) = (self.store.stats(), meter.began.elapsed().as_secs_f64());
        Ok(meter
            .throughput(what, Bound::Writes, true)?
            .with(Figure::SYNCS_PER_S, to_f64(after.syncs - before.syncs) / seconds)
            .with(
                Figure::STALLED_MS,
                to_f64(after.flush_wait_nanos - before.flush_wait_nanos) / 1e6,
            ))
    }

    /// Sends appends from one thread, and times each from its intended start.
    pub(super) fn write(
        &self,
        pace: Pace,
        meter: &mut Meter,
        mut send: impl FnMut(u64, Instant) -> Append,
    ) -> anyhow::Result<()> {
        let (first, began, waker) =
            (self.count(), meter.began, Waker::from(Arc::new(Unpark(thread::current()))));
        let bytes = self.plan.values.size() * usize::try_from(self.plan.records)?;
        let total = pace.limit.appends.map_or(0, |count| count.saturating_mul(bytes as u64));
        let (mut progress, mut sent) = (Progress::new(total, Unit::Bytes), 0);
        let mut in_flight = VecDeque::<(Instant, Append)>::new();
        loop {
            self.plan.go_on()?;
            while let Some((due, append)) = in_flight.front_mut()
                && let Poll::Ready(result) = Pin::new(append).poll(&mut Context::from_waker(&waker))
            {
                result?;
                meter.done(*due, bytes);
                in_flight.pop_front();
            }
            let now = Instant::now();
            let due = pace.rate.map_or(now, |rate| began + Duration::from_secs(sent) / rate);
            // A rate that is out of reach must not prolong the run.
            let has_more = pace.limit.allows(sent, began, due.max(now));
            let may_send = has_more && in_flight.len() < self.plan.concurrency;
            if may_send && due <= now {
                in_flight.push_back((due, send(first + sent, due)));
                sent += 1;
            } else if has_more || !in_flight.is_empty() {
                if progress.is_due() {
                    progress.show(meter.bytes, meter.operations * self.plan.records);
                }
                thread::park_timeout(if may_send { NAP.min(due - now) } else { NAP });
            } else {
                // The last append has its whole interval too, or the rate would exceed the schedule's.
                thread::sleep(due.saturating_duration_since(now));
                progress.finish();
                return Ok(());
            }
        }
    }

    /// Reads and verifies what is left of the first `count` appends, one log after the other, while `goes_on`. Returns how many records.
    pub(super) fn scan(
        &self,
        count: u64,
        meter: &mut Meter,
        goes_on: impl Fn() -> bool,
    ) -> anyhow::Result<u64> {
        let (mut found, mut due, mut bytes) = (0, Instant::now(), 0);
        'logs: for (at, log) in self.logs.iter().enumerate() {
            let (start, end) =
                (log.start(), count.saturating_sub(at as u64).div_ceil(self.plan.logs));
            let mut records = log.read(start);
            for offset in start..end {
                let record = records
                    .next()
                    .with_context(|| format!("log {at} lacks the record at offset {offset}"))??;
                (found, bytes) = (found + 1, bytes + self.verify(at, offset, &record)?);
                if bytes >= PIECE_BYTES {
                    meter.done(due, std::mem::take(&mut bytes));
                    self.plan.go_on()?;
                    if !goes_on() {
                        break 'logs;
                    }
                    due = Instant::now();
                }
            }
        }
        if bytes > 0 {
            meter.done(due, bytes);
        }
        Ok(found)
    }
}

/// Runs `side` on a thread of its own while `main` runs. `side` is to end when its argument returns false.
pub(super) fn beside<M, S: Send>(
    main: impl FnOnce() -> anyhow::Result<M>,
    side: impl FnOnce(&dyn Fn() -> bool) -> anyhow::Result<S> + Send,
) -> anyhow::Result<(M, S)> {
    // The sender is dropped even if `main` panics.
    let (running, ended) = std::sync::mpsc::channel::<()>();
    thread::scope(|scope| {
        let side = scope
            .spawn(move || side(&|| ended.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty)));
        let main = main();
        drop(running);
        let side = side.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok((main?, side?))
    })
}

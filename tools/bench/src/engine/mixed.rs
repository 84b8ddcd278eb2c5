//! The workload `mixed`: what a reader at the tail, and one on a backlog, cost the writer.
//!
//! A third of the run is appended alone, and a third beside each reader. CPU time is that of writer and reader together.

use std::path::Path;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use jangbu_engine::embedded::LogOptions;

use super::meter::{Bound, Meter, Pass};
use super::plan::Plan;
use super::results::Figure;
use super::scratch::evict;
use super::store::{Bench, beside};

/// How long the tail reader waits for an append that was sent.
const PATIENCE: Duration = Duration::from_secs(600);

pub(super) fn run(plan: &Plan<'_>, dir: &Path) -> anyhow::Result<Vec<Pass>> {
    let (bench, limit) = (Bench::open(plan, dir, LogOptions::new())?, plan.limit.part(3));
    let alone = bench.appends("append alone", limit, |number, _| bench.send(number))?;
    // Each pass starts as the first did: with empty caches, and a journal that is not prefilled.
    let bench = bench.cold(dir)?;
    let (sender, sent) = mpsc::channel();
    let (shared, meter) = (&bench, Meter::start()?);
    let send = move |number, due| {
        // A reader that has failed reports that itself.
        let _ = sender.send((number, due));
        shared.send(number)
    };
    let (with_tail, tail) = beside(
        || bench.appends("append with a tail reader", limit, send),
        move |goes_on| follow(shared, &sent, meter, goes_on),
    )?;
    let bench = bench.cold(dir)?;
    let count = bench.count();
    let (with_backlog, backlog) = beside(
        || bench.appends("append with a backlog reader", limit, |number, _| bench.send(number)),
        |goes_on| catch_up(&bench, (dir, count), goes_on),
    )?;
    bench.store.close()?;
    let share = |pass: Pass| {
        let rates = pass.get(Figure::MB_PER_S).zip(alone.get(Figure::MB_PER_S));
        pass.with(Figure::PERCENT_OF_ALONE, rates.map_or(0.0, |(rate, alone)| 100.0 * rate / alone))
    };
    let (with_tail, with_backlog) = (share(with_tail), share(with_backlog));
    Ok(vec![alone, with_tail, tail, with_backlog, backlog])
}

/// Reads every record as soon as it is synced. Its latency counts from the intended start of the append.
fn follow(
    bench: &Bench<'_>,
    sent: &Receiver<(u64, Instant)>,
    mut meter: Meter,
    goes_on: &dyn Fn() -> bool,
) -> anyhow::Result<Pass> {
    let mut readers = Vec::from_iter(bench.logs.iter().map(|_| None));
    for (number, due) in sent {
        let (log, offset) = bench.place(number);
        // Once the writer has ended, an append is either synced or has failed.
        while !bench.logs[log].wait(offset, Duration::from_millis(100))? {
            ensure!(
                goes_on() && due.elapsed() < PATIENCE || bench.logs[log].end() > offset,
                "an append never reached the reader"
            );
        }
        let reader = readers[log].get_or_insert_with(|| bench.logs[log].read(offset));
        let record = reader.next().context("a synced record cannot be read")??;
        meter.done(due, bench.verify(log, offset, &record)?);
    }
    meter.throughput("read at the tail", Bound::Memory, false)
}

/// Reads the first `count` appends from the disk, again and again.
fn catch_up(
    bench: &Bench<'_>,
    (dir, count): (&Path, u64),
    goes_on: &dyn Fn() -> bool,
) -> anyhow::Result<Pass> {
    let mut meter = Meter::start()?;
    loop {
        bench.scan(count, &mut meter, goes_on)?;
        if !goes_on() {
            return meter.throughput("read the backlog", Bound::Reads, false);
        }
        evict(dir, false)?;
    }
}

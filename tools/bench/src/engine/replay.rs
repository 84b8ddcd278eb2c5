//! The workload `replay`: sequential reads, and seeks by offset and by time, from the disk and from the page cache.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, ensure};
use jangbu_engine::embedded::LogOptions;
use jangbu_terminal::progress;

use super::meter::{Bound, Meter, Pass};
use super::plan::Plan;
use super::store::{Bench, timestamp};
use crate::values::next;

const SEEKS_MAX: u64 = 2000;
/// At most one record in this many is sought, so that few cold seeks find the blocks of an earlier one in a cache.
const RECORDS_PER_SEEK: u64 = 16;

#[derive(Clone, Copy)]
enum By {
    Offset,
    Time,
}

pub(super) fn run(plan: &Plan<'_>, dir: &Path) -> anyhow::Result<Vec<Pass>> {
    let mut bench = Bench::open(plan, dir, LogOptions::new())?;
    bench.fill(plan.limit, |number, _| bench.send(number))?;
    let (count, mut passes) = (bench.count(), Vec::new());
    bench = bench.cold(dir)?;
    passes.push(scan(&bench, count, "scan, cold", Bound::Reads)?);
    for (what, by) in [("seek by offset, cold", By::Offset), ("seek by time, cold", By::Time)] {
        bench = bench.cold(dir)?;
        passes.push(seek(&bench, count, what, by, Bound::Other)?);
    }
    bench.store.close()?;
    // Direct reads would bypass the page cache.
    bench = Bench::open_with(plan, dir, LogOptions::new(), false)?;
    scan(&bench, count, "warming up", Bound::Memory)?;
    passes.push(scan(&bench, count, "scan, warm", Bound::Memory)?);
    passes.push(seek(&bench, count, "seek by offset, warm", By::Offset, Bound::Memory)?);
    passes.push(seek(&bench, count, "seek by time, warm", By::Time, Bound::Memory)?);
    bench.store.close()?;
    Ok(passes)
}

fn scan(bench: &Bench<'_>, count: u64, what: &'static str, bound: Bound) -> anyhow::Result<Pass> {
    progress::during(what, || {
        let mut meter = Meter::start()?;
        let found = bench.scan(count, &mut meter, || true)?;
        ensure!(found == count, "appended {count} records, but read {found}");
        meter.throughput(what, bound, true)
    })
}

/// Finds and reads single records at random places.
fn seek(
    bench: &Bench<'_>,
    count: u64,
    what: &'static str,
    by: By,
    bound: Bound,
) -> anyhow::Result<Pass> {
    let (mut meter, mut state) = (Meter::start()?, 1);
    for _ in 0..(count / RECORDS_PER_SEEK).clamp(1, SEEKS_MAX) {
        bench.plan.go_on()?;
        let (number, due) = (next(&mut state) % count, Instant::now());
        let (log, offset) = bench.place(number);
        let from = match by {
            By::Offset => offset,
            By::Time => bench.logs[log].offset_at(timestamp(number))?,
        };
        let record = bench.logs[log].read(from).next().context("a seek has found no record")??;
        meter.done(due, bench.verify(log, offset, &record)?);
    }
    Ok(meter.operations(what, bound))
}

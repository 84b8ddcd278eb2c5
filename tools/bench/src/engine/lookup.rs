//! The workload `lookup`: random keys of a compacted log, while it is overwritten and afterwards.
//!
//! The keys are written in turn, so the newest offset of each follows from the end of the log, and a stale result is caught.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, ensure};
use jangbu_engine::embedded::{Append, LogOptions, NewRecord};

use super::meter::{Bound, Meter, Pass};
use super::plan::{Limit, Plan};
use super::store::{Bench, beside};
use crate::values::next;

/// How often the run overwrites each key, ...
const OVERWRITES: u64 = 8;
/// ... unless there would be more keys than this.
const KEYS_MAX: u64 = 1_000_000;
const IDLE_LOOKUPS: u64 = 10_000;

struct Table<'a> {
    bench: Bench<'a>,
    /// In each log.
    keys: u64,
}

pub(super) fn run(plan: &Plan<'_>, dir: &Path) -> anyhow::Result<Vec<Pass>> {
    let keys = (plan.nominal_bytes() / plan.values.size() as u64 / OVERWRITES).min(KEYS_MAX);
    let appends = (keys / plan.logs).div_ceil(plan.records).max(1);
    let table = Table {
        bench: Bench::open(plan, dir, LogOptions::new().compacted(true))?,
        keys: appends * plan.records,
    };
    let (bench, send) = (&table.bench, |number, _| table.send(number));
    bench.fill(Limit::of(appends * plan.logs), send)?;
    let (overwrite, busy) = beside(
        || bench.appends("overwrite", plan.limit, send),
        |goes_on| table.look_up("lookup while overwritten", |_| goes_on()),
    )?;
    let idle = table.look_up("lookup afterwards", |done| done < IDLE_LOOKUPS)?;
    bench.store.close()?;
    Ok(vec![overwrite, busy, idle])
}

impl Table<'_> {
    /// The key of the record at `offset`. Neighbors in the log are far apart in the index.
    fn key(&self, offset: u64) -> [u8; 8] {
        next(&mut (offset % self.keys)).to_be_bytes()
    }

    fn send(&self, number: u64) -> Append {
        let (plan, (log, first)) = (self.bench.plan, self.bench.place(number));
        let record = |offset| {
            let number = offset * plan.logs + log as u64;
            (self.key(offset), plan.values.stamped(number, number))
        };
        let records: Vec<_> = (first..first + plan.records).map(record).collect();
        self.bench.logs[log]
            .append_async(records.iter().map(|(key, value)| NewRecord::keyed(key, value)))
    }

    /// One lookup after the other, while `goes_on` with their number so far.
    fn look_up(&self, what: &'static str, goes_on: impl Fn(u64) -> bool) -> anyhow::Result<Pass> {
        let (mut meter, mut state) = (Meter::start()?, 1);
        while meter.operations == 0 || goes_on(meter.operations) {
            self.bench.plan.go_on()?;
            let (log, _) = self.bench.place(next(&mut state) % self.bench.plan.logs);
            let newest = self.bench.logs[log].end() - 1 - next(&mut state) % self.keys;
            let (key, due) = (self.key(newest), Instant::now());
            let record =
                self.bench.logs[log].get(key)?.context("a key that was written is missing")?;
            meter.done(due, self.bench.verify(log, record.offset(), &record)?);
            ensure!(
                record.offset() >= newest && self.key(record.offset()) == key,
                "a lookup has returned a stale record"
            );
        }
        Ok(meter.operations(what, Bound::Other))
    }
}

//! The run without a workload: the replication API as a broker uses it, with whole batches and no background work.
//!
//! One thread appends batches to all partitions in turn as fast as the engine takes them. Then the engine is opened again
//! and every partition is read from its beginning: as a node does, with direct I/O for large reads; through a cold page cache; and
//! through a warm one.

use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Instant;

use anyhow::ensure;
use bytes::Bytes;
use jangbu_engine::batch::{HEADER_BYTES, Header};
use jangbu_engine::{
    Engine, EntryKind, Index, NewEntry, Offset, Options, PartitionId, PartitionLog, RetentionClass,
    Term,
};
use jangbu_terminal::output;
use jangbu_terminal::progress::{Progress, Unit};

use super::meter::{Bound, Meter, Pass};
use super::plan::Plan;
use super::scratch::evict;

/// What one read asks for.
const READ_BYTES: usize = 1 << 20;

// Pass names in `--json` output. Scripts depend on these values.
const SCAN_DIRECT: &str = "scan past the cache";
const SCAN_COLD: &str = "scan into the cache";
const SCAN_WARM: &str = "scan from the cache";

/// The name of a pass in tables, charts and progress lines.
pub(super) fn label(what: &str) -> &str {
    match what {
        SCAN_DIRECT => "scan, direct I/O",
        SCAN_COLD => "scan, cold page cache",
        SCAN_WARM => "scan, warm page cache",
        other => other,
    }
}

pub(super) fn run(plan: &Plan<'_>, dir: &Path) -> anyhow::Result<Vec<Pass>> {
    // Sealed before the clock starts, as producers do it for a broker. The engine does not look into the body.
    let seal = |number| {
        let body = plan.values.stamped(number, number);
        Bytes::from([&Header::new(1, 0).seal(&body), &body[..]].concat())
    };
    let batches: Vec<_> = (0..plan.values.distinct()).map(seal).collect();
    let (appended, count) = append(plan, dir, &batches)?;
    let scans = [SCAN_DIRECT, SCAN_COLD, SCAN_WARM]
        .into_iter()
        .map(|what| scan(plan, dir, what, &batches, count));
    std::iter::once(Ok(appended)).chain(scans).collect()
}

fn open(
    plan: &Plan<'_>,
    dir: &Path,
    direct_io: bool,
) -> anyhow::Result<(Engine, Vec<PartitionLog>)> {
    let failed = Arc::new(|error: &jangbu_engine::Error| output::note(&format!("error: {error}")));
    let engine = Engine::open(dir, Options { direct_io, ..Options::default() }, failed)?;
    let class = RetentionClass::from_retention_ms(-1);
    let logs = (0..u32::try_from(plan.logs)?).map(|id| engine.log(PartitionId(id), class));
    let logs = logs.collect::<Result<_, _>>()?;
    Ok((engine, logs))
}

fn append(plan: &Plan<'_>, dir: &Path, batches: &[Bytes]) -> anyhow::Result<(Pass, u64)> {
    let (engine, logs) = open(plan, dir, !plan.args.buffered)?;
    logs.iter().for_each(|log| log.set_relaxed(plan.args.relaxed));
    let (sender, receiver) = mpsc::channel();
    let mut progress =
        Progress::new(plan.limit.appends.map_or(0, |_| plan.nominal_bytes()), Unit::Bytes);
    let (mut meter, mut count) = (Meter::start()?, 0);
    for (log, payload) in logs.iter().cycle().zip(batches.iter().cycle()) {
        plan.go_on()?;
        let due = Instant::now();
        if !plan.limit.allows(count, meter.began, due) {
            break;
        }
        let entry = NewEntry {
            index: Index(count / plan.logs),
            term: Term(1),
            kind: EntryKind::Batch,
            payload: payload.clone(),
        };
        let sender = sender.clone();
        log.append(vec![entry], Box::new(move |result| drop(sender.send(result.map(|()| due)))))?;
        count += 1;
        receiver.try_iter().try_for_each(|due| due.map(|due| meter.done(due, plan.args.batch)))?;
        if count % 64 == 0 && progress.is_due() {
            progress.show(meter.bytes, meter.operations);
        }
    }
    drop(sender);
    receiver.iter().try_for_each(|due| due.map(|due| meter.done(due, plan.args.batch)))?;
    engine.flush()?;
    progress.finish();
    let pass = meter.throughput("append", Bound::Writes, true)?;
    engine.close()?;
    Ok((pass, count))
}

fn scan(
    plan: &Plan<'_>,
    dir: &Path,
    what: &'static str,
    batches: &[Bytes],
    count: u64,
) -> anyhow::Result<Pass> {
    if what != SCAN_WARM {
        evict(dir, true)?;
    }
    let (engine, logs) = open(plan, dir, what == SCAN_DIRECT)?;
    let (mut meter, mut found) = (Meter::start()?, 0);
    let mut progress = Progress::new(count * plan.args.batch as u64, Unit::Stored);
    for (log, number) in logs.iter().zip(0..) {
        let (mut from, end) = (Offset(0), log.state().end_offset);
        while from < end {
            plan.go_on()?;
            let due = Instant::now();
            let read = log.read(from, end, READ_BYTES)?;
            ensure!(!read.is_empty(), "no data at offset {from} of partition {number}");
            for entry in &read {
                let expected = &batches[usize::try_from(
                    (from.0.unsigned_abs() * plan.logs + number) % batches.len() as u64,
                )?];
                let is_right = entry.base_offset == from
                    && entry.payload[HEADER_BYTES..] == expected[HEADER_BYTES..];
                ensure!(is_right, "wrong data at offset {from} of partition {number}");
                (from, found) = (entry.next_offset(), found + 1);
            }
            meter.done(due, read.len() * plan.args.batch);
            if progress.is_due() {
                progress.show(meter.bytes, found);
            }
        }
    }
    progress.finish();
    ensure!(found == count, "appended {count} batches, but read {found}");
    let pass = meter.throughput(
        what,
        if what == SCAN_WARM { Bound::Memory } else { Bound::Reads },
        true,
    )?;
    engine.close()?;
    Ok(pass)
}

//! The clients of a partition whose only replica loses its disk. Its records may be lost, but their offsets are not assigned again.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::{missing, replica, try_write, write, writer};
use crate::client::records::Entry;
use crate::client::{Client, Partition, Trail};
use crate::context::Phase;
use crate::oracle::offsets::{Mark, has_gap_between};
use crate::oracle::{Checked, ensure};
use crate::system::wall_ms;
use crate::workload::run::Run;
use crate::workload::succession;

/// The operation that the summary counts.
pub(super) const LOSSES: &str = "lost disks";
const INTERVAL: Duration = Duration::from_millis(700);
/// More than any clock jump.
const SKEW_MS_MAX: i64 = 3_600_000;

/// The records that the `heir` of a reassignment has copied outlive the disk.
pub(super) async fn keep_copied(run: Rc<Run>, sole: Partition, heir: i32) -> Checked {
    let mut actor = writer(&run, &sole).through(heir);
    let (mut written, mut copied) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        written.push(write(&mut actor, &sole).await);
    }
    while matches!(run.phase(), Phase::Setup | Phase::Faults) {
        let end = replica(heir, Some(&sole)).map_or(0, |replica| replica.end_offset);
        let held = written.extract_if(.., |(at, _)| *at < end && !has_gap_between(*at, end));
        copied.extend(held.map(|(_, value)| value));
        run.pause(100..200).await;
    }
    while !run.is_healed() {
        actor.restart_in_core().await;
        try_write(&mut actor, &sole).await;
        run.pause(500..1500).await;
    }
    let lost = missing(&run, &sole, &copied).await;
    ensure!(lost.is_empty(), "safety/lost", "{sole} lacks {lost:?}, which its heir had");
    Ok(())
}

/// Writes records, and reads each from the position after its predecessor, until that has worked in the healed cluster.
pub(super) async fn follow(run: Rc<Run>, sole: Partition) -> Checked {
    let bootstrap = run.context.nodes.iter().map(|node| node.kafka).collect();
    let mut client = Client::new(bootstrap, Trail::new(format!("client of {sole}")));
    loop {
        let is_healed = run.is_healed();
        if write_and_read(&run, &mut client, &sole).await? && is_healed {
            return Ok(());
        }
        sleep(INTERVAL).await;
    }
}

/// Returns whether the record was read.
async fn write_and_read(run: &Run, client: &mut Client, sole: &Partition) -> Checked<bool> {
    let losses = || run.summary.borrow().get(LOSSES).copied();
    let skew_ms = if run.context.has_clock_jumps { SKEW_MS_MAX } else { 0 };
    let horizon = succession::horizon(run, wall_ms() - skew_ms);
    let [seen, highest] = [horizon, Mark::MAX].map(|it| run.offsets.borrow().highest(sole, it));
    let (losses_before, value) = (losses(), succession::value(run));
    let Some(offset) = succession::try_append(run, client, sole, value).await else {
        return Ok(false);
    };
    let what = format!("{sole} after a lost disk");
    seen.check_offset(&what, offset)?;
    let old = seen.offset + 1;
    let (mut position, mut entries) = (old, Vec::new());
    while position <= offset {
        let from = position;
        entries.extend(succession::read(run, client, sole, &mut position).await?);
        if position == from || losses() != losses_before {
            return Ok(false);
        }
    }
    let found = entries.iter().find(|one| one.entry == Entry::Record(value));
    ensure!(
        found.is_some_and(|one| one.offset == offset),
        "safety/old-position",
        "{what}: a consumer at offset {old} has skipped record {value} at offset {offset}"
    );
    if let Some(found) = found.filter(|_| has_gap_between(highest.offset, offset)) {
        seen.check_epoch(&what, found.epoch)?;
        run.count("gaps of sole replicas");
    }
    Ok(true)
}

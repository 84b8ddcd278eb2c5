//! Writes a record to a log that may have lost its end, and reads it from the last position before the loss.
//!
//! It makes no random draws. Not here: what may be seen (`oracle/offsets.rs`).

use kafka_protocol::ResponseError;

use super::run::Run;
use crate::client::records::{Entry, Fetched, Isolation, Producer, Value, base_offset};
use crate::client::{Client, Error, Partition};
use crate::context::Failure;
use crate::oracle::offsets::{Mark, has_gap_between};
use crate::oracle::{Checked, ensure};
use crate::system::wall_ms;
use crate::world;

/// The writer of these records. All others are above it.
pub(super) const WRITER: u32 = 0;

/// A restore or a recovery.
pub(super) struct Succession {
    cause: &'static str,
    horizon: Mark,
}

impl Succession {
    /// Call before it begins.
    pub(super) fn new(run: &Run, cause: &'static str) -> Self {
        Self { cause, horizon: horizon(run, wall_ms()) }
    }

    /// Checks the first new record of a log that has kept at most the records below `kept`, and returns its offset.
    pub(super) async fn check(
        &self,
        run: &Run,
        client: &mut Client,
        partition: &Partition,
        kept: i64,
    ) -> Checked<i64> {
        let what = format!("{partition} after {}", self.cause);
        let seen = run.offsets.borrow().highest(partition, self.horizon);
        let (offset, value) = append(run, client, partition).await;
        seen.check_offset(&what, offset)?;
        let (old, mut position) = (seen.offset + 1, seen.offset + 1);
        let is_new = |one: &Fetched| one.offset >= kept && matches!(one.entry, Entry::Record(_));
        while position <= offset {
            let entries = read(run, client, partition, &mut position).await?;
            let Some(first) = entries.into_iter().find(is_new) else { continue };
            ensure!(
                first.entry == Entry::Record(value),
                "safety/old-position",
                "{what}: a consumer at offset {old} got {:?}, not record {value}",
                first.entry
            );
            return seen.check_epoch(&what, first.epoch).map(|()| first.offset);
        }
        let detail = format!("{what}: a consumer at offset {old} has skipped offset {offset}");
        Err(Failure::new("safety/old-position", detail))
    }
}

/// What a log must pass if it continues while its broker's clock shows at least `clock_ms`. Offsets get ahead of their line only by a
/// wrong clock, but epochs also by restores or elections in quick succession.
pub(super) fn horizon(run: &Run, clock_ms: i64) -> Mark {
    let line = Mark::line(clock_ms);
    if run.context.has_clock_jumps { line } else { Mark { offset: i64::MAX, ..line } }
}

/// A record that no other call returns.
pub(super) fn value(run: &Run) -> Value {
    Value { writer: WRITER, number: run.unique_id() }
}

/// One attempt to write a record.
pub(super) async fn try_append(
    run: &Run,
    client: &mut Client,
    partition: &Partition,
    value: Value,
) -> Option<i64> {
    let request = Producer::NONE.request(partition, -1, &[value]);
    let offset = base_offset(&client.call(&partition.leader(), &request).await.ok()?);
    run.offsets.borrow_mut().acknowledged(partition, offset);
    Some(offset)
}

/// Repeats one record until it is acknowledged, so the log may have it more than once.
async fn append(run: &Run, client: &mut Client, partition: &Partition) -> (i64, Value) {
    let value = value(run);
    loop {
        if let Some(offset) = try_append(run, client, partition, value).await {
            return (offset, value);
        }
    }
}

/// Writes and reads a record that a successor must pass. Returns the offset after it.
pub(super) async fn advance(run: &Run, client: &mut Client, partition: &Partition) -> Checked<i64> {
    let (offset, _) = append(run, client, partition).await;
    let mut position = offset;
    while position == offset {
        read(run, client, partition, &mut position).await?;
    }
    Ok(offset + 1)
}

/// One fetch of a consumer, whose position must stay valid. Empty after any other error.
pub(super) async fn read(
    run: &Run,
    client: &mut Client,
    partition: &Partition,
    position: &mut i64,
) -> Checked<Vec<Fetched>> {
    client.trail.state(format!("is at offset {position} of {partition}"));
    let fetched = client.poll(partition, position, Isolation::Uncommitted).await;
    let is_reset = matches!(fetched, Err(Error::Broker(ResponseError::OffsetOutOfRange)));
    ensure!(!is_reset, "safety/old-position", "out of range: {}", client.trail);
    let entries = fetched.unwrap_or_default();
    for one in &entries {
        run.offsets.borrow_mut().fetched(partition, one.offset, one.epoch);
    }
    Ok(entries)
}

/// The internal topics on a host have no gap.
pub(super) fn check_internal(host: i32) -> Checked {
    for replica in world::replicas(host) {
        let (Some((topic, index)), end) = (replica.partition, replica.end_offset) else { continue };
        let is_wrong = topic.starts_with("__") && has_gap_between(0, end);
        ensure!(!is_wrong, "safety/gap", "{topic}-{index} on host {host} ends at offset {end}");
    }
    Ok(())
}

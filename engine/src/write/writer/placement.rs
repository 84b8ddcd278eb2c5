//! Decides which batches of a write group go to payload files, and in which order the group is laid out. No I/O.
//!
//! Invariant: the commands of one log keep their order, and only appends pass each other.

use std::borrow::Cow;

use crate::encoding::{at_rest, batch, record};
use crate::ids::PartitionId;
use crate::options::RetentionClass;
use crate::state::command::{Command, Op, StoredRecord};
use crate::state::partition::Partition;
use crate::store::compression::PROBE_BYTES;

/// Smaller batches stay inline, where a flush sorts them by partition: each would cost a read of its own in a payload file.
/// Full batches of the Java client, which are just under 16 KiB by default, count as large.
const BATCH_BYTES_MIN: usize = 8 << 10;
/// Smaller ones that a log appends together are read together too. They form a *run* from this size on, ...
const RUN_BYTES_MIN: usize = 64 << 10;
/// ... without those that save little over their pointer, which is written three times.
const RUN_BATCH_BYTES_MIN: usize = 1 << 10;
/// A frame needs this many bytes of batches. Its sync also commits file system metadata, which that of the journal does not.
const FRAME_BYTES_MIN: usize = 32 << 10;

/// Which batches of one group go to payload files.
#[derive(Debug, Default)]
pub(super) struct Placement {
    /// The classes that get a frame.
    classes: Vec<RetentionClass>,
    /// The logs that append a run.
    runs: Vec<PartitionId>,
    /// The size of the batches in frames.
    pub(super) bytes: usize,
    includes_relaxed: bool,
    /// Whether compression is deferred. Batches that would shrink go to payload files too then: inline, they would only be written twice.
    is_busy: bool,
}

/// The log of an append.
fn appended_log(command: &Command) -> Option<PartitionId> {
    command.partition.as_ref().filter(|_| matches!(command.op, Op::Append { .. })).map(|it| it.id)
}

/// Brings the appends of each log together, as far as no other kind of command lies between them.
pub(super) fn arrange(commands: &[Command]) -> Vec<&Command> {
    let mut arranged = Vec::from_iter(commands);
    for appends in arranged.split_mut(|command| appended_log(command).is_none()) {
        appends.sort_by_key(|command| appended_log(command));
    }
    arranged
}

/// Splits arranged commands into the consecutive appends of one log, and single other commands.
pub(super) fn by_log<'a>(commands: &'a [&'a Command]) -> impl Iterator<Item = &'a [&'a Command]> {
    commands.chunk_by(|a, b| appended_log(a).is_some_and(|log| appended_log(b) == Some(log)))
}

fn records(command: &Command) -> &[StoredRecord] {
    match &command.op {
        Op::Append { records, .. } => records,
        Op::Relocate(piece) => &piece.records,
        _ => &[],
    }
}

/// Whether it may go to a payload file, alone or in a run. A control batch never does: reads of headers return it whole.
fn is_eligible(record: &StoredRecord) -> bool {
    record.value.len() >= RUN_BATCH_BYTES_MIN
        && record::stored_batch(&record.value).is_some_and(|stored| !batch::is_control(stored))
}

fn is_large(record: &StoredRecord) -> bool {
    record.value.len() >= BATCH_BYTES_MIN
}

/// The batch of `record`, if it is uncompressed.
fn plain(record: &StoredRecord) -> Option<&[u8]> {
    record::stored_batch(&record.value).filter(|batch| at_rest::is_plain(batch))
}

/// Lets a log's probe see its `eligible` batches. Those of a run count as one, because a flush would compress them together.
fn probe<'a>(
    partition: &Partition,
    eligible: impl Iterator<Item = &'a StoredRecord> + Clone,
    is_run: bool,
) {
    if partition.compression_level.lock().is_none() {
        return;
    }
    for batch in eligible.clone().filter(|record| is_large(record)).filter_map(plain) {
        partition.probe.add(|| Cow::Borrowed(batch));
    }
    let mut small =
        eligible.filter(|record| is_run && !is_large(record)).filter_map(plain).peekable();
    if small.peek().is_some() {
        partition.probe.add(|| small.flatten().copied().take(PROBE_BYTES).collect());
    }
}

impl Placement {
    /// For [arranged](arrange) commands.
    pub(super) fn of(commands: &[&Command], includes_relaxed: bool, is_busy: bool) -> Self {
        let group_bytes = super::bytes_of(commands.iter().copied());
        let mut placement = Self { includes_relaxed, is_busy, ..Self::default() };
        let mut framed: Vec<(RetentionClass, usize)> = Vec::new();
        for commands in by_log(commands) {
            let Some(partition) = &commands[0].partition else { continue };
            let bytes @ 1.. = placement.add(partition, commands) else { continue };
            match framed.iter_mut().find(|(class, _)| *class == partition.class()) {
                Some((_, sum)) => *sum += bytes,
                None => framed.push((partition.class(), bytes)),
            }
        }
        framed.retain(|(_, bytes)| *bytes >= FRAME_BYTES_MIN);
        let bytes = framed.iter().map(|(_, bytes)| bytes).sum();
        // The rest is written once more than without a frame.
        if 2 * bytes < group_bytes {
            return Self::default();
        }
        Self { classes: framed.into_iter().map(|(class, _)| class).collect(), bytes, ..placement }
    }

    /// Looks at consecutive commands of one log, and returns the bytes that suit a payload file.
    fn add(&mut self, partition: &Partition, commands: &[&Command]) -> usize {
        let includes_relaxed = self.includes_relaxed;
        let taken = commands.iter().filter(|command| includes_relaxed || !command.is_relaxed());
        let eligible = taken.flat_map(|command| records(command)).filter(|it| is_eligible(it));
        let bytes = |record: &StoredRecord| record.value.len();
        // Relocated entries stay for long, and take less space without pointers.
        let is_run = appended_log(commands[0]).is_some()
            && eligible.clone().map(bytes).sum::<usize>() >= RUN_BYTES_MIN;
        if !is_run && !eligible.clone().any(is_large) {
            return 0;
        }
        self.runs.extend(is_run.then_some(partition.id));
        probe(partition, eligible.clone(), is_run);
        eligible.filter(|record| self.suits(partition, record)).map(bytes).sum()
    }

    /// Whether the batches of `command` go to a payload file, if they [suit](Placement::suits) it.
    pub(super) fn takes(&self, command: &Command, partition: &Partition) -> bool {
        self.classes.contains(&partition.class())
            && (self.includes_relaxed || !command.is_relaxed())
    }

    /// Whether a batch belongs in a payload file. One that shrinks stays inline, where a flush compresses it with its neighbors.
    pub(super) fn suits(&self, partition: &Partition, record: &StoredRecord) -> bool {
        let shrinks = || {
            partition.probe.shrinks()
                && plain(record).is_some()
                && partition.compression_level.lock().is_some()
        };
        is_eligible(record)
            && (is_large(record) || self.runs.contains(&partition.id))
            && (self.is_busy || !shrinks())
    }
}

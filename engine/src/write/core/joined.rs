//! Sends appends to several logs to the writer as one unit.
//!
//! Invariants:
//! - All logs are locked, in the order of their ids, and checked before the first one changes.
//! - The commands are adjacent in the queue, and each but the last is joined to the next.

use std::sync::Arc;
use std::time::Instant;

use smallvec::SmallVec;

use super::Core;
use crate::error::{Error, Result};
use crate::state::command::Command;
use crate::state::completion::Completion;
use crate::state::partition::Partition;
use crate::state::{Change, Prepared, PreparedEntries};
use crate::write::queue::Delay;

type Append<'a> = (&'a Arc<Partition>, PreparedEntries);

fn bytes_of(entries: &PreparedEntries) -> usize {
    entries.iter().map(Prepared::bytes).sum()
}

impl Core {
    /// Takes the entries and `done`, which is called once all are durable. Returns false, and takes nothing, if the totals of a log
    /// must be read first.
    pub(crate) fn try_append_joined(
        &self,
        appends: &mut [Append<'_>],
        done: &mut Option<Completion>,
    ) -> Result<bool> {
        assert!(!appends.is_empty(), "an append has at least one log");
        assert!(appends.is_sorted_by(|a, b| a.0.id < b.0.id), "logs are locked in order");
        let bytes = appends.iter().map(|(_, entries)| bytes_of(entries)).sum();
        self.queue_budget.take(bytes)?;
        let sent = self.send_joined(appends, bytes, done);
        if !matches!(sent, Ok(true)) {
            self.queue_budget.give_back(bytes);
        }
        sent
    }

    fn send_joined(
        &self,
        appends: &mut [Append<'_>],
        bytes: usize,
        done: &mut Option<Completion>,
    ) -> Result<bool> {
        let mut locked = SmallVec::<[_; 2]>::new();
        for &(partition, ref entries) in &*appends {
            let state = partition.live()?;
            let invalid = |reason| Error::InvalidAppend { partition: partition.id, reason };
            state.check_order(entries).map_err(invalid)?;
            let Some(totals) = state.totals() else { return Ok(false) };
            locked.push((state, totals));
        }
        if self.is_closed() {
            return Err(Error::Closed);
        }
        let (mut commands, accepted) = (SmallVec::<[_; 2]>::new(), Instant::now());
        for ((partition, entries), (state, totals)) in appends.iter_mut().zip(&mut locked) {
            let (bytes, is_joined) = (bytes_of(entries), true);
            let change = self.change(state, |state| {
                let change = state.append(partition.id, std::mem::take(entries), *totals);
                Ok(Some(change.expect("the order was checked under the same lock")))
            });
            let Change { op, seq, cached, freed } = change?.expect("an append is a change");
            self.tail_cache.record(partition, seq, cached, freed);
            let (partition, done) = (Some(Arc::clone(partition)), None);
            let relaxed = false;
            commands.push(Command {
                partition,
                seq,
                op,
                bytes,
                done,
                accepted,
                relaxed,
                is_joined,
            });
        }
        let last = commands.last_mut().expect("an append has at least one log");
        (last.is_joined, last.done) = (false, done.take());
        self.commands.push_all(commands, Delay::Group { bytes }).map_err(|_| Error::Closed)?;
        Ok(true)
    }
}

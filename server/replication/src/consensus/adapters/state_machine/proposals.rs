//! The proposals of a quiesced leader. They wait here, so that they complete whoever applies their entries.

use std::collections::VecDeque;

use super::{Applied, Applier, LogId};
use crate::consensus::shared::completion::{Completion, Receiver, Sender};
use crate::consensus::shared::log::Log;

/// An empty queue keeps space for this many proposals.
const CAPACITY_KEPT: usize = 16;

/// In log order. There is one for each unapplied entry, and one for each barrier that waits or was given up last at an entry.
#[derive(Debug, Default)]
pub(super) struct Proposals(VecDeque<(LogId, Sender)>);

impl Proposals {
    /// Completes the proposal of an applied entry, and fails those that the entry supersedes.
    pub(super) fn complete(&mut self, id: LogId, applied: &Applied) {
        while let Some((proposed, proposer)) = self.0.pop_front_if(|(proposed, _)| *proposed <= id)
        {
            proposer.send(if proposed == id { applied.clone() } else { Applied::nothing() });
        }
        if self.0.is_empty() {
            self.0.shrink_to(CAPACITY_KEPT);
        }
    }
}

impl<L: Log> Applier<L> {
    /// Resolves when the entry is applied or superseded.
    pub(crate) fn when_applied(&self, id: LogId, completion: &Completion) -> Receiver {
        let ((proposer, applied), mut state) = (completion.add(), self.shared.lock());
        if state.applied >= Some(id) {
            proposer.send(Applied::nothing());
        } else {
            let waiting = &mut state.proposals.0;
            waiting.insert(waiting.partition_point(|(other, _)| *other <= id), (id, proposer));
        }
        applied
    }

    /// As [`Applier::when_applied`] for a barrier. It replaces one that was given up, so that retries do not pile up.
    pub(crate) fn barrier(&self, id: LogId) -> Receiver {
        self.shared.lock().proposals.0.pop_back_if(|(_, proposer)| proposer.is_closed());
        self.when_applied(id, &Completion::default())
    }

    /// Tells all proposers that the replica has stopped.
    pub(crate) fn abandon_proposals(&self) {
        self.shared.lock().proposals = Proposals::default();
    }
}

//! Proposals that must not overtake each other.
//!
//! openraft refuses a proposal by itself when it is not sure for a moment that it leads, for example right after a change
//! of members, and takes the next one. A producer's batches would then have a gap. So each such proposal has a turn, and
//! one that comes to the log out of turn is put there as a blank entry, which does nothing.
//!
//! Invariant: what is taken in turn stands in the log in the order of [`Turns::take`], without a gap, and in the term for
//! which it was proposed.

use std::sync::atomic::{AtomicU64, Ordering};

use jangbu_engine::Term;
use openraft::EntryPayload;

use super::codec::engine_log_id;
use super::types::{Entry, Turn};

/// The turns of one replica's proposals.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    /// The turn of the proposal that is made next.
    next: AtomicU64,
    /// The turn that the log waits for.
    due: AtomicU64,
}

impl Turns {
    /// The turn of a proposal. To be called in the order in which they are proposed.
    pub(crate) fn take(&self, term: Term) -> Turn {
        Turn { number: self.next.fetch_add(1, Ordering::AcqRel), term }
    }

    /// Lets the next proposal in, whatever came before it. None may be on its way.
    pub(crate) fn begin_anew(&self) {
        self.due.store(self.next.load(Ordering::Acquire), Ordering::Release);
    }

    /// An entry as it goes to the log.
    pub(crate) fn admit(&self, mut entry: Entry) -> Entry {
        if let EntryPayload::Normal(payload) = &entry.payload
            && let Some(Turn { number, term }) = payload.turn
        {
            let is_due = || {
                self.due.compare_exchange(number, number + 1, Ordering::AcqRel, Ordering::Acquire)
            };
            if engine_log_id(&entry.log_id).term != term || is_due().is_err() {
                entry.payload = EntryPayload::Blank;
            }
        }
        entry
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use jangbu_engine::EntryKind;

    use super::*;
    use crate::consensus::shared::types::{LogId, Payload};

    fn is_admitted(turns: &Turns, turn: Option<Turn>) -> bool {
        let payload = Payload { turn, ..Payload::new(EntryKind::Batch, Bytes::new()) };
        let log_id = LogId::new_term_index(1, 1);
        let entry = turns.admit(Entry { log_id, payload: EntryPayload::Normal(payload) });
        matches!(entry.payload, EntryPayload::Normal(_))
    }

    #[test]
    fn a_proposal_of_another_term_is_refused() {
        let turns = Turns::default();
        assert!(!is_admitted(&turns, Some(turns.take(Term(0)))));
    }

    #[test]
    fn nothing_gets_past_a_proposal_that_was_refused() {
        let turns = Turns::default();
        let [first, _refused, third] = [(); 3].map(|()| Some(turns.take(Term(1))));
        assert!(is_admitted(&turns, first));
        assert!(!is_admitted(&turns, third), "the second one never came");
        assert!(is_admitted(&turns, None), "what has no turn waits for none");
        assert!(
            !is_admitted(&turns, Some(turns.take(Term(1)))),
            "it was judged as if the second one were there"
        );
        turns.begin_anew();
        assert!(is_admitted(&turns, Some(turns.take(Term(1)))));
    }
}

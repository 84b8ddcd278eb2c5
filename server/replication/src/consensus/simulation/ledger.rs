//! What must hold of transactions in the committed log.
//!
//! - A batch is there once, in sequence, and before the marker of its transaction: nothing hangs.
//! - A transaction's batches are not mixed with the next one's, and only its own marker ends it: nothing is torn.
//!
//! The timestamp of a batch or a coordinator's marker is the number of its transaction, which counts from 1 for each producer.

use std::collections::BTreeMap;

use jangbu_engine::Offset;
use jangbu_engine::batch::{Header, Marker};

use super::oracle::{Verdict, must};
use super::records::Record;
use crate::producers::MarkerTime;

#[derive(Debug, Default)]
struct Account {
    /// The newest transaction with a marker.
    ended: i64,
    /// The transaction with batches and no marker.
    open: Option<(i64, Vec<Record>)>,
    /// By epoch.
    next_sequences: BTreeMap<i16, i32>,
    /// By epoch and first sequence.
    batches: BTreeMap<(i16, i32), Offset>,
}

/// The transactions of all producers.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    accounts: BTreeMap<i64, Account>,
    /// How many transactions with records were aborted, and how many committed.
    pub(super) outcomes: [u64; 2],
}

impl Ledger {
    /// A transactional batch is committed.
    pub(super) fn batch(&mut self, batch: &Header, records: Vec<Record>) -> Verdict {
        let (id, epoch, sequence) = (batch.producer_id, batch.producer_epoch, batch.base_sequence);
        let (account, number) = (self.accounts.entry(id).or_default(), batch.max_timestamp);
        must(number > account.ended, || {
            format!("hanging transaction: producer {id} has a batch of {number} after its marker")
        })?;
        let next = account.next_sequences.entry(epoch).or_default();
        must(sequence == *next, || {
            format!("producer {id}: sequence {sequence} of epoch {epoch} where {next} is the next")
        })?;
        *next += batch.record_count;
        account.batches.insert((epoch, sequence), batch.base_offset);
        let (open, pending) = account.open.get_or_insert((number, Vec::new()));
        pending.extend(records);
        must(*open == number, || {
            format!("torn transaction: a batch of {number} of producer {id} joins {open}")
        })
    }

    /// A marker is committed; the records that it commits. An operator's marker is for whichever transaction is open.
    pub(super) fn marker(
        &mut self,
        marker: &Marker,
        time: MarkerTime,
    ) -> Result<Vec<Record>, String> {
        let id = marker.producer_id;
        let account = self.accounts.entry(id).or_default();
        let number = match time {
            MarkerTime::Decided(number) => number,
            MarkerTime::Appended(_) => account.open.as_ref().map_or(0, |(open, _)| *open),
        };
        account.ended = account.ended.max(number);
        let Some((open, records)) = account.open.take() else { return Ok(Vec::new()) };
        must(open == number, || {
            format!("torn transaction: the marker of {number} of producer {id} ends {open}")
        })?;
        self.outcomes[usize::from(marker.is_commit)] += 1;
        Ok(if marker.is_commit { records } else { Vec::new() })
    }

    /// A producer was told that its batch is at `offset`.
    pub(super) fn acknowledged(&self, batch: &Header, offset: Offset) -> Verdict {
        let (id, key) = (batch.producer_id, (batch.producer_epoch, batch.base_sequence));
        let committed = self.accounts.get(&id).and_then(|account| account.batches.get(&key));
        must(committed == Some(&offset), || {
            format!("producer {id}: {key:?} is acknowledged at {offset}, and is at {committed:?}")
        })
    }
}

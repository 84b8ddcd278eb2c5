//! The open transactions of one partition: those with a batch but no marker yet.
//!
//! Unlike producer state, this is exact for one position of the log, and no entry may be applied to it twice.
//!
//! Bound: one transaction for each producer, which its coordinator ends after `transaction.timeout.ms`.

use std::collections::{BTreeMap, HashMap};

use jangbu_engine::Offset;
use jangbu_engine::batch::Header;

use jangbu_base::protocol::proto::partition as proto;

/// A transaction without a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer_id: i64,
    /// The producer epoch of its first batch.
    pub epoch: i16,
    /// Its first offset, which retention may have deleted.
    pub first: Offset,
    /// The largest timestamp of its first batch.
    pub timestamp: i64,
}

/// All of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenTransactions {
    by_first: BTreeMap<Offset, OpenTransaction>,
    first_by_producer: HashMap<i64, Offset>,
}

impl OpenTransactions {
    /// The first offset of the oldest one.
    pub fn first(&self) -> Option<Offset> {
        self.by_first.keys().next().copied()
    }

    /// The first offset of a producer's transaction.
    pub(crate) fn first_of(&self, producer_id: i64) -> Option<Offset> {
        self.first_by_producer.get(&producer_id).copied()
    }

    /// Whether one begins at `offset` or after it.
    pub(crate) fn has_begun_since(&self, offset: Offset) -> bool {
        self.by_first.last_key_value().is_some_and(|(first, _)| *first >= offset)
    }

    /// Oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &OpenTransaction> {
        self.by_first.values()
    }

    /// Applies a transactional data batch.
    pub fn record(&mut self, batch: &Header, base_offset: Offset) {
        self.insert(OpenTransaction {
            producer_id: batch.producer_id,
            epoch: batch.producer_epoch,
            first: base_offset,
            timestamp: batch.max_timestamp,
        });
    }

    /// False, with nothing changed, if the producer or the offset has a transaction already.
    fn insert(&mut self, open: OpenTransaction) -> bool {
        if self.first_of(open.producer_id).is_some() || self.by_first.contains_key(&open.first) {
            return false;
        }
        self.first_by_producer.insert(open.producer_id, open.first);
        self.by_first.insert(open.first, open);
        self.assert_indexed();
        true
    }

    /// Applies a marker, and returns the first offset of the transaction that it ends, if any.
    pub fn close(&mut self, producer_id: i64) -> Option<Offset> {
        let first = self.first_by_producer.remove(&producer_id)?;
        self.by_first.remove(&first);
        self.assert_indexed();
        Some(first)
    }

    fn assert_indexed(&self) {
        assert_eq!(
            self.by_first.len(),
            self.first_by_producer.len(),
            "every open transaction has exactly one producer"
        );
    }

    pub fn encode(&self) -> Vec<proto::OpenTransaction> {
        let encode = |open: &OpenTransaction| proto::OpenTransaction {
            producer_id: open.producer_id,
            epoch: i32::from(open.epoch),
            first_offset: open.first.0,
            timestamp: open.timestamp,
        };
        self.iter().map(encode).collect()
    }

    pub fn decode(stored: &[proto::OpenTransaction]) -> Result<Self, String> {
        let mut decoded = Self::default();
        for open in stored {
            let (producer_id, timestamp) = (open.producer_id, open.timestamp);
            let epoch = i16::try_from(open.epoch).map_err(|error| error.to_string())?;
            let first = Offset(open.first_offset);
            if !decoded.insert(OpenTransaction { producer_id, epoch, first, timestamp }) {
                return Err(format!("duplicate open transaction of producer {producer_id}"));
            }
        }
        Ok(decoded)
    }
}

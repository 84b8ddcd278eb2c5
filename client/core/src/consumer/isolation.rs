//! What a consumer sees of transactions (KIP-98).
//!
//! A broker that is asked for committed records responds up to the first transaction that is still open, with everything that is
//! there and the list of aborted transactions that it holds; the client leaves those out.

use std::collections::HashSet;

use kafka_protocol::messages::fetch_response::AbortedTransaction;

use crate::batch::Batch;

/// Which records of transactions are read. Records without one are always read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Isolation {
    /// All of them, including those of open and aborted transactions: `read_uncommitted` in Kafka.
    Uncommitted,
    /// Those of committed transactions, once they are: `read_committed` in Kafka. What comes behind an open transaction waits
    /// for its end.
    #[default]
    Committed,
}

impl Isolation {
    /// As it stands in requests.
    pub(crate) fn code(self) -> i8 {
        match self {
            Self::Uncommitted => 0,
            Self::Committed => 1,
        }
    }
}

/// The aborted transactions in one response for one partition.
#[derive(Debug, Default)]
pub(super) struct Aborted {
    /// First offset and producer of those whose first batch has yet to come, the next one last.
    ahead: Vec<(i64, i64)>,
    /// Producers whose batches belong to an aborted transaction until its marker.
    open: HashSet<i64>,
}

impl Aborted {
    pub(super) fn new(told: Option<Vec<AbortedTransaction>>) -> Self {
        let told = told.unwrap_or_default();
        let mut ahead: Vec<(i64, i64)> =
            told.iter().map(|one| (one.first_offset, one.producer_id.0)).collect();
        ahead.sort_unstable_by(|a, b| b.cmp(a));
        Self { ahead, open: HashSet::new() }
    }

    /// Whether `batch`, the next one of the response, was aborted.
    pub(super) fn has(&mut self, batch: &Batch) -> bool {
        while let Some((_, producer)) =
            self.ahead.pop_if(|(first_offset, _)| *first_offset < batch.end_offset)
        {
            self.open.insert(producer);
        }
        if batch.is_abort_marker() {
            self.open.remove(&batch.header.producer_id);
        }
        batch.header.is_transactional_data() && self.open.contains(&batch.header.producer_id)
    }
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use kafka_protocol::messages::fetch_response::AbortedTransaction;

    use super::Aborted;
    use crate::batch::{Batch, Builder, Identity, next_batch};
    use crate::{Compression, Record};

    const PLAIN: i16 = 0;
    const TRANSACTIONAL: i16 = 1 << 4;
    const MARKER: i16 = TRANSACTIONAL | 1 << 5;

    /// A batch of one record as a broker has it at `offset`.
    fn batch(offset: i64, producer_id: i64, attributes: i16, key: &'static [u8]) -> Batch {
        let mut builder = Builder::new();
        builder.push(&Record::new(Some(key), "value"), 0);
        let sealed = builder.seal(Compression::None, None).unwrap();
        let bytes = sealed.stamp(Identity { producer_id, epoch: 0 }, 0).into_bytes();
        let mut bytes = BytesMut::from(&bytes[..]);
        bytes[..8].copy_from_slice(&offset.to_be_bytes());
        bytes[21..23].copy_from_slice(&attributes.to_be_bytes());
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        next_batch(&mut Bytes::from(bytes)).unwrap().unwrap()
    }

    fn ends(offset: i64, producer_id: i64, commits: bool) -> Batch {
        batch(offset, producer_id, MARKER, if commits { &[0, 0, 0, 1] } else { &[0, 0, 0, 0] })
    }

    fn aborted(of: &[(i64, i64)]) -> Aborted {
        let one = |(producer, first): &(i64, i64)| {
            AbortedTransaction::default()
                .with_producer_id((*producer).into())
                .with_first_offset(*first)
        };
        Aborted::new(Some(of.iter().map(one).collect()))
    }

    #[test]
    fn what_a_producer_wrote_from_the_first_offset_to_the_marker_is_aborted_and_nothing_else() {
        let log = [
            (batch(0, 1, TRANSACTIONAL, b"k"), false),
            (ends(1, 1, true), false),
            (batch(2, 1, TRANSACTIONAL, b"k"), true),
            (batch(3, 2, TRANSACTIONAL, b"k"), false),
            (batch(4, 1, TRANSACTIONAL, b"k"), true),
            (batch(5, -1, PLAIN, b"k"), false),
            (ends(6, 2, true), false),
            (ends(7, 1, false), false),
            (batch(8, 1, TRANSACTIONAL, b"k"), false),
            (ends(9, 1, true), false),
            (batch(10, 2, TRANSACTIONAL, b"k"), true),
        ];
        let mut told = aborted(&[(2, 10), (1, 2)]);
        for (batch, expected) in log {
            assert_eq!(told.has(&batch), expected, "at {}", batch.header.base_offset);
        }
    }

    #[test]
    fn an_aborted_batch_has_no_records_and_neither_has_a_marker() {
        let count = |batch: &Batch| {
            let mut count = 0;
            batch.each(|_, _| count += 1).unwrap();
            count
        };
        let mut one = batch(0, 1, TRANSACTIONAL, b"k");
        assert_eq!(count(&one), 1);
        one.aborted = true;
        assert_eq!(count(&one), 0);
        assert_eq!(count(&ends(1, 1, false)), 0);
    }
}

//! The transactions of which a shard has replayed records but no marker.
//!
//! The cleaner does not wait for replay, so it may remove a marker that the shard has yet to read. The records would then
//! stay pending, and the producer's next marker would decide them. A marker outlives the records of its transaction, so
//! after reading over a gap the shard checks whether those records are still in the log. If none is, each was aborted
//! or has been superseded, and discarding them is correct either way.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use jangbu_engine::Offset;
use jangbu_engine::batch::Header;

/// The offsets that each open transaction spans, by producer id.
#[derive(Debug, Clone, Default)]
pub(super) struct OpenTransactions(BTreeMap<i64, Range<Offset>>);

impl OpenTransactions {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records that the batch at `offset` belongs to the transaction of `producer_id`.
    pub(super) fn add(&mut self, producer_id: i64, offset: Offset) {
        self.0.entry(producer_id).or_insert(offset..offset).end = Offset(offset.0 + 1);
    }

    /// Ends a transaction. False if it was not open.
    pub(super) fn close(&mut self, producer_id: i64) -> bool {
        self.0.remove(&producer_id).is_some()
    }

    /// The producers whose transaction has no record left in the log. `read` returns batches from an offset on.
    ///
    /// # Errors
    /// That of `read`.
    pub(super) async fn cleaned<E, F>(self, read: impl Fn(Offset) -> F) -> Result<Vec<i64>, E>
    where
        F: Future<Output = Result<Vec<Bytes>, E>>,
    {
        let mut cleaned = Vec::new();
        for (producer_id, span) in self.0 {
            let (mut from, mut is_present) = (span.start, false);
            while from < span.end && !is_present {
                let batches = read(from).await?;
                is_present = has_records(&batches, producer_id, span.end);
                from = end_of(&batches).filter(|end| *end > from).unwrap_or(span.end);
            }
            if !is_present {
                cleaned.push(producer_id);
            }
        }
        Ok(cleaned)
    }
}

/// Whether some offset in `range` has no record in `batches`, which were read from that range.
pub(super) fn has_gap<'a>(batches: impl Iterator<Item = &'a Bytes>, range: Range<Offset>) -> bool {
    let headers = batches.filter_map(|batch| Header::parse_stored(batch).ok());
    let records: i64 = headers.map(|header| i64::from(header.record_count)).sum();
    records != range.end.0 - range.start.0
}

/// Whether a batch that starts before `end` has transactional records of the producer.
fn has_records(batches: &[Bytes], producer_id: i64, end: Offset) -> bool {
    batches.iter().filter_map(|batch| Header::parse_stored(batch).ok()).any(|header| {
        let is_data = !header.is_control() && header.record_count > 0;
        is_data && header.producer_id == producer_id && header.base_offset < end
    })
}

fn end_of(batches: &[Bytes]) -> Option<Offset> {
    let last = Header::parse_stored(batches.last()?).ok()?;
    Some(Offset(last.base_offset.0.saturating_add(i64::from(last.last_offset_delta) + 1)))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::super::batch;
    use super::*;

    /// A batch of one record at `offset`.
    fn stored(offset: i64, producer_id: Option<i64>) -> Bytes {
        let pair = (Bytes::from_static(b"k"), None);
        let mut batch = batch::encode(&[&pair], producer_id.map(|id| (id, 0)), 1).to_vec();
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch.into()
    }

    /// Which of producers 1 (offsets 0 and 4) and 2 (offset 2) are cleaned in a log that is read one batch at a time.
    async fn cleaned(log: &[(i64, Option<i64>)]) -> Vec<i64> {
        let mut open = OpenTransactions::default();
        for (producer_id, offset) in [(1, 0), (2, 2), (1, 4)] {
            open.add(producer_id, Offset(offset));
        }
        let read = |from: Offset| {
            let next = log.iter().find(|(offset, _)| *offset >= from.0);
            let batches = next.map(|(offset, producer_id)| stored(*offset, *producer_id));
            std::future::ready(Ok::<Vec<Bytes>, Infallible>(batches.into_iter().collect()))
        };
        open.cleaned(read).await.unwrap()
    }

    #[tokio::test]
    async fn a_transaction_stays_open_while_any_of_its_batches_is_in_the_log() {
        assert!(cleaned(&[(0, Some(1)), (2, Some(2))]).await.is_empty());
        assert_eq!(cleaned(&[(1, None), (3, None), (4, Some(1))]).await, [2]);
        assert_eq!(cleaned(&[]).await, [1, 2]);
    }

    #[tokio::test]
    async fn the_next_transaction_of_a_producer_does_not_keep_a_cleaned_one_open() {
        assert_eq!(cleaned(&[(2, Some(2)), (6, Some(1))]).await, [1]);
    }

    #[test]
    fn a_missing_offset_is_a_gap() {
        let batches = [stored(3, None), stored(4, Some(1))];
        assert!(!has_gap(batches.iter(), Offset(3)..Offset(5)));
        assert!(has_gap(batches.iter(), Offset(2)..Offset(5)));
        assert!(has_gap(batches[..0].iter(), Offset(2)..Offset(3)));
    }
}

//! What a consumer hands out: a place, and a batch of records as it is in the log.

use std::sync::Arc;

use bytes::Bytes;

use super::progress::Tracker;
use crate::batch::{Batch, Reader};
use crate::{Compression, Error, Received, Record, Result};

/// A partition of a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition, counted from 0.
    pub partition: i32,
}

impl TopicPartition {
    /// A partition of a topic.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }
}

impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A batch of records as it is in the log; its checksum was right. Nothing of it is copied or decompressed until
/// [`RecordBatch::records`].
#[derive(Debug)]
pub struct RecordBatch {
    pub(super) place: TopicPartition,
    /// Records below are not wanted: brokers respond with whole batches.
    pub(super) from: i64,
    pub(super) batch: Batch,
    /// Set once records are taken one by one, which moves `from`.
    reader: Option<Reader>,
    /// Set while its offsets count as unprocessed, so that those without a record can be cleared.
    tracker: Option<Tracker>,
    /// Where its partition's position is shown, once records are taken one by one.
    pub(super) shown: Option<Tracker>,
}

impl RecordBatch {
    pub(super) fn new(
        place: TopicPartition,
        from: i64,
        batch: Batch,
        tracker: Option<Tracker>,
    ) -> Self {
        Self { place, from, batch, reader: None, tracker, shown: None }
    }

    /// Where it was read.
    pub fn place(&self) -> &TopicPartition {
        &self.place
    }

    /// The offset of its first record when it was written; compaction may have taken that record.
    pub fn base_offset(&self) -> i64 {
        self.batch.header.base_offset.0
    }

    /// The offset after its last record.
    pub fn end_offset(&self) -> i64 {
        self.batch.end_offset
    }

    /// How many records it tells of, with those below the position that was asked for.
    pub fn count(&self) -> usize {
        usize::try_from(self.batch.count()).unwrap_or(0)
    }

    /// Whether it holds markers of transactions instead of records.
    pub fn is_control(&self) -> bool {
        self.batch.is_control()
    }

    /// How its records are compressed; `None` if that codec is unknown.
    pub fn compression(&self) -> Option<Compression> {
        self.batch.compression()
    }

    /// The whole batch in Kafka's format 2, header included.
    pub fn bytes(&self) -> &Bytes {
        &self.batch.bytes
    }

    /// Its records from the position on that was asked for; none if it holds markers.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if they do not decompress or decode.
    pub fn records(&self) -> Result<Vec<Received>> {
        // What the header claims is not checked yet; no record takes less than a few bytes.
        let mut all = Vec::with_capacity(self.count().min(self.bytes().len() / 8));
        let done = self.batch.each(|offset, record| {
            if offset >= self.from {
                all.push(self.received(offset, record));
            }
        });
        done.map(|()| all).map_err(|reason| self.corrupt(reason))
    }

    #[inline]
    fn received(&self, offset: i64, record: Record) -> Received {
        let TopicPartition { topic, partition } = &self.place;
        Received { topic: Arc::clone(topic), partition: *partition, offset, record }
    }

    /// Whether some of its records have been taken.
    pub(super) fn is_open(&self) -> bool {
        self.reader.is_some()
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.from >= self.end_offset()
    }

    /// Takes records until `all` has `records_max`, or none is left.
    pub(super) fn take(&mut self, all: &mut Vec<Received>, records_max: usize) -> Result<()> {
        let left = self.open()?.left;
        all.reserve(left.min(records_max - all.len()));
        while all.len() < records_max
            && let Some(received) = self.next_record()?
        {
            all.push(received);
        }
        Ok(())
    }

    /// The memory that the records taken from it keep.
    pub(super) fn plain_bytes(&self) -> usize {
        self.reader.as_ref().map_or(0, Reader::bytes).max(self.bytes().len())
    }

    #[inline]
    fn open(&mut self) -> Result<&mut Reader> {
        if self.reader.is_none() {
            self.reader = Some(self.batch.reader().map_err(|reason| self.corrupt(reason))?);
        }
        Ok(self.reader.get_or_insert_default())
    }

    /// Takes the next record. An error is returned again by the next call.
    #[inline]
    pub(super) fn next_record(&mut self) -> Result<Option<Received>> {
        self.open()?;
        while let Some(reader) = self.reader.as_mut().filter(|reader| reader.left > 0) {
            let (offset, record) = match self.batch.read(reader) {
                Ok(read) => read,
                Err(reason) => return Err(self.corrupt(reason)),
            };
            let is_last = reader.left == 0;
            if offset >= self.from {
                self.skip_to(offset);
                self.from = offset + 1;
                if is_last {
                    self.skip_to(self.end_offset());
                }
                return Ok(Some(self.received(offset, record)));
            }
        }
        self.skip_to(self.end_offset());
        Ok(None)
    }

    /// Passes offsets that have no record.
    #[inline]
    fn skip_to(&mut self, offset: i64) {
        if self.from < offset
            && let Some(tracker) = &self.tracker
        {
            tracker.lock().clear(self.from..offset);
        }
        self.from = offset;
    }

    /// The batch for the application. If it is tracked, only the offsets of its records stay unprocessed.
    pub(super) fn into_public(mut self) -> Self {
        if self.tracker.is_some() {
            let from = self.from;
            self.skip_to(from.max(self.base_offset()));
            if i64::from(self.batch.count()) != self.end_offset() - self.base_offset() {
                while let Ok(Some(_)) = self.next_record() {}
            }
            self.from = from;
        }
        Self { reader: None, tracker: None, shown: None, ..self }
    }

    fn corrupt(&self, reason: String) -> Error {
        let TopicPartition { topic, partition } = &self.place;
        let offset = self.from.max(self.batch.header.base_offset.0);
        Error::Corrupt { topic: topic.to_string(), partition: *partition, offset, reason }
    }
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};

    use super::{RecordBatch, TopicPartition};
    use crate::batch::{Builder, Identity, next_batch};
    use crate::{Compression, Record};

    /// A batch of `count` records that the broker has put at `base`.
    fn batch(base: i64, count: u8, from: i64) -> RecordBatch {
        let mut builder = Builder::new();
        for number in 0..count {
            builder.push(&Record::new(None::<Bytes>, vec![number]), 0);
        }
        let sealed = builder.seal(Compression::Lz4, None).unwrap().stamp(Identity::NONE, -1);
        let mut bytes = BytesMut::from(&sealed.into_bytes()[..]);
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        let batch = next_batch(&mut bytes.freeze()).unwrap().unwrap();
        RecordBatch::new(TopicPartition::new("t", 0), from, batch, None)
    }

    #[test]
    fn records_below_the_position_are_left_out() {
        let offsets = |batch: RecordBatch| -> Vec<i64> {
            batch.records().unwrap().iter().map(|received| received.offset).collect()
        };
        assert_eq!(offsets(batch(10, 5, 12)), [12, 13, 14]);
        assert_eq!(offsets(batch(10, 5, 0)), [10, 11, 12, 13, 14]);
        assert_eq!(offsets(batch(10, 5, 15)), [0; 0]);
    }

    #[test]
    fn a_batch_is_the_bytes_of_the_log() {
        let whole = batch(10, 5, 0);
        assert_eq!((whole.base_offset(), whole.end_offset(), whole.count()), (10, 15, 5));
        assert_eq!(whole.compression(), Some(Compression::Lz4));
        assert_eq!(whole.bytes()[..8], 10_i64.to_be_bytes());
    }
}

//! A batch in the producer: the records, who waits for them, and the bytes on the wire.
//!
//! Its identity and sequence are stamped in when it is first sent, and stay over all attempts. One that is too large for the
//! broker is sent in parts, each as if it were the batch; whoever waits for its records hears of all of them at the end.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use bytes::{Bytes, BytesMut};

use super::ProducerConfig;
use super::delivery::{Part, Promise};
use crate::batch::{Builder, Identity, Sealed, Stamped, next_batch};
use crate::{Error, Record, Result};

/// Records that travel together, and who waits for them.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) id: u64,
    pub(super) created: Instant,
    content: Content,
    /// What is to be sent behind `content`, of a batch that was too large.
    later: VecDeque<Builder>,
    /// What became of the parts that are completed, and how many records they have.
    parts: Vec<Part>,
    completed: i32,
    /// How many of those are in the log.
    written: i32,
    /// Where it goes, once it is sent in parts.
    partition: i32,
    promise: Promise,
    reserved: usize,
    /// The sequence of its first record, once it has been sent.
    pub(super) sequence: Option<i32>,
    pub(super) attempts: u32,
    /// Whether an attempt may have been appended.
    pub(super) in_doubt: bool,
    /// Whether those who wait were told that it is given up, while it was in flight.
    pub(super) is_abandoned: bool,
    /// Whether it was in a request that was too large, and shares none any more.
    pub(super) needs_own_request: bool,
    /// Why the last completed attempt failed.
    pub(super) refused: Option<Arc<Error>>,
}

#[derive(Debug)]
enum Content {
    Open(Builder),
    /// Being compressed elsewhere.
    Sealing {
        bytes: usize,
        count: i32,
    },
    Sealed(Sealed),
}

/// A batch whose time has ended, for the sender to count and to give its bytes back.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) delivered: usize,
    pub(super) failed: usize,
    pub(super) batches: usize,
    pub(super) bytes: usize,
    pub(super) retries: usize,
    pub(super) released: usize,
    /// How long each batch that was acknowledged took.
    pub(super) took: Vec<std::time::Duration>,
    /// What the records of those batches lay in, if nobody else holds it.
    pub(super) memory: Vec<BytesMut>,
    /// Why the first of the failed records failed.
    pub(super) error: Option<Error>,
    /// What [`Queues::finish`](super::queues::Queues::finish) has taken from the fields above, to be reported outside its lock.
    pub(super) reports: Vec<Report>,
}

/// What has ended in one topic.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) topic: Arc<str>,
    pub(super) stats: super::Stats,
    pub(super) took: Vec<std::time::Duration>,
    pub(super) error: Option<Error>,
}

/// A batch to be sent.
#[derive(Debug)]
pub(super) struct Taken {
    pub(super) id: u64,
    pub(super) batch: Stamped,
    pub(super) repeated: bool,
}

impl Batch {
    /// An empty batch that grows in this memory.
    pub(super) fn new(id: u64, memory: BytesMut) -> Self {
        Self {
            id,
            created: Instant::now(),
            content: Content::Open(Builder::within(memory)),
            later: VecDeque::new(),
            parts: Vec::new(),
            completed: 0,
            written: 0,
            partition: -1,
            promise: Promise::default(),
            reserved: 0,
            sequence: None,
            attempts: 0,
            in_doubt: false,
            is_abandoned: false,
            needs_own_request: false,
            refused: None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match &self.content {
            Content::Open(builder) => builder.len(),
            Content::Sealing { bytes, .. } => *bytes,
            Content::Sealed(sealed) => sealed.len(),
        }
    }

    /// Appends a record. Returns its completion, and its place.
    pub(super) fn push(
        &mut self,
        record: &Record,
        reserved: usize,
        now_ms: i64,
    ) -> (&Promise, i32) {
        let Content::Open(builder) = &mut self.content else {
            panic!("a closed batch is not open")
        };
        let index = builder.count();
        builder.push(record, now_ms);
        self.reserved += reserved;
        (&self.promise, index)
    }

    /// How many records are yet to be completed.
    pub(super) fn count(&self) -> i32 {
        self.part_count() + self.later.iter().map(Builder::count).sum::<i32>()
    }

    /// How many of them are sent together.
    fn part_count(&self) -> i32 {
        match &self.content {
            Content::Open(builder) => builder.count(),
            Content::Sealing { count, .. } => *count,
            Content::Sealed(sealed) => sealed.count,
        }
    }

    /// Gives away what is to be compressed. Until [`Batch::sealed`] the batch cannot be sent.
    pub(super) fn begin_sealing(&mut self) -> Option<Builder> {
        let (bytes, count) = (self.bytes(), self.part_count());
        match std::mem::replace(&mut self.content, Content::Sealing { bytes, count }) {
            Content::Open(builder) => Some(builder),
            other => {
                self.content = other;
                None
            }
        }
    }

    pub(super) fn is_sealing(&self) -> bool {
        matches!(self.content, Content::Sealing { .. })
    }

    /// Takes what has been compressed.
    pub(super) fn sealed(&mut self, sealed: Sealed) {
        self.content = Content::Sealed(sealed);
    }

    /// The batch as it goes on the wire.
    pub(super) fn stamp(
        &mut self,
        identity: Identity,
        sequence: i32,
        config: &ProducerConfig,
    ) -> Result<Stamped> {
        if let Some(builder) = self.begin_sealing() {
            let sealed = builder.seal(config.compression, config.compression_level)?;
            self.content = Content::Sealed(sealed);
        }
        match &self.content {
            Content::Sealed(sealed) => Ok(sealed.stamp(identity, sequence)),
            _ => Err(Error::Invalid("cannot send a batch while it is being compressed".into())),
        }
    }

    /// Whether one record is sent by itself.
    pub(super) fn is_alone(&self) -> bool {
        self.part_count() < 2
    }

    /// Divides what was too large for the broker; the bytes of the larger half. `None` if it cannot be read.
    pub(super) fn split(&mut self, partition: i32) -> Option<usize> {
        let Content::Sealed(sealed) = &self.content else { return None };
        let (header, records) = sealed.stamp(Identity::NONE, -1).finish();
        let mut bytes = Bytes::from([&header[..], &records].concat());
        let mut parts = [BytesMut::new(), BytesMut::new()].map(Builder::within);
        let half = i64::from(sealed.count / 2);
        let read = next_batch(&mut bytes).map(|batch| {
            batch.map(|batch| {
                batch.each(|at, record| parts[usize::from(at >= half)].push(&record, 0))
            })
        });
        let [first, second] = parts;
        if !matches!(read, Ok(Some(Ok(())))) || first.count() + second.count() != sealed.count {
            return None;
        }
        let bytes = first.len().max(second.len());
        self.content = Content::Open(first);
        self.later.push_front(second);
        self.partition = partition;
        Some(bytes)
    }

    /// Whether it was divided.
    pub(super) fn is_split(&self) -> bool {
        !self.later.is_empty() || !self.parts.is_empty()
    }

    /// Notes what became of the part in flight, and turns to the next. False if there is none.
    pub(super) fn go_on(&mut self, base: Result<Option<i64>>, outcome: &mut Outcome) -> bool {
        let count = self.part_count();
        if base.is_ok() {
            outcome.bytes += self.bytes();
            self.written += count;
            self.sequence = self.sequence.map(|sequence| sequence_after(sequence, count));
        }
        if let Err(error) = &base {
            outcome.error.get_or_insert_with(|| error.clone());
        }
        self.parts.push(Part { first: self.completed, base: base.map_err(Arc::new) });
        self.completed += count;
        (self.in_doubt, self.refused, self.attempts) = (false, None, 0);
        let next = self.later.pop_front();
        let has_next = next.is_some();
        // What was the last part holds no more records.
        self.content = Content::Open(next.unwrap_or_else(|| Builder::within(BytesMut::new())));
        has_next
    }

    /// Tells every waiter where its record is.
    pub(super) fn deliver(self, partition: i32, base: Option<i64>, outcome: &mut Outcome) {
        if !self.is_abandoned {
            outcome.batches += 1;
            outcome.took.push(self.created.elapsed());
            outcome.bytes += self.bytes();
            outcome.delivered += self.records();
        }
        outcome.released += self.reserved;
        self.promise.deliver(partition, base);
        if let Content::Sealed(sealed) = self.content {
            outcome.memory.extend(sealed.into_memory());
        }
    }

    /// The same for one whose parts are all completed.
    pub(super) fn deliver_parts(self, outcome: &mut Outcome) {
        if !self.is_abandoned {
            let written = usize::try_from(self.written).unwrap_or(0);
            outcome.batches += 1;
            outcome.took.push(self.created.elapsed());
            outcome.delivered += written;
            outcome.failed += self.records().saturating_sub(written);
        }
        outcome.released += self.reserved;
        self.promise.deliver_parts(self.partition, self.parts);
    }

    /// Tells every waiter that its record is given up.
    pub(super) fn fail(mut self, error: &Error, outcome: &mut Outcome) {
        self.abandon(error, outcome);
        outcome.released += self.reserved;
    }

    /// The same while it is in flight. Its bytes are given back when it has come to its end.
    pub(super) fn abandon(&mut self, error: &Error, outcome: &mut Outcome) {
        if self.is_abandoned {
            return;
        }
        self.is_abandoned = true;
        outcome.error.get_or_insert_with(|| error.clone());
        let written = usize::try_from(self.written).unwrap_or(0);
        outcome.delivered += written;
        outcome.failed += self.records().saturating_sub(written);
        if self.parts.is_empty() {
            self.promise.fail(error);
        } else {
            let rest = Part { first: self.completed, base: Err(Arc::new(error.clone())) };
            let parts = self.parts.iter().cloned().chain([rest]).collect();
            self.promise.deliver_parts(self.partition, parts);
        }
    }

    /// How many records it was made of.
    pub(super) fn records(&self) -> usize {
        usize::try_from(self.completed + self.count()).unwrap_or(0)
    }
}

/// The sequence `count` records later; after the last one comes 0.
pub(super) fn sequence_after(sequence: i32, count: i32) -> i32 {
    sequence.wrapping_add(count) & i32::MAX
}

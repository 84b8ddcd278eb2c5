//! The stream of one partition, and the inbox through which the consumer feeds it.
//!
//! Invariant: a stream returns a record only under the inbox's lock, and only if the inbox has been neither cleared nor ended
//! since its batch was taken. So the consumer always knows which records were returned.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker, ready};
use std::time::Instant;

use futures_util::Stream;
use tokio::sync::Notify;

use super::transactional::Transactional;
use crate::consumer::position::{NEGATIVE, Target, refusal};
use crate::consumer::progress::Tracker;
use crate::{CommitMode, Error, Position, Received, RecordBatch, Result, TopicPartition};

#[derive(Debug, Default)]
struct Inbox {
    batches: VecDeque<RecordBatch>,
    bytes: usize,
    /// Comes after the batches.
    error: Option<Error>,
    /// The next offset to return, unless nothing was pushed since the last clear.
    position: Option<i64>,
    /// Changes when the batch that the stream holds becomes invalid.
    generation: u64,
    seek: Option<Target>,
    /// Set while the stream waits.
    waker: Option<Waker>,
    /// The stream has been polled since the consumer last looked.
    was_polled: bool,
    /// The consumer waits until it holds fewer bytes than this.
    wanted_below: usize,
    is_ended: bool,
    is_dropped: bool,
}

impl Inbox {
    fn clear(&mut self) {
        self.batches.clear();
        (self.bytes, self.error) = (0, None);
        self.generation += 1;
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            self.was_polled = true;
            waker.wake();
        }
    }
}

fn lock(inbox: &Mutex<Inbox>) -> MutexGuard<'_, Inbox> {
    inbox.lock().expect("no code panics while it holds this lock")
}

/// The consumer's end of a stream. Dropping it ends the stream.
#[derive(Debug)]
pub(in crate::consumer) struct Inlet {
    inbox: Arc<Mutex<Inbox>>,
    polled: Instant,
    mode: CommitMode,
}

pub(super) struct Status {
    /// When the stream was last seen to be polled, or waiting.
    pub(super) polled: Instant,
    pub(super) seek: Option<Target>,
    pub(super) is_dropped: bool,
}

pub(super) fn new(
    place: &TopicPartition,
    tracker: &Tracker,
    wake: &Arc<Notify>,
    mode: CommitMode,
    transactional: Option<Transactional>,
) -> (Inlet, PartitionStream) {
    let inbox = Arc::new(Mutex::new(Inbox::default()));
    let stream = PartitionStream {
        place: place.clone(),
        inbox: Arc::clone(&inbox),
        tracker: tracker.clone(),
        wake: Arc::clone(wake),
        marks: mode == CommitMode::Returned,
        transactional,
        position: None,
        refusal: None,
        current: None,
        generation: 0,
        returned: None,
    };
    (Inlet { inbox, polled: Instant::now(), mode }, stream)
}

impl Inlet {
    pub(super) fn push(&self, batch: RecordBatch) {
        let mut inbox = lock(&self.inbox);
        inbox.position.get_or_insert(batch.from);
        if inbox.seek.is_none() {
            inbox.bytes += batch.bytes().len();
            inbox.batches.push_back(batch);
            inbox.wake();
        }
    }

    pub(super) fn fail(&self, error: Error) {
        let mut inbox = lock(&self.inbox);
        if inbox.seek.is_none() {
            inbox.error = Some(error);
            inbox.wake();
        }
    }

    /// Whether it holds fewer than `bytes`. If not, the stream wakes the consumer once it does.
    pub(in crate::consumer) fn has_capacity(&self, bytes: usize) -> bool {
        let mut inbox = lock(&self.inbox);
        let has_capacity = inbox.bytes < bytes.max(1);
        inbox.wanted_below = if has_capacity { 0 } else { bytes.max(1) };
        has_capacity
    }

    /// Takes back what the stream has not returned, and tells where that begins.
    pub(in crate::consumer) fn clear(&self) -> Option<i64> {
        let mut inbox = lock(&self.inbox);
        inbox.clear();
        inbox.position.take()
    }

    pub(super) fn status(&mut self, now: Instant, is_paused: bool) -> Status {
        let mut inbox = lock(&self.inbox);
        if std::mem::take(&mut inbox.was_polled) || inbox.waker.is_some() || is_paused {
            self.polled = now;
        }
        Status { polled: self.polled, seek: inbox.seek.take(), is_dropped: inbox.is_dropped }
    }

    pub(in crate::consumer) fn end(&self) {
        let mut inbox = lock(&self.inbox);
        inbox.is_ended = true;
        inbox.clear();
        inbox.wake();
    }

    /// Whether a record that was returned can still be marked as processed.
    pub(in crate::consumer) fn can_mark(&self) -> bool {
        self.mode == CommitMode::Processed || !lock(&self.inbox).is_dropped
    }
}

impl Drop for Inlet {
    fn drop(&mut self) {
        self.end();
    }
}

/// The records of one partition, in order. It ends when the partition is revoked or lost, or the consumer is closed.
///
/// A record is committed once the stream is asked for the next one; with
/// [`CommitMode::Processed`], once it is marked; with [`CommitMode::Transactional`], by a transaction. A revocation waits for
/// that, up to [`GroupConfig::revocation_timeout`](crate::GroupConfig::revocation_timeout).
///
/// A stream that is not polled holds up only its own partition. If it is dropped before its end, for example by a panic, a new
/// one starts at the first unprocessed record a second later.
#[derive(Debug)]
pub struct PartitionStream {
    pub(super) place: TopicPartition,
    inbox: Arc<Mutex<Inbox>>,
    pub(super) tracker: Tracker,
    wake: Arc<Notify>,
    /// Asking for the next record marks the previous one as processed.
    marks: bool,
    pub(super) transactional: Option<Transactional>,
    /// The next offset to return, once a record or a seek has shown it.
    pub(super) position: Option<i64>,
    /// The error of a seek, until it is returned.
    refusal: Option<Error>,
    /// The batch that is being decoded, and the inbox's generation when it was taken.
    current: Option<RecordBatch>,
    generation: u64,
    /// The offset of the last record, until the next is asked for.
    returned: Option<i64>,
}

impl PartitionStream {
    /// Its partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.place
    }

    /// The next record, or `None` at the end of the stream. Cancellation-safe.
    ///
    /// # Errors
    /// Those of [`Consumer::poll`](crate::Consumer::poll) that concern this partition. The stream stays usable.
    pub async fn next_record(&mut self) -> Result<Option<Received>> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await.transpose()
    }

    /// Continues at `offset`. An earlier record that is not processed still holds the commit back, and a replacement starts there.
    /// A negative offset moves nothing, and the stream's next call fails.
    pub fn seek(&mut self, offset: i64) {
        if offset < 0 {
            self.refusal = Some(refusal("seek in", &self.place, NEGATIVE));
            return;
        }
        self.move_to_offset(offset, Target::Offset);
    }

    pub(super) fn move_to_offset(&mut self, offset: i64, target: fn(i64) -> Target) {
        // A record that is to be repeated has not been processed.
        self.returned.take_if(|returned| *returned >= offset);
        self.move_to(target(offset));
        self.position = Some(offset);
    }

    /// Continues at the beginning, the end, or the first record of a time.
    pub fn seek_to(&mut self, at: Position) {
        self.move_to(Target::Position(at));
    }

    fn move_to(&mut self, target: Target) {
        self.mark_returned();
        self.position = None;
        self.transactional.iter_mut().for_each(Transactional::cancel_rewind);
        let mut inbox = lock(&self.inbox);
        inbox.clear();
        inbox.seek = Some(target);
        self.wake.notify_one();
    }

    fn mark_returned(&mut self) {
        if let Some(offset) = self.returned.take().filter(|_| self.marks) {
            self.tracker.lock().clear(offset..offset + 1);
        }
    }
}

impl Stream for PartitionStream {
    type Item = Result<Received>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if let Some(error) = this.refusal.take() {
            return Poll::Ready(Some(Err(error)));
        }
        this.mark_returned();
        if this.transactional.as_ref().is_some_and(Transactional::is_rewinding) {
            // Waiting for the committed offset counts as polling, and ends with the stream.
            let mut inbox = lock(&this.inbox);
            if inbox.is_ended {
                return Poll::Ready(None);
            }
            inbox.waker = Some(context.waker().clone());
            drop(inbox);
            let rewound = ready!(this.poll_rewind(context));
            lock(&this.inbox).wake();
            rewound?;
        }
        let budget = ready!(tokio::task::coop::poll_proceed(context));
        loop {
            // Decompression happens outside the lock.
            let next = this.current.as_mut().and_then(|batch| batch.next_record().transpose());
            let mut inbox = lock(&this.inbox);
            inbox.was_polled = true;
            if inbox.is_ended {
                this.current = None;
                return Poll::Ready(None);
            }
            if this.generation == inbox.generation
                && let Some(batch) = &this.current
            {
                (inbox.position, this.position) = (Some(batch.from), Some(batch.from));
                this.tracker.show_position(batch.from);
                if let Some(next) = next {
                    this.returned = next.as_ref().ok().map(|received| received.offset);
                    budget.made_progress();
                    return Poll::Ready(Some(next));
                }
            }
            (this.current, this.generation) = (inbox.batches.pop_front(), inbox.generation);
            let Some(batch) = &this.current else {
                let Some(error) = inbox.error.take() else {
                    inbox.waker = Some(context.waker().clone());
                    return Poll::Pending;
                };
                return Poll::Ready(Some(Err(error)));
            };
            inbox.bytes -= batch.bytes().len();
            if inbox.bytes < inbox.wanted_below {
                inbox.wanted_below = 0;
                this.wake.notify_one();
            }
        }
    }
}

impl Drop for PartitionStream {
    fn drop(&mut self) {
        lock(&self.inbox).is_dropped = true;
        self.wake.notify_one();
    }
}

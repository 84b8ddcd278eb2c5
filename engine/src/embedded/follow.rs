//! A stream that reads a log and then follows its tail.
//!
//! Invariant: a poll reads only what is in memory. The store's threads read the rest.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_core::{FusedStream, Stream};

use super::error::Result;
use super::log::Log;
use super::read::forward::{Fetched, Forward};
use super::record::Record;
use super::tail::Wait;
use super::task::Task;
use crate::ids::Offset;

/// The stream of [`Log::follow`]. It works with any executor, and holds about 1 MiB, or one append if that is larger.
///
/// It ends only after an error: [`Error::Closed`](super::Error::Closed), [`Error::Deleted`](super::Error::Deleted),
/// [`Error::OutOfRange`](super::Error::OutOfRange) if its records were deleted before it has read them, or damage.
///
/// ```
/// # use jangbu_engine::embedded::{Log, Result};
/// async fn print(log: &Log) -> Result<()> {
///     let mut records = log.follow(log.start());
///     while let Some(record) = records.next().await {
///         println!("{:?}", record?.value());
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug)]
#[must_use = "it reads nothing unless it is polled"]
pub struct Follow {
    log: Log,
    front: Forward,
    state: State,
}

#[derive(Debug)]
enum State {
    Decoding,
    Waiting(Wait),
    Reading(Task<Fetched>),
    Failed,
}

impl Follow {
    pub(super) fn new(log: Log, position: u64) -> Self {
        Self { log, front: Forward::new(position), state: State::Decoding }
    }

    /// The offset from which it continues. Keep it, with the [id](Log::id) of the log, to resume later.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.front.position
    }

    /// The next record, as `StreamExt::next` returns it. Dropping the future loses no record.
    pub async fn next(&mut self) -> Option<Result<Record>> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    fn poll_record(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Record>>> {
        loop {
            match &mut self.state {
                State::Decoding => {}
                State::Waiting(wait) => ready!(Pin::new(wait).poll(context))?,
                State::Reading(task) => {
                    self.front.fill(ready!(Pin::new(task).poll(context))?, u64::MAX)
                }
                State::Failed => return Poll::Ready(None),
            }
            self.state = State::Decoding;
            if let Some(record) = self.front.next(u64::MAX)? {
                return Poll::Ready(Some(Ok(record)));
            }
            let (log, from, bytes) = (&self.log.open, self.front.position, self.front.read_bytes);
            if from == log.tail.end() {
                self.state = State::Waiting(log.tail.wait(from));
            } else if log.partition.is_cached(Offset(from.cast_signed())) {
                self.front.fill(Fetched::read(log, from, bytes)?, u64::MAX);
            } else {
                let read = Task::start(&self.log, move |log, _| Fetched::read(log, from, bytes));
                self.state = State::Reading(read);
            }
        }
    }
}

impl Stream for Follow {
    type Item = Result<Record>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Record>>> {
        let this = self.get_mut();
        let next = ready!(this.poll_record(context));
        if matches!(next, Some(Err(_))) {
            this.state = State::Failed;
        }
        Poll::Ready(next)
    }
}

impl FusedStream for Follow {
    fn is_terminated(&self) -> bool {
        matches!(self.state, State::Failed)
    }
}

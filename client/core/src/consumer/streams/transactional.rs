//! Exactly-once processing with a partition stream (KIP-447).
//!
//! Invariants:
//! - A record is unprocessed until a transaction has committed an offset beyond it.
//! - A stream that is new or rewound returns nothing until the coordinator has told it the committed offset,
//!   which it does only once the partition's pending transactions have ended.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use super::PartitionStream;
use crate::consumer::position::Target;
use crate::task::Task;
use crate::{Committer, Error, GroupMetadata, Result, TopicPartition};

/// What a stream needs with [`CommitMode::Transactional`](crate::CommitMode::Transactional).
#[derive(Debug)]
pub(super) struct Transactional {
    committer: Committer,
    is_subscribed: bool,
    is_rewinding: bool,
    /// Started by a poll, so that the application has ended the earlier transaction by then.
    lookup: Option<Task<Option<i64>>>,
}

impl Transactional {
    pub(super) fn new(committer: Committer, is_subscribed: bool, is_rewinding: bool) -> Self {
        Self { committer, is_subscribed, is_rewinding, lookup: None }
    }

    pub(super) fn is_rewinding(&self) -> bool {
        self.is_rewinding
    }

    pub(super) fn cancel_rewind(&mut self) {
        (self.is_rewinding, self.lookup) = (false, None);
    }
}

fn not_transactional() -> Error {
    let reason =
        "transactions on a partition stream require a group and `CommitMode::Transactional`";
    Error::Invalid(reason.into())
}

impl PartitionStream {
    /// The offset after the records that it has returned, for
    /// [`TransactionalProducer::send_offsets`](crate::TransactionalProducer::send_offsets). Empty while it is unknown, as after a rewind.
    pub fn positions(&self) -> BTreeMap<TopicPartition, i64> {
        self.position.map(|offset| (self.place.clone(), offset)).into_iter().collect()
    }

    /// The membership now, for the same call. Take it anew for each transaction. Once the partition has been released, that
    /// call fails as [`Abortable`](crate::TransactionError::Abortable), and the next owner repeats the records.
    ///
    /// # Errors
    /// [`Error::Invalid`] without a group and [`CommitMode::Transactional`](crate::CommitMode::Transactional).
    pub fn group_metadata(&self) -> Result<GroupMetadata> {
        let own = self.transactional.as_ref().ok_or_else(not_transactional)?;
        let partition = std::iter::once((&self.place, &self.tracker, self.position));
        Ok(GroupMetadata::of(&own.committer, own.is_subscribed, partition))
    }

    /// Continues at the first record that no transaction has committed, as is needed after an abort.
    ///
    /// # Errors
    /// As [`PartitionStream::group_metadata`]. An error of the offset's lookup comes from the stream, which then tries again.
    pub fn rewind(&mut self) -> Result<()> {
        let own = self.transactional.as_mut().ok_or_else(not_transactional)?;
        (own.is_rewinding, own.lookup, self.position) = (true, None, None);
        Ok(())
    }

    pub(super) fn poll_rewind(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        let Some(own) = &mut self.transactional else { return Poll::Ready(Ok(())) };
        let lookup = own.lookup.get_or_insert_with(|| {
            let (committer, place) = (own.committer.clone(), [self.place.clone()]);
            Task::spawn(async move { Ok(committer.committed(&place).await?.into_values().next()) })
        });
        let committed = ready!(Pin::new(lookup).poll(context));
        own.lookup = None;
        let committed = committed?;
        own.is_rewinding = false;
        let position = self.tracker.position();
        let first = position.map(|at| self.tracker.lock().committable(at));
        // A commit beyond the first record is one whose outcome this consumer has not seen.
        let unseen = committed.filter(|offset| first.is_none_or(|first| first < *offset));
        unseen.inspect(|offset| self.tracker.transaction_committed(*offset));
        if let Some(offset) = unseen.or(first).filter(|offset| Some(*offset) != position) {
            if unseen.is_none() {
                self.tracker.lock().hold(offset, std::time::Instant::now());
            }
            self.move_to_offset(offset, Target::Rewind);
        }
        Poll::Ready(Ok(()))
    }
}

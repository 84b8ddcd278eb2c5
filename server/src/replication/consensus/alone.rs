//! How a group of one writes while no Raft instance runs.
//!
//! What a sole voter has made durable is committed: there is nobody to ask. So batches go to the log as they are proposed,
//! and the thread that has synced them applies and answers them. By way of an instance each one would wake five tasks.
//!
//! Invariants:
//! - Either an instance writes to the log or this does, never both.
//! - What is written is applied in the order of the log, and answered after that.
//!
//! Not here: when instances are started and stopped (`group/switch.rs`). Commands and changes of members go by one.

use std::io;
use std::sync::Arc;

use jangbu_engine::batch::{Header, head_bytes};
use jangbu_engine::{EntryKind, Offset, Term};
use openraft::EntryPayload;
use tokio::sync::{Mutex, oneshot};

use super::codec;
use super::log::Log;
use super::log_store::{durably, to_engine};
use super::replica::Replica;
use super::turns::Turns;
use super::types::{Entry, LogId, Payload};
use super::{Applied, Error, StateMachine};

/// In which term a replica writes without an instance, if it does. Held while something is appended.
#[derive(Debug, Default)]
pub(super) struct Alone(Mutex<Option<Term>>);

impl<M: StateMachine> Replica<M> {
    /// Lets batches be written without an instance. The last one has ended, and all of the log is applied.
    pub(super) async fn begin_alone(&self, term: Term) {
        *self.alone.0.lock().await = Some(term);
    }

    /// Ends that; done once everything that was written is applied, and all of the log is durable, as an instance that
    /// starts on it takes for granted.
    ///
    /// # Errors
    /// When the engine has failed.
    pub(super) async fn end_alone(&self) -> io::Result<()> {
        self.alone.0.lock().await.take();
        self.level().await
    }

    /// Waits until everything that was written without an instance is applied; false when nothing is written so now.
    ///
    /// # Errors
    /// When the engine has failed.
    pub(super) async fn settle_alone(&self) -> io::Result<bool> {
        // No instance starts meanwhile, which could vote.
        let alone = self.alone.0.lock().await;
        if alone.is_some() {
            self.level().await?;
        }
        Ok(alone.is_some())
    }

    /// Waits until everything that was written without an instance is applied. None may run.
    async fn level(&self) -> io::Result<()> {
        let log = self.applier.log();
        match log.vote() {
            // The engine tells what is durable in the order of the calls: when this is, all before it is applied.
            Some(vote) if !self.is_level() => durably(|done| log.save_vote(vote, done)).await,
            _ => Ok(()),
        }
    }

    /// Whether all of the log is applied.
    pub(super) fn is_level(&self) -> bool {
        self.applier.applied_index() == self.applier.log().state().last.map(|last| last.index)
    }

    /// Writes a batch, if batches are written without an instance.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub(super) async fn write_alone(
        self: &Arc<Self>,
        turns: &Turns,
        batch: &Payload,
    ) -> Result<Option<oneshot::Receiver<Applied>>, Error> {
        let alone = self.alone.0.lock().await;
        let Some(term) = alone.filter(|_| batch.kind == EntryKind::Batch) else { return Ok(None) };
        let log = self.applier.log();
        let state = log.state();
        let last = state.last.ok_or(Error::Stopped)?;
        let header = Header::parse_prefix(&batch.bytes).map_err(|_| Error::Stopped)?;
        let entry = turns.admit(Entry {
            log_id: LogId::new_term_index(term.0, last.index.0 + 1),
            payload: EntryPayload::Normal(Payload {
                base_offset: state.end_offset,
                next_offset: Offset(state.end_offset.0 + i64::from(header.offset_count())),
                ..batch.clone()
            }),
        });
        let (replica, (answer, applied)) = (Arc::clone(self), oneshot::channel());
        let head = head_of(&entry);
        let done = Box::new(move |stored: jangbu_engine::Result<()>| {
            // Whoever waits hears of a failure by the channel's end.
            if stored.is_err() {
                return;
            }
            let committed = codec::encode_log_id(&head.log_id);
            if let Err(error) = replica.applier.log().save_committed(committed) {
                tracing::debug!(%error, "failed to save the commit index");
            }
            let _ = answer.send(replica.applier.apply_committed(head));
        });
        log.append(vec![to_engine(entry)], done).map_err(|_| Error::Stopped)?;
        drop(alone);
        self.save_due_checkpoint();
        Ok(Some(applied))
    }
}

/// What applying needs of an entry: a batch's header, or a whole marker.
fn head_of(entry: &Entry) -> Entry {
    let mut head = entry.clone();
    if let EntryPayload::Normal(payload) = &mut head.payload {
        payload.bytes.truncate(head_bytes(&payload.bytes));
    }
    head
}

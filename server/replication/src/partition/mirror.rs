//! A partition as the mirror of one in another cluster: appends at the source's offsets, and the end of mirroring.
//!
//! ```text
//! begin | source epoch, batches, source epoch, batches ... | cut | abort markers | release | local batches
//! ```
//! Invariants:
//! - From begin to release, no local batch is proposed, and no local marker once copying has begun. After the cut, no batch of
//!   the source is.
//! - A [`MirrorTail`] knows the offset of the next entry: its proposals take turns, in one round of one term.
//!
//! Not here: what is fetched, and when mirroring ends (`server/links`).

pub(super) mod state;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use jangbu_base::protocol::proto::links::{Aborted, Cut};
use jangbu_base::protocol::proto::partition::mirror_step::Step;
use jangbu_base::protocol::proto::partition::{Command, EpochStart, MirrorStep, command};
use jangbu_boxed::boxed;
use jangbu_engine::batch::{Header, Marker};
use jangbu_engine::{EntryKind, Offset, Term};
use prost::Message;

use super::{EpochEnd, Error, OpenTransaction, Partition, Round};
use crate::consensus::{Log, Proposal, force};
use crate::producers::MarkerTime;

/// Aborted transactions that a cut lists.
const ABORTED_MAX: usize = 100;

/// The right to append the source's batches. After an error it is of no more use.
#[derive(Debug)]
pub struct MirrorTail {
    partition: Arc<Partition>,
    generation: u32,
    round: Round,
    next: Offset,
    source_epoch: Option<i32>,
    last: Option<Proposal>,
}

/// Everything that a [`MirrorTail`] has proposed so far.
#[derive(Debug)]
pub struct MirrorCommit(Option<Proposal>);

impl MirrorCommit {
    /// Waits until it is applied.
    pub async fn applied(self) -> Result<(), Error> {
        let Some(last) = self.0 else { return Ok(()) };
        Ok(last.await.map(drop)?)
    }
}

impl MirrorTail {
    /// The offset of the next batch, counting those in flight.
    pub fn next(&self) -> Offset {
        self.next
    }

    /// The local leader epoch. The source's epochs must stay below it.
    pub fn epoch(&self) -> i32 {
        self.round.epoch()
    }

    /// The newest recorded epoch of the source. Unless the source has lost records, it does not end before this log.
    pub fn source_epoch(&self) -> Option<i32> {
        self.source_epoch
    }

    /// Records the source's leader epoch at `offset`, unless that is the last one recorded.
    pub async fn enter_epoch(&mut self, epoch: i32, offset: Offset) -> Result<(), Error> {
        let Ok(term) = u64::try_from(epoch) else { return Ok(()) };
        if self.source_epoch.replace(epoch) == Some(epoch) {
            return Ok(());
        }
        let step = Step::Epoch(EpochStart { term, offset: offset.0 });
        self.propose(EntryKind::Command, encode(self.generation, Some(step))).await
    }

    /// Proposes a verified batch, which may be compressed at rest.
    ///
    /// # Panics
    /// Unless its base offset is [`Self::next`].
    pub async fn append(&mut self, batch: Bytes, header: &Header) -> Result<(), Error> {
        assert_eq!(header.base_offset, self.next, "a mirrored batch keeps its offset");
        self.next = Offset(self.next.0 + i64::from(header.offset_count()));
        self.propose(EntryKind::Batch, batch).await
    }

    /// Aborts the open transactions, oldest first, as far as offsets below `end` are left for their markers. Earlier proposals
    /// must be applied.
    pub async fn abort_open(&mut self, end: Offset, now_ms: i64) -> Result<(), Error> {
        for open in self.partition.open_transactions() {
            if self.next < end {
                self.next = Offset(self.next.0 + 1);
                self.propose(EntryKind::Batch, abort_marker(&open, now_ms)).await?;
            }
        }
        Ok(())
    }

    pub fn commit(&mut self) -> MirrorCommit {
        MirrorCommit(self.last.take())
    }

    async fn propose(&mut self, kind: EntryKind, payload: Bytes) -> Result<(), Error> {
        let (_order, round) = self.partition.take_order(self.round.epoch()).await?;
        if round != self.round {
            return Err(Error::Interrupted);
        }
        self.last = Some(self.partition.group.propose_in_turn(round.term, kind, payload).await?);
        Ok(())
    }
}

impl<L: Log> Partition<L> {
    /// Whether it rejects local writes.
    pub fn is_mirror(&self) -> bool {
        self.progress.mirror.is_fenced()
    }

    /// Whether the producer has a transaction open from before the fence. Its marker is appended, or a commit would be lost.
    pub(super) fn has_own_transaction(&self, producer_id: i64) -> bool {
        !self.progress.mirror.has_begun_copying()
            && self.open_transactions().iter().any(|open| open.producer_id == producer_id)
    }

    /// The last generation in which it was a mirror, or 0, and its cut once it is writable again.
    pub fn mirror_state(&self) -> (u32, Option<Cut>) {
        let state = self.progress.mirror.get();
        (state.generation, state.cut.clone().filter(|_| state.is_released))
    }

    /// As [`Partition::epoch_end`], for a leader epoch of the source. `cut` is that of a promoted mirror.
    pub fn source_epoch_end(&self, epoch: i32, cut: Option<Offset>) -> Option<EpochEnd> {
        let end = self.bounds().high_watermark;
        self.progress.mirror.epoch_end(epoch, cut.map_or(end, |cut| cut.min(end)))
    }
}

impl Partition {
    /// Whether the replica must restart so that its term can be raised to `term`.
    pub fn is_below_term(&self, term: Term) -> bool {
        force::is_below(&self.log, term)
    }

    /// Fences local writers, unless this generation has begun.
    ///
    /// # Errors
    /// As [`Partition::append_guarded`].
    #[boxed]
    pub async fn fence_mirror(&self, generation: u32) -> Result<(), Error> {
        let (_order, round) = self.take_order(-1).await?;
        if self.progress.mirror.get().generation >= generation {
            return Ok(());
        }
        let round = self.next_round(round).await?;
        self.apply_in_turn(round, encode(generation, None)).await
    }

    /// Fences local writers and every earlier [`MirrorTail`].
    ///
    /// # Errors
    /// [`Error::Interrupted`] if this generation has been cut; otherwise as [`Partition::append_guarded`].
    #[boxed]
    pub async fn begin_mirror(self: &Arc<Self>, generation: u32) -> Result<MirrorTail, Error> {
        self.fence_mirror(generation).await?;
        let (_order, round) = self.take_order(-1).await?;
        let round = self.next_round(round).await?;
        let state = self.progress.mirror.get();
        if state.generation != generation || state.cut.is_some() {
            return Err(Error::Interrupted);
        }
        self.progress.mirror.tail_generation.store(generation, Ordering::Relaxed);
        Ok(MirrorTail {
            partition: Arc::clone(self),
            generation,
            round,
            next: self.end(),
            source_epoch: state.epochs.last().and_then(|last| i32::try_from(last.term).ok()),
            last: None,
        })
    }

    /// Cuts the mirror at its end, aborts its open transactions, and allows local writes. It can be repeated.
    ///
    /// # Errors
    /// As [`Partition::append_guarded`].
    #[boxed]
    pub async fn end_mirror(
        &self,
        generation: u32,
        source_end: Option<i64>,
        now_ms: i64,
    ) -> Result<(), Error> {
        let (_order, round) = self.take_order(-1).await?;
        let round = self.next_round(round).await?;
        let (own, cut) = self.mirror_state();
        if own > generation || (own == generation && cut.is_some()) {
            return Ok(());
        }
        let open = self.open_transactions();
        let listed = open.iter().take(ABORTED_MAX);
        let cut = Cut {
            offset: self.end().0,
            source_end,
            aborted_count: u32::try_from(open.len()).unwrap_or(u32::MAX),
            aborted: listed
                .map(|one| Aborted { producer_id: one.producer_id, first_offset: one.first.0 })
                .collect(),
        };
        let step = |step| encode(generation, Some(step));
        self.group.propose_in_turn(round.term, EntryKind::Command, step(Step::Cut(cut))).await?;
        for one in &open {
            let marker = abort_marker(one, now_ms);
            self.group.propose_in_turn(round.term, EntryKind::Batch, marker).await?;
        }
        self.apply_in_turn(round, step(Step::Release(true))).await
    }

    /// Begins a round with nothing in flight. The caller holds the order.
    async fn next_round(&self, round: Round) -> Result<Round, Error> {
        self.group.settle().await?;
        self.begin_anew();
        self.check_leader(round.epoch())?;
        Ok(Round { number: self.round.load(Ordering::Relaxed), ..round })
    }

    async fn apply_in_turn(&self, round: Round, command: Bytes) -> Result<(), Error> {
        // If the caller gives up, the entry may still be applied after the order is released.
        self.progress.doubt();
        self.group.propose_in_turn(round.term, EntryKind::Command, command).await?.await?;
        self.progress.forget_in_flight();
        Ok(())
    }
}

fn encode(generation: u32, step: Option<Step>) -> Bytes {
    let command = command::Command::Mirror(MirrorStep { generation, step });
    Command { command: Some(command) }.encode_to_vec().into()
}

fn abort_marker(open: &OpenTransaction, now_ms: i64) -> Bytes {
    let (producer_id, producer_epoch) = (open.producer_id, open.epoch);
    let marker = Marker { producer_id, producer_epoch, coordinator_epoch: 0, is_commit: false };
    MarkerTime::Appended(now_ms).encode(&marker)
}

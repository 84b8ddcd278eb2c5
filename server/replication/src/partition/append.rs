//! Appends a batch on the leader. The rules are synchronous: [`Partition::check_ready`] and [`Partition::judge`].
//!
//! [`Partition::try_append`] applies them if nothing is in the way, and [`Partition::append_guarded`] after waiting for what is.
//!
//! Invariant: judging records a batch as in flight, so nothing that can refuse or delay it for long comes after that.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::batch::Header;
use jangbu_engine::{EntryKind, Offset, PartitionLog, Term};
use jangbu_panics::Critical;
use tokio::sync::Notify;

use super::tables::Judgement;
use super::{Error, Guard, Partition, check_epoch, epoch_of};
use crate::consensus::{self, Completion, Log, Proposal};
use crate::producers::{Refused, Seen};

/// How long a batch may be in flight before it is looked whether it still is.
const TWIN_TIMEOUT: Duration = Duration::from_secs(1);
/// For so long batches that were refused for want of a leader are expected to be sent again.
const SETTLING: Duration = Duration::from_secs(5);
/// For so long after batches came to nothing, those that were sent right behind them may come.
const FOLLOWING: Duration = Duration::from_secs(1);

/// The held lock [`Partition::order`].
pub(super) type Order<'a> = tokio::sync::MutexGuard<'a, Option<tokio::time::Instant>>;

/// A data batch and its conditions; see [`Partition::append_guarded`].
#[derive(Debug, Clone, Copy)]
pub struct Append<'a> {
    pub epoch: i32,
    pub after: Option<Round>,
    pub guard: Option<Guard>,
    pub batch: &'a Bytes,
    pub header: &'a Header,
}

/// What a leader waits for before it judges a batch, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Wait {
    /// The end of the proposals that are in doubt.
    Settling,
    /// Space in the engine's queue.
    Disk,
    /// A majority's confirmation of the leadership.
    Lease,
}

/// A batch in the log.
#[derive(Debug, Clone, Copy)]
pub struct Appended {
    /// Offset of its first record.
    pub offset: Offset,
    /// Its largest timestamp, when an earlier request has appended it.
    pub known_timestamp: Option<i64>,
}

/// A run of proposals without a gap: when one of them is dropped, so are all later ones of the same round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Round {
    pub(super) term: Term,
    pub(super) number: u64,
}

impl Round {
    /// The leader epoch it belongs to.
    pub fn epoch(self) -> i32 {
        epoch_of(self.term)
    }
}

/// A batch on its way into the log.
#[derive(Debug)]
pub struct Appending<L: Log = PartitionLog> {
    pub(super) partition: Arc<Partition<L>>,
    pub(super) step: Step,
    pub(super) round: Round,
}

#[derive(Debug)]
pub(super) enum Step {
    Proposed(Proposal),
    Known(Seen),
    /// The same batch was proposed by an earlier request and is not committed yet.
    InFlight(Box<Header>),
}

impl<L: Log> Appending<L> {
    /// The round in which it was proposed.
    pub fn round(&self) -> Round {
        self.round
    }

    /// Where the batch is, if it is known to be durable on a majority already.
    pub fn peek(&self) -> Option<Appended> {
        let Step::Proposed(proposal) = &self.step else { return None };
        Some(Appended { offset: proposal.peek()?.base_offset, known_timestamp: None })
    }

    /// Waits until the batch is durable on a majority; where it is.
    ///
    /// # Errors
    /// [`Error::NotLeader`] when leadership was lost on the way: the batch may or may not survive.
    pub async fn appended(self) -> Result<Appended, Error> {
        let seen = match self.step {
            Step::Proposed(proposal) => {
                let applied = match proposal.await {
                    Ok(applied) => applied,
                    Err(error) => {
                        self.partition.progress.doubt();
                        Box::pin(self.partition.group.handed_over()).await;
                        return Err(error.into());
                    }
                };
                return Ok(Appended { offset: applied.base_offset, known_timestamp: None });
            }
            Step::Known(seen) => seen,
            Step::InFlight(header) => Box::pin(self.partition.wait_for_twin(&header)).await?,
        };
        Ok(Appended { offset: seen.offset, known_timestamp: Some(seen.timestamp) })
    }
}

impl<L: Log> Partition<L> {
    /// [`Partition::append_guarded`] for a batch whose disk space is granted. `None` if that would wait; nothing has changed then.
    pub fn try_append(
        self: &Arc<Self>,
        append: Append<'_>,
        completion: &Completion,
    ) -> Option<Result<Appending<L>, Error>> {
        let order = self.order.try_lock().ok()?;
        let round = match self.check_ready(append.epoch, None) {
            Ok(ready) => ready.ok()?,
            Err(error) => return Some(Err(error)),
        };
        let step = self.group.with_proposer(|proposer| {
            if let Some(step) = self.judge(&order, round, append)? {
                return Ok(step);
            }
            let _critical = begin_proposal();
            self.proposed(proposer.propose(round.term, append.batch.clone(), completion))
        });
        match step? {
            // It needs a majority's confirmation.
            Err(Error::Refused(_)) => None,
            step => Some(step.map(|step| Appending { partition: Arc::clone(self), step, round })),
        }
    }

    /// Hands a data batch to the log, if this replica leads in `epoch`; -1 is any. `header` is its parsed header; the caller has
    /// checked the CRC. The batch may be compressed at rest.
    ///
    /// With `after`, it is stored only if one that was proposed in that round is. A batch that opens a transaction needs the
    /// `guard` that [`Partition::verification`] gave before the coordinator confirmed the transaction.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::NoQuorum`], [`Error::Timeout`], [`Error::Refused`], [`Error::Stopped`],
    /// [`Error::FencedEpoch`], [`Error::UnknownEpoch`]; [`Error::Interrupted`] when the round `after` is over.
    pub async fn append_guarded(
        self: &Arc<Self>,
        epoch: i32,
        after: Option<Round>,
        guard: Option<Guard>,
        batch: Bytes,
        header: &Header,
    ) -> Result<Appending<L>, Error> {
        if self.has_abdicated() {
            return Err(Error::NotLeader);
        }
        let append = Append { epoch, after, guard, batch: &batch, header };
        let appending = std::pin::pin!(self.append_in_order(append));
        tokio::select! {
            biased;
            appending = appending => appending,
            error = async { Box::pin(self.abdicated()).await } => Err(error),
        }
    }

    async fn append_in_order(self: &Arc<Self>, append: Append<'_>) -> Result<Appending<L>, Error> {
        let (order, round) = self.take_order(append.epoch).await?;
        let step = match self.judge(&order, round, append) {
            Ok(Some(step)) => step,
            Ok(None) => {
                let (_critical, batch) = (begin_proposal(), append.batch.clone());
                self.proposed(
                    self.group.propose_in_turn(round.term, EntryKind::Batch, batch).await,
                )?
            }
            Err(Error::Refused(refused)) => {
                drop(order);
                // What is missing here another replica may have taken, which leads since.
                self.group.linearize().await?;
                let is_retried = self.follows_refused(&refused, append.header, round.term);
                return Err(if is_retried { Error::NotLeader } else { refused.into() });
            }
            Err(error) => return Err(error),
        };
        Ok(Appending { partition: Arc::clone(self), step, round })
    }

    /// The current round if this replica leads in `epoch` and can propose, or else the next thing after `passed` to wait for.
    /// The caller holds the order.
    fn check_ready(&self, epoch: i32, passed: Option<Wait>) -> Result<Result<Round, Wait>, Error> {
        let leadership = self.group.leadership();
        check_epoch(epoch, leadership)?;
        if !leadership.local {
            return Err(self.not_leading());
        }
        Ok(if passed < Some(Wait::Settling) && self.progress.is_doubtful() {
            Err(Wait::Settling)
        } else if passed < Some(Wait::Disk) && self.group.is_disk_busy() {
            Err(Wait::Disk)
        } else if passed < Some(Wait::Lease) && !self.group.has_lease() {
            Err(Wait::Lease)
        } else {
            Ok(Round { term: leadership.term, number: self.round.load(Ordering::Relaxed) })
        })
    }

    /// Takes the order once a proposal can follow at once, if this replica leads in `epoch`; -1 is any.
    pub(super) async fn take_order(&self, epoch: i32) -> Result<(Order<'_>, Round), Error> {
        let quorum_failures = self.quorum_failures.load(Ordering::Relaxed);
        let (mut lost, mut passed) = (self.order.lock().await, None);
        loop {
            let ready = self.check_ready(epoch, passed)?;
            // Callers that queued behind a failed attempt share its result, instead of waiting for one each.
            if self.quorum_failures.load(Ordering::Relaxed) != quorum_failures {
                return Err(Error::NoQuorum);
            }
            match ready {
                Ok(round) => return Ok((lost, round)),
                Err(Wait::Settling) => {
                    self.group.settle().await.map_err(|error| self.unconfirmed(error))?;
                    self.begin_anew();
                    *lost = Some(tokio::time::Instant::now());
                }
                Err(Wait::Disk) => self.group.wait_for_disk().await,
                Err(Wait::Lease) => {
                    self.group.renew_lease().await.map_err(|error| self.unconfirmed(error))?;
                }
            }
            passed = ready.err();
        }
    }

    /// The step of a batch that was sent before. With `None` it is in flight from now on, and must be proposed.
    fn judge(
        &self,
        lost: &Order<'_>,
        round: Round,
        Append { after, guard, header, .. }: Append<'_>,
    ) -> Result<Option<Step>, Error> {
        if after.is_some_and(|after| after != round) {
            return Err(Error::Interrupted);
        }
        if self.is_mirror() {
            return Err(Error::Mirror);
        }
        let follows_lost = || lost.is_some_and(|at| at.elapsed() < FOLLOWING);
        match self.progress.judge(header, guard, round.term, follows_lost)? {
            Judgement::Append => Ok(None),
            Judgement::Duplicate(seen) => Ok(Some(Step::Known(seen))),
            Judgement::InFlight => Ok(Some(Step::InFlight(Box::new(*header)))),
            Judgement::Retry => Err(Error::NotLeader),
        }
    }

    fn proposed(&self, proposal: Result<Proposal, consensus::Error>) -> Result<Step, Error> {
        Ok(Step::Proposed(proposal.inspect_err(|_| self.progress.doubt())?))
    }

    /// Forgets what was in flight when nothing is any more. The caller holds the order.
    pub(super) fn begin_anew(&self) {
        self.progress.forget_in_flight();
        self.group.begin_turns();
        self.round.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns once this replica has abdicated. Otherwise a proposer would wait for the hung disk, and its client would not
    /// find the new leader.
    pub(super) async fn abdicated(&self) -> Error {
        self.abdication().await;
        self.progress.doubt();
        Error::NotLeader
    }

    /// The error for a check of the leadership that failed before anything was proposed.
    fn unconfirmed(&self, error: consensus::Error) -> Error {
        if error != consensus::Error::NotLeader || !self.leads() {
            return error.into();
        }
        self.quorum_failures.fetch_add(1, Ordering::Relaxed);
        Error::NoQuorum
    }

    /// Whether the batch's sequence number alone keeps it from overtaking an earlier one. That is not so for a later batch
    /// of an unknown producer, which may begin anywhere.
    pub fn checks_sequence_of(&self, header: &Header) -> bool {
        header.producer_id >= 0
            && (header.base_sequence == 0
                || self.progress.has_taken_since(header.producer_id, Offset(0)))
    }

    /// Whether what is missing before a producer's batch may have been refused a moment ago, because nobody led here yet. A
    /// client that is told so of this one too sends all of them again, in order. Told that it is out of order instead,
    /// librdkafka begins a new epoch, and sends as new what an earlier leader may have appended.
    fn follows_refused(&self, refused: &Refused, header: &Header, term: Term) -> bool {
        let Refused::OutOfOrder { producer_id, .. } = *refused else { return false };
        let begun = {
            let mut begun = self.begun.lock();
            if begun.0 != term {
                *begun = (term, tokio::time::Instant::now());
            }
            begun.1
        };
        let start = self.log.epochs().last().map_or(Offset(0), |epoch| epoch.start_offset);
        header.base_sequence > 0
            && begun.elapsed() < SETTLING
            && !self.progress.has_taken_since(producer_id, start)
    }

    async fn wait_for_twin(self: &Arc<Self>, header: &Header) -> Result<Seen, Error> {
        let notify = Arc::new(Notify::new());
        let _waiting = self.watch(&notify);
        loop {
            let committed = notify.notified();
            if let Some(seen) = self.progress.committed(header) {
                return Ok(seen);
            }
            if !self.leads() {
                return Err(Error::NotLeader);
            }
            if tokio::time::timeout(TWIN_TIMEOUT, committed).await.is_err() {
                // Its proposal may have come to nothing without anybody there to see it.
                self.group.settle().await?;
                if self.progress.committed(header).is_none() {
                    self.progress.doubt();
                    return Err(Error::NotLeader);
                }
            }
        }
    }
}

/// A panic from here on must end the process: the batch counts as in flight, so its producer's next one would follow a gap.
fn begin_proposal() -> Critical {
    let critical = Critical::enter();
    fail::fail_point!("partition-propose-before");
    critical
}

//! Appends one checked batch of a Produce request, after the earlier batches of its connection.
//!
//! A leader whose followers are slow or stalled applies backpressure: the request waits, and its connection is not read.
//! It responds with an error when the request times out, or when another leader may have been elected (`health/silence.rs`).
//!
//! Invariants:
//! - A batch is not appended while an earlier one of its connection and partition may still be retried.
//! - A batch is proposed again only if its last proposal is known not to be in the log.
//!
//! [`Context::try_propose`] has the rules, and never waits. [`Context::propose`] awaits what it names, and tries again.
//!
//! Not here: what a connection remembers (`order.rs`).

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::batch::Header;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep, timeout_at};

use super::Proposed;
use super::check::Rejection;
use super::order::{ProduceOrder, Target};
use super::space::{self, Space};
use jangbu_broker::Broker;
use jangbu_broker::error_codes::partition_code;
use jangbu_broker::space::NoSpace;
use jangbu_broker::tasks::health::{may_be_deposed, may_regain_majority};
use jangbu_controller::Topic;
use jangbu_replication::consensus::Completion;
use jangbu_replication::partition::{Append, Appended, Appending, Error, Guard, Partition, Round};
use jangbu_replication::producers::Refused;

/// Between two attempts to propose a batch.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The interval at which a batch that is waiting for its commit checks whether to give up.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How much longer than its timeout a pipelined batch without sequence numbers waits. After REQUEST_TIMED_OUT the client
/// would resend it behind the later batches, although it is in the log. librdkafka gives up a request after a minute.
const OVERTIME: Duration = Duration::from_secs(60);

/// What the batches of one request share.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub broker: &'a Broker,
    pub order: &'a ProduceOrder,
    pub acks: i16,
    pub deadline: Instant,
}

/// A checked batch and where it goes.
pub struct Batch {
    pub partition: Arc<Partition>,
    pub target: Target,
    pub bytes: Bytes,
    pub header: Header,
    /// Lets a transactional batch open its transaction in the partition.
    pub guard: Option<Guard>,
}

/// A batch on its way into the log.
pub struct Proposal {
    appending: Appending,
    proposed_at: Instant,
}

/// A batch that is to be proposed to partition `index` of `topic`.
pub(super) struct Attempt<'a> {
    pub(super) batch: Batch,
    pub(super) topic: &'a Topic,
    pub(super) index: i32,
    pub(super) append_time: Option<i64>,
    /// The disk space that it needs.
    pub(super) cost: u64,
    pub(super) space: Space,
}

impl Attempt<'_> {
    pub(super) fn proposed(self, appending: Appending, proposed_at: Instant) -> Proposed {
        let proposal = Proposal { appending, proposed_at };
        Proposed { batch: self.batch, proposal, append_time: self.append_time }
    }
}

/// Why a batch is not proposed.
pub(super) enum Blocked {
    Refused(Rejection),
    Wait(Wait),
}

/// What a batch waits for.
pub(super) enum Wait {
    Space(NoSpace),
    /// Enough replicas that are in sync.
    Replicas,
    /// Its turn in the partition, after the batch of this round.
    Partition(Option<Round>),
    /// The result of the batch before it, whose round is over.
    Previous(Round),
    /// A majority that confirms the leader.
    Quorum,
}

impl Context<'_> {
    /// Fences `target` if clients retry after `rejection`.
    pub fn rejected(self, target: Target, rejection: &Rejection) {
        let code = rejection.refusal.code;
        // Kafka lists CORRUPT_MESSAGE as retriable, but the same bytes fail again.
        let is_retried = code.is_retriable() && code != ResponseError::CorruptMessage;
        if is_retried || code == ResponseError::ConcurrentTransactions {
            self.order.fence(target);
        }
    }

    /// Proposes a batch, so that it is stored only if the one before it is.
    pub(super) fn try_propose(
        self,
        attempt: &mut Attempt<'_>,
        completion: &Completion,
    ) -> Result<Appending, Blocked> {
        space::take(self.broker, attempt).map_err(|cause| Blocked::Wait(Wait::Space(cause)))?;
        self.check_in_sync(attempt).map_err(|_| Blocked::Wait(Wait::Replicas))?;
        let batch @ Batch { partition, bytes, header, guard, target } = &attempt.batch;
        let (after, is_fenced) = self.order.before(*target);
        if is_fenced && !partition.checks_sequence_of(header) {
            return Err(Blocked::Refused(self.refuse_fenced(batch)));
        }
        let append = Append { epoch: -1, after, guard: *guard, batch: bytes, header };
        let result = partition.try_append(append, completion);
        self.begun(batch, after, result.ok_or(Blocked::Wait(Wait::Partition(after)))?)
    }

    /// Proposes a batch after `wait`, and after whatever else is in its way then.
    pub(super) async fn propose(
        self,
        mut attempt: Attempt<'_>,
        mut wait: Option<Wait>,
        completion: &Completion,
    ) -> Result<Proposed, Rejection> {
        let mut space_deadline = None;
        loop {
            let (batch, mut result) = (&attempt.batch, None);
            match wait {
                None => {}
                Some(Wait::Space(cause)) => {
                    space::wait(self, &attempt, cause, &mut space_deadline).await?;
                }
                // Stalled followers count as out of sync, though they may be back before the request times out.
                Some(Wait::Replicas)
                    if self.is_stalled(&batch.partition) && self.may_wait(batch) =>
                {
                    sleep(RETRY_PAUSE).await;
                }
                // They may have returned since the first check.
                Some(Wait::Replicas) => self.check_in_sync(&attempt)?,
                Some(Wait::Partition(after)) => {
                    result = Some(self.begun(batch, after, batch.append(-1, after).await));
                }
                Some(Wait::Previous(round)) => {
                    let left = pin!(self.order.left(batch.target, round));
                    self.wait(batch, Instant::now(), left).await?;
                }
                Some(Wait::Quorum) => sleep(RETRY_PAUSE).await,
            }
            match result.unwrap_or_else(|| self.try_propose(&mut attempt, completion)) {
                Ok(appending) => return Ok(attempt.proposed(appending, Instant::now())),
                Err(Blocked::Refused(rejection)) => return Err(rejection),
                Err(Blocked::Wait(next)) => wait = Some(next),
            }
        }
    }

    /// Takes the partition's result for the first proposal of a batch.
    fn begun(
        self,
        batch: &Batch,
        after: Option<Round>,
        result: Result<Appending, Error>,
    ) -> Result<Appending, Blocked> {
        let appending = result.map_err(|error| match (&error, after) {
            (Error::Interrupted, Some(round)) => Blocked::Wait(Wait::Previous(round)),
            _ if self.awaits_quorum(batch, &error) => Blocked::Wait(Wait::Quorum),
            _ => Blocked::Refused(batch.rejection(&error)),
        })?;
        self.order.begin(batch.target, appending.round());
        Ok(appending)
    }

    fn awaits_quorum(self, batch: &Batch, error: &Error) -> bool {
        matches!(error, Error::NoQuorum | Error::Timeout) && self.may_wait(batch)
    }

    /// Waits until a proposed batch is committed. The batches of a partition must come in the order of their proposals.
    pub async fn commit(self, batch: &Batch, proposal: Proposal) -> Result<Appended, Rejection> {
        let committed = match proposal.appending.peek() {
            Some(appended) => Ok(appended),
            // Boxed, because most batches of a request are committed with its first one.
            None => Box::pin(self.commit_or_repeat(batch, proposal)).await,
        };
        if let Err(rejection) = &committed {
            self.rejected(batch.target, rejection);
        }
        self.order.finish(batch.target, committed.is_ok());
        committed.map_err(|rejection| Rejection { is_in_doubt: true, ..rejection })
    }

    /// Raft drops a proposal while a new majority has not acknowledged the leader, as after a membership change, and all proposals
    /// behind it. They are proposed again in their order.
    async fn commit_or_repeat(
        self,
        batch: &Batch,
        proposal: Proposal,
    ) -> Result<Appended, Rejection> {
        let Proposal { mut appending, proposed_at } = proposal;
        let epoch = appending.round().epoch();
        loop {
            let error = match self.wait(batch, proposed_at, pin!(appending.appended())).await? {
                Ok(appended) => return Ok(appended),
                Err(error) => error,
            };
            // A leader does not truncate its log: within its epoch, a proposal that failed was never appended.
            let was_dropped =
                matches!(error, Error::NotLeader) && batch.partition.check_leader(epoch).is_ok();
            if !was_dropped || batch.is_idempotent() || !self.may_wait(batch) {
                return Err(rejection(&error));
            }
            jangbu_log::debug!(partition = %batch.partition.id(), "retrying a dropped batch proposal");
            appending = Box::pin(self.repeat(batch, epoch)).await?;
        }
    }

    /// Proposes the oldest batch in flight of a partition again.
    async fn repeat(self, batch: &Batch, epoch: i32) -> Result<Appending, Rejection> {
        if self.order.follows_failure(batch.target) {
            return Err(rejection(&Error::Interrupted));
        }
        loop {
            match batch.append(epoch, None).await {
                Ok(appending) => {
                    self.order.repeat(batch.target, appending.round());
                    return Ok(appending);
                }
                Err(error) if self.awaits_quorum(batch, &error) => sleep(RETRY_PAUSE).await,
                Err(error) => return Err(batch.rejection(&error)),
            }
        }
    }

    /// Waits for `result` until the request times out or another leader may have been elected.
    async fn wait<T>(
        self,
        batch: &Batch,
        mut since: Instant,
        mut result: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, Rejection> {
        loop {
            let check_at = self.deadline_of(batch).min(since + CHECK_INTERVAL);
            if let Ok(result) = timeout_at(check_at, &mut result).await {
                return Ok(result);
            }
            since = Instant::now();
            if batch.partition.has_abdicated() {
                return Err(rejection(&Error::NotLeader));
            }
            if may_be_deposed(self.broker, &batch.partition) {
                return Err(rejection(&Error::NoQuorum));
            }
            if Instant::now() >= self.deadline_of(batch) {
                let text = "timed out waiting for a majority of replicas to persist the batch; it may still be committed";
                return Err(Rejection::new(ResponseError::RequestTimedOut, text));
            }
        }
    }

    fn deadline_of(self, batch: &Batch) -> Instant {
        let has_overtime = !batch.is_idempotent()
            && self.order.is_pipelined()
            && Instant::now() >= self.deadline
            && may_regain_majority(self.broker, &batch.partition);
        if has_overtime { self.deadline + OVERTIME } else { self.deadline }
    }

    /// Whether a majority is silent, or a voter has returned from that and is still marked as dead.
    fn is_stalled(self, partition: &Partition) -> bool {
        let is_returning =
            |id| self.broker.peers.is_direct(id) && !self.broker.controller.image().lives(id);
        !self.broker.hears_majority(partition)
            || partition.members().voters.iter().any(|voter| is_returning(voter.broker()))
    }

    /// Whether a batch that cannot be proposed now waits, instead of being refused.
    fn may_wait(self, batch: &Batch) -> bool {
        Instant::now() < self.deadline_of(batch)
            && !self.broker.draining.is_cancelled()
            && may_regain_majority(self.broker, &batch.partition)
    }

    /// Refuses a batch that may have been sent before the client saw an earlier error. If it could have been stored, the
    /// connection closes: that is the only way to make the client resend from its oldest batch.
    fn refuse_fenced(self, batch: &Batch) -> Rejection {
        if let Err(error) = batch.partition.check_leader(-1) {
            return rejection(&error);
        }
        if self.broker.hears_majority(&batch.partition) {
            self.order.close();
        }
        rejection(&Error::Interrupted)
    }

    /// Checks that as many replicas are in sync as the topic wants for acks=all.
    fn check_in_sync(
        self,
        Attempt { batch, topic, index, .. }: &Attempt<'_>,
    ) -> Result<(), Rejection> {
        let placed = topic.partition(*index);
        let Some(placed) = placed.filter(|_| self.acks == -1) else { return Ok(()) };
        // Capped at the replication factor, as by Kafka's `Partition.effectiveMinIsr`.
        let configured = usize::try_from(topic.settings.min_insync_replicas).unwrap_or(1);
        let wanted = configured.min(placed.brokers.len());
        // The leader is always in sync, and any other replica responds that it does not lead.
        if wanted <= 1 || !batch.partition.leads() {
            return Ok(());
        }
        let in_sync = self.broker.in_sync_here(placed);
        if wanted <= in_sync {
            return Ok(());
        }
        let text =
            format!("min.insync.replicas is {wanted}, but only {in_sync} replica(s) are in sync");
        Err(Rejection::new(ResponseError::NotEnoughReplicas, text))
    }
}

impl Batch {
    fn is_idempotent(&self) -> bool {
        self.header.producer_id >= 0
    }

    async fn append(&self, epoch: i32, after: Option<Round>) -> Result<Appending, Error> {
        let Self { partition, bytes, header, guard, .. } = self;
        partition.append_guarded(epoch, after, *guard, bytes.clone(), header).await
    }

    /// The response to a batch that its partition has not taken.
    fn rejection(&self, error: &Error) -> Rejection {
        match error {
            Error::FencedEpoch { .. } => rejection(&Error::NotLeader),
            // A repeated marker of an earlier transaction also voids a guard. Only the coordinator knows whether the
            // transaction has ended, and the client's retry asks it.
            Error::Refused(Refused::Unverified { .. }) => {
                let text = "the transaction must be verified again; retry";
                Rejection::new(ResponseError::NotEnoughReplicas, text)
            }
            _ => {
                // These can interrupt a write that has begun.
                let is_in_doubt = self.partition.has_abdicated()
                    || matches!(error, Error::Stopped | Error::Broken | Error::Log(_));
                Rejection { is_in_doubt, ..rejection(error) }
            }
        }
    }
}

pub fn rejection(error: &Error) -> Rejection {
    Rejection::new(partition_code(error), error.to_string())
}

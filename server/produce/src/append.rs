//! Appends one checked batch of a Produce request, after the earlier batches of its connection.
//!
//! A leader whose followers are slow or stalled applies backpressure: the request waits, and its connection is not read.
//! It answers with an error when the request times out, or when another leader may have been elected (`health/silence.rs`).
//!
//! Invariants:
//! - A batch is not appended while an earlier one of its connection and partition may still be retried.
//! - A batch is proposed again only if its last proposal is known not to be in the log.
//!
//! Futures are copied whole for each batch, so the waits that most batches do not need are boxed.
//!
//! Not here: what a connection remembers (`order.rs`).

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::poll_immediate;
use jangbu_engine::batch::Header;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep, timeout_at};

use super::check::Rejection;
use super::order::{InFlight, ProduceOrder, Stage, Target};
use jangbu_broker::Broker;
use jangbu_broker::error_codes::partition_code;
use jangbu_broker::tasks::health::{may_be_deposed, may_regain_majority};
use jangbu_controller::Topic;
use jangbu_replication::partition::{Appended, Appending, Error, Guard, Partition};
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
    in_flight: Arc<InFlight>,
    previous: Option<Arc<InFlight>>,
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

    /// Proposes `batch`, which is for partition `index` of `topic`.
    pub async fn propose(
        self,
        batch: &Batch,
        topic: &Topic,
        index: i32,
    ) -> Result<Proposal, Rejection> {
        while self.check_in_sync(batch, topic, index).is_err() {
            // Stalled followers count as out of sync, though they may be back before the request times out.
            if !self.is_stalled(&batch.partition) || !self.may_wait(batch) {
                // They may have returned since the first check.
                self.check_in_sync(batch, topic, index)?;
                break;
            }
            Box::pin(sleep(RETRY_PAUSE)).await;
        }
        let (previous, is_fenced) = self.order.before(batch.target);
        if is_fenced && !batch.partition.checks_sequence_of(&batch.header) {
            return Err(self.refuse_fenced(batch));
        }
        let appending = self.append(batch, -1, previous.as_deref()).await?;
        let in_flight = self.order.begin(batch.target, appending.round());
        Ok(Proposal { appending, proposed_at: Instant::now(), in_flight, previous })
    }

    /// Hands `batch` to the log so that it is stored only if `previous` is. `epoch` is the leader's, or -1 for any.
    async fn append(
        self,
        batch: &Batch,
        epoch: i32,
        previous: Option<&InFlight>,
    ) -> Result<Appending, Rejection> {
        let Batch { partition, bytes, header, guard, .. } = batch;
        loop {
            let after = match previous.map(InFlight::stage) {
                None | Some(Stage::Stored) => None,
                Some(Stage::Proposed(round)) => Some(round),
                Some(Stage::Failed) => return Err(rejection(&Error::Interrupted)),
            };
            let appending =
                partition.append_guarded(epoch, after, *guard, bytes.clone(), header).await;
            match (appending, previous.zip(after)) {
                (Ok(appending), _) => return Ok(appending),
                (Err(Error::Interrupted), Some((previous, round))) => {
                    let mut left = Box::pin(previous.left(round));
                    self.wait(batch, Instant::now(), left.as_mut()).await?;
                }
                (Err(Error::NoQuorum | Error::Timeout), _) if self.may_wait(batch) => {
                    Box::pin(sleep(RETRY_PAUSE)).await;
                }
                (Err(Error::FencedEpoch { .. }), _) => return Err(rejection(&Error::NotLeader)),
                (Err(Error::Refused(Refused::Unverified { .. })), _) => {
                    // A repeated marker of an earlier transaction also voids a guard. Only the coordinator knows whether
                    // the transaction has ended, and the client's retry asks it.
                    let text = "the transaction must be verified again; retry";
                    return Err(Rejection::new(ResponseError::NotEnoughReplicas, text));
                }
                (Err(error), _) => {
                    // These can interrupt a write that has begun.
                    let is_in_doubt = partition.has_abdicated()
                        || matches!(error, Error::Stopped | Error::Broken | Error::Log(_));
                    return Err(Rejection { is_in_doubt, ..rejection(&error) });
                }
            }
        }
    }

    /// Waits until a proposed batch is committed.
    pub async fn commit(self, batch: &Batch, proposal: Proposal) -> Result<Appended, Rejection> {
        let in_flight = Arc::clone(&proposal.in_flight);
        let committed = self.commit_or_repeat(batch, proposal).await;
        if let Err(rejection) = &committed {
            self.rejected(batch.target, rejection);
        }
        self.order.finish(batch.target, &in_flight, committed.is_ok());
        committed.map_err(|rejection| Rejection { is_in_doubt: true, ..rejection })
    }

    /// Raft drops a proposal while a new majority has not acknowledged the leader, as after a membership change, and all proposals
    /// behind it. They are proposed again in their order.
    async fn commit_or_repeat(
        self,
        batch: &Batch,
        proposal: Proposal,
    ) -> Result<Appended, Rejection> {
        let Proposal { mut appending, proposed_at, in_flight, previous } = proposal;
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
            appending = Box::pin(self.append(batch, epoch, previous.as_deref())).await?;
            in_flight.set_stage(Stage::Proposed(appending.round()));
        }
    }

    /// Waits for `result` until the request times out or another leader may have been elected.
    async fn wait<T>(
        self,
        batch: &Batch,
        since: Instant,
        mut result: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, Rejection> {
        match poll_immediate(&mut result).await {
            Some(result) => Ok(result),
            None => Box::pin(self.watch(batch, since, result)).await,
        }
    }

    async fn watch<T>(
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
    fn check_in_sync(self, batch: &Batch, topic: &Topic, index: i32) -> Result<(), Rejection> {
        let placed = topic.partition(index);
        let Some(placed) = placed.filter(|_| self.acks == -1) else { return Ok(()) };
        // Capped at the replication factor, as by Kafka's `Partition.effectiveMinIsr`.
        let configured = usize::try_from(topic.settings.min_insync_replicas).unwrap_or(1);
        let wanted = configured.min(placed.brokers.len());
        // The leader is always in sync, and any other replica answers that it does not lead.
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
}

pub fn rejection(error: &Error) -> Rejection {
    Rejection::new(partition_code(error), error.to_string())
}

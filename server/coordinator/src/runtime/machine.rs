//! The contract between the runtime and a state machine.

use std::fmt::Debug;

use jangbu_engine::clock::History;
use kafka_protocol::ResponseError;

use super::{Error, InternalTopic, Pair};
use jangbu_replication::partition::Guard;

/// A request that waits for its response.
pub type Token = u64;

/// The time, as an argument.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// Milliseconds that only grow, for time-outs.
    pub ms: u64,
    /// Milliseconds since the epoch, for what is stored.
    pub(crate) wall_ms: i64,
}

impl Now {
    /// `history` for the times in a table, which earlier coordinators may have stored until `loaded_ms`, on the clock of [`Now::ms`].
    pub(crate) fn since_load(self, history: &History, loaded_ms: u64) -> History {
        history.clone().known_for(self.ms.saturating_sub(loaded_ms).cast_signed())
    }
}

/// The transaction that a write belongs to.
#[derive(Debug, Clone, Copy)]
pub struct Transactional {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// From [`Shard::verification`](super::Shard::verification). Required if the write opens the transaction.
    pub guard: Option<Guard>,
}

/// The logic of one coordinator for one partition.
///
/// The methods run under the shard's lock, so they do no I/O and take the time as an argument.
pub trait StateMachine: Debug + Send + Sized + 'static {
    /// The topic that stores the records.
    const TOPIC: InternalTopic;

    /// One decoded record of the topic.
    type Record: Debug;
    /// What the committed records add up to. Every replica keeps one.
    type Table: Debug + Default + Send;
    /// What a waiting request receives.
    type Reply: Debug + Send;
    /// What to do once a write has been stored or has failed.
    type Then: Debug + Send + Sync;
    /// What the shards of a node share, such as limits.
    type Context: Debug + Send + Sync;

    /// The key of a record, and its value unless it is a tombstone.
    fn encode(record: &Self::Record) -> Pair;

    /// The inverse of [`Self::encode`].
    ///
    /// # Errors
    /// What is malformed. The record is logged and skipped.
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self::Record, &'static str>;

    /// Starts a leader epoch from a table that holds every record committed before it.
    fn load(
        table: &Self::Table,
        context: &Self::Context,
        now: Now,
        fx: &mut EffectsOf<Self>,
    ) -> Self;

    /// Applies a committed record. `leader` is `None` on a follower, and on a leader that is still replaying.
    fn apply(leader: Option<&mut Self>, record: Self::Record, table: &mut Self::Table);

    /// Continues after a write. If it succeeded, `table` holds its records.
    fn stored(
        &mut self,
        then: Self::Then,
        result: Result<(), Error>,
        table: &Self::Table,
        context: &Self::Context,
        now: Now,
        fx: &mut EffectsOf<Self>,
    );

    /// Runs the timers that are due. It may also be called when none is.
    fn tick(
        &mut self,
        table: &Self::Table,
        context: &Self::Context,
        now: Now,
        fx: &mut EffectsOf<Self>,
    );

    /// When the next timer is due, on the clock of [`Now::ms`].
    fn next_deadline(&self) -> Option<u64>;

    /// Names a sequence of dependent writes. When one fails, those queued behind it fail too.
    fn chain(_then: &Self::Then) -> Option<&str> {
        None
    }

    /// Whether a write bounds its own size, and is exempt from the topic's limit.
    fn may_exceed_limit(_then: &Self::Then) -> bool {
        false
    }

    /// The transaction of a write, if it has one. Such a write must not be part of a [`Self::chain`].
    ///
    /// A machine that overrides this also overrides the three methods below.
    fn transaction(_then: &Self::Then) -> Option<Transactional> {
        None
    }

    /// Replaces [`Self::stored`] for a transactional write that the partition refused, because the producer is fenced or
    /// its transaction has ended. Nothing was stored.
    fn refused(
        &mut self,
        _then: Self::Then,
        _code: ResponseError,
        _table: &Self::Table,
        _fx: &mut EffectsOf<Self>,
    ) {
    }

    /// Replaces [`Self::apply`] for a record of an open transaction. Plain and pending records arrive in offset order.
    fn apply_pending(
        _leader: Option<&mut Self>,
        _producer_id: i64,
        _record: Self::Record,
        _table: &mut Self::Table,
    ) {
    }

    /// Commits or discards the pending records of a producer.
    fn end_transaction(
        _leader: Option<&mut Self>,
        _producer_id: i64,
        _is_commit: bool,
        _table: &mut Self::Table,
    ) {
    }
}

/// The [`Effects`] of the state machine `M`.
pub type EffectsOf<M> =
    Effects<<M as StateMachine>::Record, <M as StateMachine>::Reply, <M as StateMachine>::Then>;

/// Records that are to be stored together, and what then.
#[derive(Debug)]
pub struct Write<Record, Then> {
    pub records: Vec<Record>,
    pub then: Then,
}

/// What a state machine asks the runtime to do.
#[derive(Debug)]
pub struct Effects<Record, Reply, Then> {
    pub replies: Vec<(Token, Reply)>,
    pub writes: Vec<Write<Record, Then>>,
}

impl<Record, Reply, Then> Default for Effects<Record, Reply, Then> {
    fn default() -> Self {
        Self { replies: Vec::new(), writes: Vec::new() }
    }
}

impl<Record, Reply, Then> Effects<Record, Reply, Then> {
    /// Sends `reply` to the request that waits under `token`.
    pub fn reply(&mut self, token: Token, reply: Reply) {
        self.replies.push((token, reply));
    }

    /// Stores `records` in one batch, then calls [`StateMachine::stored`] with `then`.
    pub fn write(&mut self, records: Vec<Record>, then: Then) {
        self.writes.push(Write { records, then });
    }
}

//! The writes that a state machine has requested and that wait for the log. Those that wait are appended together.
//!
//! Invariants:
//! - Writes reach the log in the order in which they were asked for, and only in the term in which they were.
//! - A write that fails takes those behind it of the same chain along: they count on it.
//! - What waits is bounded.
//!
//! Not here: forming and appending batches (`append.rs`).

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::append::{self, Failure};
use super::batch::Pair;
use super::shard::Shard;
use super::{Effects, Error, StateMachine, Transactional, Write, WriteLimit};

/// A batch of writes is closed at this size.
const BATCH_BYTES: usize = 256 << 10;
/// What waits of one partition.
const QUEUE_BYTES_MAX: usize = 16 << 20;

/// One encoded write.
#[derive(Debug)]
pub(super) struct Queued<M: StateMachine> {
    pub(super) pairs: Vec<Pair>,
    pub(super) transaction: Option<Transactional>,
    bytes: usize,
    then: M::Then,
}

/// Writes that wait.
#[derive(Debug)]
pub(super) struct Queue<M: StateMachine> {
    waiting: VecDeque<Queued<M>>,
    bytes: usize,
}

impl<M: StateMachine> Default for Queue<M> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), bytes: 0 }
    }
}

impl<M: StateMachine> Queue<M> {
    pub(super) fn push(&mut self, writes: Vec<Write<M::Record, M::Then>>) {
        for Write { records, then } in writes {
            let pairs: Vec<Pair> = records.iter().map(M::encode).collect();
            let size = |(key, value): &Pair| key.len() + value.as_ref().map_or(0, |v| v.len()) + 16;
            let bytes = pairs.iter().map(size).sum();
            self.bytes += bytes;
            let transaction = M::transaction(&then);
            assert!(
                transaction.is_none() || M::chain(&then).is_none(),
                "a transactional write fails alone, so it is in no chain"
            );
            self.waiting.push_back(Queued { pairs, transaction, bytes, then });
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether more should not be taken in.
    pub(super) fn is_full(&self) -> bool {
        self.bytes > QUEUE_BYTES_MAX
    }

    /// Whether more waits than the next batch takes.
    pub(super) fn is_long(&self) -> bool {
        self.bytes > BATCH_BYTES
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// What waits of these chains.
    fn take_chained(&mut self, chains: &BTreeSet<String>) -> Vec<Queued<M>> {
        if chains.is_empty() {
            return Vec::new();
        }
        let all = std::mem::take(&mut self.waiting);
        let is_chained =
            |queued: &Queued<M>| M::chain(&queued.then).is_some_and(|id| chains.contains(id));
        let (taken, kept): (Vec<_>, Vec<_>) = all.into_iter().partition(is_chained);
        self.waiting = kept.into();
        self.bytes -= taken.iter().map(|queued| queued.bytes).sum::<usize>();
        taken
    }

    /// The next writes to append together; none when nothing waits.
    fn take(&mut self) -> Vec<Queued<M>> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while let Some(next) = self.waiting.front() {
            if !taken.is_empty() && bytes + next.bytes > BATCH_BYTES {
                break;
            }
            bytes += next.bytes;
            taken.extend(self.waiting.pop_front());
        }
        self.bytes -= bytes;
        debug_assert!(!self.is_empty() || self.bytes == 0, "an empty queue counts no bytes");
        taken
    }
}

/// Writes until the shard ends.
pub(super) async fn write<M: StateMachine>(shard: Arc<Shard<M>>) {
    loop {
        let writing = shard.writing.lock().await;
        let taken = {
            let mut state = shard.state.lock();
            let epoch = state.leading.as_ref().map(|(epoch, _)| *epoch);
            epoch.map(|epoch| (epoch, state.queue.take())).filter(|(_, taken)| !taken.is_empty())
        };
        let Some((epoch, taken)) = taken else {
            drop(writing);
            tokio::select! {
                () = shard.ended.cancelled() => return,
                () = shard.queued.notified() => continue,
            }
        };
        let limit = WriteLimit::of(&shard.broker.controller.image(), M::TOPIC.name);
        let (fitting, large) = split(taken, limit);
        let results = vec![Err(Failure::Runtime(Error::TooLarge)); large.len()];
        tell(&shard, epoch, large, results);
        if fitting.is_empty() {
            continue;
        }
        fail::fail_point!("coordinator-write-before");
        let results = append::store(&shard, epoch, &fitting).await;
        tell(&shard, epoch, fitting, results);
    }
}

/// What can be stored, and what is too large, with what counts on it.
fn split<M: StateMachine>(
    taken: Vec<Queued<M>>,
    WriteLimit(limit): WriteLimit,
) -> (Vec<Queued<M>>, Vec<Queued<M>>) {
    let mut torn = BTreeSet::new();
    taken.into_iter().partition(|queued| {
        let chain = M::chain(&queued.then);
        let fits = queued.bytes <= limit || M::may_exceed_limit(&queued.then);
        if !fits {
            let (bytes, topic) = (queued.bytes, M::TOPIC.name);
            jangbu_log::warn!(
                "refused a write of {bytes} bytes to {topic}, whose limit is {limit}; raise the \
                 topic's max.message.bytes"
            );
            torn.extend(chain.map(str::to_owned));
        }
        fits && chain.is_none_or(|id| !torn.contains(id))
    })
}

/// Tells the state machine what has become of its writes.
fn tell<M: StateMachine>(
    shard: &Shard<M>,
    epoch: i32,
    writes: Vec<Queued<M>>,
    results: Vec<Result<(), Failure>>,
) {
    assert_eq!(writes.len(), results.len(), "every write has one result");
    if writes.is_empty() {
        return;
    }
    let now = shard.now();
    let mut state = shard.state.lock();
    let state = &mut *state;
    let Some((_, machine)) = state.leading.as_mut().filter(|(led, _)| *led == epoch) else {
        // The tail may be waiting to load the next state machine.
        shard.wake.notify_one();
        return;
    };
    let mut fx = Effects::default();
    let failed = writes.iter().zip(&results).filter(|(_, result)| result.is_err());
    let failed = failed.filter_map(|(queued, _)| M::chain(&queued.then));
    let behind = state.queue.take_chained(&failed.map(str::to_owned).collect());
    let behind =
        behind.into_iter().map(|queued| (queued, Err(Failure::Runtime(Error::ChainBroken))));
    for (queued, result) in writes.into_iter().zip(results).chain(behind) {
        let result = match result {
            Ok(()) => Ok(()),
            Err(Failure::Runtime(error)) => Err(error),
            Err(Failure::Refused(code)) => {
                machine.refused(queued.then, code, &state.table, &mut fx);
                continue;
            }
        };
        machine.stored(queued.then, result, &state.table, &shard.context, now, &mut fx);
    }
    shard.carry_out(state, fx);
}

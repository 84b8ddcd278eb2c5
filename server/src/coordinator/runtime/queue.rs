//! From what a state machine wants stored to the partition's log: as many writes as wait become one batch, one batch at a time.
//!
//! Invariants:
//! - Writes reach the log in the order in which they were asked for, and only in the term in which they were.
//! - A write that fails takes those behind it of the same chain along: they count on it.
//! - What waits is bounded.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::Offset;
use jangbu_engine::batch::Header;

use super::batch::{self, Pair};
use super::shard::Shard;
use super::{Effects, Error, StateMachine, Write, tail};
use crate::replication::partition::{self, Appended};

/// A batch of writes is closed at this size.
const BATCH_BYTES: usize = 256 << 10;
/// What belongs together may not be larger: `max.message.bytes` in Kafka.
const WRITE_BYTES_MAX: usize = 1 << 20;
/// What waits of one partition.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// `offsets.commit.timeout.ms`: how long a write may take.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Queued<M: StateMachine> {
    pairs: Vec<Pair>,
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
            self.waiting.push_back(Queued { pairs, bytes, then });
        }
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

    /// The next writes that become one batch; none when nothing waits.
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
        taken
    }
}

/// Writes until the shard ends.
pub(super) async fn write<M: StateMachine>(shard: Arc<Shard<M>>) {
    loop {
        let taken = {
            let mut state = shard.state.lock();
            let epoch = state.leading.as_ref().map(|(epoch, _)| *epoch);
            epoch.map(|epoch| (epoch, state.queue.take())).filter(|(_, taken)| !taken.is_empty())
        };
        let Some((epoch, taken)) = taken else {
            tokio::select! {
                () = shard.ended.cancelled() => return,
                () = shard.queued.notified() => continue,
            }
        };
        let (fitting, large) = split(taken);
        tell(&shard, epoch, large, Err(Error::TooLarge));
        if fitting.is_empty() {
            continue;
        }
        let result = store(&shard, epoch, &fitting).await;
        tell(&shard, epoch, fitting, result);
    }
}

/// What can be stored, and what is too large, with what counts on it.
fn split<M: StateMachine>(taken: Vec<Queued<M>>) -> (Vec<Queued<M>>, Vec<Queued<M>>) {
    let mut torn = BTreeSet::new();
    taken.into_iter().partition(|queued| {
        let chain = M::chain(&queued.then);
        let fits = queued.bytes <= WRITE_BYTES_MAX;
        if !fits {
            torn.extend(chain.map(str::to_owned));
        }
        fits && chain.is_none_or(|id| !torn.contains(id))
    })
}

/// Has the log store the writes as one batch, and waits until the table has it.
async fn store<M: StateMachine>(
    shard: &Shard<M>,
    epoch: i32,
    writes: &[Queued<M>],
) -> Result<(), Error> {
    let pairs: Vec<Pair> = writes.iter().flat_map(|queued| queued.pairs.iter().cloned()).collect();
    let Ok(count) = i64::try_from(pairs.len()) else {
        return Err(Error::Unencodable);
    };
    if count == 0 {
        return Ok(());
    }
    let batch = batch::encode(&pairs, shard.now().wall_ms);
    let header = Header::parse(&batch).map_err(|_| Error::Unencodable)?;
    if let Err(reason) = shard.broker.disk.admit(batch.len()) {
        tracing::warn!(reason, topic = M::TOPIC.name, "coordinator write rejected");
        return Err(Error::DiskFull);
    }
    let storing = async {
        let appending = shard.partition.append_in(epoch, batch, &header).await;
        let appended = appending.map_err(|error| failure(&error))?.appended().await;
        let Appended { offset, .. } = appended.map_err(|error| failure(&error))?;
        let written = writes.iter().flat_map(|queued| queued.pairs.iter());
        if tail::take_written(shard, offset, written) {
            return Ok(());
        }
        shard.wait_for(Offset(offset.0 + count)).await
    };
    tokio::select! {
        stored = tokio::time::timeout(TIMEOUT, storing) => {
            stored.unwrap_or(Err(Error::Timeout))
        }
        () = shard.ended.cancelled() => Err(Error::NotLeader),
    }
}

fn failure(error: &partition::Error) -> Error {
    match error {
        partition::Error::Timeout => Error::Timeout,
        _ => Error::NotLeader,
    }
}

/// Tells the state machine what has become of its writes.
fn tell<M: StateMachine>(
    shard: &Shard<M>,
    epoch: i32,
    writes: Vec<Queued<M>>,
    result: Result<(), Error>,
) {
    if writes.is_empty() {
        return;
    }
    let now = shard.now();
    let mut state = shard.state.lock();
    let state = &mut *state;
    let Some((_, machine)) = state.leading.as_mut().filter(|(led, _)| *led == epoch) else {
        return;
    };
    let mut fx = Effects::default();
    let failed = writes.iter().filter(|_| result.is_err());
    let failed = failed.filter_map(|queued| M::chain(&queued.then)).map(str::to_owned).collect();
    let behind = state.queue.take_chained(&failed);
    let behind = behind.into_iter().map(|queued| (queued, Err(Error::ChainBroken)));
    for (queued, result) in writes.into_iter().map(|queued| (queued, result)).chain(behind) {
        machine.stored(queued.then, result, &state.table, &shard.context, now, &mut fx);
    }
    shard.carry_out(state, fx);
}

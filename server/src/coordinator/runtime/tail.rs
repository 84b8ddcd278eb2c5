//! Keeps a shard's table level with the log, its role with the partition's leadership, and its state machine with the clock.
//!
//! A replica reads its log once from its start, and from then on what is committed as it comes, mostly from memory. So
//! whoever comes to lead has little or nothing left to read. A coordinator puts into the table itself what it writes
//! (`queue.rs`), and reads only when somebody waits for something else.

use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::{Error as EngineError, Offset};

use super::batch::{self, Pair};
use super::shard::{Shard, State};
use super::{Effects, StateMachine};
use crate::replication::partition::{self, Bounds};

/// Bytes read at a time.
const READ_BYTES: usize = 1 << 20;
/// When a read has failed it is tried again after this.
const RETRY: Duration = Duration::from_secs(1);

/// Runs until the shard ends.
pub(super) async fn run<M: StateMachine>(shard: Arc<Shard<M>>) {
    let mut watching = None;
    loop {
        let leads = shard.partition.leads().then(|| shard.partition.epoch());
        let level = catch_up(&shard).await;
        // The table holds what was committed when this replica led already: that is all of earlier terms.
        shard.look_at_role(leads.filter(|_| level));
        if shard.coordinates() {
            watching = None;
        } else if watching.is_none() {
            watching = Some(shard.partition.watch(&shard.wake));
            // Something may have been committed before this.
            continue;
        }
        let until = tick(&shard);
        let clock = async {
            match until {
                Some(ms) => tokio::time::sleep_until(shard.instant(ms)).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = shard.ended.cancelled() => return,
            () = shard.wake.notified() => {}
            () = clock => {}
            () = tokio::time::sleep(RETRY), if !level => {}
        }
    }
}

/// Reads what is committed. False when something cannot be read.
async fn catch_up<M: StateMachine>(shard: &Shard<M>) -> bool {
    loop {
        let restored = shard.partition.restored();
        let Bounds { log_start, high_watermark } = shard.partition.bounds();
        let from = *shard.applied.borrow();
        let began_anew = shard.state.lock().restored != restored;
        if log_start > from || began_anew {
            let mut state = shard.state.lock();
            if *shard.applied.borrow() == from {
                // What was passed over is gone from the log, so it counts no more. A log that was sent by another replica may lack
                // tombstones of what was read before.
                state.table = M::Table::default();
                state.restored = restored;
                shard.applied.send_replace(log_start);
            }
            continue;
        }
        if from >= high_watermark {
            return true;
        }
        match shard.partition.read(from, READ_BYTES).await {
            Ok(entries) => {
                let next = entries.last().map_or(high_watermark, jangbu_engine::Entry::next_offset);
                let mut state = shard.state.lock();
                // What this node has just written itself is in the table already.
                if *shard.applied.borrow() == from && shard.partition.restored() == restored {
                    for entry in &entries {
                        apply(shard, &mut state, entry.base_offset, &entry.payload);
                    }
                    shard.applied.send_replace(next.max(from));
                }
            }
            // The log start has moved meanwhile.
            Err(partition::Error::Log(EngineError::OffsetOutOfRange { .. })) => {
                tokio::task::yield_now().await;
            }
            Err(partition::Error::Stopped) => return false,
            Err(error) => {
                let (topic, partition) = (M::TOPIC.name, shard.partition.id());
                tracing::warn!(%error, topic, %partition, "cannot read the coordinator log; retrying");
                return false;
            }
        }
    }
}

/// Takes the records of a batch that this node has written and that is committed at `offset` into the table. False when
/// the table lacks something before it: then all of it is to be read.
pub(super) fn take_written<'a, M: StateMachine>(
    shard: &Shard<M>,
    offset: Offset,
    pairs: impl Iterator<Item = &'a Pair>,
) -> bool {
    let mut state = shard.state.lock();
    if *shard.applied.borrow() != offset {
        return false;
    }
    let mut next = offset;
    for (key, value) in pairs {
        apply_record(shard, &mut state, next, key, value.as_deref());
        next.0 += 1;
    }
    shard.applied.send_replace(next);
    true
}

fn apply_record<M: StateMachine>(
    shard: &Shard<M>,
    state: &mut State<M>,
    offset: Offset,
    key: &[u8],
    value: Option<&[u8]>,
) {
    match M::decode(key, value) {
        Ok(record) => {
            let leader = state.leading.as_mut().map(|(_, machine)| machine);
            M::apply(leader, record, &mut state.table);
        }
        Err(what) => {
            let (topic, partition) = (M::TOPIC.name, shard.partition.id());
            tracing::warn!(what, topic, %partition, %offset, "skipping undecodable coordinator record");
        }
    }
}

fn apply<M: StateMachine>(shard: &Shard<M>, state: &mut State<M>, offset: Offset, payload: &[u8]) {
    let show = |key: &[u8], value: Option<&[u8]>| apply_record(shard, state, offset, key, value);
    if let Err(error) = batch::decode(payload, show) {
        let (topic, partition) = (M::TOPIC.name, shard.partition.id());
        tracing::error!(error, topic, %partition, %offset, "skipping undecodable coordinator batch");
    }
}

/// Does what the time asks for; when to look again.
fn tick<M: StateMachine>(shard: &Shard<M>) -> Option<u64> {
    let now = shard.now();
    let mut state = shard.state.lock();
    let state = &mut *state;
    let mut fx = Effects::default();
    if let Some((_, machine)) = &mut state.leading {
        machine.tick(&state.table, &shard.context, now, &mut fx);
    }
    // What follows sets no alarm for what is about to be slept until.
    state.sleeps_until = Some(0);
    shard.carry_out(state, fx);
    state.sleeps_until = state.leading.as_ref().and_then(|(_, machine)| machine.next_deadline());
    state.sleeps_until
}

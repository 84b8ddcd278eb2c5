//! Keeps a shard's table level with the log, its role with the partition's leadership, and its state machine with the clock.
//!
//! A replica reads its log once from its start, and from then on what is committed as it comes, mostly from memory. So
//! whoever comes to lead has little or nothing left to read. A coordinator puts into the table itself what it writes
//! (`append.rs`), and reads only while a transaction awaits its marker or somebody waits for something else.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::batch::{Header, Marker};
use jangbu_engine::{Entry, Error as EngineError, Offset};

use super::batch::{self, Pair};
use super::open::{self, OpenTransactions};
use super::shard::{Shard, State};
use super::{Effects, StateMachine};
use jangbu_replication::partition::{self, Bounds, Partition};

/// Bytes read at a time.
const READ_BYTES: usize = 1 << 20;
/// Bytes read at a time when looking for the records of an open transaction.
const PROBE_BYTES: usize = 16 << 10;
/// When a read has failed it is tried again after this.
const RETRY: Duration = Duration::from_secs(1);

/// Runs until the shard ends.
pub(super) async fn run<M: StateMachine>(shard: Arc<Shard<M>>) {
    let mut watching = None;
    loop {
        let leads = shard.partition.leads().then(|| shard.partition.epoch());
        let is_settled = match leads {
            Some(epoch) => shard.settle(epoch).await,
            None => true,
        };
        let level = catch_up(&shard).await && is_settled;
        // The table holds what was committed when this replica led already: that is all of earlier terms.
        shard.look_at_role(leads.filter(|_| level));
        if !shard.follows_log() {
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
        let bounds = shard.partition.bounds();
        let Bounds { log_start, high_watermark } = bounds;
        let from = *shard.applied.borrow();
        let began_anew = shard.state.lock().restored != restored;
        if log_start > from || began_anew {
            let mut state = shard.state.lock();
            if *shard.applied.borrow() == from {
                // What was passed over is gone from the log, so it counts no more. A log that was sent by another replica may lack
                // tombstones of what was read before.
                state.table = M::Table::default();
                state.open = OpenTransactions::default();
                state.restored = restored;
                shard.applied.send_replace(log_start);
            }
            continue;
        }
        if from >= high_watermark {
            return true;
        }
        match shard.partition.across_repairs(|| read(shard, from, bounds)).await {
            Ok(Read { entries, next, cleaned }) => {
                let mut state = shard.state.lock();
                // What this node has just written itself is in the table already.
                if *shard.applied.borrow() == from && shard.partition.restored() == restored {
                    for producer_id in cleaned {
                        end_transaction(&mut state, producer_id, false);
                    }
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
            Err(partition::Error::Stopped | partition::Error::NotLeader) => return false,
            Err(error) => {
                let (topic, partition) = (M::TOPIC.name, shard.partition.id());
                jangbu_log::warn!(%error, topic, %partition, "cannot read the coordinator log; retrying");
                return false;
            }
        }
    }
}

/// One step of replay.
struct Read {
    entries: Vec<Entry>,
    next: Offset,
    /// Producers whose open transaction was cleaned away, possibly with its marker.
    cleaned: Vec<i64>,
}

async fn read<M: StateMachine>(
    shard: &Shard<M>,
    from: Offset,
    bounds: Bounds,
) -> Result<Read, partition::Error> {
    let partition = &*shard.partition;
    let entries = partition.read(from, READ_BYTES).await?;
    let next = entries.last().map_or(bounds.high_watermark, Entry::next_offset);
    let mut cleaned = Vec::new();
    if open::has_gap(entries.iter().map(|entry| &entry.payload), from..next) {
        let open = shard.state.lock().open.clone();
        cleaned = open.cleaned(move |at| probe(partition, at.max(bounds.log_start))).await?;
    }
    Ok(Read { entries, next, cleaned })
}

async fn probe(partition: &Partition, from: Offset) -> Result<Vec<Bytes>, partition::Error> {
    let entries = partition.read(from, PROBE_BYTES).await?;
    Ok(entries.into_iter().map(|entry| entry.payload).collect())
}

/// Takes the records of a batch that this node has written and that is committed at `offset` into the table. False when
/// the table lacks something before it: then all of it is to be read. `producer_id` is set for a transactional batch.
pub(super) fn take_written<M: StateMachine>(
    shard: &Shard<M>,
    offset: Offset,
    producer_id: Option<i64>,
    pairs: &[&Pair],
) -> bool {
    let mut state = shard.state.lock();
    if *shard.applied.borrow() != offset {
        return false;
    }
    if producer_id.is_some() && state.open.is_empty() {
        // The tail has to watch for the marker.
        shard.wake.notify_one();
    }
    let mut next = offset;
    for (key, value) in pairs {
        apply_record(shard, &mut state, Origin { offset, producer_id }, key, value.as_deref());
        next.0 += 1;
    }
    shard.applied.send_replace(next);
    true
}

/// The batch that a record is in.
#[derive(Clone, Copy)]
struct Origin {
    offset: Offset,
    /// Set if the batch is transactional.
    producer_id: Option<i64>,
}

fn apply_record<M: StateMachine>(
    shard: &Shard<M>,
    state: &mut State<M>,
    Origin { offset, producer_id }: Origin,
    key: &[u8],
    value: Option<&[u8]>,
) {
    let leader = state.leading.as_mut().map(|(_, machine)| machine);
    match (M::decode(key, value), producer_id) {
        (Ok(record), None) => M::apply(leader, record, &mut state.table),
        (Ok(record), Some(producer_id)) => {
            state.open.add(producer_id, offset);
            M::apply_pending(leader, producer_id, record, &mut state.table);
        }
        (Err(what), _) => {
            let (topic, partition) = (M::TOPIC.name, shard.partition.id());
            jangbu_log::warn!(what, topic, %partition, %offset, "skipping undecodable coordinator record");
        }
    }
}

fn end_transaction<M: StateMachine>(state: &mut State<M>, producer_id: i64, is_commit: bool) {
    if state.open.close(producer_id) {
        let leader = state.leading.as_mut().map(|(_, machine)| machine);
        M::end_transaction(leader, producer_id, is_commit, &mut state.table);
    }
}

fn apply<M: StateMachine>(shard: &Shard<M>, state: &mut State<M>, offset: Offset, payload: &[u8]) {
    let header = Header::parse_stored(payload).ok();
    if header.is_some_and(|header| header.is_control()) {
        if let Some(marker) = Marker::parse(payload) {
            end_transaction(state, marker.producer_id, marker.is_commit);
        }
        return;
    }
    let transactional = header.filter(|header| header.is_transactional());
    let origin = Origin { offset, producer_id: transactional.map(|header| header.producer_id) };
    let show = |key: &[u8], value: Option<&[u8]>| apply_record(shard, state, origin, key, value);
    if let Err(error) = batch::decode(payload, show) {
        let (topic, partition) = (M::TOPIC.name, shard.partition.id());
        jangbu_log::error!(error, topic, %partition, %offset, "skipping undecodable coordinator batch");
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

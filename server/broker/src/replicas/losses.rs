//! What a sole replica does about records that it may have lost at its end: it remembers the loss, and skips their offsets.
//!
//! Invariant: a loss is durable before its replica continues, and is still reported after that replica has moved.

use std::collections::BTreeMap;
use std::io;

use jangbu_engine::rules::succession;
use jangbu_engine::{Engine, Offset, PartitionId, PartitionLog};

use super::Replicas;
use super::delta::Wanted;
use crate::now_ms;
use jangbu_base::platform::spawn_blocking;
use jangbu_replication::consensus::{ReplicaId, force};

/// The start of a loss's node value, before the id of its log.
const PREFIX: &str = "lost_end.";
const REPORTED_MS: i64 = 7 * 86_400_000;

/// A partition that has continued at `offset` since `at_ms`, and may have been longer.
#[derive(Debug, Clone, Copy)]
pub struct SoleLoss {
    pub offset: Offset,
    pub at_ms: i64,
}

impl SoleLoss {
    fn is_recent(&self) -> bool {
        self.at_ms > now_ms().saturating_sub(REPORTED_MS)
    }
}

/// At most one entry per log in each field. A start drops the old losses of deleted logs.
#[derive(Debug)]
pub(super) struct Losses {
    known: BTreeMap<PartitionId, SoleLoss>,
    /// Where the last repair has left the logs that may have been longer.
    uncertain_ends: BTreeMap<PartitionId, Offset>,
}

fn name(id: PartitionId) -> String {
    format!("{PREFIX}{id}")
}

fn decode(value: &[u8]) -> Option<SoleLoss> {
    let [offset, at_ms] = value.as_chunks().0.first_chunk()?.map(i64::from_be_bytes);
    Some(SoleLoss { offset: Offset(offset), at_ms })
}

impl Losses {
    pub(super) fn load(engine: &Engine) -> Self {
        let stored = engine.node_values(PREFIX).unwrap_or_default().into_iter();
        let known = stored
            .filter_map(|(id, value)| Some((PartitionId(id.parse().ok()?), decode(&value)?)))
            .filter(|(id, loss)| loss.is_recent() || engine.replica(*id).is_some());
        let losses = engine.salvage_report().unwrap_or_default().losses.into_iter();
        let ends = losses.filter(|loss| loss.end.is_none()).map(|it| (it.partition, it.start));
        Self { known: known.collect(), uncertain_ends: ends.collect() }
    }

    pub(super) fn forget_log(&mut self, id: PartitionId) {
        self.uncertain_ends.remove(&id);
    }
}

impl Replicas {
    /// The last loss of each partition whose only replica may recently have lost records on this broker.
    pub fn sole_losses(&self) -> Vec<(PartitionId, SoleLoss)> {
        self.losses
            .lock()
            .known
            .iter()
            .filter(|(_, loss)| loss.is_recent())
            .map(|(id, loss)| (*id, *loss))
            .collect()
    }

    /// Records that the only replica of a log continues at `offset`.
    async fn note_loss(&self, id: PartitionId, offset: Offset) -> io::Result<()> {
        let partition =
            self.controller.image().partition(id).map(|(topic, at)| format!("{}-{at}", topic.name));
        jangbu_log::error!(
            partition,
            "the only replica was on a lost, damaged or restored disk; records from offset {offset} on may be lost"
        );
        let (engine, at_ms) = (self.engine.clone(), now_ms());
        let value = [offset.0, at_ms].map(i64::to_be_bytes).concat();
        let storing = spawn_blocking(move || engine.set_node_value(&name(id), &value));
        storing.await?.map_err(io::Error::other)?;
        self.losses.lock().known.insert(id, SoleLoss { offset, at_ms });
        Ok(())
    }

    /// Records the loss, and returns the blocking work that lets `replica` continue alone from what its log still has. No offset
    /// of a lost record is assigned again, because consumers may have passed it.
    pub(super) async fn restart_after_loss(
        &self,
        log: &PartitionLog,
        replica: ReplicaId,
    ) -> io::Result<impl FnOnce() -> io::Result<()> + Send + use<>> {
        let (id, log) = (log.id(), log.clone());
        self.note_loss(id, log.state().end_offset).await?;
        let image = self.controller.image();
        let reported = image.leader(id).map_or(image.last_term, |(_, term)| term);
        let skips = image.partition(id).is_some_and(|(topic, _)| topic.skips_lost_offsets());
        let reached = Offset(image.placement(id).map_or(0, |placed| placed.gaps.end()));
        Ok(move || {
            let now_ms = now_ms();
            let term = force::restart(&log, replica, (reported, now_ms))?;
            let next = succession::offset_after(log.state().end_offset.max(reached), now_ms);
            if skips { force::skip_to(&log, next, term) } else { Ok(()) }
        })
    }

    /// Lets the only replica of a partition, which is not running, continue from what its log still has.
    pub(super) async fn restart_alone(
        &self,
        log: &PartitionLog,
        replica: ReplicaId,
    ) -> io::Result<()> {
        spawn_blocking(self.restart_after_loss(log, replica).await?).await?
    }

    /// Restarts a sole replica whose end a repair could not find. The log must have begun.
    pub(super) async fn skip_lost_offsets(
        &self,
        log: &PartitionLog,
        wanted: &Wanted,
    ) -> io::Result<()> {
        let (id, end) = (log.id(), log.state().end_offset);
        let is_uncertain = self.losses.lock().uncertain_ends.remove(&id) == Some(end);
        if !is_uncertain
            || wanted.partition.brokers != [self.broker]
            || wanted.partition.is_moving()
        {
            return Ok(());
        }
        let skips = (self.controller.image().partition(id))
            .is_some_and(|(topic, _)| topic.skips_lost_offsets());
        if skips {
            return self.restart_alone(log, wanted.replica).await;
        }
        // A log without a gap may still end there at later starts.
        let is_known = self.losses.lock().known.get(&id).is_some_and(|loss| loss.offset == end);
        if is_known { Ok(()) } else { self.note_loss(id, end).await }
    }
}

//! Plans the recovery from a lost majority: the new metadata, and the log that each partition continues from. Pure.
//!
//! Invariants:
//! - The plan depends only on the surveys, so every survivor computes the same one.
//! - Offsets, terms and ids continue far above the highest that survived, because the lost nodes may have used more.
//!
//! Not here: reading and changing a data directory (`node/recover.rs`), adding replicas afterwards (`restoration.rs`).

mod placement;
mod replay;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use jangbu_engine::rules::succession::{
    self, LOST_BROKERS, LOST_GROUPS, LOST_PRODUCERS, LOST_TERMS,
};
use jangbu_engine::{Index, Offset, Term};

pub use placement::Loss;
pub use placement::PartitionPlan;
pub use replay::{replay, stored_version};

use super::image::{Broker, Data, Holder, SharedImage};
use super::machine::MetadataMachine;
use jangbu_base::config::kafka::DRAINING;
use jangbu_base::config::voter_count;
use jangbu_base::protocol::proto::recovery::{Metadata, Survey};
use jangbu_replication::consensus::StateMachine;
use placement::Logs;

/// The outcome of a recovery.
#[derive(Debug)]
pub struct Plan {
    pub survivors: Vec<i32>,
    /// The brokers that are removed.
    pub lost: BTreeSet<i32>,
    /// The last known peer address of each survivor and lost broker.
    pub peers: BTreeMap<i32, String>,
    /// Every group elects its next leader above this term.
    pub term: Term,
    /// The new metadata, the index of its snapshot, and its voters.
    pub metadata: Bytes,
    pub index: Index,
    pub voters: Vec<i32>,
    /// The survivor whose metadata is kept.
    pub metadata_source: i32,
    /// Whether that is certain to include every committed change.
    pub metadata_complete: bool,
    pub partitions: Vec<PartitionPlan>,
    /// Surviving logs of partitions that the metadata does not contain.
    pub orphans: usize,
}

/// The plan for these surveys, which are of one cluster and sorted by node.
///
/// # Errors
/// Why the surveys allow no recovery.
pub fn plan(surveys: &[Survey]) -> Result<Plan, String> {
    let readable = || surveys.iter().filter_map(|s| Some((s.node, s.metadata.as_ref()?)));
    let last = |metadata: &Metadata| metadata.last.map(|id| (id.term, id.index));
    let (metadata_source, newest) = readable().max_by_key(|(_, metadata)| last(metadata)).ok_or(
        "no survivor has readable cluster metadata; include another survivor, or restore a backup",
    )?;
    let (image, mut machine) = machine();
    machine.restore(&newest.state, Offset(0))?;
    check_members(&image.read(), surveys)?;
    let index = readable().filter_map(|(_, metadata)| metadata.last).map(|id| id.index).max();
    let survivors: Vec<i32> = surveys.iter().map(|survey| survey.node).collect();
    let now_ms = surveys.iter().map(|survey| survey.time_ms).max().unwrap_or(0);
    let mut plan = Plan {
        lost: BTreeSet::new(),
        peers: surveys.iter().flat_map(|survey| survey.peers.clone()).collect(),
        term: next_term(&image.read(), surveys, now_ms)?,
        metadata: Bytes::new(),
        index: Index(index.unwrap_or(0).saturating_add(1)),
        voters: survivors.iter().copied().take(voter_count(survivors.len())).collect(),
        metadata_source,
        metadata_complete: meets_every_majority(&newest.voters, |id| {
            surveys.iter().any(|s| s.node == id && s.metadata.is_some() && !s.salvaged)
        }),
        partitions: Vec::new(),
        orphans: 0,
        survivors,
    };
    image.update(|data| {
        remove_lost_brokers(data, surveys, &mut plan);
        skip_ids(data, &plan);
        data.restores.pending.clear();
        let logs = Logs::of(surveys);
        plan.orphans = logs.groups().filter(|group| data.placement(*group).is_none()).count();
        plan.partitions = placement::place_all(data, &logs, plan.term, now_ms);
        cancel_drains(data, &plan.survivors);
    });
    plan.metadata = machine.checkpoint();
    Ok(plan)
}

/// An empty image and the state machine that builds it.
fn machine() -> (Arc<SharedImage>, MetadataMachine) {
    let holder = Holder::default();
    let image = Arc::new(SharedImage::new(&holder));
    (Arc::clone(&image), MetadataMachine::new(image, holder))
}

/// Whether every majority of `brokers` includes one that `survives`, so that no committed entry is lost.
fn meets_every_majority(brokers: &[i32], survives: impl Fn(i32) -> bool) -> bool {
    2 * brokers.iter().filter(|id| !survives(**id)).count() <= brokers.len()
}

fn check_members(data: &Data, surveys: &[Survey]) -> Result<(), String> {
    for Survey { node, directory, .. } in surveys {
        if data.removed.contains(node) {
            return Err(format!(
                "node {node} was removed from the cluster and cannot take part in its recovery"
            ));
        }
        let registered = data.brokers.get(node).map(|broker| broker.directory);
        if registered.is_some_and(|id| id != [0; 16] && id[..] != directory[..]) {
            return Err(format!("node {node} is registered with a different data directory"));
        }
    }
    Ok(())
}

pub(super) fn next_term(data: &Data, surveys: &[Survey], now_ms: i64) -> Result<Term, String> {
    let reported = data.placements().filter_map(|placed| data.leader(placed.group));
    let terms = reported.map(|(_, term)| term.0).chain(surveys.iter().map(|s| s.term_max));
    let last = Term(terms.fold(data.last_term.0, u64::max));
    let term = succession::term_after(last, LOST_TERMS, now_ms);
    // A term is a leader epoch, which has 31 bits.
    match i32::try_from(term.0.saturating_add(LOST_TERMS.into())) {
        Ok(_) => Ok(term),
        Err(_) => Err("the cluster has run out of leader epochs".to_owned()),
    }
}

fn remove_lost_brokers(data: &mut Data, surveys: &[Survey], plan: &mut Plan) {
    let registered = data.brokers.values().filter(|broker| !broker.peer.is_empty());
    plan.peers.extend(registered.map(|broker| (broker.id, broker.peer.clone())));
    plan.peers.retain(|id, _| !data.removed.contains(id));
    let known = data.brokers.keys().chain(plan.peers.keys()).copied();
    plan.lost = known.filter(|id| !plan.survivors.contains(id)).collect();
    for id in &plan.lost {
        data.brokers.remove(id);
        data.removed.insert(*id);
        data.vacant.insert(*id);
        data.set_broker_configs(Some(*id), BTreeMap::new());
    }
    for survey in surveys {
        // One that had not registered yet completes its entry when it starts.
        let unregistered = || Broker { id: survey.node, ..Broker::default() };
        data.brokers.entry(survey.node).or_insert_with(unregistered).dead = false;
    }
}

/// The brokers that were to take over may be lost, and the survivors are needed for the new replicas.
fn cancel_drains(data: &mut Data, survivors: &[i32]) {
    for &id in survivors {
        let mut configs = data.set_on(Some(id));
        if configs.remove(DRAINING).is_some() {
            data.set_broker_configs(Some(id), configs);
        }
    }
}

fn skip_ids(data: &mut Data, plan: &Plan) {
    let brokers = plan.survivors.iter().chain(&plan.lost).copied();
    data.last_broker = brokers.fold(data.last_broker, i32::max).saturating_add(LOST_BROKERS);
    data.next_group = data.next_group.saturating_add(LOST_GROUPS);
    data.next_producer_id = data.next_producer_id.saturating_add(LOST_PRODUCERS);
    // A topic that only the lost nodes knew may be created again under its name.
    data.last_term = plan.term;
}

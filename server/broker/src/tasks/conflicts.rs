//! Lets a replica follow a leader whose log contradicts its committed entries, without losing them.
//!
//! ```text
//! the replica refuses the leader → find the first entry that differs → copy the rest to a file → cut the log
//! ```
//!
//! Invariant: no entry is cut before its records are durable in the [`Store`], where they stay until an operator discards them.
//!
//! The task also lifts the floors that replicas have reached.
//!
//! Not here: noticing a conflict (`server/replication/src/consensus/group/divergence.rs`), one of the metadata (`conflicts/fork.rs`).

pub mod displaced;
pub mod fork;
mod store;

use std::sync::Arc;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::{Index, PartitionId, PartitionLog, Term};

pub use self::store::Store;
use super::repair::log_of;
use crate::Broker;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::peer::{EntryIdentified, IdentifyEntry};
use jangbu_controller::METADATA;
use jangbu_replication::consensus::{Conflict, Leadership, LogEnd, fingerprint};
use jangbu_replication::peer::{Lane, Request, Response};

const LOOK_EVERY: Duration = Duration::from_millis(250);
/// After a failure to write the file.
const RETRY: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Runs until the node drains.
#[boxed]
pub async fn run(broker: Arc<Broker>) {
    let looking = async {
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            lift_floors(&broker).await;
            for (id, conflict) in broker.replicas.network().conflicts.take(|id| id != METADATA) {
                if let Err(error) = resolve(&broker, id, conflict).await {
                    jangbu_log::debug!(%error, partition = %id, "failed to resolve a conflict; will retry");
                }
            }
            if broker.conflicts.is_blocked(|id| broker.replicas.get(id).is_some()) {
                tokio::time::sleep(RETRY).await;
            }
        }
    };
    broker.draining.run_until_cancelled(looking).await;
}

/// Describes an entry of a partition that this node leads.
///
/// # Errors
/// If it does not lead.
#[boxed]
pub async fn identify(broker: &Broker, request: IdentifyEntry) -> Result<EntryIdentified, String> {
    let (id, index) = (PartitionId(request.group), Index(request.index));
    // It may need the replica that asks before it can commit anything.
    let partition = broker.replicas.get(id).ok_or("the replica does not run")?;
    let Leadership { term: Term(leader_term), leader, .. } = partition.leadership();
    if leader != Some(partition.replica()) {
        return Err("not the leader".to_owned());
    }
    let log = running_log(broker, id)?;
    let term = term_at(&log, index).map(|term| term.0);
    let is_forgotten = term.is_none() && log.state().purged.is_some_and(|last| last.index >= index);
    Ok(EntryIdentified {
        leader_term,
        is_forgotten,
        term,
        fingerprint: fingerprint(log, index).await,
    })
}

/// Also of a purged entry, while its epoch is known.
fn term_at(log: &PartitionLog, index: Index) -> Option<Term> {
    let epoch = log.epochs().into_iter().rfind(|epoch| epoch.first_index <= index)?;
    (index <= log.state().last?.index).then_some(epoch.term)
}

fn running_log(broker: &Broker, id: PartitionId) -> Result<PartitionLog, String> {
    let log = log_of(&broker.engine, id).map_err(|error| error.to_string())?;
    log.ok_or_else(|| "the replica was deleted".to_owned())
}

async fn resolve(broker: &Arc<Broker>, id: PartitionId, conflict: Conflict) -> Result<(), String> {
    let name = broker.controller.image().partition(id).map(|(topic, at)| (topic.name.clone(), at));
    let (Some(partition), Some((topic, number))) = (broker.replicas.get(id), name) else {
        return Ok(());
    };
    let log = running_log(broker, id)?;
    let Some(last) = log.state().last else { return Ok(()) };
    if LogEnd::of(broker.id(), &log).term > conflict.term {
        return Ok(());
    }
    let first = first_difference(broker, &log, conflict, last.index).await?;
    set_aside(broker, &log, (topic, i32::try_from(number).unwrap_or(-1)), first).await?;
    // The log ends elsewhere if it has followed another leader meanwhile.
    if first > Index(0) && partition.cut(first, Some(last)).await.is_ok() {
        return Ok(());
    }
    let (floors, engine) = (Arc::clone(&broker.replicas.network().floors), broker.engine.clone());
    let reset = move || {
        if log.state().last == Some(last) {
            floors.add([LogEnd::before_reset(&log, conflict.term)]);
            floors
                .store(&engine)
                .and_then(|()| engine.delete(id))
                .map_err(std::io::Error::other)?;
        }
        Ok(())
    };
    broker.replicas.restart(id, reset).await
}

/// The entry after the last that the leader shares; 0 if it cannot be shown to share any.
async fn first_difference(
    broker: &Broker,
    log: &PartitionLog,
    conflict: Conflict,
    last: Index,
) -> Result<Index, String> {
    let purged = log.state().purged;
    let (mut low, mut high, mut first) = (purged.map_or(0, |id| id.index.0), last.0 + 1, 0);
    while low < high {
        let index = Index(low.midpoint(high));
        let request = Request::IdentifyEntry(IdentifyEntry { group: log.id().0, index: index.0 });
        let call = broker.peers.call(conflict.leader, Lane::Control, request, Vec::new(), TIMEOUT);
        let other = match call.await.map_err(|error| error.to_string())? {
            Response::EntryIdentified(other) if other.leader_term == conflict.term.0 => other,
            _ => return Err("the leader has changed".to_owned()),
        };
        let term = purged.filter(|id| id.index == index).map(|id| id.term).or(term_at(log, index));
        let prints = other.fingerprint.zip(fingerprint(log.clone(), index).await);
        if other.is_forgotten {
            low = index.0 + 1;
        } else if other.term.map(Term) == term && prints.is_none_or(|(one, other)| one == other) {
            (low, first) = (index.0 + 1, index.0 + 1);
        } else {
            high = index.0;
        }
    }
    Ok(Index(first))
}

/// Copies the records from the entry `first` on to the store.
async fn set_aside(
    broker: &Arc<Broker>,
    log: &PartitionLog,
    name: (String, i32),
    first: Index,
) -> Result<(), String> {
    let (broker, log) = (Arc::clone(broker), log.clone());
    let adding = spawn_blocking(move || broker.conflicts.add(name, &log, first, &broker.disk));
    adding.await.map_err(|error| error.to_string())?
}

async fn lift_floors(broker: &Broker) {
    let floors = Arc::clone(&broker.replicas.network().floors);
    let mut has_changed = false;
    for id in floors.groups().into_iter().filter(|id| *id != METADATA) {
        let placed = broker.controller.image().placement(id).cloned();
        let votes = |node| {
            placed.as_ref().is_some_and(|it| it.replica_of(node).is_some() && !it.is_renewing(node))
        };
        if !votes(broker.id()) {
            has_changed |= floors.forget(id);
        } else if let Some(log) = broker.replicas.get(id).and_then(|_| running_log(broker, id).ok())
        {
            has_changed |= floors.lift(id, log.state().last, votes);
        }
    }
    if floors.end_resumption() || has_changed {
        let engine = broker.engine.clone();
        // A floor that stays stored is lifted again after the next start.
        let _ = spawn_blocking(move || floors.store(&engine)).await;
    }
}

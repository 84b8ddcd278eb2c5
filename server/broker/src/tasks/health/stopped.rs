//! Renews the local replicas that cannot run, or whose damage no repair of entries can fix.
//!
//! A stopped replica is first renewed with its log. If that does not help, it is renewed with an empty one, but only after the
//! leader has read its whole copy without a fault.
//!
//! Not here: what becomes of the log (`replicas/renewal.rs`), catching up (`moves/renewal.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::{Entry, Index, PartitionId, PartitionLog};

use crate::Broker;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::peer::{Told, VerifyLog};
use jangbu_replication::consensus::ReplicaId;
use jangbu_replication::peer::{Lane, Request, Response};

const LOOK: Duration = Duration::from_secs(1);
/// Once in this many looks, the log says if a recovery is needed.
const ADVISE_EVERY: u64 = 10;
/// How long the leader may take to read its log.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
const READ_BYTES: usize = 4 << 20;

/// Runs for as long as the node does.
pub(super) async fn run(broker: &Broker) {
    let mut tried = BTreeSet::new();
    for look in 1..u64::MAX {
        tokio::time::sleep(LOOK).await;
        if look.is_multiple_of(ADVISE_EVERY)
            && let Some(advice) = broker.recovery_advice()
        {
            jangbu_log::error!("{advice}");
        }
        if broker.config.heal_after_ms == 0 {
            continue;
        }
        tried.retain(|id| broker.engine.replica(*id).is_some());
        for (id, (replica, is_stopped)) in unusable(broker) {
            if !broker.controller.image().is_damaged(id, replica) {
                // This moves the leadership away. A failure is retried at the next look.
                let _ = broker.controller.report_damaged(&[(id, replica, false)]).await;
            }
            let is_renewing = broker
                .controller
                .image()
                .placement(id)
                .is_some_and(|placed| placed.is_renewing(broker.id()));
            let is_hopeless = !is_stopped || is_renewing || tried.contains(&id);
            let discard = is_hopeless && leader_is_intact(broker, id).await;
            broker.replicas.discard_after(id, replica, discard);
            if discard {
                jangbu_log::warn!(partition = %id, "replacing the corrupt replica by the leader's verified copy");
            } else if is_renewing || !is_stopped {
                continue;
            }
            tried.insert(id);
            if let Err(error) = broker.controller.renew_replica(id, replica).await {
                jangbu_log::debug!(%error, partition = %id, "failed to renew the replica; will retry");
                break;
            }
        }
    }
}

/// The replicas to renew, and whether each has stopped.
fn unusable(broker: &Broker) -> BTreeMap<PartitionId, (ReplicaId, bool)> {
    let running = broker.replicas.beyond_repair().into_iter().map(|(id, own)| (id, (own, false)));
    let image = broker.controller.image();
    let reported = image.with_damaged_replicas().filter_map(|placed| {
        let own = placed.replica_of(broker.id())?;
        let is_stopped = image.is_stopped(placed.group, own);
        image.is_damaged(placed.group, own).then_some((placed.group, (own, is_stopped)))
    });

    running.chain(reported).filter(|(id, (own, _))| image.is_dispensable(*id, *own)).collect()
}

async fn leader_is_intact(broker: &Broker, id: PartitionId) -> bool {
    let Some((leader, _)) = broker.controller.image().leader(id) else { return false };
    let request = Request::VerifyLog(VerifyLog { group: id.0, known_only: false });
    broker.peers.call(leader, Lane::Control, request, Vec::new(), VERIFY_TIMEOUT).await.is_ok()
}

/// Checks the local copy of a partition for another replica.
///
/// # Errors
/// Why another replica must not rely on this copy.
#[boxed]
pub async fn verify_log(broker: &Broker, request: VerifyLog) -> Result<Response, String> {
    let id = PartitionId(request.group);
    let source = || {
        let partition = broker
            .replicas
            .get(id)
            .filter(|one| request.known_only || one.leads() && one.has_quorum());
        partition
            .filter(|_| !broker.engine.damaged().contains(&id))
            .ok_or("the replica is damaged, stopped or not the leader")
    };
    let (engine, epoch, draining) =
        (broker.engine.clone(), source()?.replica().epoch(), broker.draining.clone());
    let read = move || {
        let log = engine.existing_log(id, epoch)?.ok_or(jangbu_engine::Error::Deleted(id))?;
        read_all(&log, || draining.is_cancelled())
    };
    if !request.known_only {
        spawn_blocking(read).await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
        source()?;
    }
    Ok(Response::Told(Told {}))
}

fn read_all(log: &PartitionLog, is_stopping: impl Fn() -> bool) -> jangbu_engine::Result<()> {
    let state = log.state();
    let mut offset = state.log_start_offset;
    let compacted = log.settled().map_or(offset, |part| part.next_offset);
    while offset < compacted && !is_stopping() {
        offset = log
            .settled_batches(offset, compacted, READ_BYTES)?
            .last()
            .map_or(compacted, Entry::next_offset);
    }
    let (mut next, end) = (0, state.last.map_or(0, |last| last.index.0 + 1));
    while !is_stopping() {
        next = next.max(log.state().purged.map_or(0, |purged| purged.index.0 + 1));
        if next >= end {
            return Ok(());
        }
        next = log
            .stored_entries(Index(next), Index(end), READ_BYTES)?
            .last()
            .map_or(end, |last| last.index.0 + 1);
    }
    Err(jangbu_engine::Error::Closed)
}

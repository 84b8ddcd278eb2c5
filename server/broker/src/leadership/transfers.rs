//! Carries out leadership transfers: those that were decided, those that an operator requests, and all of them at shutdown.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_base::platform;
use jangbu_boxed::boxed;
use jangbu_engine::PartitionId;
use tokio::time::{Instant, sleep, timeout};

use super::Supervisor;
use super::decide::{Action, LAG_MAX, NO_QUORUM};
use super::history::History;
use crate::Broker;
pub use jangbu_base::protocol::proto::peer::preferred::Result as Preference;
use jangbu_controller::METADATA;

/// Transfers at a time away from a replica with a handicap.
pub(super) const PARALLEL_MAX: usize = 64;
/// A transfer that only restores the balance counts this many times, and is followed by this pause.
const BALANCING: (u32, Duration) = (8, Duration::from_millis(100));
/// The pause after a failed transfer: with a handicap, and without.
const RETRY: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(60));
const TIMEOUT: Duration = Duration::from_secs(2);
/// Time for the peers to learn that this node is stopping, so that none transfers anything back.
const ANNOUNCE: Duration = Duration::from_millis(300);
/// Time for the other nodes to learn the new leaders, before clients ask them.
const PROPAGATE: Duration = Duration::from_millis(50);
/// How long a stopping node still redirects clients. librdkafka needs a second longer if it finds the port closed.
const LINGER: Duration = Duration::from_secs(1);

impl Supervisor {
    /// Queues at most one transfer per group. Its target is decided again when its turn comes.
    pub(super) fn queue_transfer(
        self: &Arc<Self>,
        group: u32,
        history: &mut History,
        urgent: bool,
    ) {
        let retry = if urgent { RETRY.0 } else { RETRY.1 };
        if history.transferring || history.transfer_failed.is_some_and(|at| at.elapsed() < retry) {
            return;
        }
        history.transferring = true;
        let (weight, pause) = if urgent { (1, Duration::ZERO) } else { BALANCING };
        let this = Arc::clone(self);
        platform::spawn(async move {
            let _permits = this.transfers.acquire_many(weight).await;
            let failed = match this.decision(group).map(|decision| decision.action) {
                Some(Action::Transfer(node)) => !this.transfer(group, node).await,
                _ => false,
            };
            if let Some(history) = this.state.lock().groups.get_mut(&group) {
                (history.transferring, history.transfer_failed) =
                    (false, failed.then(Instant::now));
            }
            this.leaving.run_until_cancelled(sleep(pause)).await;
        });
    }

    async fn transfer(&self, group: u32, node: i32) -> bool {
        if group == METADATA.0 {
            self.controller.hand_over(|voter| voter == node, TIMEOUT).await;
            return self.controller.leader() == Some(node);
        }
        let Some((broker, partition)) = self.broker().zip(self.partition(group)) else {
            return false;
        };
        let mut voters = partition.members().voters.into_iter();
        let Some(to) = voters.find(|voter| voter.broker() == node) else { return false };
        let result = partition.transfer(to, TIMEOUT).await;
        jangbu_log::debug!(group, to = node, ?result, "leadership transfer");
        broker.metrics.transfers.add(result.is_ok().into());
        result.is_ok()
    }
}

/// Transfers a partition that this node leads to its preferred replica now.
#[boxed]
pub async fn prefer(broker: &Broker, group: PartitionId) -> Preference {
    let Some(partition) = broker.replicas.get(group).filter(|partition| partition.leads()) else {
        return Preference::NotLeader;
    };
    let placed = broker.controller.image().placement(group).cloned().unwrap_or_default();
    let Some(first) = placed.replicas().first().copied() else { return Preference::Unavailable };
    if first == partition.replica() {
        return Preference::Held;
    }
    let (node, last) = (first.broker(), partition.last_index().unwrap_or_default());
    let matching = partition.replication().get(&first).copied().flatten();
    let is_able = !placed.is_moving()
        && matching.is_some_and(|matching| last.0.saturating_sub(matching.0) <= LAG_MAX)
        && broker.peers.claim(node, group.0).is_none_or(|claim| claim.handicap < NO_QUORUM)
        && broker.peers.states().borrow().get(&node).is_some_and(|it| it.alive && !it.steps_back)
        && broker.controller.image().brokers.get(&node).is_some_and(|it| !it.dead && !it.draining)
        && !broker.controller.image().is_damaged(group, first);
    match is_able && broker.supervisor.transfer(group.0, node).await {
        true => Preference::Given,
        false => Preference::Unavailable,
    }
}

/// Transfers what others can lead, for at most `limit`, because the node is stopping; then redirects its clients.
#[boxed]
pub async fn hand_over(broker: &Broker, limit: Duration) {
    broker.stopping.store(true, Ordering::Release);
    if broker.peers.states().borrow().values().all(|state| !state.alive) {
        return;
    }
    sleep(ANNOUNCE).await;
    let (supervisor, before) = (&broker.supervisor, broker.metrics.transfers.get());
    supervisor.leaving.cancel();
    supervisor.refresh_view();
    let transferring = async {
        let groups = Vec::from_iter(supervisor.state.lock().groups.keys().copied());
        for group in groups {
            supervisor.visit(group, false);
        }
        while supervisor.state.lock().groups.values().any(|history| history.transferring) {
            sleep(PROPAGATE / 10).await;
        }
    };
    match (timeout(limit, transferring).await, broker.metrics.transfers.get() - before) {
        (Ok(()), 0) => return,
        (Ok(()), partitions) => {
            jangbu_log::info!(partitions, "transferred partition leadership to other nodes")
        }
        (Err(_), _) => jangbu_log::warn!("timed out before all leadership was transferred"),
    }
    // Most clients refresh their metadata at once when they reconnect, but only 250 ms after an error.
    sleep(PROPAGATE).await;
    broker.send_clients_away();
    sleep(LINGER).await;
}

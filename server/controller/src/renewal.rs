//! Renewal: a replica that may have forgotten votes or entries becomes a new Raft member on the same broker.
//!
//! ```text
//! new epoch in the metadata → the predecessor leaves the group → learner → caught up → voter
//! ```
//!
//! Invariant: the predecessor is *retired* and never runs again. The new replica keeps its log, but none of its promises.
//!
//! Not here: applying the commands (`machine/renewals.rs`), the membership changes (`health/moves/renewal.rs`, and
//! `replace.rs` for the metadata group), admitting an empty node (`node/cluster/admit.rs`).

use std::collections::BTreeMap;

use jangbu_boxed::boxed;
use jangbu_engine::PartitionId;
use jangbu_panics::sync::Mutex;

use super::{Broker, Command, Controller, Data, Error, TopicPartition, proto};
use jangbu_replication::consensus::ReplicaId;

/// The metadata voters in whose place a process has asked to rejoin, and the incarnation of that process.
pub(super) type Rejoining = Mutex<BTreeMap<ReplicaId, u64>>;

/// What an operator is told if the metadata quorum cannot continue without `nodes`.
pub fn lost_majority(nodes: &[i32]) -> String {
    format!(
        "the metadata quorum has lost its majority, because the data directories of nodes \
         {nodes:?} are empty or salvaged; bring back their disks, or stop the nodes that have \
         data and run `jangbu cluster recover` on them"
    )
}

impl Data {
    /// Whether a partition can elect a leader once its replica `own` is retired: half of the voters must remain.
    pub fn is_dispensable(&self, group: PartitionId, own: ReplicaId) -> bool {
        let broker = own.broker();
        self.placement(group).is_some_and(|placed| {
            let remains = |replica: &&ReplicaId| {
                replica.broker() != broker
                    && !placed.is_renewing(replica.broker())
                    && !self.is_stopped(group, **replica)
            };
            let suffice = |all: &[ReplicaId]| 2 * all.iter().filter(remains).count() >= all.len();
            placed.replica_of(broker) == Some(own)
                && !placed.is_restarting()
                && (placed.is_renewing(broker)
                    || suffice(&placed.replicas()) && suffice(&placed.target_replicas()))
        })
    }

    /// A partition that would be left without a leader if all replicas of `broker` were renewed now.
    pub fn indispensable(&self, broker: i32) -> Option<PartitionId> {
        let is_needed = |placed: &&TopicPartition| {
            let is_dispensable = |own| self.is_dispensable(placed.group, own);
            placed.brokers.len() > 1 && !placed.replica_of(broker).is_some_and(is_dispensable)
        };
        self.hosted(broker).find(is_needed).map(|placed| placed.group)
    }
}

impl Controller {
    /// Registers the empty or salvaged data directory of a broker, and renews all of its replicas.
    ///
    /// # Errors
    /// [`Error::Stale`] unless `generation` is the next, [`Error::UnknownBroker`], [`Error::Consensus`].
    #[boxed]
    pub async fn renew_broker(&self, broker: &Broker, generation: u32) -> Result<(), Error> {
        let command = proto::RenewBroker { broker: Some(broker.to_proto()), generation };
        self.submit(Command::RenewBroker(command)).await.map(drop)
    }

    /// Renews one replica.
    ///
    /// # Errors
    /// [`Error::Stale`] unless [`Data::is_dispensable`] holds, [`Error::Consensus`].
    #[boxed]
    pub async fn renew_replica(&self, group: PartitionId, replica: ReplicaId) -> Result<(), Error> {
        let command = proto::RenewReplica { group: group.0, replica: replica.0 };
        self.submit(Command::RenewReplica(command)).await.map(drop)
    }

    /// Reports the voters of a committed membership.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::Consensus`].
    #[boxed]
    pub async fn finish_renewal(
        &self,
        group: PartitionId,
        voters: &[ReplicaId],
    ) -> Result<(), Error> {
        let voters = voters.iter().map(|voter| voter.0).collect();
        self.submit(Command::FinishRenewal(proto::FinishRenewal { group: group.0, voters }))
            .await
            .map(drop)
    }

    /// Whether another data directory has taken over this broker's id.
    pub fn is_replaced(&self) -> bool {
        let (own, image) = (self.peers.identity().directory, self.image());
        image.generation(self.broker) > self.peers.generation()
            && image.brokers.get(&self.broker).is_some_and(|known| known.directory != own)
    }

    /// Notes that a process asks to rejoin as `broker`.
    pub fn note_rejoining(&self, broker: i32, incarnation: u64) {
        let voters = self.members().voters.into_iter();
        let own = voters.filter(|voter| voter.broker() == broker && broker != self.broker);
        self.rejoining.lock().extend(own.map(|voter| (voter, incarnation)));
    }

    /// What to do, if so many voters wait to rejoin that the others are no majority.
    pub fn lost_majority(&self) -> Option<String> {
        let (voters, states) = (self.members().voters, self.peers.states().borrow().clone());
        let mut rejoining = self.rejoining.lock();
        rejoining.retain(|voter, incarnation| {
            let peer = states.get(&voter.broker());
            let is_back = peer.is_some_and(|peer| peer.alive && peer.incarnation != *incarnation);
            voters.contains(voter) && !is_back
        });
        let lost: Vec<i32> = rejoining.keys().map(|voter| voter.broker()).collect();
        (!lost.is_empty() && 2 * lost.len() >= voters.len()).then(|| lost_majority(&lost))
    }
}

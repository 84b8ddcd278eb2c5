//! Keeps this node's metadata replica a member of its group, and renews it with an empty log if it cannot run.
//!
//! ```text
//! store the next epoch → the controller commits the new learner → delete the log → catch up → take over the vote
//! ```
//!
//! Every step can be repeated after a crash. The log stays until a majority of the other voters has confirmed.
//!
//! Not here: the membership change (`server/controller/src/replace.rs`).

use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::{Engine, Index, PartitionLog, RetentionClass, Term, is_resource_shortage};
use tokio_util::sync::CancellationToken;

use super::Cluster;
use crate::node::error::Error;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::peer::{ReplaceReplica, ReplicaReplaced};
use jangbu_broker::tasks::conflicts::fork;
use jangbu_controller::{Controller, Holder, METADATA};
use jangbu_replication::consensus::repaired;
use jangbu_replication::consensus::{LogEnd, ReplicaId};
use jangbu_replication::peer::{Lane, Request, Response};

/// The node value with the epoch that the metadata replica has or is about to get.
pub(crate) const EPOCH: &str = "metadata.replica";
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// A rebuilt replica names itself to the controller at every so many looks.
const ANNOUNCE_EVERY: u64 = 20;
const TIMEOUT: Duration = Duration::from_secs(30);
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);
/// Rebuilds in one process. Each leaves a stopped replica in memory, and so many mean that the disk is failing.
const REBUILDS_MAX: u32 = 100;

/// Starts the metadata replica and keeps it intact.
#[derive(Debug)]
pub(crate) struct Rebuilder {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) holder: Holder,
}

impl Rebuilder {
    fn engine(&self) -> &Engine {
        &self.cluster.directory.engine
    }

    fn replica(&self, epoch: u32) -> ReplicaId {
        ReplicaId::new(self.holder.broker.unsigned_abs(), epoch)
    }

    fn stored_epoch(&self) -> Result<u32, Error> {
        let stored = self.engine().node_value(EPOCH)?;
        Ok(stored.and_then(|bytes| bytes.try_into().ok()).map_or(0, u32::from_be_bytes))
    }

    fn log(&self, epoch: u32) -> Result<PartitionLog, Error> {
        Ok(self.engine().log_of(METADATA, RetentionClass::from_retention_ms(-1), epoch)?)
    }

    async fn blocking(
        &self,
        work: impl FnOnce(Engine) -> jangbu_engine::Result<()> + Send + 'static,
    ) -> Result<(), Error> {
        let engine = self.engine().clone();
        let done = spawn_blocking(move || work(engine)).await;
        Ok(done.map_err(|error| Error::Start(error.to_string()))??)
    }

    async fn store_epoch(&self, epoch: u32) -> Result<(), Error> {
        self.blocking(move |engine| engine.set_node_value(EPOCH, &epoch.to_be_bytes())).await
    }

    async fn open(&self, epoch: u32) -> Result<Controller, Error> {
        let (mut log, holder, peers) =
            (self.log(epoch)?, self.holder.clone(), self.cluster.peers.clone());
        if self.engine().was_repaired().unwrap_or(false) {
            let (engine, replica) = (self.engine().clone(), self.replica(epoch));
            let has_peers = self.cluster.nodes().len() > 1;
            let resume = move || repaired::resume_metadata(&engine, &log, replica, has_peers);
            let resumed = async { spawn_blocking(resume).await? };
            log = resumed.await.map_err(|error| Error::Start(error.to_string()))?;
        }
        let floors = &self.cluster.network.floors;
        let raised = floors.raise_term(&log, self.replica(epoch), Term::default());
        raised.map_err(|error| Error::Start(error.to_string()))?;
        let started =
            Controller::start(self.replica(epoch), log, holder, &self.cluster.network, peers);
        started.await.map_err(Error::Start)
    }

    /// Starts the metadata replica. If it is damaged, waits until the controller has replaced it.
    ///
    /// # Errors
    /// Failures that are not damage, and damage on a node without peers.
    pub(crate) async fn start(&self) -> Result<Controller, Error> {
        let stored = self.stored_epoch()?;
        let epoch = self.engine().replica(METADATA).unwrap_or(stored);
        self.blocking(|engine| fork::drop_metadata(&engine)).await?;
        let error = match self.open(epoch).await {
            Err(error) if is_damage(&error) && self.cluster.nodes().len() > 1 => error,
            other => return other,
        };
        jangbu_log::error!(%error, "the metadata log is corrupt; rebuilding it from the other nodes");
        let epoch = epoch.saturating_add(1);
        self.store_epoch(epoch).await?;
        while self.ask(epoch, None).await.is_none() {
            self.cluster.status.wait_for(format!(
                "a majority of the other metadata voters, to rebuild the corrupt metadata log ({error})"
            ));
            tokio::time::sleep(LOOK_EVERY).await;
        }
        self.blocking(|engine| engine.delete(METADATA)).await?;
        self.blocking(|engine| engine.forget_rebuilt(METADATA)).await?;
        self.open(epoch).await
    }

    /// Runs until the node drains. The node fails if it is left without a metadata replica; a restart continues the rebuild.
    pub(crate) async fn watch(
        self,
        controller: Arc<Controller>,
        draining: CancellationToken,
        failed: CancellationToken,
    ) {
        tokio::select! {
            () = draining.cancelled() => {}
            ended = self.keep_intact(&controller) => {
                match ended {
                    Ok(()) => self.cluster.restart.cancel(),
                    Err(error) => jangbu_log::error!(%error, "failed to rebuild the metadata log; exiting"),
                }
                failed.cancel();
            }
        }
    }

    /// Returns whether the log conflicts with the leader's, and is replaced at the next start.
    async fn has_forked(&self, controller: &Controller) -> Result<bool, Error> {
        let network = &self.cluster.network;
        let (log, floors) = (self.log(controller.replica().epoch())?, Arc::clone(&network.floors));
        let Some((_, conflict)) = network.conflicts.take(|group| group == METADATA).pop() else {
            let voters = controller.voters();
            if floors
                .lift(METADATA, log.state().last, |id| voters.is_empty() || voters.contains(&id))
            {
                self.blocking(move |engine| floors.store(&engine)).await?;
            }
            return Ok(false);
        };
        jangbu_log::error!(
            controller = conflict.leader,
            "the metadata conflicts with the controller's, because another node was restored from \
             an older copy; restarting to adopt the controller's"
        );
        floors.add([LogEnd::before_reset(&log, conflict.term)]);
        let topics = fork::topics(&controller.image(), self.engine());
        self.blocking(move |engine| {
            floors.store(&engine).and_then(|()| fork::begin(&engine, topics))
        })
        .await?;
        Ok(true)
    }

    /// Returns when the node must restart.
    async fn keep_intact(&self, controller: &Controller) -> Result<(), Error> {
        let (mut wanted, mut rebuilds) = (self.stored_epoch()?, 0);
        for look in 0_u64.. {
            tokio::time::sleep(LOOK_EVERY).await;
            let epoch = controller.replica().epoch();
            if wanted <= epoch && self.has_forked(controller).await? {
                return Ok(());
            }
            let is_damaged =
                controller.is_broken() || self.engine().damaged_beyond_faults().contains(&METADATA);
            if is_damaged && wanted <= epoch {
                jangbu_log::error!(
                    "the metadata log is corrupt; it is rebuilt once a majority of the other voters is up"
                );
                wanted = epoch.saturating_add(1);
                self.store_epoch(wanted).await?;
            }
            if wanted > epoch {
                rebuilds += u32::from(self.rebuild(controller, wanted).await?);
            } else if epoch > 0
                && (look.is_multiple_of(ANNOUNCE_EVERY) || !controller.is_renewed())
                && !controller.leads()
            {
                // A broker that was voted out while it was down is added again with epoch 0.
                self.ask(epoch, controller.leader()).await;
            }
            if rebuilds >= REBUILDS_MAX {
                break;
            }
        }
        Err(Error::Start(format!("it was corrupt {rebuilds} times; replace the disk")))
    }

    /// One attempt; whether the replica was replaced.
    async fn rebuild(&self, controller: &Controller, epoch: u32) -> Result<bool, Error> {
        let states = self.cluster.peers.states().borrow().clone();
        let is_able = |id| states.get(&id).is_some_and(|peer| peer.alive);
        let voters = controller.voters();
        // Without such a majority the next leader would refuse, and leadership would move for nothing.
        if 2 * voters.iter().filter(|id| is_able(**id)).count() > voters.len() {
            controller.hand_over(is_able, HAND_OVER_TIMEOUT).await;
        }
        let Some(index) = self.ask(epoch, controller.leader()).await else { return Ok(false) };
        controller.stop_replica().await;
        self.blocking(|engine| engine.delete(METADATA)).await?;
        let new = (self.replica(epoch), self.log(epoch)?);
        let restarted = controller.restart_as(new, index, &self.holder, &self.cluster.network);
        restarted.await.map_err(Error::Start)?;
        jangbu_log::info!(epoch, "rebuilt the metadata log");
        Ok(true)
    }

    /// Asks the other nodes, `leader` first, until the controller confirms the replica with this epoch.
    async fn ask(&self, epoch: u32, leader: Option<i32>) -> Option<Index> {
        let peers = &self.cluster.peers;
        let is_able = |id: &i32| *id != self.holder.broker && peers.is_within_two_hops(*id);
        let mut nodes: Vec<i32> = self.cluster.nodes().into_keys().filter(is_able).collect();
        nodes.sort_by_key(|id| (Some(*id) != leader, !peers.is_direct(*id)));
        for node in nodes {
            let request = Request::ReplaceReplica(ReplaceReplica { epoch, as_learner: true });
            match peers.route(node, Lane::Control, request, Vec::new(), TIMEOUT).await {
                Ok(Response::ReplicaReplaced(replaced)) => return Some(Index(replaced.index)),
                Ok(_) => {}
                Err(error) => jangbu_log::debug!(%error, "the metadata replica was not replaced"),
            }
        }
        None
    }
}

fn is_damage(error: &Error) -> bool {
    match error {
        Error::Engine(error) => matches!(error, jangbu_engine::Error::Corrupt { .. }),
        Error::Start(reason) => !is_resource_shortage(reason),
        _ => false,
    }
}

impl Cluster {
    /// Replaces the metadata replica of the node `from`, if this node is the controller.
    pub(super) async fn handle_replace(
        &self,
        from: i32,
        request: ReplaceReplica,
    ) -> Result<ReplicaReplaced, String> {
        let controller = self.controller().ok_or("the node is starting")?;
        let is_known = from != controller.broker() && self.nodes().contains_key(&from);
        let broker =
            u32::try_from(from).ok().filter(|_| is_known).ok_or("the sender is not a broker")?;
        let replacing = controller.replace_member(ReplicaId::new(broker, request.epoch));
        let index =
            tokio::time::timeout(TIMEOUT, replacing).await.map_err(|error| error.to_string())??;
        Ok(ReplicaReplaced { index: index.0 })
    }
}

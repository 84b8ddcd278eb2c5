//! Whether this replica still leads: asked of the others when it is not known.
//!
//! A write needs no such check, because its commit is one. Reads use ReadIndex, never openraft's lease.
//!
//! Not here: elections (`members.rs`).

use std::time::Duration;

use jangbu_boxed::boxed;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::raft::linearizable_read::Linearizer;
use openraft::{LinearizerOption, ReadPolicy};

use super::Group;
use super::replica::Runner;
use crate::consensus::adapters::instance::Instance;
use crate::consensus::shared::api::Error;
use crate::consensus::shared::log::Log;
use crate::consensus::shared::types::{StoredMembership, Types, log_id};

/// How long everything proposed so far may take to be applied, plus two syncs.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(1);
/// Rounds of heartbeats until a read fails.
const READ_ATTEMPTS: u32 = 3;

impl<L: Log> Group<L> {
    /// Makes sure that a proposal that follows at once finds a leader that may write. That takes a round trip only if no
    /// majority of the current members has acknowledged this leader yet.
    ///
    /// # Errors
    /// [`Error::NotLeader`], also without a quorum; [`Error::Stopped`].
    pub(crate) async fn renew_lease(&self) -> Result<(), Error> {
        match self.running() {
            Some(raft) => self.renew_lease_of(&raft).await,
            None if self.has_quorum() => Ok(()),
            None => Err(Error::NotLeader),
        }
    }

    /// Whether [`Group::renew_lease`] would succeed without asking.
    pub(crate) fn has_lease(&self) -> bool {
        self.running().map_or_else(|| self.has_quorum(), |raft| self.has_lease_of(&raft))
    }

    fn has_lease_of(&self, raft: &Instance<L>) -> bool {
        let is_acknowledged = raft.data_metrics().borrow_watched().last_quorum_acked.is_some();
        (is_acknowledged && self.has_quorum()) || is_sole_voter(raft)
    }

    #[boxed]
    pub(super) async fn renew_lease_of(&self, raft: &Instance<L>) -> Result<(), Error> {
        if self.has_lease_of(raft) {
            return Ok(());
        }
        self.read_index(raft).await.map(drop)
    }

    /// The instance that has to confirm the leadership; `None` if a quiesced leader has done so itself.
    async fn confirm_or_wake(&self) -> Result<Option<Instance<L>>, Error> {
        let steady = match self.replica.runner().await? {
            Runner::Instance(raft) => return Ok(Some(raft)),
            Runner::Steady(steady) if steady.is_sole() => return Ok(None),
            Runner::Steady(steady) => steady,
        };
        let may_lead = || steady.leads() && self.has_quorum() && !self.has_abdicated();
        let limit = BARRIER_TIMEOUT + 3 * self.sync_latency();
        if may_lead() && tokio::time::timeout(limit, steady.is_confirmed()).await == Ok(true) {
            return Ok(None);
        }
        if may_lead() { self.awake().await.map(Some) } else { Err(Error::NotLeader) }
    }

    /// Confirms the leadership with a majority. openraft does not repeat a lost heartbeat, so this does.
    #[boxed]
    async fn read_index(&self, raft: &Instance<L>) -> Result<Linearizer<Types>, Error> {
        for _ in (0..READ_ATTEMPTS).take_while(|_| self.has_quorum() && !self.has_abdicated()) {
            let timeout = BARRIER_TIMEOUT + 3 * self.sync_latency();
            let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(timeout);
            match raft.get_read_linearizer(option).await {
                Ok(linearizer) => return Ok(linearizer),
                Err(RaftError::Fatal(_)) => return Err(Error::Stopped),
                Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {}
                Err(RaftError::APIError(_)) => break,
            }
        }
        Err(Error::NotLeader)
    }

    /// Waits until everything proposed so far is either applied or will never be.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Timeout`].
    #[boxed]
    pub async fn settle(&self) -> Result<(), Error> {
        if let Some(raft) = self.confirm_or_wake().await? {
            // It goes to openraft behind the proposals: when it gets a response, those are in the log or refused.
            let _ = self.read_index(&raft).await?;
        }
        let Some(last) = self.log().state().last else { return Ok(()) };
        let applied = self.replica.applier.barrier(log_id(last));
        let applied = tokio::time::timeout(BARRIER_TIMEOUT + 2 * self.sync_latency(), applied);
        applied.await.map_err(|_| Error::Timeout)?.map(drop)
    }

    /// Confirms with a majority that this replica still leads and has applied everything acknowledged
    /// before the call (ReadIndex, section 6.4 of the Raft dissertation). Calls at the same time share rounds of
    /// heartbeats: openraft sends the next when the last gets a response, for all who came meanwhile.
    ///
    /// A sole voter responds by itself, asleep or awake: what it has acknowledged it has applied, and nobody is elected
    /// without its vote before its own members are others (they change through a joint configuration).
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`].
    #[boxed]
    pub async fn linearize(&self) -> Result<(), Error> {
        let Some(raft) = self.confirm_or_wake().await? else { return Ok(()) };
        if is_sole_voter(&raft) && self.leadership().local {
            return Ok(());
        }
        self.barrier(&raft).await
    }

    /// Confirms the leadership, and waits until the first entry of this instance and all committed ones are applied.
    pub(super) async fn barrier(&self, raft: &Instance<L>) -> Result<(), Error> {
        let linearizer = self.read_index(raft).await?;
        linearizer.await_ready(raft).await.map(drop).map_err(|_| Error::Stopped)
    }
}

/// Whether nobody else can lead.
pub(super) fn is_sole_voter<L: Log>(raft: &Instance<L>) -> bool {
    has_sole_voter(&raft.server_metrics().borrow_watched().membership_config, raft.id())
}

/// Whether a group has no voter but this one.
pub(super) fn has_sole_voter(members: &StoredMembership, id: u64) -> bool {
    let configs = members.membership().get_joint_config();
    matches!(&configs[..], [voters] if voters.len() == 1 && voters.contains(&id))
}

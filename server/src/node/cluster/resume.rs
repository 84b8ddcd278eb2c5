//! Lets an outdated node continue under its Raft ids when it cannot be renewed, as after all nodes were restored from snapshots.
//!
//! It asks every other node how far its logs reach. Whatever this node has confirmed and forgotten, and still exists anywhere, is in
//! one of those logs, so their ends are its floors (`server/replication/src/consensus/recovery/floors.rs`).
//!
//! Invariant: a node resumes only if every other node has responded from a directory that is neither empty nor salvaged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_engine::PartitionId;
use tokio::time::Instant;

use super::{Cluster, Standing, admit, names, progress};
use crate::node::error::Error;
use jangbu_base::history::History;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::peer::{LogEndsRead, ReadLogEnds};
use jangbu_broker::tasks::repair::log_of;
use jangbu_replication::consensus::LogEnd;
use jangbu_replication::peer::{Request, Response};

/// How long a renewal is preferred, once all nodes respond and most of them are up to date.
const RENEWAL_WAIT: Duration = Duration::from_secs(10);
/// For the logs' ends; a node that has not opened its logs reads them from the disk.
const TIMEOUT: Duration = Duration::from_secs(60);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// What earlier attempts have found.
#[derive(Debug, Default)]
pub(super) struct Resumption {
    /// Since when all nodes respond.
    since: Option<Instant>,
    /// Those that did not at the last attempt.
    silent: String,
}

impl Resumption {
    pub(super) fn advice(&self) -> String {
        const CAUSE: &str =
            "this data directory is an older copy, and does not vote until it is renewed";
        match self.silent.as_str() {
            "" => CAUSE.to_owned(),
            silent => format!(
                "{CAUSE}; start {silent}, or if the data there is lost, run `jangbu cluster recover`"
            ),
        }
    }
}

pub(super) enum Attempt {
    Resumed(Standing),
    /// Another process runs under this node's id.
    Twin(String),
    Waiting,
}

impl Cluster {
    pub(super) async fn try_to_resume(
        self: &Arc<Self>,
        state: &mut Resumption,
    ) -> Result<Attempt, Error> {
        let (node, cluster_id) = (self.own.node, self.directory.cluster_id()?.unwrap_or_default());
        let mut nodes = self.directory.nodes()?.unwrap_or_default();
        nodes.extend(self.role.nodes());
        let mut responses = self.read_log_ends(&nodes, &cluster_id, false).await;
        if responses.values().any(|response| response.has_twin) {
            return Ok(Attempt::Twin(admit::twin(node)));
        }
        let silent = nodes.iter().filter(|(id, _)| **id != node && !responses.contains_key(id));
        state.silent = names(&silent.collect::<Vec<_>>());
        state.since = state.silent.is_empty().then(|| state.since.unwrap_or_else(Instant::now));
        let Some(since) = state.since else { return Ok(Attempt::Waiting) };
        let outdated = 1 + responses.values().filter(|response| response.is_outdated).count();
        let is_due = 2 * outdated >= nodes.len()
            || responses.values().any(|response| response.has_resumed)
            || since.elapsed() >= RENEWAL_WAIT;
        // After a renewal, the ids in this directory are retired.
        let is_retired = |seen: &History| seen.generation > self.peers.generation();
        if !is_due || responses.values().filter_map(|it| it.seen.as_ref()).any(is_retired) {
            return Ok(Attempt::Waiting);
        }
        responses = self.read_log_ends(&nodes, &cluster_id, true).await;
        if responses.len() + 1 < nodes.len() {
            return Ok(Attempt::Waiting);
        }
        let cluster = Arc::clone(self);
        let storing = spawn_blocking(move || cluster.store_resumption(responses));
        storing.await.map_err(|error| Error::Start(error.to_string()))??;
        jangbu_log::warn!(
            "resuming from an older copy of the data directory; each replica catches up with the \
             most advanced one before it can lead"
        );
        Ok(Attempt::Resumed(Standing { node, cluster_id, voters: self.directory.voters()?, nodes }))
    }

    /// The responses of the other `nodes`; without `all_groups` they name no log.
    async fn read_log_ends(
        &self,
        nodes: &BTreeMap<i32, String>,
        cluster_id: &str,
        all_groups: bool,
    ) -> BTreeMap<i32, LogEndsRead> {
        let (cluster_id, incarnation) = (cluster_id.to_owned(), self.peers.identity().incarnation);
        let request = ReadLogEnds { cluster_id, groups: Vec::new(), all_groups, incarnation };
        let timeout = if all_groups { TIMEOUT } else { PROBE_TIMEOUT };
        let others = nodes.iter().filter(|(id, _)| **id != self.own.node);
        let asking = others.map(async |(id, address)| {
            match self.peers.ask(address, Request::ReadLogEnds(request.clone()), timeout).await {
                Ok(Response::LogEndsRead(read)) if read.node == *id => Some((*id, read)),
                _ => None,
            }
        });
        join_all(asking).await.into_iter().flatten().collect()
    }

    fn store_resumption(&self, responses: BTreeMap<i32, LogEndsRead>) -> Result<(), Error> {
        let (floors, mut last_run) = (&self.network.floors, 0);
        for response in responses.into_values() {
            let run = response.seen.as_ref().and_then(History::run);
            last_run = last_run.max(run.map_or(0, |run| run.number));
            floors.add(LogEnd::decode(response.ends.unwrap_or_default()));
        }
        floors.resume();
        floors.store(&self.directory.engine)?;
        let _recording = self.recording.lock();
        let mut history = self.peers.history().unwrap_or_default();
        history.continue_after(last_run);
        progress::replace(&self.directory, &self.peers, history)?;
        self.directory.clear_marks()
    }

    /// Reports how far the local logs reach, whether or not they run. Blocks.
    pub(super) fn serve_log_ends(
        &self,
        from: i32,
        request: &ReadLogEnds,
    ) -> Result<LogEndsRead, Error> {
        let (engine, node) = (&self.directory.engine, self.peers.identity().node);
        let is_member = self.directory.cluster_id()?.is_some_and(|id| id == request.cluster_id);
        if !is_member || self.directory.is_salvaged()? {
            return Err(Error::Start("the data directory is empty or salvaged".to_owned()));
        }
        let groups = match request.all_groups {
            true => engine.partitions(),
            false => request.groups.iter().copied().map(PartitionId).collect(),
        };
        // A log that does not open cannot lead, and is rebuilt.
        let logs = groups.into_iter().filter_map(|id| log_of(engine, id).ok().flatten());
        let peer = self.peers.states().borrow().get(&from).copied();
        Ok(LogEndsRead {
            node,
            ends: Some(LogEnd::encode(logs.map(|log| LogEnd::of(node, &log)))),
            is_outdated: self.directory.is_outdated()?,
            has_resumed: self.network.floors.has_resumed(),
            seen: self.peers.seen().remove(&from),
            has_twin: peer
                .is_some_and(|peer| peer.alive && peer.incarnation != request.incarnation),
        })
    }
}

//! Stores how far this node has come and how far it has seen the others come, so that an old copy of a directory is noticed.
//!
//! ```text
//! directory.runs   the history, written once per start
//! progress         the ticks of the current run, and the positions of the other nodes
//! ```
//! An idle node writes neither.
//!
//! Not here: comparing them (`jangbu_base::history`, `server/replication/src/peer/past.rs`), what an outdated node does (`fence.rs`).

use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::Engine;
use prost::Message;
use tokio_util::sync::CancellationToken;

use super::{Cluster, Directory};
use crate::node::error::Error;
use jangbu_base::history::History;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::peer::Progress;
use jangbu_replication::peer::Peers;

const HISTORY: &str = "directory.runs";
const PROGRESS: &str = "progress";
/// The length of a tick. A copy that is younger than this can pass for the original.
const TICK: Duration = Duration::from_millis(250);

/// A value that a repair has lost or damaged counts as absent.
fn load<T: Message + Default>(engine: &Engine, key: &str) -> T {
    let stored = engine.node_value(key).ok().flatten().unwrap_or_default();
    T::decode(&*stored).unwrap_or_default()
}

/// Begins a run, before the node talks to any other.
pub(super) fn begin(directory: &Directory, peers: &Peers) -> Result<(), Error> {
    let mut history: History = load(&directory.engine, HISTORY);
    let progress: Progress = load(&directory.engine, PROGRESS);
    history.directory = directory.id.to_vec().into();
    history.begin_run(peers.identity().incarnation, progress.run);
    if directory.cluster_id()? == Some(progress.cluster_id) {
        peers.set_seen(progress.seen.into_iter().collect());
        peers.set_recovered_copies(progress.recovered_copies);
    }
    replace(directory, peers, history)
}

/// Stores a history, and then shows it to the others.
pub(super) fn replace(directory: &Directory, peers: &Peers, history: History) -> Result<(), Error> {
    directory.engine.set_node_value(HISTORY, &history.encode_to_vec())?;
    store(directory, peers, history)
}

fn store(directory: &Directory, peers: &Peers, history: History) -> Result<(), Error> {
    let (cluster_id, seen) = (directory.cluster_id()?.unwrap_or_default(), peers.seen());
    let (seen, recovered_copies) = (seen.into_iter().collect(), peers.recovered_copies());
    let progress = Progress { run: history.run(), cluster_id, seen, recovered_copies };
    directory.engine.set_node_value(PROGRESS, &progress.encode_to_vec())?;
    peers.set_history(history);
    super::relocation::save(directory, peers)
}

impl Cluster {
    /// Runs until the node drains.
    pub(crate) async fn record_progress(self: Arc<Self>, draining: CancellationToken) {
        while !draining.is_cancelled() {
            draining.run_until_cancelled(tokio::time::sleep(TICK)).await;
            let has_changes = self.directory.engine.has_log_changes();
            if !self.peers.take_seen_change() && !has_changes {
                continue;
            }
            let cluster = Arc::clone(&self);
            if let Ok(Err(error)) = spawn_blocking(move || cluster.tick(has_changes)).await {
                jangbu_log::debug!(%error, "failed to store the node's progress");
            }
        }
    }

    fn tick(&self, has_changes: bool) -> Result<(), Error> {
        let _recording = self.recording.lock();
        let mut history = self.peers.history().unwrap_or_default();
        if has_changes {
            self.directory.engine.save_commit_positions()?;
            history.runs.last_mut().into_iter().for_each(|run| run.ticks += 1);
        }
        store(&self.directory, &self.peers, history)
    }
}

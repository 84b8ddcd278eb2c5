//! Offline recovery from a lost majority: what `jangbu cluster recover` does to the data directory of a stopped node.
//!
//! Each survivor is summarized in a survey. Every survivor computes the same plan from all surveys and applies its own part.
//!
//! Invariants:
//! - Nothing is written before [`Recovery::apply`].
//! - The surveys are stored before the first change. Until the last one, the node does not start, and another run continues
//!   with the same plan.
//!
//! Not here: the plan (`server/controller/src/recovery.rs`), keeping the lost nodes out (`fence.rs`).

mod apply;
mod file;
mod report;
mod survey;

use std::path::{Path, PathBuf};
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::inspect::Store;
use prost::Message;

pub use jangbu_controller::recovery::Loss;
pub use report::{PartitionReport, Report};

use super::cluster::relocation;
use super::fence;
use jangbu_base::protocol::proto::recovery::{Survey, Surveys};
use jangbu_base::protocol::version;
use jangbu_controller::recovery::{self, Plan};
use jangbu_replication::peer::{Identity, Peers, lineage};

/// How long a node may take to show that it is still running, including a slow name lookup.
const PROBE_TIMEOUT: Duration = Duration::from_secs(12);

/// Why a recovery is not possible, and what to do about it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl From<jangbu_engine::Error> for Error {
    fn from(error: jangbu_engine::Error) -> Self {
        Self(error.to_string())
    }
}

impl From<super::Error> for Error {
    fn from(error: super::Error) -> Self {
        Self(error.to_string())
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self(error.to_string())
    }
}

/// Opens the store for a survey. After a power failure it must be started once, or acknowledged entries would be missing from it.
/// The metadata log of a salvaged store is made consistent, as a start would do.
fn open_store(dir: &Path) -> Result<Store, Error> {
    let store = Store::open(dir)?;
    let is_salvaged = store.forgotten()?.is_some();
    if !store.awaits_replay()? && !is_salvaged {
        return Ok(store);
    }
    drop(store);
    let engine = apply::open(dir)?;
    if is_salvaged {
        apply::resume_metadata(&engine);
    }
    engine.close()?;
    Ok(Store::open(dir)?)
}

/// Writes the survey of the stopped node in `dir` to `file`, and returns the node's id. Modifies `dir` only to
/// complete its recovery from a power failure or a salvage.
///
/// # Errors
/// If the node is running, is not part of a cluster or is being recovered, or the file cannot be written.
pub fn export(dir: &Path, file: &Path) -> Result<i32, Error> {
    let store = open_store(dir)?;
    if pending(&store)?.is_some() {
        let text = "the recovery of this data directory was interrupted; run the command without \
                    --export to complete it first";
        return Err(Error(text.to_owned()));
    }
    let survey = survey::take(&store)?;
    file::write(file, &survey)?;
    Ok(survey.node)
}

/// Lets the stopped node in `dir` start again after a recovered cluster has stopped it. Returns whether it was fenced.
/// It is fenced again if it meets that cluster again.
///
/// # Errors
/// If the node is running, or the store cannot be opened or written.
pub fn unfence(dir: &Path) -> Result<bool, Error> {
    let store = open_store(dir)?;
    let cluster_id = store.node_value("cluster.id")?.unwrap_or_default();
    if !fence::is_superseded(
        store.node_value(fence::SUCCESSOR)?,
        &String::from_utf8_lossy(&cluster_id),
    ) {
        return Ok(false);
    }
    drop(store);
    let engine = apply::open(dir)?;
    let written = engine.set_node_value(fence::SUCCESSOR, &[]);
    engine.close()?;
    Ok(written.map(|()| true)?)
}

/// A planned recovery of one data directory, which stays locked meanwhile.
#[derive(Debug)]
pub struct Recovery {
    dir: PathBuf,
    store: Store,
    own: Survey,
    surveys: Surveys,
    plan: Plan,
    /// What peers call the cluster afterwards.
    cluster_id: String,
    resumed: bool,
}

impl Recovery {
    /// Plans the recovery of the stopped node in `dir`. `files` are the surveys of all survivors, or none if this is the only
    /// one. Returns `None` if there is nothing to recover, because no broker or replica is lost or this recovery is complete.
    ///
    /// # Errors
    /// If the node is running or is not part of a cluster, or the surveys are unreadable, outdated or inconsistent.
    pub fn plan(dir: &Path, files: &[PathBuf]) -> Result<Option<Self>, Error> {
        let store = open_store(dir)?;
        let own = survey::take(&store)?;
        let pending = pending(&store)?;
        let resumed = pending.is_some();
        let surveys = match pending {
            Some(surveys) => surveys,
            None if files.is_empty() => Surveys { surveys: vec![own.clone()] },
            None => file::read_all(files)?,
        };
        let latest = survey::latest_cluster_id(&surveys.surveys, &own)?;
        let plan = recovery::plan(&surveys.surveys).map_err(Error)?;
        // Survivors that were given different surveys, or plan differently, get different ids and refuse each other.
        let digest =
            crc32c::crc32c_append(crc32c::crc32c(&surveys.encode_to_vec()), &plan.metadata);
        let cluster_id = lineage::extend(latest, digest)
            .ok_or_else(|| Error("the cluster has been recovered too many times".to_owned()))?;
        if !resumed {
            if own.cluster_id == cluster_id || lineage::supersedes(&own.cluster_id, &cluster_id) {
                return Ok(None);
            }
            survey::check_current(&surveys.surveys, &own)?;
            let is_intact = |survey: &Survey| {
                survey.cluster_id == latest
                    && !survey.superseded
                    && !survey.salvaged
                    && survey.metadata.is_some()
            };
            if plan.lost.is_empty()
                && surveys.surveys.iter().all(is_intact)
                && plan.partitions.iter().all(|partition| {
                    partition.unreadable.is_empty() && !partition.before.lacks_majority()
                })
            {
                return Ok(None);
            }
        }
        Ok(Some(Self { dir: dir.to_owned(), store, own, surveys, plan, cluster_id, resumed }))
    }

    /// What survives and what may be lost.
    #[must_use]
    pub fn report(&self) -> Report {
        Report::of(self)
    }

    /// Checks that no node of the cluster responds at its last known peer address, except those already recovered by this plan.
    ///
    /// # Errors
    /// Names the nodes that are running.
    #[boxed]
    pub async fn check_stopped(&self) -> Result<(), Error> {
        if self.resumed {
            return Ok(());
        }
        let peers = Peers::new(Identity {
            node: self.own.node,
            cluster_id: self.own.cluster_id.clone(),
            directory: self.own.directory.as_slice().try_into().unwrap_or_default(),
            incarnation: 0,
            version_min: version::OLDEST,
            holds_version: false,
        });
        peers.set_former_addresses(relocation::decode(self.store.node_value(relocation::FORMER)?));
        let running = fence::running(&peers, self.plan.peers.clone(), PROBE_TIMEOUT).await;
        if peers.successor().borrow().as_ref().is_some_and(|id| *id != self.cluster_id) {
            return Err(Error(format!(
                "the cluster was already recovered and is running; if node {} is a survivor of \
                 that recovery, use the same --survey files, otherwise keep this data \
                 directory, and add the node with a new one and --join",
                self.own.node
            )));
        }
        if running.is_empty() {
            return Ok(());
        }
        let names: Vec<_> = running.iter().map(|(id, at)| format!("{id} ({at})")).collect();
        Err(Error(format!(
            "brokers are still running: {}; stop every surviving broker, and include each one \
             with --export and --survey. To rehearse on a copy, leave them running: start the copy once with a \
             --cluster list of new addresses, stop it, and run this again",
            names.join(", ").replace(char::is_control, " ")
        )))
    }

    /// Changes the data directory. Blocks until the changes are durable.
    ///
    /// # Errors
    /// If the store cannot be opened or written. Another run continues the recovery.
    pub fn apply(self) -> Result<(), Error> {
        drop(self.store);
        let change = apply::Change {
            node: self.own.node,
            surveys: &self.surveys,
            plan: &self.plan,
            cluster_id: &self.cluster_id,
        };
        change.apply(&self.dir)
    }
}

/// The surveys of a recovery that was interrupted.
fn pending(store: &Store) -> Result<Option<Surveys>, Error> {
    let stored = store.node_value(fence::PENDING)?.filter(|bytes| !bytes.is_empty());
    let decoded = stored.map(|bytes| Surveys::decode(bytes.as_slice())).transpose();
    decoded.map_err(|error| Error(format!("cannot decode the interrupted recovery: {error}")))
}

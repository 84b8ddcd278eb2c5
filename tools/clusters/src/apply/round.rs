//! One comparison of a file with a cluster, and its changes, for `jangbu serve --apply`.
//!
//! Not here: starting the node, and repeating rounds until the cluster matches (`tools/src/apply/startup.rs`).

use std::path::{Path, PathBuf};

use futures_util::future::LocalBoxFuture;
use jangbu_client::schema::Registry;
use jangbu_client::{BrokerId, Client};

use super::document::Mistake;
use super::file::ClusterFile;
use super::plan::Plan;
use super::review::Review;
use super::source;
use super::target::Target;

/// The log target of `serve --apply`.
const LOG: &str = "jangbu::apply::startup";

/// A file that has passed the checks that need no cluster.
pub struct File {
    path: PathBuf,
    file: ClusterFile,
}

impl std::fmt::Debug for File {
    // The content may hold passwords.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("File").field("path", &self.path).finish_non_exhaustive()
    }
}

/// The node that applies a file.
#[derive(Debug)]
pub struct Applier {
    /// A client with the node's own authority.
    pub client: Client,
    /// The same for its registry.
    pub registry: Registry,
    /// Its id.
    pub broker: BrokerId,
    /// Whether brokers of its cluster have yet to join.
    pub lacks_brokers: bool,
}

/// Why a cluster refuses a file.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Mistakes(Vec<Mistake>);

/// How a comparison and its changes ended.
#[derive(Debug)]
pub enum Round {
    /// Nothing differs.
    Matches,
    /// The changes were made.
    Changed,
    /// The file may apply later, for this reason.
    Waits(String),
    /// The file does not apply.
    Refused(Mistakes),
    /// The node was asked to stop.
    Stopped,
}

impl File {
    /// Reads and checks a file.
    ///
    /// # Errors
    /// If it cannot be read, or has mistakes.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let file = source::read(path, &[])?.map_err(|all| source::refusal(path, &all))?;
        Ok(Self { path: path.to_owned(), file })
    }

    /// Where it was read from.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The digest of its content.
    pub fn digest(&self) -> &[u8] {
        &self.file.digest
    }

    /// The error that lists `mistakes`.
    pub fn refusal(&self, mistakes: &Mistakes) -> anyhow::Error {
        source::refusal(&self.path, &mistakes.0)
    }

    /// Compares the cluster with the file and makes the changes, until `stop` completes.
    pub fn round<'a>(
        &'a self,
        applier: Applier,
        stop: &'a mut (dyn Future<Output = ()> + Unpin),
    ) -> LocalBoxFuture<'a, anyhow::Result<Round>> {
        Box::pin(self.compare_and_change(applier, stop))
    }

    async fn compare_and_change(
        &self,
        Applier { client, registry, broker, lacks_brokers }: Applier,
        mut stop: &mut (dyn Future<Output = ()> + Unpin),
    ) -> anyhow::Result<Round> {
        let has_schemas = self.file.schemas.is_some() || self.file.registry.is_some();
        let target =
            Target { client, registry: has_schemas.then_some(registry), broker, flags: None };
        let review = Review { tolerates_conflicts: true, ..Review::default() };
        let plan = tokio::select! {
            plan = Plan::new(&self.file, &target, review) => plan?,
            () = &mut stop => return Ok(Round::Stopped),
        };
        let Review { changes, mistakes, warnings, needs_brokers, meets_import, .. } = &plan.review;
        if let Some(first) = source::lines(&self.path, mistakes).into_iter().next() {
            let waits = *meets_import || (*needs_brokers && lacks_brokers);
            return Ok(if waits {
                Round::Waits(first)
            } else {
                Round::Refused(Mistakes(mistakes.clone()))
            });
        }
        source::lines(&self.path, &[&warnings[..], &plan.review.unchecked[..]].concat())
            .iter()
            .for_each(|it| tracing::warn!(target: LOG, "{it}"));
        if changes.is_empty() {
            tracing::info!(target: LOG, file = ?self.path, "the cluster file is applied");
            return Ok(Round::Matches);
        }
        tracing::info!(target: LOG, file = ?self.path, changes = changes.len(), "applying the cluster file");
        Ok(if plan.execute(stop).await? { Round::Changed } else { Round::Stopped })
    }
}

//! Makes this cluster's schema registry follow the source's. Both are reached through Confluent's REST API.
//!
//! Not here: when a round runs, and which subjects are kept (`follow/schemas.rs`).

mod round;
mod side;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use jangbu_base::platform::spawn_blocking;
use jangbu_client_core::in_process::{self, InProcess};
use jangbu_client_core::schema::{self as api, Registry, RegistryConfig};
use jangbu_schemas::frame::Tag;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::source::{Result, Source};

/// The result of one round of [`follow`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Copied {
    /// The source has any schema.
    pub has_schemas: bool,
    /// Each subject that is not wholly copied. `(global)` stands for the registry's own settings and its last id.
    pub skipped: BTreeMap<String, Skipped>,
    /// The ids that the target has from the source, with the same meaning.
    pub ids: BTreeSet<i32>,
    /// Of both registries.
    pub highest_id: i32,
    /// The target's subjects that the source does not own and that are not copies of the source's: only on the target, or in
    /// conflict. Holding subjects are left out.
    pub own: Vec<String>,
}

/// Why a subject is not wholly copied. The text is stable between rounds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Skipped {
    pub reason: String,
    pub remedy: &'static str,
    /// One of its ids means another schema in the target.
    pub is_clash: bool,
}

#[derive(Default)]
pub(crate) struct Options {
    /// Nothing is written.
    pub(crate) is_dry: bool,
    /// The subjects of promoted topics, whose live versions are neither deleted nor replaced.
    pub(crate) lasting: BTreeSet<String>,
    /// Nothing is written if this source enforces ACLs once its registry has been read.
    pub(crate) open_source: Option<Arc<dyn Source>>,
}

/// Makes `target`, which must be a link's own registry, follow `source`. No id stops resolving or changes its meaning.
///
/// `source_owns` is asked about the subjects that the target has. Those that it owns are replaced and soft-deleted as the
/// source's are, even if the source has no such subject. The others are never changed.
///
/// # Errors
/// If a registry cannot list its subjects, or is too large.
pub fn follow<'a>(
    source: &'a Registry,
    target: &'a Registry,
    source_owns: &'a dyn Fn(&str) -> bool,
) -> LocalBoxFuture<'a, anyhow::Result<Copied>> {
    Box::pin(async move { round::run(source, target, source_owns, &Options::default()).await })
}

/// A client for this node's registry, with an empty cache.
pub(crate) fn own(node: &Arc<dyn InProcess>) -> Result<Registry> {
    let config = RegistryConfig::for_urls("http://localhost/registry");
    let security = in_process::security(Arc::clone(node));
    Registry::with_security(config, security).map_err(|error| error.to_string())
}

/// Runs [`follow`] without changing the subjects in `kept`.
pub(crate) async fn copy(
    source: Registry,
    target: Registry,
    kept: Option<BTreeSet<String>>,
    options: Options,
) -> Result<Copied> {
    let ((mut sender, copied), runtime) = (oneshot::channel(), Handle::current());
    // The future parses schemas and is not `Send`, so it gets a thread, until the caller stops waiting.
    spawn_blocking(move || {
        runtime.block_on(async {
            tokio::select! {
                copied = follow_unless_kept(&source, &target, kept, &options) => drop(sender.send(copied)),
                () = sender.closed() => {}
            }
        });
    });
    copied.await.map_err(|_| "the node is stopping")?.map_err(|error| format!("{error:#}"))
}

/// Without a record of the kept subjects, the source owns those in which the target only lags.
async fn follow_unless_kept(
    source: &Registry,
    target: &Registry,
    kept: Option<BTreeSet<String>>,
    options: &Options,
) -> anyhow::Result<Copied> {
    let source_owns = |subject: &str| kept.as_ref().is_some_and(|kept| !kept.contains(subject));
    let copied = Box::pin(round::run(source, target, &source_owns, options)).await?;
    let lags = |subject: &str| {
        copied.skipped.contains_key(subject) && copied.own.iter().all(|it| it != subject)
    };
    if kept.is_some() || !copied.skipped.keys().any(|it| lags(it)) {
        return Ok(copied);
    }
    Box::pin(round::run(source, target, &lags, options)).await
}

/// Whether `registry` has a schema, even one that the caller may not read.
pub(crate) async fn has(registry: &Registry, tag: Tag) -> Result<bool> {
    let tag = match tag {
        Tag::Id(id) => api::Tag::Id(id),
        Tag::Guid(guid) => api::Tag::Guid(guid),
    };
    match registry.schema(tag).await {
        Err(error) if error.is_not_found() => Ok(false),
        Err(api::Error::Rejected { status: 403, .. }) => Ok(true),
        found => found.map(|_| true).map_err(|error| error.to_string()),
    }
}

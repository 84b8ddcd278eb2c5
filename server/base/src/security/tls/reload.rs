//! Keeps a value that is built from files up to date by polling their content.
//!
//! Content is compared rather than timestamps, so replaced symbolic links (Kubernetes secrets) and `cp -p` are noticed.
//!
//! Invariants:
//! - Files are loaded only after two polls have found the same content, so an update in progress is skipped.
//! - If loading fails, the old value stays in use, the cause is logged once, and each poll tries again.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jangbu_panics::sync::{Mutex, RwLock};
use sha2::{Digest, Sha256};
use tokio_util::sync::CancellationToken;

use super::files::read_bytes;
use crate::config::Config;
use crate::platform::spawn_blocking;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The hash of each file; `None` if it is unreadable.
type Fingerprint = Vec<Option<[u8; 32]>>;
/// Also gets the value in use, if there is one.
type Build<T> = fn(&Config, Option<&T>) -> Result<T, String>;

/// The value that was last built successfully.
pub(in crate::security) struct Reloading<T> {
    /// For log messages.
    what: &'static str,
    config: Config,
    paths: Vec<PathBuf>,
    build: Build<T>,
    current: RwLock<Arc<T>>,
    polled: Mutex<Polled>,
    /// Apart from `polled`, which is held while files are read.
    error: Mutex<Option<String>>,
}

struct Polled {
    loaded: Fingerprint,
    seen: Fingerprint,
}

impl<T: Send + Sync + 'static> Reloading<T> {
    /// `paths` are the files that `build` reads.
    pub(in crate::security) fn load(
        what: &'static str,
        config: &Config,
        paths: &[&Option<PathBuf>],
        build: Build<T>,
    ) -> Result<Arc<Self>, String> {
        let mut paths: Vec<_> = paths.iter().copied().flatten().cloned().collect();
        // A pipe can be read only once.
        if !paths.iter().all(|path| path.is_file()) {
            paths.clear();
        }
        let loaded = fingerprint(&paths);
        let current = RwLock::new(Arc::new(build(config, None)?));
        let polled = Mutex::new(Polled { seen: loaded.clone(), loaded });
        let error = Mutex::default();
        Ok(Arc::new(Self { what, config: config.clone(), paths, build, current, polled, error }))
    }

    pub(in crate::security) fn current(&self) -> Arc<T> {
        Arc::clone(&self.current.read())
    }

    /// Why the files are not in use.
    pub(in crate::security) fn error(&self) -> Option<String> {
        self.error.lock().clone()
    }

    pub(in crate::security) async fn watch(self: &Arc<Self>, stop: CancellationToken) {
        let polling = async {
            while !self.paths.is_empty() {
                tokio::time::sleep(POLL_INTERVAL).await;
                self.poll_in_background().await;
            }
            std::future::pending::<()>().await;
        };
        stop.run_until_cancelled(polling).await;
    }

    /// Loads changed files now, which takes two polls.
    pub(in crate::security) async fn reload(self: &Arc<Self>) {
        self.poll_in_background().await;
        self.poll_in_background().await;
    }

    async fn poll_in_background(self: &Arc<Self>) {
        let this = Arc::clone(self);
        if let Err(error) = spawn_blocking(move || this.poll()).await {
            jangbu_log::debug!(%error, "failed to poll the files of the {}", self.what);
        }
    }

    /// Reads the files once. Blocks.
    pub(in crate::security) fn poll(&self) {
        let mut polled = self.polled.lock();
        let found = fingerprint(&self.paths);
        if found != polled.seen {
            (polled.seen, *self.error.lock()) = (found, None);
            return;
        }
        if found == polled.loaded {
            return;
        }
        match (self.build)(&self.config, Some(&self.current())) {
            Ok(value) => {
                *self.current.write() = Arc::new(value);
                (polled.loaded, *self.error.lock()) = (found, None);
                jangbu_log::info!("reloaded the {}", self.what);
            }
            Err(error) if self.error().as_ref() == Some(&error) => {}
            Err(error) => {
                jangbu_log::warn!(
                    error,
                    "failed to reload the {}; the previous version stays in use",
                    self.what
                );
                *self.error.lock() = Some(error);
            }
        }
    }
}

impl<T> fmt::Debug for Reloading<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloading").field("paths", &self.paths).finish_non_exhaustive()
    }
}

fn fingerprint(paths: &[PathBuf]) -> Fingerprint {
    let hash = |path: &PathBuf| read_bytes(path).ok().map(|bytes| Sha256::digest(&*bytes).into());
    paths.iter().map(hash).collect()
}

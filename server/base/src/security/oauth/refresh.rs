//! Keeps the key set current: periodically, and when a token names an unknown key.
//!
//! Invariants:
//! - Fetches never overlap, and begin at least [`FETCH_GAP`] apart however many unknown key ids arrive.
//! - A key id is refused as unknown only by a key set that was fetched after the token arrived.
//! - A failed fetch keeps the previous keys.

use std::sync::Arc;
use std::time::Duration;

use jangbu_panics::sync::RwLock;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::keys::KeySet;
use super::source::{Source, read};
use crate::security::sasl::Error;

const FETCH_GAP: Duration = Duration::from_secs(2);
/// Kafka's default for `sasl.oauthbearer.jwks.endpoint.refresh.ms`.
const URL_PERIOD: Duration = Duration::from_secs(3600);
/// Also the time after which a failed fetch of a URL is repeated.
const FILE_PERIOD: Duration = Duration::from_secs(10);

/// A key set and its source.
pub(super) struct Refreshed {
    source: Source,
    /// `None` until a URL has been fetched.
    keys: RwLock<Option<Arc<KeySet>>>,
    /// The error of the last fetch that finished, which is logged once.
    failure: RwLock<Option<String>>,
    /// Held during a fetch. Tokens with a known key never take it.
    fetches: Mutex<Fetches>,
}

#[derive(Default)]
struct Fetches {
    /// When the last one began, even if it was cancelled.
    begun: Option<Instant>,
    /// When the last one that finished began.
    finished: Option<Instant>,
}

/// A key set that could not be fetched.
#[derive(Debug)]
pub struct KeySetFailure {
    pub error: String,
    /// The keys of an earlier fetch stay in use.
    pub has_earlier_keys: bool,
}

impl Refreshed {
    /// Reads a file now, so that a wrong one stops the node.
    pub(super) fn new(source: Source) -> Result<Self, String> {
        let keys = match &source {
            Source::File(path) => {
                let keys = read(path);
                Some(Arc::new(keys.map_err(|error| format!("--oauth-jwks {source}: {error}"))?))
            }
            Source::Url(..) => None,
        };
        Ok(Self {
            source,
            keys: RwLock::new(keys),
            failure: RwLock::new(None),
            fetches: Mutex::default(),
        })
    }

    /// Never returns.
    pub(super) async fn watch(&self) {
        if matches!(self.source, Source::File(_)) {
            sleep(FILE_PERIOD).await;
        }
        loop {
            let is_fetched = self.refresh().await;
            let is_url = matches!(self.source, Source::Url(..));
            sleep(if is_fetched && is_url { URL_PERIOD } else { FILE_PERIOD }).await;
        }
    }

    /// The key set, fetched again if it lacks the key `id`.
    ///
    /// # Errors
    /// [`Error::Busy`] if that fetch fails.
    pub(super) async fn with(&self, id: Option<&str>) -> Result<Arc<KeySet>, Error> {
        if let Some(keys) = self.current().filter(|keys| keys.has(id)) {
            return Ok(keys);
        }
        let is_fetched = self.refresh().await;
        self.current().filter(|keys| is_fetched || keys.has(id)).ok_or(Error::Busy)
    }

    /// Does not wait for a fetch in progress.
    pub(super) fn failure(&self) -> Option<KeySetFailure> {
        let error = self.failure.read().clone()?;
        Some(KeySetFailure { error, has_earlier_keys: self.current().is_some() })
    }

    fn current(&self) -> Option<Arc<KeySet>> {
        self.keys.read().clone()
    }

    /// Waits for a fetch that begins after this call, and tells whether it succeeded. Callers share fetches.
    pub(super) async fn refresh(&self) -> bool {
        let asked = Instant::now();
        let mut fetches = self.fetches.lock().await;
        if fetches.finished.is_some_and(|begun| begun > asked) {
            return self.failure.read().is_none();
        }
        if let Some(begun) = fetches.begun {
            sleep_until(begun + FETCH_GAP).await;
        }
        fetches.begun = Some(Instant::now());
        let fetched = self.source.fetch().await;
        let failure = fetched.map(|keys| *self.keys.write() = Some(Arc::new(keys))).err();
        if failure != *self.failure.read() {
            let source = self.source.to_string();
            match &failure {
                Some(error) => {
                    jangbu_log::warn!(source, error, "failed to read --oauth-jwks; retrying")
                }
                None => jangbu_log::info!(source, "--oauth-jwks is readable again"),
            }
        }
        fetches.finished = fetches.begun;
        let is_fetched = failure.is_none();
        *self.failure.write() = failure;
        is_fetched
    }
}

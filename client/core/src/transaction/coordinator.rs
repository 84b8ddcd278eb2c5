//! A connection to the coordinator of a transactional id or a group, and the retries of requests to it.
//!
//! The connection is not shared, so that no request waits behind a Produce.
//!
//! Not here: the requests (`requests.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::StrBytes;

use super::error::is_transient;
use crate::cluster::{Cluster, Coordinating, Route};
use crate::connection::Api;
use crate::deadline::after;
use crate::error::About;
use crate::{Config, Error, ErrorCode, Result, logging};

/// The key types of FindCoordinator.
const KEY_GROUP: i8 = 0;
const KEY_TRANSACTION: i8 = 1;

/// The first pause after CONCURRENT_TRANSACTIONS, which usually lasts for a few syncs.
const CONCURRENT_PAUSE: Duration = Duration::from_millis(1);

/// Finds a coordinator, and finds it again when it moves.
#[derive(Debug)]
pub(crate) struct Coordinator {
    pub(crate) cluster: Arc<Cluster>,
    /// The transactional id or the group id.
    pub(crate) key: StrBytes,
    key_type: i8,
    pub(super) route: Arc<Route>,
    /// Requests that were sent and got no response, so a broker may still act on them.
    missing_responses: AtomicU64,
}

impl Coordinator {
    pub(crate) fn of_transaction(cluster: &Arc<Cluster>, id: &str) -> Self {
        Self::new(cluster, id, KEY_TRANSACTION)
    }

    pub(super) fn of_group(cluster: &Arc<Cluster>, id: &str) -> Self {
        Self::new(cluster, id, KEY_GROUP)
    }

    fn new(cluster: &Arc<Cluster>, key: &str, key_type: i8) -> Self {
        let request = FindCoordinatorRequest::default().with_key(key.to_owned().into());
        let lookup = about("find the coordinator of", key, key_type);
        Self {
            cluster: Arc::clone(cluster),
            key: StrBytes::from_string(key.to_owned()),
            key_type,
            route: Route::new(cluster, request.with_key_type(key_type), lookup),
            missing_responses: AtomicU64::new(0),
        }
    }

    /// Names a request for error messages.
    pub(crate) fn about(&self, what: &str) -> About {
        about(what, &self.key, self.key_type)
    }

    /// Sends a request once, in `version_max` or an older version. `check` turns the response's error codes into an error.
    pub(crate) async fn call<R: Api>(
        &self,
        request: &R,
        version_max: i16,
        check: impl Fn(&R::Response) -> Result<()>,
    ) -> Result<R::Response> {
        let open = self.route.connection().await?;
        self.call_on(&open, request, open.1.version::<R>()?.min(version_max), check).await
    }

    /// The same in exactly `version`, on this connection.
    pub(super) async fn call_on<R: Api>(
        &self,
        open: &Coordinating,
        request: &R,
        version: i16,
        check: impl Fn(&R::Response) -> Result<()>,
    ) -> Result<R::Response> {
        let pending = open.1.submit_version(request, version, open.1.request_timeout())?;
        self.missing_responses.fetch_add(1, Ordering::Relaxed);
        let response = self.route.wait(open, false, pending.response()).await?;
        self.missing_responses.fetch_sub(1, Ordering::Relaxed);
        let checked = check(&response).map_err(|error| error.at(open.1.address()));
        let code = checked.as_ref().err().and_then(Error::code);
        if matches!(code, Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable)) {
            self.route.forget();
        }
        checked.map(|()| response)
    }

    /// As [`Coordinator::call`], with retries for the request timeout.
    pub(crate) async fn call_retrying<R: Api>(
        &self,
        request: &R,
        version_max: i16,
        check: impl Fn(&R::Response) -> Result<()>,
    ) -> Result<R::Response> {
        let mut retries = Retries::new(&self.cluster.config);
        loop {
            let error = match self.call(request, version_max, &check).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            retries.pause(error).await?;
        }
    }

    /// Whether a request has gone without a response since the last call. No request may be in flight.
    pub(super) fn take_missing_response(&self) -> bool {
        self.missing_responses.swap(0, Ordering::Relaxed) > 0
    }

    /// The coordinator and a connection to it, with retries for the request timeout.
    pub(crate) async fn connect(&self) -> Result<Coordinating> {
        let mut retries = Retries::new(&self.cluster.config);
        loop {
            match self.route.connection().await {
                Err(error) => retries.pause(error).await?,
                found => return found,
            }
        }
    }
}

fn about(what: &str, key: &str, key_type: i8) -> About {
    if key_type == KEY_GROUP {
        About::from(format!("{what} group {key}")).group(key)
    } else {
        About::from(format!("{what} transactional id {key}"))
    }
}

/// The pauses between the attempts of one call.
pub(super) struct Retries<'a> {
    config: &'a Config,
    deadline: Instant,
    failures: u32,
}

impl<'a> Retries<'a> {
    pub(super) fn new(config: &'a Config) -> Self {
        Self { config, deadline: after(Instant::now(), config.request_timeout), failures: 0 }
    }

    /// Waits until the next attempt.
    ///
    /// # Errors
    /// `error`, if it is final or the request timeout has passed.
    pub(super) async fn pause(&mut self, error: Error) -> Result<()> {
        self.failures += 1;
        let pause = backoff(self.config, &error, self.failures);
        if !is_transient(&error) || after(Instant::now(), pause) >= self.deadline {
            return Err(error);
        }
        logging::debug!(%error, ?pause, "coordinator request failed; retrying");
        tokio::time::sleep(pause).await;
        Ok(())
    }
}

/// The pause after so many failures in a row, of which `error` is the last.
pub(crate) fn backoff(config: &Config, error: &Error, failures: u32) -> Duration {
    let usual = config.backoff(failures);
    if error.code() == Some(ErrorCode::ConcurrentTransactions) {
        usual.min(CONCURRENT_PAUSE * (1_u32 << (failures / 2).min(10)))
    } else {
        usual
    }
}

//! Shares one token among all connections, and decides when to request the next.
//!
//! ```text
//! requested            refresh_after (75 %)               expires_after
//!     ├── cached token ───┼── request; else cached token ────┼── request; else its error
//! ```
//!
//! Invariants:
//! - At most one request is in flight. It runs in its own task, so cancelling a caller does not affect it.
//! - An expired token is never returned from the cache, also after the machine was suspended.
//! - A rejected token counts as expired: at once, or after a pause if it had itself replaced a rejected one.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use zeroize::Zeroizing;

use super::OAuthConfig;
use super::endpoint::Endpoint;
use super::response::Issued;
use crate::logging;
use crate::security::moment::Moment;
use crate::security::sasl::TokenError;

/// Below the 85 % at which a connection re-authenticates, so that it does so with a new token.
const REFRESH_AFTER: f64 = 0.75;
/// A token must still be valid when a broker checks it. At most a tenth of the lifetime.
const EXPIRY_MARGIN: Duration = Duration::from_secs(10);
/// How long a refresh may delay logins that could use the old token.
const REFRESH_WAIT: Duration = Duration::from_secs(1);
/// Below the default connect timeout, whose error would blame the broker.
const LOGIN_WAIT: Duration = Duration::from_secs(4);
/// No request is sent for this long after a failed one.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// Limits the requests if brokers reject every token.
const REJECTED_AGE_MIN: Duration = Duration::from_secs(5);

type Outcome = Result<Zeroizing<String>, TokenError>;

pub(in crate::security) struct Cache {
    endpoint: Endpoint,
    login_wait: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    cached: Option<Cached>,
    in_flight: Option<InFlight>,
    /// The error of the last request, and when the next may be sent.
    failure: Option<(TokenError, Instant)>,
}

struct Cached {
    token: Zeroizing<String>,
    requested_at: Moment,
    refresh_after: Duration,
    expires_after: Duration,
    is_rejected: bool,
    /// Whether the token before it was rejected.
    is_replacement: bool,
}

#[derive(Clone)]
struct InFlight {
    started_at: Instant,
    outcome: watch::Receiver<Option<Outcome>>,
}

enum Step {
    Done(Outcome),
    Wait(InFlight, Duration),
}

impl Cache {
    pub(in crate::security) fn new(config: &OAuthConfig) -> Result<Self, String> {
        let login_wait = config.timeout.unwrap_or(LOGIN_WAIT);
        Ok(Self { endpoint: Endpoint::new(config)?, login_wait, state: Mutex::default() })
    }

    pub(in crate::security) async fn get(self: &Arc<Self>) -> Outcome {
        let (mut request, limit) = match self.next_step() {
            Step::Done(outcome) => return outcome,
            Step::Wait(request, limit) => (request, limit),
        };
        let outcome = match timeout(limit, request.outcome.wait_for(Option::is_some)).await {
            Ok(Ok(outcome)) => outcome.clone().expect("waited for an outcome"),
            Ok(Err(_)) => Err(TokenError::Unavailable(
                self.endpoint.explain("the request's runtime has shut down"),
            )),
            Err(_) => Err(self.endpoint.no_response(limit)),
        };
        outcome.or_else(|error| self.state().token_or(error))
    }

    /// A token that a broker rejects may have been revoked, or signed with a retired key.
    pub(in crate::security) fn report_rejected(&self, token: &str) {
        if let Some(cached) = self.state().cached.as_mut().filter(|it| *it.token == token) {
            let age_max = if cached.is_replacement { REJECTED_AGE_MIN } else { Duration::ZERO };
            cached.refresh_after = cached.refresh_after.min(age_max);
            cached.expires_after = cached.expires_after.min(age_max);
            cached.is_rejected = true;
        }
    }

    /// Whether, after a rejection, [`Self::get`] would not return the rejected token from the cache.
    pub(in crate::security) fn has_untried(&self) -> bool {
        self.state().cached.as_ref().is_some_and(|it| !it.is_rejected || !it.is_fresh())
    }

    #[cfg(test)]
    pub(super) fn suspend(&self, duration: Duration) {
        self.state().cached.iter_mut().for_each(|cached| cached.requested_at.suspend(duration));
    }

    fn next_step(self: &Arc<Self>) -> Step {
        let (mut state, now) = (self.state(), Instant::now());
        if let Some(cached) = state.cached.as_ref().filter(|cached| cached.is_fresh()) {
            return Step::Done(Ok(cached.token.clone()));
        }
        if let Some((error, _)) = state.failure.as_ref().filter(|(_, until)| now < *until) {
            return Step::Done(state.token_or(error.clone()));
        }
        // The channel is closed if the task was dropped with its runtime.
        state.in_flight.take_if(|request| request.outcome.has_changed().is_err());
        let request = state.in_flight.get_or_insert_with(|| self.start(now)).clone();
        let limit = match state.valid_token() {
            Some(_) => REFRESH_WAIT.saturating_sub(now.duration_since(request.started_at)),
            None => self.login_wait,
        };
        Step::Wait(request, limit)
    }

    fn start(self: &Arc<Self>, started_at: Instant) -> InFlight {
        let (cache, (sender, outcome)) = (Arc::clone(self), watch::channel(None));
        tokio::spawn(async move {
            let requested_at = Moment::now();
            let issued = cache.endpoint.request().await;
            if let Err(error) = &issued {
                logging::warn!(%error, "OAuth token request failed");
            }
            let outcome = cache.state().finish(requested_at, issued);
            sender.send_replace(Some(outcome));
        });
        InFlight { started_at, outcome }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cached {
    fn is_fresh(&self) -> bool {
        self.requested_at.elapsed() < self.refresh_after
    }
}

impl State {
    fn valid_token(&self) -> Option<&Zeroizing<String>> {
        let cached = self.cached.as_ref()?;
        (cached.requested_at.elapsed() < cached.expires_after).then_some(&cached.token)
    }

    fn token_or(&self, error: TokenError) -> Outcome {
        self.valid_token().cloned().ok_or(error)
    }

    fn finish(&mut self, requested_at: Moment, issued: Result<Issued, TokenError>) -> Outcome {
        self.in_flight = None;
        self.failure =
            issued.as_ref().err().map(|error| (error.clone(), Instant::now() + FAILURE_PAUSE));
        let Issued { token, lifetime } = issued?;
        self.cached = Some(Cached {
            token: token.clone(),
            requested_at,
            refresh_after: lifetime.mul_f64(REFRESH_AFTER),
            expires_after: lifetime - EXPIRY_MARGIN.min(lifetime / 10),
            is_rejected: false,
            is_replacement: self.cached.as_ref().is_some_and(|earlier| earlier.is_rejected),
        });
        Ok(token)
    }
}

//! The lifetime of a SASL session, and its renewal on an open connection (KIP-368).
//!
//! Invariants:
//! - Once a session has expired, no request but SaslHandshake is served. An idle connection stays open, as in Kafka.
//! - Requests that arrived before the SaslHandshake get their responses before it.

use std::ops::ControlFlow;
use std::time::{Duration, Instant, SystemTime};

use tokio::time::{sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::HANDSHAKE;
use crate::call::Call;
use crate::connection::accept::{handshake_time, timed_out};
use crate::connection::{Connection, Error};
use jangbu_base::protocol::Key;
use jangbu_base::security::sasl::Mechanism;

/// Clients convert a lifetime to nanoseconds in 64 bits. A client with a longer-lived token re-authenticates with it.
const LIFETIME_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);
/// A lifetime of 0 would tell the client that there is no limit.
const LIFETIME_MIN: Duration = Duration::from_millis(1);
/// A re-authentication waits until its session is this old, or half over. Kafka refuses it instead.
const RENEWAL_GAP: Duration = Duration::from_secs(1);

/// A session that expires.
#[derive(Debug)]
pub(in crate::connection) struct Session {
    pub(super) mechanism: Mechanism,
    renewable: Instant,
    expires: Instant,
}

impl Session {
    pub(super) fn begin(mechanism: Mechanism, lifetime: Duration) -> Self {
        let now = Instant::now();
        Self { mechanism, renewable: now + RENEWAL_GAP.min(lifetime / 2), expires: now + lifetime }
    }

    /// Whether a request goes to [`Connection::renew_session`] instead of its handler.
    pub(in crate::connection) fn intercepts(&self, key: Key, now: Instant) -> bool {
        key == HANDSHAKE || now >= self.expires
    }
}

/// The lifetime of a session that begins now: the shorter of `reauth_ms`, unless that is 0, and its token's.
pub(super) fn lifetime(reauth_ms: u64, token_expires: Option<SystemTime>) -> Option<Duration> {
    let configured = (reauth_ms > 0).then(|| Duration::from_millis(reauth_ms));
    let token = token_expires.map(|at| at.duration_since(SystemTime::now()).unwrap_or_default());
    configured.into_iter().chain(token).min().map(|it| it.clamp(LIFETIME_MIN, LIFETIME_MAX))
}

impl Connection {
    /// Re-authenticates if `call` is a SaslHandshake, and otherwise ends the expired session.
    pub(in crate::connection) async fn renew_session(
        &mut self,
        call: Call,
        close: &CancellationToken,
    ) -> Result<ControlFlow<()>, Error> {
        // A larger frame would be held outside the budget for request memory.
        let is_renewal = call.key == HANDSHAKE && call.bytes <= super::FRAME_BYTES_MAX;
        let Some(session) = self.session.as_ref().filter(|_| is_renewal) else {
            drop(call);
            self.finish().await?;
            return Err(Error::Expired);
        };
        let (renewable, mechanism) = (session.renewable, session.mechanism);
        let allowed = handshake_time(&self.broker);
        let renewing = async {
            self.responses.drain(&self.broker).await?;
            sleep_until(renewable.into()).await;
            Ok::<_, Error>(timeout(allowed, self.handshake(call)).await)
        };
        let renewed = close.run_until_cancelled(renewing).await;
        match renewed.transpose()? {
            Some(Ok(result)) => result.map(ControlFlow::Continue),
            Some(Err(_)) => {
                self.audit(
                    mechanism.name(),
                    Some(self.origin.principal.name()),
                    &timed_out(allowed),
                );
                Err(Error::Login)
            }
            None => self.finish().await.map(ControlFlow::Break),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_lasts_for_the_shorter_of_the_setting_and_the_token() {
        let (hour, now) = (Duration::from_secs(3600), SystemTime::now());
        assert_eq!(lifetime(0, None), None);
        assert_eq!(lifetime(5, None), Some(Duration::from_millis(5)));
        assert_eq!(lifetime(5, Some(now + hour)), Some(Duration::from_millis(5)));
        assert!(lifetime(u64::MAX, Some(now + hour)).unwrap() <= hour);
        assert_eq!(lifetime(0, Some(now - hour)), Some(LIFETIME_MIN));
        assert_eq!(lifetime(u64::MAX, None), Some(LIFETIME_MAX));
    }
}

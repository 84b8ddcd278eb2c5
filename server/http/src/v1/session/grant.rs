//! How long a caller's authentication stays valid, for sessions and streams that outlive one request.

use std::time::SystemTime;

use super::store::Sessions;
use crate::v1::error::{ApiError, Kind};
use jangbu_base::protocol::proto::metadata::Session;
use jangbu_base::security::Security;
use jangbu_base::security::principal::Principal;
use jangbu_base::security::scram::{User, Users};
use jangbu_broker::Broker;

/// A session that was opened later than this after now is from a wrong clock. It would outlive its lifetime by that clock's error.
const SKEW_MS_MAX: u64 = 300_000;

/// The conditions of one authentication. The default has none, as for a client certificate.
#[derive(Debug, Clone, Default)]
pub struct Grant {
    /// The fingerprint of the credentials that a password was checked against.
    pub(super) credentials: Option<Vec<u8>>,
    pub(super) expires_ms: Option<u64>,
    /// 0 without a session.
    opened_ms: u64,
    /// The digest of the session that must stay open.
    session: Option<Vec<u8>>,
}

impl Grant {
    /// Valid until the credentials of `name` differ from those in `users`.
    pub(crate) fn by_password(security: &Security, users: &Users, name: &str) -> Self {
        let credentials = find(security, users, name).map(User::fingerprint).unwrap_or_default();
        Self { credentials: Some(credentials), ..Self::default() }
    }

    pub(crate) fn until(expiry: SystemTime) -> Self {
        Self { expires_ms: Some(unix_ms(expiry)), ..Self::default() }
    }

    pub(super) fn by_session(session: Session) -> Self {
        let Session { credentials, opened_ms, expires_ms, digest, .. } = session;
        Self { credentials, opened_ms, expires_ms: Some(expires_ms), session: Some(digest) }
    }

    pub(crate) fn is_session(&self) -> bool {
        self.session.is_some()
    }

    fn is_valid_at(&self, now_ms: u64) -> bool {
        !is_premature(self.opened_ms, now_ms)
            && self.expires_ms.is_none_or(|expiry| now_ms < expiry)
    }

    /// # Errors
    /// 401 if it is no longer valid.
    pub fn check(
        &self,
        broker: &Broker,
        sessions: &Sessions,
        principal: &Principal,
    ) -> Result<(), ApiError> {
        let is_closed = |digest| sessions.find(broker, digest).is_none_or(|it| it.closed);
        if !self.is_valid_at(unix_ms(SystemTime::now()))
            || self.session.as_deref().is_some_and(is_closed)
        {
            return Err(ended());
        }
        let Some(checked) = &self.credentials else { return Ok(()) };
        let image = broker.controller.image();
        let user = find(&broker.security, &image.users, principal.name());
        if user.is_some_and(|user| user.fingerprint() == *checked) {
            return Ok(());
        }
        Err(Kind::Unauthenticated.error("the user was deleted or has a new password; log in again"))
    }
}

/// Whether a session was opened by a clock that was far ahead of this one.
pub(super) fn is_premature(opened_ms: u64, now_ms: u64) -> bool {
    opened_ms > now_ms.saturating_add(SKEW_MS_MAX)
}

pub(super) fn unix_ms(time: SystemTime) -> u64 {
    let elapsed = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    elapsed.as_millis().try_into().unwrap_or(u64::MAX)
}

pub(super) fn ended() -> ApiError {
    Kind::Unauthenticated.error("the session or token has ended; log in again")
}

/// The stored user, or the bootstrap user while none is stored.
fn find<'a>(security: &'a Security, users: &'a Users, name: &str) -> Option<&'a User> {
    let bootstrap = security.sasl.bootstrap().filter(|it| users.is_empty() && it.0 == name);
    users.get(name).or(bootstrap.map(|(_, user)| user))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_invalid_after_its_lifetime_and_long_before_its_login() {
        let (opened_ms, expires_ms) = (9_000_000, 9_500_000);
        let grant = Grant::by_session(Session { opened_ms, expires_ms, ..Session::default() });
        let times = [1_000_000, opened_ms - 60_000, expires_ms - 1, expires_ms];
        assert_eq!(times.map(|now_ms| grant.is_valid_at(now_ms)), [false, true, true, false]);
    }
}

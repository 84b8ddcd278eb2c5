//! How long a caller's authentication stays valid, for sessions and streams that outlive one request.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use crate::v1::error::{ApiError, Kind};
use jangbu_base::security::Security;
use jangbu_base::security::principal::Principal;
use jangbu_base::security::scram::{User, Users};
use jangbu_broker::Broker;

/// The conditions of one authentication. The default has none, as for a client certificate.
#[derive(Debug, Clone, Default)]
pub struct Grant {
    /// The credentials that a password was checked against.
    user: Option<Arc<User>>,
    expiry: Option<SystemTime>,
    /// For a session: whether it has been closed. Clones share it.
    is_closed: Option<Arc<AtomicBool>>,
}

impl Grant {
    /// Valid until the credentials of `name` differ from those in `users`.
    pub(crate) fn by_password(security: &Security, users: &Users, name: &str) -> Self {
        let user = find(security, users, name).cloned().unwrap_or_default();
        Self { user: Some(Arc::new(user)), ..Self::default() }
    }

    pub(crate) fn until(expiry: SystemTime) -> Self {
        Self { expiry: Some(expiry), ..Self::default() }
    }

    /// A grant that also ends at `expiry`, or when it is closed.
    pub(super) fn for_session(self, expiry: SystemTime) -> Self {
        let expiry = Some(self.expiry.map_or(expiry, |own| own.min(expiry)));
        Self { expiry, is_closed: Some(Arc::default()), ..self }
    }

    pub(crate) fn is_session(&self) -> bool {
        self.is_closed.is_some()
    }

    pub(super) fn close(&self) {
        if let Some(is_closed) = &self.is_closed {
            is_closed.store(true, Ordering::Release);
        }
    }

    pub(super) fn has_ended(&self, now: SystemTime) -> bool {
        self.expiry.is_some_and(|expiry| expiry <= now)
            || self.is_closed.as_ref().is_some_and(|is_closed| is_closed.load(Ordering::Acquire))
    }

    /// # Errors
    /// 401 if it is no longer valid.
    pub fn check(&self, broker: &Broker, principal: &Principal) -> Result<(), ApiError> {
        if self.has_ended(SystemTime::now()) {
            return Err(ended());
        }
        let Some(user) = self.user.as_deref() else { return Ok(()) };
        if find(&broker.security, &broker.controller.image().users, principal.name()) == Some(user)
        {
            return Ok(());
        }
        Err(Kind::Unauthenticated.error("the user was deleted or has a new password; log in again"))
    }
}

pub(super) fn ended() -> ApiError {
    Kind::Unauthenticated.error("the session or token has ended; log in again")
}

/// The stored user, or the bootstrap user while none is stored.
fn find<'a>(security: &'a Security, users: &'a Users, name: &str) -> Option<&'a User> {
    let bootstrap = security.sasl.bootstrap().filter(|it| users.is_empty() && it.0 == name);
    users.get(name).or(bootstrap.map(|(_, user)| user))
}

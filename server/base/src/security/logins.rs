//! The Kafka connections of this node that logged in with a password, so that a change of their user can end them.
//!
//! Invariants:
//! - The metadata state machine ends logins while it applies a command, so a user that is created again at once is not missed.
//! - A login is registered under the metadata's read lock, and only if the credentials that it was checked against still hold.
//! - There is one entry for each open connection. No request looks at it.
//!
//! Not here: HTTP streams and console sessions, which compare their credentials (`server/http/src/v1/session/grant.rs`).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use jangbu_panics::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::scram::{Mechanism, Users};

/// The signals that end one connection.
#[derive(Debug, Clone)]
pub struct Ending {
    /// The connection takes no further request.
    pub close: CancellationToken,
    /// It also abandons the requests that wait. Cancelled only together with `close`.
    pub revoked: CancellationToken,
}

impl Ending {
    /// For a connection that also closes when `parent` is cancelled.
    pub fn new(parent: &CancellationToken) -> Self {
        Self { close: parent.child_token(), revoked: CancellationToken::new() }
    }
}

/// One connection's login.
#[derive(Debug)]
pub struct PasswordLogin {
    pub user: String,
    /// `None` for PLAIN, which rests on both credentials.
    pub mechanism: Option<Mechanism>,
    pub ending: Ending,
}

impl PasswordLogin {
    fn rests_on(&self, mechanism: Mechanism) -> bool {
        self.mechanism.is_none_or(|own| own == mechanism)
    }

    /// Whether its user may have been deleted between `old` and `new`. A new password looks the same.
    fn is_outdated(&self, old: &Users, new: &Users) -> bool {
        // The bootstrap user logs in before it is stored.
        let Some(before) = old.get(&self.user) else {
            return !new.is_empty() && !new.contains_key(&self.user);
        };
        let Some(after) = new.get(&self.user) else { return true };
        Mechanism::ALL.into_iter().filter(|it| self.rests_on(*it)).any(|it| {
            before.credential(it).is_some_and(|checked| after.credential(it) != Some(checked))
        })
    }

    fn end(&self) {
        self.ending.close.cancel();
        self.ending.revoked.cancel();
    }
}

/// A user and a serial number.
type Key = (String, u64);

fn keys_of(user: &str) -> RangeInclusive<Key> {
    (user.to_owned(), 0)..=(user.to_owned(), u64::MAX)
}

/// The open password logins.
#[derive(Debug, Default)]
pub struct Logins {
    open: Mutex<BTreeMap<Key, PasswordLogin>>,
    next: AtomicU64,
}

/// Keeps a login in [`Logins`] until it is dropped.
#[derive(Debug)]
pub struct Registration {
    logins: Arc<Logins>,
    key: Key,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.logins.open.lock().remove(&self.key);
    }
}

impl Logins {
    /// Registers a login that was `checked` against these users. `None` if its credentials are not the `current` ones.
    pub fn register(
        self: &Arc<Self>,
        login: PasswordLogin,
        checked: &Users,
        current: &Users,
    ) -> Option<Registration> {
        if login.is_outdated(checked, current) {
            return None;
        }
        let key = (login.user.clone(), self.next.fetch_add(1, Ordering::Relaxed));
        self.open.lock().insert(key.clone(), login);
        Some(Registration { logins: Arc::clone(self), key })
    }

    /// The logins of `user` that have not been ended.
    pub fn count(&self, user: &str) -> u64 {
        let open = self.open.lock();
        let logins = open.range(keys_of(user)).map(|(_, login)| login);
        logins.filter(|login| !login.ending.revoked.is_cancelled()).count() as u64
    }

    /// Ends the logins of `user` that rest on the credential of `mechanism`, or all of them.
    pub fn end(&self, user: &str, mechanism: Option<Mechanism>) {
        for (_, login) in self.open.lock().range(keys_of(user)) {
            if mechanism.is_none_or(|it| login.rests_on(it)) {
                login.end();
            }
        }
    }

    /// Ends the logins whose credentials differ in `new`, for a change whose steps are unknown.
    pub fn end_outdated(&self, old: &Users, new: &Users) {
        let open = self.open.lock();
        open.values().filter(|login| login.is_outdated(old, new)).for_each(PasswordLogin::end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::scram::{Credential, User};

    fn users(key: u8) -> Users {
        let (salt, stored_key, server_key) = (vec![key], vec![key], vec![key]);
        let sha512 = Some(Credential { salt, iterations: 4096, stored_key, server_key });
        [("alice".to_owned(), User { sha512, ..User::default() })].into()
    }

    fn login(mechanism: Option<Mechanism>) -> PasswordLogin {
        let ending = Ending::new(&CancellationToken::new());
        PasswordLogin { user: "alice".to_owned(), mechanism, ending }
    }

    #[test]
    fn a_credential_ends_the_logins_of_its_mechanism_and_of_plain() {
        let (logins, users) = (Arc::new(Logins::default()), users(1));
        let open = [Some(Mechanism::Sha256), Some(Mechanism::Sha512), None]
            .map(|mechanism| logins.register(login(mechanism), &users, &users).unwrap());
        logins.end("alic", None);
        assert_eq!(logins.count("alice"), 3);
        logins.end("alice", Some(Mechanism::Sha256));
        assert_eq!(logins.count("alice"), 1);
        drop(open);
        assert!(logins.open.lock().is_empty());
    }

    #[test]
    fn a_login_does_not_outlive_a_change_during_its_handshake_or_within_a_snapshot() {
        let (logins, none) = (Arc::new(Logins::default()), Users::new());
        for current in [users(2), Users::new()] {
            assert!(logins.register(login(None), &users(1), &current).is_none());
        }
        let _bootstrap = logins.register(login(None), &none, &users(1)).unwrap();
        logins.end_outdated(&users(1), &users(1));
        assert_eq!(logins.count("alice"), 1);
        logins.end_outdated(&users(1), &users(2));
        assert_eq!(logins.count("alice"), 0);
    }
}

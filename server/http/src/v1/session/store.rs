//! The sessions of one node. They are kept in memory only, so a restart ends them.
//!
//! Invariant: only digests of session ids are kept and compared.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use aws_lc_rs::rand;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::grant::{Grant, ended};
use crate::v1::error::ApiError;
use jangbu_base::security::principal::Principal;
use jangbu_broker::Broker;

pub(super) const LIFETIME: Duration = Duration::from_secs(12 * 3600);
const SESSIONS_MAX: usize = 4096;
/// Keeps one user's logins from ending the sessions of others.
const PER_PRINCIPAL_MAX: usize = 64;

/// Beyond a limit, a new session ends the oldest one.
#[derive(Default)]
pub struct Sessions(Mutex<HashMap<[u8; 32], Entry>>);

struct Entry {
    principal: Principal,
    grant: Grant,
    opened: SystemTime,
}

impl Sessions {
    /// Returns the id of a new session.
    pub(super) fn open(&self, principal: Principal, grant: Grant, now: SystemTime) -> String {
        let mut random = [0; 32];
        rand::fill(&mut random).expect("AWS-LC aborts if the system has no entropy source");
        let id = URL_SAFE_NO_PAD.encode(random);
        let mut entries = self.0.lock();
        entries.retain(|_, entry| !entry.grant.has_ended(now));
        let own = entries.values().filter(|entry| entry.principal == principal).count();
        if own >= PER_PRINCIPAL_MAX || entries.len() >= SESSIONS_MAX {
            let candidates = entries.iter();
            let oldest = candidates
                .filter(|(_, entry)| own < PER_PRINCIPAL_MAX || entry.principal == principal)
                .min_by_key(|(_, entry)| entry.opened)
                .map(|(key, _)| *key);
            if let Some(entry) = oldest.and_then(|key| entries.remove(&key)) {
                entry.grant.close();
            }
        }
        let grant = grant.for_session(now + LIFETIME);
        entries.insert(digest(&id), Entry { principal, grant, opened: now });
        id
    }

    /// # Errors
    /// 401 for a session that is unknown or no longer valid.
    pub fn resume(&self, broker: &Broker, id: &str) -> Result<(Principal, Grant), ApiError> {
        let (principal, grant) = self.find(id).ok_or_else(ended)?;
        grant.check(broker, &principal)?;
        Ok((principal, grant))
    }

    fn find(&self, id: &str) -> Option<(Principal, Grant)> {
        self.0.lock().get(&digest(id)).map(|entry| (entry.principal.clone(), entry.grant.clone()))
    }

    /// Ends a session and its streams.
    pub(super) fn close(&self, id: &str) {
        if let Some(entry) = self.0.lock().remove(&digest(id)) {
            entry.grant.close();
        }
    }
}

fn digest(id: &str) -> [u8; 32] {
    Sha256::digest(id).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: usize) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds as u64)
    }

    #[test]
    fn a_session_ends_with_its_lifetime_or_its_token() {
        let sessions = Sessions::default();
        for (grant, end) in [(Grant::default(), at(0) + LIFETIME), (Grant::until(at(9)), at(9))] {
            let id = sessions.open(Principal::user("a"), grant, at(0));
            let (_, grant) = sessions.find(&id).unwrap();
            assert!(grant.has_ended(end) && !grant.has_ended(end - Duration::from_secs(1)));
        }
    }

    #[test]
    fn many_logins_end_only_the_oldest_sessions_of_the_same_user() {
        let sessions = Sessions::default();
        let open =
            |user, second| sessions.open(Principal::user(user), Grant::default(), at(second));
        let (other, first) = (open("other", 0), open("busy", 1));
        let (_, stream) = sessions.find(&first).unwrap();
        let later: Vec<_> = (0..PER_PRINCIPAL_MAX).map(|i| open("busy", 2 + i)).collect();
        assert!(sessions.find(&first).is_none() && stream.has_ended(at(1)));
        assert!(later.iter().chain([&other]).all(|id| sessions.find(id).is_some()));
    }
}

//! Console sessions in the metadata.
//!
//! Invariants:
//! - Only digests of session ids are stored.
//! - A closed session stays as a tombstone until it expires or [`SESSIONS_MAX`] later ones displace it, so a late or
//!   repeated login record does not reopen it.

use std::collections::BTreeMap;

use super::{Command, Controller, Data, Error, outcome, proto};
use jangbu_base::protocol::proto::metadata::Session;
use jangbu_base::protocol::version;
use jangbu_boxed::boxed;

/// The limit on open sessions, and on tombstones.
const SESSIONS_MAX: usize = 4096;
/// Keeps one user's logins from ending the sessions of others.
const PER_USER_MAX: usize = 64;
/// The groups of all open sessions together.
const GROUPS_BYTES_MAX: usize = 16 << 20;

/// Sessions by digest. Beyond a limit, a new session closes the oldest one.
#[derive(Debug, Default)]
pub struct SessionTable(BTreeMap<Vec<u8>, Session>);

impl SessionTable {
    /// The session or its tombstone. It may have expired.
    pub fn get(&self, digest: &[u8]) -> Option<&Session> {
        self.0.get(digest)
    }

    /// All sessions and tombstones.
    pub fn to_vec(&self) -> Vec<Session> {
        self.0.values().cloned().collect()
    }

    /// Whether merging `session` would change nothing.
    pub fn covers(&self, session: &Session) -> bool {
        self.get(&session.digest).is_some_and(|known| known.closed || !session.closed)
    }

    /// Drops the entries that `keep` rejects.
    pub fn retain(&mut self, keep: impl Fn(&Session) -> bool) {
        self.0.retain(|_, session| keep(session));
    }

    /// Records a login or a logout. A login drops what had expired by then; a logout may carry the time of a wrong clock long after
    /// its correction.
    pub fn merge(&mut self, mut session: Session) {
        if self.covers(&session) {
            return;
        }
        self.retain(|known| session.closed || known.expires_ms > session.opened_ms);
        if session.closed {
            if let Some(oldest) = self.oldest_at_limit(SESSIONS_MAX, |known| known.closed) {
                self.0.remove(&oldest.digest);
            }
            (session.user, session.credentials, session.groups) = (String::new(), None, None);
            (session.groups_claim, session.is_sign_on) = (String::new(), false);
        } else if let Some(oldest) = self
            .oldest_at_limit(PER_USER_MAX, |known| !known.closed && known.user == session.user)
            .or_else(|| self.oldest_at_limit(SESSIONS_MAX, |known| !known.closed))
        {
            self.merge(Session { closed: true, ..oldest });
        }
        self.evict_for_groups(groups_bytes(&session));
        self.0.insert(session.digest.clone(), session);
    }

    fn evict_for_groups(&mut self, bytes: usize) {
        while bytes > 0
            && self.0.values().map(groups_bytes).sum::<usize>() + bytes > GROUPS_BYTES_MAX
            && let Some(oldest) =
                self.oldest_at_limit(1, |known| groups_bytes(known) > 0 && !known.closed)
        {
            self.merge(Session { closed: true, ..oldest });
        }
    }

    fn oldest_at_limit(&self, limit: usize, counts: impl Fn(&Session) -> bool) -> Option<Session> {
        let counted = || self.0.values().filter(|known| counts(known));
        counted().nth(limit - 1)?;
        counted().min_by_key(|known| known.opened_ms).cloned()
    }

    /// The inverse of [`Self::to_vec`].
    pub(super) fn restore(stored: Vec<Session>) -> Self {
        Self(stored.into_iter().map(|session| (session.digest.clone(), session)).collect())
    }
}

fn groups_bytes(session: &Session) -> usize {
    session.groups.as_ref().map_or(0, String::len)
}

impl Controller {
    /// Stores logins and logouts.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn merge_sessions(&self, sessions: proto::Sessions) -> Result<(), Error> {
        self.submit(Command::MergeSessions(sessions)).await.map(|_| ())
    }
}

fn needed_version(command: &proto::Sessions) -> u32 {
    let has_groups = command.sessions.iter().any(|session| session.groups.is_some());
    if has_groups { version::SESSION_GROUPS } else { version::SESSIONS }
}

pub(super) fn merge(data: &mut Data, command: proto::Sessions) -> Result<(), outcome::Error> {
    if data.metadata_version < needed_version(&command) {
        return Err(outcome::Error::Stale);
    }
    command.sessions.into_iter().for_each(|session| data.sessions.merge(session));
    Ok(())
}

/// Closes the sessions of changed and deleted users, so that restoring a credential does not revive them.
pub(super) fn close_outdated(data: &mut Data) {
    let is_outdated = |session: &&Session| {
        session.credentials.as_ref().is_some_and(|checked| {
            data.users.get(&session.user).is_none_or(|user| user.fingerprint() != *checked)
        })
    };
    let outdated: Vec<_> = data.sessions.0.values().filter(is_outdated).cloned().collect();
    for session in outdated {
        data.sessions.merge(Session { closed: true, ..session });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(user: &str, number: usize, closed: bool) -> Session {
        Session {
            digest: number.to_be_bytes().to_vec(),
            user: user.to_owned(),
            opened_ms: number as u64,
            expires_ms: number as u64 + 100_000,
            credentials: None,
            closed,
            ..Session::default()
        }
    }

    fn open(table: &SessionTable) -> Vec<u64> {
        table.0.values().filter(|it| !it.closed).map(|it| it.opened_ms).collect()
    }

    #[test]
    fn a_logout_wins_in_every_order_and_across_checkpoints() {
        for logouts in 0..16 {
            let mut table = SessionTable::default();
            for step in 0..4 {
                table.merge(session("a", 1, logouts & (1 << step) != 0));
                table = SessionTable::restore(table.to_vec());
            }
            assert_eq!(open(&table).is_empty(), logouts != 0, "{logouts:04b}");
        }
    }

    #[test]
    fn many_logins_close_only_the_oldest_sessions_of_the_same_user() {
        let mut table = SessionTable::default();
        table.merge(session("other", 0, false));
        (1..=70).chain(1..=70).for_each(|number| table.merge(session("busy", number, false)));
        assert_eq!(open(&table), [0].into_iter().chain(7..=70).collect::<Vec<_>>());
    }

    #[test]
    fn sessions_and_tombstones_are_bounded_and_expire() {
        let full = (0..2 * SESSIONS_MAX).map(|n| session(&n.to_string(), n, n < SESSIONS_MAX));
        let mut table = SessionTable::restore(full.collect());
        table.merge(session("new", 9000, false));
        assert_eq!((open(&table).len(), table.0.len()), (SESSIONS_MAX, 2 * SESSIONS_MAX));
        assert_eq!((open(&table)[0], open(&table).pop()), (4097, Some(9000)));
        table.merge(session("late", 109_000, false));
        assert_eq!(table.0.len(), 1);
    }

    #[test]
    fn groups_are_bounded_by_closing_the_oldest_sessions_that_have_some() {
        let mut table = SessionTable::default();
        table.merge(session("password", 0, false));
        for number in 1..=6 {
            let groups = Some("g".repeat(GROUPS_BYTES_MAX / 4));
            table.merge(Session { groups, ..session("a", number, false) });
        }
        assert_eq!(open(&table), [0, 3, 4, 5, 6]);
        assert_eq!(table.0.values().map(groups_bytes).sum::<usize>(), GROUPS_BYTES_MAX);
    }

    #[test]
    fn closing_a_session_from_the_future_ends_no_other() {
        let mut table = SessionTable::default();
        for (number, closed) in [(900_000, false), (1, false), (900_000, true)] {
            table.merge(session("a", number, closed));
        }
        assert_eq!(open(&table), [1]);
    }
}

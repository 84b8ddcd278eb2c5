//! Opens, resumes and closes sessions, which are stored in the cluster metadata.
//!
//! A login or logout is *pending* in this node's memory until the metadata has it (`publish.rs`), so both take effect
//! without a quorum.
//!
//! Invariants:
//! - A session is valid only if neither the metadata nor a pending logout closes it.
//! - A session is reported as unknown only by a node that has caught up with the controller.
//! - A session never counts without its groups: a token's or sign-on's session is refused if it was opened under another
//!   groups claim, or before there was one.

use std::time::{Duration, SystemTime};

use aws_lc_rs::rand;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jangbu_panics::sync::Mutex;
use sha2::{Digest, Sha256};
use tokio::sync::Notify;

use super::grant::{Grant, ended, is_premature, unix_ms};
use crate::v1::context::catch_up;
use crate::v1::error::{ApiError, Kind};
use jangbu_base::protocol::proto::metadata::Session;
use jangbu_base::security::principal::{Groups, Principal};
use jangbu_base::security::rules::Rules;
use jangbu_broker::Broker;
use jangbu_controller::SessionTable;

pub(super) const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// How long a request waits for the controller. The console gives up on a node after 8 seconds.
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);
/// A token can name any principal, and the name is stored.
const NAME_BYTES_MAX: usize = 1024;
/// Ends the id of a session with groups that release 0.5.0 has opened. Base64 does not produce it.
const WITH_GROUPS: char = '.';

/// This node's view of the sessions.
#[derive(Default)]
pub struct Sessions {
    /// Locked before the metadata image.
    pending: Mutex<SessionTable>,
    pub(super) has_pending: Notify,
}

/// A new session and its id.
///
/// # Errors
/// 400 if the principal's name is too long.
pub(super) fn create(
    rules: &Rules,
    principal: &Principal,
    grant: Grant,
) -> Result<(Session, String), ApiError> {
    if principal.name().len() > NAME_BYTES_MAX {
        let text = format!("the principal of a session may have at most {NAME_BYTES_MAX} bytes");
        return Err(ApiError::invalid(text));
    }
    let mut random = [0; 32];
    rand::fill(&mut random).expect("AWS-LC aborts if the system has no entropy source");
    let (id, now) = (URL_SAFE_NO_PAD.encode(random), SystemTime::now());
    let groups = principal.groups().filter(|_| grant.credentials.is_none()).map(Groups::encode);
    // Of the logins without a password, only a token has an expiry.
    let is_sign_on = grant.credentials.is_none() && grant.expires_ms.is_none();
    let claim = rules.groups_claim(is_sign_on).filter(|_| grant.credentials.is_none());
    let session = Session {
        digest: digest(&id),
        user: principal.name().to_owned(),
        opened_ms: unix_ms(now),
        expires_ms: unix_ms(now + LIFETIME).min(grant.expires_ms.unwrap_or(u64::MAX)),
        credentials: grant.credentials,
        closed: false,
        groups,
        groups_claim: claim.unwrap_or_default(),
        is_sign_on,
    };
    Ok((session, id))
}

/// Release 0.5.0 appends a byte for an id that ends in [`WITH_GROUPS`], and finds the session of any other id as this one does.
fn digest(id: &str) -> Vec<u8> {
    Sha256::digest(id).into_iter().chain(id.ends_with(WITH_GROUPS).then_some(1)).collect()
}

/// The record that closes a session.
pub(super) fn tombstone(session: Session) -> Session {
    Session { closed: true, groups: None, ..session }
}

/// The principal as its login yielded it.
fn principal(session: &Session) -> Principal {
    match session.credentials {
        Some(_) => Principal::user(&session.user),
        None => {
            Principal::with_groups(&session.user, session.groups.as_deref().map(Groups::decode))
        }
    }
}

/// Whether a new login on this node could yield groups that the session lacks.
fn has_stale_groups(rules: &Rules, session: &Session) -> bool {
    let claim = rules.groups_claim(session.is_sign_on);
    session.credentials.is_none() && claim.is_some_and(|claim| claim != session.groups_claim)
}

impl Sessions {
    /// # Errors
    /// 401 for a session that is unknown or no longer valid; 503 if this node cannot tell.
    pub(crate) async fn resume(
        &self,
        broker: &Broker,
        id: &str,
    ) -> Result<(Principal, Grant), ApiError> {
        let session = self.look_up(broker, id).await?.ok_or_else(ended)?;
        self.close_if_premature(&session, unix_ms(SystemTime::now()));
        let is_stale = has_stale_groups(&broker.security.rules, &session);
        let (principal, grant) = (principal(&session), Grant::by_session(session));
        grant.check(broker, self, &principal)?;
        if is_stale {
            return Err(Kind::Unauthenticated.error(
                "the session was opened before the groups claim was set or changed; log in again",
            ));
        }
        Ok((principal, grant))
    }

    /// A session from a clock that was ahead would become valid again at that time.
    fn close_if_premature(&self, session: &Session, now_ms: u64) {
        if !session.closed && is_premature(session.opened_ms, now_ms) {
            self.hold(&[tombstone(session.clone())]);
        }
    }

    /// The session or its tombstone, including what other nodes have just acknowledged.
    ///
    /// # Errors
    /// 503 if it is unknown here and no controller responds.
    pub(super) async fn look_up(
        &self,
        broker: &Broker,
        id: &str,
    ) -> Result<Option<Session>, ApiError> {
        let digest = digest(id);
        if self.find(broker, &digest).is_some() {
            catch_up(broker).await;
            return Ok(self.find(broker, &digest));
        }
        let current = tokio::time::timeout(QUORUM_TIMEOUT, broker.controller.linearize()).await;
        match self.find(broker, &digest) {
            None if !matches!(current, Ok(Ok(()))) => Err(ApiError::unavailable(
                "this node does not know the session and no controller is available; retry or log in again",
            )),
            found => Ok(found),
        }
    }

    /// The session or its tombstone, as far as this node knows.
    pub(super) fn find(&self, broker: &Broker, digest: &[u8]) -> Option<Session> {
        let (pending, image) = (self.pending.lock(), broker.controller.image());
        let known = pending.get(digest).into_iter().chain(image.sessions.get(digest));
        known.max_by_key(|session| session.closed).cloned()
    }

    /// Whether this node has the session or its tombstone.
    pub(super) fn knows(&self, broker: &Broker, id: &str) -> bool {
        self.find(broker, &digest(id)).is_some()
    }

    /// Makes logins and logouts take effect on this node.
    pub(super) fn hold(&self, sessions: &[Session]) {
        sessions.iter().for_each(|session| self.pending.lock().merge(session.clone()));
        self.has_pending.notify_one();
    }

    /// Drops what has been stored or has expired, and returns the rest.
    pub(super) fn still_pending(&self, broker: &Broker) -> Vec<Session> {
        let (mut pending, image) = (self.pending.lock(), broker.controller.image());
        let now_ms = unix_ms(SystemTime::now());
        pending.retain(|session| session.expires_ms > now_ms && !image.sessions.covers(session));
        pending.to_vec()
    }
}

#[cfg(test)]
mod tests {
    use jangbu_base::config::Config;

    use super::*;

    #[test]
    fn a_session_keeps_its_groups() {
        for groups in [None, Some(""), Some("a\nb")].map(|lines| lines.map(Groups::decode)) {
            let login = Principal::with_groups("dana", groups.clone());
            let (session, id) = create(&Rules::default(), &login, Grant::default()).unwrap();
            assert_eq!(
                (principal(&session).groups(), &session.digest),
                (groups.as_ref(), &digest(&id))
            );
        }
    }

    #[test]
    fn a_session_from_a_clock_that_was_ahead_is_closed_for_good() {
        let login = Principal::user("a");
        let (session, _) = create(&Rules::default(), &login, Grant::default()).unwrap();
        for (ahead_ms, closed) in [(60_000, None), (3_600_000, Some(true))] {
            let sessions = Sessions::default();
            sessions.close_if_premature(&session, session.opened_ms - ahead_ms);
            assert_eq!(sessions.pending.lock().get(&session.digest).map(|it| it.closed), closed);
        }
    }

    #[test]
    fn ids_have_the_digests_that_release_0_5_stores() {
        assert_eq!(digest("id"), Sha256::digest("id").to_vec());
        assert_eq!(digest("id."), [&Sha256::digest("id.")[..], &[1]].concat());
    }

    #[test]
    fn a_session_ends_once_the_claim_of_its_kind_of_login_changes() {
        let reading = |oauth: &str, oidc: &str| {
            let mut config = Config::default();
            [config.oauth_groups_claim, config.oidc_groups_claim] =
                [oauth, oidc].map(|it| Some(it.to_owned()));
            Rules::new(&config)
        };
        let login = Principal::with_groups("dana", Some(Groups::decode("a")));
        let sessions = [Grant::until(SystemTime::now() + LIFETIME), Grant::default()]
            .map(|grant| create(&reading("groups", "roles"), &login, grant).unwrap().0);
        for (rules, stale) in [
            (reading("groups", "roles"), [false, false]),
            (reading("roles", "roles"), [true, false]),
            (reading("groups", "groups"), [false, true]),
            (Rules::default(), [false, false]),
        ] {
            assert_eq!(sessions.each_ref().map(|it| has_stale_groups(&rules, it)), stale);
        }
    }

    #[test]
    fn a_session_ends_with_its_lifetime_or_its_token() {
        let open = |grant| create(&Rules::default(), &Principal::user("a"), grant).unwrap().0;
        let (soon, late) = (SystemTime::now() + LIFETIME / 2, SystemTime::now() + LIFETIME * 2);
        assert_eq!(open(Grant::until(soon)).expires_ms, unix_ms(soon));
        for session in [open(Grant::default()), open(Grant::until(late))] {
            assert_eq!(Duration::from_millis(session.expires_ms - session.opened_ms), LIFETIME);
        }
    }
}

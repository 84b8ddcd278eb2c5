//! Checks cleartext passwords (PLAIN and HTTP Basic) against SCRAM credentials.
//!
//! A check costs milliseconds of PBKDF2, so it runs on a few threads of low priority, and successes are cached.
//!
//! Invariants:
//! - At most [`CHECKS_MAX`] checks wait or run. A check whose caller has gone does not start.
//! - The cache holds keyed digests of a password with its credential, so changing the credential invalidates them.

use std::num::NonZeroUsize;
use std::sync::Arc;

use aws_lc_rs::hmac;
use jangbu_panics::sync::Mutex;
use lru::LruCache;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use super::Error;
use crate::resources::background::make_way;
use crate::resources::pool::Pool;
use crate::security::scram::{self, Credential, Mechanism};

const CHECKS_MAX: usize = 512;
const CACHED_MAX: NonZeroUsize = NonZeroUsize::new(4096).expect("it is not zero");
/// Hashing gets one thread for this many cores.
const CORES_PER_THREAD: usize = 4;
const NICE: i32 = 5;

/// A user's credential for each mechanism, real or mock.
pub(super) type Candidates = [(Mechanism, Credential); 2];

/// The hashing threads and the cache.
pub(super) struct Passwords {
    pool: Pool,
    checks: Semaphore,
    /// One permit for each thread, so that checks wait where they can be cancelled.
    threads: Arc<Semaphore>,
    key: hmac::Key,
    verified: Mutex<LruCache<Vec<u8>, ()>>,
}

impl Passwords {
    /// Threads start with the first check.
    pub(super) fn new() -> Result<Self, String> {
        let cores = crate::platform::cores();
        let threads = cores.div_ceil(CORES_PER_THREAD);
        let pool =
            Pool::new("password", threads, |pool| pool.on_thread_start(|| make_way(NICE)))
                .map_err(|error| format!("cannot create the password hashing threads: {error}"))?;
        Ok(Self {
            pool,
            checks: Semaphore::new(CHECKS_MAX),
            threads: Arc::new(Semaphore::new(threads)),
            key: hmac::Key::new(hmac::HMAC_SHA256, &scram::random()),
            verified: Mutex::new(LruCache::new(CACHED_MAX)),
        })
    }

    /// Succeeds if `password` matches one of the candidates. A failure has always hashed for both.
    pub(super) async fn check(&self, candidates: Candidates, password: &str) -> Result<(), Error> {
        let digest = self.digest(&candidates, password);
        if self.is_verified(&digest) {
            return Ok(());
        }
        let _check = self.checks.try_acquire().map_err(|_| Error::Busy)?;
        let thread = Arc::clone(&self.threads).acquire_owned().await.map_err(|_| Error::Busy)?;
        // An application opens many connections at once with one password.
        if self.is_verified(&digest) {
            return Ok(());
        }
        let password = Zeroizing::new(password.to_owned());
        let hashing = self.pool.spawn(move || {
            let mut candidates = candidates.iter();
            (candidates.any(|(mechanism, it)| it.matches(*mechanism, &password)), thread)
        });
        let (matches, _thread) = hashing.await.map_err(|_| Error::Busy)?;
        if !matches {
            return Err(Error::Credentials);
        }
        self.verified.lock().put(digest, ());
        Ok(())
    }

    /// Hashes a new password for each mechanism, within the same bounds as a check.
    pub(super) async fn hash(&self, password: &str) -> Result<Candidates, Error> {
        let _check = self.checks.try_acquire().map_err(|_| Error::Busy)?;
        let thread = Arc::clone(&self.threads).acquire_owned().await.map_err(|_| Error::Busy)?;
        let password = Zeroizing::new(password.to_owned());
        let hashing = self.pool.spawn(move || {
            let _thread = thread;
            Mechanism::ALL.map(|it| (it, Credential::from_password(it, &password)))
        });
        hashing.await.map_err(|_| Error::Busy)
    }

    fn is_verified(&self, digest: &[u8]) -> bool {
        self.verified.lock().get(digest).is_some()
    }

    fn digest(&self, candidates: &Candidates, password: &str) -> Vec<u8> {
        let mut context = hmac::Context::with_key(&self.key);
        for (_, credential) in candidates {
            for part in [&credential.salt, &credential.stored_key] {
                context.update(&part.len().to_be_bytes());
                context.update(part);
            }
            context.update(&credential.iterations.to_be_bytes());
        }
        context.update(password.as_bytes());
        context.sign().as_ref().to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidates(password: &str) -> Candidates {
        Mechanism::ALL.map(|mechanism| (mechanism, Credential::from_password(mechanism, password)))
    }

    #[tokio::test]
    async fn a_full_queue_refuses_new_checks_but_not_verified_passwords() {
        let (passwords, known) = (Passwords::new().unwrap(), candidates("right"));
        assert_eq!(passwords.check(known.clone(), "right").await, Ok(()));
        let full = passwords.checks.try_acquire_many(CHECKS_MAX.try_into().unwrap()).unwrap();
        assert_eq!(passwords.check(known.clone(), "right").await, Ok(()));
        assert_eq!(passwords.check(known.clone(), "wrong").await, Err(Error::Busy));
        drop(full);
        assert_eq!(passwords.check(known, "wrong").await, Err(Error::Credentials));
    }

    #[tokio::test]
    async fn a_verified_password_stops_working_when_it_is_changed() {
        let passwords = Passwords::new().unwrap();
        assert_eq!(passwords.check(candidates("old"), "old").await, Ok(()));
        assert_eq!(passwords.check(candidates("new"), "old").await, Err(Error::Credentials));
    }
}

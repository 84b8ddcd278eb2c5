//! The identity of a log, which tells it from any other log that has had its name.
//!
//! It is stored where a replica keeps its checkpoint, so it is deleted with the log.
//!
//! Invariant: it is durable before the log's name is. A log without one, from 0.5.0 or after a repair, derives it from the store's id.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::str::FromStr;
use std::time::SystemTime;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::error::Error;
use crate::error::Result;
use crate::log::PartitionLog;
use crate::store::db::failed;

/// The identity of a log: 128 bits that stay the same across restarts and backups.
///
/// A log that is deleted and created again has another, and so has one in a new store. Keep it with a saved offset, which means
/// nothing in another log. As text it is 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId([u8; 16]);

impl LogId {
    /// The id with these bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Its bytes.
    #[must_use]
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0
    }

    fn hash_of(parts: &[&[u8]]) -> Self {
        let hash = Sha256::digest(parts.concat());
        Self(*hash.first_chunk().expect("SHA-256 has 32 bytes"))
    }

    /// Gives a new log a random id, which is durable with the next sync.
    pub(super) fn assign(log: &PartitionLog) -> Result<()> {
        // The keys of these hashers come from the system's random number generator.
        let random = || RandomState::new().hash_one(SystemTime::now()).to_be_bytes();
        log.save_checkpoint(Bytes::from([random(), random()].concat()), None)
    }

    pub(super) fn of(log: &PartitionLog, name: &str) -> Result<Self> {
        if let Some(stored) = log.checkpoint()?.and_then(|stored| stored[..].try_into().ok()) {
            return Ok(Self(stored));
        }
        let store = log.handle.core.read()?.raw().get_db_identity();
        let store = store.map_err(failed("reading the store ID"))?;
        Ok(Self::hash_of(&[&store, &log.id().0.to_be_bytes(), name.as_bytes()]))
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogId({self})")
    }
}

impl FromStr for LogId {
    type Err = Error;

    fn from_str(text: &str) -> super::error::Result<Self> {
        let is_hex = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let id = u128::from_str_radix(text, 16).ok().filter(|_| is_hex);
        let invalid = || Error::Invalid("a log id must be 32 hexadecimal digits".to_owned());
        id.map(|id| Self(id.to_be_bytes())).ok_or_else(invalid)
    }
}

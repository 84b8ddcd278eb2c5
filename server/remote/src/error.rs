//! Why an object cannot be read or written. `object` is its URL; no text holds a secret.

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Part of the text of an outage that waiting ends, also after it has passed through other nodes.
pub const THROTTLED: &str = "the server throttles requests";
/// How the reason of an object begins that is intact, but cannot be read until it is moved back.
pub(crate) const ARCHIVED: &str = "it is in an archive storage class";
/// The same for an object that was refused for minutes. Manifests store both texts.
pub(crate) const SINGLED_OUT: &str = "only this object is refused";
pub(crate) const LOCKED: &str = "the bucket's lock or retention policy forbids its deletion";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Try again later. A write may have taken effect, or may still do so.
    #[error("the object store is unavailable at {object}: {reason}")]
    Unavailable { object: String, reason: String },
    /// The operator must correct the bucket, the keys or their permissions.
    #[error("the object store refused a request for {object}: {reason}")]
    Refused { object: String, reason: String },
    /// The store refuses this object and serves others. Try again later: it becomes [`Self::Damaged`] if that lasts for minutes.
    #[error("cannot read object {object}, although the store serves others: {reason}")]
    Withheld { object: String, reason: String },
    #[error("object {object} is missing")]
    Missing { object: String },
    #[error("object {object} is damaged: {reason}")]
    Damaged { object: String, reason: String },
    /// Another writer has created it with other contents.
    #[error("object {object} already exists")]
    Exists { object: String },
    /// The settings cannot be used.
    #[error("{0}")]
    Config(String),
}

impl Error {
    /// Whether the store works, but has lost the object's contents.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Missing { .. } | Self::Damaged { .. })
    }

    /// Whether the object may be intact, and requests for others are likely to succeed.
    pub fn is_withheld(&self) -> bool {
        matches!(self, Self::Withheld { .. })
    }

    /// Whether a deletion has to wait until the bucket's lock on the object ends.
    pub fn is_locked(&self) -> bool {
        matches!(self, Self::Refused { reason, .. } if reason == LOCKED)
    }

    /// Whether requests for other objects are likely to fail too.
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Unavailable { .. } | Self::Refused { .. })
    }
}

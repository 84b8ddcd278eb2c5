//! Share groups (KIP-932): their members, and the stored delivery state of their partitions.
//!
//! Invariants:
//! - The coordinator decides from its own copy of a group, which includes every queued write.
//! - A change is never rolled back. The keys of a failed write, which may still commit, are part of the next one.
//! - A reply that depends on a change is sent once that change and all earlier ones of the group are committed.
//! - A group and its state do not expire. Only the state of a deleted topic is removed without a request.
//!
//! Not here: locks and acknowledgements, which the partition leader handles (`crate::share`).

mod assignor;
mod group;
mod machine;
mod membership;
mod parked;
mod records;
mod requests;
mod states;
mod stored;

pub(super) use group::Group;
pub use membership::ShareBeat;
pub(crate) use parked::Parked;
pub(super) use records::{KEYS, Key, Piece, StateValue};
pub use requests::{ShareDescription, ShareMember};
pub(super) use states::Resetter;
pub use states::Unstarted;
pub(crate) use states::has_dead_letters;
pub(super) use stored::Stored;

use jangbu_base::config::kafka::share::ShareSettings;

/// The name under which the only assignor is reported, as in Kafka.
pub const SHARE_ASSIGNOR: &str = "simple";
/// Why a share group without members can still refuse a deletion or reset with `NON_EMPTY_GROUP`.
pub const DEAD_LETTERS_WAIT: &str = "Records are waiting to be written to the dead-letter topic. Fix that topic, or \
                                     unset errors.deadletterqueue.topic.name to park them.";

/// The configs of one share group that its coordinator uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Rules {
    pub(crate) session_timeout_ms: u64,
    pub(crate) heartbeat_interval_ms: i32,
    pub(crate) assignment_interval_ms: u64,
    pub(crate) members_max: usize,
    pub(crate) has_dead_letter_topic: bool,
}

impl From<ShareSettings> for Rules {
    fn from(settings: ShareSettings) -> Self {
        Self {
            session_timeout_ms: settings.session_timeout_ms,
            heartbeat_interval_ms: settings.heartbeat_interval_ms.try_into().unwrap_or(i32::MAX),
            assignment_interval_ms: settings.assignment_interval_ms,
            members_max: settings.group_size_max,
            has_dead_letter_topic: settings.dead_letter_topic.is_some(),
        }
    }
}

impl Default for Rules {
    fn default() -> Self {
        ShareSettings::default().into()
    }
}

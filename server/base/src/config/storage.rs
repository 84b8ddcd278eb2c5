//! Settings of how the node disposes of deleted records, and upgrades its data.
//!
//! Not here: the data directory and the disk reserve (`config.rs`).

use serde::Deserialize;

use super::{Error, check, units};

pub(super) const KEYS: &[&str] = &["delete_topic_enable", "erase_deadline_ms", "hold_version"];

const DAY_MS: u64 = 86_400_000;

/// How the node disposes of deleted records, and upgrades its data.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct StorageConfig {
    /// Whether this node accepts requests that delete a topic; set it on every node. Default true as in Kafka
    /// (`delete.topic.enable`).
    pub delete_topic_enable: bool,
    /// Records that were deleted, expired or compacted away are in no file of this node after this long, in ms; between
    /// 1 s and 3,650 days. A shorter deadline rewrites retained data more often. Default 7 days.
    #[serde(deserialize_with = "units::duration_ms")]
    pub erase_deadline_ms: u64,
    /// Keeps the cluster's metadata version and storage format after an upgrade, so that the previous release can still
    /// run, until `jangbu cluster finalize`. Default false.
    pub hold_version: bool,
}

impl Default for StorageConfig {
    fn default() -> Self {
        Self { delete_topic_enable: true, erase_deadline_ms: 7 * DAY_MS, hold_version: false }
    }
}

impl StorageConfig {
    #[doc(hidden)]
    pub fn validate(&self) -> Result<(), Error> {
        let ms = self.erase_deadline_ms;
        let is_valid = (1_000..=3_650 * DAY_MS).contains(&ms);
        check(is_valid, "erase_deadline_ms", &ms, "between 1 s and 3,650 days")
    }
}

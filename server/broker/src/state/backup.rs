//! The state of the cluster's backup, as the controller last published it to this node.

pub mod policy;

use std::sync::atomic::{AtomicBool, AtomicU64};

use jangbu_base::protocol::proto::health::BackupChecks;
use jangbu_engine::clock;
use jangbu_panics::sync::Mutex;

/// Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The time of the newest restore point.
    pub newest_point_ms: Option<i64>,
    pub newest_point_id: u64,
    /// When backups to this store began. The backup's age counts from here until the first point.
    pub since_ms: i64,
    /// Why the last round wrote no restore point.
    pub error: Option<String>,
    pub error_ms: i64,
    /// The records that the last round left to upload.
    pub backlog_records: u64,
    /// Why the last garbage collection failed.
    pub collector_error: Option<String>,
    /// `None` if the controller is of a release without them.
    pub checks: Option<BackupChecks>,
    /// Whether another cluster writes to the store, or this one is a copy.
    pub is_fenced: bool,
    /// How long this node has known of the newest point. [`BackupState::status`] fills it in.
    pub known_ms: i64,
}

impl Status {
    /// A point that a clock has dated in the future still ages, so that a backup that stops is noticed.
    pub fn age_ms(&self, now_ms: i64) -> i64 {
        now_ms.saturating_sub(self.newest_point_ms.unwrap_or(self.since_ms)).max(self.known_ms)
    }
}

#[derive(Debug, Default)]
pub struct BackupState {
    /// With the monotonic time at which its newest point became known.
    status: Mutex<Option<(Status, i64)>>,
    /// Why this node could not use the store in the last round. That prevents a point only if it leads a partition.
    pub own_error: Mutex<Option<String>>,
    /// The controller's manifest that this node has last found in its own store; 0 if there is none since its start.
    pub witnessed: AtomicU64,
    /// Whether the store was inside the data directory at the start.
    pub is_in_data_directory: AtomicBool,
}

impl BackupState {
    /// Returns `None` if this node has no object store.
    pub fn status(&self) -> Option<Status> {
        let (status, learnt_ms) = self.status.lock().clone()?;
        Some(Status { known_ms: clock::monotonic_ms() - learnt_ms, ..status })
    }

    pub fn set(&self, status: Status) {
        let mut known = self.status.lock();
        let same = known.take().filter(|(old, _)| old.newest_point_ms == status.newest_point_ms);
        *known = Some((status, same.map_or_else(clock::monotonic_ms, |(_, learnt_ms)| learnt_ms)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_in_the_future_ages_from_when_it_became_known() {
        let (state, status) = (
            BackupState::default(),
            Status { newest_point_ms: Some(i64::MAX), ..Status::default() },
        );
        *state.status.lock() = Some((status.clone(), clock::monotonic_ms() - 90_000));
        state.set(Status { error: Some("the store is down".to_owned()), ..status });
        assert!(state.status().unwrap().age_ms(0) >= 90_000);
        state.set(Status { newest_point_ms: Some(0), ..Status::default() });
        assert!(state.status().unwrap().age_ms(0) < 90_000);
    }
}

//! The state of the cluster's backup, as the controller last published it to this node.

use jangbu_panics::sync::Mutex;

/// Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The time of the newest restore point.
    pub newest_point_ms: Option<i64>,
    /// When backups to this store began. The backup's age counts from here until the first point.
    pub since_ms: i64,
    /// Why the last round wrote no restore point.
    pub error: Option<String>,
    pub error_ms: i64,
    /// The records that the last round left to upload.
    pub backlog_records: u64,
    /// Why the last garbage collection failed.
    pub collector_error: Option<String>,
}

impl Status {
    pub fn age_ms(&self, now_ms: i64) -> i64 {
        now_ms.saturating_sub(self.newest_point_ms.unwrap_or(self.since_ms)).max(0)
    }
}

#[derive(Debug, Default)]
pub struct BackupState {
    status: Mutex<Option<Status>>,
    /// Why this node could not use the store in the last round. That prevents a point only if it leads a partition.
    pub own_error: Mutex<Option<String>>,
    /// How many bad objects the last verification found, and a description of the first.
    pub damage: Mutex<(u64, String)>,
}

impl BackupState {
    /// Returns `None` if this node has no object store.
    pub fn status(&self) -> Option<Status> {
        self.status.lock().clone()
    }

    pub fn set(&self, status: Status) {
        *self.status.lock() = Some(status);
    }
}

//! How much disk space another node has for records, by its last ping response.

use std::time::Instant;

/// A node that reports nothing has unlimited room.
#[derive(Debug, Clone, Copy)]
pub struct Room {
    /// What it reported, less what this node has accepted for it since.
    pub bytes: u64,
    /// Since when it reports a full disk.
    pub full_since: Option<Instant>,
}

impl Default for Room {
    fn default() -> Self {
        Self { bytes: u64::MAX, full_since: None }
    }
}

impl Room {
    pub(super) fn report(&mut self, bytes: Option<u64>) {
        self.bytes = bytes.unwrap_or(u64::MAX);
        self.full_since = (self.bytes == 0).then(|| self.full_since.unwrap_or_else(Instant::now));
    }
}

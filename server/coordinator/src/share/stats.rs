//! Counts of records, for the metrics of share groups.

use std::ops::AddAssign;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// Includes `redelivered`.
    pub delivered: u64,
    pub redelivered: u64,
    pub accepted: u64,
    /// By an acknowledgement, or by the end of a session.
    pub released: u64,
    pub rejected: u64,
    /// Whose lock ran out.
    pub expired: u64,
    /// That reached the delivery limit.
    pub exhausted: u64,
    pub dead_lettered: u64,
    /// A gauge: held by members now.
    pub acquired: u64,
    /// A gauge: waiting to be written to the dead-letter topic.
    pub archiving: u64,
}

impl AddAssign for Stats {
    fn add_assign(&mut self, other: Self) {
        self.delivered += other.delivered;
        self.redelivered += other.redelivered;
        self.accepted += other.accepted;
        self.released += other.released;
        self.rejected += other.rejected;
        self.expired += other.expired;
        self.exhausted += other.exhausted;
        self.dead_lettered += other.dead_lettered;
        self.acquired += other.acquired;
        self.archiving += other.archiving;
    }
}

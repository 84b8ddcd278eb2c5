//! The records that are written: their keys and partitions, and values stamped with the time they were due.

use std::time::{Duration, Instant};

use jangbu_client::Record;

use super::load::Load;
use super::values::{Values, next};

/// Makes records.
#[derive(Debug, Clone)]
pub(crate) struct Payload {
    values: Values,
    keys: u64,
    partitions: i32,
    /// All due times count from here.
    epoch: Instant,
}

impl Payload {
    /// For one run.
    pub(crate) fn new(load: &Load, epoch: Instant) -> Self {
        Self { values: load.values.clone(), keys: load.keys, partitions: load.partitions, epoch }
    }

    /// The record with this number, and the partition it goes to unless its key decides.
    pub(crate) fn record(&self, number: u64, due: Instant) -> (Option<i32>, Record) {
        let nanos = due.duration_since(self.epoch).as_nanos();
        let value = self.values.stamped(number, u64::try_from(nanos).unwrap_or(u64::MAX));
        let mut state = number;
        let key = (self.keys > 0).then(|| format!("key-{:012}", next(&mut state) % self.keys));
        let partition = match key {
            Some(_) => None,
            None => i32::try_from(number % u64::from(self.partitions.unsigned_abs())).ok(),
        };
        (partition, Record::new(key, value))
    }

    /// When a record that was read was due; `None` if it is not one of ours.
    pub(crate) fn due(&self, value: &[u8]) -> Option<Instant> {
        let nanos = self.values.stamp(value)?;
        self.epoch.checked_add(Duration::from_nanos(nanos))
    }
}

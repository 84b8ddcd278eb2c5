//! The offsets that were deleted before a consumer read them.
//!
//! Invariant: this module logs nothing else, so an application that reports them itself can filter out its log target.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::{Consumer, TopicPartition, logging};

impl Consumer {
    /// The offsets that were passed over since the last call because they were out of range, usually after retention has
    /// deleted them. If that has happened repeatedly in a partition, its range spans all of them.
    pub fn take_skipped(&mut self) -> BTreeMap<TopicPartition, Range<i64>> {
        std::mem::take(&mut self.skipped)
    }

    pub(super) fn note_skipped(&mut self, place: &TopicPartition, from: i64, to: i64) {
        logging::warn!(%place, from, to, "offset is out of range; skipping ahead");
        let skipped = self.skipped.entry(place.clone()).or_insert(from..to);
        *skipped = skipped.start.min(from)..skipped.end.max(to);
    }
}

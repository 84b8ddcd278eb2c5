//! Translates committed offsets of one partition from the source to the target.
//!
//! Two offsets are equivalent if the same records lie before them. Markers, aborted records and compaction leave gaps, so
//! a source offset has a range of equivalents.

use std::ops::{Range, RangeInclusive};

#[derive(Debug)]
pub(super) struct Translation {
    logs: [Range<i64>; 2],
    /// The source offsets to translate, in ascending order. They divide the log into sections.
    positions: Vec<i64>,
    /// For each section, the first target offset of its records and the offset after the last.
    sections: Vec<(i64, i64)>,
}

impl Translation {
    pub(super) fn new(positions: &[i64], logs: [Range<i64>; 2]) -> Self {
        let [_, target] = &logs;
        let sections = vec![(target.end, target.start); positions.len() + 1];
        Self { logs, positions: positions.to_vec(), sections }
    }

    /// The number of positions from which a consumer would still read this source offset.
    pub(super) fn section(&self, source: i64) -> usize {
        self.positions.partition_point(|position| *position <= source)
    }

    /// Notes that the same record has these two offsets. Records may come in any order.
    pub(super) fn pair(&mut self, source: i64, target: i64) {
        let section = self.section(source);
        let (start, end) = &mut self.sections[section];
        (*start, *end) = (target.min(*start), (target + 1).max(*end));
    }

    /// Empty if the target has the records in another order.
    pub(super) fn equivalents(&self, position: i64) -> RangeInclusive<i64> {
        let [_, target] = &self.logs;
        let (read, unread) = self.sections.split_at(self.section(position));
        let first = read.iter().map(|(_, end)| *end).fold(target.start, i64::max);
        first..=unread.iter().map(|(start, _)| *start).fold(target.end, i64::min)
    }

    /// Offsets that are both out of range also agree, since the reset policy replaces them.
    pub(super) fn agree(&self, source: i64, target: i64) -> bool {
        let [a, b] = &self.logs;
        self.equivalents(source).contains(&target)
            || (source < a.start && target < b.start)
            || (source > a.end && target > b.end)
    }

    /// Whether a consumer at this target offset would read every record.
    pub(super) fn is_target_start(&self, target: i64) -> bool {
        let [_, log] = &self.logs;
        target <= self.sections.iter().map(|(start, _)| *start).fold(log.end, i64::min)
    }

    /// The equivalent that skips no record.
    pub(super) fn translate(&self, position: i64) -> Option<i64> {
        let ([source, _], mut all) = (&self.logs, self.equivalents(position));
        if position >= source.end { all.next_back() } else { all.next() }
    }
}

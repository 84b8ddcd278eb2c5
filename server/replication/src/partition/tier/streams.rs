//! Recognises sequential readers of one partition's remote tier, and sizes their read-ahead.
//!
//! The depth grows only when a reader has had to wait, so slow consumers and single lookups take little of the cache.

use std::ops::RangeInclusive;

/// Readers that are remembered; the one that has been silent longest is forgotten.
const STREAMS_MAX: usize = 16;
/// In blocks.
const DEPTH_MAX: usize = 64;
const GROWTH: usize = 4;

#[derive(Debug)]
struct Stream {
    /// Where its next read may begin: a response may have had no room for the last one.
    next: RangeInclusive<i64>,
    depth: usize,
    is_waiting: bool,
}

#[derive(Debug, Default)]
pub(super) struct Streams(Vec<Stream>);

impl Streams {
    /// Notes a read at `from` that returned records up to `end`, or must wait. Returns how many blocks to read ahead.
    pub(super) fn note(&mut self, from: i64, end: Option<i64>) -> usize {
        let known = self.0.iter().rposition(|stream| stream.next.contains(&from));
        let depth = match known.map(|at| self.0.remove(at)) {
            Some(last) if end.is_none() && !last.is_waiting => (last.depth * GROWTH).min(DEPTH_MAX),
            Some(last) => last.depth,
            None => 1,
        };
        if self.0.len() == STREAMS_MAX {
            self.0.remove(0);
        }
        self.0.push(Stream { next: from..=end.unwrap_or(from), depth, is_waiting: end.is_none() });
        depth
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sequential_reader_that_waits_reads_further_ahead() {
        let mut streams = Streams::default();
        for (at, depth) in (0..).zip([1, 4, 16, 64, 64]) {
            assert_eq!([None, None, Some(at + 1)].map(|end| streams.note(at, end)), [depth; 3]);
            assert_eq!(streams.note(100 + at, Some(101 + at)), 1);
        }
    }
}

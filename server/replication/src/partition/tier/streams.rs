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
    /// Where its next read may begin: a response may have had no space for the last one.
    next: RangeInclusive<i64>,
    depth: usize,
}

#[derive(Debug, Default)]
pub(super) struct Streams(Vec<Stream>);

impl Streams {
    fn find(&self, from: i64) -> Option<usize> {
        self.0.iter().rposition(|stream| stream.next.contains(&from))
    }

    /// Whether a read at `from` continues a scan that has outrun the cache before.
    pub(super) fn is_scanning(&self, from: i64) -> bool {
        self.find(from).is_some_and(|at| self.0[at].depth > 0)
    }

    /// Notes a read at `from` that returned records up to `end`, or must wait. Returns how many blocks to read ahead.
    pub(super) fn note(&mut self, from: i64, end: Option<i64>) -> usize {
        let depth = match self.find(from).map(|at| self.0.remove(at)) {
            Some(last) if end.is_none() && from > *last.next.start() => {
                (last.depth * GROWTH).clamp(GROWTH, DEPTH_MAX)
            }
            Some(last) => last.depth,
            None => 0,
        };
        if self.0.len() == STREAMS_MAX {
            self.0.remove(0);
        }
        self.0.push(Stream { next: from..=end.unwrap_or(from), depth });
        depth
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sequential_reader_that_waits_reads_further_ahead() {
        let mut streams = Streams::default();
        for (at, depth) in (0..).zip([0, 4, 16, 64, 64]) {
            assert_eq!([None, None, Some(at + 1)].map(|end| streams.note(at, end)), [depth; 3]);
            assert_eq!(streams.note(100 + at, Some(101 + at)), 0);
        }
    }
}

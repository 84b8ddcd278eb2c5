//! Merges the records of partitions into one bounded page. Leaders and the contacted node both use it.
//!
//! Timestamps need not ascend within a partition, so a record is ranked by the latest timestamp up to it. That equals
//! repeatedly taking the oldest head, and lets partitions be added one after the other.
//!
//! Invariant: the page holds exactly the records that rank before the cutoff, which are a prefix of each partition.

use std::collections::{BTreeMap, HashMap};

use super::cursor::Direction;
use super::step::{Rendered, Sink};

/// The JSON of a page, unless its first record alone is larger.
const PAGE_BYTES_MAX: usize = 4 << 20;

/// Time, partition and offset; each complemented when reading backwards.
pub(super) type Rank = (i64, i32, i64);

#[derive(Debug, Default)]
pub(super) struct Merge {
    direction: Direction,
    limit: usize,
    records: BTreeMap<Rank, Rendered>,
    bytes: usize,
    /// The best rank that is not on the page.
    cutoff: Option<Rank>,
    /// The time in the last rank of each partition.
    times: HashMap<i32, i64>,
    /// The offset in the best dropped rank of each partition.
    dropped: HashMap<i32, i64>,
}

impl Merge {
    /// `cutoff` is where another merge has left out records.
    pub(super) fn new(direction: Direction, limit: usize, cutoff: Option<Rank>) -> Self {
        Self { direction, limit, cutoff, ..Self::default() }
    }

    pub(super) fn cutoff(&self) -> Option<Rank> {
        self.cutoff
    }

    /// Where the next page starts in a partition that was read up to `reached`.
    pub(super) fn position(&self, partition: i32, reached: i64) -> i64 {
        match self.direction {
            Direction::Forward => self.dropped.get(&partition).copied(),
            Direction::Backward => self.dropped.get(&!partition).map(|offset| !*offset + 1),
        }
        .unwrap_or(reached)
    }

    /// In the direction of reading.
    pub(super) fn into_records(self) -> Vec<Rendered> {
        self.records.into_values().collect()
    }

    fn rank(&mut self, partition: i32, offset: i64, timestamp: i64) -> Rank {
        let (time, partition, offset) = match self.direction {
            Direction::Forward => (timestamp, partition, offset),
            Direction::Backward => (!timestamp, !partition, !offset),
        };
        let latest = self.times.entry(partition).or_insert(time);
        *latest = time.max(*latest);
        (*latest, partition, offset)
    }

    fn leave_out(&mut self, rank: Rank) {
        self.cutoff = Some(self.cutoff.map_or(rank, |cutoff| cutoff.min(rank)));
        let (_, partition, offset) = rank;
        let first = self.dropped.entry(partition).or_insert(offset);
        *first = offset.min(*first);
    }
}

impl Sink for Merge {
    fn admits(&mut self, partition: i32, offset: i64, timestamp: i64) -> bool {
        let rank = self.rank(partition, offset, timestamp);
        let last = self.records.keys().next_back().filter(|_| self.records.len() >= self.limit);
        let fits = last.copied().or(self.cutoff).is_none_or(|bound| rank < bound);
        if !fits {
            self.leave_out(rank);
        }
        fits
    }

    fn push(&mut self, record: Rendered) {
        let rank = self.rank(record.partition, record.offset, record.timestamp);
        self.bytes += record.json.len();
        self.records.insert(rank, record);
        while self.records.len() > if self.bytes > PAGE_BYTES_MAX { 1 } else { self.limit } {
            let Some((rank, evicted)) = self.records.pop_last() else { break };
            self.bytes -= evicted.json.len();
            self.leave_out(rank);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::collection::vec;
    use proptest::prelude::proptest;

    use super::*;

    static MEGABYTES: [u8; 5 << 20] = [0; 5 << 20];

    fn offer(merge: &mut Merge, records: impl IntoIterator<Item = Rendered>) {
        for record in records {
            if merge.admits(record.partition, record.offset, record.timestamp) {
                merge.push(record);
            }
        }
    }

    /// One page of `logs` (timestamp and megabytes), merged by two leaders and then by the contacted node.
    fn page(
        logs: &[Vec<(i64, usize)>],
        positions: &mut [i64],
        direction: Direction,
        limit: usize,
    ) -> Vec<Rendered> {
        let mut leaders = [0, 1].map(|_| Merge::new(direction, limit, None));
        let is_forward = direction == Direction::Forward;
        for (partition, (index, log)) in (0..).zip(logs.iter().enumerate()) {
            let record = |(offset, &(timestamp, size)): (i64, &(i64, usize))| {
                let json = Bytes::from_static(&MEGABYTES[..size << 20]);
                Rendered { partition, offset, timestamp, json }
            };
            let mut left: Vec<_> = (0..).zip(log).map(record).collect();
            left.retain(|record| (record.offset >= positions[index]) == is_forward);
            if !is_forward {
                left.reverse();
            }
            offer(&mut leaders[index % 2], left);
        }
        for (partition, (index, log)) in (0..).zip(logs.iter().enumerate()) {
            let end = if is_forward { i64::try_from(log.len()).unwrap() } else { 0 };
            positions[index] = leaders[index % 2].position(partition, end);
        }
        let mut merge =
            Merge::new(direction, limit, leaders.iter().filter_map(Merge::cutoff).min());
        for leader in leaders {
            offer(&mut merge, leader.into_records());
        }
        for (partition, position) in (0..).zip(positions) {
            *position = merge.position(partition, *position);
        }
        merge.into_records()
    }

    proptest! {
        #[test]
        fn pages_yield_every_record_once_in_the_order_of_a_merge_by_heads(
            logs in vec(vec((0_i64..6, 0_usize..6), 0..8), 1..5),
            limit in 1_usize..6,
        ) {
            for direction in [Direction::Forward, Direction::Backward] {
                let is_forward = direction == Direction::Forward;
                let start = |log: &Vec<_>| if is_forward { 0 } else { log.len() };
                let mut heads: Vec<usize> = logs.iter().map(start).collect();
                let mut positions: Vec<_> = heads.iter().map(|at| i64::try_from(*at).unwrap()).collect();
                let (mut expected, mut read) = (Vec::new(), Vec::new());
                loop {
                    let candidates = logs.iter().enumerate().filter_map(|(index, log)| {
                        let at = heads[index].checked_sub(usize::from(!is_forward))?;
                        Some((log.get(at)?.0, index, at))
                    });
                    let next = if is_forward { candidates.min() } else { candidates.max() };
                    let Some((_, index, at)) = next else { break };
                    heads[index] = at + usize::from(is_forward);
                    expected.push((i32::try_from(index).unwrap(), i64::try_from(at).unwrap()));
                }
                loop {
                    let records = page(&logs, &mut positions, direction, limit);
                    if records.is_empty() {
                        break;
                    }
                    let bytes: usize = records.iter().map(|record| record.json.len()).sum();
                    assert!(records.len() <= limit && (records.len() == 1 || bytes <= PAGE_BYTES_MAX));
                    read.extend(records.iter().map(|record| (record.partition, record.offset)));
                }
                assert_eq!(read, expected, "{direction:?}");
            }
        }
    }
}

//! Finds where the last N records of each partition begin.
//!
//! Offsets do not count records: compaction leaves gaps, and transaction markers and aborted records have offsets too. So
//! this reads windows of offsets backwards from the end, at the command's isolation level, until they hold enough records.
//! The width of a window leaves out the gaps that the leader lists.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use jangbu_cli::ConsumeArgs;
use jangbu_client::{Client, Consumer, ConsumerConfig, Error, Gaps, Position};

use super::spans::AllGaps;
use super::{POLL_TO_END, Spans, reader};

/// Most offsets that are remembered for a partition.
const REMEMBERED_MAX: u64 = 4096;
/// The consumer prefetches at the end of the log, and the next window waits for that response.
const FETCH_WAIT: Duration = Duration::from_millis(5);

/// The search in one partition.
#[derive(Debug)]
struct Scan {
    earliest: i64,
    /// The offsets that are being read. Those after it have been counted.
    window: Range<i64>,
    /// How many records must come from the window or before it.
    missing: u64,
    /// The records in the window so far, and the offsets of the last `missing` of them.
    seen: u64,
    offsets: VecDeque<i64>,
}

impl Scan {
    fn new(log: &Range<i64>, count: u64) -> Self {
        let (earliest, window) = (log.start.min(log.end), log.end..log.end);
        Self { earliest, window, missing: count, seen: 0, offsets: VecDeque::new() }
    }

    fn see(&mut self, offset: i64) {
        if !self.window.contains(&offset) {
            return;
        }
        self.seen += 1;
        if self.missing <= REMEMBERED_MAX {
            self.offsets.push_back(offset);
            if self.seen > self.missing {
                self.offsets.pop_front();
            }
        }
    }

    /// Ends the window. Returns the start if it is known, and otherwise moves to the preceding window.
    fn advance(&mut self, gaps: &Gaps) -> Option<i64> {
        let Range { start, end } = self.window;
        if self.seen >= self.missing {
            return Some(self.offsets.front().copied().unwrap_or(start));
        }
        self.missing -= std::mem::take(&mut self.seen);
        self.offsets.clear();
        if gaps.records(self.earliest..start) <= self.missing {
            return Some(self.earliest);
        }
        // A window of `missing` offsets cannot hold too many records, so its offsets need not be remembered.
        let width = match self.missing {
            ..=REMEMBERED_MAX => self.missing.max(gaps.records(start..end).saturating_mul(4)),
            _ => self.missing,
        };
        self.window =
            gaps.shift(start, 0_i64.saturating_sub_unsigned(width)).max(self.earliest)..start;
        None
    }
}

/// Narrows each span, which covers its whole partition, to its last `count` records.
pub(super) async fn narrow(
    client: &Client,
    args: &ConsumeArgs,
    count: u64,
    spans: &mut Spans,
    gaps: &AllGaps,
) -> anyhow::Result<()> {
    let topic = &args.topic;
    let mut consumer = reader(client, args, ConsumerConfig::default().with_wait_max(FETCH_WAIT));
    let mut scans: BTreeMap<i32, Scan> =
        spans.iter().map(|(partition, log)| (*partition, Scan::new(log, count))).collect();
    loop {
        scans.retain(|&partition, scan| {
            let position = consumer.position(topic, partition).unwrap_or(scan.window.start);
            if position < scan.window.end {
                return true;
            }
            let Some(start) = scan.advance(&gaps[&partition]) else {
                consumer.assign(topic, partition, scan.window.start);
                return true;
            };
            consumer.unassign(topic, partition);
            spans.entry(partition).and_modify(|span| span.start = start);
            false
        });
        if scans.is_empty() {
            return Ok(());
        }
        poll(&mut consumer, topic, &mut scans).await?;
    }
}

async fn poll(
    consumer: &mut Consumer,
    topic: &str,
    scans: &mut BTreeMap<i32, Scan>,
) -> anyhow::Result<()> {
    match consumer.poll(POLL_TO_END).await {
        Ok(records) => {
            for record in records {
                scans.entry(record.partition).and_modify(|scan| scan.see(record.offset));
            }
        }
        // Retention has passed the window's start.
        Err(error @ Error::OffsetOutOfRange { partition, offset, .. }) => {
            let earliest = consumer.assign_at(topic, partition, Position::Earliest).await?;
            if earliest <= offset {
                return Err(error.into());
            }
            scans.entry(partition).and_modify(|scan| scan.earliest = earliest);
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{ProptestConfig, prop_oneof, proptest};

    use super::{Gaps, Scan};

    #[test]
    fn one_window_crosses_a_gap_whatever_the_count() {
        let (after, gaps) = (1 << 40, Gaps::from_bounds(&[9000, 1 << 40]));
        for (count, expected) in [(2, after + 1), (5, 8998), (5003, 4000)] {
            let mut scan = Scan::new(&(0..after + 3), count);
            assert_eq!(scan.advance(&gaps), None);
            (0..9000).chain(after..after + 3).for_each(|offset| scan.see(offset));
            assert_eq!(scan.advance(&gaps), Some(expected));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn the_start_leaves_exactly_the_last_records(
            gaps in vec(prop_oneof![9 => 1..3_i64, 1 => 1..500_i64], 0..6000),
            trailing in 1..50_i64,
            count in prop_oneof![0..10_usize, 0..6000_usize],
        ) {
            let mut last = 6;
            let log: Vec<i64> = gaps.iter().map(|gap| { last += gap; last }).collect();
            let mut scan = Scan::new(&(7..last + trailing), count as u64);
            let start = loop {
                if let Some(start) = scan.advance(&Gaps::NONE) {
                    break start;
                }
                let from = log.partition_point(|offset| *offset < scan.window.start);
                log[from..].iter().for_each(|offset| scan.see(*offset));
            };
            assert!(start >= 7);
            assert_eq!(log.iter().filter(|offset| **offset >= start).count(), count.min(log.len()));
        }
    }
}

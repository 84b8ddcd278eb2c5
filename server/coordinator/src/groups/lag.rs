//! The lag of the consumer groups that this node coordinates, for `/metrics`.
//!
//! Invariants:
//! - Only a coordinator that reaches a majority reports a group, so that no group is counted twice.
//! - A group is reported whole or not at all, and only as many groups are copied as the series limit allows.
//! - A scrape asks for each partition once, however many groups consume it, and copies nothing for one without a commit.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use jangbu_boxed::boxed;
use jangbu_engine::PartitionId;

use super::inspect::{consumed, topics};
use super::table::Stored;
use super::{Coordinator, TopicOffsets};
use crate::Coordinators;
use jangbu_base::resources::metrics::bounded_label;
use jangbu_broker::Broker;
use jangbu_diagnostics::lag::Delay;

/// A group has a series for its members, and these for each topic: lag, largest lag and committed offsets. The series of its delay
/// are as many, and so stay within a limit of their own.
const SERIES_PER_TOPIC: usize = 3;

/// The groups of this node.
#[derive(Debug, Default)]
pub struct LagReport {
    pub groups: Vec<GroupLag>,
    /// Series of the groups that exceeded the limit.
    pub omitted: usize,
    /// Partitions whose leader did not report its high watermark.
    pub stale_partitions: usize,
}

/// One group.
#[derive(Debug)]
pub struct GroupLag {
    /// The group ID as a label value.
    pub name: String,
    pub members: usize,
    pub topics: Vec<TopicLag>,
}

/// One group's position in a topic that it consumes or has committed offsets for.
#[derive(Debug)]
pub struct TopicLag {
    pub topic: String,
    /// The sum of the committed offsets, less the gaps below them.
    pub committed: i64,
    /// Over all partitions whose range is known; `None` if there is none.
    pub lag: Option<i64>,
    /// The largest lag of one partition.
    pub lag_max: Option<i64>,
    pub delay: Delay,
}

impl Coordinators {
    /// Computes the lag of as many groups as fit into `series_max` series.
    #[boxed]
    pub async fn lag(&self, broker: &Broker, series_max: usize) -> LagReport {
        let (copies, omitted) = self.groups.copy_groups(broker, series_max);
        let mut offsets = Vec::new();
        for (group, topics) in &copies {
            offsets.extend(topics.iter().map(|it| (&*group.name, it)));
        }
        let distinct: HashMap<_, _> = offsets.iter().map(|(_, it)| (it.topic.id, *it)).collect();
        let partitions: BTreeSet<_> =
            distinct.into_values().flat_map(TopicOffsets::partitions).collect();
        let found = broker.known_ranges(&partitions).await;
        let measured = self.measure(offsets, &found.logs).await;
        let groups = copies.iter().map(|(GroupLag { name, members, .. }, offsets)| {
            let topic = |it| {
                let delay = Delay::worst(measured.delays(name, *members, it));
                TopicLag::new(broker, it, &found.logs, delay)
            };
            let topics = offsets.iter().map(topic).collect();
            GroupLag { name: bounded_label(name), members: *members, topics }
        });
        LagReport { groups: groups.collect(), omitted, stale_partitions: found.stale }
    }
}

impl Coordinator {
    /// The groups that fit, each with its whole id, and its offsets instead of its lag, and the number of series of the others.
    fn copy_groups(
        &self,
        broker: &Broker,
        series_max: usize,
    ) -> (Vec<(GroupLag, Vec<TopicOffsets>)>, usize) {
        let (mut copies, mut omitted, mut series_left) = (Vec::new(), 0, series_max);
        for shard in self.shards() {
            let mut has_majority = false;
            shard.0.inspect(|_| has_majority = true);
            if !has_majority {
                continue;
            }
            // It fails if another node has just become the coordinator, which then reports these groups.
            let _ = shard.act(|ask| {
                for (name, stored) in ask.table.iter().filter(|(_, stored)| stored.share.is_none())
                {
                    let committed = stored.offsets.topics();
                    let mut unread = consumed(&ask, name);
                    unread.retain(|topic| !committed.contains_key(*topic));
                    let series = 1 + SERIES_PER_TOPIC * (committed.len() + unread.len());
                    if let Some(left) = series_left.checked_sub(series) {
                        series_left = left;
                        copies.push((GroupLag::new(name, stored), topics(broker, &ask, name)));
                    } else {
                        omitted += series;
                    }
                }
            });
        }
        (copies, omitted)
    }
}

impl GroupLag {
    fn new(name: &str, stored: &Stored) -> Self {
        let members = match (&stored.consumer, &stored.streams) {
            (Some(consumer), _) => consumer.member_count(),
            (_, Some(streams)) => streams.member_count(),
            _ => stored.group.as_ref().map_or(0, |group| group.members.len()),
        };
        Self { name: name.to_owned(), members, topics: Vec::new() }
    }
}

impl TopicLag {
    fn new(
        broker: &Broker,
        offsets: &TopicOffsets,
        logs: &HashMap<PartitionId, Range<i64>>,
        delay: Delay,
    ) -> Self {
        let lags: Vec<i64> = offsets.lags(broker, logs).filter_map(|(_, lag)| lag).collect();
        let passed = offsets.committed.iter().filter_map(|one| {
            Some(broker.gaps(offsets.topic.partition(one.index)?).count(0..one.offset))
        });
        Self {
            topic: offsets.topic.name.clone(),
            committed: passed.fold(0, i64::saturating_add),
            lag: lags.iter().copied().reduce(i64::saturating_add),
            lag_max: lags.iter().copied().max(),
            delay,
        }
    }
}

//! The lag of the consumer groups that this node coordinates, for `/metrics`.
//!
//! Invariants:
//! - Only a coordinator that reaches a majority reports a group, so that no group is counted twice.
//! - A group is reported whole or not at all, and only as many groups are copied as the series limit allows.

use std::collections::BTreeSet;

use jangbu_boxed::boxed;
use jangbu_engine::PartitionId;
use uuid::Uuid;

use super::Coordinator;
use super::table::Stored;
use jangbu_base::resources::metrics::bounded_label;
use jangbu_broker::Broker;

/// A group has a series for its members, and these for each topic: lag, largest lag and committed offsets.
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

/// One group's position in one topic, over the partitions for which it has committed an offset.
#[derive(Debug)]
pub struct TopicLag {
    pub topic: String,
    /// The sum of the committed offsets.
    pub committed: i64,
    /// `None` if no high watermark is known.
    pub lag: Option<i64>,
    /// The largest lag of one partition.
    pub lag_max: Option<i64>,
    commits: Vec<Commit>,
}

#[derive(Debug)]
struct Commit {
    index: i32,
    offset: i64,
    /// Nil if the commit does not name it.
    topic_id: Uuid,
    partition: Option<PartitionId>,
}

impl Coordinator {
    /// Computes the lag of as many groups as fit into `series_max` series.
    #[boxed]
    pub async fn lag(&self, broker: &Broker, series_max: usize) -> LagReport {
        let (mut report, mut room) = (LagReport::default(), series_max);
        for shard in self.shards() {
            shard.0.inspect(|table| {
                for (name, stored) in table.iter().filter(|(_, stored)| stored.share.is_none()) {
                    let series = 1 + SERIES_PER_TOPIC * stored.offsets.topics().len();
                    if let Some(left) = room.checked_sub(series) {
                        room = left;
                        report.groups.push(copy(name, stored));
                    } else {
                        report.omitted += series;
                    }
                }
            });
        }
        let mut partitions = BTreeSet::new();
        for group in &mut report.groups {
            group.topics.retain_mut(|topic| topic.resolve(broker));
            let commits = group.topics.iter().flat_map(|topic| &topic.commits);
            partitions.extend(commits.filter_map(|commit| commit.partition));
        }
        let found = broker.high_watermarks(&partitions).await;
        report.stale_partitions = found.stale;
        for topic in report.groups.iter_mut().flat_map(|group| &mut group.topics) {
            let lags = topic.commits.iter().filter_map(|commit| {
                let high_watermark = found.offsets.get(&commit.partition?)?;
                Some(high_watermark.saturating_sub(commit.offset).max(0))
            });
            topic.lag_max = lags.clone().max();
            topic.lag = lags.reduce(i64::saturating_add);
        }
        report
    }
}

impl TopicLag {
    /// Finds the partition of each commit and drops those of deleted topics. False if none is left.
    fn resolve(&mut self, broker: &Broker) -> bool {
        let Some(topic) = broker.topic(&self.topic) else { return false };
        self.commits.retain_mut(|commit| {
            let placed = topic.partition(commit.index);
            commit.partition = placed.map(|placed| placed.group);
            let is_current = commit.topic_id.is_nil() || commit.topic_id == topic.id;
            placed.is_some() && is_current && commit.offset >= 0
        });
        self.committed = self.commits.iter().fold(0, |sum, one| sum.saturating_add(one.offset));
        !self.commits.is_empty()
    }
}

fn copy(name: &str, stored: &Stored) -> GroupLag {
    let topics = stored.offsets.topics().iter().map(|(topic, partitions)| {
        let commits = partitions.iter().map(|(index, committed)| Commit {
            index: *index,
            offset: committed.offset,
            topic_id: committed.topic_id,
            partition: None,
        });
        let commits = commits.collect();
        TopicLag { topic: topic.clone(), committed: 0, lag: None, lag_max: None, commits }
    });
    let members = match (&stored.consumer, &stored.streams) {
        (Some(consumer), _) => consumer.member_count(),
        (_, Some(streams)) => streams.member_count(),
        _ => stored.group.as_ref().map_or(0, |group| group.members.len()),
    };
    GroupLag { name: bounded_label(name), members, topics: topics.collect() }
}

//! What occupies this node's disk, for the health report, the HTTP API and the metrics.
//!
//! Not here: admitting writes (`resources/disk.rs`) and reclaiming space (`tasks/housekeeping.rs`).

use std::cmp::Reverse;
use std::sync::Arc;

use super::{Broker, now_ms};
use jangbu_base::protocol::proto::health::Space;
use jangbu_boxed::boxed;
use jangbu_controller::Topic;

/// How many of its topics a node names as its largest.
const LARGEST_TOPICS: usize = 5;

/// The replicas of one topic on this node, after compression at rest.
#[derive(Debug)]
pub struct TopicSize {
    pub topic: Arc<Topic>,
    pub retained_bytes: u64,
    /// Including deleted batches that still take space.
    pub stored_bytes: u64,
}

impl Broker {
    /// The figures of the last housekeeping pass, without the largest topics. Never blocks.
    pub fn space(&self) -> Space {
        let usage = self.engine.disk_usage();
        let due_ms = usage.erased_before_ms.saturating_add(self.config.erase_deadline_ms);
        let is_past_due = u64::try_from(now_ms()).is_ok_and(|now| now > due_ms);
        Space {
            total_bytes: self.disk.total_bytes(),
            retained_bytes: usage.retained_bytes,
            reclaimable_bytes: usage.reclaimable_bytes,
            allowance_bytes: usage.allowance_bytes.saturating_add(self.disk.ballast_bytes()),
            reclaimed_bytes: usage.reclaimed_bytes,
            relocated_bytes: usage.relocated_bytes,
            refused_writes: self.disk.refused_writes(),
            erased_before_ms: usage.erased_before_ms,
            erase_deadline_ms: self.config.erase_deadline_ms,
            erasure_overdue: usage.erased_before_ms > 0 && is_past_due,
            largest_topics: None,
            largest_topic_bytes: Vec::new(),
        }
    }

    /// As [`Broker::space`]. Before the first pass, the retained bytes are the sum of the topics' `sizes`; `None` if those are
    /// incomplete too.
    pub fn known_space(&self, sizes: Option<&[TopicSize]>) -> Option<Space> {
        if self.engine.disk_usage().is_measured {
            return Some(self.space());
        }
        let sizes = sizes.filter(|_| !self.replicas.has_deferred())?;
        Some(Space {
            retained_bytes: sizes.iter().map(|it| it.retained_bytes).sum(),
            ..self.space()
        })
    }

    /// The size of every topic on this node; `None` if the disk is too slow to measure them.
    #[boxed]
    pub async fn topic_sizes(&self) -> Option<Vec<TopicSize>> {
        let topics: Vec<Arc<Topic>> = self.controller.image().topics().cloned().collect();
        let mut replicas = Vec::new();
        for topic in &topics {
            replicas.extend(topic.partitions.iter().map(|placed| self.replicas.get(placed.group)));
        }
        let mut sizes = self.sizer.measure(replicas).await?.into_iter();
        let sum = |topic: Arc<Topic>| {
            let (mut retained_bytes, mut stored_bytes) = (0, 0);
            for size in sizes.by_ref().take(topic.partitions.len()).flatten() {
                retained_bytes += size.retained_bytes;
                stored_bytes += size.stored_bytes;
            }
            TopicSize { topic, retained_bytes, stored_bytes }
        };
        Some(topics.into_iter().map(sum).collect())
    }
}

/// The names and retained bytes of the largest topics that hold records, in descending order.
pub fn largest(mut sizes: Vec<TopicSize>) -> impl Iterator<Item = (String, u64)> {
    sizes.retain(|size| size.retained_bytes > 0);
    sizes.sort_by_key(|size| Reverse(size.retained_bytes));
    sizes.truncate(LARGEST_TOPICS);
    sizes.into_iter().map(|size| (size.topic.name.clone(), size.retained_bytes))
}

//! What happens to the groups' positions without the source: at a failover, after a promotion and after a reversal.

use std::collections::BTreeMap;

use jangbu_base::config::links::selects_group;
use jangbu_base::protocol::proto::links::PeerResponse;
use jangbu_controller::Topic;
use jangbu_coordinator::groups::copies::{Mirrors, Write};

use super::plan::Settlement;
use super::{by_name, id_of};
use crate::runner::Runner;
use crate::source::Result;

impl Runner {
    /// Settles the positions in the topics with these names, and returns the lowest of each partition.
    pub(crate) async fn settle_positions(
        &self,
        names: &[String],
        is_failover: bool,
    ) -> Result<PeerResponse> {
        let unread = self.settle(&by_name(self.named(names)), is_failover).await?;
        Ok(PeerResponse { unread, ..PeerResponse::default() })
    }

    /// Repeats what a command may have left undone.
    pub(super) async fn settle_again(&self) -> Result<()> {
        let has_removed_records = self.read(|link| link.has_removed_records) == Some(true);
        let mut topics = self.topics(&[]);
        topics.retain(|topic| has_removed_records || !topic.is_mirror());
        self.settle(&by_name(topics), false).await.map(drop)
    }

    async fn settle(&self, topics: &Mirrors, is_failover: bool) -> Result<BTreeMap<u32, i64>> {
        let coordinator = &self.node.coordinators.groups;
        let all = if topics.is_empty() { BTreeMap::new() } else { coordinator.holdings(topics) };
        let has_removed_records = self.read(|link| link.has_removed_records) == Some(true);
        let ids = all
            .values()
            .flat_map(|held| held.positions.keys())
            .filter_map(|place| id_of(topics, place));
        let ranges = self.broker().reported_ranges(&ids.collect()).await;
        let (mut unread, mut outcome) = (BTreeMap::<u32, i64>::new(), Ok(()));
        for (group, held) in &all {
            let mut writes = Vec::new();
            for (place, position) in &held.positions {
                let Some((topic, id)) = topics.get(&place.0).zip(id_of(topics, place)) else {
                    continue;
                };
                let settlement = Settlement {
                    range: ranges.get(&id).cloned(),
                    clamps: is_failover || topic.mirror.as_ref().is_some_and(|it| it.is_failover),
                    distrusts_earlier: has_removed_records
                        && topic.is_mirror()
                        && (selects_group(&self.link.spec, group) || is_refilled(topic)),
                    hands_over: !topic.is_mirror() && !held.is_share,
                };
                let write = settlement.of(position);
                let offset = if let Some(Write::Copy(offset, _)) = &write {
                    *offset
                } else {
                    position.offset
                };
                let lowest = unread.entry(id.0).or_insert(i64::MAX);
                *lowest = offset.max(0).min(*lowest);
                writes.extend(write.map(|write| (place.clone(), write)));
            }
            let written = coordinator.write_positions(group, topics, held, &writes).await;
            outcome =
                outcome.and(written.map(drop).map_err(|code| {
                    format!("cannot store the positions of group {group}: {code}")
                }));
        }
        outcome.map(|()| unread)
    }
}

/// Its offsets beyond the cut now stand for other records, for any group.
fn is_refilled(topic: &Topic) -> bool {
    topic.mirror.as_ref().is_some_and(|mirror| !mirror.prefix_topic_id.is_empty())
}

//! What happens to the groups' positions without the source: at a failover, after a promotion and after a reversal.

use std::collections::BTreeMap;

use jangbu_base::config::links::selects_group;
use jangbu_base::protocol::link_status;
use jangbu_base::protocol::proto::links::{Part, PeerResponse};
use jangbu_controller::Topic;
use jangbu_coordinator::groups::copies::{Holdings, Mirrors, Origin, Place, Write};

use super::ahead::{Ahead, Known};
use super::barrier::Ranges;
use super::plan::Settlement;
use super::{by_name, id_of, moved_back};
use crate::follow::topics::is_refilling;
use crate::runner::Runner;
use crate::source::Result;

impl Runner {
    /// Settles the positions in the topics with these names. Returns the lowest of each partition, and warnings.
    pub(crate) async fn settle_positions(
        &self,
        names: &[String],
        is_failover: bool,
    ) -> Result<PeerResponse> {
        self.recall_groups(&self.open_mirrors());
        // Every node settles its groups, and one warning is enough.
        let warns = is_failover && self.broker().controller.leads();
        let unrecorded = if warns { self.unrecorded_groups() } else { None };
        let mut response = self.settle(&by_name(self.named(names)), is_failover).await?;
        response.warnings.extend(unrecorded);
        Ok(response)
    }

    /// Repeats what a command may have left undone.
    pub(super) async fn settle_again(&self) -> Result<()> {
        let has_removed_records = self.read(|link| link.has_removed_records) == Some(true);
        let mut topics = self.topics(&[]);
        topics.retain(|topic| has_removed_records || !topic.is_mirror());
        self.settle(&by_name(topics), false).await.map(drop)
    }

    /// `is_failover` says that the mirrors among `topics` are about to be failed over.
    async fn settle(&self, topics: &Mirrors, is_failover: bool) -> Result<PeerResponse> {
        let coordinator = &self.node.coordinators.groups;
        let mut all =
            if topics.is_empty() { BTreeMap::new() } else { coordinator.holdings(topics) };
        let mut deleted =
            if is_failover { self.deleted_positions(topics, &all) } else { BTreeMap::new() };
        for (group, Known { is_share, .. }) in &deleted {
            all.entry(group.clone())
                .or_insert(Holdings { is_share: *is_share, ..Holdings::default() });
        }
        let has_removed_records = self.read(|link| link.has_removed_records) == Some(true);
        let ids = all
            .values()
            .flat_map(|held| held.positions.keys())
            .chain(deleted.values().flat_map(|known| known.fallback.keys()))
            .filter_map(|place| id_of(topics, place));
        let ranges = self.broker().reported_ranges(&ids.collect()).await;
        let (ahead, mut refills) = (self.groups_ahead(), self.topics(&[]));
        refills.retain(|topic| topic.mirror.as_deref().is_some_and(is_refilling));
        let incomplete_until_ms = refills.iter().filter_map(|it| failover_ms(it, true)).max();
        let (mut response, mut outcome) = (PeerResponse::default(), Ok(()));
        for (group, held) in &all {
            let is_selected = selects_group(&self.link.spec, group);
            if is_failover && is_selected && topics.values().any(|it| it.is_mirror()) {
                response.warnings.extend(self.undecided(group, held, &ahead));
            }
            let mut writes = restoring(deleted.remove(group).unwrap_or_default(), topics, &ranges);
            for (place, position) in &held.positions {
                let Some((topic, id)) = topics.get(&place.0).zip(id_of(topics, place)) else {
                    continue;
                };
                let failover_ms = failover_ms(topic, is_failover);
                let settlement = Settlement {
                    range: ranges.get(&id).cloned(),
                    clamps: is_failover || failover_ms.is_some(),
                    distrusts_earlier: has_removed_records && (is_selected || has_prefix(topic)),
                    distrusts_copies: failover_ms.is_some() && failover_ms <= incomplete_until_ms,
                    fallback: failover_ms
                        .and_then(|ms| Some((self.fallback(&ahead, group, topic, place)?, ms))),
                    hands_over: !topic.is_mirror() && !held.is_share,
                };
                // A job cannot write its output to a mirror, so its open transaction is expected to abort.
                let aborted = position.without_pending().filter(|_| topic.is_mirror());
                let write = settlement.of(aborted.as_ref().unwrap_or(position));
                let offset = match &write {
                    Some(Write::Copy(offset, _) | Write::Move(offset, _)) => *offset,
                    _ => position.offset,
                };
                let lowest = response.unread.entry(id.0).or_insert(i64::MAX);
                *lowest = offset.max(0).min(*lowest);
                writes.extend(write.map(|write| (place.clone(), write)));
            }
            match self.write_settled(group, topics, held, writes, is_failover).await {
                Ok(warnings) => response.warnings.extend(warnings),
                Err(reason) => {
                    outcome = Err(reason);
                    continue;
                }
            }
            // What a share group reads from now on is not a drill.
            let is_open = |it: &Topic| failover_ms(it, is_failover).is_none() && it.is_mirror();
            if let Some(known) = self.following.fallbacks.lock().get_mut(group) {
                known.fallback.retain(|(name, _), _| topics.get(name).is_none_or(|it| is_open(it)));
            }
        }
        *self.following.unsettled.lock() = outcome.clone().err();
        outcome.map(|()| response)
    }

    /// The warning for a group that has committed here, if nothing tells a drill from an application of this cluster.
    fn undecided(&self, group: &str, held: &Holdings, ahead: &Ahead) -> Option<String> {
        let has_own = held.positions.values().any(|it| matches!(it.origin, Origin::Own { .. }));
        let is_known = self.link.spec.skips_groups
            || self.following.fallbacks.lock().contains_key(group)
            || ahead.iter().any(|(name, _)| name == group)
            || self.findings_of(Part::Groups).iter().any(|it| it.name == group);
        (has_own && !is_known).then(|| format!(
            "group {group} has committed here, and keeps its positions; if that was a drill, reset it, or it skips what the drill has read"
        ))
    }

    /// Returns warnings.
    async fn write_settled(
        &self,
        group: &str,
        topics: &Mirrors,
        held: &Holdings,
        writes: Vec<(Place, Write)>,
        is_failover: bool,
    ) -> Result<Vec<String>> {
        let is_own = |place| {
            held.positions.get(place).is_some_and(|it| matches!(it.origin, Origin::Own { .. }))
        };
        let (own, others): (Vec<_>, Vec<_>) = writes.iter().partition(|(place, _)| is_own(place));
        let mut warnings = Vec::new();
        for writes in [others, own] {
            let writes: Vec<_> = writes.into_iter().cloned().collect();
            // A share group's progress has no time, so only the failover itself can tell a drill from the application.
            let written =
                self.write_back(group, topics, held, &writes, is_failover || !held.is_share);
            let failed = |code| format!("cannot store the positions of group {group}: {code}");
            warnings.extend(match written.await.map_err(failed)? {
                true => moved_back(group, held, &writes),
                false => Some(format!(
                    "group {group} has members here, so it keeps its positions; it skips any input whose output is not here"
                )),
            });
        }
        Ok(warnings)
    }
}

/// The writes that give a deleted group its safe positions again.
fn restoring(deleted: Known, topics: &Mirrors, ranges: &Ranges) -> Vec<(Place, Write)> {
    let restore = |(place, safe): (Place, i64)| {
        let range = id_of(topics, &place).and_then(|id| ranges.get(&id));
        (place, Write::Copy(range.map_or(safe, |it| safe.max(it.start)), String::new()))
    };
    deleted.fallback.into_iter().map(restore).collect()
}

/// When a topic's failover was decided: the maximum if that is `imminent`, and the minimum if it is not recorded.
fn failover_ms(topic: &Topic, imminent: bool) -> Option<i64> {
    let mirror = topic.mirror.as_ref()?;
    if !link_status::is_decided(mirror.state()) {
        return imminent.then_some(i64::MAX);
    }
    mirror.is_failover.then(|| mirror.hold.as_ref().map_or(i64::MIN, |hold| hold.since_ms))
}

/// Its offsets beyond the cut now stand for other records, for any group.
fn has_prefix(topic: &Topic) -> bool {
    topic.mirror.as_ref().is_some_and(|mirror| !mirror.prefix_topic_id.is_empty())
}

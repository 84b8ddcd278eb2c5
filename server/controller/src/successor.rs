//! The metadata of a new cluster that is restored from a backup of another. Pure, so every node computes the same.
//!
//! Invariant: terms and producer ids continue far above the point's, because clients know later ones. A client may also outlive one
//! restore of a backup and meet the next. So each new cluster gets other producer ids, and a later one gets higher terms.

use jangbu_engine::rules::succession::{LOST_PRODUCERS, RESTORED_PRODUCERS_SPREAD};
use jangbu_engine::{Gaps, PartitionId};
use prost::Message;

use super::image::{Broker, Data, TopicPartition};
use super::placement::{Candidate, place};
use super::proto;
use super::recovery::next_term;

/// A topic that is added if the source lacks it.
#[derive(Debug)]
pub struct Required {
    pub name: &'static str,
    pub configs: &'static [(&'static str, &'static str)],
    pub partitions: usize,
    pub replication_factor: usize,
}

impl Required {
    fn topic(&self, cluster_id: &str, first_group: u32) -> proto::Topic {
        let configs = self.configs.iter();
        let groups = (first_group..=u32::MAX).take(self.partitions);
        proto::Topic {
            name: self.name.to_owned(),
            id: random(cluster_id).wrapping_add(first_group.into()).to_be_bytes().to_vec(),
            partitions: groups
                .map(|group| proto::Partition { group, ..Default::default() })
                .collect(),
            configs: configs.map(|&(key, value)| (key.to_owned(), value.to_owned())).collect(),
            ..Default::default()
        }
    }
}

/// The cluster id is random, and the same on every node.
fn random(cluster_id: &str) -> u128 {
    cluster_id.bytes().fold(0, |id: u128, byte| id.wrapping_mul(131).wrapping_add(byte.into()))
}

fn producer_gap(cluster_id: &str) -> i64 {
    LOST_PRODUCERS + i64::try_from(random(cluster_id) % RESTORED_PRODUCERS_SPREAD).unwrap_or(0)
}

/// Places the topics of `source` on `brokers`, and drops what belongs to the old ones. Leaders have terms after `last_term`.
/// Replication factors are capped at the number of brokers.
///
/// # Errors
/// Why the metadata cannot be used.
pub fn plan(
    source: &Data,
    cluster_id: &str,
    brokers: &[Broker],
    started_ms: i64,
    retention_paused_until_ms: i64,
    required: &[Required],
) -> Result<Data, String> {
    let term = next_term(source, &[], started_ms)?.0;
    let mut state = proto::State::decode(&source.encode()[..]).map_err(|e| e.to_string())?;
    let candidate = |broker: &Broker| Candidate {
        id: broker.id,
        rack: broker.rack.clone(),
        usable: true,
        ..Candidate::default()
    };
    let mut candidates: Vec<_> = brokers.iter().map(candidate).collect();
    for (topic, old) in state.topics.iter_mut().zip(source.topics()) {
        let factors = old.partitions.iter().map(|old| old.heading().len().max(old.restore_to));
        place_topic(topic, factors.max().unwrap_or(1), &mut candidates, term);
        topic.retention_paused_until_ms = retention_paused_until_ms;
    }
    for required in required.iter().filter(|required| source.topic(required.name).is_none()) {
        let group = state.next_group.max(1);
        let next = u32::try_from(required.partitions).ok().and_then(|it| group.checked_add(it));
        state.next_group = next.ok_or("the partition ids are exhausted")?;
        let mut topic = required.topic(cluster_id, group);
        place_topic(&mut topic, required.replication_factor, &mut candidates, term);
        state.topics.push(topic);
    }
    state.links.values_mut().for_each(|link| link.is_paused = true);
    state.broker_configs.retain(|configs| configs.broker.is_none());
    // Never the store or the writer, which remain the original's.
    let inherited =
        source.backup.policy.as_ref().and_then(|policy| policy.window).or(source.backup.inherited);
    let backup = inherited.map(|_| proto::Backup {
        inherited,
        flags: source.backup.flags,
        ..Default::default()
    });
    let state = proto::State {
        cluster_id: cluster_id.to_owned(),
        next_producer_id: state.next_producer_id.saturating_add(producer_gap(cluster_id)),
        last_term: term,
        brokers: brokers.iter().map(Broker::to_proto).collect(),
        last_broker: 0,
        removed: Vec::new(),
        vacant: Vec::new(),
        generations: Default::default(),
        sessions: Vec::new(),
        outcomes: None,
        restores: Default::default(),
        failed_restores: Vec::new(),
        backup,
        access: source.restored_access(),
        ..state
    };
    Data::decode(&state.encode_to_vec())
}

fn place_topic(topic: &mut proto::Topic, factor: usize, candidates: &mut [Candidate], term: u64) {
    let placed = place(candidates, &[], factor, topic.partitions.len());
    for (partition, brokers) in topic.partitions.iter_mut().zip(placed) {
        let leader = brokers.first().copied().unwrap_or_default();
        for candidate in &mut *candidates {
            candidate.replicas += usize::from(brokers.contains(&candidate.id));
            candidate.leaders += usize::from(candidate.id == leader);
        }
        let mut new = TopicPartition::new(PartitionId(partition.group), brokers);
        new.gaps = Gaps::from_bounds(&partition.gaps);
        // A group that has had a leader never begins again on an empty log.
        *partition = new.to_proto(Some((leader, term)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::healing::tests::cluster;

    #[test]
    fn two_restores_of_one_point_share_no_producer_ids() {
        let (source, brokers) = (cluster(1, &[], &[]), [Broker { id: 1, ..Broker::default() }]);
        let first_id = |id| plan(&source, id, &brokers, 0, 0, &[]).unwrap().next_producer_id;
        let ids = ["JmSX-M_bSWuM3YIbdQqQHA", "CfKjscRDTX2FwBS7b6AcPg"].map(first_id);
        assert!(
            ids[0].abs_diff(ids[1]) > 1 << 32 && ids[0].min(ids[1]) >= LOST_PRODUCERS,
            "{ids:?}"
        );
    }

    #[test]
    fn a_later_restore_has_higher_terms_even_if_its_point_is_older() {
        let (older, mut newer) = (cluster(1, &[], &[]), cluster(1, &[], &[]));
        newer.last_term.0 += 5_000;
        let brokers = [Broker { id: 1, ..Broker::default() }];
        let term = |source, ms| plan(source, "id", &brokers, ms, 0, &[]).unwrap().last_term.0;
        let first = term(&newer, 1_800_000_000_000);
        assert!(first > newer.last_term.0 + 1_000_000);
        for days in [0, 58, 3650] {
            assert!(term(&older, 1_800_000_060_000 + days * 86_400_000) >= first + 60);
        }
    }
}

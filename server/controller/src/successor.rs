//! The metadata of a new cluster that is restored from a backup of another. Pure, so every node computes the same.
//!
//! Invariant: terms and producer ids continue far above the point's, because clients know later ones.

use jangbu_engine::PartitionId;
use prost::Message;

use super::image::{Broker, Data, TopicPartition};
use super::placement::{Candidate, place};
use super::proto;
use super::recovery::{PRODUCER_GAP, next_term};

/// Places the topics of `source` on `brokers`, and drops what belongs to the old ones. Leaders have terms after `last_term`.
///
/// # Errors
/// Why the metadata cannot be used.
pub fn plan(
    source: &Data,
    cluster_id: &str,
    brokers: &[Broker],
    retention_paused_until_ms: i64,
) -> Result<Data, String> {
    let term = next_term(source, &[])?.0;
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
    state.broker_configs.retain(|configs| configs.broker.is_none());
    let state = proto::State {
        cluster_id: cluster_id.to_owned(),
        next_producer_id: state.next_producer_id.saturating_add(PRODUCER_GAP),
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
        let restore_to = if brokers.len() < factor { factor } else { 0 };
        let mut new = TopicPartition::new(PartitionId(partition.group), brokers);
        new.restore_to = restore_to;
        // A group that has had a leader never begins again on an empty log.
        *partition = new.to_proto(Some((leader, term)));
    }
}

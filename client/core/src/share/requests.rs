//! Builds the partition lists of ShareFetch and ShareAcknowledge.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::share_acknowledge_request::{
    self as acknowledge, AcknowledgePartition, AcknowledgeTopic,
};
use kafka_protocol::messages::share_fetch_request::{
    self as fetch, FetchPartition, FetchTopic, ForgottenTopic,
};
use kafka_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use uuid::Uuid;

use super::Place;
use super::state::{Acks, Fetch, PartitionAcks};
use crate::client::millis;

/// The `ShareAcquireMode` in which `MaxRecords` is never exceeded (KIP-1206). Version 1 omits it.
const RECORD_LIMIT: i8 = 1;

/// A fetch in a session that has the partitions `known`.
pub(super) fn fetch(step: &Fetch, known: &BTreeSet<Place>) -> ShareFetchRequest {
    let named = step.places.iter().filter(|it| !known.contains(it) || step.acks.contains_key(it));
    let topics = by_topic(named, |place| {
        let batches =
            step.acks.get(place).into_iter().flat_map(ranges).map(|(first, last, kind)| {
                fetch::AcknowledgementBatch::default()
                    .with_first_offset(first)
                    .with_last_offset(last)
                    .with_acknowledge_types(vec![kind])
            });
        FetchPartition::default()
            .with_partition_index(place.at.partition)
            .with_acknowledgement_batches(batches.collect())
    });
    let topics =
        topics.map(|(id, all)| FetchTopic::default().with_topic_id(id).with_partitions(all));
    let forgotten = by_topic(known.difference(&step.places), |place| place.at.partition)
        .map(|(id, all)| ForgottenTopic::default().with_topic_id(id).with_partitions(all));
    let records_max = i32::try_from(step.records_max).unwrap_or(i32::MAX);
    ShareFetchRequest::default()
        .with_max_wait_ms(millis(step.wait))
        .with_min_bytes(1)
        .with_max_records(records_max)
        .with_batch_size(records_max)
        .with_share_acquire_mode(RECORD_LIMIT)
        .with_topics(topics.collect())
        .with_forgotten_topics_data(forgotten.collect())
}

pub(super) fn acknowledge(acks: &Acks) -> ShareAcknowledgeRequest {
    let topics = by_topic(acks.keys(), |place| {
        let batches = ranges(&acks[place]).into_iter().map(|(first, last, kind)| {
            acknowledge::AcknowledgementBatch::default()
                .with_first_offset(first)
                .with_last_offset(last)
                .with_acknowledge_types(vec![kind])
        });
        AcknowledgePartition::default()
            .with_partition_index(place.at.partition)
            .with_acknowledgement_batches(batches.collect())
    });
    let topics =
        topics.map(|(id, all)| AcknowledgeTopic::default().with_topic_id(id).with_partitions(all));
    ShareAcknowledgeRequest::default().with_topics(topics.collect())
}

/// Ascending ranges of one type each: first offset, last offset and type.
pub(super) fn ranges(acks: &PartitionAcks) -> Vec<(i64, i64, i8)> {
    let records = acks.records.iter().map(|(offset, kind)| (*offset, *offset, *kind as i8));
    let missing = acks.missing.iter().map(|(range, kind)| (*range.start(), *range.end(), *kind));
    let mut all: Vec<_> = records.chain(missing).collect();
    all.sort_unstable();
    all.dedup_by(|(first, last, kind), (_, previous_last, previous_kind)| {
        let continues = *first - 1 == *previous_last && kind == previous_kind;
        if continues {
            *previous_last = *last;
        }
        continues
    });
    all
}

fn by_topic<'a, T>(
    places: impl Iterator<Item = &'a Place>,
    entry: impl Fn(&Place) -> T,
) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let mut topics = BTreeMap::<Uuid, Vec<T>>::new();
    for place in places {
        topics.entry(place.topic_id).or_default().push(entry(place));
    }
    topics.into_iter()
}

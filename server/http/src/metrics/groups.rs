//! Lag and membership of the consumer groups that this node coordinates.
//!
//! Not here: computing the lag (`server/coordinator/src/groups/lag.rs`).

use std::fmt::Display;

use super::Sources;
use super::families::{Family, gauge};
use super::page::Page;
use jangbu_coordinator::groups::TopicLag;
use jangbu_diagnostics::lag::LagCause;

pub(super) static FAMILIES: &[Family] = &[
    gauge(
        "jangbu_consumer_group_lag_records",
        "Retained records from the committed offset on, or all of them in a partition without \
         one, by group and topic.",
        |from, page| each(from, page, |topic| topic.lag),
    )
    .labels(&["group", "topic"]),
    gauge(
        "jangbu_consumer_group_max_lag_records",
        "The largest lag of one partition, by group and topic.",
        |from, page| each(from, page, |topic| topic.lag_max),
    )
    .labels(&["group", "topic"]),
    gauge(
        "jangbu_consumer_group_committed_offsets",
        "Sum of the committed offsets less gaps, by group and topic; its slope is the consumption rate.",
        |from, page| each(from, page, |topic| Some(topic.committed)),
    )
    .labels(&["group", "topic"]),
    gauge(
        "jangbu_consumer_group_lag_seconds",
        "Age of the next unread record by its timestamp, the largest of all partitions, by group \
         and topic; 0 without one.",
        |from, page| each(from, page, |topic| topic.delay.lag_seconds),
    )
    .labels(&["group", "topic"]),
    gauge(
        "jangbu_consumer_group_commit_age_seconds",
        "Time since the last offset commit, by group and topic.",
        |from, page| each(from, page, |topic| topic.delay.commit_age_seconds),
    )
    .labels(&["group", "topic"]),
    gauge(
        "jangbu_consumer_group_expiring_partitions",
        "Partitions whose next unread record has used four fifths of retention.ms or \
         retention.bytes, by group and topic.",
        |from, page| each(from, page, |topic| Some(topic.delay.count(LagCause::Expiring))),
    )
    .labels(&["group", "topic"]),
    gauge(
        "jangbu_consumer_group_members",
        "Members as of the last stored group state, by group.",
        |from, page| {
            for group in &from.lag.groups {
                page.labelled(&[&group.name], group.members);
            }
        },
    )
    .labels(&["group"]),
    gauge(
        "jangbu_consumer_group_stale_partitions",
        "Partitions whose leader did not report its high watermark for this scrape; while \
         nonzero, the lag from this node may be too low.",
        |from, page| page.value(from.lag.stale_partitions as u64),
    ),
];

fn each<T: Display>(from: &Sources<'_>, page: &mut Page, value: fn(&TopicLag) -> Option<T>) {
    for group in &from.lag.groups {
        for topic in &group.topics {
            if let Some(value) = value(topic) {
                page.labelled(&[&group.name, &topic.topic], value);
            }
        }
    }
}

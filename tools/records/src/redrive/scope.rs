//! The records that wait for a redrive. A run that is given the scope of a dry run sends only what that has counted.
//!
//! Invariant: records that have failed since do not refuse a run, so a queue that keeps failing can still be redriven.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context, ensure};
use jangbu_client::{Gaps, ShareOffset, Topic, TopicPartition};
use serde::{Deserialize, Serialize};

const CHANGED: &str = "the waiting records have been redriven, deleted or replaced since the dry \
                       run, so this request was not applied";

/// The letters that wait in one partition of the dead-letter topic, with its gaps.
pub(super) type Span = (TopicPartition, Range<i64>, Gaps);
type Offsets = BTreeMap<TopicPartition, ShareOffset>;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Scope {
    /// The id of the dead-letter topic.
    target: Option<String>,
    /// By partition of that topic.
    letters: BTreeMap<i32, Range<i64>>,
    /// The number of parked records, by source partition.
    parked: BTreeMap<String, u64>,
}

impl Scope {
    pub(super) fn new(target: Option<&Topic>, spans: &[Span], offsets: &Offsets) -> Self {
        let parked = offsets.iter().filter(|(_, offset)| offset.parked > 0);
        Self {
            target: target.and_then(Topic::id),
            letters: spans.iter().map(|(place, span, _)| (place.partition, span.clone())).collect(),
            parked: parked.map(|(place, offset)| (place.to_string(), offset.parked)).collect(),
        }
    }

    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        serde_json::from_str(text).context("expected_scope is not the scope of a dry run")
    }

    pub(super) fn text(&self) -> String {
        serde_json::to_string(self).expect("a scope has only numbers and text")
    }

    /// Checks that everything in this scope still waits `now`.
    pub(super) fn check(&self, now: &Self) -> anyhow::Result<()> {
        let has_letters = |(partition, span): (&i32, &Range<i64>)| {
            now.letters.get(partition).is_some_and(|now| now.start == span.start)
        };
        let has_parked = |(place, count): (&String, &u64)| now.parked.get(place) >= Some(count);
        ensure!(self.target == now.target, CHANGED);
        ensure!(
            self.letters.iter().all(has_letters) && self.parked.iter().all(has_parked),
            CHANGED
        );
        Ok(())
    }

    /// The most parked records to return to `place`.
    pub(super) fn parked_max(&self, place: &TopicPartition, now: u64) -> u64 {
        let shown = self.parked.get(&place.to_string()).copied().unwrap_or(0);
        if shown < now { shown } else { u64::MAX }
    }

    /// Leaves out the letters that are not in this scope.
    pub(super) fn narrow(&self, spans: &mut Vec<Span>) {
        spans.retain_mut(|(place, span, _)| {
            span.end = self.letters.get(&place.partition).map_or(0, |it| it.end.min(span.end));
            !span.is_empty()
        });
    }
}

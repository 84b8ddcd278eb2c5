//! Reads the context headers of a dead letter, and recognizes duplicates.
//!
//! Invariant: only the last header of each name counts. The broker appends its own after the producer's.

use std::collections::{HashSet, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use jangbu_client::{Record, TopicPartition};

/// How many letters apart a duplicate is recognized.
pub(super) const SEEN_MAX: u16 = 50_000;
/// Bounds what is kept of a letter.
const NAME_BYTES_MAX: usize = 249;

/// The record that a letter stands for.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Source {
    pub(super) place: TopicPartition,
    pub(super) offset: i64,
    /// Kafka's letters have none.
    pub(super) topic_id: Option<String>,
    /// How often it was requeued before. A record that fails again is not a duplicate.
    pub(super) redrives: u16,
    /// A hash of the copy, so that a forged letter does not make the real one a duplicate.
    content: u64,
}

fn content_hash(record: &Record) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one((&record.key, &record.value))
}

pub(super) struct Letter {
    pub(super) source: Source,
    /// `None` if the letter has neither key nor value.
    pub(super) copy: Option<Record>,
}

impl Letter {
    /// `None` unless `record` is a dead letter of `group`.
    pub(super) fn parse(mut record: Record, group: &str) -> Option<Self> {
        // The broker omits 0, so only the very last header is known to be its own.
        let redrives = record.headers.pop_if(|last| &*last.name == "__dlq.errors.redrives");
        let redrives = redrives.and_then(|it| str::from_utf8(&it.value?).ok()?.parse().ok());
        let content = content_hash(&record);
        let mut take = |name: &str| {
            let mut names = record.headers.iter().map(|it| it.name.strip_prefix("__dlq.errors."));
            let last = names.rposition(|it| it == Some(name))?;
            String::from_utf8(record.headers.remove(last).value?.to_vec()).ok()
        };
        take("group").filter(|name| name == group)?;
        let topic = take("topic").filter(|name| (1..=NAME_BYTES_MAX).contains(&name.len()))?;
        let source = Source {
            content,
            place: TopicPartition::new(topic, take("partition")?.parse().ok()?),
            offset: take("offset")?.parse().ok().filter(|offset: &i64| *offset >= 0)?,
            topic_id: take("topic.id").filter(|id| id.len() <= NAME_BYTES_MAX),
            redrives: redrives.unwrap_or(0),
        };
        take("delivery.count");
        take("message");
        let has_copy = record.key.is_some() || record.value.is_some();
        Some(Self { source, copy: has_copy.then_some(record) })
    }
}

/// The sources of the last [`SEEN_MAX`] letters.
#[derive(Default)]
pub(super) struct Seen {
    all: HashSet<Source>,
    order: VecDeque<Source>,
}

impl Seen {
    /// As [`Self::insert`], but a letter without a copy counts as one with a copy of `original`.
    pub(super) fn insert_found(&mut self, source: &Source, original: &Record) -> bool {
        // The letters of an earlier run were inserted without their originals.
        let without_copy = Source { content: content_hash(&Record::default()), ..source.clone() };
        !self.all.contains(source)
            && !self.all.contains(&without_copy)
            && self.insert(&Source { content: content_hash(original), ..source.clone() })
    }

    /// Returns whether it is new.
    pub(super) fn insert(&mut self, source: &Source) -> bool {
        if !self.all.insert(source.clone()) {
            return false;
        }
        self.order.push_back(source.clone());
        if self.order.len() > usize::from(SEEN_MAX)
            && let Some(oldest) = self.order.pop_front()
        {
            self.all.remove(&oldest);
        }
        true
    }
}

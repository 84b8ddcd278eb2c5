//! What is forgotten, and the tombstones of it: offsets whose time is over, and groups for which nothing else is left.
//!
//! Not here: groups of the consumer protocol (`consumer/machine.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_engine::clock::History;
use uuid::Uuid;

use super::consumer::Catalog;
use super::consumer::kind::{Consumer, Kind};
use super::effects::{Effects, Then};
use super::group::{CONSUMER, Group, State};
use super::machine::Machine;
use super::offsets::Committed;
use super::records::Record;
use super::streams::Streams;
use super::table::{Stored, Table};
use super::{Limits, Now};

/// Tombstones that are stored together.
const TOGETHER_MAX: usize = 1_000;
/// The groups that hold the progress of `jangbu group redrive` and `jangbu cluster conflicts --append`. If it expired, the next run would repeat every record.
const PROGRESS_PREFIXES: [&str; 2] = ["jangbu-redrive-", "jangbu-conflict-"];

/// Decides whether the retention time of an offset is over.
pub(super) struct Retention {
    history: History,
    now_ms: i64,
    retention_ms: i64,
}

impl Retention {
    /// For an offset that has not been in use since `unused_ms`.
    pub(super) fn is_over(&self, offset: &Committed, unused_ms: i64) -> bool {
        let (from_ms, kept_ms) = match offset.expires_ms {
            Some(at) => (offset.committed_ms, at.saturating_sub(offset.committed_ms)),
            None => (unused_ms, self.retention_ms),
        };
        self.history.age_ms(from_ms, self.now_ms) >= kept_ms
    }
}

impl Machine {
    /// Forgets offsets whose time is over, offsets of topics that are no more, and groups for which nothing else is left. The
    /// catalog must know every topic for which something is committed.
    pub(crate) fn expire_offsets(
        &mut self,
        table: &Table,
        clock: (&History, Now),
        limits: &Limits,
        fx: &mut Effects,
    ) {
        let ids = self.groups.keys().chain(self.consumers.keys()).chain(self.streams.keys());
        let ids: Vec<String> = ids.chain(self.shares.keys()).cloned().collect();
        self.expire_groups(&ids, table, clock, limits, fx);
    }

    /// As [`Self::expire_offsets`], but visits only what is stored of the `deleted` topics, and the groups that have nothing else.
    pub(crate) fn forget_topics(
        &mut self,
        deleted: &BTreeSet<(Uuid, String)>,
        table: &Table,
        clock: (&History, Now),
        limits: &Limits,
        fx: &mut Effects,
    ) {
        let mut readers = BTreeMap::<&str, BTreeSet<&str>>::new();
        for topic in deleted {
            for id in table.groups_of(topic) {
                readers.entry(id).or_default().insert(topic.1.as_str());
            }
        }
        let mut emptied = Vec::new();
        for (id, names) in readers {
            let Some(stored) = table.get(id) else { continue };
            let is_gone = |topic: &str| names.contains(topic) || self.topics.id(topic).is_none();
            if stored.share.is_some() || stored.partitions().all(|(topic, _)| is_gone(topic)) {
                emptied.push(id.to_owned());
            } else {
                self.forget_offsets(id, stored, &names, fx);
            }
        }
        self.expire_groups(&emptied, table, clock, limits, fx);
    }

    /// Deletes the offsets that a group has for former topics with these names.
    fn forget_offsets(&self, id: &str, stored: &Stored, names: &BTreeSet<&str>, fx: &mut Effects) {
        let is_committing = self.groups.get(id).is_some_and(|group| group.committing > 0)
            || self.consumers.get(id).is_some_and(|group| group.committing > 0)
            || self.streams.get(id).is_some_and(|group| group.committing > 0);
        let mut records = Vec::new();
        for topic in names {
            for partition in stored.partitions_of(topic) {
                let mut values = stored.values(topic, partition);
                if values.all(|it| may_go(&self.topics, topic, it, is_committing, || false)) {
                    records.push(offset_tombstone(id, topic, partition));
                }
            }
        }
        if !records.is_empty() {
            write_all(records, Then::Nothing, fx);
        }
    }

    fn expire_groups(
        &mut self,
        ids: &[String],
        table: &Table,
        (history, now): (&History, Now),
        limits: &Limits,
        fx: &mut Effects,
    ) {
        let topics = Arc::clone(&self.topics);
        let history = now.since_load(history, self.loaded_ms);
        let retention =
            Retention { history, now_ms: now.wall_ms, retention_ms: limits.retention_ms };
        self.expire_reconciled_offsets::<Consumer>(ids, table, &retention, fx);
        self.expire_reconciled_offsets::<Streams>(ids, table, &retention, fx);
        self.remove_deleted_share_topics(ids, fx);
        for id in ids {
            let (Some(group), stored) = (self.groups.get(id), table.get(id)) else { continue };
            let expired = |topic: &str, partition: i32, offset: &Committed| {
                let has_expired = || {
                    !is_pending(stored, topic, partition)
                        && group.has_expired(topic, offset, &retention)
                };
                may_go(&topics, topic, offset, group.committing > 0, has_expired)
            };
            let mut records = tombstones(id, stored, expired);
            records.retain(|record| matches!(record, Record::Offset { .. }));
            let is_last = |stored: &Stored| stored.partitions().count() == records.len();
            if group.is_nothing() && stored.is_some_and(is_last) {
                let records = tombstones(id, stored, |_, _, _| true);
                self.forget(id);
                write_all(records, Then::Deleted { group: id.clone(), token: None }, fx);
            } else if !records.is_empty() {
                write_all(records, Then::Nothing, fx);
            } else if stored.is_none() {
                self.settle(id, table);
            }
        }
    }
}

impl Group {
    /// Whether an offset has not been of use for as long as offsets are kept: since it was committed, and not while
    /// the group may still need it.
    fn has_expired(&self, topic: &str, offset: &Committed, retention: &Retention) -> bool {
        let base = match (&self.protocol_type, self.state) {
            (None, _) if PROGRESS_PREFIXES.iter().any(|prefix| self.id.starts_with(prefix)) => {
                return false;
            }
            (None, _) => offset.committed_ms,
            (Some(_), State::Empty) if self.since_ms >= 0 => self.since_ms,
            (Some(_), State::Empty) => offset.committed_ms,
            (Some(kind), State::Stable) if kind == CONSUMER => match &self.subscribed {
                Some(topics) if !topics.contains(topic) => offset.committed_ms,
                _ => return false,
            },
            _ => return false,
        };
        retention.is_over(offset, base)
    }
}

/// Whether an open transaction has an offset for the partition. Its committed offset does not expire meanwhile, because the
/// tombstone would delete both.
pub(super) fn is_pending(stored: Option<&Stored>, topic: &str, partition: i32) -> bool {
    stored.is_some_and(|stored| stored.pending.contains(topic, partition))
}

/// Whether an offset may go: its topic is no more, or its time is over. While the group commits, only offsets of names that no
/// topic has go: a tombstone must not follow a commit that it does not know.
pub(super) fn may_go(
    topics: &Catalog,
    topic: &str,
    offset: &Committed,
    is_committing: bool,
    has_expired: impl FnOnce() -> bool,
) -> bool {
    match topics.id(topic) {
        None => !topics.restoring.contains_key(topic),
        Some(id) => !is_committing && (!offset.is_of(id) || has_expired()),
    }
}

/// Has many records stored, the last of them with what then. What is deleted is there again when any of them could not be stored.
pub(super) fn write_all(mut records: Vec<Record>, then: Then, fx: &mut Effects) {
    while records.len() > TOGETHER_MAX {
        let rest = records.split_off(TOGETHER_MAX);
        let then = match &then {
            Then::Deleted { group, .. } => Then::Deleted { group: group.clone(), token: None },
            _ => Then::Nothing,
        };
        fx.write(std::mem::replace(&mut records, rest), then);
    }
    fx.write(records, then);
}

/// The tombstones of a group's chosen offsets, and of the group, whichever protocol it followed. A tombstone deletes the
/// committed and the pending offsets of a partition, so all of them must be chosen.
pub(super) fn tombstones(
    id: &str,
    stored: Option<&Stored>,
    chosen: impl Fn(&str, i32, &Committed) -> bool,
) -> Vec<Record> {
    let Some(stored) = stored else { return Vec::new() };
    let gone = stored.partitions().filter(|&(topic, partition)| {
        stored.values(topic, partition).all(|value| chosen(topic, partition, value))
    });
    let mut records: Vec<Record> =
        gone.map(|(topic, partition)| offset_tombstone(id, topic, partition)).collect();
    if stored.group.is_some() {
        records.push(Record::group(id, None));
    }
    records.extend(remains(id, stored, None));
    records
}

fn offset_tombstone(id: &str, topic: &str, partition: i32) -> Record {
    Record::Offset { group: id.to_owned(), topic: topic.to_owned(), partition, value: None }
}

/// The tombstones of what is stored of a consumer or streams group, except of the type that is `kept`.
pub(super) fn remains(id: &str, stored: &Stored, kept: Option<&str>) -> Vec<Record> {
    fn of<P: Kind>(id: &str, stored: &Stored, kept: Option<&str>) -> impl Iterator<Item = Record> {
        let pieces = P::stored(stored).filter(|_| kept != Some(P::NAME));
        let pieces = pieces.into_iter().flat_map(|pieces| pieces.tombstones(&Default::default()));
        pieces.map(|piece| P::record(id.to_owned(), piece))
    }
    of::<Consumer>(id, stored, kept).chain(of::<Streams>(id, stored, kept)).collect()
}

/// Has what is left of an empty consumer group deleted with the first assignment of the classic group that has taken its place:
/// what was to delete it may not have been stored.
pub(super) fn clear_remains(id: &str, table: &Table, fx: &mut Effects) {
    let Some(stored) = table.get(id) else { return };
    let assigns = |write: &&mut super::effects::Write| matches!(&write.then, Then::Assign { group, .. } if group == id);
    if let Some(write) = fx.writes.iter_mut().find(assigns) {
        write.records.extend(remains(id, stored, None));
    }
}

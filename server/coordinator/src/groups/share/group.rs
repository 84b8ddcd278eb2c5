//! One share group on its coordinator, and how its changes reach the log.
//!
//! Invariant: every key whose value may differ from the log's is dirty or in a queued write. The writes of a group form one
//! chain, so a write succeeds only if those queued before it did.

use std::collections::{BTreeMap, BTreeSet};

use super::membership::Session;
use super::{Key, Piece, Stored};
use crate::groups::consumer::{Assignment, Catalog};
use crate::groups::effects::{Effects, Reply, Then};
use crate::groups::records::Record;
use crate::groups::{Now, Token};

/// A change is split into writes of this size, well below the smallest write limit.
const WRITE_BYTES: usize = 512 << 10;
/// The same for a change that must not be stored in part. It may exceed the write limit.
pub(super) const ATOMIC_BYTES: usize = 64 << 20;
/// The pause before a failed write is repeated, unless a request comes first.
const RETRY_MS: u64 = 500;

/// A share group.
#[derive(Debug, Default)]
pub struct Group {
    pub id: String,
    /// What the log holds once all changes are written.
    pub(super) data: Stored,
    pub(super) sessions: BTreeMap<String, Session>,
    /// What each member gets with its next heartbeat.
    pub(super) targets: BTreeMap<String, Assignment>,
    /// The group epoch that `targets` was computed for.
    pub(super) target_epoch: Option<i32>,
    pub(super) assigned_at: u64,
    /// The catalog against which the subscribed topics were last checked.
    pub(super) seen_layout: Option<u64>,
    /// A reset or deletion is not committed yet, so writes and their retries are not split.
    pub(super) is_atomic: bool,
    dirty: BTreeSet<Key>,
    queued_count: usize,
    retry_at: Option<u64>,
    /// Its entry in the machine's timers.
    pub(in crate::groups) looked_at: Option<u64>,
}

impl Group {
    pub(super) fn new(id: &str) -> Self {
        Self { id: id.to_owned(), ..Self::default() }
    }

    /// Continues a stored group. Every member gets a full session timeout.
    pub(in crate::groups) fn load(id: &str, stored: &Stored, topics: &Catalog, now: Now) -> Self {
        let mut group = Self { data: stored.clone(), ..Self::new(id) };
        let deadline = now.ms + topics.share_rules(id).session_timeout_ms;
        for member in stored.members.keys().chain(stored.currents.keys()) {
            group.sessions.entry(member.clone()).or_default().deadline = deadline;
        }
        for (member, current) in &stored.currents {
            group.targets.insert(member.clone(), current.assigned.clone());
        }
        group
    }

    /// Kafka's name of its state.
    pub fn state(&self) -> &'static str {
        if self.data.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// False for a deleted group, which keeps its id reserved until its tombstones are committed.
    pub(super) fn exists(&self) -> bool {
        !self.data.is_empty()
    }

    /// Whether the table holds all of its changes.
    pub(super) fn is_stored(&self) -> bool {
        self.dirty.is_empty() && self.queued_count == 0
    }

    pub(in crate::groups) fn next_deadline(&self) -> Option<u64> {
        self.sessions.values().map(|session| session.deadline).chain(self.retry_at).min()
    }

    pub(super) fn change(&mut self, piece: Piece) {
        self.dirty.insert(piece.key());
        self.data.apply(piece);
    }

    /// Deletes the records that `is_chosen` selects.
    pub(super) fn remove(&mut self, is_chosen: impl Fn(&Key) -> bool) {
        let keys: Vec<Key> = self.data.keys().filter(is_chosen).collect();
        keys.into_iter().for_each(|key| self.change(key.tombstone()));
    }

    /// Writes the dirty keys, and sends `reply` once all changes so far are committed.
    pub(super) fn flush(&mut self, reply: Option<(Token, Reply)>, fx: &mut Effects) {
        self.retry_at = None;
        let (mut pieces, mut bytes) = (Vec::new(), 0);
        let bytes_max = if self.is_atomic { ATOMIC_BYTES } else { WRITE_BYTES };
        while let Some(key) = self.dirty.pop_first() {
            let piece = self.data.piece(&key);
            let weight = self.id.len() + piece.weight();
            if bytes > 0 && bytes + weight > bytes_max {
                self.write(std::mem::take(&mut pieces), None, fx);
                bytes = 0;
            }
            bytes += weight;
            pieces.push(piece);
        }
        if reply.is_some() || !pieces.is_empty() {
            self.write(pieces, reply, fx);
        }
    }

    fn write(&mut self, pieces: Vec<Piece>, reply: Option<(Token, Reply)>, fx: &mut Effects) {
        self.queued_count += 1;
        let keys = pieces.iter().map(Piece::key).collect();
        let then = Then::Share { group: self.id.clone(), keys, reply: reply.map(Box::new) };
        let record = |piece| Record::Share { group: self.id.clone(), piece };
        fx.write(pieces.into_iter().map(record).collect(), then);
    }

    /// Records the end of a write of `keys`.
    pub(super) fn written(&mut self, keys: Vec<Key>, is_committed: bool, now: Now) {
        self.queued_count -= 1;
        if !is_committed {
            self.dirty.extend(keys);
            self.retry_at = Some(now.ms + RETRY_MS);
        }
        self.is_atomic &= !self.is_stored();
    }
}

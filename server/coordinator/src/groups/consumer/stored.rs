//! What the records of one consumer or streams group come to.
//!
//! Not here: reading them (`records.rs`), the table of all groups (`table.rs` beside the classic groups).

use std::collections::{BTreeMap, BTreeSet};

use super::Assignment;
use super::kind::{Consumer, Kind};
use super::member::Current;
use super::records::{EpochValue, Piece, TargetValue};

/// The newest record of each key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored<P: Kind = Consumer> {
    pub(super) epoch: Option<EpochValue>,
    pub(super) topics: bool,
    pub(super) members: BTreeMap<String, P::Says>,
    pub(super) target_epoch: Option<TargetValue>,
    pub(super) targets: BTreeMap<String, Assignment<P::Key>>,
    pub(super) currents: BTreeMap<String, Current<P::Key>>,
    pub(super) sources: BTreeMap<String, P::Source>,
}

impl<P: Kind> Default for Stored<P> {
    fn default() -> Self {
        Self {
            epoch: None,
            topics: false,
            members: BTreeMap::new(),
            target_epoch: None,
            targets: BTreeMap::new(),
            currents: BTreeMap::new(),
            sources: BTreeMap::new(),
        }
    }
}

pub(in crate::groups) fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => {
            map.insert(key, value);
        }
        None => {
            map.remove(&key);
        }
    }
}

impl<P: Kind> Stored<P> {
    pub(in crate::groups) fn member_count(&self) -> usize {
        self.members.len()
    }

    fn apply(&mut self, piece: Piece<P>) {
        match piece {
            Piece::Epoch(value) => self.epoch = value,
            Piece::Topics(there) => self.topics = there,
            Piece::Member(id, value) => set(&mut self.members, id, value),
            Piece::TargetEpoch(value) => self.target_epoch = value,
            Piece::Target(id, value) => set(&mut self.targets, id, value),
            Piece::Current(id, value) => set(&mut self.currents, id, value),
            Piece::Source(name, value) => set(&mut self.sources, name, value),
        }
    }

    /// Applies a record to a table's entry, which is `None` while nothing is stored.
    pub(in crate::groups) fn apply_to(entry: &mut Option<Box<Self>>, piece: Piece<P>) {
        entry.get_or_insert_default().apply(piece);
        entry.take_if(|stored| **stored == Self::default());
    }

    /// Whether there is a group, and not just some of its remains.
    pub(in crate::groups) fn is_group(&self) -> bool {
        self.epoch.is_some()
    }

    /// The tombstones of everything that is stored and not among `kept`.
    pub(in crate::groups) fn tombstones(&self, kept: &Self) -> Vec<Piece<P>> {
        let gone = |stored: BTreeSet<&String>, kept: BTreeSet<&String>| {
            stored.difference(&kept).map(|id| (*id).clone()).collect::<Vec<String>>()
        };
        let mut all = Vec::new();
        let keys = gone(self.currents.keys().collect(), kept.currents.keys().collect());
        all.extend(keys.into_iter().map(|id| Piece::Current(id, None)));
        let keys = gone(self.targets.keys().collect(), kept.targets.keys().collect());
        all.extend(keys.into_iter().map(|id| Piece::Target(id, None)));
        if self.target_epoch.is_some() && kept.target_epoch.is_none() {
            all.push(Piece::TargetEpoch(None));
        }
        let keys = gone(self.members.keys().collect(), kept.members.keys().collect());
        all.extend(keys.into_iter().map(|id| Piece::Member(id, None)));
        let keys = gone(self.sources.keys().collect(), kept.sources.keys().collect());
        all.extend(keys.into_iter().map(|name| Piece::Source(name, None)));
        if self.topics {
            all.push(Piece::Topics(false));
        }
        if self.epoch.is_some() && kept.epoch.is_none() {
            all.push(Piece::Epoch(None));
        }
        all
    }

    /// The tombstones that leave an empty group.
    pub(in crate::groups) fn emptying(&self) -> Vec<Piece<P>> {
        self.tombstones(&Self {
            epoch: self.epoch,
            target_epoch: self.target_epoch,
            sources: if P::KEEPS_SOURCES { self.sources.clone() } else { BTreeMap::new() },
            ..Self::default()
        })
    }

    /// All of it as records. The last one makes it a group: before that it is remains of one.
    pub(super) fn pieces(&self) -> Vec<Piece<P>> {
        let mut all = Vec::new();
        let members = self.members.iter();
        all.extend(members.map(|(id, value)| Piece::Member(id.clone(), Some(value.clone()))));
        let sources = self.sources.iter();
        all.extend(sources.map(|(name, value)| Piece::Source(name.clone(), Some(value.clone()))));
        let targets = self.targets.iter();
        all.extend(targets.map(|(id, value)| Piece::Target(id.clone(), Some(value.clone()))));
        all.push(Piece::TargetEpoch(self.target_epoch));
        let currents = self.currents.iter();
        all.extend(currents.map(|(id, value)| Piece::Current(id.clone(), Some(value.clone()))));
        all.push(Piece::Epoch(self.epoch));
        all
    }
}

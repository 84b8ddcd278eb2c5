//! An index of the versions that may equal a submitted schema, so that a registration need not compare all of a subject's.
//!
//! Invariant: a version that `submission.rs` takes for equal has the submission's contract fingerprint, and one of its shapes.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use uuid::Uuid;

use super::contract::Contract;
use super::model::{Reference, Stored};

/// What is known of a schema without parsing it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
    Digest(Uuid),
    /// Of an Avro schema and its references.
    Outline(u64),
    /// An Avro schema with references, which one without may equal.
    Resolvable,
    /// The spelling of a contract with rules, on which the digest depends. Avro needs none, because it has an outline.
    Spelling(u64),
}

impl Shape {
    pub(super) fn outline(outline: u64, references: &[Reference]) -> Self {
        let mut all: Vec<_> =
            references.iter().map(|to| (&to.name, &to.subject, to.version)).collect();
        all.sort_unstable();
        Self::Outline(hash((outline, all)))
    }
}

/// A hash of the subject and the contract's fingerprint, a shape, the version's number and its id.
type Key = (u64, Shape, i32, i32);

#[derive(Debug, Default)]
pub(super) struct Similar {
    /// The contract fingerprint and the shapes of each id.
    schemas: HashMap<i32, (u64, Vec<Shape>)>,
    /// Digest, contract fingerprint and id.
    ids: BTreeSet<(Uuid, u64, i32)>,
    versions: BTreeSet<Key>,
}

impl Similar {
    /// Its versions must be added afterwards.
    pub(super) fn add_schema(&mut self, id: i32, stored: &Stored, outline: Option<u64>) {
        let contract = Contract::new(stored.contract());
        let mut shapes = vec![Shape::Digest(stored.digest)];
        match outline {
            Some(outline) => shapes.push(Shape::outline(outline, &stored.references)),
            None if contract.has_rules() => shapes.push(Shape::Spelling(hash(stored.contract()))),
            None => {}
        }
        shapes.extend(stored.is_resolvable().then_some(Shape::Resolvable));
        let fingerprint = contract.fingerprint();
        self.ids.insert((stored.digest, fingerprint, id));
        self.schemas.insert(id, (fingerprint, shapes));
    }

    /// Its versions must be removed first.
    pub(super) fn remove_schema(&mut self, id: i32, stored: &Stored) {
        if let Some((fingerprint, _)) = self.schemas.remove(&id) {
            self.ids.remove(&(stored.digest, fingerprint, id));
        }
    }

    /// Adds or removes a version, if its schema is known.
    pub(super) fn set_version(&mut self, subject: &str, number: i32, id: i32, exists: bool) {
        let Some((fingerprint, shapes)) = self.schemas.get(&id) else { return };
        let scope = hash((subject, *fingerprint));
        for shape in shapes {
            let key = (scope, *shape, number, id);
            if exists {
                self.versions.insert(key);
            } else {
                self.versions.remove(&key);
            }
        }
    }

    /// The ids with a digest and a contract fingerprint.
    pub(super) fn ids(&self, digest: Uuid, fingerprint: u64) -> Vec<i32> {
        let range = (digest, fingerprint, i32::MIN)..=(digest, fingerprint, i32::MAX);
        self.ids.range(range).map(|(.., id)| *id).collect()
    }

    /// The ids with the digest and the contract fingerprint of `stored`, which is the schema `id`.
    pub(super) fn ids_like(&self, id: i32, stored: &Stored) -> Vec<i32> {
        let known = self.schemas.get(&id);
        known.map_or_else(Vec::new, |(fingerprint, _)| self.ids(stored.digest, *fingerprint))
    }

    /// The numbers of a subject's versions with a contract fingerprint and a shape.
    pub(super) fn numbers(&self, subject: &str, fingerprint: u64, shape: Shape) -> Vec<i32> {
        let scope = hash((subject, fingerprint));
        let range = (scope, shape, i32::MIN, i32::MIN)..=(scope, shape, i32::MAX, i32::MAX);
        self.versions.range(range).map(|(_, _, number, _)| *number).collect()
    }

    /// One id for each [`Shape::Spelling`] of a contract in a subject.
    pub(super) fn spellings(&self, subject: &str, fingerprint: u64) -> Vec<i32> {
        let scope = hash((subject, fingerprint));
        let (mut ids, mut next) = (Vec::new(), Some(0));
        while let Some(from) = next
            && let Some(&(found, Shape::Spelling(spelling), _, id)) =
                self.versions.range((scope, Shape::Spelling(from), i32::MIN, i32::MIN)..).next()
            && found == scope
        {
            ids.push(id);
            next = spelling.checked_add(1);
        }
        ids
    }
}

/// Not to be stored: it may differ between builds.
pub(super) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

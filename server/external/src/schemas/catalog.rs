//! What a link's round or a comparison knows of a registry, and whether a schema means the same in two registries.
//!
//! A *holding subject* keeps ids resolvable that have no place in their own subject. Its versions are soft-deleted, and
//! numbered by their ids, so all nodes and clusters choose the same place.
//!
//! Not here: how the registry replaces a version (`server/coordinator/src/schemas/copies.rs`).

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};

use jangbu_client_core::schema::{Definition, Reference, SubjectVersion};
use jangbu_schemas::Schema;
use jangbu_schemas::contract::is_same_contract;
use jangbu_schemas::subject::HOLDING_SUFFIX;

use super::{Subject, check_name, imports, kind};

pub fn is_holding(subject: &str) -> bool {
    subject.ends_with(HOLDING_SUFFIX)
}

pub fn refers_to_holding(definition: &Definition) -> bool {
    definition.references.iter().any(|to| is_holding(&to.subject))
}

/// The subject and version that hold the schema of `stored`. Subjects with invalid or very long names share one.
pub fn holding_place(stored: &SubjectVersion) -> (String, i32) {
    if is_holding(&stored.subject) {
        return (stored.subject.clone(), stored.version);
    }
    let name = format!("{}{HOLDING_SUFFIX}", stored.subject);
    let name = if check_name(&name).is_ok() { name } else { HOLDING_SUFFIX.to_owned() };
    (name, if stored.id > 0 { stored.id } else { i32::MAX })
}

#[derive(Debug, Clone, Copy)]
pub struct Version {
    pub id: i32,
    pub deleted: bool,
}

/// The versions and schemas of the subjects that could be read.
#[derive(Debug, Default)]
pub struct Catalog {
    versions: BTreeMap<String, BTreeMap<i32, Version>>,
    /// Each id with the first version that has it.
    schemas: BTreeMap<i32, SubjectVersion>,
}

impl Catalog {
    pub fn new<'a>(subjects: impl IntoIterator<Item = &'a Subject>) -> Self {
        let mut catalog = Self::default();
        for entry in subjects.into_iter().flat_map(|subject| &subject.versions) {
            catalog.insert(&entry.stored, entry.deleted);
        }
        catalog
    }

    pub fn insert(&mut self, stored: &SubjectVersion, deleted: bool) {
        let versions = self.versions.entry(stored.subject.clone()).or_default();
        versions.insert(stored.version, Version { id: stored.id, deleted });
        self.schemas.entry(stored.id).or_insert_with(|| stored.clone());
    }

    /// Records an import, and what the registry does to references with it.
    pub fn import(&mut self, stored: &SubjectVersion, deleted: bool) {
        let replaced = self.version(&stored.subject, stored.version);
        let holder = replaced.filter(|old| old.id != stored.id).and_then(|old| self.holder(old.id));
        if let Some(holder) = holder {
            let all = self.schemas.values_mut().flat_map(|it| &mut it.definition.references);
            for to in all.filter(|to| to.subject == stored.subject && to.version == stored.version)
            {
                (to.subject, to.version) = holder.clone();
            }
        }
        self.schemas.insert(stored.id, stored.clone());
        self.insert(stored, deleted);
    }

    pub fn version(&self, subject: &str, number: i32) -> Option<Version> {
        self.versions.get(subject)?.get(&number).copied()
    }

    pub fn has(&self, subject: &str, id: i32) -> bool {
        self.versions.get(subject).is_some_and(|all| all.values().any(|it| it.id == id))
    }

    pub fn schema(&self, id: i32) -> Option<&SubjectVersion> {
        self.schemas.get(&id)
    }

    pub fn highest_id(&self) -> Option<i32> {
        self.schemas.keys().next_back().copied()
    }

    pub fn resolve(&self, to: &Reference) -> Option<&SubjectVersion> {
        self.schema(self.version(&to.subject, to.version)?.id)
    }

    /// The first version of a holding subject that has `id`.
    pub fn holder(&self, id: i32) -> Option<(String, i32)> {
        self.versions.iter().filter(|(name, _)| is_holding(name)).find_map(|(name, all)| {
            all.iter().find(|(_, it)| it.id == id).map(|(number, _)| (name.clone(), *number))
        })
    }
}

/// Compares schemas by what they decode: references count by their targets, under whatever subjects those are.
#[derive(Debug, Default)]
pub struct Meanings(RefCell<HashMap<[i32; 2], bool>>);

impl Meanings {
    /// Each pair has the source's first.
    pub fn are_same(&self, catalogs: [&Catalog; 2], pair: [&Definition; 2]) -> bool {
        let [ours, theirs] = pair;
        let has_counterpart = |to: &Reference| {
            let mut named = theirs.references.iter().filter(|other| other.name == to.name);
            named.any(|other| self.have_same_target(catalogs, [to, other]))
        };
        ours.schema_type == theirs.schema_type
            && is_same_contract(pair.map(|it| [&it.metadata, &it.rule_set]))
            && ours.references.len() == theirs.references.len()
            && ours.references.iter().all(has_counterpart)
            && (ours.schema == theirs.schema || parse_alike(catalogs[1], pair))
    }

    pub fn have_same_target(&self, catalogs: [&Catalog; 2], pair: [&Reference; 2]) -> bool {
        match [catalogs[0].resolve(pair[0]), catalogs[1].resolve(pair[1])] {
            [Some(ours), Some(theirs)] => self.are_same_ids(catalogs, [ours, theirs]),
            // A subject that cannot be read is reported itself.
            _ => pair[0] == pair[1] || pair.iter().any(|to| is_holding(&to.subject)),
        }
    }

    pub fn are_same_ids(&self, catalogs: [&Catalog; 2], pair: [&SubjectVersion; 2]) -> bool {
        let ids = pair.map(|it| it.id);
        if let Some(known) = self.0.borrow().get(&ids) {
            return *known;
        }
        // Ends a cycle of references.
        self.0.borrow_mut().insert(ids, false);
        let is_same = self.are_same(catalogs, pair.map(|it| &it.definition));
        self.0.borrow_mut().insert(ids, is_same);
        is_same
    }
}

/// Registries store one schema in different spellings. The second of `pair` is the target's.
fn parse_alike(target: &Catalog, pair: [&Definition; 2]) -> bool {
    let imports = imports(pair[1], |link| {
        Some(&target.schema(target.version(link.subject, link.version)?.id)?.definition)
    });
    let Ok(imports) = imports else { return false };
    let [ours, theirs] = pair.map(|of| {
        Schema::parse(kind(of.schema_type), &of.schema, &imports).ok().map(|it| it.identity())
    });
    ours.is_some() && ours == theirs
}

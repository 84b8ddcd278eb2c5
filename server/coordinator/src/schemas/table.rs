//! The registry's state: what its committed records add up to.
//!
//! Applying a record parses no schema and depends on no other record, so a compacted log gives the same table.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use uuid::Uuid;

use super::error::{Code, Error};
use super::model::{Config, Level, Mode, Stored, Version};
use super::records::Record;
use super::request::{Selector, Visibility};
use super::similar::{Shape, Similar};

/// The subject under which global settings are stored.
pub(super) const GLOBAL: &str = "";
/// What an entry is assumed to take besides its text.
const ENTRY_BYTES: usize = 512;
const RESTORE_ID_GAP: i32 = 100_000;

/// Schemas, subjects and settings, with their indexes.
#[derive(Debug, Default)]
pub struct Table {
    schemas: HashMap<i32, Arc<Stored>>,
    subjects: BTreeMap<String, BTreeMap<i32, Version>>,
    configs: HashMap<String, Config>,
    /// A subject, and an alias of it.
    aliases: BTreeSet<(String, String)>,
    modes: HashMap<String, Mode>,
    last_id: i32,
    by_guid: BTreeSet<(Uuid, i32)>,
    by_outline: BTreeSet<(Option<u64>, i32)>,
    similar: Similar,
    /// Id, subject and version.
    uses: BTreeSet<(i32, String, i32)>,
    /// Subject, version, and the id of a schema that refers to it.
    referrers: BTreeSet<(String, i32, i32)>,
    bytes: usize,
}

impl Table {
    pub(super) fn apply(&mut self, record: Record) {
        match record {
            Record::Schema(id, stored) => self.set_schema(id, stored),
            Record::Version(subject, number, version) => self.set_version(subject, number, version),
            Record::Config(subject, config) => self.set_config(subject, config),
            Record::Mode(subject, mode) => set(&mut self.modes, &mut self.bytes, subject, mode),
            Record::LastId(id) => self.last_id = self.last_id.max(id),
        }
    }

    fn set_config(&mut self, subject: String, config: Option<Config>) {
        if let Some(old) = self.configs.get(&subject) {
            self.bytes -= old.bytes();
            if let Some(target) = &old.alias {
                self.aliases.remove(&(target.clone(), subject.clone()));
            }
        }
        if let Some(new) = &config {
            self.bytes += new.bytes();
            self.aliases.extend(new.alias.clone().map(|target| (target, subject.clone())));
        }
        set(&mut self.configs, &mut self.bytes, subject, config);
    }

    fn set_schema(&mut self, id: i32, stored: Option<Arc<Stored>>) {
        self.last_id = self.last_id.max(id);
        if let Some(old) = self.schemas.remove(&id) {
            self.bytes -= old.bytes() + ENTRY_BYTES;
            self.by_guid.remove(&(old.guid, id));
            self.by_outline.remove(&(old.outline(), id));
            self.index_versions(id, false);
            self.similar.remove_schema(id, &old);
            for reference in &old.references {
                self.referrers.remove(&(reference.subject.clone(), reference.version, id));
            }
        }
        let Some(new) = stored else { return };
        self.bytes += new.bytes() + ENTRY_BYTES;
        self.by_guid.insert((new.guid, id));
        let outline = new.outline();
        self.by_outline.insert((outline, id));
        self.similar.add_schema(id, &new, outline);
        self.index_versions(id, true);
        self.referrers.extend(new.references.iter().map(|r| (r.subject.clone(), r.version, id)));
        self.schemas.insert(id, new);
    }

    /// In a compacted log, a schema may follow its versions.
    fn index_versions(&mut self, id: i32, exists: bool) {
        let from = self.uses.range((id, String::new(), i32::MIN)..);
        for (_, subject, number) in from.take_while(|(used, ..)| *used == id) {
            self.similar.set_version(subject, *number, id, exists);
        }
    }

    fn set_version(&mut self, subject: String, number: i32, version: Option<Version>) {
        let bytes = 2 * subject.len() + ENTRY_BYTES;
        let versions = self.subjects.entry(subject.clone()).or_default();
        if let Some(old) = versions.remove(&number) {
            self.bytes -= bytes;
            self.similar.set_version(&subject, number, old.id, false);
            self.uses.remove(&(old.id, subject.clone(), number));
        }
        if let Some(new) = version {
            versions.insert(number, new);
            self.bytes += bytes;
            self.similar.set_version(&subject, number, new.id, true);
            self.uses.insert((new.id, subject, number));
        } else if versions.is_empty() {
            self.subjects.remove(&subject);
        }
    }

    /// An estimate of its memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Skips the ids that clients may have been given since a restore point.
    pub(crate) fn after_restore(&self) -> Record {
        Record::LastId(self.last_id + RESTORE_ID_GAP.min((i32::MAX - self.last_id) / 2))
    }

    pub(super) fn last_id(&self) -> i32 {
        self.last_id
    }

    pub(super) fn schema(&self, id: i32) -> Result<&Arc<Stored>, Error> {
        let missing = || Code::SchemaNotFound.error(format!("Schema {id} not found"));
        self.schemas.get(&id).ok_or_else(missing)
    }

    /// Newest first.
    pub(super) fn ids_by_outline(&self, outline: u64) -> impl Iterator<Item = i32> {
        self.by_outline
            .range((Some(outline), i32::MIN)..=(Some(outline), i32::MAX))
            .rev()
            .map(|(_, id)| *id)
    }

    pub(super) fn has_outline(&self, id: i32, outline: Option<u64>) -> bool {
        self.by_outline.contains(&(outline, id))
    }

    pub(super) fn ids_by_guid(&self, guid: Uuid) -> impl Iterator<Item = i32> {
        self.by_guid.range((guid, i32::MIN)..=(guid, i32::MAX)).map(|(_, id)| *id)
    }

    /// The subjects that begin with `prefix`, soft-deleted ones included, in order.
    pub(super) fn subjects(&self, prefix: &str) -> impl Iterator<Item = &str> {
        let from = self.subjects.range(prefix.to_owned()..).map(|(name, _)| name.as_str());
        from.take_while(move |name| name.starts_with(prefix))
    }

    /// The subjects that have a config or a mode, and no version, in no order.
    pub(super) fn only_configured(&self) -> impl Iterator<Item = &str> {
        let modes = self.modes.keys().filter(|name| !self.configs.contains_key(*name));
        let names = self.configs.keys().chain(modes).map(String::as_str);
        names.filter(|name| *name != GLOBAL && !self.subjects.contains_key(*name))
    }

    /// The versions of a subject, oldest first.
    pub(super) fn versions(
        &self,
        subject: &str,
        visibility: Visibility,
    ) -> impl DoubleEndedIterator<Item = (i32, Version)> + use<'_> {
        let all = self.subjects.get(subject).into_iter().flatten();
        all.map(|(number, version)| (*number, *version))
            .filter(move |(_, version)| visibility.shows(version.deleted))
    }

    pub(super) fn similar(&self) -> &Similar {
        &self.similar
    }

    /// The versions of a subject that have one of these contract fingerprints and one of these shapes, oldest first.
    pub(super) fn similar_versions(
        &self,
        subject: &str,
        fingerprints: &[u64],
        shapes: &[Shape],
        visibility: Visibility,
    ) -> BTreeMap<i32, Version> {
        let Some(all) = self.subjects.get(subject) else { return BTreeMap::new() };
        (fingerprints.iter())
            .flat_map(|fingerprint| shapes.iter().map(move |shape| (*fingerprint, *shape)))
            .flat_map(|(fingerprint, shape)| self.similar.numbers(subject, fingerprint, shape))
            .filter_map(|number| Some((number, *all.get(&number)?)))
            .filter(|(_, version)| visibility.shows(version.deleted))
            .collect()
    }

    pub(super) fn has_subject(&self, subject: &str, visibility: Visibility) -> bool {
        self.versions(subject, visibility).next_back().is_some()
    }

    /// One version of a subject, with its number.
    pub(super) fn version(
        &self,
        subject: &str,
        selector: Selector,
        visibility: Visibility,
    ) -> Result<(i32, Version), Error> {
        let latest = self.versions(subject, visibility).next_back();
        let latest = latest.ok_or_else(|| Error::no_subject(subject))?;
        let Selector::Number(number) = selector else { return Ok(latest) };
        let found = self.subjects.get(subject).and_then(|versions| versions.get(&number));
        let found = found.filter(|version| visibility.shows(version.deleted));
        let missing = || Code::VersionNotFound.error(format!("Version {number} not found."));
        Ok((number, *found.ok_or_else(missing)?))
    }

    /// The subject versions that have schema `id`.
    pub(super) fn uses(
        &self,
        id: i32,
        visibility: Visibility,
    ) -> impl Iterator<Item = (&str, i32)> {
        let from = self.uses.range((id, String::new(), i32::MIN)..);
        from.take_while(move |(used, ..)| *used == id)
            .map(|(_, subject, number)| (subject.as_str(), *number))
            .filter(move |(subject, number)| {
                let version = self.subjects.get(*subject).and_then(|all| all.get(number));
                version.is_some_and(|version| visibility.shows(version.deleted))
            })
    }

    /// The ids of the schemas that refer to a subject version.
    pub(super) fn referrers(&self, subject: &str, number: i32) -> impl Iterator<Item = i32> {
        let bound = |id| (subject.to_owned(), number, id);
        self.referrers.range(bound(i32::MIN)..=bound(i32::MAX)).map(|(.., id)| *id)
    }

    pub(super) fn own_config(&self, subject: &str) -> Option<&Config> {
        self.configs.get(subject)
    }

    /// The subject that `subject` is an alias of.
    pub(super) fn target(&self, subject: &str) -> Option<&str> {
        self.own_config(subject)?.alias.as_deref()
    }

    pub(super) fn aliases<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = &'a str> {
        let from = self.aliases.range((subject.to_owned(), String::new())..);
        from.take_while(move |(target, _)| target == subject).map(|(_, alias)| alias.as_str())
    }

    /// The settings in effect for a subject.
    pub(super) fn config(&self, subject: &str) -> Config {
        let [own, global] =
            [subject, GLOBAL].map(|name| self.own_config(name).cloned().unwrap_or_default());
        own.or(global).or(Config { level: Some(Level::default()), ..Config::default() })
    }

    pub(super) fn own_mode(&self, subject: &str) -> Option<Mode> {
        self.modes.get(subject).copied()
    }

    /// The mode in effect for a subject.
    pub(super) fn mode(&self, subject: &str) -> Mode {
        match self.own_mode(GLOBAL).unwrap_or_default() {
            Mode::ReadOnlyOverride => Mode::ReadOnlyOverride,
            global => self.own_mode(subject).unwrap_or(global),
        }
    }

    /// Fails if the mode of `subject` forbids changes.
    pub(super) fn check_writable(&self, subject: &str) -> Result<(), Error> {
        match self.mode(subject) {
            Mode::ReadWrite | Mode::Import => Ok(()),
            _ if subject == GLOBAL => {
                Err(Code::NotPermitted.error("The registry is in read-only mode"))
            }
            _ => Err(Code::NotPermitted.error(format!("Subject {subject} is in read-only mode"))),
        }
    }
}

fn set<T>(map: &mut HashMap<String, T>, total: &mut usize, subject: String, value: Option<T>) {
    let bytes = subject.len() + ENTRY_BYTES;
    if map.remove(&subject).is_some() {
        *total -= bytes;
    }
    if let Some(value) = value {
        *total += bytes;
        map.insert(subject, value);
    }
}

#[cfg(test)]
mod tests {
    use jangbu_schemas::{InlineAvro, SchemaType};
    use serde_json::value::RawValue;

    use super::*;
    use crate::schemas::contract::Contract;
    use crate::schemas::model::Reference;

    fn text(id: i32) -> String {
        format!(r#"{{"type":"record","name":"R","doc":"{id}","fields":[]}}"#)
    }

    fn digest(id: i32) -> Uuid {
        Uuid::from_u128(id.unsigned_abs().into())
    }

    fn rules(id: i32) -> String {
        format!(r#"{{"domainRules":[{{"name":"r","expr":"{id}"}}]}}"#)
    }

    fn fingerprint(id: i32) -> u64 {
        Contract::new([None, Some(rules(id).as_str())]).fingerprint()
    }

    fn references(version: i32) -> Vec<Reference> {
        vec![Reference { name: "D".to_owned(), subject: "d".to_owned(), version }]
    }

    /// 100 versions, of which the ninth is deleted. `parts` chooses the text, rules and references of each.
    fn table(schema_type: SchemaType, parts: fn(i32) -> [i32; 3]) -> Table {
        let mut table = Table::default();
        for id in 1..=100 {
            let [own, rule, reference] = parts(id);
            let stored = Stored {
                schema_type,
                digest: digest(id),
                guid: digest(id),
                references: references(reference),
                metadata: None,
                rule_set: Some(RawValue::from_string(rules(rule)).unwrap()),
                text: text(own).into(),
            };
            let version = Version { id, deleted: id == 9 };
            let mut records = [
                Record::Schema(id, Some(Arc::new(stored))),
                Record::Version("s".to_owned(), id, Some(version)),
            ];
            records.rotate_left(usize::from(id % 2 == 0));
            records.into_iter().for_each(|record| table.apply(record));
        }
        table
    }

    #[test]
    fn a_schema_is_compared_only_with_similar_versions_of_its_subject() {
        let series: [fn(i32) -> [i32; 3]; 3] = [|id| [id, 1, 1], |id| [1, id, 1], |id| [1, 1, id]];
        for parts in series {
            let mut table = table(SchemaType::Avro, parts);
            table.apply(Record::Version("s".to_owned(), 10, None));
            let similar = |id: i32| -> Vec<i32> {
                let [own, rule, reference] = parts(id);
                let shape = Shape::outline(InlineAvro::outline(&text(own)), &references(reference));
                let found =
                    table.similar_versions("s", &[fingerprint(rule)], &[shape], Visibility::Live);
                found.into_keys().collect()
            };
            assert_eq!([7, 8].map(similar), [[7], [8]]);
            assert!([9, 10, 101].map(similar).iter().all(Vec::is_empty));
        }
    }

    #[test]
    fn versions_with_the_same_rules_take_one_digest_to_search() {
        let table = table(SchemaType::Json, |id| [id, id % 2, 1]);
        assert_eq!(table.similar().spellings("s", fingerprint(1)), [1]);
        assert!(table.similar().spellings("other", fingerprint(1)).is_empty());
    }
}

//! Requests that carry a schema: registration, look-up and compatibility tests.
//!
//! These functions parse, so they run on a blocking thread and take the shard's lock only for short reads.

use std::sync::Arc;

use jangbu_schemas::Schema;
use jangbu_schemas::limits::{INCOMPATIBILITIES_MAX, SCHEMA_BYTES_MAX};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::changes::Plan;
use super::error::{Code, Error};
use super::machine::Store;
use super::model::{Mode, Policy, Reference, Stored, Version};
use super::queries::{Found, Place};
use super::records::{Record, json};
use super::request::{Candidate, Form, Selector, Visibility};
use super::source::{Imports, Source, pin};
use super::table::Table;

/// A valid candidate.
struct Parsed {
    schema: Schema,
    references: Vec<Reference>,
    digest: Uuid,
}

impl Parsed {
    /// Parses `candidate`, whose references must name versions of this visibility.
    fn new(store: &Store, candidate: &Candidate, visibility: Visibility) -> Result<Self, Error> {
        let (references, imports) = store.read(|table| {
            let references = pin(table, &candidate.references, visibility)?;
            let imports = Imports::collect(table, candidate.kind, &references)?;
            Ok((references, imports))
        })?;
        let schema = imports.parse(candidate.kind, &candidate.text)?;
        if schema.text().len() > SCHEMA_BYTES_MAX {
            let text = format!("Invalid schema: its text exceeds {SCHEMA_BYTES_MAX} bytes");
            return Err(Code::InvalidSchema.error(text));
        }
        Ok(Self { digest: digest(&schema, &references, candidate), schema, references })
    }

    /// The newest version of `subject` that has this schema.
    fn find(&self, table: &Table, subject: &str, visibility: Visibility) -> Option<(i32, Version)> {
        let ids: Vec<i32> = table.ids_by_digest(self.digest).collect();
        table.versions(subject, visibility).rfind(|(_, version)| ids.contains(&version.id))
    }
}

/// Rules change what clients write, so a schema with rules differs from the same one without.
fn digest(schema: &Schema, references: &[Reference], candidate: &Candidate) -> Uuid {
    let mut references: Vec<_> = references.iter().collect();
    references.sort();
    let [rule_set, metadata] = [&candidate.rule_set, &candidate.metadata]
        .map(|text| text.as_deref().and_then(|text| serde_json::from_str::<Value>(text).ok()));
    let mut lists = rule_set.iter().filter_map(Value::as_object).flat_map(|o| o.values());
    let has_rules = lists.any(|list| list.as_array().is_some_and(|rules| !rules.is_empty()));
    let mut contract = json!(has_rules.then_some((&rule_set, &metadata)));
    contract.sort_all_objects();
    let head = json(&(schema.kind(), references, contract));
    let hash = Sha256::new().chain_update(head).chain_update(schema.identity()).finalize();
    Uuid::from_bytes(std::array::from_fn(|at| hash[at]))
}

pub(super) fn look_up(
    store: &Store,
    subject: &str,
    candidate: &Candidate,
    visibility: Visibility,
    form: Form,
) -> Result<Vec<u8>, Error> {
    store.read(|table| table.version(subject, Selector::Latest, visibility))?;
    let parsed = Parsed::new(store, candidate, Visibility::All)?;
    let found = store.read(|table| {
        let missing = || Code::SchemaNotFound.error("Schema not found");
        let found = parsed.find(table, subject, visibility).ok_or_else(missing)?;
        Found::version(table, Place::new(subject, found), form)
    });
    found?.render()
}

pub(super) fn test(
    store: &Store,
    subject: &str,
    candidate: &Candidate,
    against: Option<Selector>,
    is_verbose: bool,
) -> Result<Vec<u8>, Error> {
    let versions = store.read(|table| match against {
        Some(Selector::Latest) => Ok(newest(table, subject, 1)),
        Some(selector) => Ok(vec![table.version(subject, selector, Visibility::Live)?]),
        None => Ok(compared(table, subject)),
    })?;
    let parsed = Parsed::new(store, candidate, Visibility::Live)?;
    let is_registered = store.read(|table| Ok(parsed.find(table, subject, Visibility::Live)))?;
    let messages = match (against, is_registered) {
        // Registering it again would succeed.
        (None, Some(_)) => Vec::new(),
        _ => compare(store, subject, &parsed.schema, &versions)?,
    };
    let mut response = json!({"is_compatible": messages.is_empty()});
    if is_verbose {
        response["messages"] = json!(messages);
    }
    Ok(json(&response))
}

fn newest(table: &Table, subject: &str, count: usize) -> Vec<(i32, Version)> {
    table.versions(subject, Visibility::Live).rev().take(count).collect()
}

/// The versions that a new one is compared with, newest first.
fn compared(table: &Table, subject: &str) -> Vec<(i32, Version)> {
    newest(table, subject, table.config(subject).level.unwrap_or_default().reach())
}

/// How `new` breaks the subject's compatibility level, for the first of `versions` with which it does.
fn compare(
    store: &Store,
    subject: &str,
    new: &Schema,
    versions: &[(i32, Version)],
) -> Result<Vec<String>, Error> {
    let config = store.read(|table| Ok(table.config(subject)))?;
    let level = config.level.unwrap_or_default();
    let policy = match config.policy {
        Some(Policy::Lenient) => jangbu_schemas::Policy::Lenient,
        Some(Policy::Strict) | None => jangbu_schemas::Policy::Strict,
    };
    let mut messages = Vec::new();
    for (number, version) in versions.iter().take(level.reach()) {
        let old = store.read(|table| Source::of(table, version.id))?.parse()?;
        let (new_name, old_name) = ("the new schema".to_owned(), format!("version {number}"));
        let backward = level.is_backward().then_some((new, &new_name, &old, &old_name));
        let forward = level.is_forward().then_some((&old, &old_name, new, &new_name));
        for (reader, reader_name, writer, writer_name) in backward.into_iter().chain(forward) {
            let found = reader.incompatibilities(writer, policy).into_iter();
            messages.extend(
                found.map(|each| format!("{each} (reader: {reader_name}, writer: {writer_name})")),
            );
        }
        if !messages.is_empty() {
            break;
        }
    }
    messages.truncate(INCOMPATIBILITIES_MAX);
    Ok(messages)
}

/// Plans a registration. The table must not change until the plan is committed.
pub(super) fn plan(store: &Store, subject: &str, candidate: &Candidate) -> Result<Plan, Error> {
    let is_import = store.read(|table| Ok(table.mode(subject) == Mode::Import))?;
    let visibility = if is_import { Visibility::All } else { Visibility::Live };
    let parsed = Parsed::new(store, candidate, visibility)?;
    if let Some(plan) = store.read(|table| existing(table, subject, candidate, &parsed))? {
        return Ok(plan);
    }
    let (id, number) = store.read(|table| place(table, subject, candidate, &parsed))?;
    if !is_import {
        let (versions, level) =
            store.read(|table| Ok((compared(table, subject), table.config(subject).level)))?;
        let messages = compare(store, subject, &parsed.schema, &versions)?;
        if !messages.is_empty() {
            return Err(Code::Incompatible.error(format!(
                "Schema being registered is incompatible with an earlier schema for subject \
                 \"{subject}\" at level {}: {}",
                json!(level).as_str().unwrap_or_default(),
                messages.join("; ")
            )));
        }
    }
    let mut records = Vec::new();
    let guid = store.read(|table| Ok(table.schema(id).ok().map(|stored| stored.guid)))?;
    let guid = guid.unwrap_or_else(|| {
        let stored = stored(candidate, parsed, is_import);
        let guid = stored.guid;
        records.push(Record::Schema(id, Some(Arc::new(stored))));
        guid
    });
    records.push(Record::Version(subject.to_owned(), number, Some(Version { id, deleted: false })));
    Ok(Plan { batches: vec![records], response: registered(id, number, guid) })
}

/// The response has no `schema`: clients would cache it in place of the form that they sent.
fn registered(id: i32, number: i32, guid: Uuid) -> Value {
    json!({"id": id, "version": number, "guid": guid})
}

fn stored(candidate: &Candidate, parsed: Parsed, is_import: bool) -> Stored {
    let raw =
        |text: &Option<String>| text.clone().and_then(|text| RawValue::from_string(text).ok());
    Stored {
        schema_type: candidate.kind,
        digest: parsed.digest,
        guid: candidate.guid.filter(|_| is_import).unwrap_or(parsed.digest),
        references: parsed.references,
        metadata: raw(&candidate.metadata),
        rule_set: raw(&candidate.rule_set),
        text: parsed.schema.text().into(),
    }
}

/// The empty plan, if the subject has this schema under the requested id and version.
fn existing(
    table: &Table,
    subject: &str,
    candidate: &Candidate,
    parsed: &Parsed,
) -> Result<Option<Plan>, Error> {
    let ids = table.ids_by_digest(parsed.digest);
    let ids: Vec<i32> = ids.filter(|id| candidate.id.is_none_or(|given| given == *id)).collect();
    let found = table.versions(subject, Visibility::Live).rfind(|(number, version)| {
        ids.contains(&version.id) && candidate.version.is_none_or(|given| given == *number)
    });
    let Some((number, Version { id, .. })) = found else { return Ok(None) };
    let response = registered(id, number, table.schema(id)?.guid);
    Ok(Some(Plan { batches: Vec::new(), response }))
}

/// The id and the version number of a new version, if the subject's mode allows it.
fn place(
    table: &Table,
    subject: &str,
    candidate: &Candidate,
    parsed: &Parsed,
) -> Result<(i32, i32), Error> {
    let refuse = |text: String| Err(Code::NotPermitted.error(text));
    let exhausted = |what| Code::NotPermitted.error(format!("No {what} is left to assign"));
    table.check_writable(subject)?;
    let last = table.versions(subject, Visibility::All).next_back().map_or(0, |last| last.0);
    let next = last.checked_add(1).ok_or_else(|| exhausted("version number"));
    match (table.mode(subject), candidate.id) {
        (Mode::Import, None) => {
            refuse(format!("Subject {subject} is not in read-write mode: an import needs an id"))
        }
        (Mode::Import, Some(id)) => {
            if table.schema(id).is_ok_and(|stored| stored.digest != parsed.digest) {
                return refuse(format!(
                    "Overwrite new schema with id {id} is not permitted: another schema has this id"
                ));
            }
            let number = candidate.version.map_or(next, Ok)?;
            match table.version(subject, Selector::Number(number), Visibility::All) {
                Ok((_, Version { id: other, .. })) if other != id => refuse(format!(
                    "Version {number} of subject {subject} already exists with id {other}"
                )),
                _ => Ok((id, number)),
            }
        }
        (_, Some(1..)) => refuse(format!("Subject {subject} is not in import mode")),
        _ => {
            let next = next?;
            if candidate.version.is_some_and(|given| given != next) {
                let text = format!("Version is not one more than previous version {last}");
                return Err(Code::InvalidSchema.error(text));
            }
            let id = table.ids_by_digest(parsed.digest).next();
            let id = id.or_else(|| table.last_id().checked_add(1));
            Ok((id.ok_or_else(|| exhausted("schema id"))?, next))
        }
    }
}

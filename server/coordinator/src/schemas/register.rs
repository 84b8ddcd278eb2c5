//! Requests that carry a schema: registration, look-up and compatibility tests.
//!
//! These functions parse, so they run on a blocking thread and take the shard's lock only for short reads.

use std::sync::Arc;

use jangbu_schemas::SchemaType;
use jangbu_schemas::limits::INCOMPATIBILITIES_MAX;
use serde_json::value::to_raw_value;
use serde_json::{Value, json};
use uuid::Uuid;

use super::cache::Cache;
use super::changes::Plan;
use super::contract::{CONTRACT_BYTES_MAX, Contract};
use super::copies;
use super::error::{Code, Error};
use super::machine::Store;
use super::model::{Mode, Policy, Stored, Version};
use super::queries::{Found, Place};
use super::records::{Record, json};
use super::request::{Candidate, Form, Selector, Visibility};
use super::source::Source;
use super::submission::{Entry, Submission};
use super::table::Table;

pub(super) fn look_up(
    store: &Store,
    subject: &str,
    candidate: &Candidate,
    visibility: Visibility,
    form: Form,
) -> Result<Vec<u8>, Error> {
    store.read(|table| table.version(subject, Selector::Latest, visibility))?;
    let submission = Submission::new(store, subject, candidate, Visibility::All)?;
    let versions = submission.similar(store, subject, visibility)?;
    render(store, subject, submission.find(store, &versions, true)?, form)
}

pub(super) fn search(
    store: &Store,
    subject: &str,
    properties: &[(String, String)],
    visibility: Visibility,
    form: Form,
) -> Result<Vec<u8>, Error> {
    store.read(|table| table.version(subject, Selector::Latest, visibility))?;
    let has_all = |contract: Contract| {
        properties.iter().all(|(name, value)| contract.property(name).as_ref() == Some(value))
    };
    let versions = Entry::list(store, subject, visibility, usize::MAX)?;
    render(store, subject, versions.iter().find(|entry| has_all(entry.contract())), form)
}

fn render(
    store: &Store,
    subject: &str,
    found: Option<&Entry>,
    form: Form,
) -> Result<Vec<u8>, Error> {
    let entry = found.ok_or_else(|| Code::SchemaNotFound.error("Schema not found"))?;
    let place = Place::new(subject, (entry.number, entry.version));
    store.read(|table| Found::version(table, place, form))?.render()
}

pub(super) fn test(
    store: &Store,
    cache: &Cache,
    subject: &str,
    candidate: &Candidate,
    against: Option<Selector>,
    is_verbose: bool,
) -> Result<Vec<u8>, Error> {
    let messages = match objections(store, cache, subject, candidate, against) {
        Err(error) if is_verbose && error.is(Code::InvalidSchema) => vec![error.message],
        messages => messages?,
    };
    let mut response = json!({"is_compatible": messages.is_empty()});
    if is_verbose {
        response["messages"] = json!(messages);
    }
    Ok(json(&response))
}

fn objections(
    store: &Store,
    cache: &Cache,
    subject: &str,
    candidate: &Candidate,
    against: Option<Selector>,
) -> Result<Vec<String>, Error> {
    let chosen = match against {
        Some(selector @ Selector::Number(_)) => Some(vec![store.read(|table| {
            Entry::of(table, table.version(subject, selector, Visibility::Live)?)
        })?]),
        Some(Selector::Latest) => Some(Entry::list(store, subject, Visibility::Live, 1)?),
        None => None,
    };
    let submission = Submission::new(store, subject, candidate, Visibility::Live)?;
    let similar = submission.similar(store, subject, Visibility::Live)?;
    let is_registered =
        submission.find(store, &similar, counts_as_given(candidate, &submission))?.is_some();
    if !is_registered {
        submission.check_new(store, subject)?;
    }
    let versions = match chosen {
        Some(versions) => versions,
        // Registering it again would succeed.
        None if is_registered => Vec::new(),
        None => in_reach(store, subject, &submission)?,
    };
    compare(store, cache, &submission, &versions)
}

/// The versions among which [`compare`] finds those that the subject's level covers.
fn in_reach(store: &Store, subject: &str, submission: &Submission) -> Result<Vec<Entry>, Error> {
    let reach = submission.config.level.unwrap_or_default().reach();
    let newest = Entry::list(store, subject, Visibility::Live, reach)?;
    if newest.len() < reach || newest.iter().all(|entry| submission.is_grouped_with(entry)) {
        return Ok(newest);
    }
    Entry::list(store, subject, Visibility::Live, usize::MAX)
}

/// Whether a registration may return a version that lacks what it would inherit. It may not evade the config's rules.
fn counts_as_given(candidate: &Candidate, submission: &Submission) -> bool {
    !candidate.text.is_empty() && submission.config.layers().next().is_none()
}

/// How a schema breaks its subject's compatibility level, for the first of `versions` in its group with which it does.
fn compare(
    store: &Store,
    cache: &Cache,
    submission: &Submission,
    versions: &[Entry],
) -> Result<Vec<String>, Error> {
    let Submission { schema: new, config, .. } = submission;
    let is_in_group = |entry: &&Entry| submission.is_grouped_with(entry);
    let level = config.level.unwrap_or_default();
    let policy = match config.policy {
        Some(Policy::Lenient) => jangbu_schemas::Policy::Lenient,
        Some(Policy::Strict) | None => jangbu_schemas::Policy::Strict,
    };
    let mut messages = Vec::new();
    for Entry { number, version, .. } in versions.iter().filter(is_in_group).take(level.reach()) {
        let old = cache.parsed(version.id, &store.read(|table| Source::of(table, version.id))?)?;
        let old = &*old;
        let (new_name, old_name) = ("the new schema".to_owned(), format!("version {number}"));
        let backward = level.is_backward().then_some((new, &new_name, old, &old_name));
        let forward = level.is_forward().then_some((old, &old_name, new, &new_name));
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
///
/// `link` is one whose source assigns the ids.
pub(super) fn plan(
    store: &Store,
    cache: &Cache,
    subject: &str,
    candidate: &Candidate,
    link: Option<&str>,
) -> Result<Plan, Error> {
    if let Some(plan) = store.read(|table| Ok(copies::reserve(table, subject, candidate)))? {
        return Ok(plan);
    }
    let mode = store.read(|table| Ok(mode_for(table, subject, candidate)))?;
    let visibility = if mode == Mode::Import { Visibility::All } else { Visibility::Live };
    let submission = Submission::new(store, subject, candidate, visibility)?;
    if let Some(response) = existing(store, subject, candidate, &submission, mode)? {
        return Ok(Plan { batches: Vec::new(), response });
    }
    if let Some(link) = link.filter(|_| !candidate.is_copy) {
        return Err(Code::NotPermitted.error(format!(
            "The registry follows the source of link {link}; register the schema there, or promote the link"
        )));
    }
    let number = store.read(|table| next_number(table, subject, candidate))?;
    let imported = candidate.id.filter(|_| mode == Mode::Import);
    let contract = if imported.is_some() {
        submission.given.clone()
    } else {
        admit(store, cache, subject, &submission)?;
        submission.inherited.clone().numbered(Some(number))
    };
    let mut records = Vec::new();
    let reattached = match imported.filter(|_| candidate.is_copy) {
        Some(id) => copies::reattach(store, &submission, id)?.map(|stored| (id, Some(stored))),
        None => None,
    };
    records.extend(reattached.clone().map(|(id, stored)| Record::Schema(id, stored)));
    let identity = reattached.map_or_else(|| identify(store, &submission, &contract, imported), Ok);
    let (id, stored) = match identity? {
        (id, Some(stored)) => (id, stored),
        (id, None) => {
            let guid = imported.and(candidate.guid);
            let guid = guid.map_or_else(|| submission.guid(store, &contract), Ok)?;
            let stored = Arc::new(stored(&submission, &contract, guid)?);
            records.push(Record::Schema(id, Some(Arc::clone(&stored))));
            (id, stored)
        }
    };
    let deleted = candidate.is_copy && copies::held_for(subject).is_some();
    let entry = Entry { number, version: Version { id, deleted }, stored };
    records.push(Record::Version(subject.to_owned(), number, Some(entry.version)));
    let mut batches = copies::detach(store, subject, candidate, &submission)?;
    batches.push(records);
    Ok(Plan { batches, response: registered(&entry, candidate, &submission) })
}

fn mode_for(table: &Table, subject: &str, candidate: &Candidate) -> Mode {
    if candidate.is_copy { Mode::Import } else { table.mode(subject) }
}

/// The checks that an import skips.
fn admit(
    store: &Store,
    cache: &Cache,
    subject: &str,
    submission: &Submission,
) -> Result<(), Error> {
    submission.check_new(store, subject)?;
    let messages = compare(store, cache, submission, &in_reach(store, subject, submission)?)?;
    if messages.is_empty() {
        return Ok(());
    }
    Err(Code::Incompatible.error(format!(
        "Schema being registered is incompatible with an earlier schema for subject \
         \"{subject}\" at level {}: {}",
        json!(submission.config.level).as_str().unwrap_or_default(),
        messages.join("; ")
    )))
}

/// Clients take the contract only from a response with a `schema`. They cache that, so it has the form that they sent.
fn registered(entry: &Entry, candidate: &Candidate, submission: &Submission) -> Value {
    let Entry { number, version, stored } = entry;
    let mut response = json!({"id": version.id, "version": number, "guid": stored.guid});
    if stored.contract() == [None, None] && !candidate.text.is_empty() {
        return response;
    }
    let Contract { metadata, rule_set } = entry.contract();
    let fields = [
        ("schemaType", json!(Some(stored.schema_type).filter(|kind| *kind != SchemaType::Avro))),
        ("references", json!(Some(&submission.references).filter(|all| !all.is_empty()))),
        ("metadata", metadata),
        ("ruleSet", rule_set),
        ("schema", json!(if candidate.text.is_empty() { &*stored.text } else { &*candidate.text })),
    ];
    for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
        response[name] = value;
    }
    response
}

pub(super) fn stored(
    submission: &Submission,
    contract: &Contract,
    guid: Uuid,
) -> Result<Stored, Error> {
    let raw = |name: &str, part: &Value| match to_raw_value(part) {
        Ok(json) if json.get().len() <= CONTRACT_BYTES_MAX => Ok((!part.is_null()).then_some(json)),
        _ => Err(Code::InvalidSchema.error(format!(
            "Invalid schema: its merged {name} exceeds {CONTRACT_BYTES_MAX} bytes"
        ))),
    };
    Ok(Stored {
        schema_type: submission.schema.kind(),
        digest: submission.digest(contract),
        guid,
        references: submission.references.clone(),
        metadata: raw("metadata", &contract.metadata)?,
        rule_set: raw("ruleSet", &contract.rule_set)?,
        text: submission.schema.text().into(),
    })
}

/// The response, if the subject has this schema under the requested id and version.
fn existing(
    store: &Store,
    subject: &str,
    candidate: &Candidate,
    submission: &Submission,
    mode: Mode,
) -> Result<Option<Value>, Error> {
    // Some clients send id 0 for none.
    let id = candidate.id.filter(|id| *id > 0 || mode == Mode::Import);
    let mut versions = submission.similar(store, subject, Visibility::Live)?;
    versions.retain(|entry| {
        id.is_none_or(|given| given == entry.version.id)
            && candidate.version.is_none_or(|given| given == entry.number)
    });
    let found = if mode == Mode::Import && id.is_some() {
        versions.iter().find(|entry| submission.equals(&entry.stored, &submission.given))
    } else {
        // Running producers keep their versions while no new one can be added.
        let as_given = mode != Mode::ReadWrite || counts_as_given(candidate, submission);
        submission.find(store, &versions, as_given)?
    };
    Ok(found.map(|entry| registered(entry, candidate, submission)))
}

/// The id of a new version, and its schema if that is stored already.
fn identify(
    store: &Store,
    submission: &Submission,
    contract: &Contract,
    imported: Option<i32>,
) -> Result<(i32, Option<Arc<Stored>>), Error> {
    let (digest, fingerprint) = (submission.digest(contract), contract.fingerprint());
    let (known, last_id) = store.read(|table| {
        let ids = imported.map_or_else(|| table.similar().ids(digest, fingerprint), |id| vec![id]);
        let known = ids.into_iter().filter_map(|id| Some((id, Arc::clone(table.schema(id).ok()?))));
        Ok((known.collect::<Vec<_>>(), table.last_id()))
    })?;
    match (known.iter().find(|(_, stored)| submission.equals(stored, contract)), imported) {
        (Some((id, stored)), _) => Ok((*id, Some(Arc::clone(stored)))),
        (None, Some(id)) if known.is_empty() => Ok((id, None)),
        (None, Some(id)) => Err(Code::NotPermitted.error(format!(
            "Overwrite new schema with id {id} is not permitted: another schema has this id"
        ))),
        (None, None) => match submission.find_spelling(store, contract)? {
            Some((id, stored)) => Ok((id, Some(stored))),
            None => Ok((last_id.checked_add(1).ok_or_else(|| exhausted("schema id"))?, None)),
        },
    }
}

fn exhausted(what: &str) -> Error {
    Code::NotPermitted.error(format!("No {what} is left to assign"))
}

/// The number of a new version, if the subject's mode allows it.
fn next_number(table: &Table, subject: &str, candidate: &Candidate) -> Result<i32, Error> {
    let refuse = |text: String| Err(Code::NotPermitted.error(text));
    if !candidate.is_copy {
        table.check_writable(subject)?;
    }
    let last = table.versions(subject, Visibility::All).next_back().map_or(0, |last| last.0);
    let next = last.checked_add(1).ok_or_else(|| exhausted("version number"));
    match (mode_for(table, subject, candidate), candidate.id) {
        (Mode::Import, None) => {
            refuse(format!("Subject {subject} is not in read-write mode: an import needs an id"))
        }
        (Mode::Import, Some(id)) => {
            let number = candidate.version.map_or(next, Ok)?;
            match table.version(subject, Selector::Number(number), Visibility::All) {
                Ok(_) if copies::holder(table, subject, candidate).is_some() => Ok(number),
                Ok((_, Version { id: other, .. })) if other != id => refuse(format!(
                    "Version {number} of subject {subject} already exists with id {other}"
                )),
                _ => Ok(number),
            }
        }
        (_, Some(1..)) => refuse(format!("Subject {subject} is not in import mode")),
        _ => {
            let next = next?;
            if candidate.version.is_some_and(|given| given != next) {
                let text = format!("Version is not one more than previous version {last}");
                return Err(Code::InvalidSchema.error(text));
            }
            Ok(next)
        }
    }
}

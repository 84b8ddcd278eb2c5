//! Registrations that only a cluster link makes: replacing a version, and reserving the source's ids.
//!
//! A *holding subject* keeps ids resolvable that have no place in their own subject. Its copied versions are soft-deleted.
//!
//! Invariants:
//! - A version is replaced only if a holding subject has its schema, so concurrent links cannot remove an id.
//! - A stored reference is changed only to another version with the same id, so no id changes its meaning.
//!
//! Not here: what to hold and replace (`server/links/src/registry.rs`).

use std::sync::Arc;

use jangbu_schemas::subject::{HOLDING_SUFFIX, LAST_ID_SUBJECT};
use serde_json::json;

use super::changes::Plan;
use super::contract::Contract;
use super::error::{Code, Error};
use super::machine::Store;
use super::model::{Reference, Stored};
use super::records::Record;
use super::register::stored;
use super::request::{Candidate, Selector, Visibility};
use super::submission::Submission;
use super::table::Table;

/// The subject whose schemas `subject` holds, if it is a holding subject.
pub(super) fn held_for(subject: &str) -> Option<&str> {
    subject.strip_suffix(HOLDING_SUFFIX)
}

/// The plan, if `candidate` reserves the ids up to its own.
pub(super) fn reserve(table: &Table, subject: &str, candidate: &Candidate) -> Option<Plan> {
    let is_reservation =
        candidate.is_copy && subject == LAST_ID_SUBJECT && candidate.text.is_empty();
    let id = candidate.id.filter(|_| is_reservation)?;
    let batches = (id > table.last_id()).then(|| vec![Record::LastId(id)]);
    Some(Plan { batches: batches.into_iter().collect(), response: json!({"id": id}) })
}

/// The version of a holding subject that keeps the schema which `candidate` would replace.
pub(super) fn holder(table: &Table, subject: &str, candidate: &Candidate) -> Option<(String, i32)> {
    let number = candidate.version.filter(|_| candidate.is_copy && held_for(subject).is_none())?;
    let (_, old) = table.version(subject, Selector::Number(number), Visibility::All).ok()?;
    let found = table.uses(old.id, Visibility::All).find(|(name, _)| held_for(name).is_some());
    found.filter(|_| candidate.id != Some(old.id)).map(|(name, at)| (name.to_owned(), at))
}

/// The batches that turn the references to the version which `candidate` replaces into references to its [`holder`].
pub(super) fn detach(
    store: &Store,
    subject: &str,
    candidate: &Candidate,
    submission: &Submission,
) -> Result<Vec<Vec<Record>>, Error> {
    let found = store.read(|table| Ok(holder(table, subject, candidate)))?;
    let Some(((holding, version), number)) = found.zip(candidate.version) else {
        return Ok(Vec::new());
    };
    if submission.references.iter().any(|to| to.subject == subject && to.version == number) {
        let text = "Invalid schema: it refers to the version that it replaces";
        return Err(Code::InvalidSchema.error(text));
    }
    let referrers = store.read(|table| {
        let referrer = |id| match table.uses(id, Visibility::Live).next() {
            Some((other, at)) => Err(Code::Referenced.error(format!(
                "Version {number} of subject '{subject}' cannot be replaced: \
                 version {at} of subject '{other}' refers to it"
            ))),
            None => Ok((id, Arc::clone(table.schema(id)?))),
        };
        table.referrers(subject, number).map(referrer).collect::<Result<Vec<_>, Error>>()
    })?;
    let redirect = |to: &Reference| match to.subject == subject && to.version == number {
        true => Reference { name: to.name.clone(), subject: holding.clone(), version },
        false => to.clone(),
    };
    let batch = |(id, old): (i32, Arc<Stored>)| {
        let new = with_references(store, &old, old.references.iter().map(redirect).collect())?;
        Ok(vec![Record::Schema(id, Some(Arc::new(new)))])
    };
    referrers.into_iter().map(batch).collect()
}

/// The schema `id` with the references of `submission`, if it differs only in the versions through which it reaches the
/// same ids. That undoes a detour through holding subjects.
pub(super) fn reattach(
    store: &Store,
    submission: &Submission,
    id: i32,
) -> Result<Option<Arc<Stored>>, Error> {
    let old = store.read(|table| {
        let wanted = &submission.references;
        let is_detour = |old: &&Arc<Stored>| {
            old.references != *wanted && targets(table, &old.references) == targets(table, wanted)
        };
        Ok(table.schema(id).ok().filter(is_detour).cloned())
    })?;
    let Some(old) = old else { return Ok(None) };
    let new = with_references(store, &old, submission.references.clone())?;
    Ok(submission.equals(&new, &submission.given).then(|| Arc::new(new)))
}

/// Whether two schemas differ at most in the versions through which they refer to the same ids.
pub(super) fn has_same_meaning(table: &Table, old: &Stored, new: &Stored) -> bool {
    (old.schema_type, old.guid, &old.text, old.contract())
        == (new.schema_type, new.guid, &new.text, new.contract())
        && targets(table, &old.references) == targets(table, &new.references)
}

/// The name and id of each reference, sorted.
fn targets<'a>(table: &Table, references: &'a [Reference]) -> Vec<(&'a str, Option<i32>)> {
    let id = |to: &Reference| {
        let found = table.version(&to.subject, Selector::Number(to.version), Visibility::All);
        found.ok().map(|(_, version)| version.id)
    };
    let mut all: Vec<_> = references.iter().map(|to| (to.name.as_str(), id(to))).collect();
    all.sort_unstable();
    all
}

/// The digest covers the references. With the old one, a registration could get this id for another schema.
fn with_references(store: &Store, old: &Stored, new: Vec<Reference>) -> Result<Stored, Error> {
    let (kind, text) = (old.schema_type, old.text.to_string());
    let candidate = Candidate { kind, text, references: new, ..Candidate::default() };
    let submission = Submission::new(store, HOLDING_SUFFIX, &candidate, Visibility::All)?;
    Ok(Stored {
        metadata: old.metadata.clone(),
        rule_set: old.rule_set.clone(),
        text: old.text.clone(),
        ..stored(&submission, &Contract::new(old.contract()), old.guid)?
    })
}

//! Reads of the table, and the JSON in which schemas are returned.
//!
//! [`query`] runs under the shard's lock and only copies names and pointers; [`Found::render`] runs outside it.

use std::collections::BTreeSet;
use std::sync::Arc;

use jangbu_schemas::SchemaType;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use uuid::Uuid;

use super::cache::Described;
use super::error::{Code, Error};
use super::model::{Config, Reference, Stored, Version};
use super::records::json;
use super::request::{Form, Listing, Query, Selector, Visibility, Wanted};
use super::source::Source;
use super::table::{GLOBAL, Table};

/// The size of the schemas in one list.
const LIST_BYTES_MAX: usize = 32 << 20;

/// A subject version.
#[derive(Debug, Serialize)]
pub(super) struct Place {
    subject: String,
    version: i32,
    id: i32,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
}

impl Place {
    pub(super) fn new(subject: &str, (version, Version { id, deleted }): (i32, Version)) -> Self {
        Self { subject: subject.to_owned(), version, id, deleted }
    }
}

/// The result of a query.
#[derive(Debug)]
pub(super) enum Found {
    Value(Value),
    Config(Config),
    Schema { place: Option<Place>, source: Source, form: Form, last_id: i32 },
    Schemas(Vec<(Place, Arc<Stored>)>),
    Binding { id: i32, source: Source, subjects: BTreeSet<String> },
}

pub(super) fn query(table: &Table, query: &Query) -> Result<Found, Error> {
    Ok(Found::Value(match query {
        Query::SchemaById { id, form } => return Found::schema(table, *id, None, *form),
        Query::SchemaByGuid { guid, form } => {
            return Found::schema(table, id_of(table, *guid)?, None, *form);
        }
        Query::Version { subject, selector, visibility, form } => {
            let found = table.version(subject, *selector, *visibility)?;
            return Found::version(table, Place::new(subject, found), *form);
        }
        Query::Schemas { listing, is_latest_only } => {
            return schemas(table, listing, *is_latest_only);
        }
        Query::Binding(wanted) => return binding(table, wanted),
        Query::SubjectsOfGuid { guid } => json!(subjects_of_guid(table, *guid)?),
        Query::IdsOfGuid { guid } => {
            id_of(table, *guid)?;
            table.ids_by_guid(*guid).map(|id| json!({"context": ".", "id": id})).collect()
        }
        Query::SubjectsOfId { id, listing } => {
            table.schema(*id)?;
            let subjects: BTreeSet<_> = uses(table, *id, listing).map(|u| u.0).collect();
            json!(listing.page(subjects.into_iter()))
        }
        Query::VersionsOfId { id, listing } => {
            table.schema(*id)?;
            let uses = listing.page(uses(table, *id, listing)).into_iter();
            uses.map(|(subject, version)| json!({"subject": subject, "version": version})).collect()
        }
        Query::Subjects(listing) => json!(subjects(table, listing)),
        Query::Versions { subject, listing } => {
            let counted = match listing.visibility {
                Visibility::Live => Visibility::Live,
                Visibility::All | Visibility::Deleted => Visibility::All,
            };
            table.version(subject, Selector::Latest, counted)?;
            json!(listing.page(table.versions(subject, listing.visibility).map(|v| v.0)))
        }
        Query::ReferencedBy { subject, selector, listing } => {
            let (number, _) = table
                .version(subject, *selector, Visibility::Live)
                .or_else(|e| table.version(subject, *selector, Visibility::All).map_err(|_| e))?;
            let is_used = |id: &i32| uses(table, *id, listing).next().is_some();
            json!(listing.page(table.referrers(subject, number).filter(is_used)))
        }
        Query::Config { subject, inherits } => return config(table, subject, *inherits),
        Query::Mode { subject, inherits } => {
            if !inherits && subject != GLOBAL && table.own_mode(subject).is_none() {
                let text =
                    format!("Subject '{subject}' does not have subject-level mode configured");
                return Err(Code::ModeNotFound.error(text));
            }
            json!({"mode": table.mode(subject)})
        }
    }))
}

fn subjects<'a>(table: &'a Table, listing: &'a Listing) -> Vec<&'a str> {
    let is_deleted = |subject| !table.has_subject(subject, Visibility::Live);
    let all = table.subjects(&listing.prefix);
    let mut all: Vec<_> =
        all.filter(|subject| listing.visibility.shows(is_deleted(subject))).collect();
    if listing.with_configured {
        all.extend(table.only_configured().filter(|subject| subject.starts_with(&listing.prefix)));
        all.sort_unstable();
    }
    listing.page(all.into_iter().filter(|subject| listing.admits(subject)))
}

fn config(table: &Table, subject: &str, inherits: bool) -> Result<Found, Error> {
    let effective = table.config(subject);
    if inherits || subject == GLOBAL {
        return Ok(Found::Config(effective));
    }
    let own = table.own_config(subject).ok_or_else(|| {
        Code::ConfigNotFound.error(format!(
            "Subject '{subject}' does not have subject-level compatibility configured"
        ))
    })?;
    // Clients expect these three. Copying any other inherited setting would detach it from the global one.
    let Config { level, policy, normalize, .. } = effective;
    Ok(Found::Config(Config { level, policy, normalize, ..own.clone() }))
}

fn id_of(table: &Table, guid: Uuid) -> Result<i32, Error> {
    let missing = || Code::SchemaNotFound.error(format!("Schema {guid} not found"));
    table.ids_by_guid(guid).next().ok_or_else(missing)
}

/// The subjects of the schema that `guid` resolves to. An import may have given another schema the same GUID.
fn subjects_of_guid(table: &Table, guid: Uuid) -> Result<BTreeSet<&str>, Error> {
    let id = id_of(table, guid)?;
    let stored = table.schema(id)?;
    let is_same = |id: &i32| table.schema(*id).is_ok_and(|it| it.contract() == stored.contract());
    let ids = table.similar().ids_like(id, stored).into_iter().filter(is_same);
    Ok(ids.flat_map(|id| table.uses(id, Visibility::All)).map(|(subject, _)| subject).collect())
}

fn uses<'a>(
    table: &'a Table,
    id: i32,
    listing: &'a Listing,
) -> impl Iterator<Item = (&'a str, i32)> {
    table.uses(id, listing.visibility).filter(|(subject, _)| listing.admits(subject))
}

fn schemas(table: &Table, listing: &Listing, is_latest_only: bool) -> Result<Found, Error> {
    let subjects = table.subjects(&listing.prefix).filter(|subject| listing.admits(subject));
    let versions = subjects.flat_map(|subject| {
        let all = || table.versions(subject, listing.visibility);
        let first = all().next_back().filter(|_| is_latest_only).map_or(i32::MIN, |last| last.0);
        all().filter(move |found| found.0 >= first).map(move |found| (subject, found))
    });
    let (mut found, mut bytes) = (Vec::new(), 0);
    for (subject, version) in listing.page(versions) {
        let stored = table.schema(version.1.id)?;
        bytes += stored.bytes() + subject.len();
        if bytes > LIST_BYTES_MAX {
            let text = "The list exceeds 32 MiB; request it in pages with offset and limit";
            return Err(Code::NotPermitted.error(text));
        }
        found.push((Place::new(subject, version), Arc::clone(stored)));
    }
    Ok(Found::Schemas(found))
}

fn binding(table: &Table, wanted: &Wanted) -> Result<Found, Error> {
    let subjects_of = |id| {
        let subjects = table.uses(id, Visibility::Live).map(|(subject, _)| subject);
        subjects.flat_map(|subject| table.aliases(subject).chain([subject])).map(str::to_owned)
    };
    let (id, subjects) = match wanted {
        Wanted::Id(id) => (*id, subjects_of(*id).collect()),
        Wanted::Guid(guid) => {
            (id_of(table, *guid)?, table.ids_by_guid(*guid).flat_map(subjects_of).collect())
        }
        Wanted::Latest(subject) => {
            let subject = table.target(subject).unwrap_or(subject);
            (table.version(subject, Selector::Latest, Visibility::Live)?.1.id, BTreeSet::new())
        }
    };
    Ok(Found::Binding { id, source: Source::of(table, id)?, subjects })
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Shown<'a> {
    #[serde(flatten)]
    place: Option<&'a Place>,
    guid: Uuid,
    /// Absent for Avro.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<SchemaType>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    references: &'a [Reference],
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<&'a RawValue>,
    schema: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_id: Option<i32>,
    /// The subjects in a resolved schema. `authorize.rs` checks and removes them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    inlined: BTreeSet<&'a str>,
}

fn show<'a>(place: Option<&'a Place>, stored: &'a Stored, schema: &'a str) -> Shown<'a> {
    Shown {
        place,
        guid: stored.guid,
        schema_type: Some(stored.schema_type).filter(|kind| *kind != SchemaType::Avro),
        references: &stored.references,
        metadata: stored.metadata.as_deref(),
        rule_set: stored.rule_set.as_deref(),
        schema,
        max_id: None,
        inlined: BTreeSet::new(),
    }
}

impl Found {
    pub(super) fn version(table: &Table, place: Place, form: Form) -> Result<Self, Error> {
        Self::schema(table, place.id, Some(place), form)
    }

    fn schema(table: &Table, id: i32, place: Option<Place>, form: Form) -> Result<Self, Error> {
        Ok(Self::Schema { place, source: Source::of(table, id)?, form, last_id: table.last_id() })
    }

    /// Whether rendering it may take more than a few milliseconds.
    pub(super) fn is_costly(&self) -> bool {
        match self {
            Self::Schema { source, form, .. } => form.is_resolved || needs_parser(source, *form),
            Self::Schemas(_) => true,
            Self::Value(_) | Self::Config(_) | Self::Binding { .. } => false,
        }
    }

    /// The response body.
    pub(super) fn render(self) -> Result<Vec<u8>, Error> {
        Ok(match self {
            Self::Value(value) => json(&value),
            Self::Config(config) => json(&config),
            Self::Schema { place, source, form, last_id } => {
                let parsed = needs_parser(&source, form).then(|| source.parse()).transpose()?;
                let serialized = parsed.and_then(|schema| schema.serialized());
                let is_resolved = form.is_resolved && source.stored.is_resolvable();
                let converted =
                    if is_resolved { Some(source.inline()?.text()) } else { serialized };
                let text = converted.as_deref().unwrap_or(&source.stored.text);
                let mut shown = show(place.as_ref(), &source.stored, text);
                shown.max_id = form.has_max_id.then_some(last_id);
                if is_resolved {
                    (shown.references, shown.inlined) = (&[], source.referenced().collect());
                }
                if form.is_bare { text.into() } else { json(&shown) }
            }
            Self::Schemas(all) => {
                let shown =
                    all.iter().map(|(place, stored)| show(Some(place), stored, &stored.text));
                json(&shown.collect::<Vec<_>>())
            }
            Self::Binding { id, source, subjects } => json(&Described::new(id, &source, subjects)),
        })
    }
}

fn needs_parser(source: &Source, form: Form) -> bool {
    form.is_serialized && source.stored.schema_type == SchemaType::Protobuf
}

//! Reads, compares and writes the subjects of any registry with Confluent's REST API.
//!
//! Not here: what a link copies (`server/links/src/registry.rs`), and what an import does (`tools/clusters/src/schema/plan.rs`).

pub mod catalog;
pub mod context;
mod subject;

use anyhow::{Context, bail};
use jangbu_boxed::boxed;
use jangbu_client_core::schema::{
    self as api, Definition, Reference, Registry, Settings, SubjectVersion,
};
use jangbu_schemas::contract::is_same_contract;
use jangbu_schemas::references::{Link, collect};
use jangbu_schemas::{Import, SchemaType};

pub use self::subject::{
    Entry, SCHEMA_BYTES_MAX, Scope, Subject, is_default, key, ordered, references,
};

/// A subject that has any settings reports these, even if it inherits them.
pub const ALWAYS_REPORTED: [&str; 2] = ["compatibilityPolicy", "normalize"];

/// `None` for what does not exist.
pub fn found<T>(result: api::Result<T>) -> api::Result<Option<T>> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        other => other.map(Some),
    }
}

/// Why a subject cannot have this name.
pub fn check_name(subject: &str) -> Result<(), String> {
    if context::split(subject).is_some() || subject.starts_with(":*:") {
        return Err("it names a schema context; import one context with --context".to_owned());
    }
    if matches!(subject, "." | "..") {
        return Err("a URL cannot address it".to_owned());
    }
    jangbu_schemas::subject::parse(subject).map(drop)
}

pub fn describe(stored: &SubjectVersion) -> String {
    format!("{:?} version {}", stored.subject, stored.version)
}

/// Whether `has` includes every setting of `wanted`.
pub fn covers(has: &Settings, wanted: &Settings) -> bool {
    wanted.compatibility.is_none_or(|level| has.compatibility == Some(level))
        && wanted.other.iter().all(|(name, value)| has.other.get(name) == Some(value))
}

/// Imports a version with its id and number. Returns whether the registry has also kept its GUID, metadata and rules.
#[boxed]
pub async fn add(registry: &Registry, stored: &SubjectVersion) -> anyhow::Result<bool> {
    let add = async {
        registry.import(stored).await?;
        let kept = found(registry.version_or_deleted(&stored.subject, stored.version).await)?;
        let Some(kept) = kept.filter(|kept| kept.id == stored.id) else {
            bail!("the target stored it under another id or version");
        };
        let (has, wanted) = (&kept.definition, &stored.definition);
        Ok(is_same_contract([has, wanted].map(|it| [&it.metadata, &it.rule_set]))
            && (stored.guid.is_none() || kept.guid == stored.guid))
    };
    add.await.with_context(|| format!("cannot import {} with id {}", describe(stored), stored.id))
}

/// A version that does not exist is no error.
#[boxed]
pub async fn soft_delete(registry: &Registry, stored: &SubjectVersion) -> anyhow::Result<()> {
    let deleted = found(registry.delete_version(&stored.subject, stored.version, false).await);
    deleted.map(drop).with_context(|| format!("cannot soft-delete {}", describe(stored)))
}

/// The parser's name for a type of the API.
pub fn kind(schema_type: api::SchemaType) -> SchemaType {
    match schema_type {
        api::SchemaType::Avro => SchemaType::Avro,
        api::SchemaType::Json => SchemaType::Json,
        api::SchemaType::Protobuf => SchemaType::Protobuf,
        api::SchemaType::Xml => SchemaType::Xml,
    }
}

/// What `definition` is parsed with, if `find` resolves references.
pub fn imports<'a>(
    definition: &'a Definition,
    find: impl Fn(Link<'a>) -> Option<&'a Definition>,
) -> Result<Vec<Import<'a>>, String> {
    let found = collect(kind(definition.schema_type), &links(&definition.references), |link| {
        find(link).map(|it| (it, kind(it.schema_type), links(&it.references)))
    });
    let found = found.map_err(|error| error.0)?.into_iter();
    Ok(found
        .map(|(name, it)| Import { name, text: jangbu_wire::text::without_mark(&it.schema) })
        .collect())
}

fn links(references: &[Reference]) -> Vec<Link<'_>> {
    references
        .iter()
        .map(|to| Link { name: &to.name, subject: &to.subject, version: to.version })
        .collect()
}

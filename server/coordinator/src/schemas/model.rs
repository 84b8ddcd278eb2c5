//! What the registry stores: schemas, their references, compatibility settings and modes.

use jangbu_schemas::{InlineAvro, SchemaType};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use uuid::Uuid;

/// A schema with an id. Its meaning never changes; a link may redirect its references (`copies.rs`).
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Stored {
    pub(super) schema_type: SchemaType,
    /// A hash of the schema and its references, equal for all spellings. It covers the contract only if that has rules.
    pub(super) digest: Uuid,
    /// Unique, unless it was imported.
    pub(super) guid: Uuid,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) references: Vec<Reference>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) metadata: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rule_set: Option<Box<RawValue>>,
    /// Stored after the JSON of the other fields, so that escaping does not enlarge it.
    #[serde(skip)]
    pub(super) text: Box<str>,
}

impl Stored {
    /// Whether it has a resolved form that differs from its text.
    pub(super) fn is_resolvable(&self) -> bool {
        self.schema_type == SchemaType::Avro && !self.references.is_empty()
    }

    /// Equal for Avro schemas that Java prints alike, which may have different digests.
    pub(super) fn outline(&self) -> Option<u64> {
        (self.schema_type == SchemaType::Avro).then(|| InlineAvro::outline(&self.text))
    }

    /// The JSON of its metadata and its rules.
    pub(super) fn contract(&self) -> [Option<&str>; 2] {
        [&self.metadata, &self.rule_set].map(|json| json.as_deref().map(RawValue::get))
    }

    /// The size of its variable parts.
    pub(super) fn bytes(&self) -> usize {
        let references = self.references.iter().map(|r| r.name.len() + 2 * r.subject.len() + 128);
        let opaque = [&self.metadata, &self.rule_set].into_iter().flatten();
        self.text.len() + references.chain(opaque.map(|json| json.get().len())).sum::<usize>()
    }
}

/// A subject version that a schema uses under `name`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    /// In a request, -1 is the latest.
    pub version: i32,
}

/// One version of a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub(super) id: i32,
    /// Whether it is soft-deleted.
    pub(super) deleted: bool,
}

/// A compatibility level.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Level {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl Level {
    /// Whether a new schema must read old data.
    pub(super) fn is_backward(self) -> bool {
        !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive)
    }

    /// Whether old schemas must read new data.
    pub(super) fn is_forward(self) -> bool {
        !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive)
    }

    /// How many of the latest versions a new schema is compared with.
    pub(super) fn reach(self) -> usize {
        match self {
            Self::None => 0,
            Self::Backward | Self::Forward | Self::Full => 1,
            Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive => usize::MAX,
        }
    }
}

/// The stored form of [`jangbu_schemas::Policy`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Policy {
    Strict,
    Lenient,
}

/// The settings of a subject or of the registry. Unset ones are inherited.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Config {
    #[serde(rename = "compatibilityLevel", default, skip_serializing_if = "Option::is_none")]
    pub level: Option<Level>,
    #[serde(rename = "compatibilityPolicy", default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Policy>,
    /// Reported back, without effect: schemas are always compared in normalized form.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
    /// The subject that requests for this one go to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// A metadata property. Only versions with the same value of it are compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_group: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_new_schemas: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_metadata: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub override_metadata: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_rule_set: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub override_rule_set: Option<Box<RawValue>>,
    /// Reported back without effect, as are the following.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_fields: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_rules: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias_for_deks: Option<String>,
}

impl Config {
    /// These settings, with those of `other` where they are unset.
    pub(super) fn or(self, other: Self) -> Self {
        Self {
            level: self.level.or(other.level),
            policy: self.policy.or(other.policy),
            normalize: self.normalize.or(other.normalize),
            alias: self.alias.or(other.alias),
            compatibility_group: self.compatibility_group.or(other.compatibility_group),
            validate_new_schemas: self.validate_new_schemas.or(other.validate_new_schemas),
            default_metadata: self.default_metadata.or(other.default_metadata),
            override_metadata: self.override_metadata.or(other.override_metadata),
            default_rule_set: self.default_rule_set.or(other.default_rule_set),
            override_rule_set: self.override_rule_set.or(other.override_rule_set),
            validate_fields: self.validate_fields.or(other.validate_fields),
            validate_rules: self.validate_rules.or(other.validate_rules),
            alias_for_deks: self.alias_for_deks.or(other.alias_for_deks),
        }
    }

    /// The metadata and rules that are merged into new versions.
    pub(super) fn layers(&self) -> impl Iterator<Item = &RawValue> {
        [
            &self.default_metadata,
            &self.override_metadata,
            &self.default_rule_set,
            &self.override_rule_set,
        ]
        .into_iter()
        .filter_map(Option::as_deref)
    }

    /// The size of its variable parts.
    pub(super) fn bytes(&self) -> usize {
        let names =
            [&self.alias, &self.compatibility_group, &self.alias_for_deks].into_iter().flatten();
        names.map(String::len).chain(self.layers().map(|json| json.get().len())).sum()
    }
}

/// Which writes a subject accepts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    #[default]
    #[serde(rename = "READWRITE")]
    ReadWrite,
    #[serde(rename = "READONLY")]
    ReadOnly,
    /// As the global mode, it overrides the modes of subjects.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    /// Schemas are registered with given ids and without a compatibility check.
    #[serde(rename = "IMPORT")]
    Import,
}

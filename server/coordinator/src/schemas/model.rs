//! What the registry stores: schemas, their references, compatibility settings and modes.

use jangbu_schemas::SchemaType;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use uuid::Uuid;

/// A schema with an id. It never changes.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Stored {
    pub(super) schema_type: SchemaType,
    /// A hash of the schema and its references, equal for all spellings.
    pub(super) digest: Uuid,
    /// The digest, unless the schema was imported with another GUID.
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
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    #[serde(rename = "compatibilityLevel", default, skip_serializing_if = "Option::is_none")]
    pub level: Option<Level>,
    #[serde(rename = "compatibilityPolicy", default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Policy>,
    /// Reported back, without effect: schemas are always compared in normalized form.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
}

impl Config {
    /// These settings, with those of `other` where they are unset.
    pub(super) fn or(self, other: Self) -> Self {
        Self {
            level: self.level.or(other.level),
            policy: self.policy.or(other.policy),
            normalize: self.normalize.or(other.normalize),
        }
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

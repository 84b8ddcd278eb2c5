//! The values of the registry's REST API. With serde they have the API's JSON form.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::Error;

/// An enum whose variants have names in the API.
macro_rules! named {
    ($(#[$meta:meta])* $type:ident, $what:literal: $($(#[$doc:meta])* $variant:ident $name:literal,)*) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum $type {
            $($(#[$doc])* #[serde(rename = $name)] $variant,)*
        }

        impl $type {
            /// Its name in the API.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }

        /// Accepts any case, and `-` for `_`.
        impl FromStr for $type {
            type Err = Error;

            fn from_str(name: &str) -> Result<Self, Error> {
                match name.to_ascii_uppercase().replace('-', "_").as_str() {
                    $($name => Ok(Self::$variant),)*
                    _ => Err(Error::InvalidArgument(format!(
                        "unknown {} {name:?}; expected one of {}", $what, [$($name),*].join(", ")
                    ))),
                }
            }
        }
    };
}

named! {
    /// A schema language.
    #[derive(Default)]
    SchemaType, "schema type":
    /// Apache Avro.
    #[default]
    Avro "AVRO",
    /// JSON Schema.
    Json "JSON",
    /// Protocol Buffers.
    Protobuf "PROTOBUF",
    /// XML Schema, which only jangbu supports.
    Xml "XML",
}

named! {
    /// What a new version of a subject must be compatible with.
    Compatibility, "compatibility level":
    /// Any change is allowed.
    None "NONE",
    /// The new version can read data of the latest one.
    Backward "BACKWARD",
    /// The new version can read data of all earlier ones.
    BackwardTransitive "BACKWARD_TRANSITIVE",
    /// The latest version can read data of the new one.
    Forward "FORWARD",
    /// All earlier versions can read data of the new one.
    ForwardTransitive "FORWARD_TRANSITIVE",
    /// Both backward and forward.
    Full "FULL",
    /// Both backward and forward, with all earlier versions.
    FullTransitive "FULL_TRANSITIVE",
}

named! {
    /// Which writes a registry or a subject accepts.
    Mode, "mode":
    /// Registrations get the next id and version.
    ReadWrite "READWRITE",
    /// None.
    ReadOnly "READONLY",
    /// None, whatever the modes of the subjects are.
    ReadOnlyOverride "READONLY_OVERRIDE",
    /// Registrations bring their own id and version, and are not checked for compatibility.
    Import "IMPORT",
}

/// How a record names its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Tag {
    /// By id.
    Id(i32),
    /// By GUID.
    Guid([u8; 16]),
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => uuid::Uuid::from_bytes(*guid).fmt(f),
        }
    }
}

/// A registered schema that another one uses.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Reference {
    /// How the referring schema names it: an Avro type name, a `$ref` URL, an import path or a `schemaLocation`.
    pub name: String,
    /// Its subject.
    pub subject: String,
    /// Its version.
    pub version: i32,
}

/// A schema's text, type and references.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Definition {
    /// Its language.
    #[serde(default, deserialize_with = "null_as_default")]
    pub schema_type: SchemaType,
    /// Its text.
    pub schema: String,
    /// The schemas that it uses directly.
    #[serde(default, deserialize_with = "null_as_default", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    /// Confluent's data contract metadata. This client passes it on, and does not interpret it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    /// Confluent's data contract rules. This client passes them on, and does not run them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
}

impl Definition {
    /// A schema without references.
    pub fn new(schema_type: SchemaType, schema: impl Into<String>) -> Self {
        let schema = schema.into();
        Self { schema_type, schema, references: Vec::new(), metadata: None, rule_set: None }
    }

    /// The Avro schema of a Rust type. To derive it, depend on `apache-avro` with its `derive` feature.
    pub fn avro<T: apache_avro::AvroSchema>() -> Self {
        Self::new(SchemaType::Avro, serde_json::json!(T::get_schema()).to_string())
    }

    /// The same with one more reference.
    #[must_use]
    pub fn with_reference(mut self, name: &str, subject: &str, version: i32) -> Self {
        self.references.push(Reference { name: name.into(), subject: subject.into(), version });
        self
    }

    /// Roughly the memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        let references = self.references.iter().map(|to| to.name.len() + to.subject.len() + 64);
        let contract = self.metadata.iter().chain(&self.rule_set).map(|it| it.to_string().len());
        self.schema.len() + references.chain(contract).sum::<usize>()
    }
}

/// One version of a subject.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SubjectVersion {
    /// The subject.
    pub subject: String,
    /// The version, from 1.
    pub version: i32,
    /// The schema's id, which is the same in every subject.
    pub id: i32,
    /// The schema's GUID, if the registry has GUIDs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    /// The schema.
    #[serde(flatten)]
    pub definition: Definition,
}

/// A schema that another one refers to, directly or not.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Dependency {
    /// The [`Reference::name`].
    pub name: String,
    /// What it refers to.
    pub target: Arc<SubjectVersion>,
}

/// The compatibility settings of a registry or a subject. `None` is unset, or unchanged in an update.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Settings {
    /// The compatibility level.
    #[serde(alias = "compatibilityLevel", default, skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<Compatibility>,
    /// Other settings by their names in the API, such as `compatibilityPolicy` and `normalize`.
    #[serde(flatten)]
    pub other: serde_json::Map<String, Value>,
}

impl From<Compatibility> for Settings {
    fn from(level: Compatibility) -> Self {
        Self { compatibility: Some(level), ..Self::default() }
    }
}

/// The result of a compatibility check.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Verdict {
    /// Whether the schema is compatible.
    pub is_compatible: bool,
    /// The reasons if it is not.
    #[serde(default, deserialize_with = "null_as_default")]
    pub messages: Vec<String>,
}

fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

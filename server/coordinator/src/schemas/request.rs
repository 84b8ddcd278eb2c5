//! What can be asked of the registry.
//!
//! Nodes forward requests to each other as JSON, so a new variant or required field needs a new metadata version.
//! A response is the JSON body that the REST API returns.

use std::collections::BTreeSet;

use jangbu_schemas::SchemaType;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::model::{Config, Mode, Reference};

/// A request. In settings, the empty subject stands for the whole registry.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Request {
    Query(Query),
    Change(Change),
    Register {
        subject: String,
        candidate: Candidate,
    },
    /// Finds the version of a subject that has this schema.
    LookUp {
        subject: String,
        candidate: Candidate,
        visibility: Visibility,
        form: Form,
    },
    /// Tests a schema against one version, or against those that registration would compare it with.
    Test {
        subject: String,
        candidate: Candidate,
        against: Option<Selector>,
        is_verbose: bool,
    },
    /// Finds the newest version of a subject whose metadata has these properties.
    Search {
        subject: String,
        properties: Vec<(String, String)>,
        visibility: Visibility,
        form: Form,
    },
    /// Returns a number that changes with every write and every leader.
    Revision,
    /// From the leader: the receiver's cache is out of date.
    Invalidate,
}

/// A read of the table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Query {
    SchemaById {
        id: i32,
        form: Form,
    },
    SchemaByGuid {
        guid: Uuid,
        form: Form,
    },
    Schemas {
        listing: Listing,
        is_latest_only: bool,
    },
    SubjectsOfId {
        id: i32,
        listing: Listing,
    },
    VersionsOfId {
        id: i32,
        listing: Listing,
    },
    Subjects(Listing),
    Versions {
        subject: String,
        listing: Listing,
    },
    Version {
        subject: String,
        selector: Selector,
        visibility: Visibility,
        form: Form,
    },
    ReferencedBy {
        subject: String,
        selector: Selector,
        listing: Listing,
    },
    Config {
        subject: String,
        inherits: bool,
    },
    Mode {
        subject: String,
        inherits: bool,
    },
    /// What a node needs to check records against a schema.
    Binding(Wanted),
    /// What a node needs to authorize [`Query::SchemaByGuid`].
    SubjectsOfGuid {
        guid: Uuid,
    },
    IdsOfGuid {
        guid: Uuid,
    },
}

/// A write that needs no parser.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Change {
    DeleteSubject {
        subject: String,
        is_permanent: bool,
        /// Its newest version, whether or not that is soft-deleted.
        #[serde(default)]
        expected: Expected,
    },
    DeleteVersion {
        subject: String,
        selector: Selector,
        is_permanent: bool,
        #[serde(default)]
        expected: Expected,
    },
    SetConfig {
        subject: String,
        config: Config,
        /// The settings to remove, by their JSON names.
        unset: Vec<String>,
    },
    DeleteConfig {
        subject: String,
    },
    SetMode {
        subject: String,
        mode: Mode,
        is_forced: bool,
    },
    DeleteMode {
        subject: String,
    },
    /// After a link's failover: the source may have assigned more ids.
    SkipIds,
}

/// The version that a deletion is meant for. Each field that is set must match.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Expected {
    pub version: Option<i32>,
    pub id: Option<i32>,
}

/// A schema as a client submits it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Candidate {
    pub kind: SchemaType,
    /// Empty for the schema of the latest version.
    pub text: String,
    pub references: Vec<Reference>,
    /// Compact JSON, as is `rule_set`.
    pub metadata: Option<String>,
    pub rule_set: Option<String>,
    /// For mode IMPORT.
    pub id: Option<i32>,
    pub version: Option<i32>,
    pub guid: Option<Uuid>,
    /// It comes from a link, and is imported in any mode.
    pub is_copy: bool,
}

/// Names a version of a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selector {
    Latest,
    Number(i32),
}

/// Which versions count, by whether they are soft-deleted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Visibility {
    #[default]
    Live,
    All,
    Deleted,
}

impl Visibility {
    pub(super) fn shows(self, is_deleted: bool) -> bool {
        self == Self::All || is_deleted == (self == Self::Deleted)
    }
}

/// How a schema is returned.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Form {
    /// Protobuf as a Base64 descriptor.
    pub is_serialized: bool,
    /// Only its text, without the JSON object around it.
    pub is_bare: bool,
    /// Avro with its references inline.
    pub is_resolved: bool,
    /// With the registry's highest id.
    pub has_max_id: bool,
}

/// The filters and the page of a list.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Listing {
    /// Of subjects.
    pub prefix: String,
    pub visibility: Visibility,
    pub offset: usize,
    pub limit: Option<usize>,
    /// The subjects that the caller may read, if ACLs are enforced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub among: Option<BTreeSet<String>>,
    /// A list of subjects includes those that have only settings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_configured: bool,
}

impl Listing {
    pub(super) fn admits(&self, subject: &str) -> bool {
        self.among.as_ref().is_none_or(|among| among.contains(subject))
    }

    pub(super) fn page<T>(&self, items: impl Iterator<Item = T>) -> Vec<T> {
        items.skip(self.offset).take(self.limit.unwrap_or(usize::MAX)).collect()
    }
}

/// The schema that a record asks for.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Wanted {
    Id(i32),
    Guid(Uuid),
    /// The latest version of a subject.
    Latest(String),
}

impl Request {
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Register { .. } | Self::Change(_))
    }

    /// The subject whose versions it reads or changes.
    pub(super) fn subject_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::Register { subject, .. }
            | Self::LookUp { subject, .. }
            | Self::Test { subject, .. }
            | Self::Search { subject, .. }
            | Self::Query(
                Query::Versions { subject, .. }
                | Query::Version { subject, .. }
                | Query::ReferencedBy { subject, .. },
            )
            | Self::Change(
                Change::DeleteSubject { subject, .. } | Change::DeleteVersion { subject, .. },
            ) => Some(subject),
            _ => None,
        }
    }

    pub(super) fn form_mut(&mut self) -> Option<&mut Form> {
        match self {
            Self::LookUp { form, .. }
            | Self::Search { form, .. }
            | Self::Query(
                Query::SchemaById { form, .. }
                | Query::SchemaByGuid { form, .. }
                | Query::Version { form, .. },
            ) => Some(form),
            _ => None,
        }
    }

    /// Whether it can succeed only once the registry's topic exists.
    pub(super) fn needs_topic(&self) -> bool {
        matches!(
            self,
            Self::Register { .. }
                | Self::Change(Change::SetConfig { .. } | Change::SetMode { .. } | Change::SkipIds)
        )
    }

    /// Whether executing it twice has the effect of executing it once.
    pub(super) fn is_idempotent(&self) -> bool {
        !matches!(self, Self::Change(Change::DeleteVersion { selector: Selector::Latest, .. }))
    }
}

//! A submitted schema with what it inherits, and which stored schemas equal it.
//!
//! Two schemas are equal if their texts, references and contracts are. An Avro schema without references also equals a
//! version of its subject that resolves to it.
//!
//! Invariant: digests are stored, so the way to compute them must never change.

use std::cell::OnceCell;
use std::sync::Arc;

use jangbu_schemas::limits::SCHEMA_BYTES_MAX;
use jangbu_schemas::{InlineAvro, Schema, SchemaType};
use serde_json::json;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::contract::{Contract, VERSION};
use super::error::{Code, Error};
use super::machine::Store;
use super::model::{Config, Reference, Stored, Version};
use super::records::json;
use super::request::{Candidate, Visibility};
use super::similar::Shape;
use super::source::{Imports, Source, pin};
use super::table::Table;

/// The schemas with the same names that a registration parses, in search of another spelling of itself.
const SPELLINGS_MAX: usize = 32;

/// How two Avro schemas with different digests may still be the same.
#[derive(Clone, Copy)]
enum Likeness {
    /// They differ only in spelling, and in attributes that state a default.
    Spelling,
    /// Avro's Java library prints them alike.
    Printed,
}

impl Likeness {
    /// The closer one is tried first. Release 0.4.0 knew only that, and a look-up must keep finding the same version.
    const ALL: [Self; 2] = [Self::Spelling, Self::Printed];

    fn identity(self, schema: InlineAvro) -> Vec<u8> {
        match self {
            Self::Spelling => schema.identity(),
            Self::Printed => schema.printed_identity(),
        }
    }
}

/// A version of a subject with its schema.
pub(super) struct Entry {
    pub(super) number: i32,
    pub(super) version: Version,
    pub(super) stored: Arc<Stored>,
}

impl Entry {
    /// The newest `count` versions of `subject`, newest first.
    pub(super) fn list(
        store: &Store,
        subject: &str,
        visibility: Visibility,
        count: usize,
    ) -> Result<Vec<Self>, Error> {
        store.read(|table| {
            let newest = table.versions(subject, visibility).rev().take(count);
            newest.map(|version| Self::of(table, version)).collect()
        })
    }

    pub(super) fn of(table: &Table, (number, version): (i32, Version)) -> Result<Self, Error> {
        Ok(Self { number, version, stored: Arc::clone(table.schema(version.id)?) })
    }

    pub(super) fn contract(&self) -> Contract {
        Contract::new(self.stored.contract())
    }
}

/// A candidate that parses.
pub(super) struct Submission {
    pub(super) schema: Schema,
    pub(super) references: Vec<Reference>,
    /// The settings of its subject.
    pub(super) config: Config,
    /// The contract in the request.
    pub(super) given: Contract,
    /// The contract that a new version would have.
    pub(super) inherited: Contract,
    identity: Vec<u8>,
    /// The digest for every contract without rules.
    plain_digest: OnceCell<Uuid>,
    imports: Imports,
    /// Only of Avro.
    outline: Option<u64>,
    /// One for each [`Likeness`].
    inline_identities: [OnceCell<Option<Vec<u8>>>; 2],
}

impl Submission {
    /// Parses `candidate`, whose references must name versions of this visibility.
    pub(super) fn new(
        store: &Store,
        subject: &str,
        candidate: &Candidate,
        visibility: Visibility,
    ) -> Result<Self, Error> {
        let (latest, config) = store.read(|table| {
            let newest = |visibility| table.versions(subject, visibility).next_back();
            let latest = newest(Visibility::Live).or_else(|| newest(visibility));
            let latest = latest.map(|(_, version)| table.schema(version.id).cloned());
            Ok((latest.transpose()?, table.config(subject)))
        })?;
        let (kind, text, references) = match &latest {
            _ if !candidate.text.is_empty() => {
                (candidate.kind, &*candidate.text, &candidate.references)
            }
            Some(latest) => (latest.schema_type, &*latest.text, &latest.references),
            None => {
                let text = "Invalid schema: the first version needs the field \"schema\"";
                return Err(Code::InvalidSchema.error(text));
            }
        };
        let (references, imports) = store.read(|table| {
            let references = pin(table, references, visibility)?;
            let imports = Imports::collect(table, kind, &references)?;
            Ok((references, imports))
        })?;
        let schema = imports.parse(kind, text)?;
        if schema.text().len() > SCHEMA_BYTES_MAX {
            let text = format!("Invalid schema: its text exceeds {SCHEMA_BYTES_MAX} bytes");
            return Err(Code::InvalidSchema.error(text));
        }
        let given = Contract::new([candidate.metadata.as_deref(), candidate.rule_set.as_deref()]);
        let latest = latest.map(|latest| Contract::new(latest.contract())).unwrap_or_default();
        Ok(Self {
            inherited: given.inherit(latest, &config).trimmed(),
            given: given.trimmed(),
            identity: schema.identity(),
            plain_digest: OnceCell::new(),
            imports,
            outline: (kind == SchemaType::Avro).then(|| InlineAvro::outline(schema.text())),
            inline_identities: Default::default(),
            schema,
            references,
            config,
        })
    }

    /// The versions of `subject` that may have this schema with the given or the inherited contract, newest first.
    pub(super) fn similar(
        &self,
        store: &Store,
        subject: &str,
        visibility: Visibility,
    ) -> Result<Vec<Entry>, Error> {
        let mut fingerprints = vec![self.given.fingerprint(), self.inherited.fingerprint()];
        fingerprints.dedup();
        let spellings = store.read(|table| {
            let ids = fingerprints.iter().flat_map(|it| table.similar().spellings(subject, *it));
            ids.map(|id| table.schema(id).cloned()).collect::<Result<Vec<_>, Error>>()
        })?;
        let contracts = spellings.iter().map(|stored| Contract::new(stored.contract()));
        let contracts = contracts.chain([Contract::default()]);
        let mut shapes: Vec<_> = contracts.map(|it| Shape::Digest(self.digest(&it))).collect();
        if let Some(outline) = self.outline {
            shapes.push(Shape::outline(outline, &self.references));
            shapes.extend(self.references.is_empty().then_some(Shape::Resolvable));
        }
        store.read(|table| {
            let similar = table.similar_versions(subject, &fingerprints, &shapes, visibility);
            similar.into_iter().rev().map(|version| Entry::of(table, version)).collect()
        })
    }

    /// The rules that only a schema that is new to its subject must follow.
    pub(super) fn check_new(&self, store: &Store, subject: &str) -> Result<(), Error> {
        let is_checked = self.config.validate_new_schemas != Some(false);
        let Some(error) = self.schema.check_new().err().filter(|_| is_checked) else {
            return Ok(());
        };
        let versions = Entry::list(store, subject, Visibility::Live, usize::MAX)?;
        if versions.iter().any(|entry| self.has_schema_of(&entry.stored)) {
            return Ok(());
        }
        Err(Code::InvalidSchema.error(format!(
            "Invalid schema: {error}; to accept it, set validateNewSchemas to false in the config"
        )))
    }

    /// Whether a version belongs to the compatibility group of a new one.
    pub(super) fn is_grouped_with(&self, entry: &Entry) -> bool {
        let group = self.config.compatibility_group.as_ref();
        group.is_none_or(|name| entry.contract().property(name) == self.inherited.property(name))
    }

    fn hash(&self, contract: Option<&Contract>) -> Uuid {
        let mut references: Vec<_> = self.references.iter().collect();
        references.sort();
        let mut contract = json!(contract.map(|it| (&it.rule_set, &it.metadata)));
        contract.sort_all_objects();
        hash(&json(&(self.schema.kind(), references, contract)), &self.identity)
    }

    pub(super) fn digest(&self, contract: &Contract) -> Uuid {
        match contract.has_rules() {
            true => self.hash(Some(contract)),
            false => *self.plain_digest.get_or_init(|| self.hash(None)),
        }
    }

    /// An unused GUID. Earlier releases gave a schema with metadata that of the bare schema.
    pub(super) fn guid(&self, store: &Store, contract: &Contract) -> Result<Uuid, Error> {
        let mut guid = self.hash(Some(contract).filter(|it| **it != Contract::default()));
        while store.read(|table| Ok(table.ids_by_guid(guid).next().is_some()))? {
            guid = hash(guid.as_bytes(), &[]);
        }
        Ok(guid)
    }

    /// Whether `stored` has its text and references, with whatever contract.
    fn has_schema_of(&self, stored: &Stored) -> bool {
        stored.digest == self.digest(&Contract::new(stored.contract()))
    }

    pub(super) fn equals(&self, stored: &Stored, contract: &Contract) -> bool {
        Contract::new(stored.contract()).canonical() == contract.clone().canonical()
            && self.has_schema_of(stored)
    }

    /// The first of `versions` that has this schema with the given contract, if `as_given`, or else the inherited one.
    pub(super) fn find<'a>(
        &self,
        store: &Store,
        versions: &'a [Entry],
        as_given: bool,
    ) -> Result<Option<&'a Entry>, Error> {
        let number =
            self.given.property(VERSION).and_then(|it| it.parse().ok()).filter(|it: &i32| *it > 0);
        let has_number = |entry: &Entry| {
            number.is_none_or(|it| {
                it == entry.number || entry.contract().property(VERSION) == Some(it.to_string())
            })
        };
        let given = Some(&self.given).filter(|given| as_given && **given != self.inherited);
        let contracts =
            || given.into_iter().chain([&self.inherited]).cloned().map(Contract::comparable);
        let tries = Likeness::ALL.into_iter().flat_map(|how| contracts().map(move |it| (how, it)));
        for (likeness, wanted) in tries {
            let alike = || {
                versions.iter().filter(|it| has_number(it) && it.contract().comparable() == wanted)
            };
            if let Some(entry) = alike().find(|entry| self.has_schema_of(&entry.stored)) {
                return Ok(Some(entry));
            }
            for entry in alike() {
                if self.is_like(store, likeness, entry.version.id, &entry.stored)? {
                    return Ok(Some(entry));
                }
            }
        }
        Ok(None)
    }

    /// A schema of any subject that has this contract and these references, and that Java prints as it prints this one.
    pub(super) fn find_spelling(
        &self,
        store: &Store,
        contract: &Contract,
    ) -> Result<Option<(i32, Arc<Stored>)>, Error> {
        let alike = store.read(|table| {
            let ids = self
                .outline
                .into_iter()
                .flat_map(|it| table.ids_by_outline(it))
                .take(SPELLINGS_MAX);
            ids.map(|id| Ok((id, Arc::clone(table.schema(id)?)))).collect::<Result<Vec<_>, Error>>()
        })?;
        let contract = contract.clone().canonical();
        for likeness in Likeness::ALL {
            for (id, stored) in &alike {
                let is_alike = stored.references == self.references
                    && Contract::new(stored.contract()).canonical() == contract;
                if is_alike && self.is_like(store, likeness, *id, stored)? {
                    return Ok(Some((*id, Arc::clone(stored))));
                }
            }
        }
        Ok(None)
    }

    /// Whether both are the same Avro schema. Digests do not show that, and must stay as earlier releases wrote them.
    fn is_like(
        &self,
        store: &Store,
        likeness: Likeness,
        id: i32,
        stored: &Stored,
    ) -> Result<bool, Error> {
        if self.outline.is_none() {
            return Ok(false);
        }
        let text = self.schema.text();
        let may_be_equal = match stored.references == self.references {
            true => {
                store.read(|table| Ok(table.has_outline(id, self.outline)))?
                    && (matches!(likeness, Likeness::Printed)
                        || InlineAvro::written_names(&stored.text)
                            == InlineAvro::written_names(text))
            }
            false => self.references.is_empty() && stored.is_resolvable(),
        };
        if !may_be_equal {
            return Ok(false);
        }
        let own = self.inline_identities[likeness as usize]
            .get_or_init(|| self.imports.inline(text).ok().map(|it| likeness.identity(it)));
        let source = store.read(|table| Source::of(table, id))?;
        Ok(source.inline().is_ok_and(|other| Some(likeness.identity(other)) == *own))
    }
}

fn hash(head: &[u8], body: &[u8]) -> Uuid {
    let hash = Sha256::new().chain_update(head).chain_update(body).finalize();
    Uuid::from_bytes(std::array::from_fn(|at| hash[at]))
}

//! Collects the schemas that a schema refers to, so that it can be parsed without the table.

use std::sync::Arc;

use jangbu_schemas::limits::IMPORTS_MAX;
use jangbu_schemas::references::{Link, collect};
use jangbu_schemas::{Import, InlineAvro, Schema, SchemaType};

use super::error::{Code, Error};
use super::model::{Reference, Stored};
use super::request::{Selector, Visibility};
use super::table::Table;

/// Referenced schemas by reference name, each before those that refer to it.
#[derive(Debug, Default)]
pub(super) struct Imports(pub(super) Vec<(String, Arc<Stored>)>);

/// A stored schema with its imports.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) stored: Arc<Stored>,
    pub(super) imports: Imports,
}

impl Source {
    pub(super) fn of(table: &Table, id: i32) -> Result<Self, Error> {
        let stored = Arc::clone(table.schema(id)?);
        let imports = Imports::collect(table, stored.schema_type, &stored.references)?;
        Ok(Self { stored, imports })
    }

    /// Its self-contained form, if it is Avro.
    pub(super) fn inline(&self) -> Result<InlineAvro, Error> {
        self.imports.inline(&self.stored.text)
    }

    /// The subjects that it refers to, directly or not.
    pub(super) fn referenced(&self) -> impl Iterator<Item = &str> {
        let all = self.imports.0.iter().map(|(_, stored)| stored).chain([&self.stored]);
        all.flat_map(|stored| &stored.references).map(|to| to.subject.as_str())
    }

    pub(super) fn parse(&self) -> Result<Schema, Error> {
        self.imports.parse(self.stored.schema_type, &self.stored.text)
    }
}

fn invalid(reason: String) -> Error {
    Code::InvalidSchema.error(format!("Invalid schema: {reason}"))
}

/// The references of a submitted schema, each with the number of an existing version.
pub(super) fn pin(
    table: &Table,
    references: &[Reference],
    visibility: Visibility,
) -> Result<Vec<Reference>, Error> {
    if references.len() > IMPORTS_MAX {
        return Err(invalid(format!("it has more than {IMPORTS_MAX} references")));
    }
    let pin = |reference: &Reference| {
        let Reference { name, subject, version } = reference;
        let (selector, visibility) = match version {
            -1 => (Selector::Latest, Visibility::Live),
            _ => (Selector::Number(*version), visibility),
        };
        let (number, _) = table.version(subject, selector, visibility).map_err(|_| {
            invalid(format!(
                "reference '{name}' names version {version} of subject '{subject}', which does not exist"
            ))
        })?;
        Ok(Reference { version: number, ..reference.clone() })
    };
    references.iter().map(pin).collect()
}

impl Imports {
    /// Follows `references`.
    pub(super) fn collect(
        table: &Table,
        kind: SchemaType,
        references: &[Reference],
    ) -> Result<Self, Error> {
        let found = collect(kind, &links(references), |link| {
            let selector = Selector::Number(link.version);
            let (_, version) = table.version(link.subject, selector, Visibility::All).ok()?;
            let stored = table.schema(version.id).ok()?;
            Some((stored, stored.schema_type, links(&stored.references)))
        })?;
        Ok(Self(
            found.into_iter().map(|(name, stored)| (name.to_owned(), Arc::clone(stored))).collect(),
        ))
    }

    pub(super) fn inline(&self, text: &str) -> Result<InlineAvro, Error> {
        let imports = self.0.iter().map(|(name, stored)| Import { name, text: &stored.text });
        Ok(InlineAvro::new(text, &imports.collect::<Vec<_>>())?)
    }

    pub(super) fn parse(&self, kind: SchemaType, text: &str) -> Result<Schema, Error> {
        let imports = self.0.iter().map(|(name, stored)| Import { name, text: &stored.text });
        Ok(Schema::parse(kind, text, &imports.collect::<Vec<_>>())?)
    }
}

fn links(references: &[Reference]) -> Vec<Link<'_>> {
    references
        .iter()
        .map(|to| Link { name: &to.name, subject: &to.subject, version: to.version })
        .collect()
}

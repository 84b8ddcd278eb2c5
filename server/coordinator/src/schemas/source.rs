//! Collects the schemas that a schema refers to, so that it can be parsed without the table.

use std::collections::HashMap;
use std::sync::Arc;

use jangbu_schemas::limits::{IMPORTS_MAX, REFERENCE_DEPTH_MAX};
use jangbu_schemas::{Import, Schema, SchemaType};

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
    /// Follows `references`. If a name stands for several schemas, the direct reference wins, then the first.
    /// In XML that holds only among the versions of a subject, because a name is relative to its document.
    pub(super) fn collect(
        table: &Table,
        kind: SchemaType,
        references: &[Reference],
    ) -> Result<Self, Error> {
        let mut direct = HashMap::new();
        for reference in references {
            if direct.insert(reference.name.as_str(), reference).is_some_and(|r| r != reference) {
                return Err(invalid(format!("two references are named '{}'", reference.name)));
            }
        }
        let mut walk = Walk {
            table,
            kind,
            direct,
            heights: HashMap::new(),
            positions: HashMap::new(),
            found: Vec::new(),
        };
        walk.visit(references, 0)?;
        Ok(Self(walk.found))
    }

    pub(super) fn parse(&self, kind: SchemaType, text: &str) -> Result<Schema, Error> {
        let imports = self.0.iter().map(|(name, stored)| Import { name, text: &stored.text });
        Ok(Schema::parse(kind, text, &imports.collect::<Vec<_>>())?)
    }
}

struct Walk<'a> {
    table: &'a Table,
    kind: SchemaType,
    direct: HashMap<&'a str, &'a Reference>,
    /// For each visited [key](Self::key), the length of the longest chain that begins with it.
    heights: HashMap<(&'a str, &'a str), usize>,
    /// Its first entry in `found`.
    positions: HashMap<(&'a str, &'a str), usize>,
    found: Vec<(String, Arc<Stored>)>,
}

impl<'a> Walk<'a> {
    /// References with equal keys stand for one import.
    fn key(&self, reference: &'a Reference) -> (&'a str, &'a str) {
        (&reference.name, if self.kind == SchemaType::Xml { &reference.subject } else { "" })
    }

    /// Repeats each of a document's references that a later import of the same name hides.
    fn repeat_hidden(&mut self, references: &'a [Reference]) {
        for reference in references {
            if let Some(&own) = self.positions.get(&self.key(reference))
                && self.found.len() <= IMPORTS_MAX
                && let Some((_, nearest)) = self.found.iter().rfind(|it| it.0 == reference.name)
                && !Arc::ptr_eq(nearest, &self.found[own].1)
            {
                self.found.push(self.found[own].clone());
            }
        }
    }

    /// Visits references that are `depth` links from the root, and returns the length of their longest chain.
    fn visit(&mut self, references: &'a [Reference], depth: usize) -> Result<usize, Error> {
        let mut longest = 0;
        for reference in references {
            let height = match self.heights.get(&self.key(reference)) {
                Some(height) => *height,
                None if depth < REFERENCE_DEPTH_MAX => self.add(reference, depth)?,
                None => 1,
            };
            if depth + height > REFERENCE_DEPTH_MAX {
                let limit = REFERENCE_DEPTH_MAX;
                return Err(invalid(format!(
                    "its references are nested deeper than {limit} levels"
                )));
            }
            longest = longest.max(height);
        }
        if self.kind == SchemaType::Xml {
            self.repeat_hidden(references);
        }
        Ok(longest)
    }

    fn add(&mut self, reference: &'a Reference, depth: usize) -> Result<usize, Error> {
        if self.heights.len() >= IMPORTS_MAX {
            return Err(invalid(format!("it refers to more than {IMPORTS_MAX} schemas")));
        }
        let key = self.key(reference);
        let Reference { name, subject, version } = self
            .direct
            .get(key.0)
            .copied()
            .filter(|direct| self.key(direct) == key)
            .unwrap_or(reference);
        let table = self.table;
        let (_, version) = table.version(subject, Selector::Number(*version), Visibility::All)?;
        let stored = table.schema(version.id)?;
        if stored.schema_type != self.kind {
            let (found, kind) = (stored.schema_type, self.kind);
            return Err(invalid(format!("reference '{name}' has type {found}, not {kind}")));
        }
        self.heights.insert(key, 0);
        let height = 1 + self.visit(&stored.references, depth + 1)?;
        self.heights.insert(key, height);
        self.positions.insert(key, self.found.len());
        self.found.push((name.clone(), Arc::clone(stored)));
        Ok(height)
    }
}

//! The columns of a table: the union of the schemas that it has seen.

use std::collections::HashMap;

use jangbu_schemas::typed::{Node, Shape, Tree};
use jangbu_schemas::{Schema, SchemaType};
use serde::{Deserialize, Serialize};

use crate::field::{Field, Form, Type, flatten, is_default};
use crate::merge::{Merger, key};

/// The column of a value that is not a record.
pub const VALUE: &str = "value";
/// The column of the values that no other column holds exactly: a JSON object whose keys are JSON
/// Pointers. It exists once a schema can have such values.
pub const ADDITIONAL: &str = "_additional";
/// The columns at all levels.
pub const COLUMNS_MAX: usize = 10_000;
/// The version of the mapping rules, here and in `jangbu_schemas::typed`.
const VERSION: u32 = 1;

/// The columns for a set of schemas. Their JSON form is stored in tables.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Columns {
    /// First, so that a later version is refused before its fields are read.
    version: Version,
    fields: Vec<Field>,
    /// The columns up to this id are [sealed](Self::seal).
    #[serde(default, skip_serializing_if = "is_default")]
    sealed: i32,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(into = "u32", try_from = "u32")]
struct Version;

impl From<Version> for u32 {
    fn from(_: Version) -> Self {
        VERSION
    }
}

impl TryFrom<u32> for Version {
    type Error = String;

    fn try_from(version: u32) -> Result<Self, String> {
        if version > VERSION {
            return Err(format!(
                "the columns follow version {version} of the mapping rules, and this build knows \
                 version {VERSION}; upgrade jangbu"
            ));
        }
        Ok(Self)
    }
}

/// How the values of one record type go into the columns.
#[derive(Debug)]
pub struct Plan {
    pub(crate) tree: Tree,
    pub(crate) additional: Option<usize>,
    /// The number of columns, which is also the slot of the row itself.
    pub(crate) slots: usize,
}

impl Columns {
    /// The top-level columns.
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// Adds, widens and renames columns for `schema`. Doing so again changes nothing. New ids follow
    /// `last_id`, and `message` comes from [`message_of`](crate::message_of).
    ///
    /// A column takes each name that it has not had before. Where the schema's id is known, use
    /// [`Self::add_registered`].
    ///
    /// # Errors
    /// If there would be too many columns. Nothing has changed then.
    pub fn add(
        &mut self,
        schema: &Schema,
        message: &[i32],
        last_id: &mut i32,
    ) -> Result<(), String> {
        self.add_registered(schema, None, message, last_id)
    }

    /// Like [`Self::add`], but a schema does not rename a column that one with a higher id has named.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn add_registered(
        &mut self,
        schema: &Schema,
        schema_id: Option<i64>,
        message: &[i32],
        last_id: &mut i32,
    ) -> Result<(), String> {
        let mut merger = self.merger(schema, schema_id, *last_id);
        let fields = self.merged(&mut schema.tree(message)?, &mut merger)?;
        if flatten(&fields).len() > COLUMNS_MAX {
            return Err(format!("the schemas need more than {COLUMNS_MAX} columns"));
        }
        (self.fields, *last_id) = (fields, merger.last_id);
        Ok(())
    }

    /// Fixes the names and types of the present columns, for files that are matched by name and not
    /// by id. A field that needs a wider type then gets a new column.
    pub fn seal(&mut self) {
        self.sealed = flatten(&self.fields).iter().map(|field| field.id).max().unwrap_or(0);
    }

    /// How to decode the values of a schema that was added. It is valid until the columns change.
    ///
    /// # Errors
    /// If the columns lack something that the schema needs.
    pub fn plan(&self, schema: &Schema, message: &[i32]) -> Result<Plan, String> {
        let mut tree = schema.tree(message)?;
        let mut merger = self.merger(schema, None, 0);
        self.merged(&mut tree, &mut merger)?;
        if merger.has_grown {
            return Err("the schema has not been added to the columns".to_owned());
        }
        let all = flatten(&self.fields);
        let slots: HashMap<_, _> = all.iter().map(|field| key(field.id)).zip(0..).collect();
        if slots.len() != all.len() {
            return Err("two columns have the same id".to_owned());
        }
        if let Shape::Record(members) = &mut tree.root.shape {
            members.iter_mut().for_each(|member| set_slots(&mut member.node, &slots));
            tree.root.slot = all.len();
        } else {
            set_slots(&mut tree.root, &slots);
        }
        let additional = all.iter().position(|field| field.form() == Form::Additional);
        Ok(Plan { tree, additional, slots: all.len() })
    }

    fn merger(&self, schema: &Schema, schema_id: Option<i64>, last_id: i32) -> Merger {
        let is_avro = schema.kind() == SchemaType::Avro;
        let record = is_avro.then(|| schema.record_name(&[])).flatten().map(String::from);
        Merger { last_id, schema_id, record, sealed: self.sealed, has_grown: false }
    }

    fn merged(&self, tree: &mut Tree, merger: &mut Merger) -> Result<Vec<Field>, String> {
        let mut fields = self.fields.clone();
        merger.root(&mut fields, &mut tree.root)?;
        if tree.has_additional && fields.iter().all(|field| field.form() != Form::Additional) {
            let mut field = Field::new(merger.next_id()?, ADDITIONAL, Type::String);
            field.source.form = Form::Additional;
            fields.push(field);
        }
        Ok(fields)
    }
}

/// Replaces the column ids that merging has left in the nodes with slots.
fn set_slots(node: &mut Node, slots: &HashMap<usize, usize>) {
    node.slot = slots[&node.slot];
    match &mut node.shape {
        Shape::Scalar(_) => {}
        Shape::Record(members) | Shape::Union(members) => {
            members.iter_mut().for_each(|member| set_slots(&mut member.node, slots));
        }
        Shape::List(items) => set_slots(items, slots),
        Shape::Map(keys, values) => {
            set_slots(keys, slots);
            set_slots(values, slots);
        }
    }
}

//! Assigns the members of a row's JSON object to the table's columns.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::Row;
use super::csv::Field;

/// The members that no column holds exactly.
pub(super) type Members<'a> = BTreeMap<String, &'a RawValue>;

/// The value of each field unless it is null, and the other members.
type Split<'a> = (Vec<Option<&'a RawValue>>, Members<'a>);

/// The columns from schemas.
pub(super) struct Layout<'a> {
    fields: &'a [Field],
    positions: HashMap<&'a str, usize>,
}

#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'a> Layout<'a> {
    pub(super) fn new(fields: &'a [Field]) -> Self {
        Self { fields, positions: fields.iter().map(|field| &*field.name).zip(0..).collect() }
    }

    /// Of two members with one name, the last counts.
    pub(super) fn split<'r>(&self, row: &'r Row) -> serde_json::Result<Split<'r>> {
        let object = row.spread.as_ref().map_or("{}", |part| part.json.as_str());
        serde_json::Deserializer::from_str(object).deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for &Layout<'_> {
    type Value = Split<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let (mut values, mut others) = (vec![None; self.fields.len()], Members::new());
        let mut next = 0;
        while let Some((Name(name), value)) = object.next_entry::<Name<'de>, &'de RawValue>()? {
            // Members mostly come in the order of the columns.
            let is_next = self.fields.get(next).is_some_and(|field| field.name == *name);
            match is_next.then_some(next).or_else(|| self.positions.get(&*name).copied()) {
                Some(position) => {
                    values[position] = (value.get() != "null").then_some(value);
                    next = position + 1;
                }
                None => {
                    others.insert(name.into_owned(), value);
                }
            }
        }
        Ok((values, others))
    }
}

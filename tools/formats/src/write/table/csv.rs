//! Rows of a table as CSV.
//!
//! A field that a spreadsheet would evaluate gets an apostrophe in its column, and its exact value goes to `_extra`.

use std::borrow::Cow;
use std::io::{self, Write};

use serde_json::value::RawValue;

use super::{COLUMNS, Extras, Field, LEADING, Layout, Members, Row, cell};
use crate::write::csv::{inert, is_formula, line};

/// Whether a field's name can be a cell of the header. A name like `@timestamp` calls no function.
pub(super) fn is_safe_name(name: &str) -> bool {
    let is_word = |rest: &str| rest.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
    !is_formula(name) || name.strip_prefix('@').is_some_and(is_word)
}

pub(super) fn write(
    out: &mut impl Write,
    fields: &[Field],
    rows: &[Row],
    with_header: bool,
    extras: &mut Extras,
) -> io::Result<()> {
    if with_header {
        let (leading, trailing) = COLUMNS.split_at(LEADING);
        let names = leading.iter().copied().chain(fields.iter().map(|field| &*field.name));
        line(out, names.chain(trailing.iter().copied()).map(Some))?;
    }
    let layout = Layout::new(fields);
    for row in rows {
        let (values, mut members) = layout.split(row)?;
        let leading = [
            Some(row.partition.to_string()),
            Some(row.offset.to_string()),
            row.timestamp_ms.map(|ms| ms.to_string()),
            row.key.clone().map(inert),
        ];
        let own = fields.iter().zip(values);
        let own: Vec<_> = own.map(|(field, json)| Some(text(field, json?, &mut members))).collect();
        let (value, extra) = (row.value.clone().map(inert), extras.cell(&members)?);
        let trailing = [&row.key_schema_id, &row.schema_id, &row.headers, &value, &extra];
        let cells = leading.iter().map(Option::as_deref).chain(own.iter().map(Option::as_deref));
        line(out, cells.chain(trailing.map(Option::as_deref)))?;
    }
    Ok(())
}

/// The cell of a field, which is added to `members` unless the cell holds it exactly.
fn text<'a>(field: &Field, json: &'a RawValue, members: &mut Members<'a>) -> Cow<'a, str> {
    let text = cell::text(json.get());
    if !is_formula(&text) {
        return text;
    }
    members.insert(field.name.clone(), json);
    format!("'{text}").into()
}

//! Rows of a table as CSV.
//!
//! A field that a spreadsheet would evaluate gets an apostrophe in its column, and its exact value goes to `_extra`.

use std::io::{self, Write};

use super::{COLUMNS, Extras, Field, LEADING, Members, Row, cell};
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
    for row in rows {
        let mut members = row.members()?;
        let mut cells = vec![
            Some(row.partition.to_string()),
            Some(row.offset.to_string()),
            row.timestamp_ms.map(|ms| ms.to_string()),
            row.key.clone().map(inert),
        ];
        cells.extend(fields.iter().map(|field| take(&mut members, &field.name)));
        let (value, extra) = (row.value.clone().map(inert), extras.cell(&members)?);
        let trailing = [&row.key_schema_id, &row.schema_id, &row.headers, &value, &extra];
        line(out, cells.iter().chain(trailing).map(Option::as_deref))?;
    }
    Ok(())
}

/// The cell of a member, which is removed if the cell holds it exactly.
fn take(members: &mut Members<'_>, name: &str) -> Option<String> {
    let (name, json) = members.remove_entry(name).filter(|(_, json)| json.get() != "null")?;
    let text = cell::text(json);
    if !is_formula(&text) {
        return Some(text);
    }
    members.insert(name, json);
    Some(format!("'{text}"))
}

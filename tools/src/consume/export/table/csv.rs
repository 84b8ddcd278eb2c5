//! Rows of a table as CSV. Null is an empty cell and an empty string is `""`, as PostgreSQL writes them.

use std::io::{self, Write};

use super::{COLUMNS, Extras, Field, LEADING, Row, cell};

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
            row.key.clone(),
        ];
        let values = fields.iter().map(|field| members.remove(&field.name));
        cells.extend(values.map(|value| value.filter(|json| json.get() != "null").map(cell::text)));
        let extra = extras.cell(&members)?;
        let trailing = [&row.key_schema_id, &row.schema_id, &row.headers, &row.value, &extra];
        line(out, cells.iter().chain(trailing).map(Option::as_deref))?;
    }
    Ok(())
}

fn line<'a>(out: &mut impl Write, cells: impl Iterator<Item = Option<&'a str>>) -> io::Result<()> {
    for (index, cell) in cells.enumerate() {
        if index > 0 {
            out.write_all(b",")?;
        }
        match cell {
            None => {}
            Some(text) if text.is_empty() || text.contains([',', '"', '\r', '\n']) => {
                write!(out, "\"{}\"", text.replace('"', "\"\""))?;
            }
            Some(text) => out.write_all(text.as_bytes())?,
        }
    }
    out.write_all(b"\n")
}

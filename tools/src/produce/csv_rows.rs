//! Rows of CSV as JSON objects, by the names in the first row.
//!
//! Files come from spreadsheets: with semicolons, titles above the header, empty rows below the last one. What means the same is read the
//! same, and what may be misread is refused with what to do about it.

use std::io::Read;

use anyhow::{Context, bail};
use bytes::Bytes;
use jangbu_client::Record;
use serde::Serializer;

use super::input::{Bad, Row};
use super::records;

/// What divides columns where it is not a comma.
const OTHER_DELIMITERS: [char; 3] = [';', '\t', '|'];

pub(super) struct CsvRows<R> {
    from: csv::Reader<R>,
    /// Those of the row that was read last.
    cells: csv::StringRecord,
    columns: Vec<String>,
    key: Option<usize>,
    /// Whether the rows are exported records.
    pub(super) are_records: bool,
}

impl<R: Read> CsvRows<R> {
    /// Reads the header.
    pub(super) fn open(
        from: R,
        file: &str,
        key: Option<&str>,
        delimiter: Option<char>,
    ) -> anyhow::Result<Self> {
        let byte =
            u8::try_from(delimiter.unwrap_or(',')).context("--delimiter must be a single byte")?;
        let mut from = csv::ReaderBuilder::new()
            .delimiter(byte)
            .flexible(true)
            .trim(csv::Trim::Headers)
            .buffer_capacity(1 << 16)
            .from_reader(from);
        let header = from.headers().with_context(|| format!("cannot read the header of {file}"))?;
        let columns: Vec<String> = header.iter().map(str::to_owned).collect();
        check(file, &columns, delimiter)?;
        let key = match key {
            None => None,
            Some(name) => {
                Some(columns.iter().position(|column| column == name).with_context(|| {
                    format!(
                        "{file} has no column {name:?}; available columns: {}",
                        columns.join(", ")
                    )
                })?)
            }
        };
        let are_records = key.is_none() && records::are_in(&columns);
        Ok(Self { from, cells: csv::StringRecord::new(), columns, key, are_records })
    }

    pub(super) fn next(&mut self) -> Result<Option<Row>, Bad> {
        loop {
            let before = self.from.position().line();
            let read = self.from.read_record(&mut self.cells).map_err(|error| {
                let line = error.position().map_or(before, csv::Position::line);
                (line, reason(&error))
            })?;
            if !read {
                return Ok(None);
            }
            // Of one column, an empty cell is a value like any other.
            if self.columns.len() == 1 || self.cells.iter().any(|cell| !cell.trim().is_empty()) {
                let line = self.cells.position().map_or(before, csv::Position::line);
                return self.row(line).map(Some).map_err(|reason| (line, reason));
            }
        }
    }

    fn row(&self, line: u64) -> Result<Row, String> {
        let cells = &self.cells;
        if cells.len() != self.columns.len() {
            return Err(format!(
                "row has {} columns but the header has {}",
                cells.len(),
                self.columns.len()
            ));
        }
        let cells_of = || self.columns.iter().zip(cells);
        // The header and all rows may end with a delimiter.
        let nameless = cells_of().position(|(column, cell)| column.is_empty() && !cell.is_empty());
        if let Some(number) = nameless {
            return Err(format!("column {} has no name in the header", number + 1));
        }
        if self.are_records {
            return records::row(line, |name| {
                cells_of()
                    .find(|(column, _)| *column == name)
                    .map_or(Ok(None), |(_, cell)| bytes(cell))
            });
        }
        let mut value = Vec::with_capacity(2 * cells.as_slice().len());
        serde_json::Serializer::new(&mut value)
            .collect_map(cells_of().filter(|(column, _)| !column.is_empty()))
            .map_err(|error| error.to_string())?;
        let key = self.key.and_then(|index| cells.get(index));
        let key = key.map(|cell| Bytes::from(cell.to_owned()));
        Ok(Row { record: Record::new(key, value), partition: None, line })
    }
}

/// What a cell of a record stands for, as `consume` writes it.
pub(super) fn bytes(cell: &str) -> Result<Option<Bytes>, String> {
    match cell.strip_prefix("base64:") {
        None if cell.is_empty() => Ok(None),
        None => Ok(Some(Bytes::copy_from_slice(cell.as_bytes()))),
        Some(text) => records::from_base64(text).map(Some),
    }
}

/// Whether the names are such that no value is misread or lost.
fn check(file: &str, columns: &[String], delimiter: Option<char>) -> anyhow::Result<()> {
    if let ([only], None) = (columns, delimiter)
        && let Some(other) = OTHER_DELIMITERS.iter().find(|other| only.contains(**other))
    {
        bail!(
            "{file} has a single column, {only:?}; set the delimiter with --delimiter {:?}, or pass --delimiter , if \
             one column is intended",
            other.to_string()
        );
    }
    for (at, column) in columns.iter().enumerate() {
        if !column.is_empty() && columns[..at].contains(column) {
            bail!("{file} has a duplicate column {column:?}");
        }
    }
    Ok(())
}

/// The reason without the place, which is printed in front.
fn reason(error: &csv::Error) -> String {
    match error.kind() {
        csv::ErrorKind::Utf8 { err, .. } => format!("invalid UTF-8: {err}"),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, key: Option<&str>, delimiter: Option<char>) -> anyhow::Result<Vec<String>> {
        let mut rows = CsvRows::open(text.as_bytes(), "file", key, delimiter)?;
        let mut values = Vec::new();
        while let Some(row) =
            rows.next().map_err(|(line, reason)| anyhow::anyhow!("{line}: {reason}"))?
        {
            let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
            let key = row.record.key.map(|key| text(key) + "=");
            let value = row.record.value.map_or("null".to_owned(), text);
            values.push(format!("{} {}{value}", row.line, key.unwrap_or_default()));
        }
        Ok(values)
    }

    fn refused(text: &str) -> String {
        read(text, None, None).unwrap_err().to_string()
    }

    #[test]
    fn a_row_becomes_an_object_in_the_order_of_the_columns() {
        let rows = read("b,a\n1,\"x\ny\"\n2,z\n", Some("a"), None).unwrap();
        assert_eq!(
            rows,
            [
                r#"2 x"#.to_owned() + "\ny=" + r#"{"b":"1","a":"x\ny"}"#,
                r#"4 z={"b":"2","a":"z"}"#.to_owned()
            ]
        );
    }

    #[test]
    fn what_spreadsheets_add_changes_nothing() {
        let wanted = [r#"2 {"a":"1","b":""}"#];
        for text in ["a,b\n1,\n", "a , b\n1,\n", "a,b\n1,\n,\n   \n", "a,b,\n1,,\n,,\n"] {
            assert_eq!(read(text, None, None).unwrap(), wanted, "{text:?}");
        }
        assert_eq!(read("a;b\n1;\n", None, Some(';')).unwrap(), wanted);
    }

    #[test]
    fn of_one_column_no_value_is_taken_for_an_empty_row() {
        let rows = read("a\n1\n\"\"\n  \n", None, None).unwrap();
        assert_eq!(rows, [r#"2 {"a":"1"}"#, r#"3 {"a":""}"#, r#"4 {"a":"  "}"#]);
    }

    #[test]
    fn what_could_be_misread_is_refused() {
        assert_eq!(
            refused("a;b\n1;2\n"),
            "file has a single column, \"a;b\"; set the delimiter with --delimiter \";\", or pass --delimiter , if one column is intended"
        );
        assert_eq!(read("a;b\n1\n", None, Some(',')).unwrap(), [r#"2 {"a;b":"1"}"#]);
        assert_eq!(refused("a,a\n1,2\n"), "file has a duplicate column \"a\"");
        assert_eq!(refused("Report,\na,b\n1,2\n"), "2: column 2 has no name in the header");
    }

    #[test]
    fn rows_with_headers_are_records() {
        let text = "key,value,headers\na,,\n,base64:,\nbase64:Yg==,c,\"{\"\"h\"\":1}\"\n";
        assert_eq!(read(text, None, None).unwrap(), ["2 a=null", "3 ", "4 b=c"]);
        assert_eq!(refused("value,headers\nbase64:?,\n"), "2: \"?\" is not valid base64");
        assert_eq!(
            read("value,headers\n1,\n", Some("value"), None).unwrap(),
            [r#"2 1={"value":"1","headers":""}"#]
        );
    }

    #[test]
    fn a_row_of_the_wrong_width_names_its_line() {
        assert_eq!(refused("a,b\n1,2\n3\n"), "3: row has 1 columns but the header has 2");
        let error = read("a,b\n", Some("c"), None).err().unwrap();
        assert_eq!(error.to_string(), "file has no column \"c\"; available columns: a, b");
    }
}

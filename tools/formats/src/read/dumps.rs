//! Tells from its field names whether a row is a record that another tool has saved, and finds the record's parts.
//!
//! Invariant: a row that has a record's position beside its contents is never sent as a value, unless `--rows values` says so.
//!
//! Not here: the exports of `jangbu consume` (`records.rs`), and how JSON dumps wrap their values (`json/dump.rs`).

use super::Rows;
use super::input::Options;
use super::records;
use crate::write::TABLE_COLUMNS;

/// The reason for refusing a row that is probably a record, but in no known layout.
pub(super) const AMBIGUOUS: &str = "it looks like a record that another tool has saved; add --rows records to load \
    its key, value, headers and timestamp, or --rows values to send the whole row as a value";

/// Each part of a record, and its names in lower case. The first that a row has counts.
const PARTS: [(&str, &[&str]); 7] = [
    ("partition", &["partition", "partitionid", "partition_id"]),
    ("offset", &["offset"]),
    ("timestamp", &["timestamp"]),
    ("key", &["key"]),
    ("value", &["value", "content", "message", "payload"]),
    ("headers", &["headers"]),
    ("metadata", &["metadata"]),
];

/// What else Redpanda Console, AKHQ, Kafka UI, Kafdrop, Confluent's consoles, Lenses and `consume --share` write.
const REMARKS: [&str; 28] = [
    "topic",
    "timestamptype",
    "timestamp_type",
    "compression",
    "istransactional",
    "keyschemaid",
    "valueschemaid",
    "keysubject",
    "valuesubject",
    "exceptions",
    "truncated",
    "keyformat",
    "valueformat",
    "keysize",
    "valuesize",
    "headerssize",
    "keyserde",
    "valueserde",
    "keydeserializeproperties",
    "valuedeserializeproperties",
    "headersformatted",
    "__confluent_index",
    "exceededfields",
    "keyisarray",
    "valueisarray",
    "delivery_count",
    "leaderepoch",
    "leader_epoch",
];

/// The flags that decide what a row is.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Intent {
    pub(super) rows: Option<Rows>,
    /// A schema encodes the values. It refuses a row that is not one of them.
    pub(super) has_schema: bool,
}

impl Intent {
    pub(super) fn of(options: &Options) -> Self {
        Self { rows: options.args.rows, has_schema: options.has_value_schema() }
    }
}

/// Where the parts of a record are among a row's fields.
#[derive(Debug)]
pub(super) struct Layout {
    places: [Option<usize>; PARTS.len()],
    /// Whether a field is neither a part nor one of [`REMARKS`].
    pub(super) has_others: bool,
}

impl Layout {
    pub(super) fn of<S: AsRef<str>>(names: &[S]) -> Self {
        let find = |wanted: &&str| {
            let exact = names.iter().position(|name| name.as_ref() == *wanted);
            exact.or_else(|| names.iter().position(|it| it.as_ref().eq_ignore_ascii_case(wanted)))
        };
        let places = PARTS.map(|(_, names)| names.iter().find_map(find));
        let is_known = |(index, name): (usize, &S)| {
            places.contains(&Some(index))
                || REMARKS.iter().any(|remark| remark.eq_ignore_ascii_case(name.as_ref()))
        };
        Self { places, has_others: !names.iter().enumerate().all(is_known) }
    }

    /// The index of a part, by the name that `jangbu consume` gives it.
    pub(super) fn place(&self, part: &str) -> Option<usize> {
        self.places[PARTS.iter().position(|(name, _)| *name == part)?]
    }

    pub(super) fn has_all(&self, parts: &[&str]) -> bool {
        parts.iter().all(|part| self.place(part).is_some())
    }

    /// Whether it has a record's position and two of its three contents, or exactly the fields of a sink's envelope.
    pub(super) fn resembles_record(&self) -> bool {
        let contents = ["key", "value", "headers"].iter().filter_map(|part| self.place(part));
        let is_envelope = self.has_all(&["key", "value", "offset", "timestamp"])
            || self.has_all(&["key", "value", "headers", "metadata"]);
        self.has_all(&["partition", "offset"]) && contents.count() >= 2
            || is_envelope && !self.has_others
    }
}

/// Whether a table has the columns in which `jangbu consume --decode` describes a record.
pub(super) fn are_decoded<S: AsRef<str>>(names: &[S]) -> bool {
    TABLE_COLUMNS.iter().all(|wanted| names.iter().any(|name| name.as_ref() == *wanted))
}

/// The layout of a CSV or Parquet file with these columns, if its rows are records.
///
/// # Errors
/// If they may be, and no flag says so.
pub(super) fn table<S: AsRef<str>>(
    names: &[S],
    options: &Options,
) -> anyhow::Result<Option<Layout>> {
    let Intent { rows, has_schema } = Intent::of(options);
    let is_data = options.encoder.as_deref().is_some_and(|encoder| !encoder.takes_exports());
    if options.key().is_some() || rows == Some(Rows::Values) || is_data && rows.is_none() {
        return Ok(None);
    }
    let layout = Layout::of(names);
    let has = |wanted: &str| names.iter().any(|name| name.as_ref() == wanted);
    let reason = match rows {
        _ if records::are_in(names) => return Ok(Some(layout)),
        _ if options.encoder.is_none() && are_decoded(names) => {
            "it was exported with --decode; add --schema SUBJECT to restore its records, or --rows values to send \
             each row as a value"
        }
        _ if has("partitionID") && has("isTransactional") => {
            "the CSV of Redpanda Console changes the commas in keys and values; save the records as JSON, or add \
             --rows values to send each row as a value"
        }
        Some(_) if layout.has_all(&["value"]) => return Ok(Some(layout)),
        Some(_) => "--rows records needs a column named value",
        None if layout.resembles_record() && !has_schema => AMBIGUOUS,
        None => return Ok(None),
    };
    Err(options.bad(0, reason))
}

#[cfg(test)]
mod tests {
    use super::{Options, table};

    fn value_column(header: &str, flags: &[&str]) -> Result<Option<usize>, String> {
        let names: Vec<_> = header.split(',').collect();
        let layout = table(&names, &Options::for_test(flags)).map_err(|error| error.to_string())?;
        Ok(layout.and_then(|layout| layout.place("value")))
    }

    #[test]
    fn a_table_that_resembles_records_needs_the_flag() {
        for header in [
            "Key,Value,Partition,Offset,Timestamp",
            "key,value,topic,partition,offset,timestamp,timestampType",
            "key,value,headers,metadata",
            "key,message,partition,offset,note",
        ] {
            assert!(value_column(header, &[]).unwrap_err().contains("--rows records"), "{header}");
            assert_eq!(value_column(header, &["--rows", "records"]), Ok(Some(1)));
            assert_eq!(value_column(header, &["--rows", "values"]), Ok(None));
        }
    }

    #[test]
    fn a_decoded_export_needs_a_schema_or_a_flag() {
        let header = format!("id,{}", super::TABLE_COLUMNS.join(","));
        for flags in [&[][..], &["--rows", "records"]] {
            assert!(value_column(&header, flags).unwrap_err().contains("--schema"), "{flags:?}");
        }
        assert_eq!(value_column(&header, &["--rows", "values"]), Ok(None));
        assert_eq!(value_column(&header, &["--key", "id"]), Ok(None));
    }

    #[test]
    fn other_tables_are_data_and_only_an_export_needs_no_flag() {
        for header in ["key,value", "key,value,metadata", "partition,offset,value", "id,headers"] {
            assert_eq!(value_column(header, &[]), Ok(None), "{header}");
        }
        assert_eq!(value_column("headers,value", &[]), Ok(Some(1)));
        assert_eq!(value_column("headers,value", &["--rows", "values"]), Ok(None));
        assert!(value_column("id,total", &["--rows", "records"]).is_err());
        let lossy = "partitionID,offset,isTransactional,key,value";
        assert!(value_column(lossy, &["--rows", "records"]).unwrap_err().contains("as JSON"));
    }
}

//! The JSON reader. Each object is an exported record, or else the value of a record, with one of its fields as the key.
//!
//! Strings and numbers are never re-encoded. Not here: where a document ends (`json/documents.rs`).

mod binary;
mod documents;
mod dump;
mod envelope;
mod scan;

use std::cell::OnceCell;
use std::fmt;

use bytes::Bytes;
use jangbu_client::Record;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use self::documents::{Documents, Rules};
use super::dumps::Intent;
use super::encode::{Encoder, Step, Unencoded, encoded};
use super::input::{Bad, Options, Reader, Row, Text, encoding_hint, looks_binary};
use super::{InputEncoding, Rows, records};

struct JsonRows {
    documents: Documents<Text>,
    is_live: bool,
    /// Whether the first object is an exported record.
    has_records: OnceCell<bool>,
    step: Step,
    options: Options,
}

/// Reads JSON Lines, arrays of objects, and indented or concatenated objects.
pub(super) fn open(text: Text, options: &Options) -> anyhow::Result<Box<dyn Reader>> {
    // Under any other schema, an array may be a value itself.
    let splits_arrays = options.encoder.as_deref().is_none_or(|encoder| {
        !encoder.has_value_schema() || (encoder.has_record_schema() && !encoder.accepts(b"[]"))
    });
    let rules =
        Rules { splits_arrays, bytes_max: options.row_bytes_max, too_long: options.too_long() };
    let is_live = text.is_live();
    let documents = Documents::new(text, rules);
    let (has_records, step) = (OnceCell::new(), Encoder::FINISHED);
    let rows = JsonRows { documents, is_live, has_records, step, options: options.clone() };
    Ok(encoded(rows, options))
}

/// Valid JSON without the white space between its tokens.
pub(crate) fn compact_json(json: &str) -> String {
    String::from_utf8(scan::compact(json.as_bytes())).expect("only ASCII is removed")
}

impl Unencoded for JsonRows {
    fn step(&self) -> Step {
        self.step
    }
}

impl Reader for JsonRows {
    fn next(&mut self) -> Result<Option<Row>, Bad> {
        let next = self.documents.next(|text, line| {
            self.has_records.get_or_init(|| {
                self.options.key().is_none()
                    && is_exported(text.trim_ascii_start(), Intent::of(&self.options))
            });
            row(text, line, &self.options)
        })?;
        let Some((row, step)) = next else { return Ok(None) };
        self.step = step;
        Ok(Some(row))
    }

    fn has_records(&self) -> bool {
        self.has_records.get() == Some(&true)
    }

    fn is_at_hand(&self) -> bool {
        !self.is_live || self.documents.is_buffered()
    }
}

fn row(mut text: Vec<u8>, line: u64, options: &Options) -> Result<(Row, Step), String> {
    let (encoder, intent) = (options.encoder.as_deref(), Intent::of(options));
    if let Some(InputEncoding::Named(encoding)) = options.args.encoding
        && encoding != jangbu_wire::text::UTF_8
        && !text.is_ascii()
        && envelope::is_from_kcat(&text)
    {
        options.warn("--encoding changes the bytes of a kcat dump; omit it to keep them");
    }
    if !options.columns.is_empty() && text.trim_ascii_start().starts_with(b"{") {
        let may_be_export = options.key().is_none() && encoder.is_none_or(Encoder::takes_exports);
        if !(may_be_export && exported(&text, line, intent)?.is_some()) {
            options.columns.append_to(&mut text)?;
        }
    }
    match encoder {
        Some(encoder) => encoder.json_line(text, line, intent),
        None => parsed(text, options.key(), line, intent).map(|(row, _)| (row, Encoder::FINISHED)),
    }
}

/// The row of an object, and whether it is an exported record.
pub(super) fn parsed(
    text: Vec<u8>,
    key: Option<&str>,
    line: u64,
    intent: Intent,
) -> Result<(Row, bool), String> {
    let key = match key {
        Some(name) => match fields(utf8(&text)?, &[name], true)? {
            Some([Some(value)]) => bytes(value)?,
            _ => return Err(format!("missing field {name:?}")),
        },
        None => match exported(&text, line, intent)? {
            Some(record) => return Ok((record, true)),
            None => None,
        },
    };
    let record = Record { key, value: Some(text.into()), ..Record::default() };
    Ok((Row { record, partition: None, line }, false))
}

/// Validates an object, and returns the record that it describes, if any. Only kcat's need not be UTF-8.
fn exported(text: &[u8], line: u64, intent: Intent) -> Result<Option<Row>, String> {
    if intent.rows == Some(Rows::Values) {
        return fields(utf8(text)?, &[], false).map(|_| None);
    }
    if let Ok(object) = std::str::from_utf8(text) {
        let own = envelope::record(object, line)?;
        return if own.is_some() { Ok(own) } else { dump::record(object, line, intent) };
    }
    let record = binary::as_base64(text).map(|object| envelope::kcat_record(&object, line));
    record.flatten().ok_or_else(|| not_utf8(text))?.map(Some)
}

/// Whether a line describes a whole record.
pub(super) fn is_exported(line: &[u8], intent: Intent) -> bool {
    line.starts_with(b"{") && matches!(exported(line, 1, intent), Ok(Some(_)))
}

fn utf8(text: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(text).map_err(|_| not_utf8(text))
}

fn not_utf8(text: &[u8]) -> String {
    let has = |part: &[u8]| text.windows(part.len()).any(|window| window == part);
    let hint = if has(br#""offset""#) && (has(br#""payload""#) || has(br#""tstype""#)) {
        "a kcat dump with binary data loads only as `kcat -J` wrote it, with whole lines and no \
         other fields, and without -s or --key"
    } else {
        encoding_hint(looks_binary(text) || has(br"\u000") || has(br"\u001"))
    };
    format!("invalid JSON object: the text is not UTF-8; {hint}")
}

fn no_object(error: serde_json::Error) -> String {
    // The parser counts lines from the start of the object.
    let cause = error.to_string().replace(" at line 1 column ", " at column ");
    let hint = match error.is_data() {
        true => "; to send other values, use --format lines with one value per line",
        false => "",
    };
    format!("invalid JSON object: {cause}{hint}")
}

/// What a value stands for: nothing, text, bytes that `consume` wrote, and else what is written there. Numbers, too: they may have
/// more digits than one has here.
pub(super) fn bytes(value: &RawValue) -> Result<Option<Bytes>, String> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Base64 {
        base64: String,
    }

    let text = value.get();
    if text == "null" {
        return Ok(None);
    }
    if text.starts_with('"') {
        return Ok(Some(Bytes::from(serde_json::from_str::<String>(text).map_err(no_object)?)));
    }
    if text.starts_with('{')
        && let Ok(Base64 { base64 }) = serde_json::from_str(text)
    {
        return records::from_base64(&base64).map(Some);
    }
    Ok(Some(Bytes::copy_from_slice(text.as_bytes())))
}

/// Validates an object, and returns the values of the named fields. `None` if it has others and they are not allowed.
fn fields<'de, const N: usize>(
    object: &'de str,
    names: &[&str; N],
    allows_others: bool,
) -> Result<Option<[Option<&'de RawValue>; N]>, String> {
    let mut object = serde_json::Deserializer::from_str(object);
    let found = object.deserialize_map(FieldsOf { names, allows_others }).map_err(no_object)?;
    object.end().map_err(no_object)?;
    Ok(found)
}

struct FieldsOf<'a, const N: usize> {
    names: &'a [&'a str; N],
    allows_others: bool,
}

impl<'de, const N: usize> Visitor<'de> for FieldsOf<'_, N> {
    type Value = Option<[Option<&'de RawValue>; N]>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let mut found = [None; N];
        while let Some(place) = fields.next_key_seed(PlaceIn(self.names))? {
            if let Some(place) = place {
                found[place] = Some(fields.next_value()?);
                continue;
            }
            fields.next_value::<IgnoredAny>()?;
            if !self.allows_others {
                while fields.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
                return Ok(None);
            }
        }
        Ok(Some(found))
    }
}

/// Where a field's name is among these.
struct PlaceIn<'a, const N: usize>(&'a [&'a str; N]);

impl<'de, const N: usize> DeserializeSeed<'de> for PlaceIn<'_, N> {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, name: D) -> Result<Self::Value, D::Error> {
        name.deserialize_str(self)
    }
}

impl<const N: usize> Visitor<'_> for PlaceIn<'_, N> {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.iter().position(|wanted| *wanted == name))
    }
}

#[cfg(test)]
mod tests {
    use super::{Bad, Intent, Options, Record, Row, Text, compact_json, open, parsed};
    use crate::read::input::Columns;

    fn row(text: Vec<u8>, key: Option<&str>, line: u64) -> Result<Row, Bad> {
        parsed(text, key, line, Intent::default())
            .map(|(row, _)| row)
            .map_err(|reason| (line, reason))
    }

    #[test]
    fn only_whitespace_outside_strings_is_removed() {
        let json = "{ \"a b\" :\n[1.10, \"\\\" \\\\\" , 2] }";
        assert_eq!(compact_json(json), "{\"a b\":[1.10,\"\\\" \\\\\",2]}");
    }

    #[test]
    fn partition_columns_are_added_to_data_but_not_to_exported_records() {
        let mut options = Options::for_test(&[]);
        options.columns = Columns::of(&[("year", Some("2026"))]);
        let text = Text::of(r#"[{"id": 1}, {"value": "v", "headers": []}]"#);
        let mut rows = open(text, &options).unwrap();
        for expected in [r#"{"id":1,"year":"2026"}"#, "v"] {
            assert_eq!(rows.next().unwrap().unwrap().record.value, Some(expected.into()));
        }
        assert_eq!(rows.next(), Ok(None));
    }

    fn key_of(text: &str, key: Option<&str>) -> Result<Option<String>, String> {
        let row = row(text.into(), key, 1).map_err(|(_, reason)| reason)?;
        assert_eq!(row.record.value.as_deref(), Some(text.as_bytes()), "it is sent as it is");
        Ok(row.record.key.map(|key| String::from_utf8_lossy(&key).into_owned()))
    }

    #[test]
    fn the_key_is_a_fields_value() {
        let object = r#"{"a": {"k": 1}, "k": "\u0041b", "n": [1.5, null]}"#;
        assert_eq!(key_of(object, None), Ok(None));
        assert_eq!(key_of(object, Some("k")), Ok(Some("Ab".to_owned())));
        assert_eq!(key_of(object, Some("n")), Ok(Some("[1.5, null]".to_owned())));
        let long = r#"{"k": 12345678901234567890121, "n": 1.50}"#;
        assert_eq!(key_of(long, Some("k")), Ok(Some("12345678901234567890121".to_owned())));
        assert_eq!(key_of(long, Some("n")), Ok(Some("1.50".to_owned())));
        assert_eq!(
            key_of(r#"{"\u006b": 7}"#, Some("k")),
            Ok(Some("7".to_owned())),
            "an escaped name"
        );
        assert_eq!(
            key_of(r#"{"k":1,"k":2}"#, Some("k")),
            Ok(Some("2".to_owned())),
            "the last one counts"
        );
        assert_eq!(key_of(object, Some("x")), Err("missing field \"x\"".to_owned()));
    }

    #[test]
    fn a_line_that_consume_wrote_is_the_record_it_was() {
        let line = r#"{"topic":"t","partition":3,"offset":9,"timestamp":5,"key":{"base64":"/w=="},"value":null,"headers":[]}"#;
        let read = row(line.into(), None, 1).unwrap();
        let key = Some(vec![0xff].into());
        let record = Record { key, timestamp_ms: Some(5), ..Record::default() };
        assert_eq!(read, Row { record, partition: Some(3), line: 1 });
        assert_eq!(key_of(&line.replace("offset", "n"), None), Ok(None));
        assert_eq!(
            key_of(line, Some("offset")),
            Ok(Some("9".to_owned())),
            "with --key it is a value"
        );
        let wrong = row(line.replace("5", "\"now\"").into(), None, 1).unwrap_err();
        assert_eq!(wrong, (1, "timestamp \"now\" is not a number or an RFC 3339 time".to_owned()));
    }

    /// A line of `kcat -J` with these bytes as its key, its value and a header's value.
    fn kcat_line(bytes: &[u8]) -> Vec<u8> {
        let escape = |byte: &u8| match byte {
            b'"' | b'\\' => vec![b'\\', *byte],
            ..0x20 => format!("\\u{byte:04X}").into(),
            _ => vec![*byte],
        };
        let string: Vec<u8> = bytes.iter().flat_map(escape).collect();
        let line = r#"{"topic":"t","partition":1,"offset":0,"headers":["h","%","n",null],"key":"%","payload":"%"}"#;
        line.split('%').map(str::as_bytes).collect::<Vec<_>>().join(&string[..])
    }

    #[test]
    fn a_kcat_dump_restores_any_bytes() {
        let all: Vec<u8> = (0..=255).collect();
        for bytes in [&all[..], b"", "é".as_bytes(), b"\xc3\xa9\xe9\\", b"\xed\xa0\x80\"headers\""]
        {
            let mut rows = open(Text::of(kcat_line(bytes)), &Options::for_test(&[])).unwrap();
            let Record { key, value, headers, .. } = rows.next().unwrap().unwrap().record;
            let restored = [&key, &value, &headers[0].value, &headers[1].value];
            assert_eq!(
                restored.map(Option::as_deref),
                [Some(bytes), Some(bytes), Some(bytes), None]
            );
        }
    }

    #[test]
    fn an_encoding_is_advised_only_for_what_may_be_text() {
        let reason = |text: &[u8], key| row(text.to_vec(), key, 1).unwrap_err().1;
        let (line, start) =
            (kcat_line(b"\x90"), br#"{"topic":"t","partition":1,"offset":0,"key":null,"#);
        for reason in [
            reason(&line, Some("offset")),
            reason(&line[..line.len() - 1], None),
            reason(&[&start[..], b"\"payload\":{\"decoded\":\"\x90\"}}"].concat(), None),
            reason(&[&start[..], b"\"payload\":null,\"headers\":[\"\x90\",null]}"].concat(), None),
            reason(b"{\"a\":\"\\u0000\x90\"}", None),
        ] {
            assert!(reason.contains("UTF-8") && !reason.contains("--encoding"), "{reason}");
        }
        assert!(reason(b"{\"a\":\"Zo\xeb\"}", None).contains("--encoding"));
    }

    #[test]
    fn what_is_no_object_is_refused_whether_a_key_is_asked_for_or_not() {
        for text in ["[1]", "{", r#"{"a":tru}"#, r#"{"a":1} x"#, "", "7", r#"{1:2}"#] {
            for name in [None, Some("b")] {
                assert!(
                    key_of(text, name)
                        .is_err_and(|reason| reason.starts_with("invalid JSON object")),
                    "{text}"
                );
            }
        }
        assert!(row(b"{\"a\":\"Zo\xeb\"}".to_vec(), None, 1).is_err(), "not UTF-8");
    }
}

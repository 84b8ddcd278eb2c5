//! Every layout of the same values gives the same documents, however the reads divide the text.

use std::io::{self, BufRead, BufReader, Read};

use proptest::prelude::{Just, Strategy, any, prop, prop_assert_eq, prop_oneof, proptest};
use serde::de::IgnoredAny;
use serde_json::Value;

use super::{Bad, Documents, Rules, compact};

const BYTES_MAX: usize = 1 << 16;

fn documents<R: BufRead>(from: R, splits_arrays: bool) -> Documents<R> {
    let too_long = "too long".to_owned();
    Documents::new(from, Rules { splits_arrays, bytes_max: BYTES_MAX, too_long })
}

fn parse(text: Vec<u8>, line: u64) -> Result<(u64, String), String> {
    let text = String::from_utf8(text).map_err(|error| error.to_string())?;
    serde_json::from_str::<IgnoredAny>(&text).map_err(|error| error.to_string())?;
    Ok((line, text))
}

/// The documents before the first error, and that error.
fn read_in(text: &[u8], read_bytes: usize) -> (Vec<(u64, String)>, Option<Bad>) {
    let mut from = documents(BufReader::with_capacity(read_bytes, text), true);
    let mut found = Vec::new();
    loop {
        match from.next(parse) {
            Ok(Some(document)) => found.push(document),
            end => return (found, end.err()),
        }
    }
}

fn read(text: &str) -> Vec<String> {
    let (found, error) = read_in(text.as_bytes(), 3);
    assert_eq!(error, None, "{text:?}");
    found.into_iter().map(|(line, text)| format!("{line} {text}")).collect()
}

#[test]
fn a_line_is_unchanged_and_other_layouts_lose_only_white_space() {
    assert_eq!(read(" {\"a\": 1.50} \r\n\n{}"), ["1  {\"a\": 1.50} ", "3 {}"]);
    assert_eq!(
        read("{\n \"a b\": [1.50, \"\\\" }\"]\n}{}"),
        [r#"1 {"a b":[1.50,"\" }"]}"#, "3 {}"]
    );
    assert_eq!(read("[\r\n{\"a\": 1},\r\n{}\r\n]\n[]\n[{}]"), [r#"2 {"a":1}"#, "3 {}", "6 {}"]);
    assert_eq!(read("{\"a\": 1}\r{}\r"), [r#"1 {"a": 1}"#, "2 {}"]);
    assert_eq!(read("\x1e{}\n\u{feff}{}\u{feff}{}"), ["1 {}", "2 {}", "2 {}"]);
}

#[test]
fn an_array_is_one_document_if_arrays_are_not_split() {
    let mut from = documents(&b"[1, 2]\n[\n 3\n]\n\"x\"\n"[..], false);
    for expected in [(1, "[1, 2]"), (2, "[3]"), (5, "\"x\"")] {
        assert_eq!(from.next(parse), Ok(Some((expected.0, expected.1.to_owned()))));
    }
    assert_eq!(from.next(parse), Ok(None));
}

#[test]
fn an_error_names_its_line_and_follows_the_valid_documents() {
    let cases = [
        ("[{},\n{}", 2, 2, "begins at line 1 is not closed"),
        ("[{},\n]", 1, 2, "trailing comma"),
        ("[{}\n{}]", 1, 2, "expected `,` or `]`"),
        ("[,{}]", 0, 1, "expected a value"),
        ("{}\n{} x\n", 1, 2, "trailing characters"),
        ("{},\n{}\n", 0, 1, "a comma follows"),
        ("{}\n{\"a\":1\n{}\n{}\n", 1, 2, "expected `,` or `}` at line 3"),
        ("{}\n{\r\"a\": 1\r2}\n", 1, 2, "at line 4"),
        ("{\"a\":\"b\n{}\n", 0, 1, "EOF while parsing a string"),
    ];
    for (text, count, line, cause) in cases {
        let (found, error) = read_in(text.as_bytes(), 4);
        let (at, reason) = error.unwrap();
        assert_eq!((found.len(), at), (count, line), "{text:?}");
        assert!(reason.contains(cause), "{text:?}: {reason}");
    }
}

#[test]
fn an_endless_document_is_refused_at_the_bound() {
    for (start, byte) in [("{\"a\":\"", b'x'), ("[", b'['), ("{", b'\n'), ("", b'x')] {
        let mut from = documents(BufReader::new(start.as_bytes().chain(io::repeat(byte))), true);
        assert_eq!(from.next(parse), Err((1, "too long".to_owned())), "{start}");
    }
}

#[test]
fn an_array_on_one_line_may_exceed_the_bound() {
    let text = format!("[{}{{}}]", "{\"a\":1},".repeat(BYTES_MAX));
    let mut from = documents(BufReader::new(text.as_bytes()), true);
    let mut count = 0;
    while from.next(parse).unwrap().is_some() {
        assert!(from.buffer.len() < BYTES_MAX);
        count += 1;
    }
    assert_eq!(count, BYTES_MAX + 1);
}

#[test]
fn a_document_is_buffered_only_once_it_is_complete() {
    let cases = [
        ("{}\n{}\n", true),
        ("{}\n{\n}\n", true),
        ("[{},\n{}", true),
        ("{}\n\n", false),
        ("{}\n{\n", false),
        ("[{},\n{", false),
        ("[{}]\n", false),
    ];
    for (text, expected) in cases {
        let mut from = documents(text.as_bytes(), true);
        from.next(parse).unwrap();
        assert_eq!(from.is_buffered(), expected, "{text:?}");
    }
}

fn object() -> impl Strategy<Value = Value> {
    let text = || "[a é\"\\\\{}\\[\\],:\n]{0,6}";
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<i64>().prop_map(Value::from),
        text().prop_map(Value::from)
    ];
    let value = leaf.prop_recursive(3, 16, 4, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::vec((text(), inner), 0..4).prop_map(Value::from_iter),
        ]
    });
    prop::collection::vec((text(), value), 0..4).prop_map(Value::from_iter)
}

proptest! {
    #[test]
    fn all_layouts_give_the_same_documents(
        objects in prop::collection::vec(object(), 0..5),
        line_end in prop::sample::select(vec!["\n", "\r\n", "\r"]),
        read_bytes in 1..64_usize,
    ) {
        let lines: Vec<_> = objects.iter().map(Value::to_string).collect();
        let indented: Vec<_> = objects.iter().map(|object| format!("{object:#}")).collect();
        let array = Value::from(objects);
        let layouts = [
            lines.join("\n"), lines.concat(), indented.join("\n"), indented.concat(),
            array.to_string(), format!("{array:#}\n"),
        ];
        for layout in layouts {
            let (found, error) = read_in(layout.replace('\n', line_end).as_bytes(), read_bytes);
            let found: Vec<_> = found.into_iter().map(|(_, text)| text).collect();
            prop_assert_eq!((&found, error), (&lines, None), "{:?}", layout);
        }
    }

    #[test]
    fn any_text_is_divided_alike_whatever_the_reads(
        text in "[\\[\\]{}\",:\\\\1a \r\n\u{feff}]{0,24}",
        read_bytes in 1..8_usize,
    ) {
        prop_assert_eq!(read_in(text.as_bytes(), read_bytes), read_in(text.as_bytes(), 1 << 10));
    }

    #[test]
    fn compacting_neither_repairs_nor_changes_a_value(text in "\\[[\\[\\]\",\\\\1. \n]{0,8}\\]") {
        let parsed = |text: &[u8]| serde_json::from_slice::<Value>(text).ok();
        prop_assert_eq!(parsed(&compact(text.as_bytes())), parsed(text.as_bytes()));
    }
}

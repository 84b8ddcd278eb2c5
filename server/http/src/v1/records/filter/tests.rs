//! Filters select what they say, are refused with a reason, and stay within their bounds.

use jangbu_schemas::{Schema, SchemaType};
use proptest::prelude::proptest;

use super::{Decoder, Filter, RawRecord, SOURCE_BYTES_MAX};

const ORDER: &[u8] = br#"{"id": 9007199254740993, "total": 12.5, "count": 3, "paid": true, "note": null,
    "customer": {"name": "Kim \"K\"", "zip-code": "04524"}, "\u0061ge": 30, "big": 18446744073709551615,
    "items": [{"sku": "a-1", "n": 2}, {"sku": "b-2", "n": 1.0}]}"#;
const HEADERS: &[(&[u8], Option<&[u8]>)] =
    &[(b"trace-id", Some(b"old")), (b"trace-id", Some(b"t1")), (b"empty", None)];

fn record(value: Option<&[u8]>) -> RawRecord<'_> {
    let (key, timestamp) = (Some(&b"42"[..]), 1_769_860_800_000);
    RawRecord { partition: 2, offset: 7, timestamp, key, value, headers: HEADERS }
}

fn run(source: &str, value: &[u8]) -> Result<bool, String> {
    Filter::parse(source).unwrap().matcher().matches(&record(Some(value)), &Decoder::new())
}

fn refusal(source: &str) -> String {
    Filter::parse(source).unwrap_err().message().to_owned()
}

#[test]
fn conditions_see_every_part_of_a_record() {
    for source in [
        "value.paid",
        "value.id == 9007199254740993 && value.id != 9007199254740992",
        "value.total > 12 && value.count < 3.5 && value.count == 3.0 && value.big > value.id",
        "value.customer.name == 'Kim \"K\"' && value.age == 30",
        "value['customer']['zip-code'] == value.customer.`zip-code`",
        "value.note == null && has(value.note) && has(value.items) && !has(value.customer.age)",
        "has(value.customer) && size(value.customer) == 2 && 'paid' in value",
        "value.items[1].sku.startsWith('b') && value.items.exists(i, i.n == 1)",
        "value.items.map(i, i.sku).filter(s, s.matches('^a-\\\\d$')) == ['a-1']",
        "value.items.all(value, value.n > 0) && value.items.exists_one(i, i.n == 2)",
        "value[value.paid ? 'count' : 'id'] in [1, 3] && (value.paid ? value : {}).age == 30",
        "value.missing == 1 || value.paid",
        "key == 42 && key_text == '42' && value_text.lowerAscii().contains('kim')",
        "headers['trace-id'] == 't1' && headers.empty == '' && !has(headers.other)",
        "size(headers) == 2 && partition == 2 && offset == 7 && type(value.total) == double",
        "timestamp == timestamp('2026-01-31T12:00:00Z') && timestamp.getHours('Asia/Seoul') == 21",
        "timestamp_ms == 1769860800000 && timestamp >= 1769860800000 && 1769860800001 > timestamp",
        "timestamp == '2026-01-31T21:00:00+09:00' && [1].all(timestamp, timestamp == 1)",
        "key == '42' && key in ['41', '42'] && key.startsWith('4') && value.contains('Kim')",
        "timestamp > '2026-01-31' && timestamp < timestamp('2026-01-31T12:00:01')",
        "timestamp - duration('1h') < timestamp && matches(value_text, r'(?i)KIM\\s')",
    ] {
        assert_eq!(run(source, ORDER), Ok(true), "{source}");
        assert_eq!(run(&format!("!({source})"), ORDER), Ok(false), "{source}");
    }
}

#[test]
fn payloads_that_are_not_json_are_text_or_bytes() {
    assert_eq!(run("value == '{\"a\": 1} x'", b"{\"a\": 1} x"), Ok(true));
    assert_eq!(run("value == b'\\xff' && value_text == '\u{fffd}'", b"\xff"), Ok(true));
    assert_eq!(run("size(value) == 200000", &b"[".repeat(200_000)), Ok(true));
    let mut matcher = Filter::parse("value == null && value_text == ''").unwrap().matcher();
    assert_eq!(matcher.matches(&record(None), &Decoder::new()), Ok(true));
}

#[test]
fn a_missing_or_null_field_does_not_match() {
    for source in [
        "value.missing != 1",
        "value.note > 1",
        "value.note.x == 1",
        "value.note + 1 == 2",
        "value.items[5].n == 1",
        "value.note.matches('a')",
        "value.note.contains('a')",
        "value.note.exists(x, x)",
        "value.note",
        "headers.other == 'x'",
    ] {
        for value in [ORDER, b"text", b"\xff", b"[1]", b"null"] {
            assert_eq!(run(source, value), Ok(false), "{source}");
        }
    }
}

#[test]
fn a_type_mismatch_is_an_error_of_the_record() {
    for (source, expected) in [
        ("value.total * 2 > 1", "cannot apply 'mul' to float and int"),
        ("value.customer.name > 1", "no matching overload"),
        ("value.count", "the result has type int, not bool"),
    ] {
        let error = run(source, ORDER).unwrap_err();
        assert!(error.contains(expected), "{source}: {error}");
    }
}

#[test]
fn fields_of_decoded_values_are_matched() {
    let text = r#"{"type":"record","name":"R","fields":[{"name":"n","type":["null","long"]}]}"#;
    let decoder = Decoder::with_schema(7, Schema::parse(SchemaType::Avro, text, &[]).unwrap());
    let run = |source, value: &[u8]| {
        Filter::parse(source).unwrap().matcher().matches(&record(Some(value)), &decoder)
    };
    assert_eq!(run("value.n == 3 && value_text == '{\"n\":3}'", b"\0\0\0\0\x07\x02\x06"), Ok(true));
    assert!(run("value.n == 3", b"\0\0\0\0\x07\x09").unwrap_err().contains("schema id 7"));
    assert_eq!(run("size(value) == 6", b"\0\0\0\0\x07\x09"), Ok(true));
    assert!(Filter::parse("key_text == ''").unwrap().needs_schemas());
    assert!(!Filter::parse("[1].all(value, value == offset)").unwrap().needs_schemas());
}

#[test]
fn logical_types_compare_with_numbers_and_times_but_json_strings_are_no_numbers() {
    let text = r#"{"type":"record","name":"R","fields":[
        {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}},
        {"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}}]}"#;
    let decoder = Decoder::with_schema(7, Schema::parse(SchemaType::Avro, text, &[]).unwrap());
    let typed = record(Some(b"\0\0\0\0\x07\x04\x30\x39\x04"));
    for source in [
        "value.price > 100 && value.price == 123.45 && value.price == '123.45' && -1 < value.price",
        "value.at == 2 && value.at > timestamp('1970-01-01') && value['at'] < timestamp",
        "value.at < timestamp - duration('1h')",
    ] {
        let matched = Filter::parse(source).unwrap().matcher().matches(&typed, &decoder);
        assert_eq!(matched, Ok(true), "{source}");
    }
    let plain = br#"{"price": "123", "at": "2026-01-31T21:00:00+09:00"}"#;
    assert_eq!(run("value.price != 123 && value.at == timestamp", plain), Ok(true));
}

#[test]
fn text_is_searched_as_json_readers_show_it() {
    let escaped = br#"["\u00e9\ud83d\ude00", "\\u00e9 \u0022 \ud83d \u12"]"#;
    let expected = r#"value_text == r'["é😀", "\\u00e9 \u0022 \ud83d \u12"]'"#;
    assert_eq!(run(expected, escaped), Ok(true));
    assert_eq!(run("value == 'é' && value_text == '\"é\"'", br#""\u00e9""#), Ok(true));
}

#[test]
fn mistakes_are_refused_with_their_position() {
    for (source, expected) in [
        (" ", "it is empty"),
        ("value.a ==", "at line 1, column 11"),
        ("value.a = 1", "at line 1, column 9; compare with =="),
        ("value.a == 1 AND value.b == 2", "column 14; the logical operators are &&, || and !"),
        ("value.a == “x”", "strings need straight quotes"),
        ("key == 'vaule' &&\n vaule.a", "'vaule' at line 2, column 2; did you mean 'value'?"),
        ("value.status == status", "'status' at line 1, column 17; write value.status"),
        (
            "key.startswith('a')",
            "method 'startswith' at line 1, column 5; did you mean 'startsWith'?",
        ),
        ("len(key) > 1", "unknown function 'len' at line 1, column 1"),
        ("[1].all(x, true) && x", "unknown variable 'x'"),
        ("value.user-id == 1", "for a field with a hyphen"),
        ("value.이름 == 1", "whose name is no identifier"),
        ("key.matches('\\d')", "as a raw string"),
        ("timestamp > 'yesterday'", "'yesterday' is not a time"),
        ("offset + 1", "is not a condition"),
        ("value.items.map(i, true)", "is not a condition"),
        ("key.matches(value)", "at line 1, column 5 needs a string literal"),
        ("key.matches('(')", "is invalid: unclosed group"),
        ("key.matches('(a{999}){999}')", "is too large"),
        ("Order{id: 1} == value", "message literals"),
    ] {
        let message = refusal(source);
        assert!(message.contains(expected), "{source}: {message}");
    }
}

#[test]
fn deep_expressions_are_refused_and_the_deepest_accepted_ones_run() {
    assert!(refusal(&"1".repeat(SOURCE_BYTES_MAX + 1)).contains("longer than 4096 bytes"));
    for (before, after) in [
        ("(", ")"),
        ("[", "]"),
        ("", "+key"),
        ("", ".a"),
        ("", "[0]"),
        ("", ".trim()"),
        ("true?1:", ""),
        ("dyn(", ")"),
        ("-(", ")"),
        ("[1].map(x,", ")"),
        ("{1:", "}"),
    ] {
        let nested = |depth| format!("({}key{}) == 1", before.repeat(depth), after.repeat(depth));
        let longest = (SOURCE_BYTES_MAX - 10) / (before.len() + after.len());
        // The parser drops redundant parentheses.
        if before != "(" {
            assert!(refusal(&nested(longest)).contains("nested deeper"), "{before}{after}");
        }
        let deepest = (1..40).rev().map(nested).find(|source| Filter::parse(source).is_ok());
        let worker = std::thread::Builder::new().stack_size(super::super::workers::STACK_BYTES);
        let result = worker.spawn(|| run(&deepest.unwrap(), ORDER)).unwrap().join().unwrap();
        assert!(
            !result.is_err_and(|error| error.contains("interpreter failed")),
            "{before}{after}"
        );
    }
}

#[test]
fn expensive_expressions_stop_at_the_cost_limit() {
    let numbers = serde_json::to_vec(&vec![1; 20_000]).unwrap();
    let text = "ab".repeat(500_000).into_bytes();
    let doubling = format!("size([value]{}) > 0", ".map(x, x + x + x + x)".repeat(20));
    for (source, value) in [
        ("value.all(a, value.all(b, value.all(c, true)))", &numbers),
        ("value.exists(a, value.exists(b, b == 0)) || true", &numbers),
        ("value.all(a, value == value)", &numbers),
        ("size(value.map(a, value)) > 0", &numbers),
        (doubling.as_str(), &text),
        (format!("size([{}]) > 0", "value,".repeat(500)).as_str(), &text),
        ("value.matches('a[ab]{2000}c')", &text),
    ] {
        assert!(run(source, value).unwrap_err().contains("cost limit"), "{source}");
    }
    assert_eq!(run("value.map(a, a * 2).all(a, a == 2)", &numbers), Ok(true));
    assert_eq!(run("value.matches('^(ab)+$') && !value.contains('c')", &text), Ok(true));
    let many = serde_json::to_vec(&serde_json::json!({"a": 1, "b": vec![1; 200_000]})).unwrap();
    assert_eq!(run("value.a == 1", &many), Ok(true));
    assert!(run("size(value.b) > 0", &many).unwrap_err().contains("more than 200000 values"));
}

proptest! {
    #[test]
    fn skipping_fields_does_not_change_the_result(
        condition in r"(has\(V(\.(customer|name|items|note)){1,2}\)|V(\.(customer|name|items|count)|\['count'\]|\[0\]){0,3} (==|!=|>) (3|null|\{\}|\[\]))",
    ) {
        let whole = run(&condition.replace('V', "dyn(value)"), ORDER);
        assert_eq!(run(&condition.replace('V', "value"), ORDER), whole);
    }
}

#[tokio::test]
async fn an_evaluation_ends_when_its_request_is_abandoned() {
    use crate::v1::records::workers::{Lane, Workers};
    const SOURCE: &str = "value.all(x, value.all(y, x + y >= 0))";
    let value = format!("{:?}", [1; 100]);
    assert_eq!(run(SOURCE, value.as_bytes()), Ok(true));
    let (workers, (begun, has_begun)) = (Workers::default(), tokio::sync::oneshot::channel());
    let ((abandon, abandoned), (end, ended)) =
        (std::sync::mpsc::channel(), std::sync::mpsc::channel());
    let work = move || {
        begun.send(()).unwrap();
        abandoned.recv().unwrap();
        end.send(run(SOURCE, value.as_bytes())).unwrap();
    };
    tokio::select! {
        _ = workers.run(Lane::Filtered, work) => panic!("it waits"),
        _ = has_begun => {}
    }
    abandon.send(()).unwrap();
    assert!(ended.recv().unwrap().is_err());
}

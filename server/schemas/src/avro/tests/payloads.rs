//! Which payloads are valid, and what the error says about the others.

use serde_json::json;

use super::{
    array, assert_refused, chain, encode, enumeration, fixed, holding, logical, map, parse, record,
};
use crate::avro::validate::IMPLIED_VALUES_MAX;
use crate::avro::wire::put_long;
use crate::format::Format;
use crate::limits::PAYLOAD_DEPTH_MAX;

fn longs(values: &[i64]) -> Vec<u8> {
    let mut out = Vec::new();
    values.iter().for_each(|&value| put_long(&mut out, value));
    out
}

#[test]
fn every_legal_layout_is_accepted() {
    let ints = || array(json!("int"));
    for (schema, payload, expected) in [
        (json!("null"), vec![], json!(null)),
        (json!("int"), longs(&[i32::MIN.into()]), json!(i32::MIN)),
        (json!("int"), vec![0x82, 0x80, 0], json!(1)),
        (json!("long"), longs(&[i64::MIN]), json!(i64::MIN)),
        (ints(), longs(&[1, 5, 2, 6, 7, 0]), json!([5, 6, 7])),
        (ints(), longs(&[-2, 3, 5, 100, 1, 7, 0]), json!([5, 100, 7])),
        (map(json!("int")), vec![1, 6, 2, b'k', 8, 0], json!({"k": 4})),
        (array(json!("null")), longs(&[-2, 0, 1, 0]), json!([null, null, null])),
        (array(record("E", json!([]))), longs(&[2, 0]), json!([{}, {}])),
        (logical("string", "uuid"), vec![2, b'x'], json!("x")),
        (logical("int", "time-millis"), longs(&[-1]), json!(-1)),
        (logical("long", "timestamp-millis"), longs(&[i64::MAX]), json!(i64::MAX)),
    ] {
        assert_eq!(parse(&schema).decode(&payload), Ok(expected), "{schema}");
    }
}

#[test]
fn malformed_payloads_are_refused_with_the_path_and_the_reason() {
    let ints = || array(json!("int"));
    for (schema, payload, expected) in [
        (json!("int"), vec![], "$: the payload ends"),
        (json!("int"), vec![0, 0], "1 trailing bytes"),
        (json!("int"), longs(&[1 << 31]), "32 bits"),
        (json!("long"), [vec![0xff; 9], vec![2]].concat(), "64 bits"),
        (json!("long"), vec![0x80; 11], "64 bits"),
        (json!("boolean"), vec![2], "0 or 1"),
        (json!("double"), vec![0; 7], "ends"),
        (json!("string"), vec![4, 0xc3, 0x28], "UTF-8"),
        (json!("string"), longs(&[-1]), "invalid length -1"),
        (json!("bytes"), longs(&[i64::MAX]), "invalid length"),
        (fixed("F", 1 << 30), vec![0], "ends"),
        (enumeration("E", &["A"]), longs(&[1]), "index 1 is out of range"),
        (json!(["null", "int"]), longs(&[-1]), "index -1 is out of range"),
        (json!([]), longs(&[0]), "out of range"),
        (ints(), longs(&[i64::MAX, 1]), "cannot fit"),
        (ints(), longs(&[i64::MIN, 0]), "cannot fit"),
        (ints(), longs(&[-1, 2, 5, 0]), "stated size"),
        (ints(), longs(&[-1, -1, 5, 0]), "invalid length"),
        (ints(), longs(&[1, 5]), "ends"),
        (map(json!("null")), longs(&[1 << 40]), "cannot fit"),
        (map(json!("int")), vec![2, 2, 0xff, 0, 0], "UTF-8"),
        (holding(array(json!("boolean"))), vec![2, 0, 4, 1, 7, 0], "$.f[2]: "),
        (holding(map(json!("boolean"))), vec![2, 2, b'k', 7, 0], "$.f[\"k\"]: "),
        (holding(json!("R")), vec![], "nested deeper"),
    ] {
        assert_refused(parse(&schema).validate(&payload), expected);
        assert_refused(parse(&schema).decode(&payload), expected);
    }
}

#[test]
fn values_that_occupy_no_bytes_are_limited() {
    let limit = i64::try_from(IMPLIED_VALUES_MAX).unwrap();
    let nulls = parse(&array(json!("null")));
    assert_eq!(nulls.validate(&longs(&[limit, 0])), Ok(()));
    assert_refused(nulls.validate(&longs(&[limit, limit, 0])), "occupy no bytes");
    assert_refused(nulls.decode(&longs(&[i64::MAX, 0])), "occupy no bytes");

    let doubling = parse(&chain(
        fixed("T0", 0),
        80,
        |inner| json!([{"name": "a", "type": inner}, {"name": "b", "type": inner}]),
    ));
    assert_eq!(doubling.decode(&longs(&[1])), Ok(json!({"a": "", "b": ""})));
    assert_refused(doubling.validate(&longs(&[80])), "occupy no bytes");
}

#[test]
fn all_walks_have_the_same_depth_limit() {
    let list = parse(&holding(json!(["null", "R"])));
    let payload = |depth: usize| [vec![2; depth - 1], vec![0]].concat();
    let deepest = list.decode(&payload(PAYLOAD_DEPTH_MAX)).unwrap();
    assert_eq!(encode(&list, &deepest), Ok(payload(PAYLOAD_DEPTH_MAX)));
    assert_refused(encode(&list, &json!({"f": deepest})), "nested deeper");
    assert_refused(list.validate(&payload(PAYLOAD_DEPTH_MAX + 1)), "nested deeper");
    assert_refused(list.decode(&payload(1_000_000)), "nested deeper");

    let empty = parse(&chain(fixed("T0", 0), 101, |inner| json!([{"name": "a", "type": inner}])));
    assert!(empty.decode(&longs(&[100])).is_ok());
    assert_refused(empty.validate(&longs(&[101])), "nested deeper");
}

//! The types that programs have make a round trip, and a value that does not fit is an error that names its field.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use apache_avro::{AvroSchema, BigDecimal};
use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, Utc};
use proptest::prelude::{any, proptest};
use proptest::test_runner::{Config, RngSeed};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{Definition, Parsed, parsed, record};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Holder<T> {
    it: T,
}

fn holder(schema: &Value) -> Parsed {
    parsed(&record("Holder", &json!([{ "name": "it", "type": schema }])))
}

fn write<T: Serialize>(schema: &Value, it: T) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    holder(schema).write(&Holder { it }, &mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes)
}

fn read<T: DeserializeOwned>(schema: &Value, bytes: &[u8]) -> Result<T, String> {
    let read = holder(schema).read::<Holder<T>>(bytes, None);
    read.map(|holder| holder.it).map_err(|error| error.to_string())
}

/// Also through an `Option`, and through resolution. Returns the bytes.
#[track_caller]
fn round_trip<T>(schema: &Value, value: T) -> Vec<u8>
where
    T: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let (bytes, both) = (write(schema, &value).unwrap(), holder(schema));
    assert_eq!(read::<T>(schema, &bytes).unwrap(), value);
    assert_eq!(both.read::<Holder<T>>(&bytes, Some(&both)).unwrap().it, value);
    if !schema.is_array() {
        let nullable = json!(["null", schema]);
        let optional = write(&nullable, Some(&value)).unwrap();
        assert_eq!(write(&nullable, &value).unwrap(), optional);
        assert_eq!(read::<Option<T>>(&nullable, &optional).unwrap(), Some(value));
    }
    bytes
}

#[track_caller]
fn assert_refused<T: Debug>(outcome: Result<T, String>, ending: &str) {
    let error = outcome.unwrap_err();
    assert!(error.contains(": field it") && error.ends_with(ending), "{error}");
}

fn logical(base: &str, name: &str) -> Value {
    json!({ "type": base, "logicalType": name })
}

fn long(value: i64) -> Vec<u8> {
    write(&json!("long"), value).unwrap()
}

fn of<T: std::str::FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

#[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Id(i64);

#[test]
fn any_integer_is_any_number_that_holds_it() {
    for schema in ["int", "long", "float", "double"].map(Value::from) {
        let bytes = round_trip(&schema, Id(100));
        macro_rules! each {
            ($($type:ty)*) => { $(assert_eq!(round_trip::<$type>(&schema, 100), bytes);)* };
        }
        each!(u8 u16 u32 u64 u128 usize i8 i16 i32 i64 i128 isize);
    }
    let [int, long, float, double] = ["int", "long", "float", "double"].map(Value::from);
    assert_refused(write(&int, 1_u32 << 31), "2147483648 does not fit int");
    assert_refused(write(&long, u64::MAX), "18446744073709551615 does not fit long");
    assert_refused(write(&float, 16_777_217), "does not fit float");
    assert_refused(write(&double, i64::MAX), "does not fit double");
    assert_refused(write(&float, 1e300), "does not fit float");
    assert_refused(write(&long, 0.5), "does not fit long");
    assert_refused(read::<u8>(&long, &self::long(256)), "expected u8");
    assert_refused(read::<u64>(&long, &self::long(-1)), "expected u64");
    assert_refused(read::<i64>(&double, &0.5_f64.to_le_bytes()), "expected i64");
}

#[test]
fn byte_sequences_are_bytes_and_fixed() {
    let fixed = |size| json!({ "type": "fixed", "name": "F", "size": size });
    assert_eq!(round_trip(&json!("bytes"), vec![1_u8, 255]), [4, 1, 255]);
    assert_eq!(round_trip(&json!("bytes"), [1_u8, 255]), [4, 1, 255]);
    assert_eq!(round_trip(&fixed(2), vec![1_u8, 255]), [1, 255]);
    assert_eq!(round_trip(&fixed(2), [1_u8, 255]), [1, 255]);
    assert_eq!(round_trip(&fixed(1), [255_u8]), [255]);
    // Like `Bytes`, it calls `serialize_bytes`.
    assert_eq!(round_trip(&fixed(1), c"a".to_owned()), b"a");
    assert_refused(write(&fixed(3), [1_u8, 2]), "does not fit F of 3 bytes");
    assert_refused(write(&json!("bytes"), vec![1, 256]), "it[1]: it is not a byte");
    assert_refused(read::<[u8; 2]>(&fixed(3), &[1, 2, 3]), "2 elements in sequence");
}

#[test]
fn instants_of_each_library_are_the_same_timestamp() {
    let (text, since) = ("2024-02-29T12:30:45.678Z", Duration::from_millis(1_709_209_845_678));
    for (name, per_ms) in [("millis", 1), ("micros", 1000), ("nanos", 1_000_000)] {
        let schema = logical("long", &format!("timestamp-{name}"));
        let time = time::OffsetDateTime::UNIX_EPOCH + since;
        for bytes in [
            round_trip(&schema, of::<DateTime<Utc>>(text)),
            round_trip(&schema, of::<DateTime<FixedOffset>>("2024-02-29T21:30:45.678+09:00")),
            round_trip(&schema, of::<jiff::Timestamp>(text)),
            round_trip(&schema, of::<jiff::ZonedDateTime>("2024-02-29T21:30:45.678+09:00[+09:00]")),
            round_trip(&schema, time.to_offset(time::UtcOffset::from_hms(-3, -30, 0).unwrap())),
            round_trip(&schema, time.to_utc()),
            round_trip(&schema, UNIX_EPOCH + since),
            round_trip(&schema, text.to_owned()),
        ] {
            assert_eq!(bytes, long(1_709_209_845_678 * per_ms), "{name}");
        }
    }
    let millis = logical("long", "timestamp-millis");
    assert_eq!(write(&millis, "1969-12-31T23:59:59.9999Z").unwrap(), long(-1));
    assert_refused(write(&millis, "2024-02-29T12:30:45"), "does not fit timestamp-millis");
    assert_refused(write(&millis, time::Timestamp::UNIX_EPOCH), "does not fit timestamp-millis");
    assert_refused(read::<time::Timestamp>(&millis, &long(1)), "use UtcDateTime");
    assert_refused(write(&logical("long", "timestamp-nanos"), "2300-01-01T00:00:00Z"), "nanos");
    assert!(read::<DateTime<Utc>>(&millis, &long(i64::MAX)).is_err());
    assert!(read::<SystemTime>(&millis, &long(-1)).is_err());
}

#[test]
fn dates_and_times_without_an_offset_are_the_local_types() {
    let day = time::Date::from_ordinal_date(1969, 365).unwrap();
    let date = logical("int", "date");
    assert_eq!(round_trip(&date, of::<NaiveDate>("1969-12-31")), long(-1));
    assert_eq!(round_trip(&date, of::<jiff::civil::Date>("1969-12-31")), long(-1));
    assert_eq!(round_trip(&date, day), long(-1));

    let clock = time::Time::from_hms_milli(0, 1, 2, 3).unwrap();
    for (schema, count) in
        [(logical("int", "time-millis"), 62_003), (logical("long", "time-micros"), 62_003_000)]
    {
        assert_eq!(round_trip(&schema, of::<NaiveTime>("00:01:02.003")), long(count));
        assert_eq!(round_trip(&schema, of::<jiff::civil::Time>("00:01:02.003")), long(count));
        assert_eq!(round_trip(&schema, clock), long(count));
        assert!(read::<NaiveTime>(&schema, &long(-1)).is_err());
    }

    let (local, text) = (logical("long", "local-timestamp-millis"), "1969-12-31T00:01:02.003");
    let bytes = long(62_003 - 86_400_000);
    assert_eq!(round_trip(&local, of::<NaiveDateTime>(text)), bytes);
    assert_eq!(round_trip(&local, of::<jiff::civil::DateTime>(text)), bytes);
    assert_eq!(round_trip(&local, day.with_time(clock)), bytes);
    assert_refused(
        write(&local, of::<DateTime<Utc>>("2024-02-29T12:30:45Z")),
        "local-timestamp-millis",
    );
}

fn decimal(precision: u32, scale: u32) -> Value {
    json!({ "type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale })
}

#[test]
fn decimals_are_exact_or_refused() {
    use rust_decimal::Decimal;
    let (money, big) = (decimal(5, 2), logical("bytes", "big-decimal"));
    let fixed = json!({ "type": "fixed", "name": "F", "size": 4, "logicalType": "decimal", "precision": 5, "scale": 2 });
    assert_eq!(round_trip(&money, of::<Decimal>("1.280")), [4, 0, 128]);
    assert_eq!(round_trip(&money, of::<BigDecimal>("-128e-2")), [2, 128]);
    assert_eq!(round_trip(&fixed, of::<Decimal>("-1.28")), [255, 255, 255, 128]);
    assert_eq!(round_trip(&money, "0.00".to_owned()), [2, 0]);
    assert_eq!(round_trip(&money, 0.1), [2, 10]);
    assert_eq!(round_trip(&money, 1_u64), [2, 100]);
    assert_eq!(round_trip(&big, of::<Decimal>("1.5")), [6, 2, 15, 2]);
    round_trip(&big, of::<BigDecimal>("1e400"));
    round_trip(&decimal(38, 18), of::<Decimal>("1000000000000.5"));

    assert_refused(write(&money, of::<Decimal>("1.005")), "1.005 does not fit decimal(5, 2)");
    assert_refused(write(&money, "1000"), "1000 does not fit decimal(5, 2)");
    assert_refused(write(&money, f64::NAN), "is not a decimal");
    assert_refused(write(&money, "1e999999999999"), "are not supported");
    let fine = write(&decimal(38, 30), format!("0.{}", "3".repeat(30))).unwrap();
    assert_refused(read::<Decimal>(&decimal(38, 30), &fine), "does not fit rust_decimal::Decimal");
    let huge = write(&json!("bytes"), [vec![2, 1], long(i64::MIN)].concat()).unwrap();
    assert_refused(read::<BigDecimal>(&big, &huge), "are not supported");
}

#[test]
fn a_uuid_is_text_or_sixteen_bytes() {
    let id = Uuid::from_u128(7);
    let fixed = json!({ "type": "fixed", "name": "F", "size": 16, "logicalType": "uuid" });
    let text = write(&json!("string"), id.to_string()).unwrap();
    assert_eq!(round_trip(&logical("string", "uuid"), id), text);
    assert_eq!(round_trip(&json!("string"), id), text);
    assert_eq!(round_trip(&fixed, id), id.as_bytes());
    assert_eq!(round_trip(&fixed, id.to_string()), id.as_bytes());
    round_trip(&json!(["null", "int", logical("string", "uuid")]), Some(id));
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Size {
    Small,
    Large,
}

#[test]
fn a_unit_variant_is_its_symbol_and_not_the_null_at_its_position() {
    let sizes = json!({ "type": "enum", "name": "Other", "symbols": ["Large", "Small"] });
    assert_eq!(round_trip(&sizes, Size::Small), [2]);
    assert_eq!(round_trip(&sizes, "Small".to_owned()), [2]);
    assert_eq!(round_trip(&json!(["null", "int", sizes]), Some(Size::Small)), [4, 2]);
    assert_eq!(round_trip(&json!(["null", sizes]), Size::Small), [2, 2]);
    assert_refused(write(&sizes, "Huge"), "\"Huge\" does not fit Other");
}

#[test]
fn a_variant_takes_the_branch_of_its_name_or_else_of_its_position() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Event {
        Opened(Holder<u8>),
        Closed { it: u8 },
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Scalar {
        Count(u64),
        Text(String),
    }
    let [opened, closed] =
        ["Opened", "Closed"].map(|name| record(name, &json!([{ "name": "it", "type": "int" }])));
    let events = json!([closed, opened]);
    assert_eq!(round_trip(&events, Event::Opened(Holder { it: 3 })), [2, 6]);
    assert_eq!(round_trip(&events, Event::Closed { it: 3 }), [0, 6]);
    assert_eq!(read(&closed, &[6]), Ok(Event::Closed { it: 3 }));
    assert_refused(write(&opened, Event::Closed { it: 3 }), "does not fit Opened");
    assert_refused(write(&events, Holder { it: 3 }), "struct Holder does not fit [Closed, Opened]");

    let wide = json!(["long", "null", "string"]);
    assert_eq!(round_trip(&wide, Some(Scalar::Count(1))), [0, 2]);
    assert_eq!(round_trip(&wide, Some(Scalar::Text("Count".into())))[0], 4);
    assert_eq!(round_trip(&wide, None::<Scalar>), [2]);
    assert_eq!(round_trip(&json!(["null", "double", "int", "long"]), Some(1_u64 << 40))[0], 6);
}

#[test]
fn collections_take_other_keys_and_fixed_lengths() {
    let map = json!({ "type": "map", "values": "int" });
    let array = json!({ "type": "array", "items": "int" });
    round_trip(&map, HashMap::from([(Id(-1), 2_u64)]));
    round_trip(&map, BTreeMap::from([(7_u64, 2)]));
    round_trip(&map, BTreeMap::from([(Size::Large, 2)]));
    round_trip(&map, BTreeMap::from([(Uuid::from_u128(7), 2)]));
    assert_eq!(round_trip(&array, [1, 2]), round_trip(&array, vec![1, 2]));
    assert_eq!(round_trip(&array, [1]), round_trip(&array, vec![1]));
    assert_refused(read::<[u8; 1]>(&array, &[4, 2, 2, 0]), "it has more than 1 items");
}

fn order() -> Value {
    let card = record("Card", &json!([{ "name": "number", "type": "long" }]));
    let cash = record("Cash", &json!([{ "name": "amount", "type": decimal(5, 2) }]));
    record(
        "Order",
        &json!([
            { "name": "id", "type": "int" },
            { "name": "mark", "type": "bytes", "default": "\u{ff}" },
            { "name": "at", "type": ["null", logical("long", "timestamp-millis")], "default": null },
            { "name": "payments", "type": { "type": "array", "items": [card, cash] } },
        ]),
    )
}

#[test]
fn json_values_fit_any_schema_and_missing_fields_get_defaults() {
    let payments = json!([{ "amount": "1.50" }, { "number": 7 }]);
    let bytes =
        round_trip(&order(), json!({ "payments": payments, "at": null, "mark": [255], "id": 1 }));
    assert_eq!(write(&order(), json!({ "payments": payments, "id": 1 })).unwrap(), bytes);
    assert_refused(
        write(&order(), json!({ "id": 1 })),
        "it.payments: it is missing and has no default",
    );
    assert_refused(write(&order(), json!({ "idd": 1 })), "it.idd: Order has no such field");
    let wrong = json!({ "id": 1, "payments": [{ "number": 1 }, { "number": "x" }] });
    assert_refused(write(&order(), wrong), "it.payments[1].number: \"x\" does not fit long");
}

#[test]
fn types_make_a_round_trip_with_the_schemas_that_the_library_gives_them() {
    fn derived<T: AvroSchema + Serialize + DeserializeOwned + PartialEq + Debug>(value: T) {
        round_trip(&of(&Definition::avro::<T>().schema), value);
    }
    derived((u64::MAX, i128::MIN, u128::MAX));
    derived(([1_u8, 2], Duration::new(1, 2), Uuid::from_u128(7)));
    round_trip(&record("Id", &json!([{ "name": "value", "type": "long" }])), Id(3));
}

#[test]
fn the_search_through_nested_unions_is_bounded() {
    let fields = |next| json!([{ "name": "next", "type": next }]);
    let b = record("B", &fields(json!(["null", "A", "B"])));
    let a = record("A", &fields(json!(["null", "A", b])));
    let deep = (0..60).fold(json!(true), |next, _| json!({ "next": next }));
    assert!(write(&a, deep).is_err());
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(32), failure_persistence: None, ..Config::default() })]

    #[test]
    fn no_count_makes_a_conversion_panic(count in any::<i64>(), shift in 0..64) {
        for name in ["time-micros", "timestamp-millis", "timestamp-nanos", "local-timestamp-micros"] {
            let (schema, bytes) = (logical("long", name), long(count >> shift));
            let _ = (read::<SystemTime>(&schema, &bytes), read::<time::OffsetDateTime>(&schema, &bytes));
            if let Ok(text) = read::<String>(&schema, &bytes) {
                assert_eq!(write(&schema, text).unwrap(), bytes);
            }
        }
    }
}

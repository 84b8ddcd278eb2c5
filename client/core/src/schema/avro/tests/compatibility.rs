//! What `apache-avro`'s own serializer can write gets the same bytes, and what its deserializer can read the same value.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use apache_avro::schema::SchemaKind;
use apache_avro::serde::{bigdecimal, bytes, fixed};
use apache_avro::{BigDecimal, from_value, write_avro_datum_ref};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

use super::{parsed, record};
use crate::schema::avro::types::encoding;

/// Every primitive, some of each other type, and each pair of them in a union.
fn schemas() -> Vec<Value> {
    let field = |name: &str, kind: &str| json!({ "name": name, "type": kind });
    let mut all: Vec<Value> =
        ["null", "boolean", "int", "long", "float", "double", "string"].map(Value::from).into();
    all.extend([
        json!({ "type": "bytes", "logicalType": "big-decimal" }),
        json!({ "type": "string", "logicalType": "uuid" }),
        json!({ "type": "long", "logicalType": "timestamp-millis" }),
        json!({ "type": "fixed", "name": "Four", "size": 4 }),
        json!({ "type": "fixed", "name": "Key", "size": 16, "logicalType": "uuid" }),
        json!({ "type": "fixed", "name": "org.apache.avro.rust.u64", "size": 8 }),
        json!({ "type": "fixed", "name": "org.apache.avro.rust.i128", "size": 16 }),
        json!({ "type": "enum", "name": "Size", "symbols": ["Large", "Small"] }),
        json!({ "type": "array", "items": "int" }),
        json!({ "type": "map", "values": "int" }),
        record("Id", &json!([field("field_0", "long")])),
        record("Empty", &json!([])),
        record("Point", &json!([field("y", "int"), field("x", "int")])),
        record("Wide", &json!([field("x", "int"), field("y", "int"), defaults()])),
        json!("bytes"),
    ]);
    let pairs = all.iter().flat_map(|a| all.iter().map(move |b| json!([a, b])));
    let is_valid = |union: &Value| match apache_avro::Schema::parse(union.clone()) {
        // The library's parser lets `big-decimal` stand beside `bytes`.
        Ok(apache_avro::Schema::Union(it)) => {
            !it.variants().iter().all(|branch| encoding(branch) == SchemaKind::Bytes)
        }
        _ => false,
    };
    let unions: Vec<_> = pairs.filter(is_valid).collect();
    all.pop();
    [all, unions].concat()
}

fn defaults() -> Value {
    let fields = json!([
        { "name": "a", "type": ["null", "int"], "default": null },
        { "name": "b", "type": ["double", "int", "null"], "default": 1 },
        { "name": "c", "type": { "type": "array", "items": "bytes" }, "default": ["ab"] },
        { "name": "d", "type": { "type": "map", "values": "float" }, "default": { "k": 0.1 } },
        { "name": "e", "type": "long" },
    ]);
    json!({ "name": "rest", "type": record("Rest", &fields), "default": { "e": 7 } })
}

struct Comparison(Vec<super::Parsed>);

impl Comparison {
    /// Returns the payloads, with their schemas.
    fn writes<T: Serialize + Debug>(&self, value: &T) -> Vec<(&super::Parsed, Vec<u8>)> {
        let mut written = Vec::new();
        for schema in &self.0 {
            let (root, mut theirs, mut ours) = (schema.borrow_root(), Vec::new(), Vec::new());
            if write_avro_datum_ref(root, schema.names(), value, &mut theirs).is_ok() {
                let outcome = schema.write(value, &mut ours);
                assert_eq!(ours, theirs, "{value:?} as {}: {outcome:?}", json!(root));
                written.push((schema, ours));
            }
        }
        assert!(!written.is_empty(), "{value:?} fits no schema");
        written
    }

    fn agrees<T: Serialize + DeserializeOwned + PartialEq + Debug>(&self, value: &T) {
        for (schema, payload) in self.writes(value) {
            let generic = schema.borrow_datum().read_value(&mut &payload[..]);
            if generic.is_ok_and(|it| from_value::<T>(&it).is_ok_and(|read| read == *value)) {
                let read = schema.read::<T>(&payload, None);
                assert_eq!(
                    read.as_ref().ok(),
                    Some(value),
                    "{}: {read:?}",
                    json!(schema.borrow_root())
                );
            }
        }
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Id(i64);
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Empty;
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Point {
    x: i32,
    y: i32,
}
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Size {
    Small,
    Medium,
    Large,
}
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Either {
    Nothing,
    Number(i32),
}
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Empty,
    Point { x: i32, y: i32 },
}
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Adapted {
    Bytes(#[serde(with = "bytes")] Vec<u8>),
    Fixed(#[serde(with = "fixed")] [u8; 4]),
}
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
struct Big(#[serde(with = "bigdecimal")] BigDecimal);

/// A sequence whose length serde is not told.
#[derive(Debug)]
struct Uncounted(i32);

impl Serialize for Uncounted {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq((0..self.0).filter(|number| number % 3 > 0))
    }
}

#[test]
fn values_that_the_library_maps_keep_their_bytes() {
    let all = Comparison(schemas().iter().map(parsed).collect());
    macro_rules! agree {
        ($($value:expr),*) => { $(all.agrees(&$value);)* };
    }
    agree!(
        (),
        true,
        -3_i8,
        300_u16,
        -70_000_i32,
        7_u32,
        i64::MIN,
        7_u64,
        -7_i128,
        0.1_f32,
        0.1_f64
    );
    agree!('é', "text".to_owned(), uuid::Uuid::from_u128(7), uuid::Uuid::nil().to_string());
    agree!(None::<i32>, Some(1_i32), Some(Size::Small), Some(Point { x: 1, y: 2 }), Size::Large);
    agree!(Id(5), Empty, Point { x: 1, y: 2 }, (1, 2), Either::Nothing, Either::Number(4));
    agree!(Shape::Point { x: 1, y: 2 }, vec![1, 2], BTreeSet::<i32>::new());
    agree!(BTreeMap::from([("x".to_owned(), 1), ("y".to_owned(), 2)]), json!(-1), json!("x"));
    agree!(Adapted::Bytes(vec![1; 4]), Adapted::Fixed([1; 4]), Big("-1.50".parse().unwrap()));
    all.writes(&(1,));
    // Beside `null`, a variant's name would decide here and its position in the library.
    let point = record("Point", &json!([]));
    Comparison(vec![parsed(&json!([record("Empty", &json!([])), point]))]).agrees(&Shape::Empty);
    for length in [0, 5, 3000] {
        all.writes(&Uncounted(length));
    }
}

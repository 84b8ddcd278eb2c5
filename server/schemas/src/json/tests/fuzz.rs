//! Generated schemas and values: the graph keeps a schema's meaning, and verdicts are sound.

use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any};
use proptest::sample::select;
use proptest::test_runner::{Config, RngSeed};
use proptest::{prop_assert, prop_assert_eq, prop_oneof, proptest};
use serde_json::{Value, json};

use super::{DRAFT_2020, accepts, parse_with, verdict};
use crate::format::{EncodeOptions, Format, Policy};

const NAMES: [&str; 3] = ["a", "b", "ab"];

fn config() -> Config {
    let mut config = Config { failure_persistence: None, ..Config::default() };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = 150;
    }
    if std::env::var_os("PROPTEST_RNG_SEED").is_none() {
        config.rng_seed = RngSeed::Fixed(32);
    }
    config
}

fn values() -> impl Strategy<Value = Value> {
    let scalars = json!([null, true, false, 0, 1, 2, 6, 1.5, -1, "", "a", "ab", "bbb"]);
    select(scalars.as_array().unwrap().clone()).prop_recursive(3, 8, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Value::from),
            vec((select(&["a", "b", "ab", "c"][..]), inner), 0..3).prop_map(Value::from_iter),
        ]
    })
}

/// JSON texts with what a `Value` cannot express: repeated keys, escapes, whitespace, and spellings of numbers.
fn texts() -> impl Strategy<Value = String> {
    let scalars = concat!(
        "null true false 0 -0 1 1.0 10e-1 2 1.5 15E-1 -1 1e400 9007199254740993 18446744073709551615 ",
        "18446744073709551616 -9223372036854775808 -9223372036854775809 01 ",
        r#""" "a" "\u0061" "ab" "a\u0062" "é" "\ud83e\udd80" "\ud83e" "\n""#,
    );
    let keys = &["a", "b", "ab", "c", r"\u0061", r"a\u0062"][..];
    let scalars: Vec<String> = scalars.split(' ').map(str::to_owned).collect();
    select(scalars).prop_recursive(3, 8, 3, move |inner| {
        let member =
            || (select(keys), inner.clone()).prop_map(|(key, value)| format!("\"{key}\": {value}"));
        prop_oneof![
            4 => vec(inner.clone(), 0..3).prop_map(|items| format!("[{} ]", items.join(","))),
            4 => vec(member(), 0..4).prop_map(|members| format!("{{{}}}", members.join(",\n"))),
            // The library has other algorithms for long arrays and objects.
            1 => vec(inner.clone(), 16..18).prop_map(|items| format!("[{}]", items.join(","))),
            1 => vec(member(), 9..11).prop_map(|members| format!("{{{}}}", members.join(","))),
        ]
    })
}

/// Makes choices from a list of bytes, so that changing one byte gives a similar schema.
struct Choices<'a> {
    bytes: std::slice::Iter<'a, u8>,
    /// Whether to use `oneOf`, whose overlap the comparison tolerates.
    has_one_of: bool,
}

impl Choices<'_> {
    fn below(&mut self, count: u8) -> u8 {
        self.bytes.next().map_or(0, |byte| byte % count)
    }

    fn pick<T: Clone>(&mut self, options: &[T]) -> T {
        options[usize::from(self.below(u8::MAX)) % options.len()].clone()
    }

    fn schema(&mut self, depth: usize) -> Value {
        match self.below(12) {
            0 => json!(true),
            1 if depth > 0 => json!(false),
            2 if depth > 1 => json!({"$ref": "#"}),
            count => (0..=count % 3).flat_map(|_| self.keywords(depth)).collect(),
        }
    }

    fn keywords(&mut self, depth: usize) -> Vec<(&'static str, Value)> {
        let kinds = ["object", "array", "string", "number", "integer", "boolean", "null"];
        let limits = [
            "minimum",
            "maximum",
            "exclusiveMinimum",
            "exclusiveMaximum",
            "minLength",
            "maxLength",
            "minItems",
            "maxItems",
            "minProperties",
            "maxProperties",
            "minContains",
            "maxContains",
        ];
        let singles = [
            "additionalProperties",
            "additionalProperties",
            "items",
            "contains",
            "not",
            "propertyNames",
            "unevaluatedProperties",
            "unevaluatedItems",
        ];
        let lists =
            ["allOf", "anyOf", "prefixItems", if self.has_one_of { "oneOf" } else { "anyOf" }];
        let next = depth + 1;
        vec![match self.below(if depth < 3 { 20 } else { 9 }) {
            0 | 1 => ("type", self.pick(&kinds).into()),
            2 => ("type", json!([self.pick(&kinds[..3]), self.pick(&kinds[3..])])),
            3 => (self.pick(&limits), self.below(3).into()),
            4 => ("enum", self.pick(&[json!([1]), json!([1, "a"]), json!([null, {}, 1.5])])),
            5 => self.pick(&[
                ("multipleOf", json!(2)),
                ("multipleOf", json!(0.5)),
                ("uniqueItems", json!(true)),
            ]),
            6 => ("pattern", self.pick(&["^a", "b$"]).into()),
            7 => ("required", json!([self.pick(&NAMES)])),
            8 => ("dependentRequired", json!({self.pick(&NAMES): [self.pick(&NAMES)]})),
            9 | 10 => {
                ("properties", (0..2).map(|_| (self.pick(&NAMES), self.schema(next))).collect())
            }
            11 => ("patternProperties", json!({self.pick(&["^a", "b$"]): self.schema(next)})),
            12 => ("dependentSchemas", json!({self.pick(&NAMES): self.schema(next)})),
            13 => return ["if", "then", "else"].map(|keyword| (keyword, self.schema(next))).into(),
            14..=16 => (self.pick(&singles), self.schema(next)),
            _ => (self.pick(&lists), json!([self.schema(next), self.schema(next)])),
        }]
    }
}

fn schema(bytes: &[u8], has_one_of: bool) -> Value {
    let mut choices = Choices { bytes: bytes.iter(), has_one_of };
    let keywords = (0..3).flat_map(|_| choices.keywords(0));
    keywords.chain([("$schema", DRAFT_2020.into())]).collect()
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn fuzz_validation_agrees_with_the_library_on_the_original_text(
        bytes in vec(any::<u8>(), 80),
        values in vec(values(), 20),
    ) {
        let text = schema(&bytes, true);
        let Ok(schema) = parse_with(&text, &[]).map_err(|error| assert!(error.0.contains("cycle"), "{error}")) else {
            return Ok(());
        };
        let original = jsonschema::validator_for(&text).unwrap();
        let walked = json!({"allOf": [{"$ref": "part"}], "patternProperties": {"(?=z)": false}});
        let walked = parse_with(&walked, &[("part", text.clone())]).unwrap();
        prop_assert!(walked.patterns.needs_walk);
        for value in values {
            prop_assert_eq!(accepts(&walked, &value), original.is_valid(&value), "{} {}", text, value);
            prop_assert_eq!(accepts(&schema, &value), original.is_valid(&value), "{} {}", text, value);
        }
    }

    #[test]
    fn fuzz_text_and_tree_get_the_same_verdict(
        bytes in vec(any::<u8>(), 80),
        texts in vec(texts(), 20),
        index in any::<usize>(),
        byte in any::<u8>(),
    ) {
        let Ok(schema) = parse_with(&schema(&bytes, true), &[]) else { return Ok(()) };
        for text in texts {
            let is_valid = schema.validate_tree(text.as_bytes()).is_ok();
            prop_assert_eq!(schema.accepts_in_place(text.as_bytes()), is_valid, "{} {}", schema.text(), text);
            let mut damaged = text.clone().into_bytes();
            damaged[index % text.len()] = byte;
            prop_assert_eq!(schema.validate(&damaged), schema.validate_tree(&damaged));
        }
    }

    #[test]
    fn fuzz_a_compatible_reader_accepts_the_writers_values(
        bytes in vec(any::<u8>(), 80),
        changes in vec((0..30_usize, any::<u8>()), 3),
        values in vec(values(), 60),
    ) {
        for (index, byte) in changes {
            let mut changed = bytes.clone();
            changed[index] = byte;
            let texts = [schema(&bytes, false), schema(&changed, false)];
            let [Ok(old), Ok(new)] = texts.each_ref().map(|text| parse_with(text, &[])) else { continue };
            for (reader, writer) in [(&old, &new), (&new, &old)] {
                if verdict(reader, writer, Policy::Strict).is_empty() {
                    prop_assert_eq!(verdict(reader, writer, Policy::Lenient), "");
                    let lost = values.iter().find(|value| accepts(writer, value) && !accepts(reader, value));
                    prop_assert!(lost.is_none(), "{} -> {}: {lost:?}", writer.text(), reader.text());
                }
            }
        }
    }

    #[test]
    fn fuzz_a_schema_is_compatible_with_itself_beside_another_change(bytes in vec(any::<u8>(), 80)) {
        let imports = [("part", schema(&bytes, true))];
        let pair = |kind: &str| parse_with(&json!({"items": [{"$ref": "part"}, {"type": kind}]}), &imports);
        if let (Ok(reader), Ok(writer)) = (pair("number"), pair("integer")) {
            prop_assert_eq!(verdict(&reader, &writer, Policy::Strict), "");
        }
    }

    #[test]
    fn fuzz_damaged_input_is_refused_or_survives_a_round_trip(
        bytes in vec(any::<u8>(), 80),
        value in values(),
        index in any::<usize>(),
        byte in prop_oneof![any::<u8>(), Just(b'"'), Just(b'1'), Just(b'#')],
    ) {
        let damage = |value: &Value| {
            let mut text = value.to_string().into_bytes();
            let index = index % text.len();
            text[index] = byte;
            text
        };
        let text = String::from_utf8_lossy(&damage(&schema(&bytes, true))).into_owned();
        let Ok(schema) = crate::json::Json::parse(&text, &[]) else { return Ok(()) };
        for payload in [damage(&value), value.to_string().into_bytes()] {
            let encode = |value| schema.encode(&value, EncodeOptions::default(), &mut Vec::new());
            prop_assert_eq!(schema.validate(&payload).is_ok(), schema.decode(&payload).and_then(encode).is_ok());
        }
    }
}

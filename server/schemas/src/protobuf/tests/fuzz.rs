//! Seeded properties. `PROPTEST_CASES` and `PROPTEST_RNG_SEED` make a run longer or different.

use std::sync::LazyLock;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngSeed};
use prost_reflect::DynamicMessage;

use super::{PROTO2, PROTO3, encode, json, parse};
use crate::format::{Format, Policy, Violation};
use crate::protobuf::{Protobuf, wire};

/// Two schemas, each with a valid payload.
static SAMPLES: LazyLock<[(Protobuf, Vec<u8>); 2]> = LazyLock::new(|| {
    [(PROTO3, json::flight()), (PROTO2, json::order())].map(|(text, value)| {
        let schema = parse(text);
        let payload = encode(&schema, &value).unwrap();
        (schema, payload)
    })
});

fn config(cases: u32) -> Config {
    let given = Config::default();
    Config {
        cases: if std::env::var_os("PROPTEST_CASES").is_some() { given.cases } else { cases },
        rng_seed: if given.rng_seed == RngSeed::Random {
            RngSeed::Fixed(32)
        } else {
            given.rng_seed
        },
        failure_persistence: None,
        ..given
    }
}

/// Where to change a byte, how, and to what.
type Mutation = (Index, u8, u8);

fn mutations() -> impl Strategy<Value = Vec<Mutation>> {
    vec((any::<Index>(), 0..6_u8, prop_oneof![any::<u8>(), 0..16_u8]), 0..3)
}

fn mutate(mut bytes: Vec<u8>, mutations: &[Mutation]) -> Vec<u8> {
    for (at, how, byte) in mutations {
        let at = at.index(bytes.len() + 1);
        match (how, bytes.get_mut(at)) {
            (0, _) | (_, None) => bytes.insert(at, *byte),
            (1, _) => _ = bytes.remove(at),
            (2, _) => bytes.truncate(at),
            (3, Some(old)) => *old ^= 1 << (byte % 8),
            (_, Some(old)) => *old = *byte,
        }
    }
    bytes
}

/// Well-formed fields whose numbers and wire types may or may not fit a schema.
fn fields() -> impl Strategy<Value = Vec<u8>> {
    let number = || prop_oneof![1..8_u32, 1..34_u32, select(&[100, 101, 70_000][..])];
    let field = |number, wire_type, value: &[u8]| {
        let mut out = Vec::new();
        wire::put_key(number, wire_type, &mut out);
        match wire_type {
            wire::DELIMITED => wire::put_bytes(value, &mut out),
            _ => out.extend(value),
        }
        if wire_type == wire::GROUP_START {
            wire::put_key(number, wire::GROUP_END, &mut out);
        }
        out
    };
    let varint = any::<u64>().prop_map(|value| {
        let mut out = Vec::new();
        wire::put_varint(value >> (value % 64), &mut out);
        out
    });
    let value = prop_oneof![
        (Just(wire::VARINT), varint),
        (Just(wire::FIXED32), vec(any::<u8>(), 4)),
        (Just(wire::FIXED64), vec(any::<u8>(), 8)),
        (Just(wire::DELIMITED), vec(0..0x90_u8, 0..9)),
    ];
    let leaf = (number(), value).prop_map(move |(n, (kind, value))| field(n, kind, &value));
    leaf.prop_recursive(3, 8, 2, move |inner| {
        let kind = select(&[wire::DELIMITED, wire::DELIMITED, wire::GROUP_START][..]);
        (number(), kind, vec(inner, 0..3))
            .prop_map(move |(n, kind, all)| field(n, kind, &all.concat()))
    })
}

fn is_about_a_map(violation: &Violation) -> bool {
    let field = violation.path.rsplit('.').next().and_then(|step| step.split('[').next());
    violation.reason.starts_with("expected message")
        && matches!(field, Some("by_name" | "seats" | "kinds" | "fields"))
}

/// `prost-reflect` checks neither required fields nor the wire type of a map, but otherwise its
/// verdict must be ours.
fn agrees_with_the_library(schema: &Protobuf, body: &[u8]) {
    let payload = [&[0], body].concat();
    let descriptor = schema.reflect(schema.table.find(None).unwrap()).unwrap();
    let decoded = DynamicMessage::decode(descriptor, body);
    match schema.validate(&payload) {
        Err(violation) if violation.reason.contains("required") => {}
        Err(violation) if is_about_a_map(&violation) => {}
        Err(violation) => assert!(decoded.is_err(), "only we refuse {body:?}: {violation}"),
        Ok(()) => {
            assert!(decoded.is_ok(), "only we accept {body:?}: {decoded:?}");
            let value = schema.decode(&payload).unwrap();
            match encode(schema, &value) {
                Ok(again) => assert_eq!(schema.decode(&again).unwrap(), value),
                Err(violation) => panic!("{value} does not encode: {violation}"),
            }
        }
    }
}

/// A schema that is accepted has one identity in all of its forms, except that only its text has undefined options.
fn is_refused_or_stable(text: &str) -> bool {
    Protobuf::compile(text, &[]).map_or(true, |schema| {
        let linked = [schema.canonical.clone(), schema.serialized().unwrap()];
        parse(schema.text()).identity() == schema.identity()
            && linked.iter().all(|form| parse(form).identity() == schema.canonical.as_bytes())
            && schema.incompatibilities(&schema, Policy::Strict).is_empty()
    })
}

proptest! {
    #![proptest_config(config(1_000))]

    #[test]
    fn fuzz_validation_of_mutated_payloads(sample in 0..2_usize, mutations in mutations()) {
        let (schema, payload) = &SAMPLES[sample];
        agrees_with_the_library(schema, &mutate(payload[1..].to_vec(), &mutations));
    }

    #[test]
    fn fuzz_validation_of_generated_payloads(sample in 0..2_usize, all in vec(fields(), 0..3)) {
        let required: &[u8] = if sample == 1 { &[8, 1] } else { &[] };
        agrees_with_the_library(&SAMPLES[sample].0, &[required, &all.concat()].concat());
    }

    #[test]
    fn fuzz_message_indexes(payload in vec(prop_oneof![0..12_u8, any::<u8>()], 0..6)) {
        let schema = &SAMPLES[1].0;
        let is_valid = schema.validate(&payload).is_ok();
        prop_assert_eq!(schema.decode(&payload).is_ok(), is_valid);
        prop_assert!(!is_valid || schema.record_name(&payload).is_some());
    }
}

proptest! {
    #![proptest_config(config(40))]

    #[test]
    fn fuzz_mutated_text(sample in 0..2_usize, mutations in mutations()) {
        let text = mutate(SAMPLES[sample].0.text().as_bytes().to_vec(), &mutations);
        prop_assert!(is_refused_or_stable(&String::from_utf8_lossy(&text)));
    }

    #[test]
    fn fuzz_mutated_descriptors(sample in 0..2_usize, mutations in mutations()) {
        let bytes = mutate(SAMPLES[sample].0.descriptor.clone(), &mutations);
        prop_assert!(is_refused_or_stable(&BASE64_STANDARD.encode(bytes)));
    }
}

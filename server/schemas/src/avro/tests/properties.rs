//! Generated schemas and data, with `apache-avro` as the independent implementation.
//!
//! `PROPTEST_CASES` and `PROPTEST_RNG_SEED` override the number of cases and the seed.

use std::cell::Cell;

use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::ResolvedSchema;
use apache_avro::writer::datum::GenericDatumWriter;
use proptest::collection::vec;
use proptest::prelude::any;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use serde_json::{Value, json};

use super::generate::Generator;
use super::{encode, encode_as, parse};
use crate::avro::Avro;
use crate::format::{Format, Policy};

/// Returns the number of cases.
fn run(default_cases: u32, test: impl Fn(&mut Generator<'_>)) -> u32 {
    let mut config = Config { failure_persistence: None, ..Config::default() };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = default_cases;
    }
    if std::env::var_os("PROPTEST_RNG_SEED").is_none() {
        config.rng_seed = RngSeed::Fixed(32);
    }
    let cases = config.cases;
    let result = TestRunner::new(config).run(&vec(any::<u8>(), 0..1_500), |tape| {
        test(&mut Generator::new(&tape));
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error}"));
    cases
}

/// Generated data, encoded by the library.
fn payload(generator: &mut Generator<'_>, schema: &Schema) -> Vec<u8> {
    let resolved = ResolvedSchema::try_from(schema).unwrap();
    let datum = generator.datum(schema, resolved.get_names(), 0);
    GenericDatumWriter::builder(schema).build().unwrap().write_value_to_vec(datum).unwrap()
}

/// The library ignores the aliases of fields, so it is given each field under its old name.
fn apply_aliases(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(apply_aliases),
        Value::Object(object) => {
            if let Some(mut aliases) = object.remove("aliases") {
                object["name"] = aliases[0].take();
            }
            object.values_mut().for_each(apply_aliases);
        }
        _ => {}
    }
}

/// Replaces one part of a JSON value.
fn damage(generator: &mut Generator<'_>, value: &mut Value) {
    let parts: Vec<&mut Value> = match value {
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(object) => object.values_mut().collect(),
        _ => Vec::new(),
    };
    if !parts.is_empty() && generator.below(8) != 0 {
        let index = generator.below(parts.len());
        return damage(generator, parts.into_iter().nth(index).unwrap());
    }
    let junk = json!([
        null, true, -1, 0.5, 1e300, u64::MAX, [], {}, [[]], {"int": 1}, {"type": "R1"}, "", "R1", ".",
        "a.", "record", "fixed", "int", "é", "-1e-9", "2026-12-26T00:00:0é", "24:00", "[1]"
    ]);
    *value = junk[generator.below(junk.as_array().unwrap().len())].clone();
}

#[test]
fn fuzz_a_compatible_reader_resolves_the_data_of_the_writer() {
    let (compatible, incompatible) = (Cell::new(0), Cell::new(0));
    let cases = run(1_000, |generator| {
        let writer = generator.record(2);
        let mut reader = writer.clone();
        generator.evolve(&mut reader);
        let ours = parse(&writer);
        assert_eq!(ours.incompatibilities(&ours, Policy::Strict), []);
        let Ok(evolved) = Avro::parse(&reader.to_string(), &[]) else { return };
        if evolved.check_new().is_err() {
            return;
        }
        if !evolved.incompatibilities(&ours, Policy::Strict).is_empty() {
            return incompatible.set(incompatible.get() + 1);
        }
        compatible.set(compatible.get() + u32::from(reader != writer));
        apply_aliases(&mut reader);
        let (from, to) = (Schema::parse(writer.clone()).unwrap(), Schema::parse(reader.clone()));
        let to = to.unwrap();
        let resolver = GenericDatumReader::builder(&from).reader_schema(&to).build().unwrap();
        for _ in 0..8 {
            let resolved = resolver.read_value(&mut payload(generator, &from).as_slice());
            assert!(resolved.is_ok(), "{reader} cannot read {writer}: {resolved:?}");
        }
    });
    let counts = (compatible.get(), incompatible.get());
    assert!(counts.0 >= cases / 5 && counts.1 >= cases / 5, "{counts:?} of {cases} prove little");
}

#[test]
fn fuzz_payloads_equal_those_of_the_library() {
    run(150, |generator| {
        (generator.has_logical_types, generator.has_plain_unions) = (true, true);
        let schema = generator.record(3);
        let (ours, theirs) = (parse(&schema), Schema::parse(schema.clone()).unwrap());
        for _ in 0..4 {
            let payload = payload(generator, &theirs);
            let value = ours.decode(&payload).unwrap();
            let printed: Value = serde_json::from_str(&value.to_string()).unwrap();
            assert_eq!(encode(&ours, &printed).as_ref(), Ok(&payload), "{schema} {value}");
            if let Some((_, prefix)) = payload.split_last() {
                assert!(ours.validate(prefix).is_err(), "{schema} {value}");
            }
        }
    });
}

#[test]
fn fuzz_damaged_payloads_pass_only_if_the_library_reads_them() {
    run(150, |generator| {
        let schema = generator.record(3);
        let (ours, theirs) = (parse(&schema), Schema::parse(schema.clone()).unwrap());
        let reader = GenericDatumReader::builder(&theirs).build().unwrap();
        let intact = payload(generator, &theirs);
        assert_eq!(ours.validate(&intact), Ok(()), "{schema}");
        for _ in 0..intact.len().min(16) {
            let mut payload = intact.clone();
            payload[generator.below(intact.len())] = generator.below(256).try_into().unwrap();
            let decoded = ours.decode(&payload);
            assert_eq!(ours.validate(&payload).is_ok(), decoded.is_ok());
            let Ok(value) = decoded else { continue };
            let mut rest = payload.as_slice();
            let read = reader.read_value(&mut rest);
            assert!(read.is_ok() && rest.is_empty(), "{schema} {payload:?}: {read:?}");
            let again = encode(&ours, &value).unwrap();
            assert_eq!(ours.decode(&again).unwrap(), value, "{schema}");
        }
    });
}

#[test]
fn fuzz_damaged_values_are_refused_or_encode_to_a_readable_payload() {
    run(150, |generator| {
        generator.has_logical_types = true;
        let schema = generator.record(2);
        let (ours, theirs) = (parse(&schema), Schema::parse(schema.clone()).unwrap());
        let reader = GenericDatumReader::builder(&theirs).build().unwrap();
        let intact = ours.decode(&payload(generator, &theirs)).unwrap();
        for is_text in [false, true].repeat(8) {
            let mut value = intact.clone();
            damage(generator, &mut value);
            if let Ok(payload) = encode_as(&ours, &value, is_text) {
                let read = reader.read_value(&mut payload.as_slice());
                assert!(read.is_ok(), "{schema} {value}: {read:?}");
            }
        }
    });
}

#[test]
fn fuzz_damaged_schemas_are_refused_or_usable() {
    run(150, |generator| {
        generator.has_logical_types = true;
        let mut intact = generator.record(2);
        generator.evolve(&mut intact);
        for _ in 0..6 {
            let mut schema = intact.clone();
            damage(generator, &mut schema);
            let Ok(ours) = Avro::parse(&format!("{schema:#}"), &[]) else { continue };
            assert_eq!(ours.text(), schema.to_string());
            assert_eq!(ours.identity(), parse(&schema).identity());
            assert_eq!(ours.incompatibilities(&ours, Policy::Strict), [], "{schema}");
        }
    });
}

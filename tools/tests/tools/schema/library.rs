//! The client crate's encoders and decoders.

#[path = "../../../../client/examples/schema.rs"]
mod example;

use jangbu_client::schema::{
    AvroDecoder, AvroEncoder, Definition, Error, Framed, JsonDecoder, JsonEncoder, ProtobufDecoder,
    ProtobufEncoder, Registry, RegistryConfig, SchemaType, Source, code,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{JSON_SCHEMA, PROTO, SchemaCli, record};
use crate::harness::Cli;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Gate {
    name: String,
}

fn connect(cli: &SchemaCli) -> Registry {
    Registry::new(RegistryConfig::for_urls(&cli.url())).unwrap()
}

#[tokio::test]
async fn the_example_reads_old_records_with_the_new_schema() {
    let cli = SchemaCli::start();
    let gates = example::run(&cli.0.brokers(), &cli.url(), "departures").await.unwrap();
    assert_eq!(gates, ["unknown", "B22"]);
}

#[tokio::test]
async fn avro_with_nested_references_stays_readable_after_a_soft_deletion() {
    let cli = SchemaCli::start();
    let registry = connect(&cli);
    let avro = |name, fields| Definition::new(SchemaType::Avro, record(name, fields));
    registry.register("gate", &avro("air.Gate", &[("name", "string")])).await.unwrap();
    let leg = avro("air.Leg", &[("to", "Gate")]).with_reference("air.Gate", "gate", 1);
    registry.register("leg", &leg).await.unwrap();
    let trip = avro("Trip", &[("leg", "air.Leg"), ("from", "air.Gate")])
        .with_reference("air.Leg", "leg", 1)
        .with_reference("air.Gate", "gate", 1);
    let missing = AvroEncoder::new(&registry, "trip", Source::Lookup(trip.clone())).await;
    assert_eq!(missing.unwrap_err().code(), Some(code::SUBJECT_NOT_FOUND));

    let encoder = AvroEncoder::new(&registry, "trip", Source::Register(trip)).await.unwrap();
    let value = json!({ "leg": { "to": { "name": "A" } }, "from": { "name": "B" } });
    let bytes = encoder.encode(&value).unwrap();
    assert_eq!(bytes, [&[0][..], &encoder.id().to_be_bytes(), b"\x02A\x02B"].concat());
    assert!(matches!(encoder.encode(&Gate { name: "A".into() }), Err(Error::Encode(_))));

    for subject in ["trip", "leg", "gate"] {
        registry.delete_subject(subject, false).await.unwrap();
    }
    let decoder = AvroDecoder::new(&registry);
    let decoded = tokio::spawn(async move { decoder.decode::<Value>(&bytes).await });
    assert_eq!(decoded.await.unwrap().unwrap(), value);
}

#[tokio::test]
async fn json_round_trips_and_is_refused_by_the_other_codecs() {
    let cli = SchemaCli::start();
    cli.ok("register gate", JSON_SCHEMA);
    let (registry, gate) = (connect(&cli), Gate { name: "B22".into() });
    let bytes =
        JsonEncoder::new(&registry, "gate", Source::Latest).await.unwrap().encode(&gate).unwrap();
    assert_eq!(&bytes[5..], br#"{"name":"B22"}"#);
    assert_eq!(JsonDecoder::new(&registry).decode::<Gate>(&bytes).await.unwrap(), gate);

    assert!(matches!(
        AvroDecoder::new(&registry).decode::<Gate>(&bytes).await,
        Err(Error::Decode(_))
    ));
    let encoder = AvroEncoder::new(&registry, "gate", Source::Version(1)).await;
    assert!(matches!(encoder, Err(Error::InvalidSchema(_))));
    let unknown = JsonDecoder::new(&registry).decode::<Gate>(b"\0\0\0\x01\0{}").await;
    assert_eq!(unknown.unwrap_err().code(), Some(code::SCHEMA_NOT_FOUND));
}

/// Prost encodes a `String` as a message with one string field.
#[tokio::test]
async fn protobuf_messages_are_told_apart_by_their_indexes() {
    let cli = SchemaCli::start();
    cli.ok(
        "register gate",
        format!("{PROTO}message Trip {{ message Note {{ string text = 1; }} }}"),
    );
    let registry = connect(&cli);
    let encoder =
        async |message| ProtobufEncoder::new(&registry, "gate", Source::Latest, message).await;
    let gate = encoder(None).await.unwrap().encode(&"a".to_owned()).unwrap();
    let note = encoder(Some("air.Trip.Note")).await.unwrap().encode(&"b".to_owned()).unwrap();
    assert_eq!((&gate[5..], &note[5..]), (&b"\0\x0a\x01a"[..], &b"\x04\x02\0\x0a\x01b"[..]));
    assert!(matches!(encoder(Some("Note")).await, Err(Error::InvalidArgument(_))));

    let decoder = ProtobufDecoder::new(&registry, Some("Trip.Note"));
    assert_eq!(decoder.decode::<String>(&note).await.unwrap(), "b");
    let error = decoder.decode::<String>(&gate).await.unwrap_err().to_string();
    assert!(error.ends_with("its message is air.Gate, not Trip.Note"), "{error}");
    assert_eq!(
        decoder.message_name(&Framed::parse(&note).unwrap()).await.unwrap(),
        "air.Trip.Note"
    );
}

//! Writes Avro records with two versions of a schema, and reads them all as the newer one.
//!
//!     cargo run --release -p jangbu-client --features schema --example schema -- \
//!         127.0.0.1:9092 http://127.0.0.1:9600/registry departures

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use jangbu_client::schema::{
    AvroDecoder, AvroEncoder, Definition, Framed, Registry, RegistryConfig, SchemaType, Source,
};
use jangbu_client::{Client, Config, ConsumerConfig, ProducerConfig, Record};
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const OLD: &str = r#"{"type": "record", "name": "Flight", "fields": [
    {"name": "origin", "type": "string"}
]}"#;
const NEW: &str = r#"{"type": "record", "name": "Flight", "fields": [
    {"name": "origin", "type": "string"},
    {"name": "gate", "type": "string", "default": "unknown"}
]}"#;

#[derive(Serialize)]
struct OldFlight {
    origin: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct Flight {
    origin: String,
    gate: String,
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let urls = args.next().unwrap_or_else(|| "http://127.0.0.1:9600/registry".to_owned());
    let topic = args.next().unwrap_or_else(|| "departures".to_owned());
    run(&brokers, &urls, &topic).await.map(drop)
}

/// Returns the gate of each flight that was read.
pub(crate) async fn run(brokers: &str, urls: &str, topic: &str) -> Result<Vec<String>> {
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let registry = Registry::new(RegistryConfig::for_urls(urls))?;
    let subject = format!("{topic}-value");

    // The registry accepts the second version because its new field has a default.
    let [old, new] = [OLD, NEW].map(|text| Definition::new(SchemaType::Avro, text));
    let old_encoder = AvroEncoder::new(&registry, &subject, Source::Register(old)).await?;
    let new_encoder = AvroEncoder::new(&registry, &subject, Source::Register(new.clone())).await?;
    let values = [
        old_encoder.encode(&OldFlight { origin: "ICN".into() })?,
        new_encoder.encode(&Flight { origin: "JFK".into(), gate: "B22".into() })?,
    ];

    let producer = client.producer(ProducerConfig::default());
    let mut consumer = client.consumer(ConsumerConfig::default());
    let decoder = AvroDecoder::with_reader(&registry, &new).await?;
    let mut gates = Vec::new();
    for value in values {
        let written = producer.send(topic, Record::new(Some("KE81"), value)).await?.await?;
        let offset = written.offset.ok_or("the broker reported no offset")?;
        consumer.assign(topic, written.partition, offset);
        // A tombstone has no value to decode.
        if let Some(framed) = Framed::value(&consumer.next_record().await?.record)? {
            let flight: Flight = decoder.decode_framed(&framed).await?;
            println!("written with schema {}: {flight:?}", framed.tag);
            gates.push(flight.gate);
        }
    }
    Ok(gates)
}

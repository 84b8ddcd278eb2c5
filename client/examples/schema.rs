//! Writes Avro records with two versions of a schema, and reads them all as the newer one.
//!
//!     cargo run --release -p jangbu-client --features schema --example schema -- \
//!         127.0.0.1:9092 http://127.0.0.1:9600/registry departures

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use jangbu_client::schema::{
    AvroDecoder, AvroEncoder, Definition, Registry, RegistryConfig, SchemaType, Source,
};
use jangbu_client::typed::{self, Decoder, Encoder, Text, TypedConsumer};
use jangbu_client::{Client, Config, ConsumerConfig, ProducerConfig};
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const OLD: &str = r#"{"type": "record", "name": "Flight", "fields": [
    {"name": "origin", "type": "string"},
    {"name": "seats", "type": "int"}
]}"#;
const NEW: &str = r#"{"type": "record", "name": "Flight", "fields": [
    {"name": "origin", "type": "string"},
    {"name": "seats", "type": "int"},
    {"name": "gate", "type": "string", "default": "unknown"}
]}"#;

#[derive(Serialize)]
struct OldFlight {
    origin: String,
    seats: usize,
}

#[derive(Debug, Serialize, Deserialize)]
struct Flight {
    origin: String,
    seats: usize,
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
    let old = AvroEncoder::new(&registry, &subject, Source::Register(old)).await?;
    let current = AvroEncoder::new(&registry, &subject, Source::Register(new.clone())).await?;
    let (old_flights, flights) = (Encoder::new(Text, old), Encoder::new(Text, current));
    let records = [
        old_flights.record("KE81", &OldFlight { origin: "ICN".into(), seats: 368 })?,
        flights.record("KE81", &Flight { origin: "JFK".into(), seats: 407, gate: "B22".into() })?,
        flights.tombstone("KE81")?,
    ];
    let producer = client.producer(ProducerConfig::default());
    let delivered = producer.send_batch(topic, None, &records).await?.await?;
    let first = delivered.first().ok_or("no record was sent")?;

    let values = AvroDecoder::with_reader(&registry, &new).await?;
    let decoder = Decoder::<String, Flight>::new(Text, values);
    let mut consumer = TypedConsumer::new(client.consumer(ConsumerConfig::default()), decoder);
    consumer.assign(topic, first.partition, first.first_offset.ok_or("the offset is unknown")?);
    let mut gates = Vec::new();
    loop {
        match consumer.next_record().await {
            Ok(record) => {
                println!("{:?}: {:?}", record.key, record.value);
                // The tombstone has no value.
                let Some(flight) = record.value else { return Ok(gates) };
                gates.push(flight.gate);
            }
            // The error has the record, for example for a dead-letter topic.
            Err(typed::Error::Undecodable(error)) => println!("skipping: {error}"),
            // The next call tries the same record again.
            Err(typed::Error::Unavailable(error)) => println!("retrying: {error}"),
            Err(error) => return Err(error.into()),
        }
    }
}

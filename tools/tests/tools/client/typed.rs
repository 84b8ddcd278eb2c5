//! Typed records through each kind of producer and consumer. A codec that the test controls stands for the registry's outages.

use std::time::Duration;

use jangbu_client::schema::{
    AvroDecoder, AvroEncoder, Definition, JsonDecoder, JsonEncoder, ProtobufDecoder,
    ProtobufEncoder, Registry, RegistryConfig, SchemaType, Source,
};
use jangbu_client::testing::TestCluster;
use jangbu_client::typed::{
    CodecError, Decode, Decoder, Encode, Encoder, Error, Input, Json, Part, Text, TypedConsumer,
};
use jangbu_client::{
    Acknowledgement, BrokerId, Bytes, Client, ConfigChange, ConfigResource, Consumer, Isolation,
    Received, Record, ShareConfig, TopicPartition, TransactionConfig,
};
use serde::Serialize;
use serde_json::json;
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;

use super::{Broker, PATIENCE, committed, fill, reader};
use crate::harness::JANGBU;

/// Decodes numbers. For those from `first_gated` on, it fetches a schema until that has succeeded once.
struct Gated {
    first_gated: u32,
    has_schema: Mutex<bool>,
    fetches: mpsc::UnboundedSender<tokio::sync::oneshot::Sender<()>>,
}

/// The fetches that wait. Sending lets one succeed, and dropping lets it fail.
type Fetches = mpsc::UnboundedReceiver<tokio::sync::oneshot::Sender<()>>;

impl Decode<u32> for Gated {
    async fn decode(&self, input: Input<'_>) -> Result<u32, CodecError> {
        let number: u32 = Text.decode(input).await?;
        let mut has_schema = self.has_schema.lock().await;
        if number >= self.first_gated && !*has_schema {
            let (fetch, fetched) = tokio::sync::oneshot::channel();
            self.fetches.send(fetch).unwrap();
            fetched.await.map_err(CodecError::unavailable)?;
            *has_schema = true;
        }
        Ok(number)
    }
}

fn gated<C>(consumer: C, first_gated: u32) -> (TypedConsumer<C, Bytes, u32>, Fetches) {
    let (sender, fetches) = mpsc::unbounded_channel();
    let codec = Gated { first_gated, has_schema: Mutex::new(false), fetches: sender };
    (TypedConsumer::new(consumer, Decoder::for_values(codec)), fetches)
}

/// Runs `call` with a fetch that fails.
async fn fail<T>(call: impl Future<Output = Result<T, Error>> + Send, fetches: &mut Fetches) {
    let both = async { tokio::join!(call, async { drop(fetches.recv().await) }).0 };
    assert!(matches!(timeout(PATIENCE, both).await, Ok(Err(Error::Unavailable(_)))));
}

/// Drops `call` during its fetch, which then succeeds.
async fn cancel(call: impl Future, fetches: &mut Fetches) {
    let fetch = tokio::select! {
        _ = call => panic!("the call has not waited for the schema"),
        fetch = timeout(PATIENCE, fetches.recv()) => fetch.expect("the record comes again").unwrap(),
    };
    fetch.send(()).expect("the fetch outlives the call");
}

async fn member(broker: &Broker, count: u32) -> (Client, String, Consumer) {
    let (client, topic) = broker.with_topic(1).await;
    fill(&client, &topic, 0, 0..count).await;
    let mut consumer = client.consumer(broker.member(|_| {}));
    consumer.subscribe(&[&topic]).unwrap();
    (client, topic, consumer)
}

#[tokio::test]
async fn a_record_whose_schema_is_missing_is_neither_committed_nor_lost() {
    let broker = Broker::get();
    let (client, topic, consumer) = member(&broker, 3).await;
    let (mut consumer, mut fetches) = gated(consumer, 1);
    assert_eq!(consumer.next_record().await.unwrap().value, Some(0));
    fail(consumer.next_record(), &mut fetches).await;
    assert_eq!(consumer.position(&topic, 0), Some(1));
    cancel(consumer.next_record(), &mut fetches).await;
    consumer.commit().await.unwrap();
    assert_eq!(committed(&client, &broker.name).await, 1);
    assert_eq!(consumer.next_record().await.unwrap().value, Some(1));
    assert_eq!(consumer.next_record().await.unwrap().value, Some(2));
}

#[tokio::test]
async fn a_poll_that_fails_or_is_dropped_puts_back_the_records_of_all_partitions() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(2).await;
    fill(&client, &topic, 0, 0..3).await;
    fill(&client, &topic, 1, 0..3).await;
    let mut consumer = reader(&client, &topic, Isolation::Uncommitted);
    consumer.assign(&topic, 1, 0);
    let (mut consumer, mut fetches) = gated(consumer, 2);
    fail(consumer.poll(PATIENCE), &mut fetches).await;
    cancel(consumer.poll(PATIENCE), &mut fetches).await;
    assert_eq!([0, 1].map(|partition| consumer.position(&topic, partition)), [Some(0); 2]);
    let mut read = [Vec::new(), Vec::new()];
    while read.concat().len() < 6 {
        for record in consumer.poll(PATIENCE).await.unwrap().into_iter().map(Result::unwrap) {
            read[usize::from(record.received.partition == 1)].extend(record.value);
        }
    }
    assert_eq!(read, [[0, 1, 2]; 2]);
}

#[tokio::test]
async fn a_partition_stream_does_not_mark_a_record_whose_schema_is_missing() {
    let broker = Broker::get();
    let (client, _, consumer) = member(&broker, 3).await;
    let mut streams = consumer.into_partition_streams();
    let (mut stream, mut fetches) = gated(streams.next_stream().await.unwrap(), 1);
    let reading = async move {
        assert_eq!(stream.next_record().await.unwrap().unwrap().value, Some(0));
        fail(stream.next_record(), &mut fetches).await;
        cancel(stream.next_record(), &mut fetches).await;
        assert_eq!(stream.next_record().await.unwrap().unwrap().value, Some(1));
    };
    tokio::select! {
        () = reading => {}
        other = streams.next_stream() => panic!("{other:?}"),
    }
    streams.close().await.unwrap();
    assert_eq!(committed(&client, &broker.name).await, 1);
}

#[tokio::test]
async fn a_share_consumer_keeps_its_locks_while_a_schema_is_missing() {
    let cluster = TestCluster::builder().with_binary(JANGBU).start().await.unwrap();
    cluster.create_topic("jobs", 1).await.unwrap();
    let client = cluster.client().await.unwrap();
    let short = [ConfigChange::set("share.record.lock.duration.ms", "15000")];
    client.alter_configs(&ConfigResource::Group("workers".into()), &short).await.unwrap();
    fill(&client, "jobs", 0, 0..2).await;
    let start = [(TopicPartition::new("jobs", 0), 0)].into();
    client.reset_share_offsets("workers", &start).await.unwrap();
    let consumer = client.share_consumer(ShareConfig::new("workers"), ["jobs"]).unwrap();
    let (mut consumer, mut fetches) = gated(consumer, 1);
    fail(consumer.poll(PATIENCE), &mut fetches).await;

    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(6)).await;
    tokio::time::resume();
    cancel(consumer.poll(PATIENCE), &mut fetches).await;
    assert!(consumer.commit().await.into_result().unwrap() >= 2, "both locks are renewed");

    for number in 0..2 {
        let (job, decoded) = consumer.poll_at_most(1, PATIENCE).await.unwrap().remove(0);
        assert_eq!((job.delivery_count, decoded.unwrap().value), (1, Some(number)));
        consumer.acknowledge(&job, Acknowledgement::Accept);
    }
    assert!(consumer.into_inner().close().await.into_result().unwrap() >= 2);
}

#[tokio::test]
async fn keys_tombstones_and_headers_arrive_and_an_undecodable_record_is_in_its_error() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let lists = Encoder::new(Text, Json);
    let records = [
        lists.record(&7, &vec![1]).unwrap().with_header("source", "web"),
        Record::from_value("{"),
        Record::from_value("[]").with_key("seven"),
        lists.tombstone(&7).unwrap(),
    ];
    let mut producer = client.transactional_producer(TransactionConfig::new(&topic)).await.unwrap();
    producer.begin().await.unwrap();
    producer.send_batch(&topic, None, &records).await.unwrap();
    producer.commit().await.unwrap();

    let decoder = Decoder::<u64, Vec<u8>>::new(Text, Json);
    let mut consumer = TypedConsumer::new(reader(&client, &topic, Isolation::Committed), decoder);
    let first = consumer.next_record().await.unwrap();
    assert_eq!((first.key, first.value), (Some(7), Some(vec![1])));
    assert_eq!(first.received.record.headers, records[0].headers);
    let Err(Error::Undecodable(error)) = consumer.next_record().await else { panic!() };
    assert_eq!((error.part, &error.received.record.value), (Part::Value, &records[1].value));
    let mut rest = consumer.poll(PATIENCE).await.unwrap().into_iter();
    let error = rest.next().unwrap().unwrap_err().to_string();
    assert!(error.starts_with(&format!("key at offset 2 of {topic}-0: ")), "{error}");
    let tombstone = rest.next().unwrap().unwrap();
    assert_eq!((tombstone.key, tombstone.value), (Some(7), None));
}

fn received(record: Record) -> Received {
    Received { topic: "t".into(), partition: 0, offset: 0, record }
}

#[tokio::test]
async fn each_format_is_read_after_the_first_broker_died_and_an_outage_is_not_a_bad_record() {
    let cluster = TestCluster::builder().with_binary(JANGBU).with_brokers(3).start().await.unwrap();
    let config = RegistryConfig::for_urls(&cluster.schema_registry_url());
    let registry = Registry::new(config.clone()).unwrap();
    let source = |kind, text| Source::Register(Definition::new(kind, text));
    let avro = AvroEncoder::new(&registry, "a", Source::Register(Definition::avro::<i64>())).await;
    let json = JsonEncoder::new(&registry, "j", source(SchemaType::Json, "{}")).await;
    let proto = source(SchemaType::Protobuf, "syntax = \"proto3\"; message M { string it = 1; }");
    let proto = ProtobufEncoder::new(&registry, "p", proto, None).await;
    let first = Encoder::new(avro.unwrap(), json.unwrap()).record(&7_u64, &[true]).unwrap();
    let second = Encoder::for_values(proto.unwrap()).keyless(&"text".to_owned()).unwrap();

    cluster.kill(BrokerId(1)).unwrap();
    let registry = Registry::new(config.clone().with_retry_timeout(PATIENCE)).unwrap();
    let both = Decoder::new(AvroDecoder::new(&registry), JsonDecoder::new(&registry));
    let decoded = both.decode(received(first.clone())).await.unwrap();
    assert_eq!((decoded.key, decoded.value), (Some(7_u64), Some([true])));
    let texts = Decoder::<_, String>::for_values(ProtobufDecoder::new(&registry, Some("M")));
    assert_eq!(texts.decode(received(second.clone())).await.unwrap().value.unwrap(), "text");
    let unknown_ids = [[0, 0, 0, 9, 9], [0; 5], [0, 255, 255, 255, 255]];
    for record in unknown_ids.map(|it| Record::from_value(it.to_vec())).into_iter().chain([first]) {
        let outcome = texts.decode(received(record)).await;
        assert!(matches!(outcome, Err(Error::Undecodable(_))), "{outcome:?}");
    }

    cluster.kill(BrokerId(2)).and(cluster.kill(BrokerId(3))).unwrap();
    let registry = Registry::new(config).unwrap();
    let texts = Decoder::<_, String>::for_values(ProtobufDecoder::new(&registry, None));
    assert!(matches!(texts.decode(received(second)).await, Err(Error::Unavailable(_))));
}

#[test]
fn json_refuses_nan_and_infinity_at_any_depth_and_changes_nothing_else() {
    #[derive(Serialize)]
    enum Reading {
        Plain(f64),
        Pair(u128, f64),
        Named { all: Vec<Option<f64>> },
    }
    #[derive(Serialize)]
    struct Flat {
        #[serde(flatten)]
        rest: std::collections::BTreeMap<char, Reading>,
    }
    for number in [1.5, f64::NAN, f64::NEG_INFINITY] {
        let named = Reading::Named { all: vec![None, Some(number)] };
        for reading in [Reading::Plain(number), Reading::Pair(u128::MAX, number), named] {
            let value = (json!({ "a": null }), Flat { rest: [('x', reading)].into() });
            let expected = number.is_finite().then(|| serde_json::to_vec(&value).unwrap());
            assert_eq!(Json.encode(&value).ok().map(|bytes| bytes.to_vec()), expected);
        }
    }
    let error = Json.encode(&f32::INFINITY).unwrap_err().to_string();
    assert!(error.starts_with("JSON has no number inf"), "{error}");
}

#[tokio::test]
async fn avro_takes_one_of_several_records_only_by_its_name() {
    #[derive(Serialize)]
    struct Debit {
        sum: i32,
    }
    #[derive(Serialize)]
    enum Change {
        Out(Debit),
        In { sum: i32 },
    }
    let cluster = TestCluster::builder().with_binary(JANGBU).start().await.unwrap();
    let registry = Registry::new(RegistryConfig::for_urls(&cluster.schema_registry_url())).unwrap();
    let [debit, credit] = ["Debit", "Credit"].map(
        |name| json!({ "type": "record", "name": name, "fields": [{ "name": "sum", "type": "int" }] }),
    );
    for (subject, union, expected) in [
        ("same-order", json!([debit, credit]), [Some(0), None]),
        ("swapped", json!([credit, debit]), [None, None]),
        ("one-record", json!(["string", credit]), [None, Some(2)]),
    ] {
        let source = Source::Register(Definition::new(SchemaType::Avro, union.to_string()));
        let encoder = AvroEncoder::new(&registry, subject, source).await.unwrap();
        let changes = [Change::Out(Debit { sum: 1 }), Change::In { sum: 1 }];
        // The branch follows the five bytes of the schema id.
        let branches = changes.map(|change| encoder.encode(&change).ok().map(|bytes| bytes[5]));
        assert_eq!(branches, expected, "{subject}");
    }
}

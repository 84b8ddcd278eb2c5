//! Topics that enforce schemas store only batches whose every record passes, and say why others do not.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use jangbu_server::Node;
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions};
use serde_json::json;
use tempfile::{TempDir, tempdir};

use crate::configs::{TOPIC, set};
use crate::harness::{Client, NO_SEQUENCE, batch, decoded, noise, record_bytes, start};
use crate::schema_registry::{Api, ints, record};

pub(crate) const INVALID_RECORD: i16 = 87;
pub(crate) const IDS: &str = "confluent.value.schema.validation";
pub(crate) const PAYLOADS: &str = "jangbu.value.payload.validation";

pub(crate) fn framed(id: i64, payload: &[u8]) -> Record {
    plain(&[&[0], &id.to_be_bytes()[4..], payload].concat())
}

pub(crate) fn plain(value: &[u8]) -> Record {
    let template = decoded(batch(&[""], NO_SEQUENCE)).remove(0);
    Record { value: Some(Bytes::copy_from_slice(value)), ..template }
}

pub(crate) fn encode(records: &[Record], compression: Compression) -> Bytes {
    let number = |(at, record): (i32, &Record)| Record {
        offset: at.into(),
        sequence: at - 1,
        ..record.clone()
    };
    let records: Vec<_> = (0..).zip(records).map(number).collect();
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression };
    RecordBatchEncoder::encode(&mut bytes, &records, &options).unwrap();
    bytes.freeze()
}

/// A node with topic `t`.
struct Fixture {
    node: Node,
    api: Api,
    client: Client,
    _dir: TempDir,
}

impl Fixture {
    async fn new(configs: &[(&str, &str)]) -> Self {
        let dir = tempdir().unwrap();
        let node = start(dir.path()).await;
        let mut client = Client::connect(&node).await;
        client.create_topic("t", 1).await;
        for (name, value) in configs {
            set(&mut client, TOPIC, "t", name, value).await;
        }
        Self { api: Api::of(&node), node, client, _dir: dir }
    }

    /// The errors of a batch's records, as `index reason`.
    async fn errors_in(&mut self, records: &[Record], compression: Compression) -> Vec<String> {
        let response = self.client.produce("t", 0, encode(records, compression)).await;
        let expected = if response.record_errors.is_empty() { 0 } else { INVALID_RECORD };
        assert_eq!(response.error_code, expected, "{:?}", response.error_message);
        let errors = response.record_errors.into_iter();
        errors
            .map(|e| format!("{} {}", e.batch_index, e.batch_index_error_message.unwrap()))
            .collect()
    }

    async fn accepts(&mut self, records: &[Record]) {
        assert_eq!(self.errors_in(records, Compression::None).await, [""; 0]);
    }

    async fn rejects(&mut self, record: Record, reason: &str) {
        let errors = self.errors_in(&[record], Compression::None).await.concat();
        assert!(errors.contains(reason), "{errors:?} lacks {reason:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_must_be_a_live_version_of_the_topics_subject() {
    let mut t = Fixture::new(&[(IDS, "true")]).await;
    t.rejects(framed(1, b""), "value: schema id 1 is not registered").await;
    let id = t.api.register("other", ints("a")).await;
    t.rejects(framed(id, b""), "not registered under subject 't-value'").await;
    t.api.register("t-value", ints("a")).await;
    t.accepts(&[framed(id, b"not Avro"), Record { value: None, ..plain(b"") }]).await;
    for unframed in [&b""[..], b"\0\0\0\0", b"{\"a\": 1}"] {
        t.rejects(plain(unframed), "no schema id").await;
    }
    t.api.ok("DELETE /subjects/t-value").await;
    t.rejects(framed(id, b""), "not registered under subject").await;
    let garbage: Vec<_> = (100..5000).map(|id| framed(id, b"")).collect();
    assert_eq!(t.errors_in(&garbage, Compression::None).await.len(), 100);
    set(&mut t.client, TOPIC, "t", IDS, "false").await;
    t.accepts(&garbage).await;
    t.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_payload_rejects_its_whole_batch_in_every_codec_and_size() {
    let mut t = Fixture::new(&[(PAYLOADS, "true"), ("jangbu.validate.compressed", "false")]).await;
    let id = t.api.register("t-value", record("R", json!([{"name": "s", "type": "string"}]))).await;
    let good = |n| framed(id, &[&[120], noise(n, 60).as_bytes()].concat());
    let codecs = [
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ];
    let mut stored = 0;
    for (codec, count) in codecs.into_iter().flat_map(|codec| [(codec, 3), (codec, 8000)]) {
        let mut records: Vec<_> = (0..count).map(good).collect();
        records[count - 2] = framed(id, &[120, b'x']);
        let errors = t.errors_in(&records, codec).await;
        assert_eq!(errors.len(), 1, "{codec:?} {errors:?}");
        assert!(errors[0].starts_with(&format!("{} value: $.s: ", count - 2)), "{errors:?}");
        records.remove(count - 2);
        let response = t.client.produce("t", 0, encode(&records, codec)).await;
        assert_eq!((response.error_code, response.base_offset), (0, stored), "{codec:?}");
        stored += i64::try_from(records.len()).unwrap();
    }
    t.rejects(plain(b"{}"), "which AVRO requires").await;
    set(&mut t.client, TOPIC, "t", "compression.type", "gzip").await;
    t.accepts(&[good(1)]).await;
    let fetched = record_bytes(&t.client.fetch("t", stored, 1, Duration::from_secs(5)).await);
    assert_eq!((fetched[22] & 7, &decoded(fetched.clone())[0].value), (1, &good(1).value));
    t.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_json_and_xml_are_validated_against_the_latest_version() {
    let mut t = Fixture::new(&[(PAYLOADS, "true")]).await;
    t.rejects(plain(b"{}"), "subject 't-value' has no schema").await;
    let at_most = |n: i32| {
        let schema = json!({"type": "object", "properties": {"n": {"maximum": n}}});
        json!({"schemaType": "JSON", "schema": schema.to_string()})
    };
    let first = t.api.register("t-value", at_most(5)).await;
    t.accepts(&[plain(br#"{"n": 5}"#)]).await;
    t.rejects(plain(br#"{"n": 6}"#), "$.n").await;
    t.api.register("t-value", at_most(6)).await;
    t.accepts(&[plain(br#"{"n": 6}"#)]).await;
    t.rejects(framed(first, br#"{"n": 6}"#), "$.n").await;
    t.api.send("PUT /config", json!({"compatibility": "NONE"})).await;
    let xsd = r#"<schema xmlns="http://www.w3.org/2001/XMLSchema"><element name="n" type="int"/></schema>"#;
    t.api.register("t-value", json!({"schemaType": "XML", "schema": xsd})).await;
    t.rejects(plain(br#"{"n": 6}"#), "value: ").await;
    t.accepts(&[plain(b"<n>1</n>")]).await;
    t.rejects(plain(b"<n>one</n>"), "/n").await;
    t.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_headers_and_record_name_strategies_are_enforced() {
    let strategy = "confluent.value.subject.name.strategy";
    let by_record = "io.confluent.kafka.serializers.subject.RecordNameStrategy";
    let mut t = Fixture::new(&[(PAYLOADS, "true"), (strategy, by_record)]).await;
    let proto = "syntax = \"proto3\"; package p; message A {} message B { string s = 1; }";
    let proto = json!({"schemaType": "PROTOBUF", "schema": proto});
    let registered = t.api.send("POST /subjects/p.B/versions", proto.clone()).await;
    let guid: uuid::Uuid = registered["guid"].as_str().unwrap().parse().unwrap();
    let in_header = |payload| {
        let tag = [&[1], &guid.as_bytes()[..], &[2, 2]].concat();
        let header = (StrBytes::from_static_str("__value_schema_id"), Some(tag.into()));
        Record { headers: [header].into(), ..plain(payload) }
    };
    t.accepts(&[framed(1, b"\x02\x02\x0a\x01a"), in_header(b"\x0a\x01a"), in_header(b"")]).await;
    t.rejects(in_header(b"\x0a\x01\xff"), "$.s").await;
    t.rejects(framed(1, b"\0"), "subject 'p.A'").await;
    set(&mut t.client, TOPIC, "t", strategy, "TopicRecordNameStrategy").await;
    t.rejects(in_header(b""), "subject 't-p.B'").await;
    t.api.register("t-p.B", proto).await;
    set(&mut t.client, TOPIC, "t", "confluent.key.schema.validation", "true").await;
    let key = t.api.register("t-key", json!({"schema": "\"long\""})).await;
    let keyed = |id| Record { key: framed(id, b"\0").value, ..in_header(b"") };
    t.accepts(&[keyed(key), in_header(b"")]).await;
    t.rejects(keyed(1), "key: schema id 1 is not registered under subject 't-key'").await;
    t.node.shutdown().await;
}

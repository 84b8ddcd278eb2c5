//! Asking for keys over HTTP: the newest value, the past, what is not there, and what an index is.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use jangbu_client::{Client as KeyClient, Config as ClientConfig};
use jangbu_server::Node;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{
    Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use tempfile::tempdir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::configs::{TOPIC, set};
use super::harness::{Client, start};
use super::metrics::samples;
use super::replication::{create, topic, until};

const INVALID_CONFIG: i16 = 40;

/// A record: key, value and timestamp.
pub(crate) type Keyed<'a> = (Option<&'a str>, Option<&'a str>, i64);

/// One batch of these records.
pub(crate) fn keyed(records: &[Keyed<'_>], compression: Compression) -> Bytes {
    let bytes = |text: Option<&str>| text.map(|text| Bytes::copy_from_slice(text.as_bytes()));
    let record = |(i, &(key, value, timestamp)): (usize, &Keyed<'_>)| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset: i64::try_from(i).unwrap(),
        sequence: i32::try_from(i).unwrap() - 1,
        timestamp,
        key: bytes(key),
        value: bytes(value),
        headers: [(StrBytes::from_static_str("h"), Some(Bytes::from_static(b"x")))].into(),
    };
    let records: Vec<Record> = records.iter().enumerate().map(record).collect();
    let options = RecordEncodeOptions { version: 2, compression };
    let mut encoded = BytesMut::new();
    RecordBatchEncoder::encode(&mut encoded, &records, &options).unwrap();
    encoded.freeze()
}

/// A response over HTTP.
#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    headers: BTreeMap<String, String>,
    pub(crate) body: String,
}

impl HttpResponse {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("none", String::as_str)
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_else(|e| panic!("{e}: {self:?}"))
    }
}

pub(crate) async fn http(node: &Node, path: &str, more: &str) -> HttpResponse {
    let mut stream = TcpStream::connect(node.http_addr()).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{more}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.unwrap();
    let response = String::from_utf8(response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    let mut lines = head.lines();
    let status = lines.next().unwrap().split(' ').nth(1).unwrap().parse().unwrap();
    let header = |line: &str| {
        let (name, value) = line.split_once(": ").unwrap();
        (name.to_lowercase(), value.to_owned())
    };
    HttpResponse { status, headers: lines.map(header).collect(), body: body.to_owned() }
}

/// A compacted topic that is never cleaned, so that what was superseded can be asked for however long a test takes.
pub(crate) fn compacted(name: &str, partitions: i32, replicas: i16) -> CreatableTopic {
    let configs = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "1")];
    let configs = configs.map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(StrBytes::from_static_str(value)))
    });
    topic(name, partitions, replicas).with_configs(configs.to_vec())
}

pub(crate) async fn write(
    client: &mut Client,
    topic: &str,
    partition: i32,
    records: &[Keyed<'_>],
) -> i64 {
    let response = client.produce(topic, partition, keyed(records, Compression::None)).await;
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    response.base_offset
}

pub(crate) async fn key_client(node: &Node) -> KeyClient {
    KeyClient::connect(ClientConfig::for_brokers(&node.kafka_addr().to_string())).await.unwrap()
}

/// The topic `t` with one partition: `a` was set twice and deleted, `b` set once, `c d` three times.
pub(crate) async fn filled(node: &Node) -> Client {
    assert_eq!(create(node, compacted("t", 1, 1)).await.0, 0);
    let mut client = Client::connect(node).await;
    let records = [
        (Some("a"), Some("a0"), 1_000),
        (Some("b"), Some("b1"), 1_001),
        (Some("c d"), Some("c2"), 1_002),
    ];
    write(&mut client, "t", 0, &records).await;
    write(&mut client, "t", 0, &[(Some("a"), Some("a3"), 2_000)]).await;
    let records = [(Some("c d"), Some("c4"), 3_000), (Some("a"), None, 3_001)];
    write(&mut client, "t", 0, &records).await;
    write(&mut client, "t", 0, &[(Some("c d"), Some("c6"), 2_500)]).await;
    client
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_lookup_returns_its_newest_value_and_where_it_is() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = filled(&node).await;
    let found = http(&node, "/topics/t/keys/c%20d", "").await;
    assert_eq!((found.status, &*found.body), (200, "c6"));
    assert_eq!(found.header("content-type"), "application/octet-stream");
    assert_eq!(found.header("x-jangbu-partition"), "0");
    assert_eq!(found.header("x-jangbu-offset"), "6");
    assert_eq!(found.header("x-jangbu-timestamp"), "2500");
    assert_eq!(found.header("x-jangbu-high-watermark"), "7");
    let tag = found.header("etag").to_owned();
    let known = format!("If-None-Match: {tag}\r\n");
    let same = http(&node, "/topics/t/keys/c%20d", &known).await;
    assert_eq!((same.status, &*same.body, same.header("etag")), (304, "", &*tag));
    let other = http(&node, "/topics/t/keys/c%20d?format=base64", &known).await;
    assert_eq!((other.status, &*other.body), (200, "YzY="), "the same in another format");
    write(&mut client, "t", 0, &[(Some("c d"), Some("c7"), 4_000)]).await;
    let newer = http(&node, "/topics/t/keys/c%20d", &known).await;
    assert_eq!((newer.status, &*newer.body), (200, "c7"));
    let json = http(&node, "/topics/t/keys/b", "Accept: application/json\r\n").await;
    let expected = serde_json::json!({
        "topic": "t", "partition": 0, "offset": 1, "timestamp": 1001, "key": "b", "value": "b1",
        "headers": [["h", "x"]], "high_watermark": 8,
    });
    assert_eq!((json.status, json.json()), (200, expected));
    let base64 = http(&node, "/topics/t/keys/b?format=base64", "").await;
    assert_eq!((base64.status, &*base64.body), (200, "YjE="));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_not_there_is_404_with_the_high_watermark_and_a_deleted_key_says_so() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let _client = filled(&node).await;
    let missing = http(&node, "/topics/t/keys/none", "").await;
    assert_eq!((missing.status, missing.header("x-jangbu-high-watermark")), (404, "7"));
    assert!(missing.body.contains("key not found in t-0 up to offset 7"), "{missing:?}");
    let deleted = http(&node, "/topics/t/keys/a", "").await;
    assert_eq!((deleted.status, deleted.header("x-jangbu-high-watermark")), (404, "7"));
    assert_eq!((deleted.header("x-jangbu-tombstone"), deleted.header("etag")), ("true", "none"));
    assert!(deleted.body.contains("deleted by the tombstone at offset 5"), "{deleted:?}");
    let unknown = http(&node, "/topics/u/keys/a", "").await;
    assert_eq!((unknown.status, unknown.header("x-jangbu-high-watermark")), (404, "none"));
    assert_eq!(http(&node, "/topics/t/keys/a?partition=1", "").await.status, 404);
    for path in ["/topics/t/keys/%zz", "/topics/t/keys/a?offset=1", "/topics/t/keys/a?at-offset=-1"]
    {
        assert_eq!(http(&node, path, "").await.status, 400, "{path}");
    }
    let lookups = |result: &str| format!("jangbu_key_lookups_total{{result=\"{result}\"}}");
    let now = samples(&node).await;
    assert_eq!(now[&lookups("missing")], 2.0);
    assert_eq!(now[&lookups("failed")], 2.0);
    assert_eq!(now[&lookups("found")], 0.0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_past_of_a_key_is_found_by_offset_time_and_history() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let _client = filled(&node).await;
    for (path, status, body) in [
        ("/topics/t/keys/a?at-offset=0", 200, "a0"),
        ("/topics/t/keys/a?at-offset=2", 200, "a0"),
        ("/topics/t/keys/a?at-offset=4", 200, "a3"),
        ("/topics/t/keys/b?at-offset=9", 200, "b1"),
        ("/topics/t/keys/a?at-time=1999", 200, "a0"),
        ("/topics/t/keys/a?at-time=3000", 200, "a3"),
        ("/topics/t/keys/c%20d?at-time=2600", 200, "c6"),
        ("/topics/t/keys/c%20d?at-time=2400", 200, "c2"),
    ] {
        let found = http(&node, path, "").await;
        assert_eq!((found.status, &*found.body), (status, body), "{path}");
    }
    assert_eq!(http(&node, "/topics/t/keys/b?at-offset=0", "").await.status, 404);
    assert_eq!(http(&node, "/topics/t/keys/a?at-time=999", "").await.status, 404);
    let offsets = |response: &HttpResponse| -> Vec<(i64, Option<String>)> {
        let response = response.json();
        let record = |record: &serde_json::Value| {
            (record["offset"].as_i64().unwrap(), record["value"].as_str().map(str::to_owned))
        };
        response["records"].as_array().unwrap().iter().map(record).collect()
    };
    let all = http(&node, "/topics/t/keys/a?history", "").await;
    let expected = [(5, None), (3, Some("a3".to_owned())), (0, Some("a0".to_owned()))];
    assert_eq!(offsets(&all), expected);
    let two = http(&node, "/topics/t/keys/a?history=2", "").await;
    assert_eq!(offsets(&two), expected[..2]);
    let past = http(&node, "/topics/t/keys/a?history=9&at-offset=4", "").await;
    assert_eq!(offsets(&past), expected[1..]);
    assert_eq!(http(&node, "/topics/t/keys/none?history=9", "").await.status, 404);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_with_a_prefix_are_listed_page_by_page_over_all_partitions() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    assert_eq!(create(&node, compacted("t", 3, 1)).await.0, 0);
    let mut client = Client::connect(&node).await;
    let mut expected = Vec::new();
    for i in 0..40 {
        let (key, partition) = (format!("k/{i:02}"), i % 3);
        write(&mut client, "t", partition, &[(Some(&key), Some("old"), 1_000)]).await;
        let deleted = i % 5 == 0;
        let newest = (!deleted).then_some("new");
        write(&mut client, "t", partition, &[(Some(&key), newest, 1_001)]).await;
        write(&mut client, "t", partition, &[(Some("other"), Some("x"), 1_001)]).await;
        if !deleted {
            expected.push((i64::from(partition), key));
        }
    }
    expected.sort();
    let mut path = "/topics/t/keys?prefix=k/&limit=7".to_owned();
    let (mut listed, mut pages) = (Vec::new(), 0);
    loop {
        let page = http(&node, &path, "").await;
        assert_eq!(page.status, 200, "{page:?}");
        let page = page.json();
        let records = page["records"].as_array().unwrap();
        assert!(records.len() <= 7);
        for record in records {
            assert_eq!(record["value"], "new");
            let key = record["key"].as_str().unwrap().to_owned();
            listed.push((record["partition"].as_i64().unwrap(), key));
        }
        pages += 1;
        match page["next"].as_str() {
            Some(next) => path = next.to_owned(),
            None => break,
        }
    }
    assert_eq!(listed, expected);
    assert!(pages >= 5, "{pages} pages");
    let packed = http(&node, "/topics/t/keys?limit=1&format=base64&stale-ok=true", "").await.json();
    let next = packed["next"].as_str().unwrap();
    assert!(next.ends_with("&stale-ok=true&format=base64"), "{next}");
    let beyond = http(&node, "/topics/t/keys?partition=2147483647", "").await;
    assert_eq!(beyond.status, 404);
    let one = http(&node, "/topics/t/keys?prefix=k/&partition=1&limit=1000", "").await.json();
    let partitions = one["records"].as_array().unwrap().iter().map(|record| &record["partition"]);
    assert_eq!(partitions.filter(|partition| **partition == 1).count(), 11);
    assert!(one["next"].is_null());
    let none = http(&node, "/topics/t/keys?prefix=nothing", "").await.json();
    assert_eq!(none["records"], serde_json::json!([]));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_without_an_index_says_how_to_get_one_and_has_it_until_it_is_turned_off() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    set(&mut client, TOPIC, "t", "retention.ms", "-1").await;
    let refused = http(&node, "/topics/t/keys/a", "").await;
    assert_eq!(refused.status, 409, "{refused:?}");
    assert!(refused.body.contains("set jangbu.key.index=true or cleanup.policy=compact"));
    let asking = key_client(&node).await;
    let error = asking.get("t", "a").await.unwrap_err();
    assert_eq!(error.code().map(|code| code.code()), Some(INVALID_CONFIG));
    set(&mut client, TOPIC, "t", "jangbu.key.index", "true").await;
    until("the index is on", async || {
        (http(&node, "/topics/t/keys/a", "").await.status == 404).then_some(())
    })
    .await;
    write(&mut client, "t", 0, &[(Some("a"), Some("value"), 1_000)]).await;
    let found = asking.get("t", "a").await.unwrap().expect("it is there");
    assert_eq!(found.record.value.as_deref(), Some(&b"value"[..]));
    set(&mut client, TOPIC, "t", "jangbu.key.index", "false").await;
    until("the index is gone", async || {
        (http(&node, "/topics/t/keys/a", "").await.status == 409).then_some(())
    })
    .await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_were_there_before_the_index_are_entered_in_it() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    set(&mut client, TOPIC, "t", "retention.ms", "-1").await;
    write(&mut client, "t", 0, &[(Some("a"), Some("before"), 1_000)]).await;
    set(&mut client, TOPIC, "t", "jangbu.key.index", "true").await;
    write(&mut client, "t", 0, &[(Some("b"), Some("after"), 1_000)]).await;
    let found = until("the index is built", async || {
        let response = http(&node, "/topics/t/keys/a", "").await;
        let building = response.status == 503 && response.header("retry-after") == "1";
        assert!(building || matches!(response.status, 200 | 409), "{response:?}");
        (response.status == 200).then_some(response.body)
    })
    .await;
    assert_eq!(found, "before");
    assert_eq!(http(&node, "/topics/t/keys/b", "").await.body, "after");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_still_there_after_a_restart_and_below_the_log_start_they_are_not() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let client = filled(&node).await;
    drop(client);
    node.shutdown().await;
    let node = start(dir.path()).await;
    let found = until("the partition runs", async || {
        let response = http(&node, "/topics/t/keys/b", "").await;
        (response.status != 503).then_some(response)
    })
    .await;
    assert_eq!((found.status, &*found.body), (200, "b1"));
    let mut client = Client::connect(&node).await;
    set(&mut client, TOPIC, "t", "retention.ms", "-1").await;
    set(&mut client, TOPIC, "t", "cleanup.policy", "compact,delete").await;
    let partition =
        kafka_protocol::messages::delete_records_request::DeleteRecordsPartition::default()
            .with_offset(3);
    let topic = kafka_protocol::messages::delete_records_request::DeleteRecordsTopic::default()
        .with_name(super::harness::topic_name("t"))
        .with_partitions(vec![partition]);
    let request = kafka_protocol::messages::DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(10_000);
    let response = client.ask(&request, 2).await;
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    assert_eq!(http(&node, "/topics/t/keys/b", "").await.status, 404);
    let kept = http(&node, "/topics/t/keys/c%20d?history", "").await.json();
    assert_eq!(kept["records"].as_array().unwrap().len(), 2);
    node.shutdown().await;
}

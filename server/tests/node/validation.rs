//! A batch header is checked against its records in every codec: the max timestamp and the offsets are
//! corrected, and a wrong record count is refused.

use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::batch::{self, HEADER_BYTES, Header};
use jangbu_engine::records::codec::{self, Compression, DECOMPRESSED_BYTES_MAX};
use jangbu_server::Node;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use tempfile::{TempDir, tempdir};

use crate::configs::{TOPIC, set};
use crate::harness::{Client, decoded, record_bytes, start, topic_name};
use crate::keys::{compacted, http};
use crate::replication::create;

const GZIP: Compression = Compression::Gzip { level: 1 };
const ZSTD: Compression = Compression::Zstd { level: 1 };
const CODECS: [Compression; 5] =
    [Compression::Uncompressed, GZIP, Compression::Snappy, Compression::Lz4 { level: 1 }, ZSTD];

/// A record's timestamp, offset delta and value. Its key is `k`.
type Raw<'a> = (i64, i64, &'a [u8]);

fn put_varint(out: &mut Vec<u8>, number: impl TryInto<i64>) {
    let number: i64 = number.try_into().ok().unwrap();
    let mut rest = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while rest >= 0x80 {
        out.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    out.push(rest.to_le_bytes()[0]);
}

/// A batch whose header states `count` records and `max_timestamp`, whatever the records are.
fn forged(records: &[Raw<'_>], count: i32, max_timestamp: i64, to: Compression) -> Bytes {
    let (base, mut body) = (records[0].0, Vec::new());
    for (timestamp, offset_delta, value) in records {
        let mut front = vec![0];
        put_varint(&mut front, timestamp - base);
        put_varint(&mut front, *offset_delta);
        front.extend([2, b'k']);
        put_varint(&mut front, value.len());
        put_varint(&mut body, front.len() + value.len() + 1);
        for part in [&front[..], value, &[0]] {
            body.extend_from_slice(part);
        }
    }
    let mut bytes = vec![0; HEADER_BYTES];
    bytes[16] = 2;
    bytes[23..27].copy_from_slice(&(count - 1).to_be_bytes());
    bytes[27..35].copy_from_slice(&base.to_be_bytes());
    bytes[43..57].fill(0xff);
    bytes[57..61].copy_from_slice(&count.to_be_bytes());
    codec::compress(to, &body, &mut bytes).unwrap();
    batch::rewrite(&mut bytes, codec::number(to).unwrap().into(), max_timestamp);
    bytes.into()
}

/// Values for each path: inline, inline and then on a blocking thread, and on a blocking thread at once.
fn values() -> [Vec<u8>; 3] {
    let noise = (0..25_000_u32).flat_map(|i| i.wrapping_mul(2_654_435_761).to_le_bytes());
    [b"small".to_vec(), vec![0; 600_000], noise.collect()]
}

async fn started() -> (TempDir, Node, Client) {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    (dir, node, client)
}

/// Produces a batch, and returns it as it is stored.
async fn stored(client: &mut Client, topic: &str, sent: Bytes) -> (Header, Bytes) {
    let response = client.produce(topic, 0, sent).await;
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    let bytes = record_bytes(&client.fetch(topic, response.base_offset, 1, Duration::ZERO).await);
    (batch::verify(&bytes).unwrap(), bytes)
}

async fn offset_at(client: &mut Client, timestamp: i64) -> i64 {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let topic =
        ListOffsetsTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_topics(vec![topic]);
    client.ask(&request, 9).await.topics[0].partitions[0].offset
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unset_or_wrong_max_timestamp_is_replaced_by_that_of_the_records() {
    let (_dir, node, mut client) = started().await;
    let mut time = 0;
    for (to, value) in CODECS.into_iter().flat_map(|to| values().map(|value| (to, value))) {
        for error in [None, Some(-5), Some(1_000_000)] {
            time += 100;
            let records: [Raw<'_>; 3] = [(time, 0, &value), (time + 9, 1, b""), (time + 4, 2, b"")];
            let stated = error.map_or(-1, |error| time + 9 + error);
            let (header, bytes) = stored(&mut client, "t", forged(&records, 3, stated, to)).await;
            assert_eq!(header.max_timestamp, time + 9, "{to:?}, stated {stated}");
            assert!(
                bytes[17..] == forged(&records, 3, time + 9, to)[17..],
                "the rest is unchanged"
            );
            assert_eq!(offset_at(&mut client, time + 5).await, header.base_offset.0 + 1);
        }
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_count_or_a_future_timestamp_behind_a_plausible_header_is_refused() {
    let (_dir, node, mut client) = started().await;
    for (to, value) in CODECS.into_iter().flat_map(|to| values().map(|value| (to, value))) {
        for count in [1, 3, i32::MAX] {
            let lie = forged(&[(5, 0, &value), (5, 1, b"")], count, 5, to);
            let code = client.produce("t", 0, lie).await.error_code;
            assert_eq!(code, ResponseError::InvalidRecord.code(), "{to:?}, {count} records");
        }
        let lie = forged(&[(5, 0, &value), (1 << 60, 1, b"")], 2, 5, to);
        let code = client.produce("t", 0, lie).await.error_code;
        assert_eq!(code, ResponseError::InvalidTimestamp.code(), "{to:?}");
    }
    assert_eq!(offset_at(&mut client, -1).await, 0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_with_wrong_offset_deltas_are_renumbered() {
    let (_dir, node, mut client) = started().await;
    assert_eq!(create(&node, compacted("c", 1, 1)).await.0, 0);
    for (to, value) in CODECS.into_iter().flat_map(|to| values().map(|value| (to, value))) {
        for (topic, [a, b, c]) in [("t", [1, 2, 3]), ("t", [0, 0, 0]), ("c", [900, -1, 1])] {
            let sent = forged(&[(5, a, &value), (7, b, b"b"), (6, c, b"c")], 3, 7, to);
            let (header, bytes) = stored(&mut client, topic, sent).await;
            assert_eq!(Some(header.codec()), codec::number(to));
            let seen = decoded(bytes).into_iter().map(|record| {
                (
                    record.offset - header.base_offset.0,
                    record.timestamp,
                    record.value.unwrap().len(),
                )
            });
            assert_eq!(
                seen.collect::<Vec<_>>(),
                [(0, 5, value.len()), (1, 7, 1), (2, 6, 1)],
                "{to:?}"
            );
        }
        assert_eq!(http(&node, "/topics/c/keys/k", "").await.body, "c");
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_validation_only_suspect_headers_are_checked() {
    let (_dir, node, mut client) = started().await;
    set(&mut client, TOPIC, "t", "jangbu.validate.compressed", "false").await;
    for (stated, expected) in [(-1, 9), (4, 9), (1 << 60, 9), (7, 7)] {
        let sent = forged(&[(5, 0, b"a"), (9, 1, b"b")], 2, stated, GZIP);
        assert_eq!(stored(&mut client, "t", sent).await.0.max_timestamp, expected, "{stated}");
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_too_large_to_decompress_into_memory_is_validated_and_found_by_time() {
    let (_dir, node, mut client) = started().await;
    let zeros = vec![0; DECOMPRESSED_BYTES_MAX.try_into().unwrap()];
    let sent = forged(&[(5, 0, &zeros), (9, 1, b"b")], 2, -1, ZSTD);
    assert_eq!(stored(&mut client, "t", sent.clone()).await.0.max_timestamp, 9);
    assert_eq!(offset_at(&mut client, 6).await, 1);
    assert_eq!(create(&node, compacted("c", 1, 1)).await.0, 0);
    let refused = client.produce("c", 0, sent).await;
    assert_eq!(refused.error_code, ResponseError::InvalidRecord.code(), "it cannot be indexed");
    node.shutdown().await;
}

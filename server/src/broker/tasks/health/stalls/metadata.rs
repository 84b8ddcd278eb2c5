//! Asks another node, as a client would, who leads the partitions of some topics.
//!
//! The response is parsed here because kafka-protocol allocates as much as an array's length claims.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::messages::ApiKey;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::replication::peer::Peers;

/// The first version with leader epochs.
const VERSION: i16 = 7;
const CLIENT_ID: &str = "jangbu-stall-probe";
const TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for 300,000 partitions.
const RESPONSE_BYTES_MAX: u64 = 16 << 20;

/// What a Metadata response says about leaders.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) cluster_id: String,
    pub(super) leaders: Vec<Leader>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Leader {
    pub(super) topic: Arc<str>,
    pub(super) index: i32,
    /// -1 for none.
    pub(super) broker: i32,
    pub(super) epoch: i32,
}

/// Sends one Metadata request to a client port.
///
/// # Errors
/// When no valid response arrives in time.
pub(super) async fn ask(
    peers: &Peers,
    host: &str,
    port: u16,
    topics: &BTreeSet<String>,
) -> io::Result<Answer> {
    let asking = async {
        let request = request(topics).ok_or(io::ErrorKind::InvalidInput)?;
        let mut stream = peers.connect(&format!("{host}:{port}")).await?;
        stream.write_all(&request).await?;
        let length = u64::from(stream.read_u32().await?).min(RESPONSE_BYTES_MAX);
        let mut response = Vec::new();
        stream.take(length).read_to_end(&mut response).await?;
        parse(response.into()).ok_or_else(|| io::ErrorKind::InvalidData.into())
    };
    tokio::time::timeout(TIMEOUT, asking).await?
}

fn request(topics: &BTreeSet<String>) -> Option<Vec<u8>> {
    let put_string = |body: &mut Vec<u8>, text: &str| {
        body.put_i16(i16::try_from(text.len()).ok()?);
        body.put_slice(text.as_bytes());
        Some(())
    };
    let mut body = Vec::new();
    body.put_i16(ApiKey::Metadata as i16);
    body.put_i16(VERSION);
    body.put_i32(0); // correlation_id
    put_string(&mut body, CLIENT_ID)?;
    body.put_i32(i32::try_from(topics.len()).ok()?);
    topics.iter().try_for_each(|topic| put_string(&mut body, topic))?;
    body.put_u8(0); // allow_auto_topic_creation
    Some([&i32::try_from(body.len()).ok()?.to_be_bytes()[..], &body].concat())
}

fn parse(mut response: Bytes) -> Option<Answer> {
    let rest = &mut response;
    take(rest, 8)?; // correlation_id, throttle_time_ms
    for _broker in 0..int(rest)? {
        let (_id, _host, _port, _rack) = (int(rest)?, string(rest)?, int(rest)?, string(rest)?);
    }
    let (cluster_id, _controller) = (string(rest)?, int(rest)?);
    let mut leaders = Vec::new();
    for _topic in 0..int(rest)? {
        let (_error, name, _is_internal) = (take(rest, 2)?, string(rest)?, take(rest, 1)?);
        let topic = Arc::<str>::from(name);
        for _partition in 0..int(rest)? {
            let (_error, index, broker, epoch) =
                (take(rest, 2)?, int(rest)?, int(rest)?, int(rest)?);
            leaders.push(Leader { topic: Arc::clone(&topic), index, broker, epoch });
            // Replicas, those in sync, those offline.
            for _list in 0..3 {
                let count = usize::try_from(int(rest)?).ok()?;
                take(rest, count.checked_mul(4)?)?;
            }
        }
    }
    Some(Answer { cluster_id, leaders })
}

fn take(rest: &mut Bytes, bytes: usize) -> Option<Bytes> {
    (bytes <= rest.len()).then(|| rest.split_to(bytes))
}

fn int(rest: &mut Bytes) -> Option<i32> {
    rest.try_get_i32().ok()
}

/// Empty for null.
fn string(rest: &mut Bytes) -> Option<String> {
    let length = usize::try_from(rest.try_get_i16().ok()?).unwrap_or(0);
    String::from_utf8(take(rest, length)?.into()).ok()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };
    use kafka_protocol::messages::{MetadataResponse, TopicName};
    use kafka_protocol::protocol::Encodable;
    use proptest::prelude::proptest;
    use proptest::sample::Index;

    use super::*;

    fn response() -> Vec<u8> {
        let partition = MetadataResponsePartition::default()
            .with_partition_index(4)
            .with_leader_id(2.into())
            .with_leader_epoch(9)
            .with_replica_nodes(vec![1.into(), 2.into()]);
        let topic = MetadataResponseTopic::default()
            .with_name(Some(TopicName("t".into())))
            .with_partitions(vec![partition]);
        let response = MetadataResponse::default()
            .with_brokers(vec![MetadataResponseBroker::default().with_host("h".into())])
            .with_cluster_id(Some("c".into()))
            .with_topics(vec![topic]);
        let mut bytes = vec![0; 4];
        response.encode(&mut bytes, VERSION).unwrap();
        bytes
    }

    #[test]
    fn leaders_are_read_from_what_kafka_protocol_encodes() {
        let leaders = vec![Leader { topic: "t".into(), index: 4, broker: 2, epoch: 9 }];
        assert_eq!(parse(response().into()), Some(Answer { cluster_id: "c".into(), leaders }));
    }

    proptest! {
        #[test]
        fn a_damaged_response_never_panics(at: Index, byte: u8, cut: Index) {
            let mut bytes = response();
            let length = bytes.len();
            assert_eq!(parse(Bytes::copy_from_slice(&bytes[..cut.index(length)])), None);
            bytes[at.index(length)] = byte;
            let _ = parse(bytes.into());
        }
    }
}

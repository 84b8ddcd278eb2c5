//! A member of a share group that sends raw requests for one topic.
//!
//! Version 2 of ShareFetch and ShareAcknowledge is made by inserting its fields into version 1.

use bytes::{Bytes, BytesMut};
use jangbu_server::Node;
use kafka_protocol::messages::share_acknowledge_request::{
    self as acknowledge, AcknowledgePartition, AcknowledgeTopic,
};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    ShareGroupHeartbeatRequest,
};
use kafka_protocol::protocol::{Decodable, Request};
use uuid::Uuid;

use super::authorization_admin::{ask_raw, text};
use super::configs;
use super::consumer_groups::group;
use super::harness::{Client, topic_name};
use super::replication::until;

pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
pub(crate) const REJECT: i8 = 3;
pub(crate) const RENEW: i8 = 4;
pub(crate) const INVALID_RECORD_STATE: i16 = 121;
const GROUP_RESOURCE: i8 = 32;

/// The first offset, the last offset and the acknowledgement types.
pub(crate) type Ack<'a> = (i64, i64, &'a [i8]);

pub(crate) async fn set_group_config(client: &mut Client, name: &str, config: &str, value: &str) {
    configs::set(client, GROUP_RESOURCE, name, config, value).await;
}

/// Joins a group over a connection to its coordinator, and returns the id of the topic once it is assigned.
pub(crate) async fn join(coordinator: &mut Client, name: &str, member: &str, topic: &str) -> Uuid {
    let find = kafka_protocol::messages::FindCoordinatorRequest::default().with_key(text(name));
    let mut request = ShareGroupHeartbeatRequest::default()
        .with_group_id(group(name))
        .with_member_id(text(member))
        .with_subscribed_topic_names(Some(vec![topic_name(topic)]));
    until("an assignment", async || {
        // Creates the offsets topic.
        coordinator.ask(&find, 3).await;
        let response = coordinator.ask(&request, 1).await;
        request.member_epoch = response.member_epoch.max(0);
        Some(response.assignment?.topic_partitions.first()?.topic_id)
    })
    .await
}

/// One share session. Dropping it closes the connection. Acknowledgements are for the first of its `partitions`.
pub(crate) struct Worker {
    pub(crate) client: Client,
    pub(crate) topic: Uuid,
    pub(crate) partitions: Vec<i32>,
    /// Of the next request.
    pub(crate) epoch: i32,
    group: String,
    member: String,
}

impl Worker {
    /// A worker for partition 0, over a connection to its leader.
    pub(crate) fn new(client: Client, group: &str, member: &str, topic: Uuid) -> Self {
        let (group, member) = (group.to_owned(), member.to_owned());
        Self { client, topic, partitions: vec![0], epoch: 0, group, member }
    }

    /// Joins at a node that is both coordinator and leader.
    pub(crate) async fn join(node: &Node, group: &str, member: &str, topic: &str) -> Self {
        let mut client = Client::connect(node).await;
        let topic = join(&mut client, group, member, topic).await;
        Self::new(client, group, member, topic)
    }

    /// The next request of the session: up to 500 records, without waiting.
    pub(crate) fn fetch_request(&mut self, acks: &[Ack<'_>]) -> ShareFetchRequest {
        let batch = |(first, last, types): &Ack<'_>| {
            AcknowledgementBatch::default()
                .with_first_offset(*first)
                .with_last_offset(*last)
                .with_acknowledge_types(types.to_vec())
        };
        let partition = |index: &i32| FetchPartition::default().with_partition_index(*index);
        let mut partitions: Vec<_> = self.partitions.iter().map(partition).collect();
        partitions[0].acknowledgement_batches = acks.iter().map(batch).collect();
        self.epoch += 1;
        ShareFetchRequest::default()
            .with_group_id(Some(group(&self.group)))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch - 1)
            .with_min_bytes(1)
            .with_max_records(500)
            .with_batch_size(500)
            .with_topics(vec![
                FetchTopic::default().with_topic_id(self.topic).with_partitions(partitions),
            ])
    }

    pub(crate) async fn fetch(&mut self, acks: &[Ack<'_>]) -> ShareFetchResponse {
        let request = self.fetch_request(acks);
        self.client.ask(&request, 1).await
    }

    pub(crate) async fn fetch_v2(
        &mut self,
        request: &ShareFetchRequest,
        acquire_mode: u8,
        is_renewal: bool,
    ) -> ShareFetchResponse {
        let body = self.ask_v2(request, 24, &[acquire_mode, is_renewal.into()]).await;
        ShareFetchResponse::decode(&mut Bytes::from(body), 1).unwrap()
    }

    /// Waits for records, and acquires at most `count`; see [`acquired`].
    pub(crate) async fn take(&mut self, count: i32) -> Vec<(i64, i16)> {
        until("records", async || {
            let request = self.fetch_request(&[]).with_max_records(count).with_max_wait_ms(500);
            Some(acquired(&self.fetch_v2(&request, 1, false).await)).filter(|got| !got.is_empty())
        })
        .await
    }

    /// Sends ShareAcknowledge, in version 2 if it renews. Returns the error code of the request or else of the partition.
    pub(crate) async fn acknowledge(&mut self, acks: &[Ack<'_>]) -> i16 {
        let batch = |(first, last, types): &Ack<'_>| {
            acknowledge::AcknowledgementBatch::default()
                .with_first_offset(*first)
                .with_last_offset(*last)
                .with_acknowledge_types(types.to_vec())
        };
        let partition = AcknowledgePartition::default()
            .with_partition_index(self.partitions[0])
            .with_acknowledgement_batches(acks.iter().map(batch).collect());
        let topic =
            AcknowledgeTopic::default().with_topic_id(self.topic).with_partitions(vec![partition]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(group(&self.group)))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch)
            .with_topics(vec![topic]);
        self.epoch += 1;
        let response = if acks.iter().any(|(_, _, types)| types.contains(&RENEW)) {
            let mut body = self.ask_v2(&request, 4, &[1]).await;
            // The lock timeout follows the throttle time, the error code and its message.
            let at = 6 + usize::from(body[6].max(1));
            body.drain(at..at + 4);
            ShareAcknowledgeResponse::decode(&mut Bytes::from(body), 1).unwrap()
        } else {
            self.client.ask(&request, 1).await
        };
        match response.error_code {
            0 => response.responses[0].partitions[0].error_code,
            code => code,
        }
    }

    /// Closes the session with these acknowledgements. The next fetch opens another.
    pub(crate) async fn close(&mut self, acks: &[Ack<'_>]) -> i16 {
        self.epoch = -1;
        self.acknowledge(acks).await
    }

    /// Inserts `fields` this many bytes `after` the member id.
    async fn ask_v2<R: Request>(&mut self, request: &R, after: usize, fields: &[u8]) -> Vec<u8> {
        let mut body = BytesMut::new();
        request.encode(&mut body, 1).unwrap();
        let (head, tail) = body.split_at(2 + self.group.len() + self.member.len() + after);
        ask_raw(&mut self.client, R::KEY, 2, &[head, fields, tail].concat()).await
    }
}

/// The partitions of a response that did not fail as a whole.
pub(crate) fn rows(response: &ShareFetchResponse) -> Vec<&PartitionData> {
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    response.responses.iter().flat_map(|topic| &topic.partitions).collect()
}

/// Each acquired offset with its delivery count.
pub(crate) fn acquired(response: &ShareFetchResponse) -> Vec<(i64, i16)> {
    let mut offsets = Vec::new();
    for range in rows(response).into_iter().flat_map(|row| &row.acquired_records) {
        assert!(range.last_offset - range.first_offset < 1 << 24, "a gap is acquired: {range:?}");
        offsets
            .extend((range.first_offset..=range.last_offset).map(|at| (at, range.delivery_count)));
    }
    offsets
}

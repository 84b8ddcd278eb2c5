//! One partition of a share fetch, and what the response says about it.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_fetch_response::AcquiredRecords;

use crate::call::Call;
use crate::handlers::share_requests::Rows;
use crate::share_sessions::{Member, Status};
use jangbu_base::protocol::extra_versions::share::{Failure, Row, TopicPartition};
use jangbu_base::resources::responses::Reserved;
use jangbu_base::security::acl::Operation;
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_coordinator::share::{Delivery, SharePartition};

pub(super) struct Source {
    partition: TopicPartition,
    /// Before this request.
    status: Status,
    /// `None` if it is dormant, and so has no records.
    pub(super) share: Result<Option<Arc<SharePartition>>, ResponseError>,
    pub(super) is_acquiring: bool,
    /// Dropping it returns the records.
    pub(super) delivery: Option<Delivery>,
}

impl Source {
    pub(super) async fn open(
        broker: &Broker,
        call: &Call,
        member: &Member,
        (partition, status): (TopicPartition, Status),
    ) -> Self {
        let ((topic, index), shares) = (partition, call.shares());
        let share = match broker.authorized_topic_by_id(call.access(), Operation::Read, topic) {
            // A new session may follow a reset of the group.
            Ok(_) if status != Status::New && shares.is_dormant(&member.group, topic, index) => {
                Ok(None)
            }
            Ok(_) => {
                shares.open(&member.group, topic, index, status != Status::Open).await.map(Some)
            }
            Err(code) => Err(code),
        };
        Self { partition, status, share, is_acquiring: false, delivery: None }
    }

    pub(super) fn authorize(&mut self, broker: &Broker, access: &Access) {
        if let Err(code) = broker.authorized_topic_by_id(access, Operation::Read, self.partition.0)
        {
            self.fail(code);
        }
    }

    pub(super) fn opened(&self) -> Option<&Arc<SharePartition>> {
        self.share.as_ref().ok()?.as_ref()
    }

    pub(super) fn fail(&mut self, code: ResponseError) {
        self.delivery = None;
        self.share = Err(code);
    }

    pub(super) fn has_new_error(&self) -> bool {
        self.share.is_err() && self.status != Status::Failed
    }

    pub(super) fn bytes(&self) -> usize {
        self.delivery.as_ref().map_or(0, |delivery| delivery.bytes)
    }

    /// The new status, if it differs from the session's.
    pub(super) fn change(&self) -> Option<(TopicPartition, Status)> {
        let status = if self.share.is_ok() { Status::Open } else { Status::Failed };
        (status != self.status).then_some((self.partition, status))
    }

    /// The share partition, if records were acquired from it.
    pub(super) fn delivering(&self) -> Option<(TopicPartition, &Arc<SharePartition>)> {
        self.delivery.as_ref().and(self.opened()).map(|share| (self.partition, share))
    }

    /// Adds the partition to the response, unless there is nothing new. Its records then count as delivered.
    pub(super) fn report(self, broker: &Broker, rows: &mut Rows, held: &mut Reserved) {
        let Self { partition, status, share, delivery, .. } = self;
        if status == Status::Open && share.is_ok() && delivery.is_none() {
            return;
        }
        let row = rows.entry(partition).or_insert_with(|| Row { partition, ..Row::default() });
        row.fetch_error = share.err().and_then(failure);
        let Some(Delivery { batches, ranges, bytes, reserved, claim, .. }) = delivery else {
            return;
        };
        claim.keep();
        held.add(reserved);
        broker.metrics.fetched(batches.len(), bytes);
        if let Some(topic) = broker.topic_by_id(partition.0) {
            topic.traffic.fetched_bytes.add(bytes as u64);
            if let Some(tap) = broker.load.tap()
                && let Some(placed) = topic.partition(partition.1)
            {
                tap.fetched(placed.group, bytes);
            }
        }
        row.batches = batches.into_iter().map(|batch| batch.payload).collect();
        let acquired = ranges.into_iter().map(|range| {
            AcquiredRecords::default()
                .with_first_offset(range.first)
                .with_last_offset(range.last)
                .with_delivery_count(range.delivery_count)
        });
        row.acquired = acquired.collect();
    }
}

/// What the client is told. Java's consumer throws on codes that it does not expect, such as those of a coordinator, so
/// after a transient failure the partition only looks empty.
fn failure(code: ResponseError) -> Option<Failure> {
    match code {
        ResponseError::NotLeaderOrFollower
        | ResponseError::FencedLeaderEpoch
        | ResponseError::KafkaStorageError
        | ResponseError::UnknownTopicOrPartition
        | ResponseError::UnknownTopicId
        | ResponseError::TopicAuthorizationFailed
        | ResponseError::CorruptMessage => Some(code.into()),
        ResponseError::FencedStateEpoch | ResponseError::OffsetOutOfRange => None,
        code if code.is_retriable() => None,
        code => {
            let name = jangbu_base::protocol::codes::name(code.code());
            let text = format!("cannot load the state of the share partition: {name}");
            Some(Failure::new(ResponseError::UnknownServerError, text))
        }
    }
}

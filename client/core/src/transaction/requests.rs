//! The requests of a transactional producer to its coordinators, in the versions of protocol V1 or V2.
//!
//! Brokers take the protocol from the version of each request (KIP-890).
//!
//! Not here: TxnOffsetCommit (`offsets.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse, GroupId, InitProducerIdRequest,
    InitProducerIdResponse, ProduceRequest, TransactionalId,
};

use super::{Coordinator, TransactionProtocol};
use crate::batch::Identity;
use crate::client::{millis, topic_name};
use crate::{Error, ErrorCode, Result, TopicPartition};

/// InitProducerId can bump the epoch of a running producer from this version on (KIP-360).
const INIT_VERSION_BUMP: i16 = 3;
/// The first versions of protocol V2.
const END_VERSION_V2: i16 = 5;
const PRODUCE_VERSION_V2: i16 = 12;

impl TransactionProtocol {
    /// The newest version of Produce in this protocol.
    pub(crate) fn produce_version_max(self) -> i16 {
        self.version_max(PRODUCE_VERSION_V2)
    }

    pub(super) fn version_max(self, first_of_v2: i16) -> i16 {
        if self == Self::V2 { i16::MAX } else { first_of_v2 - 1 }
    }
}

impl Coordinator {
    pub(crate) fn transactional_id(&self) -> TransactionalId {
        TransactionalId(self.key.clone())
    }

    /// The newest protocol that the cluster has enabled.
    pub(super) fn protocol(&self) -> BoxFuture<'_, Result<TransactionProtocol>> {
        Box::pin(async move {
            let (_, connection) = self.connect().await?;
            if connection.version::<InitProducerIdRequest>()? < INIT_VERSION_BUMP {
                return Err(connection.unsupported("InitProducerId"));
            }
            let is_v2 = connection.transaction_version() >= 2
                && connection.version::<EndTxnRequest>()? >= END_VERSION_V2
                && connection.version::<ProduceRequest>()? >= PRODUCE_VERSION_V2;
            Ok(if is_v2 { TransactionProtocol::V2 } else { TransactionProtocol::V1 })
        })
    }

    /// Bumps the epoch of `current`. With [`Identity::NONE`], takes over the transactional id and aborts its open transaction.
    pub(crate) fn init(
        &self,
        current: Identity,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Identity>> {
        Box::pin(async move {
            let request = InitProducerIdRequest::default()
                .with_transactional_id(Some(self.transactional_id()))
                .with_transaction_timeout_ms(millis(timeout))
                .with_producer_id(current.producer_id.into())
                .with_producer_epoch(current.epoch);
            let check = |response: &InitProducerIdResponse| {
                Error::check(response.error_code, None, || self.about("initialize"))
            };
            let response = self.call_retrying(&request, i16::MAX, check).await?;
            Ok(Identity { producer_id: response.producer_id.0, epoch: response.producer_epoch })
        })
    }

    /// Adds partitions to the transaction (V1); one attempt.
    pub(crate) async fn add_partitions(
        &self,
        identity: Identity,
        places: &[TopicPartition],
    ) -> Result<()> {
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for place in places {
            topics.entry(&place.topic).or_default().push(place.partition);
        }
        let topics = topics.into_iter().map(|(name, numbers)| {
            AddPartitionsToTxnTopic::default().with_name(topic_name(name)).with_partitions(numbers)
        });
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id())
            .with_v3_and_below_producer_id(identity.producer_id.into())
            .with_v3_and_below_producer_epoch(identity.epoch)
            .with_v3_and_below_topics(topics.collect());
        self.call(&request, i16::MAX, |response| self.check_added(response)).await.map(drop)
    }

    fn check_added(&self, response: &AddPartitionsToTxnResponse) -> Result<()> {
        let mut skipped = Ok(());
        for topic in &response.results_by_topic_v3_and_below {
            for result in &topic.results_by_partition {
                let (name, number) = (topic.name.as_str(), result.partition_index);
                let about = || self.about(&format!("add {name}-{number} to")).place(name, number);
                match Error::check(result.partition_error_code, None, about) {
                    // Another partition has the reason.
                    Err(error) if error.code() == Some(ErrorCode::OperationNotAttempted) => {
                        skipped = Err(error);
                    }
                    checked => checked?,
                }
            }
        }
        skipped
    }

    /// Adds a group's offsets partition to the transaction (V1).
    pub(super) async fn add_offsets(&self, identity: Identity, group: &Self) -> Result<()> {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(identity.producer_id.into())
            .with_producer_epoch(identity.epoch)
            .with_group_id(GroupId(group.key.clone()));
        let check = |response: &AddOffsetsToTxnResponse| {
            Error::check(response.error_code, None, || self.about("add offsets to"))
        };
        self.call_retrying(&request, i16::MAX, check).await.map(drop)
    }

    /// Commits or aborts the transaction; one attempt. In V2, returns the identity for the next transaction.
    pub(super) async fn end(
        &self,
        identity: Identity,
        is_commit: bool,
        protocol: TransactionProtocol,
    ) -> Result<Option<Identity>> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(identity.producer_id.into())
            .with_producer_epoch(identity.epoch)
            .with_committed(is_commit);
        let what = if is_commit { "commit for" } else { "abort for" };
        let check = |response: &EndTxnResponse| {
            Error::check(response.error_code, None, || self.about(what))
        };
        let response = self.call(&request, protocol.version_max(END_VERSION_V2), check).await;
        let response = response.map_err(|error| error.asking(|| self.about(what)))?;
        let next = Identity { producer_id: response.producer_id.0, epoch: response.producer_epoch };
        Ok((protocol == TransactionProtocol::V2 && next.producer_id >= 0).then_some(next))
    }
}

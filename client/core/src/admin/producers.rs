//! Producers and transactions as the partitions know them: finding and aborting hanging transactions (KIP-664).
//!
//! A coordinator tracks a partition from before the transaction's first batch until its marker is written. So a transaction
//! hangs if it is open in the partition both before and after a moment at which no coordinator tracks it.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response as response;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{DescribeProducersRequest, WriteTxnMarkersRequest};
use uuid::Uuid;

use crate::client::topic_name;
use crate::cluster::BrokerId;
use crate::error::About;
use crate::{
    AclFilter, AclPattern, AclResourceType, Client, Error, ErrorCode, Result, SecurityFailure,
    TopicPartition, TransactionDescription,
};

const STATE_TOPIC: &str = "__transaction_state";

type Producers = BTreeMap<TopicPartition, Vec<ProducerState>>;

/// What a partition's leader remembers of an idempotent or transactional producer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerState {
    /// The producer id.
    pub producer_id: i64,
    /// Its latest epoch in this partition.
    pub producer_epoch: i32,
    /// The sequence of its last record, or -1.
    pub last_sequence: i32,
    /// The timestamp of its last batch, in milliseconds since the Unix epoch.
    pub last_timestamp_ms: i64,
    /// The epoch of the coordinator that wrote its last marker, or -1.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub transaction_start: Option<i64>,
}

/// A transaction that is open in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OpenTransaction {
    /// The partition.
    pub place: TopicPartition,
    /// The transaction's first offset there.
    pub start_offset: i64,
    /// Its producer.
    pub producer: ProducerState,
    /// The transactional id whose coordinator will end it. `None` if it is hanging: nothing but
    /// [`Client::abort_in_partition`] ends it.
    pub transactional_id: Option<String>,
}

impl OpenTransaction {
    /// The transactions in a result of [`Client::describe_producers`], by partition and start offset. No coordinator is asked, so none
    /// has a `transactional_id`, whether it is hanging or not.
    pub fn of(producers: &BTreeMap<TopicPartition, Vec<ProducerState>>) -> Vec<Self> {
        let mut open = Vec::new();
        for (place, producers) in producers {
            for producer in producers {
                let Some(start_offset) = producer.transaction_start else { continue };
                let (place, producer) = (place.clone(), producer.clone());
                open.push(Self { place, start_offset, producer, transactional_id: None });
            }
        }
        open.sort_by(|a, b| (&a.place, a.start_offset).cmp(&(&b.place, b.start_offset)));
        open
    }
}

impl Client {
    /// The producers of each partition, by producer id.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`], `LeaderNotAvailable`, and those of the connection.
    pub async fn describe_producers(
        &self,
        of: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Vec<ProducerState>>> {
        let about = || About::all("describe the producers of", of.iter());
        self.retry(about, || self.describe_producers_once(of)).await
    }

    async fn describe_producers_once(&self, of: &[TopicPartition]) -> Result<Producers> {
        let mut by_leader: BTreeMap<BrokerId, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
        for place in of {
            let topics = by_leader.entry(self.leader_of(place).await?).or_default();
            topics.entry(&place.topic).or_default().push(place.partition);
        }
        let mut found = Producers::new();
        for (leader, topics) in by_leader {
            let mut request = DescribeProducersRequest::default();
            for (name, numbers) in topics {
                let topic = TopicRequest::default().with_name(topic_name(name));
                request.topics.push(topic.with_partition_indexes(numbers));
            }
            let response = self.cluster().connection(leader).await?.call(&request).await?;
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let (name, number) = (topic.name.as_str(), partition.partition_index);
                    let about = || About::of("describe the producers of", name, Some(number));
                    Error::check(partition.error_code, partition.error_message.as_deref(), about)?;
                    let mut producers: Vec<_> =
                        partition.active_producers.iter().map(producer_state).collect();
                    producers.sort_by_key(|producer| producer.producer_id);
                    found.insert(TopicPartition::new(name, number), producers);
                }
            }
        }
        Ok(found)
    }

    async fn leader_of(&self, place: &TopicPartition) -> Result<BrokerId> {
        let (cluster, partition) = (self.cluster(), place.partition);
        cluster.topic_with(&place.topic, partition).await?;
        let about = || About::of("find the leader of", &place.topic, Some(partition));
        let leader = cluster.leader(&place.topic, partition);
        leader.ok_or_else(|| Error::refused(about(), ErrorCode::LeaderNotAvailable))
    }

    /// The transactions that are open in these partitions, by partition and start offset, and whether each is hanging.
    ///
    /// # Errors
    /// As [`Client::describe_producers`], and `CoordinatorNotAvailable` while it cannot be known whether one is hanging. That also needs
    /// Describe on the cluster, on `__transaction_state` and on every transactional id.
    pub async fn open_transactions(&self, of: &[TopicPartition]) -> Result<Vec<OpenTransaction>> {
        let before = self.describe_producers(of).await?;
        let open = OpenTransaction::of(&before);
        if open.is_empty() {
            return Ok(open);
        }
        let producer_ids: HashSet<i64> = open.iter().map(|one| one.producer.producer_id).collect();
        let coordinators = self.retry(|| "coordinators", || self.coordinators()).await?;
        let mut tracked = Vec::new();
        for listed in self.list_transactions().await? {
            if producer_ids.contains(&listed.producer_id) {
                tracked.push(self.describe_transaction(&listed.id).await?);
            }
        }
        let open = confirm(open, &tracked, &self.describe_producers(of).await?);
        // The list can miss the ids of a coordinator that moved meanwhile.
        let is_any_hanging = open.iter().any(|one| one.transactional_id.is_none());
        if is_any_hanging && self.coordinators().await? != coordinators {
            return Err(no_coordinator());
        }
        if is_any_hanging && !coordinators.is_empty() {
            self.check_all_ids_are_listed().await?;
        }
        Ok(open)
    }

    /// A listing silently omits the ids that the user may not describe. Ids that match the same ACLs get the same response, so
    /// one id for each ACL, and one for none, tell whether there can be any.
    async fn check_all_ids_are_listed(&self) -> Result<()> {
        let filter = AclFilter::default().with_kind(AclResourceType::TransactionalId);
        let about = "find hanging transactions, which needs Describe on the cluster and on every transactional id";
        let explain = |error: Error| match error.code() {
            Some(code) if error.security_failure() == Some(SecurityFailure::Authorization) => {
                Error::refused(about, code)
            }
            _ => error,
        };
        let acls = match self.describe_acls(&filter).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
            found => found.map_err(explain)?,
        };
        let unused = Uuid::new_v4().to_string();
        let ids = acls.into_iter().map(|acl| match acl.resource.pattern {
            AclPattern::Prefixed => acl.resource.name + &unused,
            _ => acl.resource.name,
        });
        for id in ids.chain([unused.clone()]).collect::<BTreeSet<_>>() {
            match self.describe_transaction(&id).await {
                Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => {}
                found => drop(found.map_err(explain)?),
            }
        }
        Ok(())
    }

    /// The leader of each partition of the transaction log.
    async fn coordinators(&self) -> Result<Vec<BrokerId>> {
        let topic = match self.topic(STATE_TOPIC).await {
            Err(Error::UnknownTopic { .. }) => return Ok(Vec::new()),
            topic => topic?,
        };
        let leaders = topic.partitions.iter().map(|partition| partition.leader);
        leaders.collect::<Option<_>>().ok_or_else(no_coordinator)
    }

    /// Writes an abort marker for a transaction to one partition, bypassing its coordinator. This is the remedy for a hanging
    /// transaction. Any other can still commit in its other partitions; use [`Client::abort_transaction`] for it.
    ///
    /// # Errors
    /// Those of the connection, and the code of a leader that refuses, such as `InvalidProducerEpoch`.
    pub async fn abort_in_partition(&self, open: &OpenTransaction) -> Result<()> {
        let OpenTransaction { place, producer, .. } = open;
        let epoch = i16::try_from(producer.producer_epoch)
            .map_err(|_| Error::malformed("a response", "the producer epoch is out of range"))?;
        let topic = WritableTxnMarkerTopic::default()
            .with_name(topic_name(&place.topic))
            .with_partition_indexes(vec![place.partition]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(producer.producer_id.into())
            .with_producer_epoch(epoch)
            .with_coordinator_epoch(producer.coordinator_epoch.max(0))
            .with_transaction_result(false)
            .with_topics(vec![topic]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let about = || About::of("abort a transaction in", &place.topic, Some(place.partition));
        self.retry(about, async || {
            let leader = self.leader_of(place).await?;
            let response = self.cluster().connection(leader).await?.call(&request).await?;
            let topics = response.markers.iter().flat_map(|marker| &marker.topics);
            let mut results = topics.flat_map(|topic| &topic.partitions);
            results.try_for_each(|result| Error::check(result.error_code, None, about))
        })
        .await
    }
}

fn no_coordinator() -> Error {
    Error::refused("find hanging transactions", ErrorCode::CoordinatorNotAvailable)
}

fn producer_state(state: &response::ProducerState) -> ProducerState {
    ProducerState {
        producer_id: state.producer_id.0,
        producer_epoch: state.producer_epoch,
        last_sequence: state.last_sequence,
        last_timestamp_ms: state.last_timestamp,
        coordinator_epoch: state.coordinator_epoch,
        transaction_start: Some(state.current_txn_start_offset).filter(|offset| *offset >= 0),
    }
}

/// Drops the transactions that have ended by the time of `after`, and names those that a coordinator tracks.
fn confirm(
    mut open: Vec<OpenTransaction>,
    tracked: &[TransactionDescription],
    after: &Producers,
) -> Vec<OpenTransaction> {
    open.retain_mut(|one| {
        let producer_id = one.producer.producer_id;
        let owner = tracked.iter().find(|described| {
            described.producer_id == producer_id && described.partitions.contains(&one.place)
        });
        one.transactional_id = owner.map(|described| described.id.clone());
        let mut producers = after.get(&one.place).into_iter().flatten();
        producers.any(|now| {
            now.producer_id == producer_id && now.transaction_start == Some(one.start_offset)
        })
    });
    open
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{OpenTransaction, ProducerState, Producers, confirm};
    use crate::{BrokerId, TopicPartition, TransactionDescription};

    /// The producers of partition `t-0`, each with the start of its open transaction.
    fn producers(starts: &[(i64, Option<i64>)]) -> Producers {
        let state = |&(producer_id, transaction_start): &(i64, Option<i64>)| ProducerState {
            producer_id,
            producer_epoch: 0,
            last_sequence: 0,
            last_timestamp_ms: 0,
            coordinator_epoch: -1,
            transaction_start,
        };
        [(TopicPartition::new("t", 0), starts.iter().map(state).collect())].into()
    }

    fn ongoing(producer_id: i64, partition: i32) -> TransactionDescription {
        TransactionDescription {
            id: format!("id-{producer_id}"),
            producer_id,
            producer_epoch: 0,
            state: "Ongoing".into(),
            coordinator: BrokerId(1),
            timeout: Duration::ZERO,
            start_ms: None,
            partitions: vec![TopicPartition::new("t", partition)],
        }
    }

    #[test]
    fn a_transaction_hangs_if_it_stays_open_and_no_coordinator_tracks_its_partition() {
        let before = [(1, Some(10)), (2, Some(20)), (3, Some(30)), (4, Some(40)), (5, Some(50))];
        let after = [(1, Some(10)), (2, Some(20)), (3, Some(30)), (4, None), (5, Some(60))];
        let tracked = [ongoing(1, 0), ongoing(2, 1)];
        let open = confirm(OpenTransaction::of(&producers(&before)), &tracked, &producers(&after));
        let found: Vec<_> =
            open.iter().map(|one| (one.start_offset, one.transactional_id.as_deref())).collect();
        assert_eq!(found, [(10, Some("id-1")), (20, None), (30, None)]);
    }
}

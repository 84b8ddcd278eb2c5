//! Transactions as their coordinators know them: listing, describing and aborting by transactional id (KIP-664).
//!
//! Not here: transactions as the partitions know them (`producers.rs`).

use std::time::Duration;

use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
};

use crate::batch::Identity;
use crate::cluster::BrokerId;
use crate::transaction::Coordinator;
use crate::{Client, Error, ErrorCode, Result, TopicPartition};

/// A transactional id in the list of all of them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionListing {
    /// The transactional id.
    pub id: String,
    /// The producer id that it has now.
    pub producer_id: i64,
    /// `Empty`, `Ongoing`, `PrepareCommit`, `PrepareAbort`, `CompleteCommit`, `CompleteAbort` or `PrepareEpochFence`.
    pub state: String,
    /// The broker that coordinates it.
    pub coordinator: BrokerId,
}

/// A transactional id and its latest transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionDescription {
    /// The transactional id.
    pub id: String,
    /// The producer id that it has now.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// As [`TransactionListing::state`].
    pub state: String,
    /// The broker that coordinates it.
    pub coordinator: BrokerId,
    /// How long a transaction may stay open.
    pub timeout: Duration,
    /// When the latest transaction began, in milliseconds since the Unix epoch.
    pub start_ms: Option<i64>,
    /// The partitions of the open transaction that still need a marker, in order.
    pub partitions: Vec<TopicPartition>,
}

fn is_open(state: &str) -> bool {
    state == "Ongoing" || state.starts_with("Prepare")
}

impl TransactionListing {
    /// Whether a transaction is ongoing, or its markers are being written.
    pub fn is_open(&self) -> bool {
        is_open(&self.state)
    }
}

impl TransactionDescription {
    /// Whether a transaction is ongoing, or its markers are being written.
    pub fn is_open(&self) -> bool {
        is_open(&self.state)
    }
}

impl Client {
    /// All transactional ids that the live brokers coordinate, in order.
    ///
    /// # Errors
    /// Those of the connection, and the code of a broker that refuses.
    pub async fn list_transactions(&self) -> Result<Vec<TransactionListing>> {
        let mut all = self.retry(|| "list transactions", || self.list_transactions_once()).await?;
        all.sort_by(|a, b| a.id.cmp(&b.id));
        // A coordinator may have moved between two requests.
        all.dedup_by(|a, b| a.id == b.id);
        Ok(all)
    }

    async fn list_transactions_once(&self) -> Result<Vec<TransactionListing>> {
        let mut all = Vec::new();
        for broker in self.describe_cluster().await?.brokers {
            if !broker.alive {
                continue;
            }
            let connection = self.cluster().connection(broker.id).await?;
            let response = connection.call(&ListTransactionsRequest::default()).await?;
            let about = || format!("transactions of broker {}", broker.id.0);
            Error::check(response.error_code, None, about)?;
            all.extend(response.transaction_states.iter().map(|listed| TransactionListing {
                id: listed.transactional_id.to_string(),
                producer_id: listed.producer_id.0,
                state: listed.transaction_state.to_string(),
                coordinator: broker.id,
            }));
        }
        Ok(all)
    }

    /// A transactional id and its latest transaction.
    ///
    /// # Errors
    /// [`Error::Broker`] with `TransactionalIdNotFound`, and those of the connection.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription> {
        describe(&Coordinator::of_transaction(self.cluster(), id)).await
    }

    /// Fences the producer of a transactional id, which aborts its ongoing transaction, and waits until the markers are written.
    /// A commit that the coordinator has already accepted completes instead.
    ///
    /// # Errors
    /// As [`Client::describe_transaction`].
    pub async fn abort_transaction(&self, id: &str) -> Result<()> {
        let coordinator = Coordinator::of_transaction(self.cluster(), id);
        // InitProducerId would create an unknown id.
        let timeout = describe(&coordinator).await?.timeout;
        match coordinator.init(Identity::NONE, timeout).await {
            // `transaction.max.timeout.ms` was lowered. No transaction runs under this epoch, so any timeout will do.
            Err(error) if error.code() == Some(ErrorCode::InvalidTransactionTimeout) => {
                coordinator.init(Identity::NONE, Duration::from_millis(1)).await.map(drop)
            }
            fenced => fenced.map(drop),
        }
    }
}

async fn describe(coordinator: &Coordinator) -> Result<TransactionDescription> {
    let request = DescribeTransactionsRequest::default()
        .with_transactional_ids(vec![coordinator.transactional_id()]);
    let check = |response: &DescribeTransactionsResponse| {
        let mut states = response.transaction_states.iter();
        states.try_for_each(|state| {
            Error::check(state.error_code, None, || coordinator.about("describe"))
        })
    };
    let response = coordinator.call_retrying(&request, i16::MAX, check).await?;
    let Some(found) = response.transaction_states.into_iter().next() else {
        return Err(Error::malformed("a response", "no transaction in the response"));
    };
    let (broker, _) = coordinator.connect().await?;
    let mut partitions = Vec::new();
    for topic in &found.topics {
        let place = |number: &i32| TopicPartition::new(topic.topic.as_str(), *number);
        partitions.extend(topic.partitions.iter().map(place));
    }
    partitions.sort();
    Ok(TransactionDescription {
        id: coordinator.key.to_string(),
        producer_id: found.producer_id.0,
        producer_epoch: found.producer_epoch,
        state: found.transaction_state.to_string(),
        coordinator: broker,
        timeout: Duration::from_millis(u64::try_from(found.transaction_timeout_ms).unwrap_or(0)),
        start_ms: Some(found.transaction_start_time_ms).filter(|ms| *ms >= 0),
        partitions,
    })
}

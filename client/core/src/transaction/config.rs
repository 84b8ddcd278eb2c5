//! The configuration of a transactional producer.

use std::time::Duration;

use crate::setters::setters;
use crate::{Acks, Error, ProducerConfig, Result};

/// The longest string that every request version can encode.
const ID_BYTES_MAX: usize = 32_767;

/// The transaction protocol between a producer and the brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum TransactionProtocol {
    /// The producer adds each partition to the transaction before it writes there (KIP-98).
    V1,
    /// Brokers add the partitions, and every transaction has its own producer epoch (KIP-890).
    #[default]
    V2,
}

/// The settings of a [`crate::TransactionalProducer`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct TransactionConfig {
    /// Kafka's `transactional.id`. A new producer fences the previous one with the same id and aborts its transaction.
    pub id: String,
    /// How long a transaction may stay open before the coordinator aborts it; at most the brokers'
    /// `transaction.max.timeout.ms`. Default: 60 s.
    pub timeout: Duration,
    /// The newest protocol to use. V2 is used only if the cluster's `transaction.version` is at least 2. Default: V2.
    pub protocol_max: TransactionProtocol,
    /// Batching and retries. It must be idempotent, with [`Acks::All`].
    pub producer: ProducerConfig,
}

setters! { TransactionConfig:
    field with_timeout timeout: Duration,
    field with_protocol_max protocol_max: TransactionProtocol,
    field with_producer producer: ProducerConfig,
}

impl TransactionConfig {
    /// The defaults, for a transactional id.
    pub fn new(id: impl Into<String>) -> Self {
        Self {
            id: id.into(),
            timeout: Duration::from_secs(60),
            protocol_max: TransactionProtocol::V2,
            producer: ProducerConfig::default(),
        }
    }

    pub(super) fn validate(&self) -> Result<()> {
        if self.id.is_empty() || self.id.len() > ID_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "a transactional id must have 1 to {ID_BYTES_MAX} bytes"
            )));
        }
        if self.producer.acks != Acks::All || !self.producer.idempotent {
            let reason = "transactions require an idempotent producer with acks=all";
            return Err(Error::Invalid(reason.into()));
        }
        Ok(())
    }
}

//! The producer of `jangbu produce`, with or without a transaction.

use jangbu_client::{BatchDelivery, Producer, Record, Stats};

use super::transaction::Transaction;

pub(super) enum Writer {
    Plain(Producer),
    Transactional(Box<Transaction>),
}

impl Writer {
    pub(super) async fn send_batch(
        &self,
        topic: &str,
        partition: Option<i32>,
        records: &[Record],
    ) -> jangbu_client::Result<BatchDelivery> {
        match self {
            Self::Plain(producer) => producer.send_batch(topic, partition, records).await,
            Self::Transactional(transaction) => {
                transaction.note_send();
                Ok(transaction.producer.send_batch(topic, partition, records).await?)
            }
        }
    }

    /// Waits until every record is acknowledged or has failed.
    pub(super) async fn flush(&self) -> jangbu_client::Result<()> {
        match self {
            // The caller learns of each failure from its delivery, and names the row.
            Self::Plain(producer) => drop(producer.flush().await),
            Self::Transactional(transaction) => transaction.producer.flush().await?,
        }
        Ok(())
    }

    pub(super) fn stats(&self) -> Stats {
        match self {
            Self::Plain(producer) => producer.stats(),
            Self::Transactional(transaction) => transaction.producer.stats(),
        }
    }
}

//! Sends that return their record when they fail.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use super::{Delivered, Delivery, Producer};
use crate::{Error, Record};

/// A failed send, with its record. Sending it again is safe if [`Error::is_retriable`]; if the error is
/// [`Error::Undelivered`] with `in_doubt`, that may duplicate it.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct SendError {
    /// Why it failed.
    pub error: Error,
    /// The record as it was passed in.
    pub record: Record,
}

impl From<SendError> for Error {
    fn from(failed: SendError) -> Self {
        failed.error
    }
}

/// A [`Delivery`] that holds its record, and returns it if the delivery fails.
#[derive(Debug)]
pub struct ReturningDelivery {
    delivery: Delivery,
    record: Record,
}

impl Future for ReturningDelivery {
    type Output = Result<Delivered, SendError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let delivered = ready!(Pin::new(&mut self.delivery).poll(context));
        Poll::Ready(delivered.map_err(|error| SendError { error, record: self.record.clone() }))
    }
}

impl Producer {
    /// As [`Producer::send`], but an error has the record, for a retry or a dead letter topic. The record's bytes stay in memory
    /// until the delivery is dropped.
    ///
    /// ```no_run
    /// # use jangbu_client::{Producer, Record, SendError};
    /// # async fn example(producer: Producer, record: Record) -> jangbu_client::Result<()> {
    /// let sent = async { producer.send_or_return("orders", record).await?.await };
    /// if let Err(SendError { error, record, .. }) = sent.await {
    ///     producer.send("failed-orders", record.with_header("error", error.to_string())).await?.await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Producer::send`].
    #[expect(clippy::result_large_err, reason = "it returns the record")]
    pub async fn send_or_return(
        &self,
        topic: &str,
        record: Record,
    ) -> Result<ReturningDelivery, SendError> {
        match self.enqueue(topic, None, &record).await {
            Ok(delivery) => Ok(ReturningDelivery { delivery, record }),
            Err(error) => Err(SendError { error, record }),
        }
    }
}

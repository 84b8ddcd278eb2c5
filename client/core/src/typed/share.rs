//! Decodes what a share consumer acquires.
//!
//! A release would use up one of a record's deliveries, and an outage soon all of them. So the records of one poll are held
//! until all are decoded, and their locks are renewed meanwhile.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::decoder::Outcome;
use super::{DecodeError, Decoded, Result, TypedConsumer};
use crate::{Acknowledgement, Acquired, ShareConsumer};

/// Keeps a broker that reports a tiny lock duration from causing a busy loop.
const RENEWAL_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The records of one poll, until they are returned.
pub(super) struct Held<K, V> {
    records: Vec<Acquired>,
    /// Of the first records.
    outcomes: Vec<Outcome<K, V>>,
    renewed: Instant,
}

impl<K, V> Default for Held<K, V> {
    fn default() -> Self {
        Self { records: Vec::new(), outcomes: Vec::new(), renewed: Instant::now() }
    }
}

impl<K, V> TypedConsumer<ShareConsumer, K, V> {
    /// As [`ShareConsumer::poll`]. Each record comes with its key and value, or with the reason why it cannot be decoded;
    /// acknowledge it in both cases. Fetching a schema and the backoff after a failed fetch can exceed the timeout.
    ///
    /// # Errors
    /// [`Error::Client`](super::Error::Client), and [`Error::Unavailable`](super::Error::Unavailable), after which the
    /// records stay acquired as long as you keep polling.
    pub async fn poll(
        &mut self,
        timeout: Duration,
    ) -> Result<Vec<(Acquired, Result<Decoded<K, V>, Box<DecodeError>>)>> {
        self.poll_at_most(usize::MAX, timeout).await
    }

    /// The same for [`ShareConsumer::poll_at_most`].
    ///
    /// # Errors
    /// As [`Self::poll`].
    pub async fn poll_at_most(
        &mut self,
        count: usize,
        timeout: Duration,
    ) -> Result<Vec<(Acquired, Result<Decoded<K, V>, Box<DecodeError>>)>> {
        let Self { inner, attempts, held: Held { records, outcomes, renewed } } = self;
        if records.is_empty() {
            *records = inner.poll_at_most(count, timeout).await?;
            *renewed = Instant::now();
        }
        let count = count.min(records.len());
        if count == 0 {
            return Ok(Vec::new());
        }
        let decoding = async {
            attempts.resume().await?;
            while let Some(record) = records[..count].get(outcomes.len()) {
                outcomes.push(attempts.decode(record.received.clone()).await?);
            }
            Result::<()>::Ok(())
        };
        tokio::select! {
            biased;
            never = renew(inner, records, renewed) => match never {},
            decoded = decoding => decoded?,
        }
        Ok(records.drain(..count).zip(outcomes.drain(..count)).collect())
    }
}

/// Renews the locks after each third of their duration.
async fn renew(
    consumer: &ShareConsumer,
    records: &[Acquired],
    renewed: &mut Instant,
) -> Infallible {
    let lock = records.iter().map(Acquired::lock_duration).min().unwrap_or_default();
    loop {
        sleep_until(*renewed + (lock / 3).max(RENEWAL_INTERVAL_MIN)).await;
        for record in records {
            consumer.acknowledge(record, Acknowledgement::Renew);
        }
        *renewed = Instant::now();
    }
}

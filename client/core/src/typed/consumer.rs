//! Decodes what a consumer or a partition stream returns.
//!
//! Invariants:
//! - When a call ends or is dropped, each record that it took has either been returned, decoded or in an error, or the
//!   position is back at it. A consumer commits only during its own calls, so no commit passes such a record.
//! - The decoding of a dropped call continues in the next one. So a schema arrives even if each call is cancelled sooner.
//!
//! Not here: share consumers, which cannot seek (`share.rs`).

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::decoder::{Decoding, Outcome};
use super::{CodecError, DecodeError, Decoded, Decoder, Error, Result};
use crate::{Config, Consumer, PartitionStream, Received, TopicPartition};

/// A [`Consumer`], a [`PartitionStream`] or a `ShareConsumer` whose records are decoded. It dereferences to that consumer
/// for all other calls; for `close`, take it out with [`TypedConsumer::into_inner`].
///
/// No record is skipped. One that cannot be decoded is returned in an error. One whose schema cannot be fetched stays
/// uncommitted, and is tried again after a backoff. Every call is cancellation-safe, also while a schema is fetched.
pub struct TypedConsumer<C, K, V> {
    pub(super) inner: C,
    pub(super) attempts: Attempts<K, V>,
    #[cfg(feature = "share")]
    pub(super) held: super::share::Held<K, V>,
}

/// Decodes one record at a time, and pauses while the codecs are unavailable.
pub(super) struct Attempts<K, V> {
    decoder: Decoder<K, V>,
    /// The mutex only makes the future `Sync`.
    current: Mutex<Option<Decoding<K, V>>>,
    failures: u32,
    not_before: Option<Instant>,
}

impl<K, V> Attempts<K, V> {
    fn current(&mut self) -> &mut Option<Decoding<K, V>> {
        self.current.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    /// Completes the decoding that a dropped call began, for the sake of its cache, and waits out the backoff.
    pub(super) async fn resume(&mut self) -> Result<()> {
        if let Some(decoding) = self.current() {
            let outcome = decoding.await;
            drop(self.end(outcome)?);
        }
        if let Some(at) = self.not_before {
            sleep_until(at).await;
            self.not_before = None;
        }
        Ok(())
    }

    /// The outer error is [`Error::Unavailable`].
    pub(super) async fn decode(&mut self, received: Received) -> Result<Outcome<K, V>> {
        let decoding = self.decoder.start(received);
        let outcome = self.current().insert(decoding).await;
        self.end(outcome)
    }

    fn end(&mut self, outcome: Outcome<K, V>) -> Result<Outcome<K, V>> {
        *self.current() = None;
        match outcome {
            Err(error) if matches!(error.cause, CodecError::Unavailable(_)) => {
                self.failures = self.failures.saturating_add(1);
                self.not_before = Some(Instant::now() + Config::default().backoff(self.failures));
                Err(Error::Unavailable(error))
            }
            outcome => {
                self.failures = 0;
                Ok(outcome)
            }
        }
    }
}

/// Seeks back to records that were taken, unless they are returned.
struct Rewind<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> Rewind<F> {
    fn cancel(mut self) {
        self.0 = None;
    }
}

impl<F: FnOnce()> Drop for Rewind<F> {
    fn drop(&mut self) {
        if let Some(seek) = self.0.take() {
            seek();
        }
    }
}

impl<C, K, V> TypedConsumer<C, K, V> {
    /// Decodes the records of `consumer`.
    pub fn new(consumer: C, decoder: Decoder<K, V>) -> Self {
        Self {
            inner: consumer,
            attempts: Attempts {
                decoder,
                current: Mutex::new(None),
                failures: 0,
                not_before: None,
            },
            #[cfg(feature = "share")]
            held: super::share::Held::default(),
        }
    }

    /// The consumer. Records that a share consumer has acquired but not returned are released when it closes, or when their
    /// locks expire.
    pub fn into_inner(self) -> C {
        self.inner
    }
}

impl<K, V> TypedConsumer<Consumer, K, V> {
    /// As [`Consumer::next_record`].
    ///
    /// # Errors
    /// [`Error::Undecodable`], [`Error::Unavailable`] and [`Error::Client`]. The consumer stays usable.
    pub async fn next_record(&mut self) -> Result<Decoded<K, V>> {
        self.attempts.resume().await?;
        let received = self.inner.next_record().await?;
        let (topic, partition, offset) =
            (received.topic.clone(), received.partition, received.offset);
        let rewind = Rewind(Some(|| self.inner.seek(&topic, partition, offset)));
        let outcome = self.attempts.decode(received).await?;
        rewind.cancel();
        Ok(outcome?)
    }

    /// As [`Consumer::poll`], with an error in the place of each record that cannot be decoded. Fetching a schema and the
    /// backoff after a failed fetch can exceed the timeout.
    ///
    /// # Errors
    /// [`Error::Unavailable`] and [`Error::Client`]. Positions stay where they are.
    pub async fn poll(
        &mut self,
        timeout: Duration,
    ) -> Result<Vec<Result<Decoded<K, V>, Box<DecodeError>>>> {
        self.attempts.resume().await?;
        let records = self.inner.poll(timeout).await?;
        let runs = records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic);
        let start =
            |it: &Received| (TopicPartition::new(it.topic.clone(), it.partition), it.offset);
        let starts: Vec<_> = runs.map(|run| start(&run[0])).collect();
        let rewind = Rewind(Some(|| {
            // A partition can have several runs, and its first must be the last seek.
            for (place, offset) in starts.iter().rev() {
                self.inner.seek(&place.topic, place.partition, *offset);
            }
        }));
        let mut outcomes = Vec::with_capacity(records.len());
        for received in records {
            outcomes.push(self.attempts.decode(received).await?);
        }
        rewind.cancel();
        Ok(outcomes)
    }
}

impl<K, V> TypedConsumer<PartitionStream, K, V> {
    /// As [`PartitionStream::next_record`].
    ///
    /// # Errors
    /// [`Error::Undecodable`], [`Error::Unavailable`] and [`Error::Client`]. The stream stays usable.
    pub async fn next_record(&mut self) -> Result<Option<Decoded<K, V>>> {
        self.attempts.resume().await?;
        let Some(received) = self.inner.next_record().await? else { return Ok(None) };
        let offset = received.offset;
        let rewind = Rewind(Some(|| self.inner.seek(offset)));
        let outcome = self.attempts.decode(received).await?;
        rewind.cancel();
        Ok(Some(outcome?))
    }
}

impl<C, K, V> Deref for TypedConsumer<C, K, V> {
    type Target = C;

    fn deref(&self) -> &C {
        &self.inner
    }
}

impl<C, K, V> DerefMut for TypedConsumer<C, K, V> {
    fn deref_mut(&mut self) -> &mut C {
        &mut self.inner
    }
}

impl<C: fmt::Debug, K, V> fmt::Debug for TypedConsumer<C, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedConsumer").field(&self.inner).finish()
    }
}

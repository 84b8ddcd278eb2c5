//! Decodes the key and the value of a record.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::{CodecError, Decode, DecodeError, Input, Part, Raw, Result};
use crate::{Received, Record};

/// A record with its key and value decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Decoded<K, V> {
    /// The key, if the record has one.
    pub key: Option<K>,
    /// The value; `None` is a tombstone.
    pub value: Option<V>,
    /// The record as it was read, with its position, headers and timestamp.
    pub received: Received,
}

pub(super) type Outcome<K, V> = Result<Decoded<K, V>, Box<DecodeError>>;
pub(super) type Decoding<K, V> = BoxFuture<'static, Outcome<K, V>>;

/// A codec for keys and one for values. Clones are cheap, and share the codecs' caches.
pub struct Decoder<K, V>(Arc<dyn Fn(Received) -> Decoding<K, V> + Send + Sync>);

impl<V: Send + 'static> Decoder<Bytes, V> {
    /// A decoder that leaves keys as bytes.
    pub fn for_values(values: impl Decode<V>) -> Self {
        Self::new(Raw, values)
    }
}

impl<K: Send + 'static, V: Send + 'static> Decoder<K, V> {
    /// A decoder with a codec for keys and one for values.
    pub fn new(keys: impl Decode<K>, values: impl Decode<V>) -> Self {
        let codecs = Arc::new((keys, values));
        Self(Arc::new(move |received| {
            let codecs = Arc::clone(&codecs);
            Box::pin(async move {
                let both = async {
                    let key = decode(&codecs.0, Part::Key, &received.record).await?;
                    Ok((key, decode(&codecs.1, Part::Value, &received.record).await?))
                };
                match both.await {
                    Ok((key, value)) => Ok(Decoded { key, value, received }),
                    Err((part, cause)) => Err(Box::new(DecodeError { received, part, cause })),
                }
            })
        }))
    }
}

impl<K, V> Decoder<K, V> {
    /// Decodes a record that you hold, such as the result of a key lookup. For a consumer's records, use a
    /// [`TypedConsumer`](super::TypedConsumer), which keeps them through an outage or a cancellation.
    ///
    /// # Errors
    /// [`Error::Undecodable`](super::Error::Undecodable) or [`Error::Unavailable`](super::Error::Unavailable), with the record.
    pub async fn decode(&self, received: Received) -> Result<Decoded<K, V>> {
        Ok(self.start(received).await?)
    }

    pub(super) fn start(&self, received: Received) -> Decoding<K, V> {
        (self.0)(received)
    }
}

async fn decode<T>(
    codec: &impl Decode<T>,
    part: Part,
    record: &Record,
) -> Result<Option<T>, (Part, CodecError)> {
    let bytes = if part == Part::Key { &record.key } else { &record.value };
    let Some(bytes) = bytes else { return Ok(None) };
    codec.decode(Input { bytes, part, record }).await.map(Some).map_err(|cause| (part, cause))
}

impl<K, V> Clone for Decoder<K, V> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<K, V> fmt::Debug for Decoder<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoder").finish_non_exhaustive()
    }
}

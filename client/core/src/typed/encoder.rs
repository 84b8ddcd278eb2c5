//! Makes records from typed keys and values.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::{Encode, Error, Part, Raw, Result};
use crate::Record;

/// Makes records for any send call of a [`Producer`](crate::Producer) or a
/// [`TransactionalProducer`](crate::TransactionalProducer). It needs no I/O, and clones are cheap.
///
/// Add headers with [`Record::with_header`].
pub struct Encoder<K: ?Sized, V: ?Sized> {
    keys: Arc<dyn Encode<K>>,
    values: Arc<dyn Encode<V>>,
}

impl<V: ?Sized + 'static> Encoder<[u8], V> {
    /// An encoder for records whose keys are bytes, or absent.
    pub fn for_values(values: impl Encode<V>) -> Self {
        Self::new(Raw, values)
    }
}

impl<K: ?Sized + 'static, V: ?Sized + 'static> Encoder<K, V> {
    /// An encoder with a codec for keys and one for values.
    pub fn new(keys: impl Encode<K>, values: impl Encode<V>) -> Self {
        Self { keys: Arc::new(keys), values: Arc::new(values) }
    }

    /// A record with a key and a value.
    ///
    /// # Errors
    /// [`Error::Encode`].
    pub fn record(&self, key: &K, value: &V) -> Result<Record> {
        Ok(self.keyless(value)?.with_key(encode(&*self.keys, Part::Key, key)?))
    }

    /// A record without a key.
    ///
    /// # Errors
    /// [`Error::Encode`].
    pub fn keyless(&self, value: &V) -> Result<Record> {
        encode(&*self.values, Part::Value, value).map(Record::from_value)
    }

    /// A record without a value, which deletes `key` from a compacted topic.
    ///
    /// # Errors
    /// [`Error::Encode`].
    pub fn tombstone(&self, key: &K) -> Result<Record> {
        encode(&*self.keys, Part::Key, key).map(Record::tombstone)
    }
}

fn encode<T: ?Sized + 'static>(codec: &dyn Encode<T>, part: Part, value: &T) -> Result<Bytes> {
    codec.encode(value).map_err(|cause| Error::Encode { part, cause })
}

impl<K: ?Sized, V: ?Sized> Clone for Encoder<K, V> {
    fn clone(&self) -> Self {
        Self { keys: Arc::clone(&self.keys), values: Arc::clone(&self.values) }
    }
}

impl<K: ?Sized, V: ?Sized> fmt::Debug for Encoder<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encoder").finish_non_exhaustive()
    }
}

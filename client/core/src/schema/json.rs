//! Serde values as JSON with the id of a JSON Schema.
//!
//! Values are not validated against the schema here. A topic with payload validation does that in the broker.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::wire::{prefixed, shortened, undecodable};
use super::{Error, Framed, Registry, Result, SchemaType, Source};
use crate::typed::finite::Finite;

/// Encodes values as JSON. It does not validate them against the schema.
#[derive(Debug, Clone)]
pub struct JsonEncoder {
    id: i32,
}

impl JsonEncoder {
    /// An encoder for one schema of `subject`.
    ///
    /// # Errors
    /// Those of the registry, and [`Error::InvalidSchema`] if the schema is not a JSON Schema.
    pub async fn new(registry: &Registry, subject: &str, source: Source) -> Result<Self> {
        let (id, _) = source.select(registry, subject, SchemaType::Json).await?;
        Ok(Self { id })
    }

    /// The id of its schema.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// A record's key or value.
    ///
    /// # Errors
    /// [`Error::Encode`] if the value has no JSON form, as with NaN or infinity.
    pub fn encode<T: Serialize>(&self, value: &T) -> Result<Bytes> {
        let mut bytes = prefixed(self.id);
        serde_json::to_writer(&mut bytes, &Finite(value))
            .map_err(|error| Error::Encode(shortened(error)))?;
        Ok(bytes.into())
    }
}

/// Decodes JSON that is tagged with any JSON Schema. It does not validate it against the schema.
#[derive(Debug, Clone)]
pub struct JsonDecoder {
    registry: Registry,
}

impl JsonDecoder {
    /// A decoder for the schemas of `registry`.
    pub fn new(registry: &Registry) -> Self {
        Self { registry: registry.clone() }
    }

    /// Decodes a key or value that begins with its schema id.
    ///
    /// # Errors
    /// [`Error::Decode`], and those of the registry.
    pub async fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T> {
        self.decode_framed(&Framed::parse(bytes)?).await
    }

    /// Decodes a key or value that may be tagged in a header.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub async fn decode_framed<T: DeserializeOwned>(&self, framed: &Framed<'_>) -> Result<T> {
        framed.schema(&self.registry, SchemaType::Json).await?;
        serde_json::from_slice(&framed.payload).map_err(undecodable)
    }
}

//! What turns a key or value into bytes and back, and the codecs that need no schema.

use std::fmt;
use std::future::ready;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::finite::Finite;
use crate::Record;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Why a codec failed. For one of the `schema` module, the cause is its `Error`.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CodecError {
    /// The fault is in this value or these bytes, so a retry would fail again.
    #[error("{0}")]
    Invalid(Cause),
    /// The fault is elsewhere, such as in the schema registry or its credentials. A consumer keeps the record.
    #[error("{0}")]
    Unavailable(Cause),
}

impl CodecError {
    /// [`CodecError::Invalid`], from an error or a message.
    pub fn invalid(cause: impl Into<Cause>) -> Self {
        Self::Invalid(cause.into())
    }

    /// [`CodecError::Unavailable`], from an error or a message.
    pub fn unavailable(cause: impl Into<Cause>) -> Self {
        Self::Unavailable(cause.into())
    }
}

/// A record's key or its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Key { "key" } else { "value" })
    }
}

/// A key or value that is to be decoded.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Input<'a> {
    /// Its bytes.
    pub bytes: &'a Bytes,
    /// Which of the two it is.
    pub part: Part,
    /// Its record, for the headers.
    pub record: &'a Record,
}

/// Turns a `T` into a key or value.
pub trait Encode<T: ?Sized>: Send + Sync + 'static {
    /// The bytes of `value`.
    ///
    /// # Errors
    /// If it has no form in this encoding.
    fn encode(&self, value: &T) -> Result<Bytes, CodecError>;
}

/// Turns a key or value into a `T`.
pub trait Decode<T>: Send + Sync + 'static {
    /// The value of `input`. Cache whatever this fetches: after a cancelled poll, the record is decoded again.
    ///
    /// # Errors
    /// [`CodecError::Invalid`] hands the record to the application, and [`CodecError::Unavailable`] keeps it.
    fn decode(&self, input: Input<'_>) -> impl Future<Output = Result<T, CodecError>> + Send;
}

/// The bytes themselves: it encodes any `AsRef<[u8]>`, and decodes to `Bytes` or `Vec<u8>`.
#[derive(Debug, Clone, Copy)]
pub struct Raw;

impl<T: AsRef<[u8]> + ?Sized> Encode<T> for Raw {
    fn encode(&self, value: &T) -> Result<Bytes, CodecError> {
        Ok(Bytes::copy_from_slice(value.as_ref()))
    }
}

impl<T: From<Bytes> + Send> Decode<T> for Raw {
    fn decode(&self, input: Input<'_>) -> impl Future<Output = Result<T, CodecError>> + Send {
        ready(Ok(input.bytes.clone().into()))
    }
}

/// UTF-8, as Java's `StringSerializer` writes it. It takes any type with `Display` and `FromStr`, such as a number or a UUID.
#[derive(Debug, Clone, Copy)]
pub struct Text;

impl<T: fmt::Display + ?Sized> Encode<T> for Text {
    fn encode(&self, value: &T) -> Result<Bytes, CodecError> {
        Ok(value.to_string().into())
    }
}

impl<T: std::str::FromStr<Err: Into<Cause>> + Send> Decode<T> for Text {
    fn decode(&self, input: Input<'_>) -> impl Future<Output = Result<T, CodecError>> + Send {
        let text = str::from_utf8(input.bytes).map_err(CodecError::invalid);
        ready(text.and_then(|text| text.parse().map_err(CodecError::invalid)))
    }
}

/// JSON through serde, without a schema id. It refuses NaN and infinity, which JSON does not have.
#[derive(Debug, Clone, Copy)]
pub struct Json;

impl<T: Serialize + ?Sized> Encode<T> for Json {
    fn encode(&self, value: &T) -> Result<Bytes, CodecError> {
        serde_json::to_vec(&Finite(value)).map(Bytes::from).map_err(CodecError::invalid)
    }
}

impl<T: DeserializeOwned + Send> Decode<T> for Json {
    fn decode(&self, input: Input<'_>) -> impl Future<Output = Result<T, CodecError>> + Send {
        ready(serde_json::from_slice(input.bytes).map_err(CodecError::invalid))
    }
}

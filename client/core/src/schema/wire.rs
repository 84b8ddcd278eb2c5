//! Confluent's wire format, and what all encoders and decoders share.
//!
//! ```text
//!  prefix:  0 | id (i32, big endian) | payload
//!  header:  1 | GUID (16 bytes), or 0 | id, in `__key_schema_id` or `__value_schema_id`
//! ```
//!
//! Encoders write the prefix. Decoders read both forms. In Protobuf, the message indexes follow the id or GUID.

use std::borrow::Cow;
use std::fmt::Display;
use std::sync::Arc;

use super::{Definition, Error, Registry, Result, SchemaType, Tag};
use crate::Record;
use crate::typed::Part;

/// The characters of a library's error that are kept. Some quote the whole value.
const REASON_CHARS_MAX: usize = 500;

/// Which schema of a subject an encoder writes with.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Source {
    /// This one, which is registered if the subject does not have it.
    Register(Definition),
    /// This one, which the subject must already have.
    Lookup(Definition),
    /// The version that is the latest when the encoder is created.
    Latest,
    /// This version.
    Version(i32),
}

impl Source {
    /// The schema's id and definition.
    pub(super) async fn select(
        self,
        registry: &Registry,
        subject: &str,
        expected: SchemaType,
    ) -> Result<(i32, Definition)> {
        let check = |definition: &Definition| match definition.schema_type {
            found if found == expected => Ok(()),
            found => Err(Error::InvalidSchema(format!("its type is {found}, not {expected}"))),
        };
        let found = match self {
            Self::Register(definition) => {
                check(&definition)?;
                return Ok((registry.register(subject, &definition).await?, definition));
            }
            Self::Lookup(definition) => Arc::new(registry.lookup(subject, &definition).await?),
            Self::Latest => registry.version(subject, None).await?,
            Self::Version(version) => registry.version(subject, Some(version)).await?,
        };
        check(&found.definition)?;
        Ok((found.id, found.definition.clone()))
    }
}

/// A key or value, split into the name of its schema and its payload.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Framed<'a> {
    /// Its schema.
    pub tag: Tag,
    /// The encoded data. In Protobuf it begins with the message indexes.
    pub payload: Cow<'a, [u8]>,
}

impl<'a> Framed<'a> {
    /// Splits bytes that begin with a schema id.
    ///
    /// # Errors
    /// [`Error::Decode`] if they do not.
    pub fn parse(bytes: &'a [u8]) -> Result<Self> {
        match bytes.split_first_chunk() {
            Some((&[0, a, b, c, d], payload)) => {
                Ok(Self { tag: Tag::Id(i32::from_be_bytes([a, b, c, d])), payload: payload.into() })
            }
            _ => Err(undecodable("it does not begin with a zero byte and a schema id")),
        }
    }

    /// A record's key, tagged by its prefix or by the header `__key_schema_id`; `None` if it is null.
    ///
    /// # Errors
    /// [`Error::Decode`] if it has no valid tag.
    pub fn key(record: &'a Record) -> Result<Option<Self>> {
        record.key.as_deref().map(|key| Self::part(record, Part::Key, key)).transpose()
    }

    /// A record's value, tagged by its prefix or by the header `__value_schema_id`; `None` for a tombstone.
    ///
    /// # Errors
    /// [`Error::Decode`] if it has no valid tag.
    pub fn value(record: &'a Record) -> Result<Option<Self>> {
        let value = record.value.as_deref();
        value.map(|value| Self::part(record, Part::Value, value)).transpose()
    }

    pub(super) fn part(record: &Record, part: Part, bytes: &'a [u8]) -> Result<Self> {
        let name = if part == Part::Key { "__key_schema_id" } else { "__value_schema_id" };
        let header = record.headers.iter().rfind(|header| header.name == name);
        let Some(header) = header.and_then(|header| header.value.as_deref()) else {
            return Self::parse(bytes);
        };
        let split = match header.split_first() {
            Some((0, rest)) => {
                rest.split_first_chunk().map(|(id, rest)| (Tag::Id(i32::from_be_bytes(*id)), rest))
            }
            Some((1, rest)) => {
                rest.split_first_chunk().map(|(guid, rest)| (Tag::Guid(*guid), rest))
            }
            _ => None,
        };
        let (tag, indexes) = split.ok_or_else(|| undecodable(format!("invalid header {name}")))?;
        let payload =
            if indexes.is_empty() { bytes.into() } else { [indexes, bytes].concat().into() };
        Ok(Self { tag, payload })
    }

    /// Its schema, which must have the type that the decoder reads.
    pub(super) async fn schema(
        &self,
        registry: &Registry,
        expected: SchemaType,
    ) -> Result<Arc<Definition>> {
        let definition = registry.schema(self.tag).await?;
        match definition.schema_type {
            found if found == expected => Ok(definition),
            found => Err(undecodable(format!("schema {} is {found}, not {expected}", self.tag))),
        }
    }
}

/// A buffer that holds the prefix for `id`.
pub(super) fn prefixed(id: i32) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    bytes.push(0);
    bytes.extend_from_slice(&id.to_be_bytes());
    bytes
}

pub(super) fn undecodable(reason: impl Display) -> Error {
    Error::Decode(shortened(reason))
}

pub(super) fn shortened(reason: impl Display) -> String {
    reason.to_string().chars().take(REASON_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Header;

    #[test]
    fn a_tag_is_read_from_the_header_or_else_from_the_prefix() {
        let tagged = |header: &[u8]| {
            let header =
                Header { name: "__value_schema_id".into(), value: Some(header.to_vec().into()) };
            Record { headers: vec![header], ..Record::new(Some(vec![0, 0, 0, 1, 2, 9]), vec![7]) }
        };
        let framed = |tag, payload: &'static [u8]| Some(Framed { tag, payload: payload.into() });
        assert_eq!(Framed::key(&tagged(&[])).unwrap(), framed(Tag::Id(258), &[9]));
        assert_eq!(Framed::value(&tagged(&[0, 0, 0, 0, 3])).unwrap(), framed(Tag::Id(3), &[7]));
        assert_eq!(Framed::value(&tagged(&[1; 18])).unwrap(), framed(Tag::Guid([1; 16]), &[1, 7]));
        for header in [&[][..], &[1; 16], &[0; 4], &[2; 17]] {
            assert!(Framed::value(&tagged(header)).is_err(), "{header:?}");
        }
        assert!(Framed::parse(b"{}    ").is_err() && Framed::parse(&[0; 4]).is_err());
        assert_eq!(Framed::key(&Record::new(None::<&str>, "")).unwrap(), None);
    }
}

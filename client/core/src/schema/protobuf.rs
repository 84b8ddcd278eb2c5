//! Prost messages with the id of a Protobuf schema.
//!
//! A payload begins with the path of its message in the schema's file: a count, then that many indexes, all as zigzag
//! varints. A count of 0 stands for the first message. Names and indexes are matched in the file's descriptor, which
//! the registry compiles.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use jangbu_wire::varint::put_length;
use prost::Message;
use prost::encoding::decode_varint;

use super::cache::Cache;
use super::registry::tag_path;
use super::wire::{prefixed, shortened, undecodable};
use super::{Definition, Error, Framed, Registry, Result, SchemaType, Source, Tag};

/// The nesting of message declarations, which is also prost's limit for the descriptor.
const INDEXES_MAX: usize = 100;

/// The names in a `google.protobuf.FileDescriptorProto`.
#[derive(Clone, PartialEq, Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "4")]
    messages: Vec<Declaration>,
}

/// The names in a `google.protobuf.DescriptorProto`.
#[derive(Clone, PartialEq, Message)]
struct Declaration {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "3")]
    nested: Vec<Declaration>,
}

impl File {
    async fn fetch(registry: &Registry, tag: Tag) -> Result<Self> {
        let path = format!("{}?format=serialized", tag_path(tag));
        let Definition { schema, .. } = registry.http().get(&path).await?;
        let file = STANDARD.decode(schema).ok().and_then(|bytes| Self::decode(&bytes[..]).ok());
        file.ok_or_else(|| {
            Error::InvalidSchema(format!("the registry returned no descriptor for schema {tag}"))
        })
    }

    /// The path of a message, which is named with or without the package.
    fn indexes(&self, name: &str) -> Option<Vec<usize>> {
        let walk = |name: &str| -> Option<Vec<usize>> {
            let mut scope = &self.messages;
            let step = |part| {
                let index = scope.iter().position(|message| message.name == part)?;
                scope = &scope[index].nested;
                Some(index)
            };
            name.split('.').map(step).collect()
        };
        let local = name.strip_prefix(&self.package).and_then(|rest| rest.strip_prefix('.'));
        local.and_then(walk).or_else(|| walk(name))
    }

    /// The full name of the message at a path.
    fn name(&self, indexes: &[usize]) -> Result<String> {
        let (mut name, mut scope) = (self.package.clone(), &self.messages);
        for &index in indexes {
            let message = scope
                .get(index)
                .ok_or_else(|| undecodable(format!("the schema has no message at {indexes:?}")))?;
            if !name.is_empty() {
                name.push('.');
            }
            name.push_str(&message.name);
            scope = &message.nested;
        }
        Ok(name)
    }
}

fn put_indexes(indexes: &[usize], out: &mut Vec<u8>) {
    let indexes = if indexes == [0] { &[] } else { indexes };
    for &number in [indexes.len()].iter().chain(indexes) {
        put_length(out, number);
    }
}

/// The message indexes, and the message.
fn split_indexes(mut payload: &[u8]) -> Result<(Vec<usize>, &[u8])> {
    let mut next = || {
        let zigzag = decode_varint(&mut payload).ok().filter(|zigzag| zigzag & 1 == 0)?;
        usize::try_from(zigzag >> 1).ok()
    };
    let indexes = match next() {
        Some(0) => Some(vec![0]),
        Some(count) if count <= INDEXES_MAX => (0..count).map(|_| next()).collect(),
        _ => None,
    };
    Ok((indexes.ok_or_else(|| undecodable("invalid message indexes"))?, payload))
}

/// Encodes prost messages of one type. It cannot check that the Rust type was generated from the schema.
#[derive(Debug, Clone)]
pub struct ProtobufEncoder {
    id: i32,
    /// The schema id and the message indexes.
    prefix: Vec<u8>,
}

impl ProtobufEncoder {
    /// An encoder for one schema of `subject`. `message` is a name such as `air.Flight.Leg`, where the package is
    /// optional; `None` is the first message of the file.
    ///
    /// # Errors
    /// Those of the registry, [`Error::InvalidSchema`] for another type of schema, and [`Error::InvalidArgument`] if
    /// it has no such message.
    pub async fn new(
        registry: &Registry,
        subject: &str,
        source: Source,
        message: Option<&str>,
    ) -> Result<Self> {
        let (id, _) = source.select(registry, subject, SchemaType::Protobuf).await?;
        let indexes = match message {
            None => vec![0],
            Some(name) => {
                File::fetch(registry, Tag::Id(id)).await?.indexes(name).ok_or_else(|| {
                    Error::InvalidArgument(format!("schema {id} has no message {name}"))
                })?
            }
        };
        let mut prefix = prefixed(id);
        put_indexes(&indexes, &mut prefix);
        Ok(Self { id, prefix })
    }

    /// The id of its schema.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// A record's key or value.
    ///
    /// # Errors
    /// [`Error::Encode`] if prost fails.
    pub fn encode<M: Message>(&self, message: &M) -> Result<Bytes> {
        let mut bytes = Vec::with_capacity(self.prefix.len() + message.encoded_len());
        bytes.extend_from_slice(&self.prefix);
        message.encode(&mut bytes).map_err(|error| Error::Encode(shortened(error)))?;
        Ok(bytes.into())
    }
}

/// Decodes prost messages that were written with any version of a schema. Clones share a cache.
#[derive(Debug, Clone)]
pub struct ProtobufDecoder {
    registry: Registry,
    message: Option<String>,
    files: Arc<Cache<Tag, Arc<File>>>,
}

impl ProtobufDecoder {
    /// A decoder that refuses records of another message than `message`, which is named as for
    /// [`ProtobufEncoder::new`]. With `None` it decodes any message as the requested Rust type.
    pub fn new(registry: &Registry, message: Option<&str>) -> Self {
        let files = Arc::new(registry.new_cache());
        Self { registry: registry.clone(), message: message.map(str::to_owned), files }
    }

    /// Decodes a key or value that begins with its schema id.
    ///
    /// # Errors
    /// [`Error::Decode`], and those of the registry.
    pub async fn decode<M: Message + Default>(&self, bytes: &[u8]) -> Result<M> {
        self.decode_framed(&Framed::parse(bytes)?).await
    }

    /// Decodes a key or value that may be tagged in a header.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub async fn decode_framed<M: Message + Default>(&self, framed: &Framed<'_>) -> Result<M> {
        framed.schema(&self.registry, SchemaType::Protobuf).await?;
        let (indexes, bytes) = split_indexes(&framed.payload)?;
        if let Some(expected) = &self.message {
            let file = self.file(framed.tag).await?;
            if file.indexes(expected).as_ref() != Some(&indexes) {
                let found = file.name(&indexes)?;
                return Err(undecodable(format!("its message is {found}, not {expected}")));
            }
        }
        M::decode(bytes).map_err(undecodable)
    }

    /// The full name of a record's message, for topics that hold several types.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub async fn message_name(&self, framed: &Framed<'_>) -> Result<String> {
        framed.schema(&self.registry, SchemaType::Protobuf).await?;
        let (indexes, _) = split_indexes(&framed.payload)?;
        self.file(framed.tag).await?.name(&indexes)
    }

    async fn file(&self, tag: Tag) -> Result<Arc<File>> {
        if let Some(file) = self.files.get(&tag) {
            return Ok(file);
        }
        let file = Arc::new(File::fetch(&self.registry, tag).await?);
        self.files.insert(tag, Arc::clone(&file), file.encoded_len());
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_indexes_are_zigzag_varints() {
        let cases: [(&[usize], &[u8]); 4] =
            [(&[0], &[0]), (&[1], &[2, 2]), (&[0, 0], &[4, 0, 0]), (&[64], &[2, 0x80, 1])];
        for (indexes, expected) in cases {
            let mut bytes = Vec::new();
            put_indexes(indexes, &mut bytes);
            assert_eq!(bytes, expected);
            bytes.push(9);
            assert_eq!(split_indexes(&bytes).unwrap(), (indexes.to_vec(), &[9][..]));
        }
        for bad in [&[][..], &[1], &[2], &[2, 3], &[0xfe, 0xff, 0xff, 0xff, 0x0f], &[0xff; 12]] {
            assert!(split_indexes(bad).is_err(), "{bad:?}");
        }
    }
}

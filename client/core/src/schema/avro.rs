//! Serde values as Avro, with the id of their schema.
//!
//! `apache-avro` parses schemas and decodes payloads. Its limits on nesting and on allocation are process-wide
//! (`apache_avro::util`).
//!
//! Not here: the mapping of Rust types (`avro/write.rs`, `avro/read.rs`), and schema resolution (`avro/resolve.rs`).

mod decimal;
mod mismatch;
mod read;
mod resolve;
mod temporal;
#[cfg(test)]
mod tests;
mod types;
mod write;

use std::collections::HashSet;
use std::fmt::{self, Display};
use std::sync::Arc;

use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{NamesRef, ResolvedSchema};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use self::read::Reader;
use self::write::Output;
use super::cache::Cache;
use super::wire::{prefixed, shortened, undecodable};
use super::{Definition, Error, Framed, Registry, Result, SchemaType, Source, Tag};

/// A schema and those that it refers to.
#[ouroboros::self_referencing]
struct Parsed {
    dependencies: Vec<Schema>,
    root: Schema,
    text_bytes: usize,
    #[borrows(dependencies, root)]
    #[covariant]
    names: ResolvedSchema<'this>,
    #[borrows(root, names)]
    #[covariant]
    datum: GenericDatumReader<'this>,
}

impl fmt::Debug for Parsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.borrow_root(), f)
    }
}

impl Parsed {
    async fn fetch(registry: &Registry, definition: &Definition) -> Result<Self> {
        let dependencies = registry.dependencies(definition).await?;
        let mut ids = HashSet::new();
        let distinct = dependencies.iter().filter(|each| ids.insert(each.target.id));
        let texts: Vec<_> = distinct.map(|each| each.target.definition.schema.as_str()).collect();
        Self::parse(&definition.schema, &texts)
    }

    /// Parses the texts as the fields of one record, so that each sees every type that an earlier one defines.
    /// The library's own list parser accepts only named types, and resolves only their outermost names.
    fn parse(root: &str, dependencies: &[&str]) -> Result<Self> {
        fn invalid(error: impl Display) -> Error {
            Error::InvalidSchema(shortened(error))
        }
        let (mut fields, mut text_bytes) = (Vec::new(), 0);
        for text in dependencies.iter().chain([&root]) {
            let schema: Value =
                serde_json::from_str(jangbu_wire::text::without_mark(text)).map_err(invalid)?;
            fields.push(json!({ "name": format!("f{}", fields.len()), "type": schema }));
            text_bytes += text.len();
        }
        let all = json!({ "type": "record", "name": "jangbu_schema_list", "fields": fields });
        let mut dependencies: Vec<_> = match Schema::parse(all).map_err(invalid)? {
            Schema::Record(all) => all.fields.into_iter().map(|field| field.schema).collect(),
            _ => Vec::new(),
        };
        let root = dependencies.pop().expect("a record parses to a record with its fields");
        Self::try_new(
            dependencies,
            root,
            text_bytes,
            |others, root| ResolvedSchema::new_with_schemata(others.iter().chain([root]).collect()),
            |root, names| {
                GenericDatumReader::builder(root).resolved_writer_schemata(names.clone()).build()
            },
        )
        .map_err(invalid)
    }

    fn names(&self) -> &NamesRef<'_> {
        self.borrow_names().get_names()
    }

    fn write<T: Serialize + ?Sized>(&self, value: &T, out: &mut Vec<u8>) -> Result<()> {
        let start = out.len();
        let written = Output::new(out, self.names()).write(value, self.borrow_root());
        written.map_err(|error| Error::Encode(shortened(error)))?;
        if self.is_raw() {
            let length_end = out[start..].iter().position(|byte| *byte < 0x80).unwrap_or(0);
            out.drain(start..=start + length_end);
        }
        Ok(())
    }

    /// Whether the schema is `bytes`, for which Confluent's serializers write no length.
    fn is_raw(&self) -> bool {
        matches!(self.borrow_root(), Schema::Bytes)
    }

    fn read<T: DeserializeOwned>(&self, mut payload: &[u8], reader: Option<&Self>) -> Result<T> {
        let mut value = if self.is_raw() {
            apache_avro::types::Value::Bytes(std::mem::take(&mut payload).to_vec())
        } else {
            self.borrow_datum().read_value(&mut payload).map_err(undecodable)?
        };
        if !payload.is_empty() {
            return Err(undecodable(format!("{} bytes follow the value", payload.len())));
        }
        if let Some(reader) = reader {
            let both = resolve::Names { writer: self.names(), reader: reader.names() };
            let resolved = both.resolve(value, self.borrow_root(), reader.borrow_root());
            value = resolved.map_err(undecodable)?;
        }
        let schema = reader.unwrap_or(self);
        T::deserialize(Reader::new(&value, schema.borrow_root(), schema.names()))
            .map_err(undecodable)
    }
}

/// Encodes serde values with one Avro schema. [`AvroDecoder`] reads the same types.
///
/// | Avro | Rust |
/// |---|---|
/// | `int`, `long`, `float`, `double` | Any number that fits. Only an `f64` in a `float` is rounded |
/// | `bytes`, `fixed` | `Vec<u8>`, `[u8; N]`, `Bytes` |
/// | `decimal`, `big-decimal` | Those of rust_decimal and bigdecimal, text and numbers. They are never rounded |
/// | Dates, times and timestamps | Those of chrono, `time` and jiff, `SystemTime`, ISO 8601 text, or an integer in the schema's unit. Digits below that unit are dropped |
/// | `uuid` | `Uuid` or text |
/// | `enum` | An enum of unit variants, or text |
/// | `record`, `map`, `array` | Structs, maps, sequences and tuples. A missing field gets its default |
/// | A union | `Option`, a value that fits a branch, or an enum. A variant takes the branch of its name, or else of its position. Among several records, enums or equally long `fixed`, the variant or its content must have the branch's name |
///
/// A newtype stands for its content, and `serde_json::Value` for any type. serde buffers the content of flattened fields and of
/// untagged and internally tagged enums without its type, so a time in them decodes only as an integer.
///
/// ```no_run
/// use jangbu_client::schema::{AvroDecoder, AvroEncoder, Registry, RegistryConfig, Source};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Flight {
///     origin: String,
/// }
///
/// # async fn example() -> jangbu_client::schema::Result<()> {
/// let registry = Registry::new(RegistryConfig::for_urls("http://127.0.0.1:9600/registry"))?;
/// let encoder = AvroEncoder::new(&registry, "flights-value", Source::Latest).await?;
/// let value = encoder.encode(&Flight { origin: "ICN".into() })?;
/// let flight: Flight = AvroDecoder::new(&registry).decode(&value).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct AvroEncoder {
    id: i32,
    schema: Arc<Parsed>,
}

impl AvroEncoder {
    /// An encoder for one schema of `subject`.
    ///
    /// # Errors
    /// Those of the registry, and [`Error::InvalidSchema`] if the schema is not valid Avro.
    pub async fn new(registry: &Registry, subject: &str, source: Source) -> Result<Self> {
        let (id, definition) = source.select(registry, subject, SchemaType::Avro).await?;
        Ok(Self { id, schema: Arc::new(Parsed::fetch(registry, &definition).await?) })
    }

    /// The id of its schema.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// A record's key or value.
    ///
    /// # Errors
    /// [`Error::Encode`] if the value does not match the schema.
    pub fn encode<T: Serialize + ?Sized>(&self, value: &T) -> Result<Bytes> {
        let mut bytes = prefixed(self.id);
        self.schema.write(value, &mut bytes)?;
        Ok(bytes.into())
    }
}

/// Decodes Avro that was written with any registered schema. Clones share a cache.
#[derive(Debug, Clone)]
pub struct AvroDecoder {
    registry: Registry,
    reader: Option<Arc<Parsed>>,
    writers: Arc<Cache<Tag, Arc<Parsed>>>,
}

impl AvroDecoder {
    /// A decoder that gives serde each record in the shape of its writer's schema.
    pub fn new(registry: &Registry) -> Self {
        Self { registry: registry.clone(), reader: None, writers: Arc::new(registry.new_cache()) }
    }

    /// A decoder that first resolves each record to the `reader` schema, with its defaults, aliases and promotions.
    /// Only the references of `reader` need to be registered.
    ///
    /// # Errors
    /// Those of the registry, and [`Error::InvalidSchema`] if `reader` is not valid Avro.
    pub async fn with_reader(registry: &Registry, reader: &Definition) -> Result<Self> {
        let reader = Parsed::fetch(registry, reader).await?;
        Ok(Self { reader: Some(Arc::new(reader)), ..Self::new(registry) })
    }

    /// Decodes a key or value that begins with its schema id.
    ///
    /// # Errors
    /// [`Error::Decode`], [`Error::InvalidSchema`], and those of the registry.
    pub async fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T> {
        self.decode_framed(&Framed::parse(bytes)?).await
    }

    /// Decodes a key or value that may be tagged in a header.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub async fn decode_framed<T: DeserializeOwned>(&self, framed: &Framed<'_>) -> Result<T> {
        let writer = match self.writers.get(&framed.tag) {
            Some(writer) => writer,
            None => {
                let definition = framed.schema(&self.registry, SchemaType::Avro).await?;
                let writer = Arc::new(Parsed::fetch(&self.registry, &definition).await?);
                self.writers.insert(framed.tag, Arc::clone(&writer), *writer.borrow_text_bytes());
                writer
            }
        };
        writer.read(&framed.payload, self.reader.as_deref())
    }
}

//! Protocol Buffers: proto2 and proto3 files, given as text or as a Base64 `FileDescriptorProto`.
//!
//! ```text
//!  source ─▶ scan, shape ─▶ link ─┬▶ table ─▶ validate, compatibility
//!                                 ├▶ print ─▶ identity, and the text of a descriptor
//!                                 └▶ pool  ─▶ encode, decode
//! ```
//!
//! The descriptor pool is large and the broker does not need it, so it is rebuilt on first use.

mod builtin;
mod compatibility;
mod decode;
mod encode;
mod indexes;
mod link;
mod literal;
mod options;
mod print;
mod relax;
mod scalar;
mod scan;
mod shape;
mod source;
mod table;
#[cfg(test)]
mod tests;
mod typed;
mod validate;
mod well_known;
mod wire;

use std::borrow::Cow;
use std::sync::OnceLock;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::{DescriptorPool, MessageDescriptor};
use serde_json::Value;

use self::link::{Linked, Linker};
use self::source::Source;
use self::table::{Message, Table};
use crate::format::{
    Column, EncodeOptions, Format, Import, Incompatibility, InvalidSchema, Policy, Violation,
};
use crate::limits::SCHEMA_BYTES_MAX;
use crate::memory::Meter;

/// The length of a reason or a path in an error.
const ERROR_BYTES_MAX: usize = 400;

/// A Protobuf file with its imports resolved.
#[derive(Debug)]
pub(crate) struct Protobuf {
    /// The registered text; `None` if a descriptor was registered.
    text: Option<String>,
    canonical: String,
    /// The options that `canonical` and `descriptor` lack.
    set_aside: Vec<u8>,
    descriptor: Vec<u8>,
    table: Table,
    /// The encoded files that make up `pool`, imports first.
    files: Vec<Vec<u8>>,
    pool: OnceLock<Option<DescriptorPool>>,
}

impl Protobuf {
    /// Confluent's registry does not resolve options, so its schemas use `confluent.field_meta` without importing it.
    fn compile_leniently(text: &str, imports: &[Import<'_>]) -> Result<Self, String> {
        Self::compile(text, imports).or_else(|reason| {
            if !options::lacks_confluent_import(&reason) {
                return Err(reason);
            }
            Self::compile(&format!("{text}\nimport \"confluent/meta.proto\";\n"), imports)
        })
    }

    fn compile(text: &str, imports: &[Import<'_>]) -> Result<Self, String> {
        let mut linker = Linker::new(imports);
        let source = linker.read(text)?;
        linker.add_imports(&source)?;
        if !source.is_descriptor {
            return Ok(Self { text: Some(text.to_owned()), ..Self::link(linker, &source)? });
        }
        // Only the text is stored, so a descriptor is valid if its text means the same.
        let given = Self::link(linker.clone(), &source)?;
        if given.canonical.len() > SCHEMA_BYTES_MAX {
            return Err(format!("as .proto text the schema has over {SCHEMA_BYTES_MAX} bytes"));
        }
        let printed = Source::read(&given.canonical, &mut shape::Totals::default())
            .and_then(|printed| Self::link(linker, &printed))
            .map_err(|reason| format!("the descriptor is not valid as .proto text: {reason}"))?;
        if printed.canonical != given.canonical || printed.table != given.table {
            return Err("the descriptor cannot be written as .proto text".to_owned());
        }
        Ok(printed)
    }

    fn link(linker: Linker<'_>, source: &Source) -> Result<Self, String> {
        let Linked { file, files, set_aside } = linker.finish(source)?;
        Ok(Self {
            text: None,
            canonical: print::file(&file, &source.header),
            descriptor: source::with_header(&file.encode_to_vec(), link::ROOT, &source.header)?,
            table: Table::new(&file)?,
            files,
            set_aside,
            pool: OnceLock::new(),
        })
    }

    fn reflect(&self, message: &Message) -> Result<MessageDescriptor, Violation> {
        let pool = self.pool.get_or_init(|| link::rebuild(&self.files)).as_ref();
        pool.and_then(|pool| pool.get_message_by_name(&message.name))
            .ok_or_else(|| violation("the schema's descriptors cannot be loaded"))
    }

    /// The payload's message type and its body, which is valid.
    fn checked<'a>(&self, payload: &'a [u8]) -> Result<(&Message, &'a [u8]), Violation> {
        let (message, other, body) = indexes::split(&self.table, payload)?;
        match (validate::message(&self.table, message, body), other) {
            (Ok(()), _) => Ok((message, body)),
            (_, Some(other)) if validate::message(&self.table, other, body).is_ok() => {
                Ok((other, body))
            }
            (Err(violation), _) => Err(violation),
        }
    }

    /// The payload's message type. The body is read only if the indexes are ambiguous.
    fn message_of(&self, payload: &[u8]) -> Option<&Message> {
        match indexes::split(&self.table, payload).ok()? {
            (message, None, _) => Some(message),
            (message, Some(_), _) => Some(self.checked(payload).map_or(message, |found| found.0)),
        }
    }
}

impl Format for Protobuf {
    fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, InvalidSchema> {
        // prost-reflect panics on some files that redefine the types of `descriptor.proto`.
        jangbu_panics::contain(|| Self::compile_leniently(text, imports))
            .unwrap_or_else(|_| Err("the schema's options or defaults are malformed".to_owned()))
            .map_err(|reason| InvalidSchema(shorten(reason)))
    }

    fn text(&self) -> &str {
        self.text.as_deref().unwrap_or(&self.canonical)
    }

    fn identity(&self) -> Vec<u8> {
        [self.canonical.as_bytes(), &self.set_aside].concat()
    }

    fn incompatibilities(&self, writer: &Self, _: Policy) -> Vec<Incompatibility> {
        compatibility::check(&self.table, &writer.table)
    }

    fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        self.checked(payload).map(drop)
    }

    fn record_name(&self, payload: &[u8]) -> Option<Cow<'_, str>> {
        self.message_of(payload).map(|message| Cow::Borrowed(&*message.name))
    }

    fn encode(
        &self,
        value: &Value,
        options: EncodeOptions<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Violation> {
        let message = self.table.find(options.message).map_err(violation)?;
        let descriptor = self.reflect(message)?;
        indexes::put(&descriptor, out);
        let start = out.len();
        encode::record(&descriptor, value, options.is_text, out)?;
        validate::message(&self.table, message, &out[start..])
    }

    fn decode_within(&self, payload: &[u8], meter: &mut Meter<'_>) -> Result<Value, Violation> {
        let (message, body) = self.checked(payload)?;
        decode::record(self.reflect(message)?, body, meter)
    }

    fn columns(&self, payload: &[u8]) -> Option<Vec<Column>> {
        decode::columns(&self.reflect(self.message_of(payload)?).ok()?)
    }

    fn serialized(&self) -> Option<String> {
        Some(BASE64_STANDARD.encode(&self.descriptor))
    }
}

/// A violation at the current value. Each caller adds its step to the path with [`within`].
#[cold]
fn violation(reason: impl Into<String>) -> Violation {
    Violation { path: "$".to_owned(), reason: shorten(reason.into()) }
}

/// Puts `step`, such as `.legs` or `[2]`, at the start of the path.
#[cold]
fn within(step: &str, mut violation: Violation) -> Violation {
    violation.path.insert_str(1, step);
    Violation { path: shorten(violation.path), ..violation }
}

fn shorten(mut text: String) -> String {
    if text.len() > ERROR_BYTES_MAX {
        text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX - 3));
        text.push_str("...");
    }
    text
}

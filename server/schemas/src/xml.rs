//! XML Schema 1.0. A payload is one XML document.
//!
//! The `xsd-schema` crate compiles schemas and validates documents. It sees a schema only after [`sources`] has
//! resolved its locations in memory and [`cost`] has bounded what it expands to.
//!
//! A parsed schema holds only text: compiled forms are cached per thread ([`engine`]), and a comparison reads the
//! text again ([`compatibility`]).

mod builtin;
mod compatibility;
mod components;
mod cost;
mod document;
mod encoding;
mod engine;
mod pattern;
mod sources;
#[cfg(test)]
mod tests;
mod validate;
mod weight;

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use serde_json::Value;

use self::sources::Sources;
use crate::format::{
    Column, EncodeOptions, Format, Import, Incompatibility, InvalidSchema, Policy, Violation,
};
use crate::memory::Meter;

/// The length of a path or a reason in an error.
const MESSAGE_BYTES_MAX: usize = 400;

/// A valid XML Schema, or a fragment that is complete only beside other references.
#[derive(Debug)]
pub(crate) struct Xml {
    text: Box<str>,
    sources: Arc<Sources>,
}

impl Xml {
    /// A document as UTF-8, without validation.
    pub(crate) fn document(payload: &[u8]) -> Result<Cow<'_, str>, Violation> {
        encoding::decode(payload).map_err(at_root)
    }

    /// An estimate of the memory for validating a document.
    pub(crate) fn weight(&self, document: &[u8]) -> usize {
        weight::of(&self.sources, document)
    }
}

impl Format for Xml {
    fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, InvalidSchema> {
        let check = |imports: &[Import<'_>]| -> Result<Self, String> {
            let sources = Sources::new(text, imports)?;
            if sources.incomplete.is_none() {
                engine::check(&sources)?;
            }
            Ok(Self { text: text.into(), sources: Arc::new(sources) })
        };
        let checked = check(imports).or_else(|reason| {
            // Documents of one name that clash are revisions of one file, and the last replaces the others.
            let last: HashMap<_, _> = imports.iter().map(|each| (each.name, each.text)).collect();
            if last.len() == imports.len() {
                return Err(reason);
            }
            let replaced = imports.iter().map(|each| Import { text: last[each.name], ..*each });
            check(&replaced.collect::<Vec<_>>()).or(Err(reason))
        });
        checked.map_err(|reason| InvalidSchema(shorten(&reason)))
    }

    fn text(&self) -> &str {
        &self.text
    }

    fn identity(&self) -> Vec<u8> {
        let text = self.sources.main_text();
        document::parse(text).map_or_else(|_| text.into(), |tree| document::canonical(&tree))
    }

    fn incompatibilities(&self, writer: &Self, _policy: Policy) -> Vec<Incompatibility> {
        compatibility::check(&self.sources, &writer.sources)
    }

    fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        validate::document(&self.sources, &Self::document(payload)?)
    }

    fn record_name(&self, payload: &[u8]) -> Option<Cow<'_, str>> {
        document::root_name(&encoding::decode(payload).ok()?).map(Cow::Owned)
    }

    fn encode(
        &self,
        value: &Value,
        _options: EncodeOptions<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Violation> {
        let text = value
            .as_str()
            .ok_or_else(|| at_root("expected a string that holds an XML document"))?;
        let payload = encoding::encode(text).map_err(at_root)?;
        self.validate(&payload)?;
        out.extend_from_slice(&payload);
        Ok(())
    }

    fn decode_within(&self, payload: &[u8], meter: &mut Meter<'_>) -> Result<Value, Violation> {
        let text = Self::document(payload)?;
        meter.spend(self.weight(text.as_bytes())).map_err(at_root)?;
        validate::document(&self.sources, &text)?;
        Ok(Value::String(text.into_owned()))
    }

    fn columns(&self, _payload: &[u8]) -> Option<Vec<Column>> {
        None
    }
}

/// A violation of the document as a whole.
fn at_root(reason: impl AsRef<str>) -> Violation {
    Violation { path: "/".to_owned(), reason: shorten(reason.as_ref()) }
}

/// Cuts the middle out of a long message, where a quoted value would be.
fn shorten(message: &str) -> String {
    if message.len() <= MESSAGE_BYTES_MAX {
        return message.to_owned();
    }
    let head = message.floor_char_boundary(MESSAGE_BYTES_MAX / 2);
    let tail = message.ceil_char_boundary(message.len() - MESSAGE_BYTES_MAX / 2 + 3);
    format!("{}...{}", &message[..head], &message[tail..])
}

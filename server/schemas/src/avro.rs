//! Apache Avro: a schema and its imports are compiled to one graph, which every operation walks.
//!
//! In JSON, a union is the plain value of its branch, `bytes` and `fixed` are Base64, and dates,
//! times, timestamps, decimals and UUIDs are readable strings.
//!
//! Not here: the schema id in front of a payload (`frame.rs`).

mod compatibility;
mod decimal;
mod decode;
mod encode;
mod fault;
mod graph;
mod inline;
mod parse;
mod printed;
mod spelling;
mod syntax;
mod temporal;
#[cfg(test)]
mod tests;
mod typed;
mod validate;
mod wire;

use std::borrow::Cow;

use serde_json::Value;

use self::encode::Notation;
use self::graph::{Graph, Id, Kind};
pub use self::inline::InlineAvro;
pub use self::spelling::without_comments;
use crate::format::{
    Column, EncodeOptions, Format, Import, Incompatibility, InvalidSchema, Policy, Violation,
};
use crate::memory::Meter;

/// A valid Avro schema.
#[derive(Debug)]
pub(crate) struct Avro {
    text: Box<str>,
    graph: Graph,
}

impl Avro {
    /// Whether the schema is `bytes`, for which Confluent's serializers write no length.
    pub(crate) fn is_bytes(&self) -> bool {
        matches!(self.graph[self.graph.root].kind, Kind::Bytes)
    }

    /// Encodes a value in the JSON encoding of Avro's specification.
    pub(crate) fn encode_standard(
        &self,
        value: &Value,
        out: &mut Vec<u8>,
    ) -> Result<(), Violation> {
        self.encode_as(value, Notation::Standard, out)
    }

    fn encode_as(&self, value: &Value, how: Notation, out: &mut Vec<u8>) -> Result<(), Violation> {
        let start = out.len();
        encode::payload(&self.graph, value, how, out)?;
        // The limit on values that occupy no bytes depends on the size of the whole payload.
        self.validate(&out[start..])
    }

    /// The type of a payload: the root, or the branch that it takes if the root is a union.
    fn type_of(&self, payload: &[u8]) -> Option<Id> {
        match &self.graph[self.graph.root].kind {
            Kind::Union(union) => wire::Cursor::new(payload).branch(union).ok(),
            _ => Some(self.graph.root),
        }
    }
}

impl Format for Avro {
    fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, InvalidSchema> {
        let text = without_comments(text);
        let graph = parse::compile(&text, imports)?;
        Ok(Self { text: spelling::compact(&text).into(), graph })
    }

    fn check_new(&self) -> Result<(), InvalidSchema> {
        let own = &self.graph.nodes[self.graph.first_own..];
        syntax::check_names(own)?;
        encode::check_defaults(&self.graph, own)
    }

    fn text(&self) -> &str {
        &self.text
    }

    fn identity(&self) -> Vec<u8> {
        spelling::identity(&self.text)
    }

    fn incompatibilities(&self, writer: &Self, _: Policy) -> Vec<Incompatibility> {
        compatibility::check(&self.graph, &writer.graph)
    }

    fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        Ok(validate::payload(&self.graph, payload)?)
    }

    fn record_name(&self, payload: &[u8]) -> Option<Cow<'_, str>> {
        Some(Cow::Borrowed(self.graph[self.type_of(payload)?].kind.label()))
    }

    fn encode(
        &self,
        value: &Value,
        options: EncodeOptions<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Violation> {
        self.encode_as(value, if options.is_text { Notation::Text } else { Notation::Plain }, out)
    }

    fn decode_within(&self, payload: &[u8], meter: &mut Meter<'_>) -> Result<Value, Violation> {
        Ok(decode::payload(&self.graph, payload, meter)?)
    }

    fn columns(&self, payload: &[u8]) -> Option<Vec<Column>> {
        decode::columns(&self.graph, self.type_of(payload)?)
    }
}

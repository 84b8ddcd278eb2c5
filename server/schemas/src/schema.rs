//! A parsed schema of any type.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::format::{
    Column, EncodeOptions, Format, Import, Incompatibility, InvalidSchema, Policy, Violation,
};
use crate::limits::{IMPORT_BYTES_MAX, IMPORTS_MAX, INCOMPATIBILITIES_MAX, SCHEMA_BYTES_MAX};
use crate::memory::{Budget, Meter};
use crate::typed::{Additional, Node, Scalar, Shape, TooLarge, Tree, Visitor};
use crate::{avro, json, protobuf, xml};

/// A schema language.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SchemaType {
    /// Apache Avro.
    #[default]
    Avro,
    /// JSON Schema.
    Json,
    /// Protocol Buffers.
    Protobuf,
    /// XML Schema 1.0.
    Xml,
}

impl SchemaType {
    /// Every type.
    pub const ALL: [Self; 4] = [Self::Avro, Self::Json, Self::Protobuf, Self::Xml];

    /// Its name in the registry's API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
            Self::Xml => "XML",
        }
    }

    /// The type of that name, in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|each| each.name().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for SchemaType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A valid schema with its references resolved.
///
/// A *payload* is what follows the schema id in a record. In Protobuf it begins with the message indexes. For the Avro
/// schema `bytes` it is the value itself, without a length.
#[derive(Debug)]
pub struct Schema(Parsed);

#[derive(Debug)]
enum Parsed {
    Avro(Box<avro::Avro>),
    Json(Box<json::Json>),
    Protobuf(Box<protobuf::Protobuf>),
    Xml(Box<xml::Xml>),
}

macro_rules! dispatch {
    ($schema:expr, $parsed:ident => $call:expr) => {
        match &$schema.0 {
            Parsed::Avro($parsed) => $call,
            Parsed::Json($parsed) => $call,
            Parsed::Protobuf($parsed) => $call,
            Parsed::Xml($parsed) => $call,
        }
    };
}

impl Schema {
    /// Parses `text`. `imports` holds every schema that it refers to, directly or not, each before those that refer to it.
    ///
    /// # Errors
    /// If the schema is invalid, has an unresolved reference or exceeds a [limit](crate::limits).
    pub fn parse(
        kind: SchemaType,
        text: &str,
        imports: &[Import<'_>],
    ) -> Result<Self, InvalidSchema> {
        check_sizes(text, imports)?;
        let text = jangbu_wire::text::without_mark(text);
        Ok(Self(match kind {
            SchemaType::Avro => Parsed::Avro(Box::new(Format::parse(text, imports)?)),
            SchemaType::Json => Parsed::Json(Box::new(Format::parse(text, imports)?)),
            SchemaType::Protobuf => Parsed::Protobuf(Box::new(Format::parse(text, imports)?)),
            SchemaType::Xml => Parsed::Xml(Box::new(Format::parse(text, imports)?)),
        }))
    }

    /// Applies the rules that old registries did not enforce, so that only a new schema must follow them.
    ///
    /// # Errors
    /// For an invalid Avro name or default outside the imports.
    pub fn check_new(&self) -> Result<(), InvalidSchema> {
        dispatch!(self, parsed => parsed.check_new())
    }

    /// Its language.
    pub fn kind(&self) -> SchemaType {
        match self.0 {
            Parsed::Avro(_) => SchemaType::Avro,
            Parsed::Json(_) => SchemaType::Json,
            Parsed::Protobuf(_) => SchemaType::Protobuf,
            Parsed::Xml(_) => SchemaType::Xml,
        }
    }

    /// The text to store and return. It parses to a schema with the same [`Self::identity`].
    pub fn text(&self) -> &str {
        dispatch!(self, parsed => parsed.text())
    }

    /// Bytes that are equal for two spellings of one schema. They do not cover the imports.
    pub fn identity(&self) -> Vec<u8> {
        dispatch!(self, parsed => parsed.identity())
    }

    /// For Protobuf, the `FileDescriptorProto` in Base64.
    pub fn serialized(&self) -> Option<String> {
        dispatch!(self, parsed => parsed.serialized())
    }

    /// Why this schema cannot read all data that was written with `writer`; empty if it can.
    pub fn incompatibilities(&self, writer: &Self, policy: Policy) -> Vec<Incompatibility> {
        let mut found = match (&self.0, &writer.0) {
            (Parsed::Avro(own), Parsed::Avro(other)) => own.incompatibilities(other, policy),
            (Parsed::Json(own), Parsed::Json(other)) => own.incompatibilities(other, policy),
            (Parsed::Protobuf(own), Parsed::Protobuf(other)) => {
                own.incompatibilities(other, policy)
            }
            (Parsed::Xml(own), Parsed::Xml(other)) => own.incompatibilities(other, policy),
            _ => vec![Incompatibility {
                rule: "SCHEMA_TYPE_CHANGED",
                path: "$".to_owned(),
                reason: format!(
                    "the reader is {} and the writer is {}",
                    self.kind(),
                    writer.kind()
                ),
            }],
        };
        found.truncate(INCOMPATIBILITIES_MAX);
        found
    }

    /// Checks a payload.
    ///
    /// # Errors
    /// The first violation.
    pub fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        if self.is_raw() {
            return Ok(());
        }
        dispatch!(self, parsed => parsed.validate(payload))
    }

    /// The name that the record name strategies use: Avro's full name, a JSON Schema's title, the full name of the
    /// payload's Protobuf message, or the local name of its XML root element.
    pub fn record_name(&self, payload: &[u8]) -> Option<Cow<'_, str>> {
        dispatch!(self, parsed => parsed.record_name(payload))
    }

    /// Appends the payload for a JSON value to `out`. An XML document is given as a string.
    ///
    /// # Errors
    /// If the value does not match, or has a field that would be lost. `out` may then have grown.
    pub fn encode(
        &self,
        value: &Value,
        options: EncodeOptions<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Violation> {
        let start = out.len();
        dispatch!(self, parsed => parsed.encode(value, options, out))?;
        self.drop_raw_length(out, start);
        Ok(())
    }

    /// Like [`Self::encode`], but an Avro value is in the JSON encoding of Avro's specification: a union is
    /// `{"type name": value}`, bytes are code points up to U+00FF, and logical types are their underlying values.
    ///
    /// # Errors
    /// As [`Self::encode`].
    pub fn encode_avro_json(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), Violation> {
        let Parsed::Avro(avro) = &self.0 else {
            return self.encode(value, EncodeOptions::default(), out);
        };
        let start = out.len();
        avro.encode_standard(value, out)?;
        self.drop_raw_length(out, start);
        Ok(())
    }

    fn drop_raw_length(&self, out: &mut Vec<u8>, start: usize) {
        if self.is_raw() {
            let length_end = out[start..].iter().position(|byte| *byte < 0x80).unwrap_or(0);
            out.drain(start..=start + length_end);
        }
    }

    /// A payload as plain JSON, which [`Self::encode`] accepts.
    ///
    /// # Errors
    /// If the payload is malformed.
    pub fn decode(&self, payload: &[u8]) -> Result<Value, Violation> {
        self.decode_within(payload, &mut Meter::default())
    }

    /// Like [`Self::decode`], and charges `meter` for the result.
    ///
    /// # Errors
    /// If the payload is malformed or exceeds the meter's budget.
    pub fn decode_within(&self, payload: &[u8], meter: &mut Meter<'_>) -> Result<Value, Violation> {
        let mut payload = Cow::Borrowed(payload);
        if self.is_raw() {
            let mut length = Vec::new();
            prost::encoding::encode_varint(2 * payload.len() as u64, &mut length);
            payload = Cow::Owned([&length, &*payload].concat());
        }
        dispatch!(self, parsed => parsed.decode_within(&payload, meter))
    }

    /// An estimate of the bytes of memory for parsing and checking a record that is given as JSON or XML text.
    pub fn weight(&self, text: &[u8]) -> usize {
        match &self.0 {
            Parsed::Xml(xml) => xml.weight(text),
            _ => json::outline::weight(text),
        }
    }

    /// The top-level fields of the record type that `payload` has; `None` if it is not a record with declared fields.
    pub fn columns(&self, payload: &[u8]) -> Option<Vec<Column>> {
        dispatch!(self, parsed => parsed.columns(payload))
    }

    /// Splits a payload into its Protobuf message indexes, which other types lack, and its *body*.
    ///
    /// # Errors
    /// If the indexes name no message.
    pub fn split<'a>(&self, payload: &'a [u8]) -> Result<(Vec<i32>, &'a [u8]), Violation> {
        match &self.0 {
            Parsed::Protobuf(protobuf) => protobuf.split(payload),
            _ => Ok((Vec::new(), payload)),
        }
    }

    /// The types of the values with the `message` indexes that [`Self::split`] returns.
    ///
    /// # Errors
    /// If there is no such message, or it has too many fields.
    pub fn tree(&self, message: &[i32]) -> Result<Tree, String> {
        match &self.0 {
            Parsed::Avro(avro) => avro.tree(),
            Parsed::Json(json) => json.tree(),
            Parsed::Protobuf(protobuf) => protobuf.tree(message),
            Parsed::Xml(_) => {
                let root = Node::new(Shape::Scalar(Scalar::String), 0);
                Ok(Tree { root, has_additional: false, has_text: false })
            }
        }
    }

    /// Reports the values of a body to `visitor` as `row` of `tree`, which must come from this schema.
    ///
    /// Returns the *additional* values, which the tree's types do not hold exactly, as a JSON object.
    /// Its keys are JSON Pointers into the result of [`Self::decode`]. They, and the values that
    /// become JSON text, may each take `bytes_max` of memory.
    ///
    /// # Errors
    /// If the body is malformed or too large. The visitor may have got a part of it.
    pub fn read(
        &self,
        tree: &Tree,
        body: &[u8],
        row: usize,
        bytes_max: usize,
        visitor: &mut impl Visitor,
    ) -> Result<Option<String>, Violation> {
        let (mut additional, budget) = (Additional::new(bytes_max), Budget::new(bytes_max));
        let (to, mut meter) = ((tree, row), budget.meter());
        let read = match &self.0 {
            Parsed::Avro(avro) => avro.read(to, body, &mut additional, &mut meter, visitor),
            Parsed::Json(_) => json::Json::read(to, body, &mut additional, visitor),
            Parsed::Protobuf(proto) => proto.read(to, body, &mut additional, &mut meter, visitor),
            Parsed::Xml(_) => {
                let document = xml::Xml::document(body)?;
                visitor.bytes(tree.root.slot, row, document.as_bytes()).map_err(Violation::from)
            }
        };
        match read {
            Ok(()) => Ok(additional.finish()),
            Err(_) if meter.is_exceeded() => Err(TooLarge.into()),
            Err(violation) => Err(violation),
        }
    }

    fn is_raw(&self) -> bool {
        matches!(&self.0, Parsed::Avro(avro) if avro.is_bytes())
    }
}

fn check_sizes(text: &str, imports: &[Import<'_>]) -> Result<(), InvalidSchema> {
    let import_bytes: usize = imports.iter().map(|import| import.text.len()).sum();
    Err(InvalidSchema(if text.len() > SCHEMA_BYTES_MAX {
        format!("the schema has {} bytes; the limit is {SCHEMA_BYTES_MAX}", text.len())
    } else if imports.len() > IMPORTS_MAX {
        format!("the schema refers to more than {IMPORTS_MAX} schemas")
    } else if import_bytes > IMPORT_BYTES_MAX {
        format!("the referenced schemas have more than {IMPORT_BYTES_MAX} bytes")
    } else {
        return Ok(());
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_of_the_avro_schema_bytes_has_no_length() {
        let schema = Schema::parse(SchemaType::Avro, r#"{"type": "bytes"}"#, &[]).unwrap();
        for payload in [&[][..], b"abc", &[0xff; 300]] {
            assert_eq!(schema.validate(payload), Ok(()));
            let mut out = vec![9];
            let decoded = schema.decode(payload).unwrap();
            schema.encode(&decoded, EncodeOptions::default(), &mut out).unwrap();
            assert_eq!(out, [&[9], payload].concat());
        }
        assert_eq!(schema.decode(b"abc").unwrap(), "YWJj");
    }

    #[test]
    fn avro_json_names_the_branch_of_a_union_and_spells_bytes_as_code_points() {
        let encode = |schema: &str, json: &str| {
            let schema = Schema::parse(SchemaType::Avro, schema, &[]).unwrap();
            let mut out = Vec::new();
            schema.encode_avro_json(&serde_json::from_str(json).unwrap(), &mut out).map(|()| out)
        };
        let union = r#"["null", {"type": "map", "values": "long"}, "long", "bytes"]"#;
        assert_eq!(encode(union, "null").unwrap(), [0]);
        assert_eq!(encode(union, r#"{"long": 3}"#).unwrap(), [4, 6]);
        assert_eq!(encode(union, r#"{"map": {"a": 3}}"#).unwrap(), [2, 2, 2, b'a', 6, 0]);
        assert_eq!(encode(union, r#"{"bytes": "a\u00ff"}"#).unwrap(), [6, 4, b'a', 0xff]);
        assert_eq!(encode(union, "3").unwrap(), [4, 6]);
        assert_eq!(encode(r#""bytes""#, r#""YWJj""#).unwrap(), b"YWJj");
        assert!(encode(r#""bytes""#, r#""\u0100""#).is_err());
    }
}

//! Parses path segments, query parameters and JSON bodies. Unknown parameters and fields are ignored.
//!
//! Not here: the body of `PUT /config` (`settings.rs`).

use std::borrow::Cow;

use jangbu_schemas::SchemaType;
use jangbu_schemas::limits::{NAME_BYTES_MAX, SCHEMA_BYTES_MAX};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;
use uuid::Uuid;

use jangbu_coordinator::schemas::{
    CONTRACT_BYTES_MAX, Candidate, Code, Error, Expected, Form, Listing, Mode, Reference, Selector,
    Visibility,
};

pub(super) fn decode(text: &str) -> Result<Cow<'_, str>, Error> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map_err(|_| Code::BadRequest.error("the URL is not valid UTF-8"))
}

/// A subject, without the prefix of the default context.
pub(super) fn subject(name: &str) -> Result<String, Error> {
    let parsed = jangbu_schemas::subject::parse(name);
    parsed.map(str::to_owned).map_err(|reason| Code::InvalidSubject.error(reason))
}

pub(super) fn selector(text: &str) -> Result<Selector, Error> {
    match text.trim().parse() {
        Ok(-1) => Ok(Selector::Latest),
        Ok(number @ 1..) => Ok(Selector::Number(number)),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(Selector::Latest),
        _ => Err(Code::InvalidVersion.error(format!(
            "The specified version '{text:.64}' is not a valid version id. Allowed values are \
             between [1, 2^31-1] and the string \"latest\""
        ))),
    }
}

fn no_schema(name: &str) -> Error {
    Code::SchemaNotFound.error(format!("Schema {name:.64} not found"))
}

pub(super) fn id(text: &str) -> Result<i32, Error> {
    text.parse().map_err(|_| no_schema(text))
}

pub(super) fn guid(text: &str) -> Result<Uuid, Error> {
    text.parse().map_err(|_| no_schema(text))
}

/// A query string.
#[derive(Debug, Clone, Copy)]
pub(super) struct Parameters<'a>(pub(super) &'a str);

impl<'a> Parameters<'a> {
    fn get(self, name: &str) -> Option<&'a str> {
        let mut pairs = self.0.split('&').filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, value)| *key == name && !value.is_empty()).map(|(_, value)| value)
    }

    pub(super) fn is_set(self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// jangbu's own condition of a deletion.
    pub(super) fn expected(self) -> Result<Expected, Error> {
        let number = |name: &str| {
            let invalid = |_| Code::BadRequest.error(format!("{name} must be a number"));
            self.get(name).map(|value| value.parse::<i32>().map_err(invalid)).transpose()
        };
        Ok(Expected { version: number("expectedVersion")?, id: number("expectedId")? })
    }

    pub(super) fn form(self) -> Form {
        let is_format = |name| self.get("format").is_some_and(|f| f.eq_ignore_ascii_case(name));
        Form {
            is_serialized: is_format("serialized"),
            is_bare: false,
            is_resolved: is_format("resolved"),
            has_max_id: self.is_set("fetchMaxId"),
        }
    }

    /// Each `key` with the `value` of the same position.
    pub(super) fn properties(self) -> Result<Vec<(String, String)>, Error> {
        let all = |prefix: &str| {
            let values = self.0.split('&').filter_map(|pair| pair.strip_prefix(prefix));
            values
                .map(|value| Ok(decode(&value.replace('+', " "))?.into_owned()))
                .collect::<Result<Vec<_>, Error>>()
        };
        let (keys, values) = (all("key=")?, all("value=")?);
        if keys.len() != values.len() {
            return Err(Code::BadRequest.error("each key parameter needs one value parameter"));
        }
        Ok(keys.into_iter().zip(values).collect())
    }

    pub(super) fn deleted(self) -> Visibility {
        if self.is_set("deleted") { Visibility::All } else { Visibility::Live }
    }

    pub(super) fn listing(self) -> Result<Listing, Error> {
        // A negative number means no limit.
        let number = |name| {
            let parsed = self.get(name).map(str::parse::<i64>).transpose();
            let parsed =
                parsed.map_err(|_| Code::BadRequest.error(format!("{name} must be an integer")));
            Ok::<_, Error>(parsed?.and_then(|number| usize::try_from(number).ok()))
        };
        let prefix = self.get("subjectPrefix").unwrap_or_default().replace('+', " ");
        let prefix = decode(&prefix)?;
        let in_context = [":*:", ":.:"].iter().find_map(|context| prefix.strip_prefix(context));
        Ok(Listing {
            among: None,
            with_configured: self.is_set("configured"),
            prefix: in_context.unwrap_or(&prefix).to_owned(),
            visibility: if self.is_set("deletedOnly") || self.is_set("deleted_only") {
                Visibility::Deleted
            } else {
                self.deleted()
            },
            offset: number("offset")?.unwrap_or(0),
            limit: number("limit")?,
        })
    }
}

/// Parses a JSON object. A field of the wrong type gives `code`.
pub(super) fn object<T: DeserializeOwned>(body: &[u8], code: Code) -> Result<T, Error> {
    let body = jangbu_wire::text::bytes_without_mark(body).trim_ascii();
    if body.is_empty() || body.starts_with(b"[") {
        return Err(code.error("The request body must be a JSON object"));
    }
    serde_json::from_slice(body).map_err(|error| {
        let code = if error.is_data() { code } else { Code::BadRequest };
        code.error(format!("Invalid request body: {:.200}", error.to_string()))
    })
}

fn invalid(reason: &str) -> Error {
    Code::InvalidSchema.error(format!("Invalid schema: {reason}"))
}

pub(super) fn candidate(body: &[u8]) -> Result<Candidate, Error> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Body {
        schema: Option<String>,
        schema_type: Option<String>,
        references: Option<Vec<Reference>>,
        metadata: Option<Box<RawValue>>,
        rule_set: Option<Box<RawValue>>,
        id: Option<i32>,
        version: Option<i32>,
        guid: Option<String>,
    }
    let body: Body = object(body, Code::InvalidSchema)?;
    let text = body.schema.filter(|text| !text.trim().is_empty());
    let text = text.or((body.metadata.is_some() || body.rule_set.is_some()).then(String::new));
    let text = text.ok_or_else(|| invalid("the field \"schema\" is missing or empty"))?;
    if text.len() > SCHEMA_BYTES_MAX {
        let bytes = text.len();
        return Err(invalid(&format!("it has {bytes} bytes; the limit is {SCHEMA_BYTES_MAX}")));
    }
    let kind = match body.schema_type.as_deref() {
        None | Some("") => SchemaType::Avro,
        Some(name) => SchemaType::from_name(name).ok_or_else(|| {
            invalid(&format!("unknown type '{name:.64}'; use AVRO, JSON, PROTOBUF or XML"))
        })?,
    };
    let references = body.references.unwrap_or_default().into_iter().map(reference);
    Ok(Candidate {
        kind,
        text,
        references: references.collect::<Result<_, _>>()?,
        metadata: opaque("metadata", body.metadata.as_deref())?,
        rule_set: opaque("ruleSet", body.rule_set.as_deref())?,
        id: body.id.filter(|id| *id >= 0),
        version: body.version.filter(|version| *version > 0),
        guid: body.guid.and_then(|guid| guid.parse().ok()),
        is_copy: false,
    })
}

fn reference(reference: Reference) -> Result<Reference, Error> {
    if reference.name.len() > NAME_BYTES_MAX {
        return Err(invalid(&format!("a reference's name exceeds {NAME_BYTES_MAX} bytes")));
    }
    let subject = subject(&reference.subject).map_err(|error| invalid(&error.message))?;
    Ok(Reference { subject, ..reference })
}

/// Metadata or rules in compact JSON.
fn opaque(name: &str, raw: Option<&RawValue>) -> Result<Option<String>, Error> {
    let Some(raw) = raw else { return Ok(None) };
    if raw.get().len() > CONTRACT_BYTES_MAX {
        return Err(invalid(&format!("its {name} exceeds {CONTRACT_BYTES_MAX} bytes")));
    }
    let value: Value =
        serde_json::from_str(raw.get()).map_err(|error| invalid(&format!("{name}: {error}")))?;
    if !value.is_object() {
        return Err(invalid(&format!("its {name} must be a JSON object")));
    }
    Ok(Some(value.to_string()))
}

/// A variant by its name, in any case.
pub(super) fn named<T: DeserializeOwned>(name: &str) -> Option<T> {
    serde_json::from_value(Value::String(name.trim().to_ascii_uppercase())).ok()
}

pub(super) fn mode(body: &[u8]) -> Result<Mode, Error> {
    #[derive(Deserialize)]
    struct Body {
        mode: Option<String>,
    }
    let body: Body = object(body, Code::InvalidMode)?;
    body.mode.and_then(|name| named(&name)).ok_or_else(|| {
        Code::InvalidMode.error(
            "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT",
        )
    })
}

//! The variables of a filter, and their values for one record.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::HashMap;

use cel::common::types::{CelBytes, CelInt, CelMap, CelMapKey, CelNull, CelString, CelTimestamp};
use cel::common::value::{CowVal, Val};
use cel::context::VariableResolver;
use chrono::DateTime;
use jangbu_schemas::memory::Meter;
use serde::de::DeserializeSeed;
use serde_json::Value;

use super::super::payload::{Content, Decoded, Decoder, RawRecord, Side, is_readable};
use super::json::{Fields, Projection, VALUES_MAX, unescape};

#[derive(Debug, Clone, Copy)]
enum Variable {
    Key,
    Value,
    KeyText,
    ValueText,
    Headers,
    Timestamp,
    TimestampMs,
    Partition,
    Offset,
    KeyString,
    ValueString,
}

const COUNT: usize = 11;
const ALL: [Variable; COUNT] = [
    Variable::Key,
    Variable::Value,
    Variable::KeyText,
    Variable::ValueText,
    Variable::Headers,
    Variable::Timestamp,
    Variable::TimestampMs,
    Variable::Partition,
    Variable::Offset,
    Variable::KeyString,
    Variable::ValueString,
];
pub(super) const TIMESTAMP_MS: &str = "timestamp_ms";
/// What `key` and `value` stand for where a string is expected.
pub(super) const KEY_STRING: &str = "@key";
pub(super) const VALUE_STRING: &str = "@value";
/// In the order of [`Variable`].
const NAMES: [&str; COUNT] = [
    "key",
    "value",
    "key_text",
    "value_text",
    "headers",
    "timestamp",
    TIMESTAMP_MS,
    "partition",
    "offset",
    KEY_STRING,
    VALUE_STRING,
];
/// Those that an expression can spell.
pub(super) const PUBLIC_NAMES: &[&str] = NAMES.split_at(Variable::KeyString as usize).0;

/// What an expression reads of each [`Variable`].
#[derive(Debug, Default)]
pub(super) struct Uses([Option<Fields>; COUNT]);

impl Uses {
    /// Adds a field of the variable `name`, as [`Fields::add`] does. False if there is no such variable.
    pub(super) fn add<'a>(
        &mut self,
        name: &str,
        path: impl Iterator<Item = &'a String>,
        is_read: bool,
    ) -> bool {
        let Some(index) = NAMES.iter().position(|known| *known == name) else { return false };
        self.0[index].get_or_insert_default().add(path, is_read);
        true
    }

    pub(super) fn has_payloads(&self) -> bool {
        self.has(Side::Key) || self.has(Side::Value)
    }

    fn has(&self, side: Side) -> bool {
        let variables = match side {
            Side::Key => [Variable::Key, Variable::KeyText, Variable::KeyString],
            Side::Value => [Variable::Value, Variable::ValueText, Variable::ValueString],
        };
        variables.into_iter().any(|variable| self.0[variable as usize].is_some())
    }
}

/// A record with the payloads decoded that the expression uses. Its variables borrow from this.
pub(super) struct Sources<'a> {
    uses: &'a Uses,
    record: &'a RawRecord<'a>,
    key: Option<Decoded<'a>>,
    value: Option<Decoded<'a>>,
    _meter: Meter<'a>,
}

/// The values of the used variables, in the order of [`Variable`].
pub(super) struct Variables<'a>([Option<Box<dyn Val + 'a>>; COUNT]);

impl VariableResolver for Variables<'_> {
    fn resolve<'b>(&'b self, name: &str) -> Option<CowVal<'b, 'b>> {
        let value = self.0[NAMES.iter().position(|known| *known == name)?].as_ref()?;
        Some(CowVal::Borrowed(value.as_ref()))
    }
}

impl Variables<'_> {
    /// Whether the record has the field, even as null. `path` begins with the name of its variable.
    pub(super) fn has(&self, path: &[String]) -> bool {
        let Some((name, fields)) = path.split_first() else { return false };
        let index = NAMES.iter().position(|known| known == name);
        let mut value = index.and_then(|index| self.0[index].as_deref());
        for field in fields {
            let is_it =
                |key: &CelMapKey<'_>| matches!(key, CelMapKey::String(it) if it.inner() == field);
            let map = value.and_then(|value| value.downcast_ref::<CelMap<'_>>());
            value = map.and_then(|map| map.iter().find(|it| is_it(it.0))).map(|it| &**it.1);
        }
        value.is_some()
    }
}

impl<'a> Sources<'a> {
    pub(super) fn new(uses: &'a Uses, record: &'a RawRecord<'a>, decoder: &'a Decoder) -> Self {
        let mut meter = decoder.meter();
        let mut decode =
            |side| if uses.has(side) { decoder.decode(record, side, &mut meter) } else { None };
        Self { uses, record, key: decode(Side::Key), value: decode(Side::Value), _meter: meter }
    }

    /// Whether a schema has decoded the key or value from a binary form.
    pub(super) fn is_typed(&self) -> bool {
        self.key.iter().chain(&self.value).any(|each| matches!(each.content, Content::Value(_)))
    }

    /// # Errors
    /// If a payload that the expression needs is too large or could not be decoded.
    pub(super) fn bind(&self) -> Result<Variables<'_>, String> {
        let mut variables = Variables(Default::default());
        for ((variable, fields), slot) in ALL.into_iter().zip(&self.uses.0).zip(&mut variables.0) {
            if let Some(fields) = fields {
                let named = |reason: String| format!("{}: {reason}", NAMES[variable as usize]);
                *slot = Some(self.value_of(variable, fields).map_err(named)?);
            }
        }
        Ok(variables)
    }

    fn value_of(&self, variable: Variable, fields: &Fields) -> Result<Box<dyn Val + '_>, String> {
        let record = self.record;
        Ok(match variable {
            Variable::Key => structured(self.key.as_ref(), fields)?,
            Variable::Value => structured(self.value.as_ref(), fields)?,
            Variable::KeyText => Box::new(CelString::from(text(self.key.as_ref())?)),
            Variable::ValueText => Box::new(CelString::from(text(self.value.as_ref())?)),
            Variable::KeyString => string(self.key.as_ref())?,
            Variable::ValueString => string(self.value.as_ref())?,
            Variable::Headers => Box::new(headers(record, fields)),
            Variable::Timestamp => match DateTime::from_timestamp_millis(record.timestamp) {
                Some(time) => Box::new(CelTimestamp::from(time.fixed_offset())),
                None => Box::new(CelNull),
            },
            Variable::TimestampMs => Box::new(CelInt::from(record.timestamp)),
            Variable::Partition => Box::new(CelInt::from(i64::from(record.partition))),
            Variable::Offset => Box::new(CelInt::from(record.offset)),
        })
    }
}

/// Binary data may only seem to name a schema, so its bytes stand in unless fields are wanted or the registry failed.
fn require_decoded(decoded: &Decoded<'_>, wants_fields: bool) -> Result<(), String> {
    let failure = decoded.failure.as_ref().filter(|each| each.is_inconclusive || wants_fields);
    failure.map_or(Ok(()), |failure| Err(failure.reason.to_string()))
}

fn structured<'a>(
    decoded: Option<&'a Decoded<'a>>,
    fields: &Fields,
) -> Result<Box<dyn Val + 'a>, String> {
    let Some(decoded) = decoded else { return Ok(Box::new(CelNull)) };
    require_decoded(decoded, !fields.is_whole)?;
    let count = Cell::new(0);
    let projection = Projection { fields, count: &count };
    let converted = match &decoded.content {
        Content::Value(value) => projection.deserialize(value).ok(),
        Content::Text(text) => {
            let mut json = serde_json::Deserializer::from_str(text);
            projection.deserialize(&mut json).ok().filter(|_| json.end().is_ok())
        }
        Content::Bytes => None,
    };
    match (converted, &decoded.content) {
        (Some(value), _) => Ok(value),
        _ if count.get() > VALUES_MAX => {
            Err(format!("the filter reads more than {VALUES_MAX} values"))
        }
        (None, Content::Text(text)) if is_readable(text) => Ok(Box::new(CelString::from(*text))),
        (None, _) => Ok(Box::new(CelBytes::from(decoded.stored))),
    }
}

fn text<'a>(decoded: Option<&'a Decoded<'a>>) -> Result<Cow<'a, str>, String> {
    let Some(decoded) = decoded else { return Ok(Cow::Borrowed("")) };
    require_decoded(decoded, false)?;
    Ok(match &decoded.content {
        Content::Text(text) => unescape(text),
        Content::Value(Value::String(text)) => Cow::Borrowed(text.as_str()),
        Content::Value(value) => Cow::Owned(value.to_string()),
        Content::Bytes => String::from_utf8_lossy(decoded.stored),
    })
}

/// The content of a JSON string, and otherwise the text.
fn string<'a>(decoded: Option<&'a Decoded<'a>>) -> Result<Box<dyn Val + 'a>, String> {
    let Some(content) = decoded.map(|decoded| &decoded.content) else {
        return Ok(Box::new(CelNull));
    };
    let quoted = match content {
        Content::Text(text) if text.starts_with('"') => serde_json::from_str::<String>(text).ok(),
        _ => None,
    };
    Ok(Box::new(CelString::from(quoted.map_or_else(|| text(decoded), |it| Ok(it.into()))?)))
}

/// The last header of a name counts, and a null value is the empty string.
fn headers<'a>(record: &RawRecord<'a>, fields: &Fields) -> CelMap<'a> {
    let mut map: HashMap<CelMapKey<'a>, Box<dyn Val + 'a>> = HashMap::new();
    for &(name, value) in record.headers.iter().rev().take(VALUES_MAX) {
        let name = String::from_utf8_lossy(name);
        if fields.of(&name).is_some() {
            let value = CelString::from(String::from_utf8_lossy(value.unwrap_or_default()));
            map.entry(CelMapKey::String(name.into())).or_insert(Box::new(value));
        }
    }
    CelMap::from(map)
}

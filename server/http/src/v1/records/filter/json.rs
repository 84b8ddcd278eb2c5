//! Converts the fields of a JSON document that a filter reads to CEL values, in one pass that skips all others.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::HashMap;
use std::fmt;

use cel::common::types::{
    CelBool, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelString, CelUInt,
};
use cel::common::value::Val;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

/// The values that are converted for one key or value.
pub(super) const VALUES_MAX: usize = 200_000;
const ESCAPE_BYTES: usize = r"\u0000".len();

/// The parts of a value that an expression reads.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub(super) is_whole: bool,
    /// Few, so a list is faster than a map.
    named: Vec<(String, Fields)>,
}

impl Fields {
    /// Adds the field at `path`: with its content if `is_read`, and otherwise only its presence.
    pub(super) fn add<'a>(&mut self, mut path: impl Iterator<Item = &'a String>, is_read: bool) {
        let Some(name) = path.next() else {
            self.is_whole |= is_read;
            return;
        };
        let index = self.named.iter().position(|(known, _)| known == name).unwrap_or_else(|| {
            self.named.push((name.clone(), Self::default()));
            self.named.len() - 1
        });
        self.named[index].1.add(path, is_read);
    }

    /// What is read of the field `name`, if anything.
    pub(super) fn of(&self, name: &str) -> Option<&Self> {
        if self.is_whole {
            return Some(self);
        }
        self.named.iter().find(|(known, _)| known == name).map(|(_, fields)| fields)
    }
}

/// Converts one value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Projection<'a> {
    pub(super) fields: &'a Fields,
    /// The values converted so far. The conversion fails above [`VALUES_MAX`].
    pub(super) count: &'a Cell<usize>,
}

impl<'de> DeserializeSeed<'de> for Projection<'_> {
    type Value = Box<dyn Val + 'de>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        self.count.set(self.count.get() + 1);
        if self.count.get() > VALUES_MAX {
            return Err(D::Error::custom("too many values"));
        }
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Projection<'_> {
    type Value = Box<dyn Val + 'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(Box::new(CelNull))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
        Ok(Box::new(CelBool::from(value)))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Self::Value, E> {
        Ok(Box::new(CelInt::from(value)))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Self::Value, E> {
        match i64::try_from(value) {
            Ok(value) => Ok(Box::new(CelInt::from(value))),
            Err(_) => Ok(Box::new(CelUInt::from(value))),
        }
    }

    fn visit_f64<E>(self, value: f64) -> Result<Self::Value, E> {
        Ok(Box::new(CelDouble::from(value)))
    }

    fn visit_borrowed_str<E>(self, value: &'de str) -> Result<Self::Value, E> {
        Ok(Box::new(CelString::from(value)))
    }

    fn visit_str<E>(self, value: &str) -> Result<Self::Value, E> {
        Ok(Box::new(CelString::from(value.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut list = Vec::new();
        if self.fields.is_whole {
            while let Some(item) = items.next_element_seed(self)? {
                list.push(item);
            }
        } else {
            while items.next_element::<IgnoredAny>()?.is_some() {}
        }
        Ok(Box::new(CelList::from(list)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut map = HashMap::new();
        while let Some(name) = entries.next_key_seed(Name)? {
            if let Some(fields) = self.fields.of(&name) {
                let value = entries.next_value_seed(Projection { fields, count: self.count })?;
                map.insert(CelMapKey::String(name.into()), value);
            } else {
                entries.next_value::<IgnoredAny>()?;
            }
        }
        Ok(Box::new(CelMap::from(map)))
    }
}

/// Reads a field's name, without a copy unless it has escapes.
struct Name;

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Cow<'de, str>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<'de> Visitor<'de> for Name {
    type Value = Cow<'de, str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_borrowed_str<E>(self, name: &'de str) -> Result<Self::Value, E> {
        Ok(Cow::Borrowed(name))
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        Ok(Cow::Owned(name.to_owned()))
    }
}

/// `text` with the `\u` escapes of non-ASCII characters resolved if it looks like JSON, because many serializers write them.
pub(super) fn unescape(text: &str) -> Cow<'_, str> {
    if !text.trim_start().starts_with(['{', '[', '"']) || !text.contains("\\u") {
        return Cow::Borrowed(text);
    }
    let unit = |text: &str| u16::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok();
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        let units = [unit(rest), rest.get(ESCAPE_BYTES..).and_then(unit)];
        let taken = match char::decode_utf16(units.into_iter().map_while(|unit| unit)).next() {
            Some(Ok(character)) if !character.is_ascii() => {
                out.push(character);
                ESCAPE_BYTES * character.len_utf16()
            }
            _ => {
                let taken = if rest.starts_with("\\\\") { 2 } else { 1 };
                out.push_str(&rest[..taken]);
                taken
            }
        };
        rest = &rest[taken..];
    }
    Cow::Owned(out + rest)
}

//! Reads the config file, whose keys are the fields of [`Config`].
//!
//! A list is a TOML array, or a string with separators.

use serde::de::{Error as _, Visitor};
use serde::{Deserialize, Deserializer};
use toml::de::DeTable;

use super::security::split_list;
use super::{Config, Error, kafka, spelling};

/// Kafka's name for `listener_protocol`.
const ALIAS: &str = "listener_security_protocol_map";

impl Config {
    /// Reads the text of a config file.
    ///
    /// # Errors
    /// [`Error::UnknownKey`], [`Error::Syntax`].
    pub fn from_toml(text: &str) -> Result<Self, Error> {
        let syntax = |mut error: toml::de::Error| {
            error.set_input(Some(text));
            Error::Syntax(error.to_string())
        };
        let keys = Self::keys();
        let is_known = |key: &str| key == ALIAS || keys.contains(&key);
        let table = DeTable::parse(text);
        // A dotted key such as `node.id` makes a table.
        let is_plain = table.as_ref().is_ok_and(|table| {
            table
                .get_ref()
                .iter()
                .all(|(key, it)| is_known(key.get_ref()) && !it.get_ref().is_table())
        });
        if !is_plain && let Some(explained) = kafka::fate::explain_lines(text, is_known) {
            return Err(Error::Syntax(explained));
        }
        let table = table.map_err(syntax)?;
        if let Some(key) = table.get_ref().keys().find(|key| !is_known(key.get_ref())) {
            let key = key.get_ref().to_string();
            let (&nearest, _) = spelling::nearest(&key, &keys).expect("there are keys");
            return Err(Error::UnknownKey { key, nearest });
        }
        Self::deserialize(toml::de::Deserializer::from(table)).map_err(syntax)
    }

    /// Every key that [`Config::from_toml`] accepts, sorted and without aliases.
    #[must_use]
    pub fn keys() -> Vec<&'static str> {
        let mut keys = Vec::new();
        Self::deserialize(FieldNames(&mut keys)).expect_err("it yields no value");
        keys.retain(|key| *key != ALIAS);
        keys.sort_unstable();
        keys
    }
}

/// Records the field names that a derived `Deserialize` asks for, and fails.
struct FieldNames<'a>(&'a mut Vec<&'static str>);

impl<'de> Deserializer<'de> for FieldNames<'_> {
    type Error = toml::de::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(Self::Error::custom("only field names are read"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        self.0.extend(fields);
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string or an array of strings")]
enum List {
    Text(String),
    Array(Vec<String>),
}

impl List {
    fn split(self, separator: char) -> Vec<String> {
        match self {
            Self::Text(text) => split_list(&text, separator),
            Self::Array(items) => items.iter().flat_map(|i| split_list(i, separator)).collect(),
        }
    }
}

pub(super) fn commas<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    Ok(List::deserialize(from)?.split(','))
}

/// An empty list would stand for the default listener, which is plaintext.
pub(super) fn listeners<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let listeners = Some(commas(from)?).filter(|listeners| !listeners.is_empty());
    listeners.ok_or_else(|| D::Error::custom("expected at least one listener"))
}

/// For principals, whose distinguished names contain commas.
pub(super) fn semicolons<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    Ok(List::deserialize(from)?.split(';'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_key_is_refused_naming_the_nearest() {
        for (key, nearest) in [
            ("lisen", "listen"),
            ("erase_deadline", "erase_deadline_ms"),
            ("console_readonly", "console_read_only"),
        ] {
            let error = Config::from_toml(&format!("{key} = 1")).unwrap_err();
            assert_eq!(error, Error::UnknownKey { key: key.into(), nearest });
        }
    }

    #[test]
    fn a_file_overrides_defaults_and_leaves_the_rest() {
        let text = "node = 2\nauthorize = true\nno_console = true\nhttp_allowed_hosts = 'a, *.b'";
        let config = Config::from_toml(text).unwrap();
        assert_eq!((config.node, config.authorize, config.has_console()), (Some(2), true, false));
        assert_eq!(config.http_allowed_hosts, ["a", "*.b"]);
        assert_eq!((config.num_partitions, config.backup_interval_ms), (1, 30_000));
        assert!(config.delete_topic_enable);
    }

    #[test]
    fn the_keys_are_those_of_the_reference() {
        let page = include_str!("../../../../docs/reference/generated/node-settings.md");
        let cells = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`'));
        let mut documented: Vec<_> = cells.map(|(key, _)| key).collect();
        documented.sort_unstable();
        assert_eq!(Config::keys(), documented);
    }
}

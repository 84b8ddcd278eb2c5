//! Hive partition columns: the `name=value` directories between the input directory and a file.
//!
//! Values are text or null. A column that a row has itself takes precedence.

use std::collections::HashMap;

use percent_encoding::percent_decode_str;
use serde::de::IgnoredAny;
use serde_json::json;

/// How Hive, Spark and Arrow name the partition of null values.
const NULL: &str = "__HIVE_DEFAULT_PARTITION__";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::read) struct Columns(Vec<(String, Option<String>)>);

impl Columns {
    #[cfg(test)]
    pub(in crate::read) fn of(columns: &[(&str, Option<&str>)]) -> Self {
        let owned = columns.iter().map(|&(name, value)| (name.to_owned(), value.map(Into::into)));
        Self(owned.collect())
    }

    /// The columns of the files in a subdirectory.
    pub(in crate::read) fn below(&self, directory: &str) -> Self {
        let mut columns = self.clone();
        if let Some((name, value)) = directory.split_once('=').filter(|(name, _)| !name.is_empty())
        {
            let name = unescape(name);
            columns.0.retain(|(other, _)| *other != name);
            columns.0.push((name, (value != NULL).then(|| unescape(value))));
        }
        columns
    }

    pub(in crate::read) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in crate::read) fn iter(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_deref()))
    }

    pub(in crate::read) fn get(&self, name: &str) -> Option<Option<&str>> {
        self.iter().find_map(|(other, value)| (other == name).then_some(value))
    }

    /// Adds the columns that a JSON object lacks to the end of its text.
    pub(in crate::read) fn append_to(&self, object: &mut Vec<u8>) -> Result<(), String> {
        if self.is_empty() {
            return Ok(());
        }
        let own: HashMap<String, IgnoredAny> = serde_json::from_slice(object)
            .map_err(|error| format!("invalid JSON object: {error}"))?;
        object.truncate(object.trim_ascii_end().len().saturating_sub(1));
        let mut separator = if own.is_empty() { "" } else { "," };
        for (name, value) in self.iter().filter(|(name, _)| !own.contains_key(*name)) {
            object.extend(format!("{separator}{}:{}", json!(name), json!(value)).bytes());
            separator = ",";
        }
        object.push(b'}');
        Ok(())
    }
}

/// Decodes `%XX`. Text that does not decode to UTF-8 was not escaped, and stays as it is.
fn unescape(text: &str) -> String {
    percent_decode_str(text).decode_utf8().unwrap_or(text.into()).into_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::{Columns, NULL, unescape};

    #[test]
    fn only_directories_with_a_name_and_a_value_are_columns() {
        let null = format!("c={NULL}");
        let path = ["2026", "a=1", "=x", "b=10%3A30 %C3%A9 5%", &null, "a=2"];
        let columns = path.iter().fold(Columns::default(), |columns, name| columns.below(name));
        let expected = [("b", Some("10:30 é 5%")), ("c", None), ("a", Some("2"))];
        assert_eq!(columns, Columns::of(&expected));
        assert_eq!([columns.get("c"), columns.get("d")], [Some(None), None]);
    }

    #[test]
    fn an_object_keeps_its_text_and_its_own_columns() {
        let columns = Columns::of(&[("y", Some("\"")), ("m", None)]);
        for (object, expected) in [
            ("{ } ", r#"{ "y":"\"","m":null}"#),
            (r#"{"n": 1.50,"y":7}"#, r#"{"n": 1.50,"y":7,"m":null}"#),
        ] {
            let mut text = object.as_bytes().to_vec();
            columns.append_to(&mut text).unwrap();
            assert_eq!(String::from_utf8(text).unwrap(), expected);
        }
        assert!(columns.append_to(&mut b"[1]".to_vec()).is_err());
    }

    proptest! {
        #[test]
        fn escaped_text_is_restored(text in any::<String>(), stray in "[%0-9a-fé]{0,9}") {
            let escaped: Vec<_> = text.bytes().map(|byte| format!("%{byte:02X}")).collect();
            assert_eq!(unescape(&escaped.concat()), text);
            assert!(unescape(&stray).len() <= stray.len());
        }
    }
}

//! Option values and field defaults as .proto text. Equal values give equal text.

use prost_reflect::{DynamicMessage, Kind, Value};

use super::shape;

/// Each option that is set, as `name = value`. Options without a known definition are left out.
pub(super) fn options(options: &DynamicMessage) -> Vec<String> {
    let standard =
        options.fields().map(|(field, value)| (field.name().to_owned(), field.kind(), value));
    let custom = options.extensions().map(|(extension, value)| {
        let name = extension.full_name();
        let root = if shape::is_confluent_option(name) { "" } else { "." };
        (format!("({root}{name})"), extension.kind(), value)
    });
    let mut assignments = Vec::new();
    for (name, kind, value) in standard.chain(custom) {
        for item in items(value, &kind) {
            // Outside a default or a message, the parser takes infinity only as an overflow.
            let item = match item.strip_suffix("inf") {
                Some(sign) if matches!(kind, Kind::Float | Kind::Double) => format!("{sign}1e999"),
                _ => item,
            };
            assignments.push(format!("{name} = {item}"));
        }
    }
    assignments
}

/// A value's literal, or one for each element of a list or a map.
pub(super) fn items(value: &Value, kind: &Kind) -> Vec<String> {
    vec![match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => format!("{value:?}").to_ascii_lowercase(),
        Value::F64(value) => format!("{value:?}").to_ascii_lowercase(),
        Value::String(text) => string(text.as_bytes()),
        Value::Bytes(bytes) => string(bytes),
        Value::EnumNumber(number) => kind
            .as_enum()
            .and_then(|enumeration| enumeration.get_value(*number))
            .map_or_else(|| number.to_string(), |value| value.name().to_owned()),
        Value::Message(message) => aggregate(message),
        Value::List(values) => return values.iter().flat_map(|each| items(each, kind)).collect(),
        Value::Map(entries) => {
            let Some(entry) = kind.as_message() else { return Vec::new() };
            let kind = entry.map_entry_value_field().kind();
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            let entries = entries.into_iter().map(|(key, value)| {
                let key = items(&key.clone().into(), &kind).concat();
                format!("{{ key: {key} value: {} }}", items(value, &kind).concat())
            });
            return entries.collect();
        }
    }]
}

fn aggregate(message: &DynamicMessage) -> String {
    let fields = message.fields().map(|(field, value)| {
        let kind = field.kind();
        let group = kind.as_message().filter(|_| field.is_group());
        (group.map_or(field.name(), |group| group.name()).to_owned(), items(value, &kind))
    });
    let extensions = message
        .extensions()
        .map(|(field, value)| (format!("[{}]", field.full_name()), items(value, &field.kind())));
    let mut text = "{".to_owned();
    for (name, items) in fields.chain(extensions) {
        match &items[..] {
            [item] => text.extend([" ", &name, ": ", item]),
            _ => text.extend([" ", &name, ": [", &items.join(", "), "]"]),
        }
    }
    text + " }"
}

/// A quoted string. Bytes other than printable ASCII are escaped.
pub(super) fn string(bytes: &[u8]) -> String {
    let mut text = "\"".to_owned();
    for &byte in bytes {
        match byte {
            b'"' | b'\\' => text.extend(['\\', char::from(byte)]),
            b'\n' => text.push_str("\\n"),
            b' '..=b'~' => text.push(char::from(byte)),
            _ => text.push_str(&format!("\\{byte:03o}")),
        }
    }
    text + "\""
}

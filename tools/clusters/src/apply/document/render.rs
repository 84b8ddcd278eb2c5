//! Writes the sections of a cluster file, with one key on each line and in the given order, so that exports diff well.
//!
//! A section is a table or a list of tables, and no value is null. Strings use only the escapes that TOML and YAML share.

use jangbu_cli::apply::Syntax;
use serde_json::{Map, Value};

pub(in crate::apply) fn render(sections: &Map<String, Value>, syntax: Syntax) -> String {
    let mut lines = Vec::new();
    // In TOML, a key after a header would belong to that table.
    let (empty, filled): (Vec<_>, Vec<_>) = sections.iter().partition(|(_, value)| is_empty(value));
    lines.extend(empty.into_iter().map(|(name, value)| pair(name, value, syntax)));
    for (name, section) in filled {
        if syntax == Syntax::Yaml {
            lines.push(format!("\n{name}:"));
        }
        for table in section.as_array().map_or(std::slice::from_ref(section), Vec::as_slice) {
            let body = body(name, table, syntax);
            lines.push(match (syntax, section.is_array()) {
                (Syntax::Toml, true) => format!("\n[[{name}]]\n{}", body.join("\n")),
                (Syntax::Toml, false) => format!("\n[{name}]\n{}", body.join("\n")),
                (Syntax::Yaml, true) => format!("  - {}", body.join("\n    ")),
                (Syntax::Yaml, false) => format!("  {}", body.join("\n  ")),
            });
        }
    }
    lines.join("\n")
}

fn is_empty(value: &Value) -> bool {
    value.as_array().is_some_and(Vec::is_empty) || value.as_object().is_some_and(Map::is_empty)
}

fn fields(table: &Value) -> impl Iterator<Item = (&String, &Value)> {
    table.as_object().into_iter().flatten()
}

fn body(section: &str, table: &Value, syntax: Syntax) -> Vec<String> {
    let (nested, flat): (Vec<_>, Vec<_>) =
        fields(table).partition(|(_, value)| value.is_object() && !is_empty(value));
    let mut lines: Vec<_> = flat.into_iter().map(|(key, value)| pair(key, value, syntax)).collect();
    for (name, table) in nested {
        let (header, indent) = match syntax {
            Syntax::Toml => (format!("[{section}.{name}]"), ""),
            Syntax::Yaml => (format!("{name}:"), "  "),
        };
        lines.push(header);
        lines.extend(
            fields(table).map(|(key, value)| indent.to_owned() + &pair(key, value, syntax)),
        );
    }
    lines
}

fn pair(key: &str, value: &Value, syntax: Syntax) -> String {
    let (separator, allowed) = if syntax == Syntax::Toml { (" =", "_") } else { (":", "_.") };
    let is_bare = key.chars().all(|it| it.is_ascii_alphanumeric() || allowed.contains(it));
    let key = if is_bare { key.to_owned() } else { quote(key) };
    format!("{key}{separator} {}", inline(value, syntax))
}

fn inline(value: &Value, syntax: Syntax) -> String {
    match value {
        Value::String(text) => quote(text),
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(|item| inline(item, syntax)).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(table) => {
            let pairs: Vec<_> = table.iter().map(|(key, value)| pair(key, value, syntax)).collect();
            format!("{{{}}}", pairs.join(", "))
        }
        other => other.to_string(),
    }
}

fn quote(text: &str) -> String {
    let is_unprintable = |it: char| {
        jangbu_terminal::output::is_hidden(it)
            || "\u{2028}\u{2029}\u{feff}\u{fffe}\u{ffff}".contains(it)
    };
    if text.contains('"') && !text.contains('\'') && !text.contains(is_unprintable) {
        return format!("'{text}'");
    }
    let mut quoted = String::from('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' | '\n' | '\t' => quoted.extend(letter.escape_default()),
            _ if is_unprintable(letter) => quoted += &format!("\\u{:04X}", u32::from(letter)),
            _ => quoted.push(letter),
        }
    }
    quoted + "\""
}

//! The registry settings and schemas of a cluster file. A subject has one entry for each version, oldest first.

use std::collections::HashMap;
use std::path::Path;
use std::str::FromStr;

use jangbu_client::schema::{Definition, Mode, Settings};
use jangbu_external::schemas::check_name;
use jangbu_schemas::limits::SCHEMA_BYTES_MAX;
use serde_json::{Value, json};

use crate::apply::document::{Checked, Mistake, Node, mistake};
use crate::registry_checks::check_config;
use crate::schema::infer::{Inferred, infer};
use crate::schema::text;

const SCOPE_KEYS: [&str; 4] = ["subject", "compatibility", "config", "mode"];
const VERSION_KEYS: [&str; 10] = [
    "schema",
    "file",
    "type",
    "references",
    "metadata",
    "rule_set",
    "id",
    "version",
    "guid",
    "deleted",
];
/// The version of a reference that names none.
pub(in crate::apply) const LATEST: i32 = -1;

/// The settings of a subject, or of the registry.
pub(in crate::apply) struct Scope {
    pub line: usize,
    pub subject: Option<String>,
    pub config: Settings,
    pub mode: Option<Mode>,
}

pub(in crate::apply) struct Version {
    /// That of `schema` or `file`.
    pub line: usize,
    pub subject: String,
    pub definition: Definition,
    pub pin: Option<Pin>,
}

/// The identity that a version keeps from another registry.
pub(in crate::apply) struct Pin {
    pub id: i32,
    pub version: i32,
    pub guid: Option<String>,
    pub deleted: bool,
}

impl Scope {
    pub(in crate::apply) fn has_settings(&self) -> bool {
        self.mode.is_some() || self.config != Settings::default()
    }
}

pub(super) fn registry(node: &Node) -> Checked<Scope> {
    node.allow(&["compatibility", "config"])?;
    scope(node, None)
}

pub(super) fn entry(node: &Node, dir: &Path) -> Checked<(Scope, Option<Version>)> {
    node.allow(&[&SCOPE_KEYS[..], &VERSION_KEYS].concat())?;
    let subject = subject(node.require("subject")?)?;
    let scope = scope(node, Some(subject.clone()))?;
    if scope.has_settings() && node.allow(&SCOPE_KEYS).is_ok() {
        return Ok((scope, None));
    }
    let (line, definition) = definition(node, dir)?;
    Ok((scope, Some(Version { line, subject, definition, pin: pin(node)? })))
}

fn subject(node: &Node) -> Checked<String> {
    let name = node.name()?;
    check_name(&name).map_err(|reason| node.wrong(format!("invalid subject: {reason}")))?;
    Ok(name)
}

fn named<T: FromStr<Err: ToString>>(node: &Node) -> Checked<T> {
    node.text()?.parse().map_err(|error| node.wrong(error))
}

/// A table, or a string with a JSON object.
fn object(node: &Node) -> Checked<Value> {
    let value = node.text().map_or_else(|_| Some(node.json()), |text| text.parse().ok());
    value.filter(Value::is_object).ok_or_else(|| node.wrong("expected a table or a JSON object"))
}

/// Whether the registry stores this setting. Its API cannot validate one without doing so.
pub(in crate::apply) fn check_setting(
    subject: Option<&str>,
    name: &str,
    value: &Value,
) -> Result<(), String> {
    if matches!(name, "compatibility" | "compatibilityLevel") || value.is_null() || value == "" {
        return Err(format!("{name} is empty, or belongs outside `config`"));
    }
    check_config(subject, json!({ name: value }).to_string().as_bytes()).map(drop)
}

fn scope(node: &Node, subject: Option<String>) -> Checked<Scope> {
    let mut config = Settings::default();
    config.compatibility = node.optional("compatibility", named)?;
    if let Some(table) = node.get("config")
        && let Value::Object(other) = object(table)?
    {
        for (name, value) in &other {
            check_setting(subject.as_deref(), name, value)
                .map_err(|reason| mistake(table.line_of(name), reason))?;
        }
        config.other = other;
    }
    let modes = [Mode::ReadWrite, Mode::ReadOnly, Mode::Import];
    let mode = node.optional("mode", |it| it.choice("mode", modes))?;
    Ok(Scope { line: node.line, subject, config, mode })
}

fn definition(node: &Node, dir: &Path) -> Checked<(usize, Definition)> {
    let (source, path, schema) = match (node.get("schema"), node.get("file")) {
        (Some(inline), None) => (inline, None, inline.text()?.to_owned()),
        (None, Some(file)) => {
            let path = dir.join(file.name()?);
            // Space for UTF-16 and CRLF; the parser applies the exact limit.
            let read = text::read(Some(&path), 4 * SCHEMA_BYTES_MAX);
            (file, Some(path), read.map_err(|error| file.wrong(format!("{error:#}")))?)
        }
        _ => return Err(node.wrong("a schema needs either `file` or `schema`")),
    };
    let given = node.optional("type", named)?;
    let kind = match given.map_or_else(|| infer(path.as_deref(), &schema), Inferred::Type) {
        Inferred::Type(kind) => kind,
        Inferred::BadJson(error) => {
            return Err(source.wrong(format!("the schema is not valid JSON: {error}")));
        }
        _ => {
            return Err(source
                .wrong("the schema's type is unclear; set `type` to avro, json, protobuf or xml"));
        }
    };
    let mut definition = Definition::new(kind, schema);
    definition.metadata = node.optional("metadata", object)?;
    definition.rule_set = node.optional("rule_set", object)?;
    for to in node.get("references").map(Node::items).unwrap_or_default() {
        to.allow(&["name", "subject", "version"])?;
        let (name, subject) = (to.require("name")?.name()?, subject(to.require("subject")?)?);
        if node.get("id").is_some() {
            to.require("version")?;
        }
        let version = to.optional("version", |it| it.integer(1, i32::MAX))?;
        definition = definition.with_reference(&name, &subject, version.unwrap_or(LATEST));
    }
    Ok((source.line, definition))
}

fn pin(node: &Node) -> Checked<Option<Pin>> {
    if ["id", "version", "guid", "deleted"].iter().all(|key| node.get(key).is_none()) {
        return Ok(None);
    }
    Ok(Some(Pin {
        id: node.require("id")?.integer(0, i32::MAX)?,
        version: node.require("version")?.integer(1, i32::MAX)?,
        guid: node.optional("guid", Node::name)?,
        deleted: node.optional("deleted", Node::flag)?.unwrap_or_default(),
    }))
}

/// Entries of one subject that cannot both hold.
pub(super) fn contradictions(entries: &[(Scope, Option<Version>)]) -> Vec<Mistake> {
    let (mut settings, mut numbers, mut mistakes) = (HashMap::new(), HashMap::new(), Vec::new());
    for (scope, version) in entries {
        if scope.has_settings()
            && let Some(other) = settings.insert(&scope.subject, scope)
            && (&other.config, other.mode) != (&scope.config, scope.mode)
        {
            mistakes.push(mistake(
                scope.line,
                format!("the subject has other settings on line {}", other.line),
            ));
        }
        if let Some(Version { pin: Some(pin), .. }) = version
            && let Some(line) = numbers.insert((&scope.subject, pin.version), scope.line)
        {
            mistakes.push(mistake(scope.line, format!("this version is also on line {line}")));
        }
    }
    mistakes
}

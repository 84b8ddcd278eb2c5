//! `jangbu schema list` and `jangbu schema get`.

use std::io::{self, IsTerminal};

use jangbu_cli::schema::{GetArgs, ListArgs};
use jangbu_client::schema::{Definition, Registry, Tag};
use jangbu_terminal::output;
use serde_json::{Value, json};

use super::{connect, found, read_each};

/// One version, without its text.
struct Row {
    subject: String,
    version: i32,
    id: i32,
    definition: Definition,
    is_deleted: bool,
}

pub(super) async fn list(args: &ListArgs, json: bool) -> anyhow::Result<()> {
    let registry = connect(&args.target).await?;
    let rows = match &args.subject {
        Some(subject) => versions(&registry, subject, args.deleted).await?,
        None => subjects(&registry, args.deleted).await?,
    };
    if json {
        for row in &rows {
            output::json_line(&json!({
                "subject": row.subject,
                "version": row.version,
                "id": row.id,
                "type": row.definition.schema_type,
                "references": row.definition.references,
                "deleted": row.is_deleted,
            }))?;
        }
        return Ok(());
    }
    if rows.is_empty() {
        output::note("no subjects; add one with `jangbu schema register SUBJECT FILE`");
        return Ok(());
    }
    let header = ["SUBJECT", "VERSION", "ID", "TYPE", "REFERENCES", "DELETED"];
    let columns = header.len() - usize::from(!args.deleted);
    let cells = |row: &Row| {
        let cells = [
            row.subject.clone(),
            row.version.to_string(),
            row.id.to_string(),
            row.definition.schema_type.to_string(),
            references(&row.definition),
            if row.is_deleted { "yes" } else { "" }.to_owned(),
        ];
        cells[..columns].to_vec()
    };
    Ok(output::table(&header[..columns], &rows.iter().map(cells).collect::<Vec<_>>())?)
}

/// The latest version of each subject. One that is deleted meanwhile is left out.
async fn subjects(registry: &Registry, with_deleted: bool) -> anyhow::Result<Vec<Row>> {
    let mut subjects = registry.subjects(with_deleted).await?;
    subjects.sort_unstable();
    let rows = read_each(&subjects, "subjects read", async |subject| {
        let live = found(registry.versions(subject, false).await)?.unwrap_or_default();
        let is_deleted = live.is_empty();
        let versions = match is_deleted && with_deleted {
            true => found(registry.versions(subject, true).await)?.unwrap_or_default(),
            false => live,
        };
        match versions.into_iter().max() {
            Some(latest) => row(registry, subject, latest, is_deleted).await,
            None => Ok(None),
        }
    });
    Ok(rows.await?.into_iter().flatten().collect())
}

async fn versions(
    registry: &Registry,
    subject: &str,
    with_deleted: bool,
) -> anyhow::Result<Vec<Row>> {
    let mut versions = registry.versions(subject, with_deleted).await?;
    versions.sort_unstable();
    let live = found(registry.versions(subject, false).await)?.unwrap_or_default();
    let rows = read_each(&versions, "versions read", async |&version| {
        row(registry, subject, version, !live.contains(&version)).await
    });
    Ok(rows.await?.into_iter().flatten().collect())
}

async fn row(
    registry: &Registry,
    subject: &str,
    version: i32,
    is_deleted: bool,
) -> anyhow::Result<Option<Row>> {
    Ok(found(registry.version_or_deleted(subject, version).await)?.map(|mut stored| {
        stored.definition.schema = String::new();
        let (subject, id, definition) = (stored.subject, stored.id, stored.definition);
        Row { subject, version, id, definition, is_deleted }
    }))
}

/// The references in the form that `--reference` takes.
fn references(definition: &Definition) -> String {
    let all = definition.references.iter();
    all.map(|to| format!("{}={}:{}", to.name, to.subject, to.version)).collect::<Vec<_>>().join(" ")
}

pub(super) async fn get(args: &GetArgs, json: bool) -> anyhow::Result<()> {
    let registry = connect(&args.target).await?;
    let (id, definition, usages) = match (args.id, args.subject.as_deref().unwrap_or_default()) {
        (Some(id), _) => {
            let definition = Definition::clone(&*registry.schema(Tag::Id(id)).await?);
            (id, definition, found(registry.usages(id).await)?.unwrap_or_default())
        }
        (None, subject) => {
            let stored = registry.version(subject, args.version.0).await?;
            (stored.id, stored.definition.clone(), vec![(stored.subject.clone(), stored.version)])
        }
    };
    if json {
        let usage =
            |(subject, version): &(String, i32)| json!({ "subject": subject, "version": version });
        let mut value = match &usages[..] {
            [only] if args.id.is_none() => usage(only),
            all => json!({ "versions": all.iter().map(usage).collect::<Value>() }),
        };
        value["id"] = id.into();
        value["type"] = json!(definition.schema_type);
        value["references"] = json!(definition.references);
        value["schema"] = definition.schema.into();
        return Ok(output::json_line(&value)?);
    }
    if !io::stdout().is_terminal() {
        return Ok(output::document(definition.schema.trim_end_matches('\n'))?);
    }
    let mut facts = vec![format!("{} schema {id}", definition.schema_type)];
    facts.extend(usages.iter().map(|(subject, version)| format!("{subject} version {version}")));
    if !definition.references.is_empty() {
        facts.push(format!("references {}", references(&definition)));
    }
    output::note(&output::visible(&facts.join(", ")));
    Ok(output::line(&for_terminal(&definition.schema))?)
}

/// Indents JSON, and escapes control characters other than line ends and tabs.
fn for_terminal(schema: &str) -> String {
    let indented = serde_json::from_str::<Value>(schema).map(|value| format!("{value:#}"));
    let lines = indented.as_deref().unwrap_or(schema).lines();
    lines.map(|line| output::visible(&line.replace('\t', "    "))).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::for_terminal;

    #[test]
    fn a_terminal_gets_indented_json_and_no_control_characters() {
        assert_eq!(for_terminal(r#"{"type":"int"}"#), "{\n  \"type\": \"int\"\n}");
        assert_eq!(
            for_terminal("// \x1b[2J\r\n\tmessage A {}\n"),
            "// \\u{1b}[2J\n    message A {}"
        );
    }
}

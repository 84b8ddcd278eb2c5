//! `jangbu schema register` and `jangbu schema check`.

use anyhow::{Context, bail};
use jangbu_cli::schema::{Candidate, CheckArgs, Version};
use jangbu_client::schema::{Definition, Registry, SchemaType, code};
use jangbu_schemas::limits::SCHEMA_BYTES_MAX;
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::output;
use serde_json::json;

use super::infer::{Inferred, infer};
use super::{BadInput, connect, found, text};

/// Space for the largest schema in UTF-16 with CRLF. The registry applies the exact limit.
const FILE_BYTES_MAX: usize = 4 * SCHEMA_BYTES_MAX;

pub(super) async fn register(args: &Candidate, json: bool) -> anyhow::Result<()> {
    let (registry, definition) = load(args).await?;
    let subject = &args.subject;
    let register = async {
        if let Some(existing) = found(registry.lookup(subject, &definition).await)? {
            return anyhow::Ok((existing, false));
        }
        registry.register(subject, &definition).await?;
        Ok((registry.lookup(subject, &definition).await?, true))
    };
    let (stored, is_new) = register.await.with_context(|| {
        format!(
            "cannot register {} as {}",
            text::name(args.file.as_deref()),
            definition.schema_type
        )
    })?;
    let (version, id, kind) = (stored.version, stored.id, definition.schema_type);
    if json {
        let value = json!({ "subject": subject, "version": version, "id": id, "type": kind, "created": is_new });
        return Ok(output::json_line(&value)?);
    }
    let subject = output::visible(subject);
    Ok(output::line(&match is_new {
        true => format!("registered {subject} version {version}: {kind} schema {id}"),
        false => format!("already registered as {subject} version {version}: {kind} schema {id}"),
    })?)
}

pub(super) async fn check(args: &CheckArgs, json: bool) -> anyhow::Result<()> {
    let (registry, definition) = load(&args.candidate).await?;
    let (subject, name) = (&args.candidate.subject, text::name(args.candidate.file.as_deref()));
    let version = match args.version {
        Some(Version(version)) => Some(registry.version(subject, version).await?.version),
        None => None,
    };
    let (is_compatible, reasons) = match registry.check(subject, &definition, version).await {
        Ok(verdict) => (verdict.is_compatible, verdict.messages),
        Err(error) if error.code() == Some(code::SUBJECT_NOT_FOUND) => (true, Vec::new()),
        Err(error) => {
            return Err(error)
                .context(format!("cannot check {name} as {}", definition.schema_type));
        }
    };
    if is_compatible && found(registry.versions(subject, false).await)?.is_none() {
        output::warning(&format!("subject {subject:?} has no versions to compare with"), json);
    }
    let shown = output::visible(subject);
    let printed = if json {
        output::json_line(
            &json!({ "subject": subject, "compatible": is_compatible, "reasons": reasons }),
        )
    } else if is_compatible {
        output::line(&format!("{name} is compatible with {shown}"))
    } else {
        reasons.iter().try_for_each(|reason| output::line(&output::visible(reason)))
    };
    // The exit code must report the verdict even if standard output is closed.
    if !is_compatible {
        bail!("{name} is incompatible with {shown}");
    }
    Ok(printed?)
}

/// Reads the schema, and determines its type and the versions of its references.
async fn load(args: &Candidate) -> anyhow::Result<(Registry, Definition)> {
    let schema = text::read(args.file.as_deref(), FILE_BYTES_MAX)?;
    let registry = connect(&args.target).await?;
    let schema_type = match args.schema_type {
        Some(given) => given,
        None => inferred_type(&registry, args, &schema).await?,
    };
    let mut definition = Definition::new(schema_type, schema);
    for reference in &args.references {
        let target = registry.version(&reference.subject, reference.version.0).await;
        let target =
            target.with_context(|| format!("cannot resolve reference {}", reference.name))?;
        definition = definition.with_reference(&reference.name, &reference.subject, target.version);
    }
    Ok((registry, definition))
}

async fn inferred_type(
    registry: &Registry,
    args: &Candidate,
    schema: &str,
) -> anyhow::Result<SchemaType> {
    let file = args.file.as_deref();
    match infer(file, schema) {
        Inferred::Type(inferred) => Ok(inferred),
        Inferred::AvroOrJson => {
            let latest = found(registry.version(&args.subject, None).await)?;
            match latest.map(|latest| latest.definition.schema_type) {
                Some(same @ (SchemaType::Avro | SchemaType::Json)) => Ok(same),
                _ => bail!(BadUsage(
                    "the schema is valid as both Avro and JSON Schema; specify --type avro or --type json"
                )),
            }
        }
        Inferred::BadJson(error) => {
            bail!(BadInput(format!("{} is not valid JSON: {error}", text::name(file))))
        }
        Inferred::Unknown => bail!(BadInput(format!(
            "{} does not look like a schema; if it is one, specify --type avro, json, protobuf or xml",
            text::name(file)
        ))),
    }
}

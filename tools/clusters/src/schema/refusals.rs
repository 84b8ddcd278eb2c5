//! Finds every step of an import that the registry would refuse, with the registry's own parsers. Nothing is written.
//!
//! Not here: ids and versions that are taken (`plan.rs`).

use std::collections::{HashMap, HashSet};

use jangbu_client::schema::{Definition, Reference, Registry};
use jangbu_external::schemas::{Scope, check_name, describe, found, imports, kind};
use jangbu_schemas::Schema;
use jangbu_schemas::limits::SCHEMA_BYTES_MAX;
use jangbu_terminal::output;
use jangbu_terminal::progress::{Progress, Unit};
use serde_json::json;

use super::plan::Step;
use super::snapshot::Snapshot;
use crate::registry_checks::{check_config, check_version};

/// The size of one write to the registry, less its keys and framing.
const WRITE_BYTES_MAX: usize = (1 << 20) - 4096;

/// How the registry begins its message about a schema that it cannot parse.
pub(super) const INVALID: &str = "Invalid schema";

/// Schemas by subject and version.
type Known<'a> = HashMap<(&'a str, i32), &'a Definition>;

pub(super) async fn find(
    source: &Snapshot,
    steps: &[Step<'_>],
    target: &Registry,
) -> anyhow::Result<Vec<String>> {
    let names = source.subjects.iter().map(|subject| &subject.name);
    let mut refusals: Vec<_> = names
        .filter_map(|name| Some(format!("subject {name:?}: {}", check_name(name).err()?)))
        .collect();
    let mut known: Known<'_> = source
        .entries()
        .map(|it| ((&*it.stored.subject, it.stored.version), &it.stored.definition))
        .collect();
    let outside = fetch_referenced(&known, target).await?;
    known.extend(outside.iter().map(|(to, it)| ((&*to.subject, to.version), it)));
    for step in steps {
        if let Step::Add(stored) = step {
            known.remove(&(&*stored.subject, stored.version));
        }
    }
    let live = source.entries().filter(|entry| !entry.deleted);
    let needed: HashSet<_> = live
        .flat_map(|it| &it.stored.definition.references)
        .map(|to| (&to.subject, to.version))
        .collect();
    let mut progress = Progress::new(steps.len() as u64, Unit::Items("changes checked"));
    for (done, step) in (1..).zip(steps) {
        refusals.extend(match *step {
            _ if step.subject().is_some_and(|name| check_name(name).is_err()) => None,
            Step::Add(stored) => {
                let reason = check_schema(&stored.definition, &known).err();
                known.insert((&stored.subject, stored.version), &stored.definition);
                reason.map(|it| {
                    format!("cannot import {} with id {}: {it}", describe(stored), stored.id)
                })
            }
            Step::SoftDelete(stored) => {
                needed.contains(&(&stored.subject, stored.version)).then(|| {
                    format!("{} is soft-deleted, but a live version refers to it", describe(stored))
                })
            }
            Step::Configure(subject, settings) => {
                let scope = Scope { config: settings.clone(), mode: None };
                check_settings(subject, &scope, source, target).await?
            }
        });
        if progress.is_due() {
            progress.show(done, 0);
        }
    }
    progress.finish();
    Ok(refusals)
}

/// Returns the refusal, and prints the warning.
async fn check_settings(
    subject: Option<&str>,
    scope: &Scope,
    source: &Snapshot,
    target: &Registry,
) -> anyhow::Result<Option<String>> {
    let what = subject.map_or_else(|| "the registry".to_owned(), |it| format!("{it:?}"));
    let refuse = |reason: String| Ok(Some(format!("the settings of {what}: {reason}")));
    match check_config(subject, &serde_json::to_vec(&scope.config)?) {
        Ok(None) => {}
        Ok(Some(warning)) => output::warning(&format!("the settings of {what}: {warning}"), false),
        Err(reason) => return refuse(reason),
    }
    let Some(alias) = scope.alias() else { return Ok(None) };
    if let Err(reason) = check_name(alias) {
        return refuse(format!("alias {alias:?}: {reason}"));
    }
    if source.subjects.iter().any(|it| it.name == alias && it.scope.alias().is_some())
        || Scope::fetch(target, Some(alias)).await?.alias().is_some()
    {
        return refuse(format!("alias {alias:?} is itself an alias"));
    }
    Ok(None)
}

/// The schemas that only the target has, and that `known` refer to, directly or not.
async fn fetch_referenced(
    known: &Known<'_>,
    target: &Registry,
) -> anyhow::Result<Vec<(Reference, Definition)>> {
    let mut pending: Vec<_> = known.values().flat_map(|it| it.references.clone()).collect();
    let (mut fetched, mut seen) = (Vec::new(), HashSet::new());
    while let Some(to) = pending.pop() {
        if !known.contains_key(&(&*to.subject, to.version))
            && check_name(&to.subject).is_ok()
            && (to.version > 0 || to.version == -1)
            && seen.insert((to.subject.clone(), to.version))
            && let Some(stored) = found(target.version_or_deleted(&to.subject, to.version).await)?
            && stored.subject == to.subject
        {
            pending.extend_from_slice(&stored.definition.references);
            fetched.push((to, stored.definition));
        }
    }
    Ok(fetched)
}

fn check_schema(definition: &Definition, known: &Known<'_>) -> Result<(), String> {
    check_version(json!(definition).to_string().as_bytes())?;
    let Definition { schema, references, metadata, rule_set, .. } = definition;
    let imports = imports(definition, |link| known.get(&(link.subject, link.version)).copied())?;
    let parsed = Schema::parse(kind(definition.schema_type), schema, &imports);
    let bytes = parsed.map_err(|error| format!("{INVALID}: {error}"))?.text().len();
    if bytes > SCHEMA_BYTES_MAX
        || bytes + json!((references, metadata, rule_set)).to_string().len() > WRITE_BYTES_MAX
    {
        return Err("it is too large to store with its references, metadata and rules".to_owned());
    }
    Ok(())
}

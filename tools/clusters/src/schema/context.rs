//! Confluent's schema contexts, as in the subject `:.dev:orders-value`. Each has its own ids, so only one can be imported.

use std::collections::BTreeSet;

use anyhow::ensure;
use jangbu_external::schemas::context::{of, split};
use serde_json::Value;

use super::snapshot::Snapshot;

/// Keeps one context, and makes it the default one. References into others keep their prefix, and are refused later.
pub(super) fn select(snapshot: &mut Snapshot, name: &str) -> anyhow::Result<()> {
    let name = name.trim_matches(':');
    let name = name.strip_prefix('.').unwrap_or(name);
    let known: BTreeSet<_> =
        snapshot.subjects.iter().map(|it| format!(".{}", of(&it.name))).collect();
    snapshot.subjects.retain(|subject| of(&subject.name) == name);
    ensure!(
        !snapshot.subjects.is_empty(),
        "the source has no subject in context \".{name}\"; its contexts are {known:?}"
    );
    let strip = |subject: &mut String| {
        if let Some((_, rest)) = split(subject).filter(|(context, _)| *context == name) {
            *subject = rest.to_owned();
        }
    };
    for subject in &mut snapshot.subjects {
        strip(&mut subject.name);
        if let Some(Value::String(target)) = subject.scope.config.other.get_mut("alias") {
            strip(target);
        }
        for entry in &mut subject.versions {
            strip(&mut entry.stored.subject);
            entry.stored.definition.references.iter_mut().for_each(|to| strip(&mut to.subject));
        }
    }
    if let Some(own) = snapshot.contexts.remove(name) {
        let global = &mut snapshot.global.config;
        global.compatibility = own.compatibility.or(global.compatibility);
        global.other.extend(own.other);
    }
    Ok(())
}

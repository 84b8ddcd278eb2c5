//! What `jangbu compare` finds between a registry and its copy.

use std::collections::BTreeMap;

use anyhow::Context;
use futures_util::future::LocalBoxFuture;
use jangbu_client::schema::{Registry, Settings};
use jangbu_external::schemas::catalog::{Catalog, Meanings, is_holding, refers_to_holding};
use jangbu_external::schemas::{ALWAYS_REPORTED, Entry, Subject, check_name, covers, describe};

use super::plan::is_same;
use super::snapshot::Snapshot;

type Differences = (usize, Vec<[String; 2]>, Vec<String>);

/// How many versions the source has in the selected subjects, each resource that differs with the difference, and what cannot be compared.
///
/// What a link keeps so that ids resolve is no difference: holding subjects, and soft-deleted versions that only the target has.
pub fn differences<'a>(
    registries: &'a [Registry; 2],
    selects: &'a dyn Fn(&str) -> bool,
) -> LocalBoxFuture<'a, anyhow::Result<Differences>> {
    Box::pin(async move {
        let [source, target] = registries;
        let snapshots = [
            Snapshot::fetch(source).await.context("on the source")?,
            Snapshot::fetch(target).await.context("on the target")?,
        ];
        let selects = &|subject: &str| selects(subject) && !is_holding(subject);
        let mut versions = BTreeMap::<_, [Option<&Entry>; 2]>::new();
        for (side, snapshot) in snapshots.iter().enumerate() {
            for entry in snapshot.entries().filter(|it| selects(&it.stored.subject)) {
                versions.entry(describe(&entry.stored)).or_default()[side] = Some(entry);
            }
        }
        let mut found = settings(&snapshots, selects);
        let [ours, theirs] = snapshots.each_ref().map(|it| Catalog::new(&it.subjects));
        let meanings = Meanings::default();
        for (name, sides) in &versions {
            if let [Some(a), Some(b)] = sides
                && (a.stored.id, a.deleted) == (b.stored.id, b.deleted)
                && let pair = [&a.stored.definition, &b.stored.definition]
                && pair.into_iter().any(refers_to_holding)
                && meanings.are_same([&ours, &theirs], pair)
            {
                continue;
            }
            found
                .extend(difference(target, *sides).await?.map(|it| [format!("schema {name}"), it]));
        }
        let hidden = snapshots[0].hidden.iter().filter(|name| selects(name));
        let skipped = hidden.map(|name| format!("the versions that the alias {name:?} hides"));
        let count = versions.values().filter(|[source, _]| source.is_some()).count();
        Ok((count, found, skipped.collect()))
    })
}

async fn difference(
    registry: &Registry,
    sides: [Option<&Entry>; 2],
) -> anyhow::Result<Option<String>> {
    Ok(Some(match sides {
        [Some(a), None] => match check_name(&a.stored.subject) {
            Ok(()) => "not found on the target".to_owned(),
            Err(reason) => format!("not found on the target: {reason}"),
        },
        [None, Some(b)] if b.deleted => return Ok(None),
        [None, _] => "not found on the source".to_owned(),
        [Some(a), Some(b)] if a.stored.id != b.stored.id => {
            format!("its id is {} on the source and {} on the target", a.stored.id, b.stored.id)
        }
        [Some(a), Some(b)] if a.deleted != b.deleted => {
            format!("soft-deleted only on the {}", if a.deleted { "source" } else { "target" })
        }
        [Some(a), Some(b)]
            if is_same(registry, &b.stored.definition, &a.stored.definition).await? =>
        {
            return Ok(None);
        }
        _ => "the target has another schema".to_owned(),
    }))
}

/// The registry's own settings count only if every subject is selected.
fn settings(snapshots: &[Snapshot; 2], selects: &dyn Fn(&str) -> bool) -> Vec<[String; 2]> {
    let mut subjects = BTreeMap::<_, [Option<&Subject>; 2]>::new();
    for (side, snapshot) in snapshots.iter().enumerate() {
        for subject in snapshot.subjects.iter().filter(|it| selects(&it.name)) {
            subjects.entry(&subject.name).or_default()[side] = Some(subject);
        }
    }
    let differs = |sides: &[Option<&Subject>; 2]| match sides {
        [Some(source), Some(target)] => !agree(&source.scope.config, &target.scope.config),
        // A missing subject that has versions is reported with those.
        [Some(one), None] | [None, Some(one)] => {
            one.versions.is_empty() && one.scope.config != Settings::default()
        }
        [None, None] => false,
    };
    let names = subjects.iter().filter(|(_, sides)| differs(sides));
    let [source, target] = snapshots.each_ref().map(|it| &it.global.config);
    let global = (selects("") && !agree(source, target)).then(|| "registry".to_owned());
    let names = global.into_iter().chain(names.map(|(name, _)| format!("subject {name:?}")));
    names.map(|name| [name, "its settings differ; see `jangbu schema config`".to_owned()]).collect()
}

fn agree(source: &Settings, target: &Settings) -> bool {
    let is_expected =
        |name: &String| source.other.contains_key(name) || ALWAYS_REPORTED.contains(&name.as_str());
    covers(target, source)
        && source.compatibility == target.compatibility
        && target.other.keys().all(is_expected)
}

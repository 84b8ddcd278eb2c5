//! One registry as the copy of another: what a cluster link does to keep it so, and what `jangbu compare` finds.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail};
use futures_util::future::LocalBoxFuture;
use jangbu_client::schema::Registry;

use super::import::take;
use super::plan::{Plan, covers, describe, is_same};
use super::snapshot::{Entry, Snapshot};
use super::{counted, refusals};

/// Adds what `target` lacks, or nothing if anything conflicts. `target` must import in any mode. Returns whether the source has
/// any schema.
pub fn follow<'a>(
    source: &'a Registry,
    target: &'a Registry,
) -> LocalBoxFuture<'a, anyhow::Result<bool>> {
    Box::pin(async move {
        source.clear_cache();
        let snapshot =
            Snapshot::fetch(source).await.context("cannot read the source's registry")?;
        let plan = Plan::new(&snapshot, target, true).await?;
        if let Some(first) = plan.conflicts.first() {
            bail!("{}, such as: {first}", counted(plan.conflicts.len(), "conflict"));
        }
        for step in &plan.steps {
            take(step, target).await?;
        }
        Ok(snapshot.entries().next().is_some())
    })
}

/// How many versions the source has in the selected subjects, and each resource that differs, with the difference.
pub fn differences<'a>(
    registries: &'a [Registry; 2],
    selects: &'a dyn Fn(&str) -> bool,
) -> LocalBoxFuture<'a, anyhow::Result<(usize, Vec<[String; 2]>)>> {
    Box::pin(async move {
        let [source, target] = registries;
        let snapshots = [
            Snapshot::fetch(source).await.context("on the source")?,
            Snapshot::fetch(target).await.context("on the target")?,
        ];
        let mut versions = BTreeMap::<_, [Option<&Entry>; 2]>::new();
        for (side, snapshot) in snapshots.iter().enumerate() {
            for entry in snapshot.entries().filter(|it| selects(&it.stored.subject)) {
                versions.entry(describe(&entry.stored)).or_default()[side] = Some(entry);
            }
        }
        let mut found = settings(&snapshots, selects);
        for (name, sides) in &versions {
            found
                .extend(difference(target, *sides).await?.map(|it| [format!("schema {name}"), it]));
        }
        Ok((versions.values().filter(|[source, _]| source.is_some()).count(), found))
    })
}

async fn difference(
    registry: &Registry,
    sides: [Option<&Entry>; 2],
) -> anyhow::Result<Option<String>> {
    Ok(Some(match sides {
        [Some(a), None] => match refusals::check_name(&a.stored.subject) {
            Ok(()) => "not found on the target".to_owned(),
            Err(reason) => format!("not found on the target: {reason}"),
        },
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
fn settings([source, target]: &[Snapshot; 2], selects: &dyn Fn(&str) -> bool) -> Vec<[String; 2]> {
    let theirs: BTreeMap<_, _> =
        target.subjects.iter().map(|it| (&it.name, &it.scope.config)).collect();
    let mut names = BTreeSet::new();
    for subject in source.subjects.iter().filter(|it| selects(&it.name)) {
        let own = &subject.scope.config;
        if theirs
            .get(&subject.name)
            .is_some_and(|it| !covers(it, own) || it.compatibility != own.compatibility)
        {
            names.insert(format!("subject {:?}", subject.name));
        }
    }
    if selects("") && !covers(&target.global.config, &source.global.config) {
        names.insert("registry".to_owned());
    }
    names
        .into_iter()
        .map(|name| [name, "its settings differ; see `jangbu schema config`".to_owned()])
        .collect()
}

//! Compares a snapshot with the registry that it is imported into, and lists the steps and the conflicts.
//!
//! Nothing is written here. The steps add a version after the versions that it refers to and after the earlier ones of
//! its subject, and soft-delete it after those that refer to it.

use std::collections::{BTreeMap, HashMap, HashSet};

use jangbu_client::schema::{Definition, Mode, Registry, Settings, SubjectVersion, Tag};
use jangbu_external::schemas::{
    ALWAYS_REPORTED, Entry, Scope, Subject, check_name, covers, describe, key, kind, ordered,
    references,
};
use jangbu_schemas::contract::is_same_contract;
use jangbu_schemas::{Import, Schema};

use super::snapshot::Snapshot;
use super::{found, read_each, refusals};

/// One write. A subject of `None` is the registry itself.
#[derive(Debug)]
pub(crate) enum Step<'a> {
    Add(&'a SubjectVersion),
    SoftDelete(&'a SubjectVersion),
    Configure(Option<&'a str>, &'a Settings),
}

impl<'a> Step<'a> {
    pub(super) fn subject(&self) -> Option<&'a str> {
        match self {
            Self::Add(stored) | Self::SoftDelete(stored) => Some(&stored.subject),
            Self::Configure(subject, _) => *subject,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Plan<'a> {
    pub steps: Vec<Step<'a>>,
    /// The subject modes to copy once the steps are done.
    pub new_modes: Vec<(&'a str, Mode)>,
    /// The target's global mode under `None`, and the modes that its subjects have of their own.
    pub old_modes: BTreeMap<Option<&'a str>, Mode>,
    /// The versions that the target already has.
    pub present: usize,
    /// Those of them that are soft-deleted only in the target.
    pub deleted_in_target: usize,
    /// The subjects, or the registry, with the names of the settings that only the target has.
    pub surplus: Vec<(Option<&'a str>, Vec<String>)>,
    /// Everything that prevents the import.
    pub conflicts: Vec<String>,
    /// Whether one of them is a schema that does not parse.
    pub has_invalid_schema: bool,
}

impl<'a> Plan<'a> {
    pub(crate) async fn new(
        source: &'a Snapshot,
        target: &Registry,
        with_settings: bool,
    ) -> anyhow::Result<Self> {
        let existing = read_each(&source.subjects, "subjects compared", async |subject| {
            if check_name(&subject.name).is_err() {
                let name = subject.name.clone();
                return Ok(Subject { name, scope: Scope::default(), versions: Vec::new() });
            }
            Subject::fetch(target, &subject.name).await
        });
        let (existing, global) = (existing.await?, Scope::fetch(target, None).await?);
        let mut plan = Self { conflicts: id_conflicts(source, target).await?, ..Self::default() };
        plan.add_versions(source, &existing);

        let subjects = (source.subjects.iter().zip(&existing))
            .map(|(wanted, has)| (Some(wanted.name.as_str()), &wanted.scope, &has.scope));
        for (subject, wanted, has) in subjects.chain([(None, &source.global, &global)]) {
            plan.old_modes.extend(has.mode.map(|mode| (subject, mode)));
            if !with_settings {
                continue;
            }
            if !covers(&has.config, &wanted.config) {
                plan.steps.push(Step::Configure(subject, &wanted.config));
            }
            let names = surplus(subject, &has.config, &wanted.config, &source.global.config);
            if !names.is_empty() {
                plan.surplus.push((subject, names));
            }
            if wanted.mode != has.mode {
                plan.new_modes.extend(subject.zip(wanted.mode));
            }
        }
        for (wanted, has) in source.subjects.iter().zip(&existing) {
            if has.scope.alias().is_some() && !wanted.versions.is_empty() {
                plan.conflicts.push(format!("{:?} is an alias in the target", has.name));
            }
        }
        let refusals = refusals::find(source, &plan.steps, target).await?;
        plan.has_invalid_schema = refusals.iter().any(|it| it.contains(refusals::INVALID));
        plan.conflicts.extend(refusals);
        Ok(plan)
    }

    fn add_versions(&mut self, source: &'a Snapshot, existing: &[Subject]) {
        let existing: HashMap<_, _> =
            existing.iter().flat_map(|subject| &subject.versions).map(|it| (key(it), it)).collect();
        let referenced: HashSet<_> = source.entries().flat_map(references).collect();
        let mut deferred = Vec::new();
        for entry in ordered(source.entries()) {
            let (stored, has) = (&entry.stored, existing.get(&key(entry)));
            match has {
                None => self.steps.push(Step::Add(stored)),
                Some(has) if has.stored.id != stored.id => self.conflicts.push(format!(
                    "{} has id {} in the source, but id {} in the target",
                    describe(stored),
                    stored.id,
                    has.stored.id
                )),
                Some(has) => {
                    self.present += 1;
                    self.deleted_in_target += usize::from(has.deleted && !entry.deleted);
                }
            }
            // As early as possible, because a later version of the subject may have the same schema.
            if entry.deleted && has.is_none_or(|has| !has.deleted) {
                let steps =
                    if referenced.contains(&key(entry)) { &mut deferred } else { &mut self.steps };
                steps.push(Step::SoftDelete(stored));
            }
        }
        self.steps.extend(deferred.into_iter().rev());
    }
}

/// The names of the settings that the target `has` and the source lacks. `global` are those of the source's registry.
fn surplus(
    subject: Option<&str>,
    has: &Settings,
    wanted: &Settings,
    global: &Settings,
) -> Vec<String> {
    // A registry always has a level.
    let has_level =
        subject.is_some() && has.compatibility.is_some() && wanted.compatibility.is_none();
    let others = has.other.iter().filter(|(name, value)| {
        let is_inherited = match global.other.get(*name) {
            Some(inherited) => inherited == *value,
            None => value.as_bool() == Some(false) || value.as_str() == Some("STRICT"),
        };
        let is_implied = is_inherited && ALWAYS_REPORTED.contains(&name.as_str());
        !is_implied && !wanted.other.contains_key(*name)
    });
    let level = has_level.then(|| "compatibility".to_owned());
    level.into_iter().chain(others.map(|(name, _)| name.clone())).collect()
}

/// The ids that stand for another schema in the target, or for two in the source.
async fn id_conflicts(source: &Snapshot, target: &Registry) -> anyhow::Result<Vec<String>> {
    let (mut by_id, mut conflicts) = (BTreeMap::new(), Vec::new());
    // Each context has its own ids, and its subjects are refused anyway.
    for Entry { stored, .. } in source.entries().filter(|it| check_name(&it.stored.subject).is_ok())
    {
        let first = *by_id.entry(stored.id).or_insert(stored);
        if first.definition != stored.definition {
            let (id, first, second) = (stored.id, describe(first), describe(stored));
            conflicts
                .push(format!("id {id} has different schemas in the source: {first} and {second}"));
        }
    }
    let firsts: Vec<_> = by_id.into_values().collect();
    let taken = read_each(&firsts, "ids compared", async |stored| {
        let Some(has) = found(target.schema(Tag::Id(stored.id)).await)? else { return Ok(None) };
        if is_same(target, &has, &stored.definition).await? {
            return Ok(None);
        }
        let usage = found(target.usages(stored.id).await)?.into_iter().flatten().next();
        let other = usage.map_or_else(
            || "a soft-deleted version".to_owned(),
            |(subject, version)| format!("{subject:?} version {version}"),
        );
        let (id, own) = (stored.id, describe(stored));
        Ok(Some(format!(
            "id {id} is {own} in the source, but a different schema ({other}) in the target"
        )))
    });
    conflicts.extend(taken.await?.into_iter().flatten());
    Ok(conflicts)
}

/// Registries store one schema in different spellings, so texts that differ are compared parsed.
pub(super) async fn is_same(
    target: &Registry,
    has: &Definition,
    wanted: &Definition,
) -> anyhow::Result<bool> {
    let [own, other] = [has, wanted].map(|it| it.references.iter().collect::<HashSet<_>>());
    if has.schema_type != wanted.schema_type
        || own != other
        || !is_same_contract([has, wanted].map(|it| [&it.metadata, &it.rule_set]))
    {
        return Ok(false);
    }
    if has.schema == wanted.schema {
        return Ok(true);
    }
    let dependencies = target.dependencies(has).await?;
    let imports: Vec<_> = (dependencies.iter())
        .map(|each| Import { name: &each.name, text: &each.target.definition.schema })
        .collect();
    let identity = |of: &Definition| {
        Schema::parse(kind(of.schema_type), &of.schema, &imports).ok().map(|it| it.identity())
    };
    Ok(identity(has).is_some_and(|has| Some(has) == identity(wanted)))
}

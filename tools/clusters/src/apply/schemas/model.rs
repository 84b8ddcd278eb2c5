//! The registry as it will be after the writes that are planned so far.
//!
//! The registry can check a schema only against what it already has. One that depends on a planned version or setting is
//! checked here, with the same parsers and rules.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use jangbu_client::schema::{Compatibility, Definition, Error, Mode, Registry, SubjectVersion};
use jangbu_external::schemas::{self, Scope, found, kind};
use jangbu_schemas::contract::is_same_contract;
use jangbu_schemas::{Policy, Schema};
use jangbu_terminal::progress::read_each;
use serde_json::{Value, json};

use crate::apply::file::schemas::{LATEST, Version};
use crate::registry_checks::check_version;

/// Why the registry would refuse a schema.
type Verdict<T> = Result<T, String>;

pub(super) struct Model {
    global: Subject,
    subjects: BTreeMap<String, Subject>,
}

#[derive(Default)]
struct Subject {
    scope: Scope,
    /// Whether a write to it is planned.
    is_touched: bool,
    versions: BTreeMap<i32, Stored>,
    /// The version of its last entry in the file so far.
    declared: Option<i32>,
}

struct Stored {
    definition: Definition,
    is_live: bool,
    is_planned: bool,
}

impl Subject {
    /// Newest first.
    fn live(&self) -> impl Iterator<Item = (i32, &Stored)> {
        self.versions.iter().rev().filter(|(_, it)| it.is_live).map(|(number, it)| (*number, it))
    }
}

fn referenced(definition: &Definition) -> impl Iterator<Item = String> {
    definition.references.iter().map(|to| to.subject.clone())
}

impl Model {
    pub(super) async fn fetch(
        registry: &Registry,
        listed: &BTreeSet<String>,
        versions: &[&Version],
    ) -> anyhow::Result<Self> {
        let global = Subject { scope: Scope::fetch(registry, None).await?, ..Subject::default() };
        let mut model = Self { global, subjects: BTreeMap::new() };
        let names = versions.iter().flat_map(|it| referenced(&it.definition));
        model.load(registry, names.chain(listed.iter().cloned()).collect()).await?;
        Ok(model)
    }

    /// Reads these subjects and all that they refer to.
    pub(super) async fn load(
        &mut self,
        registry: &Registry,
        mut names: BTreeSet<String>,
    ) -> anyhow::Result<()> {
        while !names.is_empty() {
            let next = Vec::from_iter(std::mem::take(&mut names));
            let read = read_each(&next, "subjects read", async |name| {
                schemas::Subject::fetch(registry, name).await
            });
            for schemas::Subject { name, scope, versions } in read.await? {
                names.extend(versions.iter().flat_map(|it| referenced(&it.stored.definition)));
                let versions = versions.into_iter().map(|it| {
                    let SubjectVersion { version, definition, .. } = it.stored;
                    (version, Stored { definition, is_live: !it.deleted, is_planned: false })
                });
                self.subjects.insert(
                    name,
                    Subject { scope, versions: versions.collect(), ..Subject::default() },
                );
            }
            names.retain(|name| !self.has(name));
        }
        Ok(())
    }

    pub(super) fn has(&self, subject: &str) -> bool {
        self.subjects.contains_key(subject)
    }

    fn subject_mut(&mut self, subject: Option<&str>) -> &mut Subject {
        match subject {
            Some(name) => self.subjects.entry(name.to_owned()).or_default(),
            None => &mut self.global,
        }
    }

    pub(super) fn scope_mut(&mut self, subject: Option<&str>) -> &mut Scope {
        &mut self.subject_mut(subject).scope
    }

    pub(super) fn touch(&mut self, subject: Option<&str>) {
        self.subject_mut(subject).is_touched = true;
    }

    pub(super) fn mode(&self, subject: Option<&str>) -> Mode {
        match self.global.scope.mode {
            Some(Mode::ReadOnlyOverride) => Mode::ReadOnlyOverride,
            global => subject
                .and_then(|it| self.subjects.get(it)?.scope.mode)
                .or(global)
                .unwrap_or(Mode::ReadWrite),
        }
    }

    pub(super) fn import(&mut self, version: &SubjectVersion, is_live: bool) {
        let stored = Stored { definition: version.definition.clone(), is_live, is_planned: true };
        let subject = self.subject_mut(Some(&version.subject));
        subject.versions.insert(version.version, stored);
        subject.is_touched = true;
    }

    /// The new version's number and its definition with resolved references, or `None` if the subject has the schema.
    pub(super) async fn register(
        &mut self,
        registry: &Registry,
        name: &str,
        declared: &Definition,
    ) -> anyhow::Result<Verdict<Option<(i32, Definition)>>> {
        let mut definition = declared.clone();
        let known = match self.resolve(&mut definition) {
            Ok(false) => match self.ask(registry, name, &definition).await {
                Err(error @ Error::Rejected { status: 400 | 403 | 409 | 413 | 422, .. }) => {
                    Err(error.to_string())
                }
                other => other?,
            },
            Ok(true) => self.judge(name, &definition),
            Err(reason) => Err(reason),
        };
        Ok(known.map(|known| {
            let subject = self.subject_mut(Some(name));
            let last = subject.versions.keys().next_back().copied().unwrap_or(0);
            let (number, is_planned) = (known.unwrap_or(last.saturating_add(1)), known.is_none());
            let stored = Stored { definition: definition.clone(), is_live: true, is_planned };
            subject.versions.entry(number).or_insert(stored);
            subject.declared = Some(number);
            subject.is_touched |= is_planned;
            is_planned.then_some((number, definition))
        }))
    }

    /// Gives each reference its version, and returns whether any of them is only planned.
    fn resolve(&self, definition: &mut Definition) -> Verdict<bool> {
        let mut is_planned = false;
        for to in &mut definition.references {
            let subject = &self.subjects[&to.subject];
            let wanted = if to.version == LATEST { subject.declared } else { Some(to.version) };
            let target = subject.live().find(|(number, _)| wanted.is_none_or(|it| it == *number));
            let Some((number, stored)) = target else {
                return Err(format!(
                    "reference {} is neither in the registry nor earlier in the file",
                    to.name
                ));
            };
            to.version = number;
            is_planned |= stored.is_planned;
        }
        Ok(is_planned)
    }

    /// The version that has this schema, or `None` if it can be added.
    async fn ask(
        &self,
        registry: &Registry,
        name: &str,
        definition: &Definition,
    ) -> Result<Verdict<Option<i32>>, Error> {
        if let Some(existing) = found(registry.lookup(name, definition).await)? {
            return Ok(Ok(Some(existing.version)));
        }
        if let Some(number) = self.find(name, definition) {
            return Ok(Ok(Some(number)));
        }
        let subject = &self.subjects[name];
        let is_current = !(subject.is_touched || self.global.is_touched);
        // A subject without versions has nothing to conflict with, so the registry only validates.
        if (is_current || subject.live().all(|(_, it)| it.is_planned))
            && let Some(verdict) = found(registry.check(name, definition, None).await)?
        {
            if !verdict.is_compatible {
                return Ok(Err(format!(
                    "invalid or incompatible schema: {}",
                    verdict.messages.join("; ")
                )));
            }
            if is_current && subject.live().next().is_some() {
                return Ok(Ok(None));
            }
        }
        Ok(self.judge(name, definition))
    }

    /// The version that an entry stands for. What the entry omits may have been inherited from any earlier version.
    fn find(&self, name: &str, wanted: &Definition) -> Option<i32> {
        let identity = self.parse(wanted).ok()?.identity();
        let is_same = |old: &Definition| {
            let metadata = if wanted.metadata.is_some() { wanted } else { old };
            let rules = if wanted.rule_set.is_some() { wanted } else { old };
            (old.schema_type, &old.references) == (wanted.schema_type, &wanted.references)
                && is_same_contract([
                    [&old.metadata, &old.rule_set],
                    [&metadata.metadata, &rules.rule_set],
                ])
                && self.parse(old).is_ok_and(|old| old.identity() == identity)
        };
        self.subjects[name].live().find(|(_, it)| is_same(&it.definition)).map(|(number, _)| number)
    }

    /// As [`Self::ask`], without the registry.
    fn judge(&self, name: &str, definition: &Definition) -> Verdict<Option<i32>> {
        let (subject, new) = (&self.subjects[name], self.parse(definition)?);
        let [own, global] = [subject, &self.global].map(|it| &it.scope.config);
        let setting =
            |key: &str| own.other.get(key).or(global.other.get(key)).and_then(Value::as_str);
        let group = |of: &Definition| {
            of.metadata.as_ref()?["properties"].get(setting("compatibilityGroup")?).cloned()
        };
        if let Some(number) = self.find(name, definition) {
            return Ok(Some(number));
        }
        check_version(json!(definition).to_string().as_bytes())?;
        if [own, global].iter().find_map(|it| it.other.get("validateNewSchemas"))
            != Some(&json!(false))
        {
            new.check_new().map_err(|error| format!("invalid schema: {error}"))?;
        }
        let level = own.compatibility.or(global.compatibility).unwrap_or(Compatibility::Backward);
        let (backward, forward, reach) = rules(level);
        let policy = if setting("compatibilityPolicy") == Some("LENIENT") {
            Policy::Lenient
        } else {
            Policy::Strict
        };
        let wanted = group(definition);
        let peers =
            subject.live().filter(|(_, it)| wanted.is_none() || group(&it.definition) == wanted);
        for (number, stored) in peers.take(reach) {
            let old = self.parse(&stored.definition)?;
            let pairs =
                backward.then_some((&new, &old)).into_iter().chain(forward.then_some((&old, &new)));
            let reasons: Vec<_> = pairs
                .flat_map(|(reader, writer)| reader.incompatibilities(writer, policy))
                .collect();
            if let Some(reason) = reasons.first() {
                return Err(format!("incompatible with version {number} under {level}: {reason}"));
            }
        }
        Ok(None)
    }

    fn parse(&self, definition: &Definition) -> Verdict<Schema> {
        let imports = schemas::imports(definition, |to| {
            Some(&self.subjects.get(to.subject)?.versions.get(&to.version)?.definition)
        })?;
        let parsed = Schema::parse(kind(definition.schema_type), &definition.schema, &imports);
        parsed.map_err(|error| format!("invalid schema: {error}"))
    }

    /// The live versions of these subjects, each before those that it refers to.
    pub(super) fn deletion_order(&self, names: &[String]) -> Vec<(String, i32)> {
        let versions = names.iter().flat_map(|name| {
            self.subjects[name].live().map(move |(number, it)| ((name, number), it))
        });
        let (mut left, mut order): (Vec<_>, _) = (versions.collect(), Vec::new());
        loop {
            let references = left.iter().flat_map(|&(_, it)| &it.definition.references);
            let used: HashSet<_> = references.map(|to| (&to.subject, to.version)).collect();
            let count = order.len();
            let unused = left.extract_if(.., |(key, _)| !used.contains(key));
            order.extend(unused.map(|((name, number), _)| (name.clone(), number)));
            if order.len() == count {
                return order;
            }
        }
    }
}

/// Whether a new version must read old data, whether old versions must read its data, and how many of them count.
fn rules(level: Compatibility) -> (bool, bool, usize) {
    match level {
        Compatibility::None => (false, false, 0),
        Compatibility::Backward => (true, false, 1),
        Compatibility::BackwardTransitive => (true, false, usize::MAX),
        Compatibility::Forward => (false, true, 1),
        Compatibility::ForwardTransitive => (false, true, usize::MAX),
        Compatibility::Full => (true, true, 1),
        Compatibility::FullTransitive => (true, true, usize::MAX),
    }
}

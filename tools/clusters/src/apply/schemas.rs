//! Plans and makes the changes to the schema registry.
//!
//! Versions with an id are imported first, as by `jangbu schema import`. The others are then registered in the file's
//! order, unless their subject has them. Pruning soft-deletes whole subjects, so their records stay readable.

mod model;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use jangbu_cli::apply::Kind;
use jangbu_client::schema::{Definition, Mode, Registry, Settings};
use jangbu_external::schemas::{describe, found};
use jangbu_schemas::contract::is_same_contract;
use jangbu_terminal::progress::{Progress, Unit};
use serde_json::{Value, json};

use self::model::Model;
use super::file::ClusterFile;
use super::file::schemas::{Scope, Version};
use super::review::{Action, Field, Review};
use crate::schema::import;
use crate::schema::plan::{self as imports, Step};
use crate::schema::snapshot::{FORMAT, Snapshot};

pub(super) struct Plan<'a> {
    registry: &'a Registry,
    /// The versions with ids, if any of them is missing.
    pinned: Option<Snapshot>,
    writes: Vec<Write<'a>>,
}

enum Write<'a> {
    Mode(Option<&'a str>, Mode),
    Configure(Option<&'a str>, &'a Settings),
    Register(&'a str, Box<Definition>),
    Delete(String, i32),
}

impl<'a> Plan<'a> {
    pub(super) async fn new(
        file: &'a ClusterFile,
        registry: &'a Registry,
        review: &mut Review,
    ) -> anyhow::Result<Self> {
        registry.clear_cache();
        let entries = file.schemas.as_deref().unwrap_or_default();
        let versions: Vec<_> = entries.iter().filter_map(|(_, version)| version.as_ref()).collect();
        let listed: BTreeSet<_> = entries.iter().filter_map(|(it, _)| it.subject.clone()).collect();
        let mut model = Model::fetch(registry, &listed, &versions).await?;
        let pinned = pinned(&versions, registry, &mut model, review).await?;
        let (mut plan, mut locks) = (Self { registry, pinned, writes: Vec::new() }, Vec::new());
        for scope in file.registry.iter().chain(entries.iter().map(|(scope, _)| scope)) {
            locks.extend(plan.configure(scope, &mut model, review));
        }
        let mut progress = Progress::new(versions.len() as u64, Unit::Items("schemas checked"));
        for (done, version) in (1..).zip(versions).filter(|(_, version)| version.pin.is_none()) {
            plan.register(version, &mut model, review).await?;
            if progress.is_due() {
                progress.show(done, 0);
            }
        }
        progress.finish();
        plan.writes.extend(locks);
        if file.schemas.is_some() {
            plan.prune(&mut model, review).await?;
        }
        if model.mode(None) == Mode::Import {
            review.warn(0, "the registry is in IMPORT mode; if no import is running, use `jangbu schema config --mode readwrite`");
        }
        Ok(plan)
    }

    /// Returns the write of a mode that must wait for the subject's registrations.
    fn configure(
        &mut self,
        scope: &'a Scope,
        model: &mut Model,
        review: &mut Review,
    ) -> Option<Write<'a>> {
        let subject = scope.subject.as_deref();
        let has = model.scope_mut(subject);
        let (old, new) = (json!(has.config), json!(scope.config));
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let differing = new
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(key, it)| !is_same(key, [&old[*key], *it]));
        let mut fields: Vec<_> = differing
            .map(|(key, it)| Field::new(key, old.get(key).map(text), Some(text(it))))
            .collect();
        let (is_changed, mode) =
            (!fields.is_empty(), scope.mode.filter(|it| Some(*it) != has.mode));
        fields.extend(mode.map(|mode| Field::new("mode", has.mode, Some(mode))));
        has.config.compatibility = scope.config.compatibility.or(has.config.compatibility);
        has.config.other.extend(scope.config.other.clone());
        if mode == Some(Mode::ReadWrite) {
            has.mode = mode;
            self.writes.push(Write::Mode(subject, Mode::ReadWrite));
        }
        if is_changed {
            check_writable(model, subject, scope.line, review);
            model.touch(subject);
            self.writes.push(Write::Configure(subject, &scope.config));
        }
        let kind = if subject.is_some() { "subject" } else { "registry" };
        review.change(Action::Update, kind, subject.unwrap_or("settings"), fields);
        mode.filter(|mode| *mode != Mode::ReadWrite).map(|mode| Write::Mode(subject, mode))
    }

    async fn register(
        &mut self,
        version: &'a Version,
        model: &mut Model,
        review: &mut Review,
    ) -> anyhow::Result<()> {
        let Version { subject, line, .. } = version;
        match model.register(self.registry, subject, &version.definition).await? {
            Ok(None) => {}
            Ok(Some((number, definition))) => {
                check_writable(model, Some(subject), *line, review);
                let fields = vec![Field::new("version", None, Some(number))];
                review.change(Action::Create, "schema", subject, fields);
                self.writes.push(Write::Register(subject, Box::new(definition)));
            }
            Err(reason) => review.refuse(*line, format!("subject {subject}: {reason}")),
        }
        Ok(())
    }

    /// The model has the file's subjects and those that they refer to, all of which stay.
    async fn prune(&mut self, model: &mut Model, review: &mut Review) -> anyhow::Result<()> {
        let mut names = self.registry.subjects(false).await?;
        names.retain(|name| !model.has(name) && review.prunes(Kind::Schemas));
        model.load(self.registry, names.iter().cloned().collect()).await?;
        for name in &names {
            check_writable(model, Some(name), 0, review);
            review.change(Action::Delete, "subject", name, Vec::new());
        }
        let versions = model.deletion_order(&names).into_iter();
        self.writes.extend(versions.map(|(name, version)| Write::Delete(name, version)));
        Ok(())
    }

    pub(super) async fn import(&self) -> anyhow::Result<()> {
        let Some(pinned) = &self.pinned else { return Ok(()) };
        let plan = imports::Plan::new(pinned, self.registry, false).await?;
        anyhow::ensure!(plan.conflicts.is_empty(), "the registry changed after it was compared");
        import::apply(&plan, self.registry, false).await
    }

    pub(super) async fn execute(&self) -> anyhow::Result<()> {
        let mut progress =
            Progress::new(self.writes.len() as u64, Unit::Items("registry changes made"));
        let registry = self.registry;
        for (done, write) in (1..).zip(&self.writes) {
            match write {
                Write::Mode(subject, mode) => registry.set_mode(*subject, *mode, true).await?,
                Write::Configure(subject, config) => {
                    registry.set_settings(*subject, config).await?
                }
                Write::Register(subject, definition) => {
                    let registered = registry.register(subject, definition).await;
                    registered
                        .with_context(|| format!("cannot register a schema of {subject:?}"))?;
                }
                Write::Delete(subject, version) => {
                    found(registry.delete_version(subject, *version, false).await)?;
                }
            }
            if progress.is_due() {
                progress.show(done, 0);
            }
        }
        progress.finish();
        Ok(())
    }
}

/// Whether two values of a setting differ at most in spelling.
fn is_same(name: &str, values: [&Value; 2]) -> bool {
    let [a, b] = values.map(|value| Some(value.clone()));
    match name {
        "defaultMetadata" | "overrideMetadata" => is_same_contract([[&a, &None], [&b, &None]]),
        "defaultRuleSet" | "overrideRuleSet" => is_same_contract([[&None, &a], [&None, &b]]),
        "compatibilityPolicy" => values[0].to_string().eq_ignore_ascii_case(&values[1].to_string()),
        _ => a == b,
    }
}

fn check_writable(model: &Model, subject: Option<&str>, line: usize, review: &mut Review) {
    let (mode, what) = (model.mode(subject), subject.unwrap_or("the registry"));
    if mode != Mode::ReadWrite {
        review.meets_import |= mode == Mode::Import;
        review.refuse(
            line,
            format!("{what} is in {mode} mode; change that with `jangbu schema config`"),
        );
    }
}

/// Checks the versions that have ids, and adds them to the model. `None` if the registry has all of them.
async fn pinned(
    versions: &[&Version],
    registry: &Registry,
    model: &mut Model,
    review: &mut Review,
) -> anyhow::Result<Option<Snapshot>> {
    let (mut subjects, mut lines) = (BTreeMap::<_, Vec<Value>>::new(), BTreeMap::new());
    for Version { line, subject, definition, pin } in versions.iter().copied() {
        let Some(pin) = pin else { continue };
        let mut entry = json!(definition);
        (entry["subject"], entry["version"]) = (json!(subject), json!(pin.version));
        (entry["id"], entry["guid"]) = (json!(pin.id), json!(pin.guid));
        entry["deleted"] = json!(pin.deleted);
        subjects.entry(subject).or_default().push(entry);
        lines.insert((subject, pin.version), *line);
    }
    let subjects: Value =
        subjects.iter().map(|(name, all)| json!({ "name": name, "versions": all })).collect();
    let snapshot: Snapshot =
        serde_json::from_value(json!({ "format": FORMAT, "subjects": subjects }))?;
    let plan = imports::Plan::new(&snapshot, registry, false).await?;
    let described = snapshot.entries().map(|it| &it.stored);
    let described: Vec<_> =
        described.map(|it| (describe(it), lines[&(&it.subject, it.version)])).collect();
    for conflict in &plan.conflicts {
        // The first version that it names; "version 1" is also the start of "version 10".
        let named = described.iter().filter_map(|(name, line)| {
            Some((conflict.find(name)?, usize::MAX - name.len(), *line))
        });
        review.refuse(named.min().map_or(0, |(.., line)| line), conflict);
    }
    for step in &plan.steps {
        let (action, stored) = match *step {
            Step::Add(stored) => (Action::Create, stored),
            Step::SoftDelete(stored) => (Action::Delete, stored),
            Step::Configure(..) => continue,
        };
        let fields = [("version", stored.version), ("id", stored.id)];
        let fields = fields.map(|(name, value)| Field::new(name, None, Some(value)));
        review.change(action, "schema", &stored.subject, fields.into());
        model.import(stored, action == Action::Create);
    }
    Ok((!plan.steps.is_empty()).then_some(snapshot))
}

//! One round of a link's schema copy: what may change, and the writes.
//!
//! Invariants:
//! - Nothing is deleted permanently, and the registry replaces a version only once a holding subject has its schema. So
//!   every id keeps resolving, wherever a round ends and however rounds interleave.
//! - A round keeps no state. The next one repairs what a round with an outdated view has written.
//! - A subject that the target has, and that the source does not own, is never written.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};
use jangbu_client_core::schema::{Reference, Registry, Settings, SubjectVersion};
use jangbu_external::schemas::catalog::{
    Catalog, Meanings, holding_place, is_holding, refers_to_holding,
};
use jangbu_external::schemas::{
    ALWAYS_REPORTED, Entry, Scope, Subject, add, check_name, context, covers, found, ordered,
    soft_delete,
};
use jangbu_schemas::subject::LAST_ID_SUBJECT;
use serde_json::{Value, json};

use super::side::Side;
use super::{Copied, Options, Skipped};
use crate::follow::enforcement::SOURCE_SECURED;

/// Stands for the registry itself in [`Copied::skipped`].
const GLOBAL: &str = "(global)";

/// The outer error ends the round. The inner one is why one subject is skipped.
type Outcome = anyhow::Result<Result<(), Skipped>>;

fn skipped(reason: impl Into<String>, remedy: &'static str) -> Skipped {
    Skipped { reason: reason.into(), remedy, is_clash: false }
}

pub(super) async fn run(
    source: &Registry,
    target: &Registry,
    source_owns: &dyn Fn(&str) -> bool,
    Options { is_dry, lasting, open_source }: &Options,
) -> anyhow::Result<Copied> {
    // The target first, so that a subject which another node has just copied does not look like its own.
    let mut target = Side::list(target, "target").await?;
    let mut source = Side::list(source, "source").await?;
    let valid = source.configured.iter().filter(|name| check_name(name).is_ok());
    let names: BTreeSet<_> = valid.chain(&target.configured).cloned().collect();
    target.read(names.into_iter().collect()).await?;
    // A list leaves out what the caller may not read, so only a request for the subject shows that it was deleted.
    let live = target.entries().filter(|it| !it.deleted).map(|it| &it.stored.subject);
    let aliases = target.subjects.values().filter(|it| it.scope.alias().is_some());
    let aliases: Vec<_> = aliases.map(|it| &it.name).collect();
    let names =
        live.chain(aliases.iter().copied()).filter(|name| !is_holding(name) && source_owns(name));
    let names = names.chain(&source.configured);
    // Each context has its own ids, which mean nothing here.
    let names = names.filter(|name| context::of(name).is_empty());
    source.read(names.cloned().collect::<BTreeSet<_>>().into_iter().collect()).await?;
    if let Some(cluster) = open_source {
        ensure!(!cluster.enforces_acls().await.map_err(anyhow::Error::msg)?, SOURCE_SECURED);
    }

    let is_kept = |name: &&String| !is_holding(name) && !source_owns(name);
    let present =
        target.entries().map(|it| &it.stored.subject).chain(&target.listed).chain(aliases);
    let mut lasting = lasting.clone();
    for Entry { stored, .. } in ordered(target.entries()).into_iter().rev().filter(|it| !it.deleted)
    {
        if lasting.contains(&stored.subject) {
            lasting.extend(stored.definition.references.iter().map(|to| to.subject.clone()));
        }
    }
    let mut round = Round {
        kept: present.filter(is_kept).map(String::as_str).collect(),
        wanted: source.catalog(),
        has: target.catalog(),
        meanings: Meanings::default(),
        skipped: BTreeMap::new(),
        trimmed: BTreeSet::new(),
        source: &source,
        target: &target,
        lasting,
    };
    round.note_unusable();
    let own = round.find_own();
    let mut copyable = ordered(source.entries());
    copyable.retain(|entry| !round.note_clash(&entry.stored));
    if !is_dry {
        round.write(&copyable).await?;
    }
    // A copy stays one when the source hides or deletes its version.
    let earlier =
        target.entries().map(|it| &it.stored).filter(|it| !round.kept.contains(&*it.subject));
    let earlier = earlier.map(|it| it.id).filter(|id| round.wanted.schema(*id).is_none());
    let copied =
        copyable.iter().map(|it| it.stored.id).filter(|id| round.has.schema(*id).is_some());
    let (ids, has_schemas) = (copied.chain(earlier).collect(), !source.listed.is_empty());
    let highest_id = round.wanted.highest_id().max(round.has.highest_id()).unwrap_or(0);
    Ok(Copied { has_schemas, skipped: round.skipped, ids, highest_id, own })
}

struct Round<'a> {
    source: &'a Side<'a>,
    target: &'a Side<'a>,
    /// The target's subjects that the source does not own.
    kept: BTreeSet<&'a str>,
    /// With the subjects that they refer to.
    lasting: BTreeSet<String>,
    wanted: Catalog,
    /// The target, with this round's writes.
    has: Catalog,
    meanings: Meanings,
    skipped: BTreeMap<String, Skipped>,
    /// The subjects in which this round has soft-deleted a version.
    trimmed: BTreeSet<String>,
}

impl Round<'_> {
    async fn write(&mut self, entries: &[&Entry]) -> anyhow::Result<()> {
        // A version cannot be replaced while a live one refers to it.
        self.retire(|entry| !entry.stored.definition.references.is_empty()).await?;
        for entry in entries {
            self.copy(entry).await?;
        }
        for (name, reason) in self.retire(|_| true).await? {
            self.skip(&name, reason);
        }
        self.configure().await?;
        if let Err(reason) = self.reserve_ids().await? {
            let reason = format!("{reason}, so after a failover new ids may repeat the source's");
            self.skip(GLOBAL, skipped(reason, "check both registries"));
        }
        Ok(())
    }

    /// The first reason for a subject counts.
    fn skip(&mut self, subject: &str, reason: Skipped) {
        self.skipped.entry(subject.to_owned()).or_insert(reason);
    }

    fn note_unusable(&mut self) {
        let (source, target) = (self.source, self.target);
        for name in &source.listed {
            if let Err(reason) = check_name(name) {
                let remedy = "register its schemas under another subject on the source";
                self.skip(name, skipped(format!("its name is not valid here ({reason})"), remedy));
            }
        }
        for (name, reason) in &source.unread {
            let remedy = "check that the link's principal may read it";
            self.skip(name, skipped(format!("on the source: {reason}"), remedy));
        }
        for (name, reason) in &target.unread {
            if source.listed.contains(name) || !self.kept.contains(name.as_str()) {
                let reason = format!("on this cluster: {reason}");
                self.skip(name, skipped(reason, "check this registry"));
            }
        }
        for name in &source.configured {
            let [wanted, has] = [source, target]
                .map(|side| side.subjects.get(name).and_then(|it| it.scope.alias()));
            let (reason, remedy) = match [wanted.is_some(), has.is_some()] {
                [true, _] if wanted != has && self.kept.contains(name.as_str()) => (
                    "it is an alias on the source, and a subject of this cluster's own",
                    "remove one of them",
                ),
                [true, _] if target.listed.contains(name) || !source.listed.contains(name) => {
                    continue;
                }
                [true, _] => (
                    "an alias hides its versions on the source",
                    "remove the alias until they are copied",
                ),
                [_, true] if self.kept.contains(name.as_str()) || target.listed.contains(name) => {
                    ("it is an alias here, but not on the source", "remove the alias here")
                }
                _ if source.complete(name).is_none() => {
                    ("it was deleted on the source while it was read", "the link retries")
                }
                _ => continue,
            };
            self.skip(name, skipped(reason, remedy));
        }
    }

    /// The kept subjects that are not copies. Notes those that differ from the source's.
    fn find_own(&mut self) -> Vec<String> {
        let mut own = Vec::new();
        for name in self.kept.clone() {
            let (Some(wanted), Some(has)) =
                (self.source.complete(name), self.target.complete(name))
            else {
                let aliases = [self.source, self.target]
                    .map(|side| side.subjects.get(name).and_then(|it| it.scope.alias()));
                if aliases[0].is_none() || aliases[0] != aliases[1] {
                    own.push(name.to_owned());
                }
                continue;
            };
            if let Some(number) = self.conflict(has) {
                own.push(name.to_owned());
                let reason = format!(
                    "this cluster has its own subject of this name, and version {number} is not the source's"
                );
                let remedy = "delete the subject here permanently once no record uses its ids";
                self.skip(name, skipped(reason, remedy));
            } else if self.lags(wanted, has) {
                let reason = "this cluster's subject lacks changes of the source's, and the link does not own it";
                self.skip(name, skipped(reason, "if that lasts, delete the subject here permanently, and it is copied again"));
            }
        }
        own
    }

    /// The first version of the target's subject that contradicts the source.
    fn conflict(&self, has: &Subject) -> Option<i32> {
        let differs = |entry: &&Entry| {
            let SubjectVersion { subject, version, id, .. } = &entry.stored;
            match self.wanted.version(subject, *version) {
                Some(wanted) => wanted.id != *id || !self.means_the_same(*id),
                None => !entry.deleted,
            }
        };
        has.versions.iter().find(differs).map(|entry| entry.stored.version)
    }

    fn lags(&self, wanted: &Subject, has: &Subject) -> bool {
        let is_copied = |entry: &Entry| {
            let found = self.has.version(&wanted.name, entry.stored.version);
            found.is_some_and(|it| it.deleted == entry.deleted)
        };
        !wanted.versions.iter().all(is_copied) || !covers(&has.scope.config, &wanted.scope.config)
    }

    /// Whether both registries have `id`, for the same schema.
    fn means_the_same(&self, id: i32) -> bool {
        let pair = self.wanted.schema(id).zip(self.has.schema(id));
        pair.is_some_and(|it| self.meanings.are_same_ids([&self.wanted, &self.has], it.into()))
    }

    /// Whether the versions of `subject` follow the source in this round.
    fn follows(&self, subject: &str) -> bool {
        !is_holding(subject)
            && !self.kept.contains(subject)
            && self.source.complete(subject).is_some()
            && self.target.complete(subject).is_some()
    }

    /// Soft-deletes the selected versions that are not live on the source, referrers first. Returns the failures.
    async fn retire(
        &mut self,
        selects: fn(&Entry) -> bool,
    ) -> anyhow::Result<Vec<(String, Skipped)>> {
        let (target, mut failures) = (self.target, Vec::new());
        for entry in ordered(target.entries()).into_iter().rev().filter(|it| selects(it)) {
            let stored @ SubjectVersion { subject, version, id, .. } = &entry.stored;
            let [is_wanted, is_live] = [&self.wanted, &self.has]
                .map(|it| it.version(subject, *version).is_some_and(|v| v.id == *id && !v.deleted));
            let is_wanted = is_wanted || self.lasting.contains(subject);
            if is_live && (is_holding(subject) || self.follows(subject) && !is_wanted) {
                let deleted = self.soft_delete(stored).await?;
                failures.extend(deleted.err().map(|reason| (subject.clone(), reason)));
            }
        }
        Ok(failures)
    }

    async fn soft_delete(&mut self, stored: &SubjectVersion) -> Outcome {
        let registry = self.target.registry;
        let delete = async {
            // Another node may have replaced it since the round began.
            let now = found(registry.version_or_deleted(&stored.subject, stored.version).await)?;
            match now.is_some_and(|now| now.id == stored.id) {
                true => soft_delete(registry, stored).await,
                false => Ok(()),
            }
        };
        let deleted = self.target.contain(delete.await).await?;
        if deleted.is_ok() {
            self.has.insert(stored, true);
            self.trimmed.insert(stored.subject.clone());
        }
        Ok(deleted.map_err(|reason| {
            skipped(reason, "make it writable here, and delete what refers to it")
        }))
    }

    /// Puts a version of the source into its subject, or at least makes its id resolve.
    async fn copy(&mut self, entry: &Entry) -> anyhow::Result<()> {
        let stored @ SubjectVersion { subject, version, id, .. } = &entry.stored;
        if self.follows(subject)
            && let Err(reason) = self.place(entry).await?
        {
            self.skip(subject, reason);
        }
        let is_placed = self.has.version(subject, *version).is_some_and(|it| it.id == *id);
        // ACLs go by subject, so the id's place under another subject is not enough.
        let is_readable = !is_holding(subject) && self.has.has(subject, *id);
        if !is_placed
            && !is_readable
            && let Err(reason) = self.hold(stored).await?
        {
            self.skip(subject, reason);
        }
        Ok(())
    }

    /// Whether the id of a source's version means another schema here. That replaces any milder reason.
    fn note_clash(
        &mut self,
        SubjectVersion { subject, version, id, definition, .. }: &SubjectVersion,
    ) -> bool {
        let catalogs = [&self.wanted, &self.has];
        let other = self
            .has
            .schema(*id)
            .filter(|it| !self.meanings.are_same(catalogs, [definition, &it.definition]));
        let is_clash = other.is_some();
        if let Some(SubjectVersion { subject: other, .. }) = other
            && self.skipped.get(subject).is_none_or(|it| !it.is_clash)
        {
            let reason = format!(
                "version {version} has id {id}, which is another schema here, in subject {other}, so records with it cannot be copied"
            );
            let remedy = "delete that schema here permanently, with the topics that use it, whose records would decode wrongly";
            self.skipped.insert(subject.clone(), Skipped { reason, remedy, is_clash });
        }
        is_clash
    }

    async fn place(&mut self, Entry { stored, deleted }: &Entry) -> Outcome {
        let SubjectVersion { subject, version, id, definition, .. } = stored;
        let (old, known) = (self.has.version(subject, *version), self.has.schema(*id).cloned());
        let missing = definition.references.iter().find(|to| !self.is_in_place(to));
        let is_detached = known.as_ref().is_some_and(|it| refers_to_holding(&it.definition))
            && !refers_to_holding(definition)
            && missing.is_none();
        if old.is_some_and(|old| old.id == *id && (*deleted || !old.deleted)) && !is_detached {
            return Ok(Ok(()));
        }
        if self.lasting.contains(subject) && old.is_some_and(|old| old.id != *id && !old.deleted) {
            let reason =
                format!("the source has replaced version {version}, which a promoted topic uses");
            return Ok(Err(skipped(reason, "register the schema here after the link's promotion")));
        } else if let Some(to) = missing {
            return Ok(Err(lacks(stored, to)));
        }
        let mut copy = stored.clone();
        match known {
            Some(known) if !is_detached => copy.definition = known.definition,
            Some(_) => {}
            None => {
                if let Err(reason) = self.confirm(stored).await? {
                    return Ok(Err(reason));
                }
            }
        }
        let displaced = old.filter(|old| old.id != *id).and_then(|old| self.has.schema(old.id));
        if let Some(mut displaced) = displaced.cloned() {
            (displaced.subject, displaced.version) = (subject.clone(), *version);
            if let Err(reason) = self.hold(&displaced).await? {
                return Ok(Err(reason));
            }
        }
        self.import(&copy, *deleted).await
    }

    fn is_in_place(&self, to: &Reference) -> bool {
        let [wanted, has] = [&self.wanted, &self.has].map(|it| it.resolve(to).map(|it| it.id));
        wanted == has && wanted.is_some_and(|id| self.means_the_same(id))
    }

    /// Adds the id of `stored` to its holding subject. If the target lacks the id, `stored` is the source's.
    async fn hold(&mut self, stored: &SubjectVersion) -> Outcome {
        let mut copy = stored.clone();
        (copy.subject, copy.version) = holding_place(stored);
        if self.has.version(&copy.subject, copy.version).is_some_and(|it| it.id == copy.id) {
            return Ok(Ok(()));
        }
        if let Some(known) = self.has.schema(stored.id) {
            copy.definition = known.definition.clone();
            return self.import(&copy, true).await;
        }
        for to in &mut copy.definition.references {
            if !self.is_in_place(to) {
                let id = self.wanted.resolve(to).map(|it| it.id);
                let id = id.filter(|id| self.means_the_same(*id));
                let anywhere = |id| self.has.schema(id).map(|it| (it.subject.clone(), it.version));
                let Some(holder) = id.and_then(|id| self.has.holder(id).or_else(|| anywhere(id)))
                else {
                    return Ok(Err(lacks(stored, to)));
                };
                (to.subject, to.version) = holder;
            }
        }
        match self.confirm(stored).await? {
            Ok(()) => self.import(&copy, true).await,
            failed => Ok(failed),
        }
    }

    /// Subjects are read at different times, so a referenced version may have been replaced in between, and the id would
    /// get a wrong meaning for good. A version pins what it refers to, so it is read again after those.
    async fn confirm(&self, stored: &SubjectVersion) -> Outcome {
        let references = &stored.definition.references;
        if references.is_empty() {
            return Ok(Ok(()));
        }
        let places = references.iter().map(|to| (&to.subject, to.version));
        let check = async {
            for (subject, version) in places.chain([(&stored.subject, stored.version)]) {
                let now = found(self.source.registry.version_or_deleted(subject, version).await)?;
                anyhow::ensure!(
                    now.map(|it| it.id) == self.wanted.version(subject, version).map(|it| it.id),
                    "it changed on the source while it was read"
                );
            }
            Ok(())
        };
        let checked = self.source.contain(check.await).await?;
        Ok(checked.map_err(|reason| skipped(reason, "the link retries")))
    }

    async fn import(&mut self, stored: &SubjectVersion, deleted: bool) -> Outcome {
        let added = add(self.target.registry, stored).await;
        if let Err(reason) = self.target.contain(added).await? {
            let remedy = "resolve that, or delete the version on the source permanently";
            return Ok(Err(skipped(reason, remedy)));
        }
        // The registry stores the versions of a holding subject soft-deleted.
        let is_held = is_holding(&stored.subject);
        self.has.import(stored, is_held);
        if deleted && !is_held { self.soft_delete(stored).await } else { Ok(Ok(())) }
    }

    /// Runs after the deletions, because a subject loses its settings with its last live version. Modes are not copied:
    /// a source is often made read-only for a migration.
    async fn configure(&mut self) -> anyhow::Result<()> {
        let (source, target) = (self.source, self.target);
        for (name, wanted) in &source.subjects {
            let is_followed = !is_holding(name)
                && !self.kept.contains(name.as_str())
                && (source.listed.contains(name) || !self.lasting.contains(name))
                && (wanted.scope.alias().is_some() || source.complete(name).is_some());
            if let Some(has) = target.subjects.get(name).filter(|_| is_followed) {
                let mut has = has.scope.config.clone();
                if self.trimmed.contains(name) {
                    let now = target.contain(Scope::fetch(target.registry, Some(name)).await);
                    has = now.await?.unwrap_or_default().config;
                }
                self.set(Some(name), &wanted.scope.config, &has).await?;
            }
        }
        let wanted = source.contain(Scope::fetch(source.registry, None).await).await?;
        let has = target.contain(Scope::fetch(target.registry, None).await).await?;
        match (wanted, has) {
            (Ok(wanted), Ok(has)) if covers(&has.config, &wanted.config) => {}
            (Ok(wanted), Ok(_)) => self.set(None, &wanted.config, &Settings::default()).await?,
            (Err(reason), _) | (_, Err(reason)) => {
                let remedy = "check that the link's principal may read them";
                let reason = format!("cannot read the global settings: {reason}");
                self.skip(GLOBAL, skipped(reason, remedy));
            }
        }
        Ok(())
    }

    /// Also removes the settings that only the target has, which would refuse schemas that the source accepts.
    async fn set(
        &mut self,
        subject: Option<&str>,
        wanted: &Settings,
        has: &Settings,
    ) -> anyhow::Result<()> {
        let (registry, mut change) = (self.target.registry, wanted.clone());
        for name in has.other.keys().filter(|name| !ALWAYS_REPORTED.contains(&name.as_str())) {
            change.other.entry(name).or_insert(Value::Null);
        }
        let set = if *wanted == Settings::default() && has != wanted {
            registry.reset_settings(subject).await
        } else if change != *wanted || !covers(has, wanted) {
            registry.set_settings(subject, &change).await
        } else {
            return Ok(());
        };
        if let Err(reason) = self.target.contain(set.context("cannot copy its settings")).await? {
            let remedy = "remove that cause here, or change the settings on the source";
            self.skip(subject.unwrap_or(GLOBAL), skipped(reason, remedy));
        }
        Ok(())
    }

    /// Raises the target's last id to the source's, which is above all that can be seen after a failover, a restore or a
    /// permanent deletion. Otherwise the ids that the next failover skips to are those that the source assigns next.
    async fn reserve_ids(&self) -> anyhow::Result<Result<(), String>> {
        let Some(known) = self.wanted.highest_id() else { return Ok(Ok(())) };
        let last = found(self.source.registry.last_id(known).await);
        let last = match self.source.contain(last.context("cannot read the last id")).await? {
            Ok(last) => last.flatten().unwrap_or(known),
            Err(reason) => return Ok(Err(reason)),
        };
        let registry = self.target.registry;
        let reserve = async {
            if let Some(own) = self.has.highest_id()
                && (own >= last || found(registry.last_id(own).await)?.flatten() >= Some(last))
            {
                return Ok(());
            }
            let body = json!({
                "subject": LAST_ID_SUBJECT, "version": 1, "id": last, "schema": "", "metadata": {},
            });
            registry.import(&serde_json::from_value(body)?).await?;
            anyhow::Ok(())
        };
        self.target.contain(reserve.await.context("cannot reserve the source's ids")).await
    }
}

fn lacks(stored: &SubjectVersion, to: &Reference) -> Skipped {
    let reason = format!(
        "version {} refers to {:?} version {}, which is not copied",
        stored.version, to.subject, to.version
    );
    skipped(reason, "resolve that subject first")
}

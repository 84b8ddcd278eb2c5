//! Reads one registry of a link subject by subject, so that a subject that fails holds up only itself.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use jangbu_client_core::schema::{Error, Registry};
use jangbu_external::schemas::catalog::Catalog;
use jangbu_external::schemas::{Entry, SCHEMA_BYTES_MAX, Subject};

/// The subjects that are read at once.
const PARALLEL_MAX: usize = 8;

/// One registry at the start of a round.
pub(super) struct Side<'a> {
    pub registry: &'a Registry,
    /// "source" or "target".
    role: &'static str,
    /// The subjects that have versions, soft-deleted ones included.
    pub listed: BTreeSet<String>,
    /// Those, and the subjects that have only settings.
    pub configured: BTreeSet<String>,
    pub subjects: BTreeMap<String, Subject>,
    /// The subjects that could not be read, with the error.
    pub unread: BTreeMap<String, String>,
}

impl<'a> Side<'a> {
    pub(super) async fn list(registry: &'a Registry, role: &'static str) -> anyhow::Result<Self> {
        registry.clear_cache();
        // In this order, a subject that gets its first version meanwhile is listed.
        let configured = registry.configured_subjects().await;
        let configured =
            configured.with_context(|| format!("cannot read the {role}'s registry"))?;
        let listed: BTreeSet<_> = names(registry, role).await?.into_iter().collect();
        let configured = listed.iter().cloned().chain(configured).collect();
        let (subjects, unread) = Default::default();
        Ok(Self { registry, role, listed, configured, subjects, unread })
    }

    pub(super) async fn read(&mut self, names: Vec<String>) -> anyhow::Result<()> {
        let bytes = Cell::new(0);
        let read = stream::iter(&names).map(async |name| {
            let subject = self.contain(Subject::fetch(self.registry, name).await).await?;
            let versions = subject.iter().flat_map(|it| &it.versions);
            bytes.update(|sum| versions.fold(sum, |n, it| n + it.stored.definition.schema.len()));
            ensure!(
                bytes.get() <= SCHEMA_BYTES_MAX,
                "the {}'s registry holds more than {SCHEMA_BYTES_MAX} bytes of schemas",
                self.role
            );
            anyhow::Ok(subject)
        });
        let read: Vec<_> = read.buffered(PARALLEL_MAX).try_collect().await?;
        for (name, subject) in names.into_iter().zip(read) {
            match subject {
                Ok(subject) => drop(self.subjects.insert(name, subject)),
                Err(reason) => drop(self.unread.insert(name, reason)),
            }
        }
        Ok(())
    }

    /// Turns the error of one request into text, unless the registry no longer responds at all.
    pub(super) async fn contain<T>(
        &self,
        result: anyhow::Result<T>,
    ) -> anyhow::Result<Result<T, String>> {
        if let Err(error) = &result
            && error.downcast_ref::<Error>().is_some_and(Error::is_retriable)
        {
            names(self.registry, self.role).await?;
        }
        Ok(result.map_err(|error| format!("{error:#}")))
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.subjects.values().flat_map(|subject| &subject.versions)
    }

    pub(super) fn catalog(&self) -> Catalog {
        Catalog::new(self.subjects.values())
    }

    /// The subject, if its versions are known. An alias hides them, and a listed subject without any was deleted meanwhile.
    pub(super) fn complete(&self, name: &str) -> Option<&Subject> {
        let subject = self.subjects.get(name)?;
        let has_vanished = subject.versions.is_empty() && self.listed.contains(name);
        (subject.scope.alias().is_none() && !has_vanished).then_some(subject)
    }
}

async fn names(registry: &Registry, role: &str) -> anyhow::Result<Vec<String>> {
    registry.subjects(true).await.with_context(|| format!("cannot read the {role}'s registry"))
}

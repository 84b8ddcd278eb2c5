//! Copies the source's schemas. The source owns every subject but those that this registry had before the link.

use std::collections::BTreeSet;

use jangbu_base::protocol::link_status::finding;
use jangbu_base::protocol::proto::links::Finding;
use jangbu_base::protocol::proto::links::finding::{Kind, Severity};
use jangbu_base::protocol::proto::metadata::change_link::Keep;
use jangbu_controller::links::{Item, Step};
use tokio::time::Instant;

use crate::registry::{self, Copied};
use crate::runner::Runner;
use crate::source::{Result, Source};

impl Runner {
    /// A round that began at `since` or later, which callers share.
    pub(crate) async fn follow_schemas(&self, since: Instant) -> Result<Vec<Finding>> {
        if self.link.spec.skips_schemas || self.is_ended() {
            return Ok(Vec::new());
        }
        let mut last = self.following.schemas.lock().await;
        if let Some((_, findings)) = last.as_ref().filter(|(at, _)| *at > since) {
            return Ok(findings.clone());
        }
        let (begun, had_unchecked) = (Instant::now(), self.has_unchecked_records());
        let kept = self.kept_subjects().filter(|_| !self.shares_registry());
        let was_closed = self.read(|link| link.has_schemas) == Some(true);
        let source = self.checked_source().await?;
        let copied = self.copy_schemas(&*source, kept).await;
        if copied.is_err() {
            // Connections to the brokers outlive a change of the password.
            self.reload_credentials().await;
        }
        let copied = copied.map_err(|reason| format!("cannot copy schemas: {reason}"))?;
        if was_closed {
            self.record_subjects(&copied).await?;
        } else if copied.has_schemas {
            self.change(Step::HasSchemas(true)).await.map_err(|error| error.to_string())?;
        }
        self.schemas.note_round(begun);
        self.recheck_schemas(had_unchecked).await?;
        let skipped = copied.skipped.iter().map(|(subject, reason)| {
            let detail = format!("cannot copy schemas of subject {subject}: {reason}");
            finding(Kind::Subject, Severity::Obstacle, subject, &detail)
        });
        Ok(last.insert((begun, skipped.collect())).1.clone())
    }

    async fn copy_schemas(
        &self,
        source: &dyn Source,
        kept: Option<BTreeSet<String>>,
    ) -> Result<Copied> {
        let Some(source) = source.find_registry().await? else { return Ok(Copied::default()) };
        registry::copy(source, registry::own(&self.node.registry)?, kept).await
    }

    /// `None` until they are recorded.
    pub(crate) fn kept_subjects(&self) -> Option<BTreeSet<String>> {
        let name = |item| if let Item::Subject(name) = item { Some(name) } else { None };
        let is_recorded = self.read(|link| link.has_kept_subjects) == Some(true);
        is_recorded.then(|| self.kept().into_iter().filter_map(name).collect())
    }

    /// Whether another link may have copied subjects. Then neither replaces or deletes any.
    fn shares_registry(&self) -> bool {
        let image = self.broker().controller.image();
        let mut others = image.links.iter().filter(|(name, _)| **name != self.link.name);
        others.any(|(_, link)| link.spec.as_ref().is_some_and(|spec| !spec.skips_schemas))
    }

    /// For a round that began after the registry had stopped accepting schemas of its own.
    async fn record_subjects(&self, copied: &Copied) -> Result<()> {
        let own: BTreeSet<_> = copied.own.iter().cloned().map(Item::Subject).collect();
        let mut kept = self.kept();
        kept.retain(|item| matches!(item, Item::Subject(_)));
        let [add, remove] =
            [own.difference(&kept), kept.difference(&own)].map(|it| Vec::from_iter(it.cloned()));
        self.keep(&add, &remove).await?;
        if self.read(|link| link.has_kept_subjects) == Some(false) {
            let step = Step::Keep(Keep { has_kept_subjects: true, ..Keep::default() });
            self.change(step).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

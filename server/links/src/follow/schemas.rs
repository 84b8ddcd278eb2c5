//! Copies the source's schemas. The source owns every subject but those that this registry had before the link.

use std::collections::BTreeSet;
use std::sync::Arc;

use jangbu_base::protocol::link_findings::{Cause, Finding, finding};
use jangbu_base::protocol::proto::links::State;
use jangbu_base::protocol::proto::metadata::change_link::Keep;
use jangbu_controller::Topic;
use jangbu_controller::links::{Item, Step};
use tokio::time::Instant;

use crate::registry::{self, Copied, Options, Skipped};
use crate::runner::Runner;
use crate::source::Result;

pub(crate) fn findings(copied: &Copied) -> Vec<Finding> {
    let describe = |(subject, Skipped { reason, remedy, is_clash }): (&String, &Skipped)| {
        let cause = if *is_clash { Cause::SchemaId } else { Cause::UncopiedSubject };
        let detail = format!("cannot copy schemas of subject {subject}: {reason}");
        finding(cause, subject, &detail, remedy)
    };
    copied.skipped.iter().map(describe).collect()
}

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
        let (begun, was_closed) = (Instant::now(), self.is(|link| link.has_schemas));
        let copied = self.copy_schemas().await;
        if copied.is_err() {
            // Connections to the brokers outlive a change of the password.
            self.reload_credentials().await;
        }
        let copied = copied?;
        if was_closed {
            self.record_subjects(&copied).await?;
        } else if copied.has_schemas {
            self.record(Step::HasSchemas(true)).await?;
        }
        self.schemas.note_round(begun, &copied);
        self.recheck_schemas().await?;
        Ok(last.insert((begun, findings(&copied))).1.clone())
    }

    /// For a draft, it only compares the registries.
    pub(crate) async fn copy_schemas(&self) -> Result<Copied> {
        let source = self.checked_source().await?;
        let is_open = || !self.is_draft() && self.is_open();
        if is_open() && source.enforces_acls().await? {
            self.begin_enforcement().await?;
        }
        let is_alone =
            self.broker().controller.image().schema_links().all(|(name, _)| name == self.link.name);
        let kept = self.kept_subjects().filter(|_| is_alone);
        let promoted = self.topics(&[State::Promoting, State::Promoted]);
        let subjects = |it: &Arc<Topic>| ["key", "value"].map(|side| format!("{}-{side}", it.name));
        let options = Options {
            is_dry: self.is_draft(),
            lasting: promoted.iter().flat_map(subjects).collect(),
            open_source: is_open().then(|| Arc::clone(&source)),
        };
        let copied = async {
            let Some(source) = source.find_registry().await? else { return Ok(Copied::default()) };
            registry::copy(source, registry::own(&self.node.registry)?, kept, options).await
        };
        copied.await.map_err(|reason| format!("cannot copy schemas: {reason}"))
    }

    /// `None` until they are recorded.
    pub(crate) fn kept_subjects(&self) -> Option<BTreeSet<String>> {
        let name = |item| if let Item::Subject(name) = item { Some(name) } else { None };
        let is_recorded = self.is(|link| link.has_kept_subjects);
        is_recorded.then(|| self.kept().into_iter().filter_map(name).collect())
    }

    /// For a round that began after the registry had stopped accepting schemas of its own.
    async fn record_subjects(&self, copied: &Copied) -> Result<()> {
        let own: BTreeSet<_> = copied.own.iter().cloned().map(Item::Subject).collect();
        let mut kept = self.kept();
        kept.retain(|item| matches!(item, Item::Subject(_)));
        let [add, remove] =
            [own.difference(&kept), kept.difference(&own)].map(|it| Vec::from_iter(it.cloned()));
        self.keep(&add, &remove).await?;
        if self.is(|link| !link.has_kept_subjects) {
            let step = Step::Keep(Keep { has_kept_subjects: true, ..Keep::default() });
            self.record(step).await?;
        }
        Ok(())
    }
}

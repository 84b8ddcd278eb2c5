//! Creates a link once every node can reach its source.
//!
//! Not here: what a reversal does to the topics that this cluster has (`reverse.rs`).

use std::sync::Arc;

use jangbu_base::config::{format_duration_ms, links};
use jangbu_base::protocol::proto::links::finding::Kind as FindingKind;
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{Finding, Request, Spec};
use jangbu_base::security::acl::Operation;
use jangbu_broker::access::Access;
use jangbu_broker::topics::{self, Refusal, deletion};
use jangbu_controller::Error;
use jangbu_controller::links::{Create, LINKS_MAX, Link, Step};
use uuid::Uuid;

use super::reverse::{self, Reversal, is_reversal};
use super::{NAMED_MAX, of_controller, refuse, review};
use crate::follow::unmatched;
use crate::layout::Layout;
use crate::runner::Runner;
use crate::source::Source;
use crate::{Links, peer};

impl Links {
    /// Returns warnings.
    pub(super) async fn create(
        &self,
        access: &Access,
        request: &Request,
    ) -> Result<Vec<String>, Refusal> {
        let (broker, name) = (&self.node.broker, &request.name);
        let spec = request.spec.clone().unwrap_or_default();
        links::check(name, &spec).map_err(refuse)?;
        let existing = self.runner(name);
        existing
            .as_deref()
            .map_or(Ok(()), |existing| check_replacement(existing, request, &spec))?;
        let (source, layout) = self.check_source(&spec, existing.as_deref()).await?;
        if !request.source_cluster_id.is_empty() && request.source_cluster_id != layout.cluster_id {
            return Err(refuse(format!(
                "{} is not the cluster whose link is reversed; give that one's brokers with --address",
                spec.source
            )));
        }
        let reversal = Reversal::plan(broker, request, &layout).await?;
        for diverged in &reversal.diverged {
            deletion::authorize(access, Operation::Delete, &diverged.topic.name)
                .map_err(Refusal::denied)?;
        }
        let mut warnings = source.warnings();
        let old_ms = existing.as_ref().map_or(0, |it| it.link.spec.retention_min_ms);
        if spec.retention_min_ms < old_ms && !is_reversal(request) {
            let (old, new) =
                (format_duration_ms(old_ms), format_duration_ms(spec.retention_min_ms));
            warnings.push(format!("the minimum retention falls from {old} to {new}"));
        }
        if request.validates_only {
            let unused = unused_filters(&spec, &*source, &layout).await.into_iter().take(NAMED_MAX);
            return Ok(warnings.into_iter().chain(unused.map(|it| it.detail)).collect());
        }
        let detail = format!("source={}, credentials={}", spec.source, spec.credentials);
        let stored = match existing {
            Some(existing) => existing.change(Step::Define(spec)).await,
            None => self.store(request, &layout).await,
        };
        stored.map_err(|error| match error {
            Error::Exhausted => refuse(format!("a cluster can have at most {LINKS_MAX} links")),
            error => of_controller(error),
        })?;
        access.changed("create_link", name, &detail);
        let runner = self.find(name)?;
        warnings.extend(reversal.carry_out(&runner, access, request, &layout).await?);
        if is_reversal(request) {
            runner.change(Step::Pause(false)).await.map_err(of_controller)?;
        }
        // Missing permissions and conflicts show at once this way.
        if !runner.is_paused() {
            let is_complete = runner.review().await;
            let findings = runner.status(&[]).await.findings.into_iter();
            warnings
                .extend(findings.filter(|it| it.kind() != FindingKind::Lag).map(|it| it.detail));
            match is_complete {
                true => warnings.extend(runner.access_warnings(&[]).await),
                false => warnings.push(review::incomplete().detail),
            }
        }
        Ok(warnings)
    }

    async fn check_source(
        &self,
        spec: &Spec,
        existing: Option<&Runner>,
    ) -> Result<(Arc<dyn Source>, Layout), Refusal> {
        let broker = &self.node.broker;
        let others = peer::call_others(broker, Kind::Check(spec.clone()), peer::CHECK_TIMEOUT * 2);
        let (own, others) = tokio::join!(peer::check(broker, spec), others);
        let unusable = |reason| refuse(format!("cannot use the source: {reason}"));
        let (source, layout) = own.map_err(unusable)?;
        others.into_iter().try_for_each(|checked| checked.map(drop)).map_err(unusable)?;
        if layout.cluster_id == broker.controller.image().cluster_id {
            return Err(refuse(format!("{} is this cluster", spec.source)));
        }
        if existing.is_some_and(|existing| existing.check_cluster(&layout).is_err()) {
            return Err(refuse(format!(
                "{} has a different cluster id than the link's source; to mirror it, create a new link",
                spec.source
            )));
        }
        if spec.replication_factor > 0 {
            topics::assign(broker, spec.replication_factor as usize, &[], 1)?;
        }
        Ok((source, layout))
    }

    async fn store(&self, request: &Request, layout: &Layout) -> Result<(), Error> {
        let (broker, (high, low)) = (&self.node.broker, Uuid::new_v4().as_u64_pair());
        let source_cluster_id = layout.cluster_id.clone();
        let mut link =
            Link { id: high, spec: request.spec.clone(), source_cluster_id, ..Link::default() };
        if is_reversal(request) {
            // Until its topics are adopted, the link would report them as conflicts.
            link.is_paused = true;
            reverse::prepare(broker, request, &mut link);
        }
        let producer_gap = ((16 + low % 4096) << 32).cast_signed();
        let step = Step::Create(Create { link: Some(link), producer_gap });
        broker.controller.change_link(&request.name, high, step).await
    }
}

fn check_replacement(existing: &Runner, request: &Request, spec: &Spec) -> Result<(), Refusal> {
    let is_creation = request.action() == Action::Create;
    if is_creation && existing.link.spec != *spec {
        Err(refuse("it exists with another definition; use --replace to change it"))
    } else if existing.is_ended() && (is_creation || is_reversal(request)) {
        Err(refuse("a promoted link has this name; delete it first"))
    } else {
        Ok(())
    }
}

async fn unused_filters(spec: &Spec, source: &dyn Source, layout: &Layout) -> Vec<Finding> {
    let mut findings =
        unmatched("topic", &spec.topics, &layout.topics.keys().map(String::as_str).collect());
    if !spec.skips_groups
        && !spec.groups.is_empty()
        && let Ok(groups) = source.groups().await
    {
        findings.extend(unmatched(
            "group",
            &spec.groups,
            &groups.iter().map(|it| &*it.id).collect(),
        ));
    }
    findings
}

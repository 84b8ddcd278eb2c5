//! Creates a link once every node can reach its source, and its definition meets no obstacle.
//!
//! Not here: what a reversal does to the topics that this cluster has (`reverse.rs`).

use std::time::Duration;

use jangbu_base::config::{format_duration_ms, links};
use jangbu_base::protocol::link_findings::{Kind as FindingKind, ranked};
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{Finding, Part, Request, Response, Spec};
use jangbu_base::security::acl::Operation;
use jangbu_broker::access::Access;
use jangbu_broker::topics::{self, Refusal, deletion};
use jangbu_controller::Error;
use jangbu_controller::links::{Create, LINKS_MAX, Link, LinkCheckpoint, Step};
use tokio::time::timeout;
use uuid::Uuid;

use super::reverse::{self, Reversal, is_reversal};
use super::{obstructed, of_controller, refuse, review};
use crate::follow::{late, schemas, unchecked};
use crate::layout::Layout;
use crate::peer::Checked;
use crate::runner::{Definition, Runner};
use crate::{Links, peer};

/// How long a definition is compared with the source.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(20);

impl Links {
    pub(super) async fn create(
        &self,
        access: &Access,
        request: &Request,
    ) -> Result<Response, Refusal> {
        let (broker, name) = (&self.node.broker, &request.name);
        let spec = request.spec.clone().unwrap_or_default();
        links::check(name, &spec).map_err(refuse)?;
        let existing = self.runner(name);
        existing.as_deref().map_or(Ok(()), |it| check_replacement(it, request, &spec))?;
        let Checked { source, layout, mut findings } =
            self.check_source(request, existing.as_deref()).await?;
        let resolved = Request { source_cluster_id: layout.cluster_id.clone(), ..request.clone() };
        let draft = self.draft(&resolved);
        if !spec.waivers.is_empty() && !draft.is_upgraded() {
            return Err(refuse(
                "a waiver can be stored only once the upgrade is final; run `jangbu cluster finalize`",
            ));
        }
        // A reversal must leave this cluster fenced whatever it finds, and a repetition changes nothing.
        let is_new = existing.as_ref().is_none_or(|it| it.link.spec != spec && !it.is_ended());
        if is_new && request.source_cluster_id.is_empty() {
            findings.extend(Box::pin(draft.compare(&resolved, &layout)).await);
        }
        let findings = ranked(findings, &spec.waivers);
        if let Some(refusal) = obstructed(&findings) {
            return Ok(refusal);
        }
        let reversal = Reversal::plan(broker, request, &layout).await?;
        for diverged in &reversal.diverged {
            deletion::authorize(access, Operation::Delete, &diverged.topic.name)
                .map_err(Refusal::denied)?;
        }
        let mut warnings = source.warnings();
        let old_ms = existing.as_ref().map_or(0, |it| it.link.spec.retention_min_ms);
        if spec.retention_min_ms < old_ms && !is_reversal(request) {
            let [old, new] = [old_ms, spec.retention_min_ms].map(format_duration_ms);
            warnings.push(format!("the minimum retention falls from {old} to {new}"));
        }
        if request.validates_only {
            return Ok(Response { warnings, findings, ..Response::default() });
        }
        let waived = String::from_iter(spec.waivers.iter().map(|it| format!(", waive={it}")));
        let detail = format!("source={}, credentials={}{waived}", spec.source, spec.credentials);
        let stored = match existing {
            Some(existing) => existing.change(Step::Define(spec)).await,
            None => store(&draft, request, &layout).await,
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
            runner.settle_everywhere(&runner.request()).await;
        }
        let link = runner.review(&[], review::BRIEF).await;
        let mut findings = link.findings.clone();
        findings.retain(|it| it.kind() != FindingKind::Lag);
        warnings
            .extend(timeout(review::BRIEF, runner.access_warnings(&[])).await.unwrap_or_default());
        Ok(Response { links: vec![link], warnings, findings, ..Response::default() })
    }

    /// For the definition in `request`, with the state of the link that it would replace.
    pub(crate) fn draft(&self, request: &Request) -> Runner {
        let Request { name, spec, source_cluster_id, .. } = request.clone();
        let id = self.runner(&name).map_or_else(|| Uuid::new_v4().as_u64_pair().0, |it| it.link.id);
        let link = Definition { name, id, spec: spec.unwrap_or_default(), source_cluster_id };
        Runner::draft(self.node.clone(), link)
    }

    async fn check_source(
        &self,
        request: &Request,
        existing: Option<&Runner>,
    ) -> Result<Checked, Refusal> {
        let (broker, spec) = (&self.node.broker, &request.spec.clone().unwrap_or_default());
        let others = peer::call_each(broker, Kind::Check(spec.clone()), peer::CHECK_TIMEOUT * 2);
        let (own, others) = tokio::join!(peer::check(broker, spec), others);
        let unusable = |reason: String| {
            let is_unnamed = spec.credentials.is_empty() && !reason.contains("(--credentials)");
            let advice = if is_unnamed {
                "; a secured source needs credentials (--credentials)"
            } else {
                ""
            };
            refuse(format!("cannot use the source: {reason}{advice}"))
        };
        let mut checked = own.map_err(unusable)?;
        for other in others.into_values() {
            checked.findings.extend(other.map_err(unusable)?.findings);
        }
        let (source, id) = (&spec.source, &checked.layout.cluster_id);
        if *id == broker.controller.image().cluster_id {
            return Err(refuse(format!("{source} is this cluster")));
        } else if existing.is_some_and(|existing| existing.link.source_cluster_id != *id) {
            return Err(refuse(format!(
                "{source} has a different cluster id than the link's source; to mirror it, create a new link"
            )));
        } else if !request.source_cluster_id.is_empty() && request.source_cluster_id != *id {
            return Err(refuse(format!(
                "{source} is not the cluster whose link is reversed; give that one's brokers (--address)"
            )));
        } else if spec.replication_factor > 0 {
            topics::assign(broker, spec.replication_factor as usize, &[], 1)?;
        }
        Ok(checked)
    }
}

impl Runner {
    /// What a draft would find, before anything is copied.
    async fn compare(&self, request: &Request, layout: &Layout) -> Vec<Finding> {
        let groups = async {
            let mut findings = self.unmatched_groups(&self.listed_groups().await?);
            if self.is_upgraded() {
                let (kind, own) = (Kind::CheckGroups(request.clone()), self.check_draft_groups());
                for response in peer::call_all(self.broker(), kind, COMPARISON_TIMEOUT, own).await {
                    findings.extend(response?.findings);
                }
            }
            Ok(findings)
        };
        let schemas_and_acls = async {
            let mut has_schemas = false;
            let schemas = async {
                let copied = self.copy_schemas().await?;
                has_schemas = copied.has_schemas;
                Ok(schemas::findings(&copied))
            };
            let schemas = self.compared(Part::Schemas, schemas).await;
            let acls = async { Ok(self.follow_acls_with(has_schemas).await?.findings) };
            [schemas, self.compared(Part::Acls, acls).await].concat()
        };
        let topics = self.compared(Part::Topics, self.cover_topics(layout));
        <[_; 3]>::from(tokio::join!(topics, self.compared(Part::Groups, groups), schemas_and_acls))
            .concat()
    }

    async fn compared(
        &self,
        part: Part,
        work: impl Future<Output = Result<Vec<Finding>, String>>,
    ) -> Vec<Finding> {
        if self.skips(part) {
            return Vec::new();
        }
        let found = timeout(COMPARISON_TIMEOUT, Box::pin(work))
            .await
            .unwrap_or_else(|_| Err(late(part, COMPARISON_TIMEOUT)));
        found.unwrap_or_else(|reason| vec![unchecked(part, &reason)])
    }
}

async fn store(draft: &Runner, request: &Request, layout: &Layout) -> Result<(), Error> {
    let Definition { name, id, spec, source_cluster_id } = draft.link.clone();
    let has_owners = draft.is_upgraded();
    let mut link = Link { id, spec: Some(spec), source_cluster_id, has_owners, ..Link::default() };
    let brokers = layout.addresses.clone();
    link.checkpoint = has_owners.then(|| LinkCheckpoint { brokers, ..LinkCheckpoint::default() });
    if is_reversal(request) {
        // Until its topics are adopted, the link would report them as conflicts.
        link.is_paused = true;
        reverse::prepare(draft.broker(), request, &mut link);
    }
    let producer_gap = ((16 + Uuid::new_v4().as_u64_pair().1 % 4096) << 32).cast_signed();
    let step = Step::Create(Create { link: Some(link), producer_gap });
    draft.broker().controller.change_link(&name, id, step).await
}

fn check_replacement(existing: &Runner, request: &Request, spec: &Spec) -> Result<(), Refusal> {
    let is_creation = request.action() == Action::Create;
    if is_creation && existing.link.spec != *spec {
        Err(refuse(
            "it exists with another definition; choose another name (--replace changes this link)",
        ))
    } else if existing.is_ended() && (is_creation || is_reversal(request)) {
        Err(refuse("a promoted link has this name; delete it first"))
    } else {
        Ok(())
    }
}

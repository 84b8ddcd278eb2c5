//! `/cluster/links`: the state and lag of cluster links, which never wait for a source, and changes to them.
//!
//! Not here: validation and audit events, which the Kafka port shares (`server/links/src/admin.rs`).

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Shared;
use crate::v1::context::{Context, require, starting};
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Path};
use jangbu_base::protocol::link_status::{
    Lag, kind_name, link_state, part_name, severity_name, topic_problem, topic_state,
};
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{Finding, Request, Spec, Status};
use jangbu_base::security::acl::{Operation, Resource};

/// The cluster's links.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ClusterLinks {
    links: Vec<ClusterLink>,
}

/// A link, according to the nodes that respond.
#[derive(Debug, Serialize, ToSchema)]
struct ClusterLink {
    name: String,
    /// The bootstrap brokers of the source.
    source: String,
    /// `mirroring`, `paused`, `promoting` or `promoted`.
    state: &'static str,
    /// Over the topics that are neither failed nor promoted; null while the end of a partition is unknown or not confirmed.
    #[schema(required)]
    lag_records: Option<u64>,
    /// Of the partition that is furthest behind.
    lag_ms: u64,
    /// What currently cannot be copied, and why.
    problems: Vec<String>,
    /// Everything that a failover would not preserve, or that could not be checked. It includes the problems.
    not_protected: Vec<LinkFinding>,
    /// For `topics`, `configs`, `acls`, `schemas` and `groups`, the age of what this cluster has; null before the first copy.
    checked_ms: BTreeMap<String, Option<u64>>,
    topics: Vec<MirrorTopic>,
}

/// Something that a link does not protect.
#[derive(Debug, Serialize, ToSchema)]
struct LinkFinding {
    /// `source`, `lag`, `topic`, `records`, `writes`, `group`, `acl`, `subject`, `filter`, `rights` or `config`.
    kind: String,
    /// Of the topic, group, ACL, subject or filter; empty for the whole link.
    name: String,
    detail: String,
    /// `warning`, or `notice` for what may be intended.
    severity: &'static str,
}

/// A topic of a link.
#[derive(Debug, Serialize, ToSchema)]
struct MirrorTopic {
    name: String,
    /// As for the link, or `adopting` or `failed`.
    state: &'static str,
    partitions: usize,
    #[schema(required)]
    lag_records: Option<u64>,
    lag_ms: u64,
    /// Why it has failed, or what keeps it from following its source.
    #[schema(required)]
    problem: Option<String>,
}

/// Lists the cluster links.
///
/// Needs Describe on the cluster.
#[utoipa::path(get, path = "/cluster/links", operation_id = "get_links", tag = "cluster",
    responses((status = 200, description = "The links", body = ClusterLinks)))]
pub(super) async fn get_links(
    State(shared): State<Shared>,
    context: Context,
) -> Result<Json<ClusterLinks>, ApiError> {
    require(&context.access, Operation::Describe, Resource::Cluster)?;
    let links = shared.status.links().ok_or_else(|| starting(&shared.status))?;
    Ok(Json(ClusterLinks { links: links.statuses().await.iter().map(describe).collect() }))
}

/// A link to create. `jangbu link create` has further options.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewLink {
    name: String,
    /// The bootstrap brokers of the source, separated by commas.
    source: String,
    /// The name of a file in each node's `--link-credentials-dir`.
    #[serde(default)]
    credentials: String,
    /// Names, in which `*` stands for any text. By default, all topics.
    #[serde(default)]
    topics: Vec<String>,
    /// Leaves out the source's schemas.
    #[serde(default)]
    skip_schemas: bool,
}

/// What to do with a link.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LinkChange {
    action: LinkAction,
    /// The topics to promote or fail over. By default, the whole link.
    #[serde(default)]
    topics: Vec<String>,
    /// Instead of promoting or failing over, checks the link, and returns what is not protected as warnings.
    #[serde(default)]
    dry_run: bool,
}

/// `promote` waits until nothing is lost. `failover` does not, and needs no source.
#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum LinkAction {
    Pause,
    Resume,
    Promote,
    Failover,
}

/// The result of a change.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct LinkChanged {
    /// What was not copied, or may differ from the source.
    warnings: Vec<String>,
}

/// Creates a link.
///
/// Needs Alter on the cluster.
#[utoipa::path(post, path = "/cluster/links", operation_id = "create_link", tag = "cluster",
    request_body = NewLink,
    responses((status = 201, description = "The link is created", body = LinkChanged)))]
pub(super) async fn create_link(
    State(shared): State<Shared>,
    context: Context,
    Json(new): Json<NewLink>,
) -> Result<(StatusCode, Json<LinkChanged>), ApiError> {
    let NewLink { name, source, credentials, topics, skip_schemas: skips_schemas } = new;
    let spec = Some(Spec { source, credentials, topics, skips_schemas, ..Spec::default() });
    let request = Request { name, spec, ..Request::default() };
    Ok((StatusCode::CREATED, manage(&shared, &context, Action::Create, request).await?))
}

/// Pauses, resumes, promotes or fails over a link.
///
/// Needs Alter on the cluster. After 504, repeat the request to continue.
#[utoipa::path(patch, path = "/cluster/links/{name}", operation_id = "change_link", tag = "cluster",
    params(("name" = String, Path)), request_body = LinkChange,
    responses((status = 200, description = "The link is changed", body = LinkChanged)))]
pub(super) async fn change_link(
    State(shared): State<Shared>,
    context: Context,
    Path(name): Path<String>,
    Json(LinkChange { action, topics, dry_run }): Json<LinkChange>,
) -> Result<Json<LinkChanged>, ApiError> {
    let action = match action {
        LinkAction::Pause | LinkAction::Resume if !topics.is_empty() => {
            return Err(ApiError::invalid("only a whole link can be paused or resumed"));
        }
        LinkAction::Pause | LinkAction::Resume if dry_run => {
            return Err(ApiError::invalid("only a promotion and a failover have a dry run"));
        }
        LinkAction::Promote if dry_run => Action::CheckPromote,
        LinkAction::Failover if dry_run => Action::CheckFailOver,
        LinkAction::Pause => Action::Pause,
        LinkAction::Resume => Action::Resume,
        LinkAction::Promote => Action::Promote,
        LinkAction::Failover => Action::FailOver,
    };
    manage(&shared, &context, action, Request { name, topics, ..Request::default() }).await
}

/// Deletes a link that has no mirrors left. Its topics are kept.
///
/// Needs Alter on the cluster.
#[utoipa::path(delete, path = "/cluster/links/{name}", operation_id = "delete_link", tag = "cluster",
    params(("name" = String, Path)),
    responses((status = 204, description = "The link is deleted")))]
pub(super) async fn delete_link(
    State(shared): State<Shared>,
    context: Context,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    let request = Request { name, ..Request::default() };
    manage(&shared, &context, Action::Delete, request).await.map(|_| StatusCode::NO_CONTENT)
}

async fn manage(
    shared: &Shared,
    context: &Context,
    action: Action,
    mut request: Request,
) -> Result<Json<LinkChanged>, ApiError> {
    require(&context.access, Operation::Alter, Resource::Cluster)?;
    let links = shared.status.links().ok_or_else(|| starting(&shared.status))?;
    request.set_action(action);
    let mut response = links.manage(&context.access, request).await?;
    if matches!(action, Action::CheckPromote | Action::CheckFailOver) {
        let findings = response.links.into_iter().flat_map(|link| link.findings);
        response.warnings.extend(findings.map(|it| it.detail));
    }
    Ok(Json(LinkChanged { warnings: response.warnings }))
}

fn finding(it: &Finding) -> LinkFinding {
    let (name, detail) = (it.name.clone(), it.detail.clone());
    LinkFinding { kind: kind_name(it.kind()), name, detail, severity: severity_name(it) }
}

fn describe(link: &Status) -> ClusterLink {
    let topics = link.topics.iter().map(|topic| {
        let Lag { records, ms } = Lag::of(&topic.partitions);
        MirrorTopic {
            name: topic.name.clone(),
            state: topic_state(link, topic),
            partitions: topic.partitions.len(),
            lag_records: records,
            lag_ms: ms,
            problem: topic_problem(topic),
        }
    });
    let Lag { records, ms } = Lag::of_link(link);
    ClusterLink {
        name: link.name.clone(),
        source: link.spec.as_ref().map(|spec| spec.source.clone()).unwrap_or_default(),
        state: link_state(link),
        lag_records: records,
        lag_ms: ms,
        problems: link.problems.clone(),
        not_protected: link.findings.iter().map(finding).collect(),
        checked_ms: link.checks.iter().map(|it| (part_name(it.part()), it.age_ms)).collect(),
        topics: topics.collect(),
    }
}

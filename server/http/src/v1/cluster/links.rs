//! `/cluster/links`: the state and lag of cluster links, which never wait for a source, and changes to them.
//!
//! Not here: validation and audit events, which the Kafka port shares (`server/links/src/admin.rs`).

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::StatusCode;
use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::Shared;
use crate::v1::context::{Context, require, starting};
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Path, Query};
use jangbu_base::protocol::link_findings::{Described, sentence};
use jangbu_base::protocol::link_status::{
    Lag, known_lag, link_state, part_name, problems, topic_problem, topic_state,
};
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{Finding, Request, Spec, Status, TopicStatus};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_links::LinkId;

/// The cluster's links.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ClusterLinks {
    links: Vec<ClusterLink>,
}

/// A link, according to the nodes that respond.
#[derive(Debug, Serialize, ToSchema)]
struct ClusterLink {
    name: String,
    /// Changes when the link is created again, or gains or loses a topic.
    identity: String,
    /// The bootstrap brokers of the source.
    source: String,
    /// `mirroring`, `disconnected`, `paused`, `promoting` or `promoted`.
    state: &'static str,
    /// Over the topics that are neither failed nor promoted, or what a failover of the link has left on the source. Null while the end of a partition is unknown or not confirmed.
    #[schema(required)]
    lag_records: Option<u64>,
    /// Of the partition that is furthest behind.
    lag_ms: u64,
    /// What currently cannot be copied, and why.
    #[serde(serialize_with = "crate::v1::advice::plain")]
    problems: Vec<String>,
    /// Everything that a failover would not preserve, or that could not be checked. It includes the problems.
    not_protected: Vec<LinkFinding>,
    /// For `topics`, `configs`, `acls`, `schemas` and `groups`, the age of what this cluster has; null before the first copy.
    checked_ms: BTreeMap<String, Option<u64>>,
    topics: Vec<MirrorTopic>,
}

/// Something that a link does not protect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct LinkFinding {
    /// `source`, `lag`, `topic`, `records`, `writes`, `group`, `acl`, `subject`, `filter`, `rights` or `config`.
    kind: String,
    /// A stable name, such as `hidden-topic`.
    cause: String,
    /// Of the topic, group, principal, subject or filter; empty for the whole link.
    name: String,
    #[serde(serialize_with = "crate::v1::advice::plain")]
    detail: String,
    #[serde(serialize_with = "crate::v1::advice::plain")]
    remedy: String,
    /// `warning`, or `notice` for what may be intended or is waived.
    severity: String,
    /// Whether a creation and a promotion are refused for it.
    obstacle: bool,
    /// What `waive` takes to accept it; null if that is done or impossible.
    #[schema(required)]
    waiver: Option<String>,
    waived: bool,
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
    #[serde(serialize_with = "crate::v1::advice::plain")]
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
    let ids = links.ids();
    let links = links.statuses().await.iter().map(|link| describe(link, &ids)).collect();
    Ok(Json(ClusterLinks { links }))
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
    /// The obstacles to accept, each as its `waiver`, in which `*` stands for any text.
    #[serde(default)]
    waive: Vec<String>,
}

/// What to do with a link.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LinkChange {
    action: LinkAction,
    /// The topics to promote or fail over. By default, the whole link.
    #[serde(default)]
    topics: Vec<String>,
    /// The obstacles to accept, beside those of the link's definition.
    #[serde(default)]
    waive: Vec<String>,
    /// For a promotion of `topics`: groups to hand over although they read a mirror.
    #[serde(default)]
    groups: Vec<String>,
    /// For a promotion of `topics`: groups to leave with the source.
    #[serde(default)]
    keep_groups: Vec<String>,
    /// Changes nothing, and returns the findings or the refusal of the promotion or failover.
    #[serde(default)]
    dry_run: bool,
    /// The link's `identity` as the caller has seen it. If it has changed, the request gets 409.
    identity: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Shown {
    /// The link's `identity` as the caller has seen it. If it has changed, the request gets 409.
    identity: Option<String>,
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
    /// Advice, and each finding as a sentence.
    #[serde(serialize_with = "crate::v1::advice::plain")]
    warnings: Vec<String>,
    /// What the change leaves unprotected or gives up. The cause `pending-handover` means that it is incomplete; repeat it.
    findings: Vec<LinkFinding>,
    /// Only after a promotion or a failover.
    cuts: Vec<LinkCut>,
    /// Only after a dry run for the whole link: the link as it has found it, with any new topics of the source.
    #[schema(required)]
    link: Option<ClusterLink>,
}

/// Where a partition stopped being a mirror.
#[derive(Debug, Serialize, ToSchema)]
struct LinkCut {
    topic: String,
    partition: i32,
    offset: i64,
    /// The last that is known.
    #[schema(required)]
    source_end_offset: Option<i64>,
    /// The records that only the source has; null if unknown.
    #[schema(required)]
    not_copied: Option<u64>,
    /// The open transactions that a failover has aborted.
    aborted_count: u32,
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
    let NewLink { name, source, credentials, topics, skip_schemas: skips_schemas, waive: waivers } =
        new;
    let spec =
        Some(Spec { source, credentials, topics, skips_schemas, waivers, ..Spec::default() });
    let request = Request { name, spec, ..Request::default() };
    Ok((StatusCode::CREATED, manage(&shared, &context, Action::Create, request, None).await?))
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
    Json(change): Json<LinkChange>,
) -> Result<Json<LinkChanged>, ApiError> {
    let LinkChange {
        action,
        topics,
        waive: waivers,
        groups,
        keep_groups: kept_groups,
        dry_run,
        identity,
    } = change;
    let is_partial = matches!(action, LinkAction::Promote) && !topics.is_empty();
    let action = match action {
        _ if !is_partial && groups.len() + kept_groups.len() > 0 => {
            return Err(ApiError::invalid("groups and keep_groups need a promotion of topics"));
        }
        LinkAction::Pause | LinkAction::Resume if !topics.is_empty() => {
            return Err(ApiError::invalid("only a whole link can be paused or resumed"));
        }
        LinkAction::Pause | LinkAction::Resume if dry_run || !waivers.is_empty() => {
            return Err(ApiError::invalid(
                "only a promotion and a failover have a dry run and waivers",
            ));
        }
        LinkAction::Promote if dry_run => Action::CheckPromote,
        LinkAction::Failover if dry_run => Action::CheckFailOver,
        LinkAction::Pause => Action::Pause,
        LinkAction::Resume => Action::Resume,
        LinkAction::Promote => Action::Promote,
        LinkAction::Failover => Action::FailOver,
    };
    let request = Request { name, topics, waivers, groups, kept_groups, ..Request::default() };
    manage(&shared, &context, action, request, identity).await
}

/// Deletes a link that has no mirrors left. Its topics are kept.
///
/// Needs Alter on the cluster.
#[utoipa::path(delete, path = "/cluster/links/{name}", operation_id = "delete_link", tag = "cluster",
    params(("name" = String, Path), Shown),
    responses((status = 204, description = "The link is deleted")))]
pub(super) async fn delete_link(
    State(shared): State<Shared>,
    context: Context,
    Path(name): Path<String>,
    Query(Shown { identity }): Query<Shown>,
) -> Result<StatusCode, ApiError> {
    let request = Request { name, ..Request::default() };
    manage(&shared, &context, Action::Delete, request, identity)
        .await
        .map(|_| StatusCode::NO_CONTENT)
}

async fn manage(
    shared: &Shared,
    context: &Context,
    action: Action,
    mut request: Request,
    identity: Option<String>,
) -> Result<Json<LinkChanged>, ApiError> {
    require(&context.access, Operation::Alter, Resource::Cluster)?;
    let links = shared.status.links().ok_or_else(|| starting(&shared.status))?;
    request.set_action(action);
    let is_dry = matches!(action, Action::CheckPromote | Action::CheckFailOver);
    let (ids, shows_link) = (links.ids(), is_dry && request.topics.is_empty());
    let mut response = links.manage_shown(&context.access, request, identity).await?;
    let code = i16::try_from(response.error_code).unwrap_or(-1);
    if let Some(code) = ResponseError::try_from_code(code) {
        let error = ApiError::kafka(code, response.error_message());
        return Err(error.with_obstacles(findings(&response.obstacles)));
    }
    response.warnings.extend(response.findings.iter().map(sentence));
    let topics = response.links.iter().flat_map(|link| &link.topics);
    let is_cut = matches!(action, Action::Promote | Action::FailOver);
    let cuts = topics.filter(|_| is_cut).flat_map(cuts).collect();
    Ok(Json(LinkChanged {
        warnings: response.warnings,
        findings: findings(&response.findings),
        cuts,
        link: response.links.first().filter(|_| shows_link).map(|link| describe(link, &ids)),
    }))
}

fn cuts(topic: &TopicStatus) -> impl Iterator<Item = LinkCut> {
    topic.partitions.iter().filter_map(|it| {
        let cut = it.cut.as_ref()?;
        Some(LinkCut {
            topic: topic.name.clone(),
            partition: it.index,
            offset: cut.offset,
            source_end_offset: it.source_end.or(cut.source_end),
            not_copied: known_lag(it).filter(|_| !it.is_unconfirmed),
            aborted_count: cut.aborted_count,
        })
    })
}

fn findings(all: &[Finding]) -> Vec<LinkFinding> {
    let convert = |it: Described| {
        let Described { kind, cause, name, detail, remedy, obstacle, waiver, waived, .. } = it;
        let severity = it.severity.to_owned();
        LinkFinding { kind, cause, name, detail, remedy, severity, obstacle, waiver, waived }
    };
    all.iter().map(Described::from).map(convert).collect()
}

fn describe(link: &Status, ids: &BTreeMap<String, LinkId>) -> ClusterLink {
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
        identity: ids.get(&link.name).copied().unwrap_or_default().identity(link),
        source: link.spec.as_ref().map(|spec| spec.source.clone()).unwrap_or_default(),
        state: link_state(link),
        lag_records: records,
        lag_ms: ms,
        problems: problems(link),
        not_protected: findings(&link.findings),
        checked_ms: link.checks.iter().map(|it| (part_name(it.part()), it.age_ms)).collect(),
        topics: topics.collect(),
    }
}

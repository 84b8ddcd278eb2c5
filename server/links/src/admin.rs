//! What an operator can ask of links through any node: authorizes, audits and runs the requests of ManageLinks.
//!
//! Invariant: every change can be repeated after an interruption.

mod create;
mod cuts;
mod identity;
mod promote;
mod reverse;
mod review;
mod switch;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jangbu_base::protocol::link_findings::{Severity, check_waivers, sentence};
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{Finding, Request, Response, State, Status};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_broker::access::Access;
use jangbu_broker::topics::Refusal;
use jangbu_controller::Error;
use jangbu_controller::links::{Item, Link, Mirror, Step};
use jangbu_wire::protobuf;
use kafka_protocol::ResponseError;
use prost::Message;
use tokio::time::timeout;

pub use self::identity::LinkId;
use crate::Links;
use crate::follow::Part;
use crate::runner::Runner;

/// Topics, partitions and names in a request.
const ELEMENTS_MAX: usize = 500_000;
/// Topics or filters that a refusal or the warnings of one kind name.
const NAMED_MAX: usize = 20;
const RECHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Decodes a request within a bound on its memory.
///
/// # Errors
/// Why it is malformed.
pub fn decode_request(body: &Bytes) -> Result<Request, String> {
    let nested: [&[u32]; 5] = [&[5, 8], &[5, 8, 8, 4], &[9, 1], &[9, 3], &[9, 4]];
    let of_spec: [&[u32]; 5] = [&[3, 3], &[3, 4], &[3, 5], &[3, 6], &[3, 14]];
    let paths = [[&[4][..], &[5], &[11], &[12], &[13]], of_spec, nested].concat();
    match protobuf::count(body, &paths) {
        Some(count) if count <= ELEMENTS_MAX => {
            Request::decode(body.clone()).map_err(|it| it.to_string())
        }
        _ => Err("invalid message, or too many elements".to_owned()),
    }
}

/// A refusal that repeating the request does not change.
fn refuse(reason: impl Into<String>) -> Refusal {
    Refusal::new(ResponseError::PolicyViolation, reason)
}

/// The response that refuses a request, if any of `findings` is an obstacle.
fn obstructed(findings: &[Finding]) -> Option<Response> {
    let mut obstacles = findings.to_vec();
    obstacles.retain(|it| it.severity() == Severity::Obstacle);
    let others = obstacles.len().checked_sub(1)?;
    let more = if others > 0 { format!(", and {others} more") } else { String::new() };
    let error_message = Some(sentence(obstacles.first()?) + &more);
    let error_code = ResponseError::PolicyViolation.code().into();
    Some(Response { error_code, error_message, obstacles, ..Response::default() })
}

/// The request may be repeated.
fn not_yet(reason: impl Into<String>) -> Refusal {
    Refusal::new(ResponseError::RequestTimedOut, reason)
}

fn of_controller(error: Error) -> Refusal {
    match error {
        Error::Stale | Error::Consensus(_) => not_yet(error.to_string()),
        error => error.into(),
    }
}

impl Links {
    /// A refusal for obstacles, or of a link that was reversed, is a response with an error code.
    ///
    /// # Errors
    /// An authorization error, RESOURCE_NOT_FOUND, POLICY_VIOLATION with the reason, or REQUEST_TIMED_OUT.
    #[boxed]
    pub async fn manage(&self, access: &Access, request: Request) -> Result<Response, Refusal> {
        self.manage_shown(access, request, None).await
    }

    /// The same for a caller that has seen the link with this [`LinkId::identity`].
    ///
    /// # Errors
    /// Also INVALID_UPDATE_VERSION if it has another one now.
    #[boxed]
    pub async fn manage_shown(
        &self,
        access: &Access,
        request: Request,
        shown: Option<String>,
    ) -> Result<Response, Refusal> {
        let unknown = |_| Refusal::new(ResponseError::InvalidRequest, "unknown action");
        let action = Action::try_from(request.action).map_err(unknown)?;
        let (operation, resource) = match action {
            Action::DescribeGroup => (Operation::Describe, Resource::Group(&request.name)),
            Action::Describe => (Operation::Describe, Resource::Cluster),
            _ => (Operation::Alter, Resource::Cluster),
        };
        access.check(operation, resource).map_err(Refusal::denied)?;
        if action == Action::DescribeGroup {
            let link =
                self.node.broker.controller.image().group_link(&request.name).map(str::to_owned);
            return Ok(Response { group_link: link.unwrap_or_default(), ..Response::default() });
        }
        check_waivers(&request.waivers).map_err(refuse)?;
        if self.node.broker.controller.linearize().await.is_err() && action != Action::Describe {
            return Err(not_yet("the cluster metadata has no quorum; see `jangbu cluster health`"));
        }
        let stopping = || Err(not_yet("the broker is stopping"));
        let running = self.run(access, action, &request, shown.as_deref());
        self.node.broker.draining.run_until_cancelled(running).await.unwrap_or_else(stopping)
    }

    async fn run(
        &self,
        access: &Access,
        action: Action,
        request: &Request,
        shown: Option<&str>,
    ) -> Result<Response, Refusal> {
        let name = &request.name;
        let audit = |action| {
            let waived = request.waivers.iter().map(|it| format!("waive={it}"));
            let details = Vec::from_iter(request.topics.iter().cloned().chain(waived));
            access.changed(action, name, &details.join(","));
        };
        let runner = match (action, self.find(name)) {
            (Action::Describe, _) if name.is_empty() => {
                let (links, groups_claims) =
                    (self.statuses().await, self.node.broker.security.rules.claims());
                return Ok(Response { links, groups_claims, ..Response::default() });
            }
            (Action::Create | Action::Replace, _) => {
                return Box::pin(self.create(access, request)).await;
            }
            (Action::Describe, Err(missing)) => return self.describe_reversed(name, missing),
            (_, found) => found?,
        };
        runner.check_identity(shown)?;
        let mut response = Response::default();
        match action {
            Action::Pause | Action::Resume if runner.is_ended() => {
                return Err(refuse(
                    "it is promoted, and follows its source no more; reverse or delete it",
                ));
            }
            Action::Pause => {
                runner.change(Step::Pause(true)).await.map_err(of_controller)?;
                audit("pause_link");
            }
            Action::Resume => {
                resume(&runner, &request.topics).await?;
                audit("resume_link");
            }
            Action::Delete => {
                Box::pin(delete(&runner, request.is_reversed)).await?;
                audit("delete_link");
                return Ok(response);
            }
            Action::Promote | Action::CheckPromote => {
                response =
                    Box::pin(runner.promote(request, shown, || audit("promote_link"))).await?;
            }
            Action::FailOver | Action::CheckFailOver => {
                response = Box::pin(runner.fail_over(request, || audit("fail_over_link"))).await?;
            }
            _ => {}
        }
        if response.links.is_empty() {
            response.links.push(runner.status(&request.topics).await);
        }
        Ok(response)
    }

    fn describe_reversed(&self, name: &str, missing: Refusal) -> Result<Response, Refusal> {
        let link = self.node.broker.controller.image().links.get(name).cloned();
        let Some(link) = link.filter(|it| it.is_reversed) else { return Err(missing) };
        let Link { spec, source_cluster_id, .. } = link;
        let former = Status { spec, source_cluster_id, ..Status::default() };
        Ok(Response {
            error_code: missing.code.code().into(),
            error_message: Some(format!("{}, because it was reversed", missing.message)),
            reversed: Some(former),
            ..Response::default()
        })
    }

    fn find(&self, name: &str) -> Result<Arc<Runner>, Refusal> {
        let missing = format!("link {name:.100} does not exist");
        self.runner(name).ok_or_else(|| Refusal::new(ResponseError::ResourceNotFound, missing))
    }
}

/// Also retries the failed mirrors whose records still agree with the source's, and copies the deleted topics in `names` again.
async fn resume(runner: &Runner, names: &[String]) -> Result<(), Refusal> {
    let is_named =
        |item: &Item| matches!(item, Item::DeletedTopic(name, _) if names.contains(name));
    let deleted: Vec<_> = runner.kept().into_iter().filter(is_named).collect();
    runner.keep(&[], &deleted).await.map_err(not_yet)?;
    runner.change(Step::Pause(false)).await.map_err(of_controller)?;
    let retry = |mirror: &mut Mirror| {
        (mirror.state() == State::Failed && !mirror.has_diverged).then(|| {
            mirror.set_state(State::Mirroring);
            mirror.reason.clear();
        })
    };
    let mut is_retried = false;
    for topic in runner.topics(&[State::Failed]) {
        is_retried |= runner.change_mirror(&topic, retry).await.map_err(not_yet)?;
    }
    if is_retried {
        // So that the status lists a mirror that will fail again.
        let _ = timeout(RECHECK_TIMEOUT, runner.follow_part(Part::Topics)).await;
    }
    Ok(())
}

async fn delete(runner: &Runner, is_reversed: bool) -> Result<(), Refusal> {
    // Its groups become writable with it, and must not have the positions from before a failover.
    if runner.topics(&[]).iter().all(|it| !it.is_mirror())
        && runner.is_ended()
        && let Some(pending) = runner.hand_over().await
    {
        return Err(not_yet(pending.detail));
    }
    let step =
        if is_reversed && runner.is_upgraded() { Step::Reversed(true) } else { Step::Delete(true) };
    match runner.change(step).await {
        Err(Error::InUse) => {
            let count = runner.topics(&[]).iter().filter(|topic| topic.is_mirror()).count();
            Err(refuse(format!(
                "{count} of its topics are still mirrors; promote the link first (--force makes them writable as they are)"
            )))
        }
        deleted => deleted.map_err(of_controller),
    }
}

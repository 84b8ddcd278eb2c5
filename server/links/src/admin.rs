//! What an operator can ask of links through any node: authorizes, audits and runs the requests of ManageLinks.
//!
//! Invariant: every change can be repeated after an interruption.

mod create;
mod cuts;
mod promote;
mod reverse;
mod review;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{Request, Response, State};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_broker::access::Access;
use jangbu_broker::topics::{self, Refusal};
use jangbu_controller::Error;
use jangbu_controller::links::{Item, Mirror, Step};
use jangbu_wire::protobuf;
use kafka_protocol::ResponseError;
use prost::Message;
use tokio::time::timeout;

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
    let paths: [&[u32]; 10] =
        [&[3, 3], &[3, 4], &[3, 5], &[3, 6], &[4], &[5], &[5, 8], &[5, 8, 8, 4], &[9, 1], &[9, 3]];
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
    /// # Errors
    /// An authorization error, RESOURCE_NOT_FOUND, POLICY_VIOLATION with the reason, or REQUEST_TIMED_OUT.
    #[boxed]
    pub async fn manage(&self, access: &Access, request: Request) -> Result<Response, Refusal> {
        let unknown = |_| Refusal::new(ResponseError::InvalidRequest, "unknown action");
        let action = Action::try_from(request.action).map_err(unknown)?;
        let operation =
            if action == Action::Describe { Operation::Describe } else { Operation::Alter };
        access.check(operation, Resource::Cluster).map_err(Refusal::denied)?;
        topics::catch_up(&self.node.broker).await;
        let stopping = || Err(not_yet("the broker is stopping"));
        let running = self.run(access, action, &request);
        self.node.broker.draining.run_until_cancelled(running).await.unwrap_or_else(stopping)
    }

    async fn run(
        &self,
        access: &Access,
        action: Action,
        request: &Request,
    ) -> Result<Response, Refusal> {
        let (name, mut warnings, mut handover) = (&request.name, Vec::new(), None);
        let audit = |action| access.changed(action, name, &request.topics.join(","));
        match action {
            Action::Describe if name.is_empty() => {
                let (links, groups_claims) =
                    (self.statuses().await, self.node.broker.security.rules.claims());
                return Ok(Response { links, groups_claims, ..Response::default() });
            }
            Action::Describe => {}
            Action::Create | Action::Replace => {
                warnings = Box::pin(self.create(access, request)).await?;
                if request.validates_only {
                    return Ok(Response { warnings, ..Response::default() });
                }
            }
            Action::Pause => {
                self.find(name)?.change(Step::Pause(true)).await.map_err(of_controller)?;
                audit("pause_link");
            }
            Action::Resume => {
                resume(&*self.find(name)?, &request.topics).await?;
                audit("resume_link");
            }
            Action::Delete => {
                delete(&*self.find(name)?).await?;
                audit("delete_link");
                return Ok(Response::default());
            }
            Action::Promote => {
                let runner = self.find(name)?;
                warnings = Box::pin(runner.promote(request, || audit("promote_link"))).await?;
                if reverse::is_reversal(request) {
                    warnings.extend(Box::pin(runner.compare_cuts_everywhere()).await);
                }
                handover = request.topics.is_empty().then(|| runner.handover());
            }
            Action::CheckPromote | Action::CheckFailOver => {
                let (runner, is_promotion) = (self.find(name)?, action == Action::CheckPromote);
                return Box::pin(runner.dry_run(&request.topics, is_promotion)).await;
            }
            Action::FailOver => {
                let runner = self.find(name)?;
                warnings =
                    Box::pin(runner.fail_over(&request.topics, || audit("fail_over_link"))).await?;
            }
        }
        let links = vec![self.find(name)?.status(&request.topics).await];
        Ok(Response { links, warnings, handover, ..Response::default() })
    }

    fn find(&self, name: &str) -> Result<Arc<Runner>, Refusal> {
        let missing = || {
            Refusal::new(
                ResponseError::ResourceNotFound,
                format!("link {name:.100} does not exist"),
            )
        };
        self.runner(name).ok_or_else(missing)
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

async fn delete(runner: &Runner) -> Result<(), Refusal> {
    match runner.change(Step::Delete(true)).await {
        Err(Error::InUse) => {
            let count = runner.topics(&[]).iter().filter(|topic| topic.is_mirror()).count();
            Err(refuse(format!(
                "{count} of its topics are still mirrors; promote the link first, or use --force to make them writable as they are"
            )))
        }
        deleted => deleted.map_err(of_controller),
    }
}

//! Checks every part of a link at once: after its creation, and for the dry runs of a promotion and a failover.

use std::sync::Arc;
use std::time::Duration;

use jangbu_base::config::format_duration_ms;
use jangbu_base::protocol::link_status::finding;
use jangbu_base::protocol::proto::links::finding::{Kind, Severity};
use jangbu_base::protocol::proto::links::{Finding, Request, Response, State, peer_request};
use jangbu_broker::topics::Refusal;
use jangbu_controller::Topic;
use tokio::time::timeout;

use super::NAMED_MAX;
use crate::follow::Part;
use crate::peer;
use crate::runner::{Runner, is_failed_over, state_of};
use crate::status::concerns;

/// How long a request waits for the rounds. The nodes continue them.
const ROUNDS_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a promotion of the topics with these names, or of all, is refused because of `finding`.
pub(super) fn refuses(finding: &Finding, names: &[String]) -> bool {
    let is_of =
        |name: &String| finding.name.strip_prefix(name).is_some_and(|rest| rest.starts_with('-'));
    let is_related = finding.kind() != Kind::Subject || names.is_empty() || names.iter().any(is_of);
    finding.severity() == Severity::Obstacle && concerns(finding, names) && is_related
}

/// The findings that a command prints. It needs no word on an outage.
pub(super) fn warnings(findings: Vec<Finding>) -> Vec<String> {
    let others = findings.into_iter().filter(|it| it.kind() != Kind::Source);
    others.map(|it| it.detail).collect()
}

/// The entry for a review that has not ended in time.
pub(super) fn incomplete() -> Finding {
    let detail = format!(
        "the source was not checked completely within {ROUNDS_TIMEOUT:?}; `jangbu link status` will list the rest"
    );
    finding(Kind::Source, Severity::Warning, "", &detail)
}

impl Runner {
    /// Runs a round of each part, so that the status is current. Returns whether all of them ended in time.
    pub(super) async fn review(&self) -> bool {
        let rounds = async {
            // Probes use the copied ACLs, and which ACLs are copied depends on the mirrors.
            for part in [Part::Topics, Part::Acls] {
                let _ = self.follow_part(part).await;
            }
            self.forget_probes();
            let parts = [Part::Topics, Part::Configs, Part::Schemas, Part::Groups, Part::Ends];
            tokio::join!(
                futures_util::future::join_all(parts.map(|part| self.follow_part(part))),
                self.review_on_others()
            );
        };
        self.is_paused() || timeout(ROUNDS_TIMEOUT, rounds).await.is_ok()
    }

    /// Has the other nodes check their groups and partitions.
    pub(super) async fn review_on_others(&self) {
        let asked = Request { name: self.link.name.clone(), ..Request::default() };
        let kind = peer_request::Kind::FollowGroups(asked);
        peer::call_others(self.broker(), kind, ROUNDS_TIMEOUT).await;
    }

    /// The mirrors among `names` that only the link's minimum retention keeps from expiring sooner.
    pub(super) fn retention_warnings(&self, names: &[String]) -> Vec<String> {
        let minimum = self.link.spec.retention_min_ms;
        let is_shorter = |topic: &&Arc<Topic>| {
            let own = u64::try_from(topic.settings.retention_ms)
                .ok()
                .filter(|_| topic.settings.deletes_old_records);
            topic.is_mirror() && own.is_some_and(|own| own < minimum)
        };
        let describe = |topic: &Arc<Topic>| {
            let (name, own, left) =
                (&topic.name, topic.settings.retention_ms, format_duration_ms(minimum));
            format!(
                "retention.ms={own} of topic {name} applies after {left}, or once you change it; raise it if it was a mistake"
            )
        };
        self.named(names).iter().filter(is_shorter).take(NAMED_MAX).map(describe).collect()
    }

    /// The topics among `names` of which a promotion checks nothing, because they were failed over.
    pub(super) fn failover_warnings(&self, names: &[String]) -> Vec<String> {
        let describe = |topic: &Arc<Topic>| {
            format!(
                "topic {} was failed over earlier, so it may lack records of the source",
                topic.name
            )
        };
        self.named(names)
            .iter()
            .filter(|it| is_failed_over(it))
            .take(NAMED_MAX)
            .map(describe)
            .collect()
    }

    /// The status after a review. A promotion's checks that need stopped producers are left out.
    pub(super) async fn dry_run(
        &self,
        names: &[String],
        is_promotion: bool,
    ) -> Result<Response, Refusal> {
        let is_complete = self.review().await;
        self.check_names(names)?;
        let (mut status, mut response) = (self.status(names).await, Response::default());
        response.warnings = self.retention_warnings(names);
        if is_promotion {
            response.warnings.extend(self.failover_warnings(names));
        }
        if is_promotion && !self.is_ended() {
            // The only warning about a topic that is mirroring says that it is stalled.
            let is_awaited = |topic: Arc<Topic>| {
                state_of(&topic) == State::Mirroring && self.is_checked(&topic, names)
            };
            let is_stall = |it: &Finding| {
                (it.kind(), it.severity()) == (Kind::Topic, Severity::Warning)
                    && self.broker().topic(&it.name).is_some_and(is_awaited)
            };
            let is_refused =
                |it: &&Finding| it.kind() == Kind::Source || refuses(it, names) || is_stall(it);
            response.refusals =
                status.findings.iter().filter(is_refused).map(|it| it.detail.clone()).collect();
            response
                .refusals
                .extend(self.is_paused().then(|| "the link is paused; resume it first".to_owned()));
            if is_complete {
                let mirrors: Vec<_> =
                    status.topics.iter().map(|topic| topic.name.clone()).collect();
                response.warnings.extend(self.access_warnings(&mirrors).await);
            }
        }
        if !is_complete {
            response.warnings.push(incomplete().detail);
            status.findings.insert(0, incomplete());
        }
        Ok(Response { links: vec![status], ..response })
    }
}

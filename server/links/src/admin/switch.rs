//! The failover, and the steps that it shares with a promotion: the decision, and the handover of the groups. Partition leaders,
//! coordinators and the controller carry the decision out.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::protocol::link_findings::{Cause, Severity, ranked};
use jangbu_base::protocol::link_status;
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{
    Finding, PartitionStatus, PeerResponse, Request, Response, State, TopicStatus,
};
use jangbu_base::security::principal::{Caller, Principal};
use jangbu_broker::now_ms;
use jangbu_broker::topics::{self, Refusal};
use jangbu_controller::Topic;
use jangbu_controller::links::{Hold, Item, Mirror, Step, is_locked};
use jangbu_coordinator::schemas;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{NAMED_MAX, not_yet, of_controller, review};
use crate::follow::{Part, pending_handover};
use crate::peer;
use crate::runner::{Runner, replacement, state_of};

/// How long the source must have stood still before a promotion.
pub(super) const QUIET: Duration = Duration::from_secs(2);
/// How long one request waits for the mirrors to catch up, for the cuts, and for the groups.
pub(super) const WAIT: Duration = Duration::from_secs(8);
pub(super) const POLL: Duration = Duration::from_millis(100);
const LAST_LOOK: Duration = Duration::from_millis(500);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The lowest position of any group, by the id of a partition's Raft group.
type Unread = BTreeMap<u32, i64>;

impl Runner {
    /// Fails over the topics of the request, or without any the whole link. A dry run only finds what that would give up.
    pub(super) async fn fail_over(
        &self,
        request: &Request,
        decided: impl Fn(),
    ) -> Result<Response, Refusal> {
        let (names, is_dry) = (&request.topics, request.action() == Action::CheckFailOver);
        let mut status =
            if is_dry { self.review(names, review::BRIEF).await } else { self.status(names).await };
        self.check_names(names)?;
        let (mut warnings, ends_link) =
            (self.retention_warnings(names), names.is_empty() && !self.is_ended());
        if !is_dry && self.is_upgraded() {
            // The coordinators need them, also after a restart.
            let waivers = Vec::from_iter(request.waivers.iter().cloned().map(Item::Waiver));
            self.keep(&waivers, &[]).await.map_err(not_yet)?;
        }
        if !is_dry && ends_link {
            if !self.link.spec.skips_schemas {
                self.skip_schema_ids().await?;
            }
            // Before the topics are listed, so that none is added behind the list.
            self.change(Step::End(true)).await.map_err(of_controller)?;
        }
        let (preview, _) = self.settle_everywhere(request).await;
        let mut findings = ranked([status.findings, preview.findings].concat(), &request.waivers);
        if is_dry {
            let is_open =
                |it: &&TopicStatus| it.partitions.iter().any(|it| it.has_open_transaction);
            let open = status
                .topics
                .iter()
                .filter(|it| !link_status::is_decided(it.state()))
                .filter(is_open);
            let aborts = |it: &TopicStatus| {
                format!("the failover aborts the open transactions in {}", it.name)
            };
            warnings.extend(open.take(NAMED_MAX).map(aborts));
            warnings.extend(timeout(QUIET, self.access_warnings(&[])).await.unwrap_or_default());
            status.findings = findings.clone();
            return Ok(Response { links: vec![status], warnings, findings, ..Response::default() });
        }
        self.decide(self.named(names), &preview.unread, true).await?;
        decided();
        self.wait_until_promoted(names).await?;
        // So that the response does not vouch for the last end of a source that is lost.
        let (pending, _) =
            tokio::join!(self.hand_over(), timeout(LAST_LOOK, self.follow_part(Part::Ends)));
        let over = [Cause::UnreachableSource, Cause::PendingHandover, Cause::SharedGroup];
        findings.retain(|it| it.is_waived || !over.contains(&it.cause()));
        for it in findings.iter_mut().filter(|it| !it.is_waived) {
            if it.severity() == Severity::Obstacle {
                it.set_severity(Severity::Warning);
            }
            if [Cause::Paused, Cause::Lagging, Cause::FailedMirror, Cause::StalledMirror]
                .contains(&it.cause())
            {
                "`jangbu link reverse --set-aside` recovers what the source has"
                    .clone_into(&mut it.remedy);
            }
        }
        findings.extend(pending);
        Ok(Response { warnings, findings, ..Response::default() })
    }

    /// Has each node hand over the groups that are due. Returns why some are not. Each node keeps trying.
    pub(super) async fn hand_over(&self) -> Option<Finding> {
        let (deadline, asked) = (Instant::now() + WAIT, self.request());
        loop {
            let (_, failure) = self.settle_everywhere(&asked).await;
            topics::catch_up(self.broker()).await;
            let is_waiting = self.claims().values().any(|it| is_locked(it.state()));
            let unowned = self.is_ended().then(|| "they have no coordinator".to_owned());
            let failure = failure.or(unowned).filter(|_| is_waiting);
            if failure.is_none() || Instant::now() >= deadline {
                return failure.as_deref().map(pending_handover);
            }
            sleep(2 * POLL).await;
        }
    }

    /// Returns the sum of the responses, and why a node has given none.
    pub(super) async fn settle_everywhere(
        &self,
        request: &Request,
    ) -> (PeerResponse, Option<String>) {
        let (kind, own) = (Kind::SettleGroups(request.clone()), self.settle_here(request));
        let (mut sum, mut failure) = (PeerResponse::default(), None);
        for response in peer::call_all(self.broker(), kind, SETTLE_TIMEOUT, own).await {
            let Ok(response) = response.map_err(|reason| failure = Some(reason)) else { continue };
            sum.findings.extend(response.findings);
            for (id, offset) in response.unread {
                let lowest = sum.unread.entry(id).or_insert(offset);
                *lowest = offset.min(*lowest);
            }
        }
        (sum, failure)
    }

    /// This node's part of that. Before a failover it reads the source's ends, which the cuts record. Only fetches keep them current.
    pub(crate) async fn settle_here(&self, request: &Request) -> Result<PeerResponse, String> {
        let ends = async {
            if request.action() == Action::FailOver {
                let limit = if self.is_paused() { QUIET } else { LAST_LOOK };
                let _ = timeout(limit, self.follow_part(Part::Ends)).await;
            }
        };
        tokio::join!(self.settle_groups(request), ends).0
    }

    /// A link without schemas only tries: its source may have assigned its first ids since the last round.
    pub(super) async fn skip_schema_ids(&self) -> Result<(), Refusal> {
        let skip = schemas::Request::Change(schemas::Change::SkipIds);
        let node = Caller { principal: Principal::node(), host: Ipv4Addr::LOCALHOST.into() };
        let access = self.broker().access(&node);
        let skipping = self.node.coordinators.schemas.call_as(&access, skip);
        if !self.is(|link| link.has_schemas) {
            let _ = timeout(QUIET, skipping).await;
            return Ok(());
        }
        let skipped = skipping.await.map(drop);
        skipped.map_err(|error| not_yet(format!("cannot skip schema ids: {}", error.message)))
    }

    pub(super) fn check_names(&self, names: &[String]) -> Result<(), Refusal> {
        let is_foreign =
            |name: &&String| !self.broker().topic(name).is_some_and(|it| self.owns(&it));
        names.iter().find(is_foreign).map_or(Ok(()), |name| {
            let text = format!("topic {name:.249} is not a mirror of this link");
            Err(Refusal::new(ResponseError::ResourceNotFound, text))
        })
    }

    /// Records the decision, unless one of `topics` has changed since it was read.
    pub(super) async fn decide(
        &self,
        topics: Vec<Arc<Topic>>,
        unread: &Unread,
        is_failover: bool,
    ) -> Result<(), Refusal> {
        let undecided = topics.iter().filter(|it| !link_status::is_decided(state_of(it)));
        let (since_ms, retention_min_ms) = (now_ms(), self.link.spec.retention_min_ms);
        let changes = undecided.filter_map(|topic| {
            let mut mirror = Mirror::clone(topic.mirror.as_ref()?);
            // Until its adoption is complete, nothing is known of a topic's records.
            mirror.has_diverged |= mirror.state() == State::Adopting;
            mirror.has_caught_up |= !is_failover;
            mirror.set_state(State::Promoting);
            let groups = topic.partitions.iter().map(|it| it.group.0);
            let unread = groups.map(|id| unread.get(&id).copied().unwrap_or(-1)).collect();
            let hold = Some(Hold { since_ms, unread, retention_min_ms });
            Some(replacement(topic, Mirror { is_failover, cuts: Vec::new(), hold, ..mirror }))
        });
        self.set_mirrors(changes.collect()).await.map_err(of_controller)
    }

    pub(super) async fn wait_until_promoted(&self, names: &[String]) -> Result<(), Refusal> {
        let waiting = || self.named(names).into_iter().find(|topic| topic.is_mirror());
        if let Some(topic) = self.await_none(WAIT, waiting).await {
            return Err(not_yet(format!(
                "topic {} is not writable yet: each of its partitions needs a leader",
                topic.name
            )));
        }
        // A leader rejects writes until it has applied the change too. Only then does its report count.
        let (deadline, is_led) = (Instant::now() + QUIET, |it: &PartitionStatus| it.end.is_some());
        while let Ok(status) = timeout_at(deadline, self.status(names)).await
            && !status.topics.iter().flat_map(|it| &it.partitions).all(is_led)
            && Instant::now() < deadline
        {
            sleep(POLL).await;
        }
        Ok(())
    }
}

//! The promotion and its checks. A dry run makes the same ones.
//!
//! Invariant: a promotion is decided only if, from before the mirrors were found complete until after the last group was copied, the
//! source's partitions had the same ends and no open transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::config::links::selects_topic;
use jangbu_base::protocol::link_findings::{
    Cause, Kind as FindingKind, Severity, concerns, finding, ranked, with_severity,
};
use jangbu_base::protocol::link_status::is_decided;
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{
    Finding, PeerResponse, Request, Response, State, Status,
};
use jangbu_broker::topics::Refusal;
use jangbu_controller::Topic;
use jangbu_controller::links::{Claim, Step, claim_groups, is_locked};
use jangbu_wire::protobuf::links_records;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::reverse::is_reversal;
use super::switch::{POLL, QUIET, WAIT};
use super::{NAMED_MAX, not_yet, obstructed, of_controller, refuse, review};
use crate::follow::groups::claim_of;
use crate::follow::{Part, unreachable};
use crate::layout::{self, Bound, Place};
use crate::runner::{Runner, is_failed_over, state_of};
use crate::{leaders, peer};

const GROUPS_TIMEOUT: Duration = Duration::from_secs(120);

type Ends = BTreeMap<Place, i64>;

/// What the checks of a promotion have found.
#[derive(Default)]
struct Verdict {
    status: Status,
    /// The mirrors that lack nothing, unless there is an obstacle or a lag.
    mirrors: Vec<Arc<Topic>>,
    /// What the promotion has yet to wait for.
    lag: Option<String>,
    warnings: Vec<String>,
}

impl Runner {
    /// Promotes the topics of the request, or without any the whole link.
    pub(super) async fn promote(
        self: &Arc<Self>,
        request: &Request,
        shown: Option<&str>,
        decided: impl Fn(),
    ) -> Result<Response, Refusal> {
        let (names, is_dry) = (&request.topics, request.action() == Action::CheckPromote);
        let open =
            || Vec::from_iter(self.named(names).into_iter().filter(|it| !is_decided(state_of(it))));
        let has_work = self.check_names(names).is_err()
            || !open().is_empty()
            || (!self.is_ended() && (names.is_empty() || !request.groups.is_empty()));
        let Verdict { mut status, mirrors, lag, mut warnings } = match has_work {
            true => self.check_promotion(request, is_dry).await?,
            false => Verdict { status: self.status(names).await, ..Verdict::default() },
        };
        status.findings = ranked(status.findings, &request.waivers);
        let is_moved = |it: &Finding| names.is_empty() || request.groups.contains(&it.name);
        status.findings.retain(|it| it.cause() != Cause::MirroredGroup || !is_moved(it));
        let mut findings = status.findings.clone();
        // Once the topics are writable, only a reversal can lose anything: it may delete the former source's copy.
        findings
            .retain(|it| has_work || (is_reversal(request) && it.cause() == Cause::UnreadableTier));
        if let Some(refusal) = obstructed(&findings) {
            return Ok(Response { links: vec![status], ..refusal });
        }
        // The checks take on the source's new topics.
        self.check_identity(shown).and_then(|()| self.check_groups(request))?;
        // They may still be written on the source, which the operator has accepted by excluding or waiving them.
        let (mut unchecked, checked) =
            (open(), BTreeSet::from_iter(mirrors.iter().map(|it| it.id)));
        unchecked.retain(|it| !checked.contains(&it.id));
        if unchecked.iter().any(|it| self.is_checked(it, names)) {
            return Err(not_yet("a mirror has changed during the checks"));
        }
        warnings.extend(self.promotion_warnings(request, &unchecked));
        if is_dry {
            let wait = |it| {
                let remedy = "no action is needed: the promotion waits for this until its timeout";
                finding(Cause::Lagging, "", &format!("the promotion would wait: {it}"), remedy)
            };
            status.findings.extend(lag.map(wait));
            let (findings, links) = (status.findings.clone(), vec![status]);
            return Ok(Response { findings, links, warnings, ..Response::default() });
        }
        lag.map_or(Ok(()), |reason| Err(not_yet(reason)))?;
        if has_work {
            // No new schema may get the id of one that the records name and the link could not copy.
            if names.is_empty() && findings.iter().any(|it| it.kind() == FindingKind::Subject) {
                self.skip_schema_ids().await?;
            }
            self.set_claims(&request.kept_groups, Claim::Kept).await?;
            let (PeerResponse { unread, .. }, _) = self.settle_everywhere(request).await;
            self.decide(mirrors, &unread, false).await?;
            self.decide(unchecked, &unread, true).await?;
            if names.is_empty() {
                self.change(Step::End(true)).await.map_err(of_controller)?;
            }
            decided();
        }
        self.wait_until_promoted(names).await?;
        self.set_claims(&request.groups, Claim::Taken).await?;
        findings.extend(self.hand_over().await);
        findings.retain(|it| it.cause() != Cause::MirroredGroup);
        if !names.is_empty() {
            // The next round hands over the ACLs, and lists the groups that stay mirrored.
            let later = self.review(names, review::BRIEF).await.findings.into_iter();
            findings.extend(later.filter(|it| it.cause() == Cause::MirroredGroup));
        }
        if is_reversal(request) {
            warnings.extend(Box::pin(self.compare_cuts_everywhere()).await);
        }
        let over = [Cause::HeldPositions, Cause::Lagging, Cause::IncompleteMirror];
        findings.retain(|it| !over.contains(&it.cause()));
        let handover = names.is_empty().then(|| self.handover());
        Ok(Response { warnings, findings, handover, ..Response::default() })
    }

    fn promotion_warnings(&self, request: &Request, unchecked: &[Arc<Topic>]) -> Vec<String> {
        let mut earlier = self.named(&request.topics);
        earlier.retain(|it| is_failed_over(it) && !is_reversal(request));
        let earlier =
            earlier.iter().map(|it| (it, "was failed over earlier, and may lack records"));
        let unchecked = unchecked.iter().map(|it| {
            (it, "is excluded or failed, so it becomes writable although it may lack records")
        });
        let named = earlier.take(NAMED_MAX).chain(unchecked);
        let texts = named.map(|(topic, text)| format!("topic {} {text}", topic.name));
        texts.chain(self.retention_warnings(&request.topics)).collect()
    }

    /// Whether a promotion of `names` must find that this mirror lacks nothing.
    fn is_checked(&self, topic: &Topic, names: &[String]) -> bool {
        state_of(topic) != State::Failed
            && (!names.is_empty() || selects_topic(&self.link.spec, &topic.name))
    }

    fn check_groups(&self, request: &Request) -> Result<(), Refusal> {
        let Request { groups, kept_groups, topics, .. } = request;
        let unkept =
            kept_groups.iter().find(|it| !is_locked(self.claim(it)) || groups.contains(it));
        match groups.iter().find(|it| self.claim(it) == Claim::None).or(unkept) {
            Some(_) if !self.is_upgraded() => {
                Err(refuse("groups can be named only once the upgrade is final"))
            }
            Some(group) => Err(refuse(format!("group {group:.255} is not mirrored by this link"))),
            None if topics.is_empty() && groups.len() + kept_groups.len() > 0 => {
                Err(refuse("a promotion of the whole link hands over every group"))
            }
            None => Ok(()),
        }
    }

    async fn set_claims(&self, groups: &[String], state: Claim) -> Result<(), Refusal> {
        let changes = groups.iter().map(|id| claim_groups::One {
            group: id.clone(),
            seen: self.claim(id).into(),
            claim: Some(claim_of(state)),
        });
        self.change_claims(changes.collect()).await.map_err(not_yet)
    }

    /// Copies everything once more.
    async fn check_promotion(&self, request: &Request, is_dry: bool) -> Result<Verdict, Refusal> {
        let names = &request.topics;
        let blocker = if self.is_paused() && !self.is_ended() {
            let paused = finding(Cause::Paused, "", "the link is paused", "resume it first");
            Some(with_severity(paused, Severity::Obstacle))
        } else {
            let reached = timeout(leaders::SILENCE + QUIET, self.layout(Instant::now())).await;
            reached.unwrap_or(Err(leaders::silence())).err().as_deref().map(unreachable)
        };
        if let Some(blocker) = blocker {
            let mut status = self.status(names).await;
            status.findings.retain(|it| it.cause() != blocker.cause());
            status.findings.push(blocker);
            return Ok(Verdict { status, ..Verdict::default() });
        }
        let (mirrors, ends, mut found) = self.source_ends(names).await?;
        let (mirrored, quiet_at) =
            (Vec::from_iter(mirrors.iter().map(|it| it.name.clone())), Instant::now() + QUIET);
        let limit = if is_dry || !found.is_empty() { QUIET } else { WAIT };
        let mut lag = self.wait_until_caught_up(&mirrored, &ends, limit).await.err();
        sleep_until(quiet_at).await;
        let mut verdict =
            Verdict { status: self.review(names, review::THOROUGH).await, ..Verdict::default() };
        let findings = ranked(verdict.status.findings.clone(), &request.waivers);
        if lag.is_none() && found.is_empty() && obstructed(&findings).is_none() {
            match self.copy_groups_everywhere(request).await {
                Ok(copied) => (verdict.warnings, found) = (copied.warnings, copied.findings),
                Err(reason) => (lag, found) = (Some(reason), self.blocking_topics().await),
            }
        }
        verdict.warnings.extend(self.access_warnings(&mirrored).await);
        let (last, later, open) = self.source_ends(names).await?;
        let moved =
            later.iter().filter(|(place, end)| ends.get(*place).is_some_and(|it| it != *end));
        for name in BTreeSet::from_iter(moved.map(|((name, _), _)| name)) {
            let detail = format!("topic {name} is still being written on the source");
            found.push(finding(Cause::ActiveProducer, name, &detail, "stop its producers first"));
        }
        // A mirror that is copied again has other Raft groups.
        let groups = |all: &[Arc<Topic>]| {
            Vec::from_iter(all.iter().flat_map(|it| &it.partitions).map(|it| it.group))
        };
        if groups(&last) != groups(&mirrors) || !later.keys().eq(ends.keys()) {
            lag = Some("the topics have changed during the checks".to_owned());
        }
        // A mirror may have failed, or lost records, since the review.
        let mut current = self.status(names).await.findings;
        current.retain(|it| matches!(it.kind(), FindingKind::Topic | FindingKind::Records));
        let all = &mut verdict.status.findings;
        all.extend(found.into_iter().chain(open).filter(|it| concerns(it, names)).chain(current));
        *all = ranked(std::mem::take(all), &self.waivers(&[]));
        Ok(Verdict { mirrors: last, lag, ..verdict })
    }

    /// What holds positions back until the operator acts, whichever topics are promoted.
    async fn blocking_topics(&self) -> Vec<Finding> {
        let mut found = self.status(&[]).await.findings;
        found.retain(|it| matches!(it.kind(), FindingKind::Topic | FindingKind::Writes));
        found.retain(|it| it.severity() == Severity::Obstacle);
        found.into_iter().map(|it| Finding { topics: Vec::new(), ..it }).collect()
    }

    /// The mirrors among `names` that must lack nothing, with all of the source's topics and partitions; their ends on the source;
    /// and the open transactions there.
    async fn source_ends(
        &self,
        names: &[String],
    ) -> Result<(Vec<Arc<Topic>>, Ends, Vec<Finding>), Refusal> {
        self.follow_part(Part::Topics).await.map_err(refuse)?;
        self.check_names(names)?;
        let layout =
            self.confirmed_layout(Instant::now(), Instant::now()).await.map_err(not_yet)?;
        let (source, mut mirrors, mut places) =
            (self.source().await.map_err(not_yet)?, self.named(names), Vec::new());
        mirrors.retain(|topic| self.is_checked(topic, names) && !is_decided(state_of(topic)));
        for topic in &mirrors {
            let missing = || not_yet(format!("topic {} is not mirroring", topic.name));
            let found = layout.source_of(topic).filter(|_| state_of(topic) == State::Mirroring);
            places.extend(layout::places(&topic.name, found.ok_or_else(missing)?.leaders.len()));
        }
        let read = async |bound| {
            let offsets = layout.offsets(&*source, &places, bound).await.into_iter();
            offsets
                .map(|(place, offset)| Ok((place, offset.map_err(not_yet)?)))
                .collect::<Result<Ends, Refusal>>()
        };
        // In this order, records that arrive in between do not look like a transaction.
        let (ends, stable) = (read(Bound::End).await?, read(Bound::Stable).await?);
        let open = stable.iter().filter(|(place, stable)| ends.get(*place) > Some(stable));
        let open = Vec::from_iter(open.map(|((name, index), _)| {
            let detail = format!("{name}-{index} has an open transaction on the source");
            let remedy = "stop its producer, and wait until it ends";
            finding(Cause::OpenTransaction, name, &detail, remedy)
        }));
        Ok((mirrors, ends, open))
    }

    async fn wait_until_caught_up(
        &self,
        names: &[String],
        ends: &Ends,
        limit: Duration,
    ) -> Result<(), String> {
        let deadline = Instant::now() + limit;
        loop {
            let (mut lag, mut first) = (0, None);
            for topic in self.status(names).await.topics {
                for partition in topic.partitions {
                    let place = (topic.name.clone(), partition.index);
                    let Some(end) = ends.get(&place) else { continue };
                    // One that is further is caught by the next look at the source.
                    if !partition.is_verified || partition.end < Some(*end) {
                        lag += links_records(&partition, partition.end.unwrap_or(0)..*end);
                        first = first
                            .filter(|(_, error): &(_, String)| !error.is_empty())
                            .or(Some((place, partition.error)));
                    }
                }
            }
            let Some(((name, index), error)) = first else { return Ok(()) };
            if Instant::now() >= deadline {
                let cause = if error.is_empty() { String::new() } else { format!(": {error}") };
                return Err(format!(
                    "the mirrors lag by {lag} records; {name}-{index} is not complete{cause}"
                ));
            }
            sleep(POLL).await;
        }
    }

    /// Returns once each of the source's groups has been copied by its coordinator.
    async fn copy_groups_everywhere(&self, request: &Request) -> Result<PeerResponse, String> {
        let is_needed = !self.is_ended() && !self.topics(&[]).is_empty();
        let listed = if is_needed { self.listed_groups().await? } else { Vec::new() };
        let mut left: BTreeSet<_> = listed.into_iter().map(|it| it.id).collect();
        let (deadline, mut sum) = (Instant::now() + WAIT, PeerResponse::default());
        while let Some(group) = left.first().cloned() {
            let (kind, own) =
                (Kind::CopyGroups(request.clone()), self.copy_final_positions(request));
            let mut failure = format!("group {group} has no coordinator in this cluster");
            for response in peer::call_all(self.broker(), kind, GROUPS_TIMEOUT, own).await {
                let Ok(response) = response.map_err(|reason| failure = reason) else { continue };
                if response.groups.iter().filter(|group| left.remove(*group)).count() > 0 {
                    sum.warnings.extend(response.warnings);
                    sum.findings.extend(response.findings);
                }
            }
            if !left.is_empty() {
                if Instant::now() >= deadline || request.action() == Action::CheckPromote {
                    return Err(failure);
                }
                sleep(2 * POLL).await;
            }
        }
        Ok(sum)
    }
}

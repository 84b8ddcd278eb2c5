//! Promotion and failover: the checks, and the decision. Partition leaders and the controller carry it out.
//!
//! Invariant: a promotion is decided only if, from before the mirrors were found complete until after the last group was copied, the
//! source's partitions had the same ends and no open transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::config::links::{selects_group, selects_topic};
use jangbu_base::protocol::link_status;
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{Finding, PeerResponse, Request, State, finding};
use jangbu_base::security::principal::{Caller, Principal};
use jangbu_broker::now_ms;
use jangbu_broker::topics::Refusal;
use jangbu_controller::Topic;
use jangbu_controller::links::{Hold, Mirror, Step};
use jangbu_coordinator::schemas;
use jangbu_wire::protobuf::links_records;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::reverse::is_reversal;
use super::{not_yet, of_controller, refuse, review};
use crate::follow::{Part, ends_with_final_copy};
use crate::layout::{self, Bound, Place};
use crate::peer;
use crate::runner::{Runner, replacement, state_of};

/// How long the source must have stood still.
const QUIET: Duration = Duration::from_secs(2);
/// How long one request waits for the mirrors to catch up, and for the cuts.
const WAIT: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_millis(100);
const GROUPS_TIMEOUT: Duration = Duration::from_secs(120);
const LAST_LOOK: Duration = Duration::from_millis(500);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);

type Ends = BTreeMap<Place, i64>;
/// By the id of a partition's Raft group.
type Unread = BTreeMap<u32, i64>;

/// The first of `findings` for which a promotion of `names` is refused.
fn check(findings: &[Finding], names: &[String]) -> Result<(), String> {
    let mut obstacles = findings.iter().filter(|it| review::refuses(it, names));
    match (obstacles.next(), obstacles.count()) {
        (None, _) => Ok(()),
        (Some(first), 0) => Err(first.detail.clone()),
        (Some(first), more) => Err(format!("{} (--dry-run lists {more} more)", first.detail)),
    }
}

/// As [`check`], for the findings that the leaders report instead of a round.
fn check_records(findings: &[Finding], names: &[String]) -> Result<(), Refusal> {
    let of_records = findings.iter().filter(|it| it.kind() == finding::Kind::Records);
    check(&Vec::from_iter(of_records.cloned()), names).map_err(refuse)
}

impl Runner {
    /// Promotes the topics of the request, or without any the whole link. Returns warnings.
    pub(super) async fn promote(
        &self,
        request: &Request,
        decided: impl Fn(),
    ) -> Result<Vec<String>, Refusal> {
        let names = &request.topics;
        let is_open = |topic: &Arc<Topic>| !link_status::is_decided(state_of(topic));
        let ends_link = names.is_empty() && !self.is_ended();
        let is_decided = self.check_names(names).is_ok() && !self.named(names).iter().any(is_open);
        let mut warnings = Vec::new();
        if !is_reversal(request) {
            warnings = self.failover_warnings(names);
        }
        if ends_link || !is_decided {
            let (checked, found) = self.prepare(request).await?;
            warnings.extend(found);
            // They may still be written on the source, which the operator has accepted by excluding them.
            let excluded = self
                .named(names)
                .into_iter()
                .filter(|it| is_open(it) && !self.is_checked(it, names));
            let excluded: Vec<_> = excluded.collect();
            warnings.extend(excluded.iter().map(|it| {
                format!("topic {} is excluded, and was made writable as it is", it.name)
            }));
            let (unread, _) = self.settle_everywhere(names, Action::Promote).await;
            self.decide(checked, &unread, false).await?;
            self.decide(excluded, &unread, true).await?;
            if ends_link {
                self.change(Step::End(true)).await.map_err(of_controller)?;
            }
            decided();
        } else if request.handover.is_some() {
            // The reversal may delete the former source's copy.
            check_records(&self.status(names).await.findings, names)?;
        }
        self.wait_until_promoted(names).await?;
        self.settle_everywhere(names, Action::Promote).await;
        Ok(warnings)
    }

    pub(super) async fn fail_over(
        &self,
        names: &[String],
        decided: impl Fn(),
    ) -> Result<Vec<String>, Refusal> {
        self.check_names(names)?;
        let mut warnings = review::warnings(self.status(names).await.findings);
        warnings.extend(self.retention_warnings(names));
        let ends_link = names.is_empty() && !self.is_ended();
        if ends_link && !self.link.spec.skips_schemas {
            self.skip_schema_ids().await?;
        }
        if ends_link {
            // First, so that no topic is added behind the list.
            self.change(Step::End(true)).await.map_err(of_controller)?;
        }
        let (unread, moved) = self.settle_everywhere(names, Action::FailOver).await;
        warnings.extend(moved);
        self.decide(self.named(names), &unread, true).await?;
        decided();
        self.wait_until_promoted(names).await?;
        // So that the response does not vouch for the last end of a source that is lost.
        let ends = timeout(LAST_LOOK, self.follow_part(Part::Ends));
        let _ = tokio::join!(self.settle_everywhere(names, Action::Promote), ends);
        Ok(warnings)
    }

    /// A link without schemas only tries: its source may have assigned its first ids since the last round.
    async fn skip_schema_ids(&self) -> Result<(), Refusal> {
        let skip = schemas::Request::Change(schemas::Change::SkipIds);
        let node = Caller { principal: Principal::node(), host: Ipv4Addr::LOCALHOST.into() };
        let access = self.broker().access(&node);
        let skipping = self.node.coordinators.schemas.call_as(&access, skip);
        if self.read(|link| link.has_schemas) != Some(true) {
            let _ = timeout(QUIET, skipping).await;
            return Ok(());
        }
        skipping
            .await
            .map(drop)
            .map_err(|error| not_yet(format!("cannot skip schema ids: {}", error.message)))
    }

    /// Returns the lowest position in each partition, and warnings. Each node repeats what fails here.
    async fn settle_everywhere(&self, names: &[String], action: Action) -> (Unread, Vec<String>) {
        let asked = Request {
            action: action.into(),
            name: self.link.name.clone(),
            topics: names.to_vec(),
            ..Request::default()
        };
        let others = peer::call_others(self.broker(), Kind::SettleGroups(asked), SETTLE_TIMEOUT);
        let own = timeout(SETTLE_TIMEOUT, self.settle_positions(names, action == Action::FailOver));
        let (own, others) = tokio::join!(own, others);
        let own = own.unwrap_or_else(|_| Err("the request timed out".to_owned()));
        let (mut unread, mut warnings) = (Unread::new(), Vec::new());
        for response in others.into_iter().chain([own]) {
            let response = response.unwrap_or_else(|reason| PeerResponse {
                warnings: vec![format!(
                    "some group offsets have not been adjusted yet; start consumers once `jangbu link status` no longer reports that: {reason}"
                )],
                ..PeerResponse::default()
            });
            warnings.extend(response.warnings);
            for (id, offset) in response.unread {
                let lowest = unread.entry(id).or_insert(offset);
                *lowest = offset.min(*lowest);
            }
        }
        (unread, warnings)
    }

    /// Whether a promotion of `names` must find that this mirror lacks nothing.
    pub(super) fn is_checked(&self, topic: &Topic, names: &[String]) -> bool {
        !names.is_empty() || selects_topic(&self.link.spec, &topic.name)
    }

    pub(super) fn check_names(&self, names: &[String]) -> Result<(), Refusal> {
        let is_foreign =
            |name: &&String| !self.broker().topic(name).is_some_and(|it| self.owns(&it));
        names.iter().find(is_foreign).map_or(Ok(()), |name| {
            let text = format!("topic {name:.249} is not a mirror of this link");
            Err(Refusal::new(ResponseError::ResourceNotFound, text))
        })
    }

    /// Copies everything once more. Returns the mirrors that lack nothing, and warnings.
    async fn prepare(&self, request: &Request) -> Result<(Vec<Arc<Topic>>, Vec<String>), Refusal> {
        let names = &request.topics;
        if self.is_paused() {
            return Err(refuse("the link is paused; resume it first"));
        }
        self.forget_probes();
        let mirrors = self.current_mirrors(names).await?;
        let (ends, quiet_at) = (self.source_ends(&mirrors).await?, Instant::now() + QUIET);
        let mirrored: Vec<_> = mirrors.iter().map(|topic| topic.name.clone()).collect();
        let caught_up = self.wait_until_caught_up(&mirrored, &ends).await;
        sleep_until(quiet_at).await;
        self.check_unchanged(names, &ends).await?;
        caught_up?;
        if self.read(|link| link.is_reversal) == Some(true) {
            // The last round may be from before the mirrors knew their source's start.
            let _ = tokio::join!(self.follow_part(Part::Ends), self.review_on_others());
        }
        let mut warnings = Vec::new();
        for (part, remedy) in [
            (Part::Configs, ""),
            (Part::Acls, "; resolve that, or define the link with --skip acls"),
            (Part::Schemas, "; resolve that, or define the link with --skip schemas"),
        ] {
            let checked = self.follow_part(part).await.and_then(|findings| check(&findings, names));
            checked.map_err(|reason| refuse(reason + remedy))?;
        }
        if !mirrors.is_empty() {
            let copied = self.copy_groups_everywhere(&mirrored, is_reversal(request)).await;
            warnings.extend(copied.map_err(not_yet)?);
        }
        warnings.extend(self.access_warnings(&mirrored).await);
        let mirrors = self.check_unchanged(names, &ends).await?;
        let mut findings = self.status(names).await.findings;
        check_records(&findings, &mirrored)?;
        // No new schema may get the id of one that the records name and the link could not copy.
        if names.is_empty() && findings.iter().any(|it| it.kind() == finding::Kind::Subject) {
            self.skip_schema_ids().await?;
        }
        findings.retain(|it| !ends_with_final_copy(it) && !review::refuses(it, names));
        warnings
            .extend(review::warnings(findings).into_iter().chain(self.retention_warnings(names)));
        Ok((mirrors, warnings))
    }

    /// The mirrors among `names`, with all of the source's topics and partitions.
    async fn current_mirrors(&self, names: &[String]) -> Result<Vec<Arc<Topic>>, Refusal> {
        let unreachable =
            |reason| refuse(format!("{reason}; without the source, use `jangbu link failover`"));
        check(&self.follow_part(Part::Topics).await.map_err(unreachable)?, names)
            .map_err(refuse)?;
        self.check_names(names)?;
        let mut mirrors = self.named(names);
        mirrors.retain(|topic| self.is_checked(topic, names));
        for topic in &mirrors {
            let (name, reason) = (&topic.name, topic.mirror.as_ref().map_or("", |it| &it.reason));
            match state_of(topic) {
                State::Adopting => {
                    return Err(not_yet(format!("topic {name} is not mirroring yet")));
                }
                State::Failed => {
                    return Err(refuse(format!(
                        "the mirror {name} has failed: {reason}; delete it, or fail it over with --topic"
                    )));
                }
                State::Mirroring | State::Promoting | State::Promoted => {}
            }
        }
        mirrors.retain(|topic| state_of(topic) == State::Mirroring);
        Ok(mirrors)
    }

    async fn source_ends(&self, mirrors: &[Arc<Topic>]) -> Result<Ends, Refusal> {
        let layout =
            self.confirmed_layout(Instant::now(), Instant::now()).await.map_err(not_yet)?;
        let (source, mut places) = (self.source().await.map_err(not_yet)?, Vec::new());
        for topic in mirrors {
            let missing = || not_yet(format!("the source does not have topic {}", topic.name));
            let leaders = &layout.source_of(topic).ok_or_else(missing)?.leaders;
            places.extend(layout::places(&topic.name, leaders.len()));
        }
        let read = async |bound| {
            let offsets = layout.offsets(&*source, &places, bound).await.into_iter();
            offsets
                .map(|(place, offset)| Ok((place, offset.map_err(not_yet)?)))
                .collect::<Result<Ends, Refusal>>()
        };
        // In this order, records that arrive in between do not look like a transaction.
        let (ends, stable) = (read(Bound::End).await?, read(Bound::Stable).await?);
        match stable.iter().find(|(place, stable)| ends.get(*place) > Some(stable)) {
            Some(((name, index), first)) => Err(refuse(format!(
                "{name}-{index} has an open transaction on the source, from offset {first}; stop its producer, and wait until it ends"
            ))),
            None => Ok(ends),
        }
    }

    async fn check_unchanged(
        &self,
        names: &[String],
        before: &Ends,
    ) -> Result<Vec<Arc<Topic>>, Refusal> {
        let mirrors = self.current_mirrors(names).await?;
        let ends = self.source_ends(&mirrors).await?;
        match ends.iter().find(|(place, end)| before.get(*place) != Some(end)) {
            Some(((name, index), _)) => Err(refuse(format!(
                "{name}-{index} is still being written on the source; stop its producers first"
            ))),
            None => Ok(mirrors),
        }
    }

    async fn wait_until_caught_up(&self, names: &[String], ends: &Ends) -> Result<(), Refusal> {
        let deadline = Instant::now() + WAIT;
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
                return Err(not_yet(format!(
                    "the mirrors lag by {lag} records; {name}-{index} is not complete{cause}"
                )));
            }
            sleep(POLL).await;
        }
    }

    /// Returns warnings.
    async fn copy_groups_everywhere(
        &self,
        topics: &[String],
        is_reversal: bool,
    ) -> Result<Vec<String>, String> {
        let listed = self.listed_groups().await?.into_iter().map(|it| it.id);
        let mut left: BTreeSet<_> =
            listed.filter(|id| selects_group(&self.link.spec, id)).collect();
        let (deadline, mut warnings) = (Instant::now() + WAIT, BTreeSet::new());
        while let Some(group) = left.first().cloned() {
            let asked = Request {
                name: self.link.name.clone(),
                topics: topics.to_vec(),
                handover: is_reversal.then(Default::default),
                ..Request::default()
            };
            let others = peer::call_others(self.broker(), Kind::CopyGroups(asked), GROUPS_TIMEOUT);
            let (own, others) =
                tokio::join!(self.copy_final_positions(topics, is_reversal), others);
            let mut failure = format!("group {group} has no coordinator in this cluster");
            for response in others.into_iter().chain([own]) {
                match response {
                    Ok(response) => {
                        response.groups.iter().for_each(|group| _ = left.remove(group));
                        warnings.extend(response.warnings);
                    }
                    Err(reason) => failure = reason,
                }
            }
            if !left.is_empty() {
                if Instant::now() >= deadline {
                    return Err(failure);
                }
                sleep(2 * POLL).await;
            }
        }
        Ok(warnings.into_iter().collect())
    }

    /// Records the decision, unless one of `topics` has changed since it was read.
    async fn decide(
        &self,
        topics: Vec<Arc<Topic>>,
        unread: &Unread,
        is_failover: bool,
    ) -> Result<(), Refusal> {
        let undecided = topics.iter().filter(|it| !link_status::is_decided(state_of(it)));
        let since_ms = now_ms();
        let changes = undecided.filter_map(|topic| {
            let mirror = Mirror::clone(topic.mirror.as_ref()?);
            // Until its adoption is complete, nothing is known of a topic's records.
            let has_diverged = mirror.has_diverged || mirror.state() == State::Adopting;
            let state = State::Promoting.into();
            let hold = Some(Hold {
                since_ms,
                unread: topic
                    .partitions
                    .iter()
                    .map(|it| unread.get(&it.group.0).copied().unwrap_or(-1))
                    .collect(),
                retention_min_ms: self.link.spec.retention_min_ms,
            });
            Some(replacement(
                topic,
                Mirror { state, is_failover, has_diverged, cuts: Vec::new(), hold, ..mirror },
            ))
        });
        self.set_mirrors(changes.collect()).await.map_err(of_controller)
    }

    async fn wait_until_promoted(&self, names: &[String]) -> Result<(), Refusal> {
        let waiting = || self.named(names).into_iter().find(|topic| topic.is_mirror());
        let mut changes = self.broker().controller.changes();
        let promoted = async { while waiting().is_some() && changes.changed().await.is_ok() {} };
        let _ = timeout(WAIT, promoted).await;
        if let Some(topic) = waiting() {
            return Err(not_yet(format!(
                "topic {} is not writable yet: each of its partitions needs a leader",
                topic.name
            )));
        }
        // A leader rejects writes until it has applied the change too. Only then does its report count.
        let is_known = async || {
            self.status(names)
                .await
                .topics
                .iter()
                .flat_map(|it| &it.partitions)
                .all(|it| it.end.is_some())
        };
        let _ = timeout(QUIET, async {
            while !is_known().await {
                sleep(POLL).await
            }
        })
        .await;
        Ok(())
    }
}

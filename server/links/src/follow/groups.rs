//! Mirrors the source's groups that this node coordinates: claims each, and copies its positions.
//!
//! Invariants:
//! - A group is read-only before it gets a position, and until its last one is written.
//! - A position applies only once every mirror has what the source had when it was read. So after a failover a job may repeat
//!   input, but never skips it.
//!
//! Not here: reading them (`groups/read.rs`), those ends (`groups/barrier.rs`), the rules for one group (`groups/plan.rs`),
//! promotions and failovers (`groups/handover.rs`).

mod barrier;
mod handover;
mod plan;
mod read;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use jangbu_base::config::links::selects_topic;
use jangbu_base::protocol::link_findings::{Cause, Severity, finding, is_waived, with_severity};
use jangbu_base::protocol::link_status::is_decided;
use jangbu_base::protocol::proto::links::{Finding, PeerResponse, Request};
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_controller::Topic;
use jangbu_controller::links::{
    Claim, ClaimGroups, GROUPS_MAX, GroupClaim, Step, claim, claim_groups::One as Change, is_locked,
};
use jangbu_coordinator::groups::copies::{Holdings, Mirrors, Place, Positions};
use jangbu_engine::PartitionId;
use jangbu_panics::sync::Mutex;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep};

use self::barrier::{Barrier, Ranges};
use self::plan::{Rules, has_own_commits};
use self::read::{Read, Reads};
use crate::runner::{Runner, state_of};
use crate::source::{Group, Result};

/// Groups that are read or written at the same time, and claims in one command.
const PARALLEL_MAX: usize = 16;
const TOGETHER_MAX: usize = 500;
/// How long a round waits for the mirrors to reach the ends of new positions, and how often it looks.
const WAIT: Duration = Duration::from_millis(1500);
const POLL: Duration = Duration::from_millis(200);
/// Positions that are held back for this long are listed.
const HELD_BACK_NOTICE: Duration = Duration::from_secs(20);
const HELD_BACK_WARNING: Duration = Duration::from_secs(300);
/// How long a group that has returned to the source's position is listed.
const RETURN_LISTED: Duration = Duration::from_secs(3600);

/// When positions were read, and the partitions of the offsets topic whose groups this node coordinated then.
#[derive(Debug, Clone)]
pub(super) struct ReadAt {
    pub(super) time: Instant,
    pub(super) shards: BTreeSet<i32>,
}

#[derive(Default)]
pub(super) struct Groups {
    /// Held for a round, so that older positions do not replace newer ones.
    pending: tokio::sync::Mutex<Option<Pending>>,
    /// Held while groups are changed, and never while the source is awaited.
    writing: tokio::sync::Mutex<()>,
    /// When the positions were read that this node's groups have.
    pub(super) positions_at: Mutex<Option<ReadAt>>,
    /// Until groups have owners: whether the source had each in the last round, and when one lost its own positions.
    is_of_source: Mutex<BTreeMap<String, bool>>,
    returned: Mutex<BTreeMap<String, Instant>>,
}

/// Positions that wait for the mirrors.
struct Pending {
    read_at: ReadAt,
    positions: BTreeMap<String, Positions>,
    barrier: Barrier,
}

/// What is left to say and to do after positions were written.
#[derive(Default)]
struct Written {
    findings: Vec<Finding>,
    waiting: BTreeMap<String, Positions>,
}

impl Runner {
    pub(crate) fn claims(&self) -> BTreeMap<String, GroupClaim> {
        self.read(|link| link.groups.clone()).unwrap_or_default()
    }

    pub(crate) fn claim(&self, group: &str) -> Claim {
        self.read(|link| claim(link, group)).unwrap_or_default()
    }

    pub(crate) async fn change_claims(&self, changes: Vec<Change>) -> Result<()> {
        for groups in changes.chunks(TOGETHER_MAX).map(<[_]>::to_vec) {
            self.change_if_final(Step::ClaimGroups(ClaimGroups { groups })).await?;
        }
        Ok(())
    }

    fn rules(&self) -> Rules {
        self.read(|link| link.into()).unwrap_or(Rules { has_owners: true, ..Rules::default() })
    }

    pub(super) async fn follow_groups(&self) -> Result<Vec<Finding>> {
        let mut known = self.following.groups.pending.lock().await;
        if self.link.spec.skips_groups || self.is_ended() {
            return Ok(Vec::new());
        }
        let (time, promoted) = (Instant::now(), barrier::promoted(self));
        self.checked_source().await?;
        let listed = self.listed_groups().await?;
        let mut findings = self.unmatched_groups(&listed);
        findings.retain(|_| self.broker().controller.leads());
        let mut read_at = ReadAt { time, shards: self.node.coordinators.groups.led_shards() };
        let reads = self.read_groups(listed, &Mirrors::new()).await?;
        // First, so that no group lacks a position while the ends are read.
        let mut written = self.write_groups(&reads, &BTreeMap::new()).await?;
        let pending = known.take().filter(|it| !it.barrier.is_void(self));
        if !written.waiting.is_empty() {
            let mut pending = pending.unwrap_or_else(|| Pending {
                read_at,
                positions: std::mem::take(&mut written.waiting),
                barrier: Barrier::new(promoted, self.waivers(&[])),
            });
            let reached = self.await_barrier(&mut pending.barrier).await;
            if reached != Ok(None) {
                let age = known.insert(pending).read_at.time.elapsed();
                findings.extend(reached?.and_then(|reason| held_back(&reason, age)));
                return Ok([findings, written.findings].concat());
            }
            written = self.write_groups(&reads, &pending.positions).await?;
            read_at = pending.read_at;
        }
        if written.findings.iter().all(|it| it.cause() != Cause::UncopiedGroup) {
            *self.following.groups.positions_at.lock() = Some(read_at);
        }
        Ok([findings, written.findings].concat())
    }

    /// For the promotion in `request`, once its mirrors have everything. It fails while another mirror may lack the groups' output.
    pub(crate) async fn copy_final_positions(&self, request: &Request) -> Result<PeerResponse> {
        let mut known = self.following.groups.pending.lock().await;
        let (named, promoted) = (by_name(self.named(&request.topics)), barrier::promoted(self));
        let mut reads = self.read_groups(self.listed_groups().await?, &named).await?;
        let mut response = PeerResponse::default();
        response.groups.extend(reads.groups.iter().map(|it| it.id.clone()));
        response.groups.extend(reads.failed.iter().map(|it| it.name.clone()));
        reads.groups.retain(|it| {
            request.topics.is_empty()
                || request.groups.contains(&it.id)
                || it.wanted.places().iter().any(|(name, _)| named.contains_key(name))
        });
        let waivers = self.waivers(&request.waivers);
        let mut written = self.write_groups(&reads, &BTreeMap::new()).await?;
        if !written.waiting.is_empty() {
            let reached = self.await_barrier(&mut Barrier::new(promoted, waivers.clone())).await?;
            reached
                .map_or(Ok(()), |reason| Err(format!("group positions are held back: {reason}")))?;
            written = self.write_groups(&reads, &written.waiting).await?;
        }
        *known = None;
        let is_failure = |it: &&Finding| {
            it.cause() == Cause::UncopiedGroup && !is_waived(&waivers, it.cause(), &it.name)
        };
        if let Some(failure) = written.findings.iter().find(is_failure) {
            return Err(failure.detail.clone());
        }
        for read @ Read { id, .. } in
            reads.groups.iter().filter(|it| !request.groups.contains(&it.id))
        {
            let (mut moving, staying): (Vec<_>, Vec<_>) =
                reads.topics_of(read, true).into_iter().partition(|it| named.contains_key(it));
            let found = waiting(id, moving.pop(), staying.last(), request.kept_groups.contains(id));
            written.findings.extend(found.filter(|_| is_locked(self.claim(id))));
        }
        let is_running = |it: &&Read| it.wanted.has_members && !it.wanted.positions.is_empty();
        response.warnings.extend(reads.groups.iter().filter(is_running).map(|Read { id, .. }| {
            format!("group {id} still has members on the source; what they process after its handover is delivered here again")
        }));
        Ok(PeerResponse { findings: written.findings, ..response })
    }

    /// Before a definition is stored: what is wrong with those of the source's groups that this node would coordinate.
    pub(crate) async fn check_draft_groups(&self) -> Result<PeerResponse> {
        let (topics, source) = (&by_name(self.topics(&[])), &*self.source().await?);
        let is_mirrored = |(name, _): &&Place| {
            selects_topic(&self.link.spec, name) && topics.get(name).is_none_or(|it| it.is_mirror())
        };
        // Without the topic, nothing is held, and the controller stands in for the coordinators.
        let is_unused =
            self.broker().topic(OFFSETS_TOPIC).is_none() && self.broker().controller.leads();
        let check = |group: Group| async move {
            let held = self.node.coordinators.groups.holdings(&group.id, topics).ok();
            let held = held.or(is_unused.then(Holdings::default))?;
            match read::read_group(source, &group, &Mirrors::new()).await {
                Err(reason) => Some(failure(&group.id, &reason)),
                Ok(read) if !read.wanted.places().iter().any(is_mirrored) => None,
                Ok(read) => match self.rules().owner(self.claim(&read.id), true, &held) {
                    Claim::Shared => Some(shared(&read.id, &[])),
                    _ => read.parked(),
                },
            }
        };
        let checks = stream::iter(self.listed_groups().await?).map(check).buffered(PARALLEL_MAX);
        let findings = checks.collect::<Vec<_>>().await.into_iter().flatten().collect();
        Ok(PeerResponse { findings, ..PeerResponse::default() })
    }

    /// Why the mirrors have not reached the barrier in time, if they have not.
    async fn await_barrier(&self, barrier: &mut Barrier) -> Result<Option<String>> {
        let deadline = Instant::now() + WAIT;
        loop {
            barrier.read(self).await?;
            let obstacle = barrier.obstacle(self, &self.ranges().await);
            if obstacle.is_none() || Instant::now() >= deadline {
                return Ok(obstacle);
            }
            sleep(POLL).await;
        }
    }

    async fn ranges(&self) -> Ranges {
        let topics = self.topics(&[]);
        let ids = topics.iter().flat_map(|topic| &topic.partitions).map(|placed| placed.group);
        self.broker().reported_ranges(&ids.collect()).await
    }

    /// Gives each group its owner. Returns the mirrored ones.
    async fn claim_groups<'a>(
        &self,
        reads: &'a Reads,
        findings: &mut Vec<Finding>,
    ) -> Result<Vec<&'a Read>> {
        let (coordinator, groups) = (&self.node.coordinators.groups, &self.following.groups);
        let (mut rules, claims, has_owners) =
            (self.rules(), self.claims(), self.rules().has_owners);
        // Until a group can be made read-only, one that is in use here is left alone.
        rules.has_owners |= !self.is_upgraded();
        let (mut changes, mut mirrored) = (Vec::new(), Vec::new());
        for read @ Read { id, .. } in &reads.groups {
            let held = coordinator.holdings(id, &reads.topics).map_err(|it| it.to_string())?;
            let old = claims.get(id).cloned().unwrap_or_default();
            let mirrors = reads.topics_of(read, true);
            let mut new = claim_of(rules.owner(old.state(), !mirrors.is_empty(), &held));
            if new.state() == Claim::Shared {
                findings.push(shared(id, &mirrors));
                new.topics = mirrors;
            } else if is_locked(new.state()) && read.is_gone(&held) {
                // Its positions in a failed mirror stay for that topic's failover.
                let _ = if held.has_others { Ok(()) } else { coordinator.discard(id).await };
                new = claim_of(Claim::None);
            } else if is_locked(new.state()) {
                if old.state() == Claim::Shared {
                    *groups.positions_at.lock() = None;
                } else if !is_locked(old.state()) && has_own_commits(&held) {
                    jangbu_log::warn!(group = id, "the group returns to the source's position");
                    groups.returned.lock().insert(id.clone(), Instant::now());
                }
                let (promoted, is_kept) =
                    (reads.topics_of(read, false).pop(), new.state() == Claim::Kept);
                findings.extend(
                    waiting(id, promoted, mirrors.last(), is_kept).into_iter().chain(read.parked()),
                );
                mirrored.push(read);
            }
            // The handover of a shared name comes first.
            let topics = old.topics.iter().filter_map(|name| self.broker().topic(name));
            if new != old && !topics.map(|it| state_of(&it)).any(is_decided) {
                changes.push(Change { group: id.clone(), seen: old.state, claim: Some(new) });
            }
        }
        self.change_claims(changes).await?;
        if !has_owners {
            let read = reads.groups.iter().filter(|it| !reads.topics_of(it, true).is_empty());
            let read = read.map(|it| &it.id).chain(reads.failed.iter().map(|it| &it.name));
            let stored = coordinator.stored_groups().into_iter().map(|id| (id, false));
            *groups.is_of_source.lock() = stored.chain(read.map(|id| (id.clone(), true))).collect();
        }
        let is_full = self.is(|link| link.groups.len() >= GROUPS_MAX);
        mirrored.retain(|Read { id, .. }| {
            let is_claimed = !self.is_upgraded() || is_locked(self.claim(id));
            findings.extend(
                (is_full && !is_claimed).then(|| failure(id, "the link has too many groups")),
            );
            is_claimed
        });
        Ok(mirrored)
    }

    /// `safe` has the positions whose output the mirrors have.
    async fn write_groups(
        &self,
        reads: &Reads,
        safe: &BTreeMap<String, Positions>,
    ) -> Result<Written> {
        let _writing = self.following.groups.writing.lock().await;
        if self.is_ended() {
            return Err("the link has ended".to_owned());
        }
        let mut written = Written { findings: reads.failed.clone(), ..Written::default() };
        let mirrored = self.claim_groups(reads, &mut written.findings).await?;
        let ranges = &tokio::sync::OnceCell::new();
        let writes: Vec<_> = mirrored
            .iter()
            .map(|read| self.write_group(read, &reads.topics, safe.get(&read.id), ranges))
            .collect();
        let outcomes: Vec<_> = stream::iter(writes).buffered(PARALLEL_MAX).collect().await;
        for (Read { id, wanted, .. }, outcome) in mirrored.into_iter().zip(outcomes) {
            match outcome {
                Ok(true) => drop(written.waiting.insert(id.clone(), wanted.positions.clone())),
                Ok(false) => {}
                Err(code) => written.findings.push(failure(id, &code.to_string())),
            }
        }
        let mut returned = self.following.groups.returned.lock();
        returned.retain(|_, at| at.elapsed() < RETURN_LISTED);
        written.findings.extend(returned.keys().map(|id| {
            let detail = format!("group {id} had read mirrors before the upgrade, and has returned to the source's position");
            finding(Cause::RewoundGroup, id, &detail, "run a consumer of this cluster under another name")
        }));
        Ok(written)
    }

    /// Returns whether some position has yet to follow.
    async fn write_group(
        &self,
        Read { id, is_share, wanted, .. }: &Read,
        topics: &Mirrors,
        safe: Option<&Positions>,
        ranges: &tokio::sync::OnceCell<Ranges>,
    ) -> std::result::Result<bool, ResponseError> {
        let (coordinator, rules) = (&self.node.coordinators.groups, self.rules());
        coordinator.evict(id)?;
        let mut held = coordinator.holdings(id, topics)?;
        if let Some(is_share) = is_share.filter(|it| *it != held.is_share) {
            // If a group of the other kind remains, the write fails.
            let _ = coordinator.discard(id).await;
            held = Holdings { is_share, ..Holdings::default() };
        }
        let mut plan = rules.plan((wanted, &held), safe, |_| None);
        if !plan.writes.is_empty() {
            let ranges = ranges.get_or_init(|| self.ranges()).await;
            plan = rules.plan((wanted, &held), safe, |at| ranges.get(&id_of(topics, at)?).cloned());
            coordinator.write_positions(id, topics, &held, &plan.writes).await?;
        }
        Ok(plan.is_waiting)
    }
}

pub(crate) fn claim_of(state: Claim) -> GroupClaim {
    GroupClaim { state: state.into(), topics: Vec::new() }
}

fn failure(group: &str, reason: &str) -> Finding {
    let detail = format!("cannot copy group {group}: {reason}");
    finding(Cause::UncopiedGroup, group, &detail, "remove that cause, or exclude the group")
}

fn shared(group: &str, topics: &[String]) -> Finding {
    let detail = format!("group {group} is in use on both clusters, so it is not mirrored");
    let remedy = "stop and delete it here, or exclude it; a failover would move it to the start";
    Finding { topics: topics.to_vec(), ..finding(Cause::SharedGroup, group, &detail, remedy) }
}

/// The entry for a group that reads a promoted topic, but is not handed over.
fn waiting(
    id: &str,
    promoted: Option<String>,
    mirror: Option<&String>,
    is_kept: bool,
) -> Option<Finding> {
    let (topic, reason) = (promoted?, mirror.map(|it| format!("also reads the mirror {it}")));
    let reason = reason.or(is_kept.then(|| "stays with the source (--keep-group)".to_owned()))?;
    let detail = format!("group {id} stays read-only after the promotion of {topic}: it {reason}");
    Some(finding(
        Cause::MirroredGroup,
        id,
        &detail,
        "promote the topic again, and hand the group over (--group)",
    ))
}

fn held_back(reason: &str, age: Duration) -> Option<Finding> {
    let detail =
        format!("group positions are held back, so a failover would repeat input: {reason}");
    let found = finding(Cause::HeldPositions, "", &detail, "resolve that, or exclude the topic");
    let severity = if age >= HELD_BACK_WARNING { Severity::Warning } else { Severity::Notice };
    (age >= HELD_BACK_NOTICE).then(|| with_severity(found, severity))
}

fn by_name(topics: impl IntoIterator<Item = Arc<Topic>>) -> Mirrors {
    topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect()
}

fn id_of(mirrors: &Mirrors, (name, index): &Place) -> Option<PartitionId> {
    Some(mirrors.get(name)?.partition(*index)?.group)
}

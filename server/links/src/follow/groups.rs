//! Copies the positions of the groups that this node coordinates.
//!
//! Invariant: a position applies only once every mirror has what the source had when it was read. So after a failover a job may
//! repeat input, but never skips it.
//!
//! Not here: reading them (`groups/read.rs`), those ends (`groups/barrier.rs`), the rules for one group (`groups/plan.rs`),
//! drills (`groups/ahead.rs`, `groups/deleted.rs`, `groups/record.rs`), failovers (`groups/settle.rs`).

mod ahead;
mod barrier;
mod deleted;
mod plan;
mod read;
mod record;
mod settle;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use jangbu_base::config::links::selects_group;
use jangbu_base::protocol::link_status::finding;
use jangbu_base::protocol::proto::links::finding::{Kind, Severity};
use jangbu_base::protocol::proto::links::{Finding, PeerResponse, State};
use jangbu_controller::Topic;
use jangbu_coordinator::groups::copies::{Holdings, Mirrors, Origin, Place, Positions, Write};
use jangbu_engine::PartitionId;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep};

pub(super) use self::ahead::Fallbacks;
use self::barrier::{Barrier, Ranges};
use self::plan::Activity;
use self::read::{Read, Reads, Seen};
use super::{INTERVAL, unmatched};
use crate::runner::{Runner, state_of};
use crate::source::{Group, Result};

/// Groups that are read or written at the same time.
const PARALLEL_MAX: usize = 16;
/// How long a round waits for the mirrors to reach the ends of new positions, and how often it looks.
const WAIT: Duration = Duration::from_millis(1500);
const POLL: Duration = Duration::from_millis(200);
/// Positions that are held back for this long are listed.
const HELD_BACK_NOTICE: Duration = Duration::from_secs(20);
const HELD_BACK_WARNING: Duration = Duration::from_secs(300);
/// Partitions that a warning names.
const NAMED_MAX: usize = 5;
/// Marks the findings of [`Runner::orphans`].
const ONLY_HERE: &str = " only here; if ";

/// When positions were read, and the partitions of the offsets topic whose groups this node coordinated then.
#[derive(Debug, Clone)]
pub(super) struct ReadAt {
    pub(super) time: Instant,
    pub(super) shards: BTreeSet<i32>,
}

/// What one round leaves for the next.
#[derive(Debug, Default)]
pub(super) struct Memory {
    seen: BTreeMap<String, Seen>,
    pending: Option<Pending>,
}

/// Positions that wait for the mirrors.
#[derive(Debug)]
struct Pending {
    read_at: ReadAt,
    positions: BTreeMap<String, Positions>,
    barrier: Barrier,
}

impl Runner {
    fn open_mirrors(&self) -> Mirrors {
        by_name(self.topics(&[State::Mirroring, State::Failed, State::Adopting]))
    }

    /// The part of a round that needs no source.
    async fn settle_and_record(&self) -> Result<()> {
        // In this order, a group stays recorded until a failover of its topic is settled.
        let open = self.open_mirrors();
        self.recall_groups(&open);
        self.settle_again().await?;
        self.record_groups(&open).await
    }

    /// Repeats that part on its own, because a round waits for a source that is slow or silent.
    pub(super) async fn watch_positions(&self) {
        loop {
            sleep(INTERVAL).await;
            // The next round reports an error that lasts.
            let _ = Box::pin(self.settle_and_record()).await;
        }
    }

    pub(super) async fn follow_groups(&self) -> Result<Vec<Finding>> {
        let settled = self.settle_and_record().await;
        let mut memory = self.following.groups.lock().await;
        let (time, mut mirrors) = (Instant::now(), self.open_mirrors());
        // The source's offsets stand for other records there.
        mirrors.retain(|_, topic| topic.mirror.as_ref().is_some_and(|it| !it.has_diverged));
        if self.is_paused() {
            return settled.map(|()| self.findings_of(super::Part::Groups));
        } else if self.link.spec.skips_groups || self.is_ended() {
            return settled.map(|()| Vec::new());
        }
        let promoted = barrier::promoted(self);
        self.checked_source().await?;
        let listed = self.listed_groups().await?;
        let mut findings = Vec::new();
        if self.broker().controller.leads() {
            findings = unmatched(
                "group",
                &self.link.spec.groups,
                &listed.iter().map(|it| &*it.id).collect(),
            );
            findings.extend(self.hidden_groups().await?);
        }
        let begun = ReadAt { time, shards: self.node.coordinators.groups.led_shards() };
        let reads = self.read_groups(&mut memory, mirrors.clone(), listed, false).await?;
        self.release_deleted(&reads).await?;
        findings.extend(self.orphans(mirrors, &reads));
        findings.extend(reads.failed.iter().map(|(group, reason)| failure(group, reason)));
        findings.extend(self.copy_safe(&mut memory, &reads, begun, Barrier::new(promoted)).await?);
        settled.map(|()| findings)
    }

    /// The groups with a position that the source lacks, and that a promotion keeps. A share group's copy looks like a reset here,
    /// a drill of a new group or topic looks like an application of this cluster, and so does a position from before a reversal.
    fn orphans(&self, mut mirrors: Mirrors, reads: &Reads) -> Vec<Finding> {
        mirrors.retain(|_, topic| state_of(topic) == State::Mirroring);
        let sources: BTreeMap<_, _> =
            reads.groups.iter().map(|it| (&it.group.id, &it.source)).collect();
        let mut all = self.node.coordinators.groups.holdings(&mirrors);
        all.retain(|id, _| selects_group(&self.link.spec, id));
        reads.failed.iter().for_each(|(id, _)| _ = all.remove(id));
        let orphan = |(id, held): (&String, &Holdings)| {
            let source = sources.get(id).filter(|positions| !positions.is_empty());
            let lacks = |place| source.is_none_or(|of| !of.contains_key(place));
            let lacks_topic = |(topic, _): &Place| {
                source.is_none_or(|of| !of.keys().any(|(name, _)| name == topic))
            };
            let deleted = "you deleted it on the source, delete it here too";
            let ((topic, _), remedy) = held.positions.iter().find_map(|(place, it)| match it.origin {
                Origin::Link if held.is_share && lacks(place) => Some((place, deleted)),
                Origin::Earlier if it.offset > 0 && lacks(place) => Some((place, deleted)),
                Origin::Own { .. } if lacks_topic(place) => Some((
                    place,
                    "that was a drill, delete the group here, or it skips what the drill has read. Otherwise add it to --exclude-group",
                )),
                _ => None,
            })?;
            let kind = if held.is_share { "share group" } else { "group" };
            let detail = format!("{kind} {id} has a position in topic {topic}{ONLY_HERE}{remedy}");
            Some(finding(Kind::Group, Severity::Notice, id, &detail))
        };
        all.iter().filter_map(orphan).collect()
    }

    async fn copy_safe(
        &self,
        memory: &mut Memory,
        reads: &Reads,
        begun: ReadAt,
        barrier: Barrier,
    ) -> Result<Vec<Finding>> {
        let plans: Vec<_> =
            reads.groups.iter().map(|it| it.plan(&reads.mirrors, None, &Ranges::new())).collect();
        let is_waiting = plans.iter().any(|plan| plan.is_waiting);
        let pending = memory.pending.take().filter(|it| is_waiting && !it.barrier.is_void(self));
        let mut pending = pending.unwrap_or_else(|| {
            let waiting = reads.groups.iter().zip(&plans).filter(|(_, plan)| plan.is_waiting);
            let positions =
                waiting.map(|(read, _)| (read.group.id.clone(), read.source.clone())).collect();
            Pending { read_at: begun.clone(), positions, barrier }
        });
        let is_idle = !is_waiting && plans.iter().all(|plan| plan.writes.is_empty());
        let ranges = if is_idle { Ranges::new() } else { self.ranges().await };
        // First, so that no group lacks a position while the ends are read.
        let mut findings = self.write_groups(memory, reads, None, &ranges).await;
        if !is_waiting {
            self.note_positions(begun, reads, &findings);
            return Ok(findings);
        }
        let reached = self.await_barrier(&mut pending.barrier).await;
        if let Ok(Ok(ranges)) = &reached {
            findings = self.write_groups(memory, reads, Some(&pending.positions), ranges).await;
            self.note_positions(pending.read_at, reads, &findings);
            return Ok(findings);
        }
        let age = memory.pending.insert(pending).read_at.time.elapsed();
        if let Some(reason) = reached?.err().filter(|_| age >= HELD_BACK_NOTICE) {
            let severity =
                if age >= HELD_BACK_WARNING { Severity::Warning } else { Severity::Notice };
            let detail = format!(
                "group positions are held back, so a failover would repeat input: {reason}"
            );
            findings.push(finding(Kind::Group, severity, "", &detail));
        }
        Ok(findings)
    }

    /// A group that did not follow stays behind for a while after its finding is gone, so such a round does not count.
    fn note_positions(&self, read_at: ReadAt, reads: &Reads, findings: &[Finding]) {
        if reads.failed.is_empty() && findings.is_empty() {
            *self.following.positions_at.lock() = Some(read_at);
        }
    }

    /// The mirrors' ranges once they have reached the barrier, or else why they have not.
    async fn await_barrier(&self, barrier: &mut Barrier) -> Result<Result<Ranges>> {
        let deadline = Instant::now() + WAIT;
        loop {
            barrier.read(self).await?;
            let ranges = self.ranges().await;
            match barrier.obstacle(self, &ranges) {
                None => return Ok(Ok(ranges)),
                Some(reason) if Instant::now() >= deadline => return Ok(Err(reason)),
                Some(_) => sleep(POLL).await,
            }
        }
    }

    async fn ranges(&self) -> Ranges {
        let topics = self.open_mirrors();
        let ids = topics.values().flat_map(|topic| &topic.partitions).map(|placed| placed.group);
        self.broker().reported_ranges(&ids.collect()).await
    }

    /// For a promotion, when the mirrors with these names have everything. It fails while another mirror may lack their output.
    /// A reversal also replaces the positions of the groups that have read here.
    pub(crate) async fn copy_final_positions(
        &self,
        names: &[String],
        is_reversal: bool,
    ) -> Result<PeerResponse> {
        self.broker().controller.linearize().await.map_err(|error| error.to_string())?;
        let (mut memory, mut response) =
            (self.following.groups.lock().await, PeerResponse::default());
        let mirrors =
            by_name(self.named(names).into_iter().filter(|it| state_of(it) == State::Mirroring));
        if mirrors.is_empty() || self.link.spec.skips_groups {
            return Ok(response);
        }
        let promoted = barrier::promoted(self);
        let mut reads =
            self.read_groups(&mut memory, mirrors, self.listed_groups().await?, true).await?;
        if let Some((group, reason)) = reads.failed.first() {
            return Err(failure(group, reason).detail);
        }
        let seen: Vec<_> = reads.groups.iter().map(|it| it.held.clone()).collect();
        for read in reads.groups.iter_mut().filter(|_| is_reversal) {
            read.activity = Some(Activity::FINAL);
            let all = std::mem::take(&mut read.held.positions).into_iter();
            read.held.positions =
                all.filter_map(|(place, it)| Some((place, it.without_pending()?))).collect();
        }
        // Otherwise the rounds have already copied these positions.
        if reads.groups.iter().any(|it| it.plan(&reads.mirrors, None, &Ranges::new()).is_waiting) {
            let reached = self.await_barrier(&mut Barrier::new(promoted)).await?;
            reached.map_err(|reason| format!("group positions are held back: {reason}"))?;
        }
        memory.pending = None;
        for (read, seen) in reads.groups.iter().zip(&seen) {
            let (id, plan) =
                (&read.group.id, read.plan(&reads.mirrors, Some(&read.source), &Ranges::new()));
            let writing = self.write_back(id, &reads.mirrors, seen, &plan.writes, is_reversal);
            let is_written = writing.await.map_err(|code| failure(id, &code.to_string()).detail)?;
            if plan.is_frozen || !is_written {
                response.warnings.push(format!(
                    "group {id} has members or has committed offsets in this cluster, so it keeps its positions; if that was a drill, it skips what the drill has read"
                ));
            } else if read.group.has_members && !read.source.is_empty() {
                response.warnings.push(format!(
                    "group {id} still has members on the source; what they process from now on is delivered here again"
                ));
            }
            response
                .warnings
                .extend(moved_back(id, &read.held, &plan.writes).filter(|_| is_written));
            response.groups.push(id.clone());
        }
        Ok(response)
    }

    /// Returns false if the group's members or its kind prevent the writes. `despite_members` is for members that may be dead:
    /// live ones continue from where they are, and their next commit replaces the position.
    async fn write_back(
        &self,
        group: &str,
        mirrors: &Mirrors,
        held: &Holdings,
        writes: &[(Place, Write)],
        despite_members: bool,
    ) -> std::result::Result<bool, ResponseError> {
        let coordinator = &self.node.coordinators.groups;
        let is_written = coordinator.write_positions(group, mirrors, held, writes).await?;
        if is_written || !despite_members {
            return Ok(is_written);
        }
        let is_earlier = |place: &Place| {
            !held.is_share
                && held.positions.get(place).is_some_and(|it| it.origin == Origin::Earlier)
        };
        let moves = writes.iter().cloned().map(|(place, write)| match write {
            // A move would keep that origin, and the position would be distrusted again.
            Write::Copy(offset, metadata) if is_earlier(&place) => {
                (place, Write::HandOver(offset, metadata))
            }
            write => (place, write.despite_members()),
        });
        coordinator.write_positions(group, mirrors, held, &Vec::from_iter(moves)).await
    }

    /// Returns the groups that do not follow.
    async fn write_groups(
        &self,
        memory: &mut Memory,
        reads: &Reads,
        safe: Option<&BTreeMap<String, Positions>>,
        ranges: &Ranges,
    ) -> Vec<Finding> {
        let coordinator = &self.node.coordinators.groups;
        // The first writes of this round have changed some.
        let mut holdings = safe.map(|_| coordinator.holdings(&reads.mirrors));
        let mut groups = reads.groups.clone();
        for read in &mut groups {
            if let Some(all) = &mut holdings {
                read.held.positions = all.remove(&read.group.id).unwrap_or_default().positions;
            }
        }
        let write = |read: Read| async move {
            let plan =
                read.plan(&reads.mirrors, safe.and_then(|all| all.get(&read.group.id)), ranges);
            (
                coordinator
                    .write_positions(&read.group.id, &reads.mirrors, &read.held, &plan.writes)
                    .await,
                plan,
                read.group,
            )
        };
        let written: Vec<_> =
            stream::iter(groups).map(write).buffered(PARALLEL_MAX).collect().await;
        let outcomes = written.into_iter().filter_map(|(written, plan, group)| {
            if let Some(seen) =
                memory.seen.get_mut(&group.id).filter(|_| !plan.is_waiting || written == Ok(false))
            {
                seen.activity = None;
            }
            let known = ahead::Known { is_share: group.is_share, fallback: plan.fallback };
            self.following.fallbacks.lock().insert(group.id.clone(), known);
            match written {
                Err(code) => Some(failure(&group.id, &code.to_string())),
                Ok(is_written) => {
                    (plan.is_frozen || !is_written).then(|| frozen(&group, plan.is_behind))
                }
            }
        });
        outcomes.collect()
    }
}

/// Whether [`Runner::copy_final_positions`] makes `finding` obsolete. It covers only the positions that the source has.
pub(crate) fn ends_with_final_copy(finding: &Finding) -> bool {
    finding.kind() == Kind::Group && !finding.detail.contains(ONLY_HERE)
}

fn failure(group: &str, reason: &str) -> Finding {
    finding(Kind::Group, Severity::Obstacle, group, &format!("cannot copy group {group}: {reason}"))
}

/// A group that is used only here has probably moved.
fn frozen(Group { id, has_members, .. }: &Group, is_behind: bool) -> Finding {
    let severity = if *has_members || is_behind { Severity::Warning } else { Severity::Notice };
    let detail = format!(
        "group {id} has members or has committed offsets here; a promotion keeps its positions, and a failover or a reversal \
         moves them back. Unless it has moved, stop it here, and run it on the source or use `jangbu group delete` here"
    );
    finding(Kind::Group, severity, id, &detail)
}

/// The warning for `writes` that undo what a group has read here, with the offsets that would restore it.
fn moved_back(group: &str, held: &Holdings, writes: &[(Place, Write)]) -> Option<String> {
    let moved = writes.iter().filter_map(|(place @ (name, index), write)| {
        let own = held.positions.get(place).filter(|it| matches!(it.origin, Origin::Own { .. }))?;
        let is_back = !matches!(write, Write::Copy(offset, _) if *offset >= own.end);
        is_back.then(|| format!("{name}-{index} from offset {}", own.offset))
    });
    let moved: Vec<_> = moved.take(NAMED_MAX).collect();
    (!moved.is_empty()).then(|| {
        format!(
            "group {group} was moved back, and repeats what it has read here: {}",
            moved.join(", ")
        )
    })
}

fn by_name(topics: impl IntoIterator<Item = Arc<Topic>>) -> Mirrors {
    topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect()
}

fn id_of(mirrors: &Mirrors, (name, index): &Place) -> Option<PartitionId> {
    Some(mirrors.get(name)?.partition(*index)?.group)
}

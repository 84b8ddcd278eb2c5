//! Makes this node's mirrored groups writable once their topics are, which needs no source.
//!
//! Invariant: a group is handed over only after it has positions from which it skips nothing. Each step can be repeated.

use std::collections::BTreeSet;
use std::ops::Range;

use futures_util::{StreamExt, stream};
use jangbu_base::config::links::selects_group;
use jangbu_base::protocol::link_findings::{Cause, finding, is_waived};
use jangbu_base::protocol::link_status::is_decided;
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{PeerResponse, Request, State};
use jangbu_broker::now_ms;
use jangbu_controller::Topic;
use jangbu_controller::links::{Claim, GroupClaim, is_locked};
use jangbu_coordinator::groups::copies::{Holdings, Mirrors, Origin, Place, Write};
use tokio::time::sleep;

use super::barrier::Ranges;
use super::plan::Rules;
use super::{Change, PARALLEL_MAX, by_name, claim_of, id_of};
use crate::follow::INTERVAL;
use crate::layout;
use crate::runner::{Runner, is_failed_over, state_of};
use crate::source::Result;

/// How long groups wait for a topic that is about to become writable, because it may take their output.
const PROMOTING_WAIT_MS: u64 = 30_000;

/// The link at one moment.
struct Scene {
    topics: Mirrors,
    ranges: Ranges,
    rules: Rules,
    waivers: Vec<String>,
    /// The topics that are failed over, or are about to be.
    failed_over: BTreeSet<String>,
    /// A mirror lacks records that it had when the positions were copied.
    is_incomplete: bool,
    /// No topic is about to become writable, or to be copied again.
    is_calm: bool,
    is_ended: bool,
}

/// What happens to one group.
#[derive(Default)]
struct Step {
    id: String,
    held: Holdings,
    seen: Claim,
    claim: Option<GroupClaim>,
    writes: Vec<(Place, Write)>,
    /// The writes overrule its members.
    evicts: bool,
    /// Why it repeats its input.
    rewound: Option<&'static str>,
}

impl Scene {
    fn range(&self, place: &Place) -> Option<&Range<i64>> {
        self.ranges.get(&id_of(&self.topics, place)?)
    }

    /// The partitions of those of `names` that are failed over.
    fn cut_places<'a>(&self, names: impl Iterator<Item = &'a String>) -> Vec<Place> {
        let names = BTreeSet::from_iter(names.filter(|it| self.failed_over.contains(*it)));
        names
            .into_iter()
            .flat_map(|it| layout::places(it, self.topics[it].partitions.len()))
            .collect()
    }

    fn is_decided(&self, topic: &String) -> bool {
        self.topics.get(topic).is_none_or(|it| is_decided(state_of(it)))
    }

    fn fail_over(&self, step: &mut Step) {
        step.evicts = true;
        for place in self.cut_places(step.held.positions.keys().map(|(name, _)| name)) {
            let (old, log) =
                (step.held.positions.get(&place), self.range(&place).unwrap_or(&(0..i64::MAX)));
            let offset = self.rules.after_failover(old, log, self.is_incomplete);
            if old.is_some_and(|it| it.offset > offset && offset == log.start) {
                step.rewound = Some("the output of what it has read may be missing");
            }
            if old.is_none_or(|it| (it.offset, it.origin) != (offset, Origin::Link)) {
                step.writes.push((place, Write::Copy(offset, String::new())));
            }
        }
    }

    /// The source's application continues under this name, and its positions are unknown.
    fn rewind_shared(&self, step: &mut Step, claim: &GroupClaim) {
        if !is_waived(&self.waivers, Cause::SharedGroup, &step.id) {
            for place in self.cut_places(claim.topics.iter()) {
                let start = self.range(&place).map_or(0, |it| it.start);
                step.writes.push((place, Write::HandOver(start, String::new())));
                (step.evicts, step.rewound) = (true, Some("both clusters have used its name"));
            }
        }
        let topics = Vec::from_iter(claim.topics.iter().filter(|it| !self.is_decided(it)).cloned());
        let state = if topics.is_empty() { Claim::HandedOver } else { Claim::Shared };
        step.claim = Some(GroupClaim { topics, ..claim_of(state) }).filter(|new| new != claim);
    }

    /// Copies become ordinary commits, and positions whose output a reversal has removed go to the start.
    fn tidy(&self, step: &mut Step) {
        for (place, held) in &step.held.positions {
            let is_own = step.seen == Claim::Taken || !self.topics[&place.0].is_mirror();
            let write = match held.origin {
                Origin::Link if is_own && !step.held.is_share => {
                    Write::HandOver(held.offset, held.metadata.clone())
                }
                Origin::Earlier if self.rules.has_removed_records => {
                    let Some(log) = self.range(place).filter(|it| it.start < held.offset) else {
                        continue;
                    };
                    step.evicts = true;
                    Write::Move(log.start)
                }
                _ => continue,
            };
            step.writes.push((place.clone(), write));
        }
    }

    fn is_due(&self, Step { held, seen, .. }: &Step) -> bool {
        let is_moved = *seen == Claim::Mirrored && !held.positions.is_empty();
        self.is_calm
            && (self.is_ended || is_moved)
            && held.positions.keys().all(|(name, _)| self.is_decided(name))
    }
}

impl Runner {
    /// Repeats what a command may have left undone.
    pub(in crate::follow) async fn watch_groups(&self) {
        loop {
            sleep(INTERVAL).await;
            let has_work = self.rules().has_removed_records
                || self.is_ended()
                || !self.topics(&[State::Promoting, State::Promoted]).is_empty()
                || self.claims().keys().any(|id| !selects_group(&self.link.spec, id));
            if has_work && let Err(reason) = Box::pin(self.settle_groups(&self.request())).await {
                let link = &self.link.name;
                jangbu_log::debug!(link, reason, "failed to hand over groups; retrying");
            }
        }
    }

    /// Hands over the groups that are due, and returns the lowest position in each partition. For a failover or its dry run, it
    /// returns instead what that will do.
    pub(crate) async fn settle_groups(&self, request: &Request) -> Result<PeerResponse> {
        let _writing = self.following.groups.writing.lock().await;
        let is_preview = matches!(request.action(), Action::FailOver | Action::CheckFailOver);
        let scene = self.scene(request, is_preview).await;
        let (mut steps, mut response) = (self.steps(&scene, is_preview), PeerResponse::default());
        for Step { id, held, writes, rewound, .. } in &steps {
            let written = writes.iter().filter_map(|(place, write)| match write {
                Write::Copy(offset, _) | Write::HandOver(offset, _) => Some((place, *offset)),
                _ => None,
            });
            for (place, offset) in
                held.positions.iter().map(|(at, it)| (at, it.offset)).chain(written)
            {
                let Some(id) = id_of(&scene.topics, place) else { continue };
                let lowest = response.unread.entry(id.0).or_insert(i64::MAX);
                *lowest = offset.max(0).min(*lowest);
            }
            response.findings.extend(rewound.filter(|_| is_preview).map(|reason| {
                let detail =
                    format!("the failover moves group {id} to the start, because {reason}");
                let remedy = "reset the group if it must not repeat its input";
                finding(Cause::RewoundGroup, id, &detail, remedy)
            }));
        }
        if is_preview {
            // Without a claim, nothing would find these groups after the decision.
            steps.retain(|it| {
                request.action() == Action::FailOver && it.seen == Claim::None && it.evicts
            });
            steps.iter_mut().for_each(|it| it.claim = None);
        }
        if self.carry_out(&scene, steps).await? {
            self.carry_out(&scene, self.steps(&scene, false)).await?;
        }
        Ok(response)
    }

    async fn scene(&self, request: &Request, is_preview: bool) -> Scene {
        let (topics, waivers) = (by_name(self.topics(&[])), self.waivers(&request.waivers));
        let is_cut = |topic: &Topic| match is_preview {
            true => {
                !is_decided(state_of(topic))
                    && (request.topics.is_empty() || request.topics.contains(&topic.name))
            }
            false => is_failed_over(topic),
        };
        let is_opening = |topic: &Topic| {
            let since_ms = topic.mirror.iter().flat_map(|it| &it.hold).map(|it| it.since_ms).max();
            state_of(topic) == State::Promoting
                && since_ms.is_some_and(|it| it.abs_diff(now_ms()) < PROMOTING_WAIT_MS)
        };
        let (incomplete, is_ended) = (self.incomplete_mirrors(), self.is_ended());
        let failed_over =
            topics.values().filter(|it| is_cut(it)).map(|it| it.name.clone()).collect();
        let is_incomplete =
            incomplete.iter().any(|it| !is_waived(&waivers, Cause::IncompleteMirror, it));
        let is_moving = |it: &Topic| is_opening(it) || (is_ended && !is_decided(state_of(it)));
        let is_calm = !topics.values().any(|it| is_moving(it))
            && (is_ended || incomplete.iter().all(|it| topics.contains_key(it)));
        let (ranges, rules) = (self.ranges().await, self.rules());
        Scene { topics, ranges, rules, waivers, failed_over, is_incomplete, is_calm, is_ended }
    }

    fn steps(&self, scene: &Scene, is_preview: bool) -> Vec<Step> {
        let (coordinator, claims) = (&self.node.coordinators.groups, self.claims());
        let ids = BTreeSet::from_iter(
            coordinator.stored_groups().into_iter().chain(claims.keys().cloned()),
        );
        let plan = |id: String| {
            let (held, old) = (coordinator.holdings(&id, &scene.topics).ok()?, claims.get(&id));
            let (seen, is_selected) =
                (old.map_or(Claim::None, GroupClaim::state), selects_group(&self.link.spec, &id));
            // Until groups have owners, the source may have any that has read only mirrors.
            let is_known = self.following.groups.is_of_source.lock().get(&id).copied();
            let is_presumed = !scene.rules.has_owners
                && !held.positions.is_empty()
                && is_known.unwrap_or(!held.uses_writable)
                && !is_waived(&scene.waivers, Cause::SharedGroup, &id);
            let mut step = Step { id, held, seen, ..Step::default() };
            match old {
                Some(_) if !is_selected => step.claim = Some(claim_of(Claim::None)),
                Some(_) if is_locked(seen) && (is_preview || scene.is_due(&step)) => {
                    scene.fail_over(&mut step);
                    step.claim = Some(claim_of(Claim::HandedOver));
                }
                Some(_) if is_locked(seen) => {}
                Some(old) if seen == Claim::Shared => scene.rewind_shared(&mut step, old),
                None if is_preview && is_selected && is_presumed => scene.fail_over(&mut step),
                _ => scene.tidy(&mut step),
            }
            Some(step)
        };
        ids.into_iter().filter_map(plan).collect()
    }

    /// Returns whether a claim has changed.
    async fn carry_out(&self, scene: &Scene, steps: Vec<Step>) -> Result<bool> {
        let coordinator = &self.node.coordinators.groups;
        let write = |Step { id, held, seen, claim, writes, evicts, .. }: Step| async move {
            let failed = |reason: String| format!("cannot hand over group {id}: {reason}");
            if evicts {
                let places = scene.cut_places(
                    held.positions.keys().chain(writes.iter().map(|it| &it.0)).map(|it| &it.0),
                );
                let is_unknown =
                    |it: &&Place| scene.range(it).is_none() && !scene.topics[&it.0].is_mirror();
                if let Some((name, index)) = places.iter().find(is_unknown) {
                    return Err(failed(format!("{name}-{index} has no leader")));
                }
                coordinator.evict(&id).map_err(|code| failed(code.to_string()))?;
            }
            let written = coordinator.write_positions(&id, &scene.topics, &held, &writes).await;
            // A copy that the group is committing over needs no change.
            written.or_else(|code| if evicts { Err(failed(code.to_string())) } else { Ok(()) })?;
            Ok(claim.is_some().then(|| Change { group: id, seen: seen.into(), claim }))
        };
        let done: Vec<_> = stream::iter(steps).map(write).buffered(PARALLEL_MAX).collect().await;
        let changes: Vec<_> = done.iter().flatten().flatten().cloned().collect();
        let has_changes = !changes.is_empty();
        self.change_claims(changes).await?;
        done.into_iter().try_for_each(|it| it.map(drop)).map(|()| has_changes)
    }
}

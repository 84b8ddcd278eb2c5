//! The state machine of a rebalance: joining or hearing of an assignment, and choosing the next step.
//!
//! Invariant: it waits only for a step's task. Everything else is synchronous, so a cancelled poll leaves nothing half done.
//!
//! Not here: the steps (`steps.rs`), and the requests to the coordinator (`member.rs`, `heartbeat.rs`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use tracing::Instrument;

use super::member::{is_lost, start};
use super::{Assignment, Joined, Phase, Says, Signal};
use crate::consumer::{Consumer, Event, TopicPartition};
use crate::deadline::after;
use crate::{Result, logging};

impl Consumer {
    /// Files what the attempt of this number to join, or to look up an assignment, has come to.
    pub(in crate::consumer) fn joined(&mut self, turn: u64, result: Result<Joined>) -> Result<()> {
        let Some(group) = &mut self.group else { return Ok(()) };
        match group.phase {
            Phase::Joining(current) | Phase::Resolving(current, _) if current == turn => {}
            _ => return Ok(()),
        }
        match result {
            Ok(mut joined) => {
                if let Some(heartbeat) = joined.heartbeat.take() {
                    group.heartbeat = Some(heartbeat);
                }
                // Others are wanted by now than those it has joined for.
                let is_outdated = matches!(group.pending, Some(Signal::Rebalance));
                group.phase = if is_outdated { Phase::Join } else { Phase::Adopting(joined) };
            }
            Err(error) if is_lost(&error) => {
                (group.phase, group.pending) = (Phase::Stable, Some(Signal::Lost(error)));
            }
            Err(error) => {
                let target = group.target.clone().filter(|_| group.is_modern());
                group.phase = if target.is_some() { Phase::Stable } else { Phase::Join };
                group.pending = group.pending.take().or_else(|| target.map(Signal::Assigned));
                return Err(error);
            }
        }
        Ok(())
    }

    /// Takes the next steps of a rebalance, if there is one.
    pub(in crate::consumer) async fn rebalance(&mut self) -> Result<()> {
        loop {
            self.publish();
            if self.group.as_ref().is_some_and(|group| group.step.is_some()) {
                // A failed commit has been logged, and does not stop the rebalance.
                let _ = self.finish_step().await?;
            }
            if !self.advance()? {
                self.publish();
                return Ok(());
            }
        }
    }

    /// Makes one transition. False if there is none to make.
    fn advance(&mut self) -> Result<bool> {
        let Some(group) = &mut self.group else { return Ok(false) };
        if let Err(error) = group.link.committer.check_fencing() {
            if matches!(group.phase, Phase::Out) && self.assigned.is_empty() {
                return Err(error);
            }
            // Joining again would fence the successor, and the two would take turns forever.
            group.pending = None;
            self.lose(Ok(()));
            self.group.iter_mut().for_each(|group| group.phase = Phase::Out);
            return Ok(true);
        }
        group.hear();
        match (&group.phase, &group.pending) {
            (_, Some(Signal::Lost(_))) => self.lose(Ok(())),
            (_, Some(Signal::Refused(error))) => {
                let error = error.clone();
                self.lose(Err(error));
            }
            // A superseded assignment is not adopted: another member may own part of it by now.
            (
                Phase::Stable | Phase::Resolving(..) | Phase::Adopting(_),
                Some(Signal::Assigned(target)),
            ) => {
                let target = target.clone();
                self.begin_to_resolve(target);
            }
            (Phase::Stable, Some(Signal::Rebalance)) => group.phase = Phase::Join,
            // A listener that keeps failing does not hold the group up.
            (Phase::Adopting(_), Some(Signal::Rebalance)) if group.adoptions > 0 => {
                group.phase = Phase::Join;
            }
            (Phase::Join, _) if group.is_modern() => self.begin_to_stay(),
            (Phase::Join, _) => {
                // A cooperative member reads on, except topics that it no longer wants: the leader reassigns those at once.
                let (is_cooperative, link) =
                    (group.link.config.is_cooperative(), group.link.clone());
                if !self.revoke_unless(|place| is_cooperative && link.wants(&place.topic)) {
                    self.begin_to_join();
                }
            }
            (Phase::Adopting(joined), _) => {
                let joined = joined.clone();
                if !self.revoke_unless(|place| joined.assigned.contains(place)) {
                    self.adopt(joined);
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Starts to revoke the partitions that are not kept. False if there are none.
    fn revoke_unless(&mut self, keeps: impl Fn(&TopicPartition) -> bool) -> bool {
        let gone: Vec<_> = self.assigned.keys().filter(|place| !keeps(place)).cloned().collect();
        let revokes = !gone.is_empty();
        if revokes {
            self.revoke(gone, true);
        }
        revokes
    }

    fn begin_to_join(&mut self) {
        let owned: BTreeSet<TopicPartition> = self.assigned.keys().cloned().collect();
        let Some(group) = &mut self.group else { return };
        group.stop_heartbeat();
        group.turn += 1;
        let (turn, link, last) = (group.turn, group.link.clone(), group.last.clone());
        (group.phase, group.began, group.has_revoked) =
            (Phase::Joining(turn), Instant::now(), false);
        let span = logging::debug_span!("join", group = link.config.id);
        let joining = async move { Event::Joined { turn, result: link.join(owned, last).await } };
        self.tasks.spawn(joining.instrument(span));
    }

    /// Becomes a member of the consumer protocol, or has the heartbeat of one say what it wants now.
    fn begin_to_stay(&mut self) {
        let Some(group) = &mut self.group else { return };
        group.phase = Phase::Stable;
        let (topics, pattern) = (Arc::clone(&group.link.topics), group.link.pattern.clone());
        if group.heartbeat.is_none() {
            let mut identity = group.link.committer.identity();
            if identity.member.is_empty() {
                identity.member = uuid::Uuid::new_v4().to_string();
            }
            identity.generation = -1;
            group.link.committer.become_member(identity);
            group.says.send_replace(Says { topics, pattern, ..Says::default() });
            let (link, says) = (group.link.clone(), group.says.subscribe());
            group.heartbeat = Some(start(|signals| link.stay(says, signals)));
            let pause = group.link.config.auto_commit.unwrap_or_default();
            group.next_commit = after(Instant::now(), pause);
            return;
        }
        group.says.send_modify(|says| (says.topics, says.pattern) = (topics, pattern));
        // What was being taken up when the subscription changed.
        let left = group.target.clone().map(Signal::Assigned);
        group.pending = group.pending.take().or(left);
    }

    /// Looks up what the coordinator wants the member to read, unless that is what it reads.
    fn begin_to_resolve(&mut self, target: Assignment) {
        let owned: BTreeSet<TopicPartition> = self.assigned.keys().cloned().collect();
        let Some(group) = &mut self.group else { return };
        if let Phase::Resolving(_, task) = &group.phase {
            task.abort();
        }
        group.phase = Phase::Stable;
        group.pending = None;
        group.target = Some(target.clone());
        // An interrupted adoption may have revoked partitions that `says` still lists.
        if !group.has_revoked && group.says.borrow().owned == target {
            group.says.send_modify(Says::acknowledge);
            return;
        }
        group.turn += 1;
        group.began = Instant::now();
        let (turn, link, says) = (group.turn, group.link.clone(), group.says.clone());
        let span = logging::debug_span!("resolve", group = link.config.id);
        let looking =
            async move { Event::Joined { turn, result: link.resolve(target, owned, says).await } };
        let task = self.tasks.spawn(looking.instrument(span));
        group.phase = Phase::Resolving(turn, task);
    }
}

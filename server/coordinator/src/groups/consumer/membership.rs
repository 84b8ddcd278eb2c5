//! What consumer and streams groups do alike: identifying members, their departure, and the group's epochs.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;

use super::group::Group;
use super::kind::Kind;
use super::member::{AWAY, Current, Member, Progress};
use super::records::{EpochValue, Piece, TargetValue};
use super::{Assignment, Owned, Refusal, covers};
use crate::groups::Now;

/// How many times as often members are heard while something changes.
const SOONER: i32 = 5;
/// The shortest time between two heartbeats of a member.
const INTERVAL_MIN_MS: i32 = 500;

/// Who sends a heartbeat.
pub(in crate::groups) struct Sender<'a, K> {
    pub(in crate::groups) member_id: &'a str,
    pub(in crate::groups) instance: Option<&'a str>,
    pub(in crate::groups) epoch: i32,
    /// What it reports to have.
    pub(in crate::groups) owned: Option<&'a Assignment<K>>,
}

impl<P: Kind> Group<P> {
    /// When the member shall be heard again: sooner while what members have is changing, so that whoever has to give
    /// something up hears of it soon.
    pub(in crate::groups) fn interval_ms(&self, progress: Progress, calm: i32, now: Now) -> i32 {
        let lasts = u64::try_from(calm).unwrap_or(0);
        let is_fresh = |at: u64| now.ms.saturating_sub(at) < lasts;
        let changes = progress != Progress::Stable
            || self.epoch > self.target_epoch
            || self.changed_at.is_some_and(is_fresh);
        if changes { (calm / SOONER).max(INTERVAL_MIN_MS).min(calm) } else { calm }
    }

    pub(in crate::groups) fn check_capacity(
        &self,
        member: &str,
        instance: Option<&str>,
        most: usize,
    ) -> Result<(), Refusal> {
        let has_place = self.members.contains_key(member)
            || instance.is_some_and(|instance| self.by_instance(instance).is_some());
        if self.members.len() >= most && !has_place {
            let text = format!(
                "The {} group has reached its maximum capacity of {most} members.",
                P::NAME
            );
            return Err(Refusal::new(ResponseError::GroupMaxSizeReached, text));
        }
        Ok(())
    }

    /// Checks who calls, with which epoch; the member whose place is taken, if one's is.
    pub(in crate::groups) fn check(
        &self,
        beat: &Sender<'_, P::Key>,
    ) -> Result<Option<String>, Refusal> {
        let joins = beat.epoch == 0;
        let Some(instance) = beat.instance else {
            match self.members.get(beat.member_id) {
                Some(member) => check_epoch(member, beat)?,
                None if joins => {}
                None => return Err(self.unknown(beat.member_id)),
            }
            return Ok(None);
        };
        let Some(known) = self.by_instance(instance) else {
            return if joins { Ok(None) } else { Err(unknown_instance(instance)) };
        };
        if joins {
            // Whoever follows the classic protocol may be replaced at any time, as there.
            if !Self::is_away(known) && !known.is_classic() {
                if known.id == beat.member_id {
                    // It never heard that it had joined.
                    return Ok(None);
                }
                let text = format!(
                    "Static member {} with instance id {instance} cannot join the group because the instance id is owned by member {}.",
                    beat.member_id, known.id
                );
                return Err(Refusal::new(ResponseError::UnreleasedInstanceId, text));
            }
            return Ok(Some(known.id.clone()));
        }
        check_instance(known, beat.member_id, instance)?;
        check_epoch(known, beat)?;
        Ok(None)
    }

    fn unknown(&self, member: &str) -> Refusal {
        let text = format!("Member {member} is not a member of group {}.", self.id);
        Refusal::new(ResponseError::UnknownMemberId, text)
    }

    /// A static member comes back under another id, or the same: it has what it had, and begins at epoch 0.
    pub(in crate::groups) fn replace(&mut self, old: &str, new: &str) {
        let target = self.targets.get(old).cloned().unwrap_or_default();
        let Some(before) = self.take_out(old) else { return };
        let current = Current { epoch: 0, previous_epoch: 0, ..before.current };
        self.change(Piece::Member(new.to_owned(), Some(before.says.clone())));
        self.change(Piece::Target(new.to_owned(), Some(target.clone())));
        self.change(Piece::Current(new.to_owned(), Some(current.clone())));
        self.targets.insert(new.to_owned(), target);
        self.insert(Member::new(new.to_owned(), before.says, current));
    }

    /// Checks a member that leaves. A static one with epoch -2 keeps its place; any other is returned, to be removed.
    pub(in crate::groups) fn depart(
        &mut self,
        sender: &Sender<'_, P::Key>,
    ) -> Result<Option<String>, Refusal> {
        let id = sender.member_id;
        match sender.instance {
            None if self.members.contains_key(id) => {}
            None => return Err(self.unknown(id)),
            Some(instance) => {
                let known = self.by_instance(instance).ok_or_else(|| unknown_instance(instance))?;
                check_instance(known, id, instance)?;
            }
        }
        if sender.epoch == AWAY {
            self.go_away(id);
        }
        Ok((sender.epoch != AWAY).then(|| id.to_owned()))
    }

    /// A static member will be back: it keeps its share and has given up what it had to.
    fn go_away(&mut self, id: &str) {
        let Some(mut member) = self.members.get(id).cloned() else { return };
        member.current.epoch = AWAY;
        member.current.revoking = Owned::new();
        for epoch in member.current.assigned.values_mut().flat_map(|parts| parts.values_mut()) {
            *epoch = 0;
        }
        member.rebalance_deadline = None;
        self.change(Piece::Current(id.to_owned(), Some(member.current.clone())));
        self.insert(member);
    }

    /// The members whose session or rebalance has timed out.
    pub(in crate::groups) fn late(&self, now: Now) -> Vec<String> {
        let is_late = |member: &&Member<P>| {
            member.deadline <= now.ms || member.rebalance_deadline.is_some_and(|at| at <= now.ms)
        };
        self.members.values().filter(is_late).map(|member| member.id.clone()).collect()
    }

    pub(in crate::groups) fn next_epoch(&mut self, metadata_hash: i64, now: Now) {
        self.epoch = self.epoch.saturating_add(1);
        self.changed_at = Some(now.ms);
        self.metadata_hash = metadata_hash;
        self.change(Piece::Epoch(Some(EpochValue { epoch: self.epoch, metadata_hash })));
    }

    /// Whether the last assignment is younger than `interval_ms` (KIP-1263). A clock that goes back delays nothing.
    pub(in crate::groups) fn is_too_early(&self, interval_ms: i32, now: Now) -> bool {
        let age_ms = now.wall_ms.saturating_sub(self.target_made_ms);
        self.target_epoch != 0 && (0..interval_ms.into()).contains(&age_ms)
    }

    /// Makes `targets` the assignment of the current epoch.
    pub(in crate::groups) fn set_targets(
        &mut self,
        targets: BTreeMap<String, Assignment<P::Key>>,
        made_ms: i64,
    ) {
        assert!(self.epoch > self.target_epoch, "each target assignment has a higher epoch");
        for (id, target) in &targets {
            if self.targets.get(id) != Some(target) {
                self.change(Piece::Target(id.clone(), Some(target.clone())));
            }
        }
        self.targets = targets;
        self.target_is_made(made_ms);
    }

    /// The target assignment is that of this epoch now, made at `made_ms`.
    pub(in crate::groups) fn target_is_made(&mut self, made_ms: i64) {
        (self.target_epoch, self.target_made_ms) = (self.epoch, made_ms);
        self.change(Piece::TargetEpoch(Some(TargetValue { epoch: self.epoch, made_ms })));
    }
}

fn unknown_instance(instance: &str) -> Refusal {
    let text = format!("Instance id {instance} is unknown.");
    Refusal::new(ResponseError::UnknownMemberId, text)
}

fn check_instance<P: Kind>(known: &Member<P>, member: &str, instance: &str) -> Result<(), Refusal> {
    if known.id == member {
        return Ok(());
    }
    let text = format!(
        "Static member {member} with instance id {instance} was fenced by member {}.",
        known.id
    );
    Err(Refusal::new(ResponseError::FencedInstanceId, text))
}

/// The epoch must be the member's, or the one before if the response with the newer one may have been lost. Epoch 0 always
/// joins again.
fn check_epoch<P: Kind>(member: &Member<P>, beat: &Sender<'_, P::Key>) -> Result<(), Refusal> {
    let current = &member.current;
    let is_lost = || {
        let is_assigned = |(key, parts): (&P::Key, &BTreeSet<i32>)| {
            parts.iter().all(|partition| covers(&current.assigned, key, *partition))
        };
        beat.epoch == current.previous_epoch
            && beat.owned.is_some_and(|it| it.iter().all(is_assigned))
    };
    if beat.epoch == 0 || beat.epoch == current.epoch {
        return Ok(());
    }
    if beat.epoch < current.epoch && is_lost() {
        return Ok(());
    }
    let relation = if beat.epoch > current.epoch { "greater" } else { "smaller" };
    let text = format!(
        "The {} group member has a {relation} member epoch ({}) than the one known by the group coordinator ({}). The member must abandon all its partitions and rejoin.",
        P::NAME,
        beat.epoch,
        current.epoch
    );
    Err(Refusal::new(ResponseError::FencedMemberEpoch, text))
}

//! One member's way to its share: it gives up first, and gets what is free.
//!
//! ```text
//!              must give something up                    has given it up, and all it gets is free
//!   Stable ───────────────────────────> Unrevoked ───────────────────────────────────────────────> Stable
//!     │                                     │ has given it up, but somebody else has not            ^
//!     └──────────────────────────────> Unreleased ─────────────────────────────────────────────────┘
//! ```
//!
//! The member's epoch becomes the target's when it has given up what it must, as in Kafka's `CurrentAssignmentBuilder`.
//!
//! Invariant: what is not free is not given.

use super::group::Group;
use super::kind::{Key, Kind};
use super::member::{Current, Member, Progress};
use super::records::Piece;
use super::{Assignment, Owned, covers};
use crate::groups::Now;
use jangbu_replication::mutation::{self, Mutation};

/// What decides a member's next step.
pub(in crate::groups) struct Step<'a, K> {
    pub(in crate::groups) current: &'a Current<K>,
    pub(in crate::groups) target_epoch: i32,
    pub(in crate::groups) target: Option<&'a Assignment<K>>,
    /// Whether a topic exists and it subscribes to it.
    pub(in crate::groups) is_subscribed: &'a dyn Fn(&K) -> bool,
    /// What it says it has; nothing when it does not say.
    pub(in crate::groups) owned: Option<&'a Assignment<K>>,
    /// What it subscribes to has just changed.
    pub(in crate::groups) resubscribed: bool,
    /// Whether a partition is nobody else's.
    pub(in crate::groups) is_free: &'a dyn Fn(&K, i32) -> bool,
}

impl<P: Kind> Group<P> {
    /// A member's step towards its whole target, of which nothing is free yet.
    pub(in crate::groups) fn step<'a>(
        &'a self,
        member: &'a Member<P>,
        owned: Option<&'a Assignment<P::Key>>,
    ) -> Step<'a, P::Key> {
        Step {
            current: &member.current,
            target_epoch: self.target_epoch,
            target: self.targets.get(&member.id),
            is_subscribed: &|_| true,
            owned,
            resubscribed: false,
            is_free: &|_, _| false,
        }
    }

    /// Stores the result of a step.
    pub(in crate::groups) fn set_current(&mut self, id: &str, next: Current<P::Key>, now: Now) {
        let Some(member) = self.members.get(id).filter(|it| it.current != next) else { return };
        if next.epoch != member.current.epoch {
            assert_eq!(next.epoch, self.target_epoch, "a member moves only to the target epoch");
            assert!(next.revoking.is_empty(), "a member's epoch changes only after its revocation");
        }
        // The simulation's oracle must be the one to catch the injected bug.
        debug_assert!(
            self.gains_only_free(member, &next) || mutation::is_on(Mutation::EagerTasks),
            "a partition is granted only after its previous owner has released it"
        );
        let mut member = Member { current: next, ..member.clone() };
        self.watch_revocation(&mut member, now);
        self.change(Piece::Current(id.to_owned(), Some(member.current.clone())));
        self.insert(member);
    }

    /// Whether no other member owns what `next` adds to `member`. Standby tasks may be shared.
    fn gains_only_free(&self, member: &Member<P>, next: &Current<P::Key>) -> bool {
        next.used().all(|(key, partition)| {
            member.current.since(&key, partition).is_some()
                || key.greater().is_some()
                || self.owners_of(&key, partition).is_empty()
        })
    }

    /// Gives a member that must give something up its rebalance time-out to do so. One that follows the classic protocol has
    /// that time to join again.
    pub(super) fn watch_revocation(&self, member: &mut Member<P>, now: Now) {
        if member.is_classic() {
            return;
        }
        member.rebalance_deadline = None;
        if member.current.progress == Progress::Unrevoked {
            member.await_rebalance(now);
        }
    }
}

impl<K: Key> Step<'_, K> {
    /// Where the member is after this step; the same when it cannot go on.
    pub(in crate::groups) fn take(&self) -> Current<K> {
        let Current { assigned, revoking, .. } = self.current;
        match self.current.progress {
            Progress::Stable if self.current.epoch != self.target_epoch => self.next(),
            Progress::Unrevoked if self.still_owns(revoking, assigned) => self.unsubscribe(),
            Progress::Stable => self.unsubscribe(),
            Progress::Unrevoked | Progress::Unreleased | Progress::Unknown => self.next(),
        }
    }

    /// Whether it may still use some of `revoked`, beyond what it keeps. Somebody who does not say may.
    fn still_owns(&self, revoked: &Owned<K>, kept: &Owned<K>) -> bool {
        let Some(owned) = self.owned else { return true };
        owned.iter().any(|(key, parts)| {
            parts.iter().any(|p| covers(revoked, key, *p) && !covers(kept, key, *p))
        })
    }

    fn wants(&self, key: &K, partition: i32) -> bool {
        let parts = self.target.and_then(|target| target.get(key));
        (self.is_subscribed)(key) && parts.is_some_and(|parts| parts.contains(&partition))
    }

    /// Takes away what is not subscribed to any more.
    fn unsubscribe(&self) -> Current<K> {
        let current = self.current;
        let lost = |topic: &K| !(self.is_subscribed)(topic);
        if !self.resubscribed || !current.assigned.keys().any(lost) {
            return current.clone();
        }
        let mut next = current.at(current.epoch);
        next.assigned.retain(|topic, _| !lost(topic));
        let mut revoking = current.revoking.clone();
        for (topic, parts) in current.assigned.iter().filter(|(topic, _)| lost(topic)) {
            revoking.entry(topic.clone()).or_default().extend(parts);
        }
        if self.still_owns(&revoking, &next.assigned) {
            next.progress = Progress::Unrevoked;
            next.revoking = revoking;
        }
        next
    }

    fn next(&self) -> Current<K> {
        let current = self.current;
        let (mut kept, mut revoked) = (Owned::new(), Owned::new());
        for (key, parts) in &current.assigned {
            for (&partition, &epoch) in parts {
                let wanted = |key: Option<K>| key.filter(|key| self.wants(key, partition));
                // A lesser claim lasts until the greater one replaces it.
                let stays = self.wants(key, partition) || wanted(key.greater()).is_some();
                let to = if stays { &mut kept } else { &mut revoked };
                to.entry(key.clone()).or_default().insert(partition, epoch);
                if let Some(lesser) = wanted(key.lesser()) {
                    kept.entry(lesser).or_default().insert(partition, epoch);
                }
            }
        }
        if !revoked.is_empty() && self.still_owns(&revoked, &kept) {
            let waits = Current { assigned: kept, revoking: revoked, ..current.at(current.epoch) };
            return Current { progress: Progress::Unrevoked, ..waits };
        }
        let mut all_free = true;
        for (key, parts) in self.target.into_iter().flatten() {
            for &partition in parts.iter().filter(|_| (self.is_subscribed)(key)) {
                if covers(&kept, key, partition) {
                    continue;
                }
                if (self.is_free)(key, partition) {
                    kept.entry(key.clone()).or_default().insert(partition, self.target_epoch);
                    key.lesser().and_then(|lesser| kept.get_mut(&lesser)?.remove(&partition));
                } else {
                    all_free = false;
                }
            }
        }
        kept.retain(|_, parts| !parts.is_empty());
        let progress = if all_free { Progress::Stable } else { Progress::Unreleased };
        let next =
            Current { assigned: kept, revoking: Owned::new(), ..current.at(self.target_epoch) };
        Current { progress, ..next }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(1);

    fn owned(parts: &[i32], epoch: i32) -> Owned {
        Owned::from([(TOPIC, parts.iter().map(|p| (*p, epoch)).collect())])
    }

    fn given(parts: &[i32]) -> Assignment {
        Assignment::from([(TOPIC, parts.iter().copied().collect())])
    }

    fn step(current: &Current, target: &[i32], owns: Option<&[i32]>, taken: &[i32]) -> Current {
        let (target, owns) = (given(target), owns.map(given));
        let step = Step {
            current,
            target_epoch: 5,
            target: Some(&target),
            is_subscribed: &|_| true,
            owned: owns.as_ref(),
            resubscribed: false,
            is_free: &|_, partition| !taken.contains(&partition),
        };
        step.take()
    }

    #[test]
    fn what_must_be_given_up_is_given_up_before_anything_is_gained() {
        let before = Current { epoch: 4, assigned: owned(&[0, 1], 3), ..Current::default() };
        let asked = step(&before, &[1, 2], Some(&[0, 1]), &[]);
        assert_eq!((asked.progress, asked.epoch), (Progress::Unrevoked, 4));
        assert_eq!((&asked.assigned, &asked.revoking), (&owned(&[1], 3), &owned(&[0], 3)));
        assert_eq!(step(&asked, &[1, 2], None, &[]), asked, "it does not say what it has");
        assert_eq!(step(&asked, &[1, 2], Some(&[0, 1]), &[]), asked, "it still has it");
        let done = step(&asked, &[1, 2], Some(&[1]), &[]);
        assert_eq!((done.progress, done.epoch, done.previous_epoch), (Progress::Stable, 5, 4));
        let had = Owned::from([(TOPIC, [(1, 3), (2, 5)].into())]);
        assert_eq!((done.assigned, done.revoking), (had, Owned::new()));
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "a partition is granted only after its previous owner")]
    fn a_partition_cannot_be_granted_to_a_second_member() {
        let mut group: Group = Group::new("g".to_owned());
        let owning = Current { assigned: owned(&[0], 0), ..Current::default() };
        group.insert(Member::new("a".to_owned(), Default::default(), owning.clone()));
        group.insert(Member::new("b".to_owned(), Default::default(), Current::default()));
        group.set_current("b", owning, Now { ms: 0, wall_ms: 0 });
    }

    #[test]
    fn what_somebody_else_has_is_waited_for() {
        let waits = step(&Current::default(), &[0, 1], Some(&[]), &[1]);
        assert_eq!((waits.progress, waits.epoch), (Progress::Unreleased, 5));
        assert_eq!(waits.assigned, owned(&[0], 5));
        let done = step(&waits, &[0, 1], None, &[]);
        assert_eq!((done.progress, done.assigned), (Progress::Stable, owned(&[0, 1], 5)));
    }

    #[test]
    fn a_topic_that_is_not_subscribed_to_any_more_goes_at_once() {
        let current = Current { epoch: 5, assigned: owned(&[0], 5), ..Current::default() };
        let target = given(&[0]);
        let step = Step {
            current: &current,
            target_epoch: 5,
            target: Some(&target),
            is_subscribed: &|_| false,
            owned: None,
            resubscribed: true,
            is_free: &|_, _| true,
        };
        let left = step.take();
        assert_eq!((left.progress, left.epoch), (Progress::Unrevoked, 5));
        assert_eq!((left.assigned, left.revoking), (Owned::new(), owned(&[0], 5)));
    }
}

//! Who owns a group that the source has, and which positions a mirrored one gets. Pure.
//!
//! Invariants:
//! - A position moves forward only to a safe one. It moves back at once, and a missing one becomes the mirror's start.
//! - A mirrored group keeps no position that it has committed in a mirror.

use std::collections::BTreeSet;
use std::ops::Range;

use jangbu_controller::links::{Claim, Link, is_locked};
use jangbu_coordinator::groups::copies::{Held, Holdings, Origin, Place, Positions, Write};

/// What a link's history says about the groups of this cluster.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Rules {
    /// Before that, a group that has read only mirrors may be a drill under the name of the source's group.
    pub(super) has_owners: bool,
    /// Members may remain from the time when this cluster was the source.
    pub(super) is_reversal: bool,
    /// The output of the positions from that time may be gone.
    pub(super) has_removed_records: bool,
}

impl From<&Link> for Rules {
    fn from(&Link { has_owners, is_reversal, has_removed_records, .. }: &Link) -> Self {
        Self { has_owners, is_reversal, has_removed_records }
    }
}

/// A group on the source.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    pub(super) positions: Positions,
    /// The partitions that its members read, with or without a position.
    pub(super) assigned: BTreeSet<Place>,
    /// Members have no partitions during a rebalance, so nothing is deleted while there are any.
    pub(super) has_members: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) writes: Vec<(Place, Write)>,
    /// Some position has yet to follow.
    pub(super) is_waiting: bool,
}

impl Wanted {
    pub(super) fn places(&self) -> BTreeSet<&Place> {
        self.positions.keys().chain(&self.assigned).collect()
    }
}

pub(super) fn has_own_commits(held: &Holdings) -> bool {
    held.positions.values().any(|it| it.origin == Origin::Own)
}

impl Rules {
    /// The claim that follows `claim`. `reads_mirror` says that the source's group reads a topic that is not promoted.
    pub(super) fn owner(self, claim: Claim, reads_mirror: bool, held: &Holdings) -> Claim {
        let has_read = has_own_commits(held) || (held.has_members && !self.is_reversal);
        let is_in_use = held.uses_writable || (has_read && self.has_owners && !is_locked(claim));
        match claim {
            Claim::Taken => claim,
            Claim::Mirrored | Claim::Kept if !is_in_use => claim,
            Claim::HandedOver if !reads_mirror => claim,
            _ if !reads_mirror => Claim::None,
            _ if is_in_use => Claim::Shared,
            _ => Claim::Mirrored,
        }
    }

    /// Whether this cluster has the output of the input below a position.
    pub(super) fn trusts(self, held: &Held) -> bool {
        match held.origin {
            Origin::Link => true,
            Origin::Earlier => self.is_reversal && !self.has_removed_records,
            Origin::Own => false,
        }
    }

    /// `safe` has the source's positions whose output the mirrors have, and `range` a mirror's offsets, if they are known.
    pub(super) fn plan(
        self,
        (source, held): (&Wanted, &Holdings),
        safe: Option<&Positions>,
        range: impl Fn(&Place) -> Option<Range<i64>>,
    ) -> Plan {
        let (mut plan, read) = (Plan::default(), source.places());
        for &place in read.union(&held.positions.keys().collect()) {
            let (old, wanted) = (held.positions.get(place), source.positions.get(place));
            if !read.contains(place) && !source.has_members {
                plan.writes.push((place.clone(), Write::Delete));
                continue;
            }
            let trusted =
                old.filter(|it| self.trusts(it)).map(|it| (it.offset, it.metadata.clone()));
            let safe = safe
                .and_then(|all| all.get(place))
                .filter(|(safe, _)| wanted.is_some_and(|it| *safe <= it.0));
            let new = match (wanted, trusted, safe) {
                (Some(wanted), Some((offset, _)), _) if offset >= wanted.0 => wanted.clone(),
                (_, _, Some((safe, metadata))) => {
                    (range(place).map_or(*safe, |it| it.end.min(*safe)), metadata.clone())
                }
                (_, Some(trusted), _) => trusted,
                _ => (range(place).map_or(0, |it| it.start), String::new()),
            };
            plan.is_waiting |= wanted.is_some_and(|wanted| *wanted != new);
            let (offset, metadata) = new;
            if old != Some(&Held { offset, metadata: metadata.clone(), origin: Origin::Link }) {
                plan.writes.push((place.clone(), Write::Copy(offset, metadata)));
            }
        }
        plan
    }

    /// Where a mirrored group continues after a failover. Outside the log, or without a position, it would start at the end.
    /// `is_incomplete` says that a mirror has lost records that it had when the positions were copied.
    pub(super) fn after_failover(
        self,
        held: Option<&Held>,
        log: &Range<i64>,
        is_incomplete: bool,
    ) -> i64 {
        let trusted = held.filter(|it| self.trusts(it) && !is_incomplete);
        trusted.map_or(log.start, |it| it.offset.min(log.end).max(log.start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: Rules = Rules { has_owners: true, is_reversal: false, has_removed_records: false };

    fn at(offset: i64) -> Positions {
        [(("t".to_owned(), 0), (offset, String::new()))].into()
    }

    fn holding(position: Option<(i64, Origin)>) -> Holdings {
        let held = |(offset, origin)| {
            (("t".to_owned(), 0), Held { offset, metadata: String::new(), origin })
        };
        Holdings { positions: position.map(held).into_iter().collect(), ..Holdings::default() }
    }

    /// The offset that is written for a mirror with the offsets 5 to 100.
    fn planned(
        rules: Rules,
        source: i64,
        safe: Option<i64>,
        held: Option<(i64, Origin)>,
    ) -> Option<i64> {
        let source = Wanted { positions: at(source), ..Wanted::default() };
        let plan = rules.plan((&source, &holding(held)), safe.map(at).as_ref(), |_| Some(5..100));
        plan.writes
            .first()
            .map(|(_, it)| if let Write::Copy(offset, _) = it { *offset } else { -1 })
    }

    #[test]
    fn a_position_moves_forward_only_to_a_safe_one() {
        let copy = Some((20, Origin::Link));
        assert_eq!(planned(RULES, 50, None, None), Some(5), "never none");
        assert_eq!(planned(RULES, 50, None, copy), None);
        assert_eq!(planned(RULES, 50, Some(40), copy), Some(40));
        assert_eq!(planned(RULES, 10, None, copy), Some(10), "a reset on the source");
        assert_eq!(planned(RULES, 30, Some(40), copy), None, "a reset after the safe one was read");
        assert_eq!(planned(RULES, 500, Some(400), copy), Some(100), "a mirror that is excluded");
    }

    #[test]
    fn only_copies_and_the_positions_of_an_intact_former_source_are_trusted() {
        let reversed = Rules { is_reversal: true, ..RULES };
        let (own, earlier) = (Some((60, Origin::Own)), Some((20, Origin::Earlier)));
        assert_eq!(planned(reversed, 50, None, own), Some(5));
        assert_eq!(planned(reversed, 50, None, earlier), Some(20));
        assert_eq!(
            planned(Rules { has_removed_records: true, ..reversed }, 50, None, earlier),
            Some(5)
        );
    }

    #[test]
    fn a_name_in_use_here_is_shared_unless_it_has_only_read_mirrors_before_the_upgrade() {
        let (upgraded, reader) = (Rules::default(), holding(Some((60, Origin::Own))));
        let writer = Holdings { uses_writable: true, ..reader.clone() };
        assert_eq!(RULES.owner(Claim::None, true, &Holdings::default()), Claim::Mirrored);
        assert_eq!(RULES.owner(Claim::None, true, &reader), Claim::Shared);
        assert_eq!(RULES.owner(Claim::Mirrored, true, &reader), Claim::Mirrored, "a late commit");
        assert_eq!(RULES.owner(Claim::HandedOver, false, &writer), Claim::HandedOver);
        assert_eq!(RULES.owner(Claim::HandedOver, true, &writer), Claim::Shared);
        assert_eq!(upgraded.owner(Claim::None, true, &reader), Claim::Mirrored);
        assert_eq!(upgraded.owner(Claim::None, true, &writer), Claim::Shared);
    }

    #[test]
    fn a_failover_leaves_no_position_that_makes_a_consumer_start_at_the_end() {
        let after = |position, is_incomplete| {
            RULES.after_failover(
                holding(position).positions.values().next(),
                &(5..9),
                is_incomplete,
            )
        };
        assert_eq!([2, 7, 12].map(|offset| after(Some((offset, Origin::Link)), false)), [5, 7, 9]);
        assert_eq!(after(None, false), 5);
        assert_eq!(after(Some((7, Origin::Own)), false), 5);
        assert_eq!(after(Some((7, Origin::Link)), true), 5);
    }
}

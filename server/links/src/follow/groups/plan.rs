//! Which positions a group gets in the mirrors. Pure.
//!
//! Invariants:
//! - A position moves forward only to a safe one. It moves back at once, and a missing one becomes the last safe one, or else the mirror's start.
//! - A position that the group has committed here is replaced only after the source's group was active again, or at a failover.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use jangbu_coordinator::groups::copies::{Held, Holdings, Origin, Place, Positions, Write};

/// The last safe offset in each partition that the source's group reads; 0 without one.
pub(super) type Fallback = BTreeMap<Place, i64>;

/// The source's group has committed, or had members in a mirrored topic, between these two times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Activity {
    pub(super) after_ms: i64,
    pub(super) by_ms: i64,
}

impl Activity {
    /// It supersedes every position that is not pending in a transaction.
    pub(super) const FINAL: Self = Self { after_ms: i64::MAX, by_ms: 0 };

    /// A group that moves here commits on both sides within one round, but is then ahead here.
    fn supersedes(self, committed_ms: i64, is_ahead: bool) -> bool {
        committed_ms < self.after_ms || (committed_ms <= self.by_ms && is_ahead)
    }
}

/// What is known of one group.
pub(super) struct View<'a> {
    /// On the source, in the mirrored partitions.
    pub(super) source: &'a Positions,
    /// Those that its members read there without having committed.
    pub(super) uncommitted: &'a BTreeSet<Place>,
    /// Positions of the source whose output the mirrors have.
    pub(super) safe: Option<&'a Positions>,
    pub(super) held: &'a Holdings,
    pub(super) fallback: &'a Fallback,
    pub(super) activity: Option<Activity>,
    /// A share group's own positions have no time, and last changed before this.
    pub(super) changed_ms: i64,
    /// A position that the source lacks is deleted. Members have no partitions during a rebalance, so not while there are any.
    pub(super) deletes: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) writes: Vec<(Place, Write)>,
    /// Some position of its own differs from the source's, or will if an open transaction commits.
    pub(super) is_frozen: bool,
    /// One of those is behind the source's.
    pub(super) is_behind: bool,
    /// Some position has yet to follow.
    pub(super) is_waiting: bool,
    pub(super) fallback: Fallback,
}

impl View<'_> {
    /// `range` gives a mirror's offsets, if they are known and bound its positions.
    pub(super) fn plan(&self, range: impl Fn(&Place) -> Option<Range<i64>>) -> Plan {
        let mut plan = Plan::default();
        let start =
            |place: &Place| Write::Copy(range(place).map_or(0, |range| range.start), String::new());
        for (place, (offset, metadata)) in self.source {
            let held = self.held.positions.get(place);
            let is_copied = |it: &Held| {
                it.origin == Origin::Link && (it.offset, &it.metadata) == (*offset, metadata)
            };
            let safe =
                self.safe.and_then(|safe| safe.get(place)).filter(|(safe, _)| safe <= offset);
            let copied = held.filter(|it| it.origin == Origin::Link).map(|it| it.offset);
            let known = copied.max(self.fallback.get(place).copied()).max(safe.map(|it| it.0));
            let fallback = known.unwrap_or(0).min(*offset);
            plan.fallback.insert(place.clone(), fallback);
            if let Some(own) = held.filter(|it| self.is_kept(it, *offset)) {
                plan.is_frozen |=
                    (own.offset, own.end) != (*offset, *offset) || own.origin == Origin::PENDING;
                plan.is_behind |= own.offset < *offset;
                plan.is_waiting |= fallback < *offset;
                continue;
            } else if held.is_some_and(is_copied) {
                continue;
            }
            let reached =
                held.filter(|it| !matches!(it.origin, Origin::Own { .. }) && it.offset >= *offset);
            let write = match (reached, safe, held) {
                (Some(_), ..) => Some(Write::Copy(*offset, metadata.clone())),
                (_, Some((safe, metadata)), _) => Some(Write::Copy(
                    range(place).map_or(*safe, |range| range.end.min(*safe)),
                    metadata.clone(),
                )),
                (.., None | Some(Held { origin: Origin::Own { .. }, .. })) => Some(Write::Copy(
                    range(place).map_or(fallback, |range| fallback.min(range.end).max(range.start)),
                    String::new(),
                )),
                _ => None,
            };
            plan.is_waiting |= write != Some(Write::Copy(*offset, metadata.clone()));
            let is_new = |write: &Write| {
                held.is_none_or(|it| {
                    it.origin != Origin::Link
                        || *write != Write::Copy(it.offset, it.metadata.clone())
                })
            };
            plan.writes.extend(write.filter(is_new).map(|write| (place.clone(), write)));
        }
        self.plan_others(&mut plan, start);
        plan
    }

    /// The partitions in which the source's group has no position.
    fn plan_others(&self, plan: &mut Plan, start: impl Fn(&Place) -> Write) {
        plan.fallback.extend(self.uncommitted.iter().map(|place| (place.clone(), 0)));
        let missing =
            self.uncommitted.iter().filter(|place| !self.held.positions.contains_key(place));
        plan.writes.extend(missing.map(|place| (place.clone(), start(place))));
        // The source's group may have subscribed to a topic without committing in it. Until the end, the group may also have moved in part.
        let covers_all = self.activity == Some(Activity::FINAL) && !plan.fallback.is_empty();
        for (place, held) in &self.held.positions {
            let is_own = matches!(held.origin, Origin::Own { .. });
            let is_read = covers_all || reads(&plan.fallback, &place.0);
            if !is_own || self.source.contains_key(place) || !is_read {
                continue;
            } else if self.is_kept(held, -1) {
                plan.is_frozen = true;
            } else {
                let write = if self.deletes { Write::Delete } else { start(place) };
                plan.writes.push((place.clone(), write));
            }
        }
        let is_gone = |(place, held): &(&Place, &Held)| {
            held.origin == Origin::Link
                && !self.source.contains_key(place)
                && !self.uncommitted.contains(place)
        };
        let gone = self.held.positions.iter().filter(|_| self.deletes).filter(is_gone);
        plan.writes.extend(gone.map(|(place, _)| (place.clone(), Write::Delete)));
    }

    fn is_kept(&self, held: &Held, source: i64) -> bool {
        let Origin::Own { committed_ms } = held.origin else { return false };
        !self.activity.is_some_and(|it| {
            it.supersedes(committed_ms.max(self.changed_ms), source > held.offset)
        })
    }
}

/// Whether the source's group reads this topic.
pub(super) fn reads(fallback: &Fallback, topic: &str) -> bool {
    fallback.range((topic.to_owned(), 0)..).next().is_some_and(|((name, _), _)| name == topic)
}

/// What a failover, a promotion or a reversal does to a position.
#[derive(Debug, Clone, Default)]
pub(super) struct Settlement {
    pub(super) range: Option<Range<i64>>,
    /// A position outside the range would make a consumer start at the end.
    pub(super) clamps: bool,
    /// The output of positions from before the link was removed.
    pub(super) distrusts_earlier: bool,
    /// A mirror lacks records that it had when the positions were copied.
    pub(super) distrusts_copies: bool,
    /// Where a position goes that the group has committed here before this time. Nothing could store its output.
    pub(super) fallback: Option<(i64, i64)>,
    pub(super) hands_over: bool,
}

impl Settlement {
    /// A copy replaces a position of the group's own.
    pub(super) fn of(&self, held: &Held) -> Option<Write> {
        let start = self.range.as_ref().map_or(0, |range| range.start);
        let (offset, metadata) = match (held.origin, &self.range) {
            (Origin::Own { committed_ms }, _) => {
                let (safe, _) = self.fallback.filter(|(_, until_ms)| committed_ms < *until_ms)?;
                let offset = if self.distrusts_copies { start } else { safe.max(start) };
                return (offset < held.end).then(|| Write::Copy(offset, String::new()));
            }
            (Origin::Earlier, _) if self.distrusts_earlier => (start, String::new()),
            (Origin::Link, _) if self.distrusts_copies => (start, String::new()),
            (_, Some(range)) if self.clamps => {
                (held.offset.max(range.start).min(range.end), held.metadata.clone())
            }
            (_, None) if self.clamps => return None,
            _ => (held.offset, held.metadata.clone()),
        };
        let forgets = held.origin == Origin::Earlier && self.distrusts_earlier && offset < held.end;
        match self.hands_over && held.origin == Origin::Link {
            true => Some(Write::HandOver(offset, metadata)),
            false => (offset != held.offset || forgets).then_some(Write::Move(offset, metadata)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: i64) -> Positions {
        [(("t".to_owned(), 0), (offset, String::new()))].into()
    }

    /// The offset that is written for a mirror with the offsets 5 to 100, and whether the group is frozen.
    fn planned(
        source: i64,
        safe: Option<i64>,
        held: Option<(i64, Origin)>,
        activity: Option<Activity>,
    ) -> (Option<i64>, bool) {
        let held = held.map(|(offset, origin)| {
            (("t".to_owned(), 0), Held::new(offset..offset, String::new(), origin))
        });
        let held = Holdings { is_share: false, positions: held.into_iter().collect() };
        let (source, safe, uncommitted) = (at(source), safe.map(at), BTreeSet::new());
        let view = View {
            source: &source,
            uncommitted: &uncommitted,
            safe: safe.as_ref(),
            held: &held,
            fallback: &Fallback::new(),
            activity,
            changed_ms: 0,
            deletes: true,
        };
        let plan = view.plan(|_| Some(5..100));
        let offset = |(_, write): &(Place, Write)| {
            if let Write::Copy(offset, _) = write { *offset } else { -1 }
        };
        (plan.writes.first().map(offset), plan.is_frozen)
    }

    #[test]
    fn a_position_moves_forward_only_to_a_safe_one() {
        let copy = Some((20, Origin::Link));
        assert_eq!(planned(50, None, None, None).0, Some(5), "never none");
        assert_eq!(planned(50, None, copy, None).0, None);
        assert_eq!(planned(50, Some(40), copy, None).0, Some(40));
        assert_eq!(planned(10, None, copy, None).0, Some(10), "a reset on the source");
        assert_eq!(
            planned(30, Some(40), copy, None).0,
            None,
            "a reset after the safe position was read"
        );
        assert_eq!(
            planned(500, Some(400), copy, None).0,
            Some(100),
            "a mirror that holds nothing back"
        );
    }

    #[test]
    fn an_own_position_is_replaced_only_once_the_source_has_committed_anew() {
        let own = |committed_ms| Some((60, Origin::Own { committed_ms }));
        let activity = Some(Activity { after_ms: 1000, by_ms: 4000 });
        assert_eq!(planned(50, Some(50), own(500), None), (None, true));
        assert_eq!(planned(50, Some(50), own(500), activity), (Some(50), false), "after a drill");
        assert_eq!(planned(50, None, own(500), activity), (Some(5), false), "while a mirror lags");
        assert_eq!(
            planned(50, Some(50), own(2000), activity),
            (None, true),
            "it has just moved here"
        );
        assert_eq!(
            planned(70, Some(70), own(2000), activity),
            (Some(70), false),
            "it has just moved away"
        );
        assert_eq!(planned(70, Some(70), own(5000), activity), (None, true));
    }

    #[test]
    fn a_drilled_or_deleted_position_returns_to_the_last_safe_one_while_a_mirror_lags() {
        let place = ("t".to_owned(), 0);
        let origin = Origin::Own { committed_ms: 1 };
        let drilled = (place.clone(), Held::new(90..90, String::new(), origin));
        for positions in [[drilled].into(), BTreeMap::new()] {
            let view = View {
                source: &at(50),
                uncommitted: &BTreeSet::new(),
                safe: None,
                held: &Holdings { is_share: false, positions },
                fallback: &[(place.clone(), 30)].into(),
                activity: Some(Activity { after_ms: 2, by_ms: 3 }),
                changed_ms: 0,
                deletes: true,
            };
            for (range, offset) in [(5..100, 30), (5..20, 20), (40..100, 40)] {
                let plan = view.plan(|_| Some(range.clone()));
                assert_eq!(plan.writes, [(place.clone(), Write::Copy(offset, String::new()))]);
                assert!(plan.is_waiting);
            }
        }
    }

    #[test]
    fn an_offset_in_an_open_transaction_freezes_the_group() {
        let own = |origin| planned(50, Some(50), Some((50, origin)), None);
        assert_eq!(own(Origin::Own { committed_ms: 1 }), (None, false));
        assert_eq!(own(Origin::PENDING), (None, true));
    }

    #[test]
    fn a_failover_leaves_no_position_that_makes_a_consumer_start_at_the_end() {
        let settlement = Settlement {
            range: Some(5..9),
            clamps: true,
            distrusts_earlier: true,
            hands_over: true,
            ..Settlement::default()
        };
        let settled =
            |offset, origin| settlement.of(&Held::new(offset..offset, String::new(), origin));
        assert_eq!(settled(2, Origin::Link), Some(Write::HandOver(5, String::new())));
        assert_eq!(settled(8, Origin::Earlier), Some(Write::Move(5, String::new())));
        assert_eq!(settled(2, Origin::Own { committed_ms: 1 }), None);
    }

    #[test]
    fn a_failover_moves_back_what_was_read_here_before_it() {
        let settled = |committed_ms, distrusts_copies| {
            let (range, fallback) = (Some(5..100), Some((20, 1000)));
            let origin = Origin::Own { committed_ms };
            Settlement { range, fallback, distrusts_copies, ..Settlement::default() }
                .of(&Held::new(60..60, String::new(), origin))
        };
        assert_eq!(settled(999, false), Some(Write::Copy(20, String::new())));
        assert_eq!(settled(999, true), Some(Write::Copy(5, String::new())));
        assert_eq!(settled(1000, false), None);
    }

    #[test]
    fn a_drill_is_undone_in_the_partitions_without_a_position_on_the_source() {
        let origin = Origin::Own { committed_ms: 1 };
        let own = |name: &str| ((name.to_owned(), 1), Held::new(60..60, String::new(), origin));
        let held = Holdings { is_share: false, positions: [own("t"), own("other")].into() };
        let view = View {
            source: &at(0),
            uncommitted: &BTreeSet::new(),
            safe: None,
            held: &held,
            fallback: &Fallback::new(),
            activity: Some(Activity::FINAL),
            changed_ms: 0,
            deletes: true,
        };
        let deleted = |name: &str| ((name.to_owned(), 1), Write::Delete);
        assert_eq!(view.plan(|_| None).writes[1..], [deleted("other"), deleted("t")]);
        let view = View { activity: Some(Activity { after_ms: 2, by_ms: 3 }), ..view };
        assert_eq!(view.plan(|_| None).writes[1..], [deleted("t")], "it may have moved in part");
    }
}

//! Whether a planned move still applies when its turn comes.
//!
//! A move names all replicas of its partition, so starting it for another placement would undo whatever has changed since.

/// A partition at one moment.
#[derive(Debug, Clone, Copy)]
pub struct Placement<'a, Id, Broker> {
    /// Differs for a recreated topic of the same name.
    pub id: Id,
    /// Where its replicas are, or are moving; the preferred leader first.
    pub replicas: &'a [Broker],
    /// Whether a reassignment is in progress.
    pub is_moving: bool,
}

/// What has become of the partition that a move was planned for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Premise {
    /// The move may start.
    Holds,
    /// Its topic was deleted, and perhaps recreated. The move is skipped.
    Deleted,
    /// Someone else has reassigned it. It must be planned again.
    Changed,
}

impl Premise {
    /// Compares a partition as it was `planned` with the one that has its name `now`.
    pub fn check<Id: PartialEq, Broker: PartialEq>(
        planned: &Placement<'_, Id, Broker>,
        now: Option<&Placement<'_, Id, Broker>>,
    ) -> Self {
        let Some(now) = now.filter(|now| now.id == planned.id) else { return Self::Deleted };
        let has_started = now.is_moving && !planned.is_moving;
        if has_started || now.replicas != planned.replicas { Self::Changed } else { Self::Holds }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on(id: u8, replicas: &[i32], is_moving: bool) -> Placement<'_, u8, i32> {
        Placement { id, replicas, is_moving }
    }

    #[test]
    fn a_move_applies_only_to_the_placement_that_it_was_planned_for() {
        let planned = on(1, &[1, 2], false);
        let cases = [
            (Some(planned), Premise::Holds),
            (None, Premise::Deleted),
            (Some(on(2, &[1, 2], false)), Premise::Deleted),
            (Some(on(1, &[1, 2, 3], false)), Premise::Changed),
            (Some(on(1, &[2, 1], false)), Premise::Changed),
            (Some(on(1, &[1, 2], true)), Premise::Changed),
        ];
        for (now, expected) in cases {
            assert_eq!(Premise::check(&planned, now.as_ref()), expected, "{now:?}");
        }
    }

    #[test]
    fn a_reassignment_that_the_plan_knew_may_continue_or_complete_but_not_be_cancelled() {
        let planned = on(1, &[1, 3], true);
        assert_eq!(Premise::check(&planned, Some(&planned)), Premise::Holds);
        assert_eq!(Premise::check(&planned, Some(&on(1, &[1, 3], false))), Premise::Holds);
        assert_eq!(Premise::check(&planned, Some(&on(1, &[1, 2], false))), Premise::Changed);
    }
}

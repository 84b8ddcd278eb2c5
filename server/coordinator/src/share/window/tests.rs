//! A window agrees with a model that keeps one entry for each offset.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof, proptest};

use super::acknowledge::{ACCEPT, GAP, REJECT, RELEASE, RENEW};
use super::*;
use jangbu_base::protocol::proto::share::State;

const MEMBERS: [&str; 2] = ["a", "b"];

/// Offsets are relative to the start offset, so that most steps meet unfinished records.
#[derive(Debug, Clone)]
enum Step {
    Acquire { member: usize, count: i64 },
    Acknowledge { member: usize, from: i64, types: Vec<u8>, is_uniform: bool },
    Undo { age: u64 },
    Leave { member: usize },
    Skip { from: i64, count: i64 },
    Archive,
    Wait { ms: i64 },
    Reload { lost: i64 },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        6 => (0..2_usize, 1..9_i64).prop_map(|(member, count)| Step::Acquire { member, count }),
        12 => (0..2_usize, -1..10_i64, vec(GAP..=RENEW, 1..4), any::<bool>()).prop_map(
            |(member, from, types, is_uniform)| Step::Acknowledge { member, from, types, is_uniform }
        ),
        1 => (0..3_u64).prop_map(|age| Step::Undo { age }),
        1 => (0..2_usize).prop_map(|member| Step::Leave { member }),
        1 => (0..12_i64, 0..6_i64).prop_map(|(from, count)| Step::Skip { from, count }),
        1 => Just(Step::Archive),
        3 => (1..12_i64).prop_map(|ms| Step::Wait { ms }),
        1 => (0..3_i64).prop_map(|lost| Step::Reload { lost }),
    ];
    vec(step, 0..120)
}

type Record = (u16, Status);

struct Model {
    rules: Rules,
    records: BTreeMap<i64, Record>,
    parked: BTreeSet<i64>,
    next: i64,
    now: i64,
    claims: u64,
}

impl Model {
    fn start(&self) -> i64 {
        self.records.keys().next().copied().unwrap_or(self.next)
    }

    fn failed(&self, count: u16) -> Status {
        match (count, self.rules.backoff_ms) {
            (4.., _) => self.rules.archived(Cause::DeliveryLimit),
            (_, 0) => Status::Available,
            _ => Status::Delayed { until: self.now + [2, 4, 5][usize::from(count) - 1] },
        }
    }

    /// Replaces each record for which `change` returns another.
    fn change(&mut self, change: impl Fn(&Self, i64, &Record) -> Option<Record>) {
        let changed = |(&at, record): (&i64, &Record)| {
            (at, change(self, at, record).unwrap_or_else(|| record.clone()))
        };
        self.records = self.records.iter().map(changed).collect();
        let parked = self.records.iter().filter(|(_, record)| record.1 == Status::Parked);
        self.parked.extend(parked.map(|(at, _)| *at));
        self.records.retain(|_, record| !matches!(record.1, Status::Finished | Status::Parked));
    }

    fn first_available(&self) -> Option<(i64, u16)> {
        let again = self.records.iter().find(|(_, record)| record.1 == Status::Available);
        again
            .map(|(at, record)| (*at, record.0))
            .or((self.records.len() < 16).then_some((self.next, 0)))
    }

    fn acquire(&mut self, window: &mut Window, member: &str, count: i64) {
        let Some((free, before)) = window.available(0..i64::MAX) else {
            return assert_eq!(self.first_available(), None);
        };
        self.claims += 1;
        let holder = Holder { claim: self.claims, member: member.into() };
        let offsets = free.start..free.end.min(free.start + count);
        window.acquire(offsets.clone(), &holder, self.now);
        for at in offsets {
            assert_eq!(self.first_available(), Some((at, before)));
            self.records.insert(
                at,
                (before + 1, Status::Acquired { holder: holder.clone(), until: self.now + 10 }),
            );
            self.next = self.next.max(at + 1);
        }
    }

    fn acknowledge(&mut self, window: &mut Window, member: &str, batch: Acknowledgement<'_>) {
        let kinds: BTreeMap<i64, u8> =
            (batch.first..=batch.last).zip(batch.types.iter().copied().cycle()).collect();
        let is_valid = kinds.iter().all(|(at, kind)| match self.records.get(at) {
            Some(record) => record.1.is_held_by(member),
            None => *at < self.start() || (*kind == GAP && *at < self.next),
        });
        assert_eq!(window.acknowledge(member, &[batch], self.now).is_ok(), is_valid);
        self.change(|model, at, (count, status)| {
            let Status::Acquired { holder, .. } = status.clone() else { return None };
            let status = match *kinds.get(&at).filter(|_| is_valid)? {
                GAP | ACCEPT => Status::Finished,
                RELEASE => model.failed(*count),
                REJECT => model.rules.archived(Cause::Rejected),
                _ => Status::Acquired { holder, until: model.now + 10 },
            };
            Some((*count, status))
        });
    }

    fn reload(&mut self, window: &mut Window, lost: i64) {
        self.next = (self.next - lost).max(0);
        let lost =
            self.parked.split_off(&self.next).len() + self.records.range(self.next..).count();
        let overtaken = window.overtaken + lost as u64;
        *window = Window::load(&window.state(), self.next, self.rules, self.now);
        assert_eq!(window.overtaken, overtaken, "lost records count as overtaken");
        self.change(|model, at, (count, status)| match status {
            _ if at >= model.next => Some((0, Status::Finished)),
            Status::Acquired { .. } => Some((count - 1, Status::Available)),
            _ => None,
        });
    }

    fn step(&mut self, window: &mut Window, step: &Step) {
        match *step {
            Step::Acquire { member, count } => self.acquire(window, MEMBERS[member], count),
            Step::Acknowledge { member, from, ref types, is_uniform } => {
                let first = (self.start() + from).max(0);
                let last = first + i64::try_from(types.len()).unwrap() - 1;
                let types = if is_uniform { &types[..1] } else { &types[..] };
                self.acknowledge(window, MEMBERS[member], Acknowledgement { first, last, types });
            }
            Step::Undo { age } => {
                let claim = self.claims.saturating_sub(age);
                window.undo(claim);
                self.change(|_, _, (count, status)| match status {
                    Status::Acquired { holder, .. } if holder.claim == claim => {
                        Some((count - 1, Status::Available))
                    }
                    _ => None,
                });
            }
            Step::Leave { member } => {
                window.release_member(MEMBERS[member], self.now);
                self.change(|model, _, (count, status)| {
                    status.is_held_by(MEMBERS[member]).then(|| (*count, model.failed(*count)))
                });
            }
            Step::Skip { from, count } => {
                let offsets = self.start() + from..self.start() + from + count;
                window.skip(offsets.clone());
                self.change(|_, at, record| {
                    (offsets.contains(&at) && record.1.is_waiting())
                        .then_some((0, Status::Finished))
                });
                offsets.for_each(|at| self.next += i64::from(at == self.next));
            }
            Step::Archive => {
                window
                    .letters()
                    .iter()
                    .for_each(|range| window.archive(range.first..range.last + 1));
                self.change(|_, _, record| {
                    matches!(record.1, Status::Archiving(_)).then_some((0, Status::Finished))
                });
            }
            Step::Wait { ms } => {
                self.now += ms;
                window.expire(self.now);
                self.change(|model, _, (count, status)| match *status {
                    Status::Delayed { until } if until <= model.now => {
                        Some((*count, Status::Available))
                    }
                    Status::Acquired { until, .. } if until <= model.now => {
                        Some((*count, model.failed(*count)))
                    }
                    _ => None,
                });
            }
            Step::Reload { lost } => self.reload(window, lost),
        }
    }
}

fn records(window: &Window) -> Vec<(i64, Record)> {
    let spans = window.spans.iter();
    spans
        .flat_map(|span| span.offsets.clone().map(|at| (at, (span.count, span.status.clone()))))
        .collect()
}

fn agrees(steps: &[Step], has_backoff: bool, has_dead_letters: bool) {
    let backoff_ms = if has_backoff { 2 } else { 0 };
    let rules = Rules {
        lock_ms: 10,
        delivery_limit: 4,
        locks_max: 16,
        may_renew: true,
        backoff_ms,
        backoff_max_ms: 5,
        has_dead_letters,
        may_park: true,
    };
    let mut model = Model {
        rules,
        records: BTreeMap::new(),
        parked: BTreeSet::new(),
        next: 0,
        now: 1,
        claims: 0,
    };
    let mut window = Window::load(&State::default(), 0, rules, 1);
    let mut stored = (window.version(), window.state());
    for step in steps {
        model.step(&mut window, step);
        assert_eq!(records(&window), Vec::from_iter(model.records.clone()));
        assert_eq!((window.next, window.unfinished), (model.next, model.records.len() as u64));
        assert_eq!(window.parked.ranges().flatten().collect::<BTreeSet<_>>(), model.parked);
        assert!(window.spans.is_sorted_by(|one, next| !one.is_continued_by(next)));

        if window.version() != stored.0 || matches!(step, Step::Reload { .. }) {
            stored = (window.version(), window.state());
        }
        assert_eq!(stored.1.parked, window.state().parked, "parked records were not stored");
        let after_failover = |state: &State| {
            let mut all = records(&Window::load(state, model.next, rules, model.now));
            all.extend((state.next..model.next).map(|at| (at, (0, Status::Available))));
            all
        };
        assert_eq!(
            after_failover(&stored.1),
            after_failover(&window.state()),
            "a change was not stored"
        );
    }
}

#[test]
#[should_panic(expected = "only available records are acquired")]
fn a_locked_record_cannot_be_acquired_again() {
    let rules = Rules {
        lock_ms: 10,
        delivery_limit: 4,
        locks_max: 16,
        may_renew: true,
        backoff_ms: 0,
        backoff_max_ms: 0,
        has_dead_letters: false,
        may_park: true,
    };
    let mut window = Window::load(&State::default(), 0, rules, 1);
    for (claim, member) in (1..).zip(MEMBERS) {
        window.acquire(0..1, &Holder { claim, member: member.into() }, 1);
    }
}

proptest! {
    #[test]
    fn ranges_behave_like_single_offsets(steps in steps(), backoff: bool, dead_letters: bool) {
        agrees(&steps, backoff, dead_letters);
    }
}

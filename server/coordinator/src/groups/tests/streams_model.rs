//! Whatever threads, the clock and the log do, no task is active twice and no process holds two copies of one.
//!
//! Threads join, leave, restart in other processes and release tasks late. Responses are lost, writes fail, and the coordinator
//! dies. In the end every task has an owner and its standbys, in equal shares.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use proptest::prelude::*;

use super::streams::{TaskSet, ready, request, told};
use super::world::World;
use crate::groups::Token;

const THREADS: usize = 6;
const PARTITIONS: i32 = 4;

#[derive(Debug, Clone)]
enum Step {
    Beat {
        thread: usize,
        is_lost: bool,
        reports: bool,
    },
    /// It starts and stops tasks as it was told.
    Apply {
        thread: usize,
    },
    Restart {
        thread: usize,
        process: u8,
        leaves: bool,
    },
    Store {
        how: u8,
    },
    Pass {
        ms: u64,
    },
    FailOver,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (0..THREADS, prop::bool::weighted(0.1), prop::bool::weighted(0.7))
            .prop_map(|(thread, is_lost, reports)| Step::Beat { thread, is_lost, reports }),
        12 => (0..THREADS).prop_map(|thread| Step::Apply { thread }),
        2 => (0..THREADS, b'a'..b'd', prop::bool::weighted(0.8))
            .prop_map(|(thread, process, leaves)| Step::Restart { thread, process, leaves }),
        20 => (0..20_u8).prop_map(|how| Step::Store { how }),
        2 => prop_oneof![5 => 1..4_000_u64, 1 => 4_000..50_000_u64].prop_map(|ms| Step::Pass { ms }),
        1 => Just(Step::FailOver),
    ]
}

#[derive(Debug, Default)]
struct Thread {
    id: String,
    epoch: i32,
    runs: [TaskSet; 2],
    target: [TaskSet; 2],
    /// A heartbeat in flight, and whether its response is lost.
    waits: Option<(Token, bool)>,
}

struct Model {
    world: World,
    threads: Vec<Thread>,
    ids: usize,
}

impl Model {
    fn send(&mut self, at: usize, epoch: i32, reports: bool) -> Token {
        let thread = &self.threads[at];
        let mut request = request(&thread.id, epoch, &thread.runs);
        request.instance_id = (at < 2).then(|| format!("static-{at}"));
        // As the Java client, it reports only once it has done what it was told.
        if epoch != 0 && !(reports && thread.runs == thread.target) {
            (request.active_tasks, request.standby_tasks, request.warmup_tasks) =
                (None, None, None);
        }
        self.world.ask_streams(request)
    }

    fn take(&mut self, step: &Step) {
        match *step {
            Step::Beat { thread, is_lost, reports } if self.threads[thread].waits.is_none() => {
                let token = self.send(thread, self.threads[thread].epoch, reports);
                self.threads[thread].waits = Some((token, is_lost));
            }
            Step::Beat { .. } => {}
            Step::Apply { thread } => {
                self.threads[thread].runs = self.threads[thread].target.clone()
            }
            Step::Restart { thread, process, leaves } => {
                if leaves {
                    self.send(thread, if thread < 2 { -2 } else { -1 }, false);
                }
                self.ids += 1;
                let id = format!("{}{}", char::from(process), self.ids);
                self.threads[thread] = Thread { id, ..Thread::default() };
            }
            Step::Store { how: 0 } => self.world.store_in_doubt(),
            Step::Store { how: 1 } => {
                _ = self.world.store_one(Err(ResponseError::CoordinatorNotAvailable))
            }
            Step::Store { .. } => self.world.store_all(),
            Step::Pass { ms } => self.world.pass(ms),
            Step::FailOver => {
                self.world.fail_over();
                self.threads.iter_mut().for_each(|thread| thread.waits = None);
            }
        }
        (0..THREADS).for_each(|at| self.hear(at));
        self.check();
    }

    fn hear(&mut self, at: usize) {
        let thread = &mut self.threads[at];
        let Some((token, is_lost)) = thread.waits else { return };
        let Some(heard) = self.world.streams_heard(token) else { return };
        thread.waits = None;
        match heard {
            _ if is_lost => {}
            Ok(heard) => {
                assert!(heard.response.member_epoch >= thread.epoch.max(1));
                thread.epoch = heard.response.member_epoch;
                thread.target = told(&heard.response).unwrap_or(thread.target.clone());
            }
            Err(code) if code.is_retriable() => {}
            Err(code) => {
                assert_ne!(code, ResponseError::InvalidRequest);
                *thread = Thread { id: thread.id.clone(), ..Thread::default() };
            }
        }
    }

    /// A thread that was removed for its silence cannot know; its commits are refused.
    fn check(&self) {
        let Ok(group) = self.world.machine.streams_group("g") else { return };
        let (mut active, mut copies) = (BTreeSet::new(), BTreeSet::new());
        for thread in self.threads.iter().filter(|it| group.members.contains_key(&it.id)) {
            let [runs, keeps] = [0, 1].map(|role| &thread.runs[role] | &thread.target[role]);
            assert!(thread.target[0].is_disjoint(&thread.target[1]), "{thread:?}");
            for task in &runs | &keeps {
                assert!(
                    !runs.contains(&task) || active.insert(task.clone()),
                    "{task:?} is active twice"
                );
                assert!(
                    copies.insert((&thread.id[..1], task)),
                    "a process has two copies: {:?}",
                    self.threads
                );
            }
        }
    }

    fn end(mut self, standbys: usize) {
        for round in 0..30 {
            for thread in 0..THREADS {
                self.take(&Step::Beat { thread, is_lost: false, reports: true });
                self.take(&Step::Store { how: 2 });
                self.take(&Step::Apply { thread });
            }
            self.take(&Step::Pass { ms: if round < 12 { 5_000 } else { 1 } });
        }
        assert_eq!(self.world.machine.streams_group("g").unwrap().state_name(), "Stable");
        let count = |role: usize| self.threads.iter().map(move |thread| thread.runs[role].len());
        let processes = BTreeSet::from_iter(self.threads.iter().map(|it| &it.id[..1])).len();
        assert_eq!(count(0).sum::<usize>(), 8);
        assert!(count(0).all(|count| (1..=2).contains(&count)));
        assert_eq!(count(1).sum::<usize>(), 4 * standbys.min(processes - 1));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]
    #[test]
    fn a_task_has_one_owner_and_one_copy_in_each_process(
        standbys in 0..3_u8,
        steps in proptest::collection::vec(step(), 1..300),
    ) {
        let threads = ["a-", "b-", "a+", "b+", "c-", "c+"].map(|id| Thread { id: id.to_owned(), ..Thread::default() });
        let mut model = Model { world: ready(PARTITIONS, standbys.into()), threads: threads.into(), ids: 0 };
        steps.iter().for_each(|step| model.take(step));
        model.end(standbys.into());
    }
}

//! A stateful streams application with standbys, whose threads release tasks late, and leave or crash.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use jangbu_wire::messages::{
    StreamsGroupHeartbeatRequest as Request, Subtopology, TaskIds, TopicInfo, Topology,
};
use kafka_protocol::ResponseError::{FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
use tokio::time::Instant;

use super::actor::Actor;
use super::run::Run;
use super::topics;
use crate::client::{Error, Route};
use crate::context::Phase;
use crate::oracle::tasks::{History, Period, Tasks};
use crate::oracle::{Checked, ensure};
use crate::scenario::{self, Incident};

const GROUP: &str = "application";
const TOPIC: &str = "streamed";
const TASKS: usize = 3;

#[derive(Default)]
struct Application {
    history: RefCell<History>,
    /// By thread.
    running: RefCell<BTreeMap<u8, Tasks>>,
    is_done: Cell<bool>,
}

struct Thread {
    actor: Actor,
    application: Rc<Application>,
    number: u8,
    process: u8,
    /// 0 before it has chosen one.
    id: u32,
    epoch: i32,
    tasks: Tasks,
    since: Instant,
    /// What it has run since the last successful heartbeat was sent.
    unconfirmed: Vec<Period>,
}

/// Lower seeds keep their scenarios.
pub(super) fn is_in(seed: u64) -> bool {
    let has_other_incident = Incident::of(seed).is_some_and(|it| it != Incident::PausedLeader);
    seed >= scenario::STREAMS_FROM && !scenario::has_backup(seed) && !has_other_incident
}

fn coordinator() -> Route {
    Route::Group(GROUP.to_owned())
}

fn topology() -> Topology {
    let subtopology = Subtopology {
        subtopology_id: "0".to_owned(),
        source_topics: vec![TOPIC.to_owned()],
        state_changelog_topics: vec![TopicInfo {
            name: "store".to_owned(),
            ..TopicInfo::default()
        }],
        ..Subtopology::default()
    };
    Topology { epoch: 0, subtopologies: vec![subtopology] }
}

pub(super) async fn start(run: &Rc<Run>) {
    topics::create(run, topics::placed(run, TOPIC, TASKS.try_into().expect("it is small"))).await;
    let state = topics::coordinator_partition(run, &coordinator()).await;
    let configs = [
        ("group.streams.min.session.timeout.ms", 10_000),
        ("group.streams.session.timeout.ms", 10_000),
        ("group.streams.num.standby.replicas", 1),
    ];
    topics::configure_brokers(run, &configs).await;
    let application = Rc::new(Application::default());
    for number in 0..run.draw(3..6) {
        let thread = Thread {
            actor: Actor::new(run, "liveness/streams", format!("stream thread {number}"), [&state]),
            application: Rc::clone(&application),
            number,
            process: number / 2,
            id: 0,
            epoch: 0,
            tasks: Tasks::default(),
            since: Instant::now(),
            unconfirmed: Vec::new(),
        };
        run.spawn(thread.run());
    }
    application.all_running(run).await;
    let audit = Rc::clone(run);
    run.spawn(async move {
        audit.until(|phase| *phase == Phase::Healed).await;
        application.all_running(&audit).await;
        application.is_done.set(true);
        Ok(())
    });
}

impl Application {
    /// Waits until every task is active and has a standby.
    async fn all_running(&self, run: &Run) {
        let count = |role: usize| {
            BTreeSet::from_iter(self.running.borrow().values().flat_map(|it| &it[role])).len()
        };
        while [0, 1].map(count) != [TASKS; 2] {
            run.pause(100..200).await;
        }
    }
}

impl Thread {
    async fn run(mut self) -> Checked {
        let run = Rc::clone(&self.actor.run);
        while !self.application.is_done.get() {
            if self.id == 0 {
                self.id = run.unique_id();
            }
            self.heartbeat().await?;
            run.pause(300..1500).await;
            if run.phase() == Phase::Faults && run.chance(5) {
                let leave = self.request(-1);
                self.reset();
                if run.chance(70) {
                    let _ = self.actor.client.streams_heartbeat(&coordinator(), &leave).await;
                }
            }
        }
        Ok(())
    }

    async fn heartbeat(&mut self) -> Checked {
        let (request, sent) = (self.request(self.epoch), Instant::now());
        self.switch_to(self.tasks.clone());
        let response = match self.actor.client.streams_heartbeat(&coordinator(), &request).await {
            Ok(response) => response,
            Err(Error::Broker(FencedMemberEpoch | UnknownMemberId | GroupIdNotFound)) => {
                self.reset();
                return Ok(());
            }
            Err(error) => {
                ensure!(error.is_retriable(), "safety/tasks", "a heartbeat failed with {error}");
                return Ok(());
            }
        };
        self.actor.completed(sent);
        self.epoch = response.member_epoch;
        for period in std::mem::take(&mut self.unconfirmed) {
            self.application.history.borrow_mut().confirmed(period)?;
        }
        if let (Some(active), Some(standby)) = (response.active_tasks, response.standby_tasks) {
            let set = |list: Vec<TaskIds>| {
                let numbers = list.into_iter().flat_map(|ids| ids.partitions);
                numbers.map(|number| ("0".to_owned(), number)).collect()
            };
            self.actor.run.count("task assignments");
            self.actor.run.pause(0..2000).await;
            self.switch_to([set(active), set(standby)]);
        }
        Ok(())
    }

    fn switch_to(&mut self, tasks: Tasks) {
        self.application.running.borrow_mut().insert(self.number, tasks.clone());
        self.actor.client.trail.state(format!("runs {tasks:?} in epoch {}", self.epoch));
        let (time, tasks) = (self.since..Instant::now(), std::mem::replace(&mut self.tasks, tasks));
        self.since = time.end;
        self.unconfirmed.push(Period { process: self.process, time, tasks });
    }

    /// It stops its tasks and takes a new id, so that no delayed request passes for its own.
    fn reset(&mut self) {
        self.switch_to(Tasks::default());
        self.unconfirmed.clear();
        (self.id, self.epoch) = (0, 0);
    }

    fn request(&self, epoch: i32) -> Request {
        let [active_tasks, standby_tasks] = self.tasks.each_ref().map(|tasks| {
            let ids = tasks
                .iter()
                .cloned()
                .map(|(subtopology_id, it)| TaskIds { subtopology_id, partitions: vec![it] });
            Some(ids.collect())
        });
        Request {
            group_id: GROUP.to_owned(),
            member_id: format!("thread{}", self.id),
            member_epoch: epoch,
            rebalance_timeout_ms: 300_000,
            topology: (epoch == 0).then(topology),
            process_id: Some(self.process.to_string()),
            active_tasks,
            standby_tasks,
            warmup_tasks: Some(Vec::new()),
            ..Request::default()
        }
    }
}

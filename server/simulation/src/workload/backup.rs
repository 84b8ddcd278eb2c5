//! The workloads of a cluster with an object store. After the run, every point that it wrote is restored and checked.

mod bank;
mod objects;
mod queue;
mod restore;
mod same_name;
mod tiers;
mod topic_restore;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_base::protocol::proto::admin::BackupRequest;
use jangbu_base::protocol::proto::admin::backup_request::Action;
use tokio::time::sleep;

use super::actor::Actor;
use super::run::Run;
use super::{consume, produce, reassign, stage, topics};
use crate::client::records::{Isolation, LARGE_WRITERS, TABLE_WRITERS, Value};
use crate::client::{Client, Partition, Trail};
use crate::oracle::{Checked, ensure};
use crate::scenario::STREAMS_FROM;
use crate::system::now_ms;

const ACCOUNTS: &str = "accounts";
/// One more account.
const TIERED: &str = "tiered";
const COPY: &str = "copy";
const EVENTS: &str = "events";
const TABLE: &str = "table";
/// By DeleteRecords. Tiered in half of the seeds.
const TRIMMED: &str = "trimmed";
/// Tiered, and deleted during the faults.
const DROPPED: &str = "dropped";

/// How long before and after a `backup now` transfers run without a pause.
const RUSH_MS: u64 = 80;

const TIERING: &[(&str, &str)] =
    &[("remote.storage.enable", "true"), ("local.retention.ms", "2000"), ("segment.ms", "1000")];
const COMPACTION: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("segment.ms", "1000"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("delete.retention.ms", "2000"),
];

/// What clients know beyond the oracles of the [`Run`].
#[derive(Default)]
pub(super) struct History {
    /// When the next `backup now` is sent, in simulated time.
    next_backup_ms: Cell<u64>,
    trim_requested: Cell<i64>,
    trim_acknowledged: Cell<i64>,
    /// For each DeleteRecords, the known log end and the highest requested log start before it was sent.
    before_trims: RefCell<Vec<(i64, i64)>>,
    events_offset: Cell<i64>,
    /// The share group's last known start offset, and the end of what it was about to accept.
    queue_start: Cell<i64>,
    queue_sent: Cell<i64>,
    /// By the time of the point that `backup now` returned.
    promises: RefCell<BTreeMap<i64, Promise>>,
    restored_topics: RefCell<Vec<topic_restore::Restored>>,
}

/// What was acknowledged before a `backup now`.
#[derive(Default)]
struct Promise {
    ends: BTreeMap<Partition, i64>,
    transactions: BTreeSet<u32>,
    trimmed: i64,
    events_offset: i64,
    queue_start: i64,
}

impl History {
    /// Pauses, but not around a `backup now`, so that its cut meets transactions in every state.
    async fn pause_ms(&self, ms: u64) {
        let (now, next) = (now_ms(), self.next_backup_ms.get());
        let ms = if now < next + RUSH_MS { ms.min(next.saturating_sub(now + RUSH_MS)) } else { ms };
        sleep(Duration::from_millis(ms)).await;
    }

    fn check_start(&self, partition: &Partition, start: i64) -> Checked {
        let deleted = if partition.topic == TRIMMED { self.trim_requested.get() } else { 0 };
        ensure!(
            start <= deleted,
            "safety/log-start",
            "{partition} has no records below {start}, but only those below {deleted} were deleted"
        );
        Ok(())
    }
}

pub(super) fn keeps_every_record(partition: &Partition) -> bool {
    ![TABLE, TRIMMED, DROPPED].contains(&partition.topic.as_str())
}

pub(super) async fn start(run: &Rc<Run>) -> Checked<Rc<History>> {
    let history = Rc::new(History::default());
    topics::configure_brokers(run, &[("log.cleaner.backoff.ms", 1500)]).await;
    let create = |(name, partitions, configs): (&str, i32, &[(&str, &str)])| {
        let configs = configs.iter().map(|(name, value)| topics::config(name, value));
        topics::create(run, topics::placed(run, name, partitions).with_configs(configs.collect()))
    };
    let plain: &[(&str, &str)] = &[];
    let all = [
        (ACCOUNTS, 2, plain),
        (TIERED, 1, TIERING),
        (COPY, 1, plain),
        (EVENTS, 1, plain),
        (TABLE, 1, COMPACTION),
        (TRIMMED, 1, if run.chance(50) { TIERING } else { plain }),
        (DROPPED, 1, TIERING),
    ];
    join_all(all.map(create)).await;
    let writer = LARGE_WRITERS + run.unique_id();
    produce::fill(run, &first(DROPPED), &[0, 1, 2].map(|number| Value { writer, number })).await?;
    produce::attach_from(run, &first(TABLE), TABLE_WRITERS);
    produce::attach(run, &first(TRIMMED));
    consume::attach(run, &first(EVENTS));
    bank::start(run, &history).await;
    if run.context.seed >= STREAMS_FROM {
        queue::start(run, &history).await;
    }
    let mut actor = Actor::new(run, "liveness/backup", "first backup".to_owned(), []);
    while !back_up(run, &history, &mut actor.client).await {}

    for topic in [TIERED, TRIMMED] {
        run.spawn(tiers::reread(Rc::clone(run), Rc::clone(&history), first(topic)));
    }
    for (topic, percent) in [(TIERED, 70), (TABLE, 30), (TRIMMED, 30)] {
        if run.chance(percent) {
            run.spawn(reassign::reassign(Rc::clone(run), first(topic)));
        }
    }
    run.spawn(tiers::trim(Rc::clone(run), Rc::clone(&history)));
    run.spawn(topic_restore::run(Rc::clone(run), Rc::clone(&history)));
    run.spawn(back_up_often(Rc::clone(run), Rc::clone(&history)));
    run.spawn(objects::disturb(Rc::clone(run)));
    Ok(history)
}

/// Checks the healed cluster and its store, and then replaces it with a restore of each point.
pub(super) async fn check(run: &Rc<Run>, history: &History) -> Checked {
    stage(run, "liveness/topic-restore", same_name::check(run)).await??;
    let mut actor = Actor::new(run, "liveness/backup", "last backup".to_owned(), []);
    let client = &mut actor.client;
    stage(run, "liveness/backup", async { while !back_up(run, history, client).await {} }).await?;
    let tiering = async {
        let tiered = first(TIERED);
        while !tiers::read_remote(run, history, client, &tiered, Isolation::Committed).await? {
            run.pause(500..1000).await;
        }
        Checked::Ok(())
    };
    stage(run, "liveness/tiering", tiering).await??;
    stage(run, "liveness/collector", objects::await_collection(run, &client.trail)).await??;
    stage(run, "liveness/topic-restore", topic_restore::read(run, history, client)).await??;
    restore::check_all(run, history).await
}

async fn back_up_often(run: Rc<Run>, history: Rc<History>) -> Checked {
    while !run.is_healed() {
        let pause_ms = run.draw(1000..12_000);
        history.next_backup_ms.set(now_ms() + pause_ms);
        sleep(Duration::from_millis(pause_ms)).await;
        back_up(&run, &history, &mut client(&run, "backup now")).await;
    }
    Ok(())
}

/// Runs `backup now`, and returns whether it succeeded.
async fn back_up(run: &Run, history: &History, client: &mut Client) -> bool {
    let kept = run.partitions().into_iter().filter(|partition| partition.topic != DROPPED);
    let promise = Promise {
        ends: kept.map(|partition| (partition.clone(), run.log(&partition).end())).collect(),
        transactions: run.transactions.borrow().committed().collect(),
        trimmed: history.trim_acknowledged.get(),
        events_offset: history.events_offset.get(),
        queue_start: history.queue_start.get(),
    };
    let Ok(outcome) = client.manage_backup(request(Action::Now)).await else { return false };
    tracing::info!("backup now has returned the point of {}", outcome.times_ms[0]);
    history.promises.borrow_mut().insert(outcome.times_ms[0], promise);
    run.count("backup now");
    true
}

fn request(action: Action) -> BackupRequest {
    BackupRequest { action: action.into(), ..BackupRequest::default() }
}

fn first(topic: &str) -> Partition {
    Partition::new(topic, 0)
}

/// A client that the liveness checks ignore, because it needs the store.
fn client(run: &Run, name: &str) -> Client {
    Client::new(run.nodes().iter().map(|node| node.kafka).collect(), Trail::new(name.to_owned()))
}

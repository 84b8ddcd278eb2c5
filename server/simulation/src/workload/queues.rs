//! A `read_committed` share group with dead letters, over a plain and a transactional partition.
//!
//! In some seeds it gets its dead-letter topic only once the cluster is healed, and parks records until then.

pub(super) mod offsets;
mod parked;
mod worker;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::ShareGroupHeartbeatRequest;
use tokio::time::Instant;

use super::actor::Actor;
use super::run::Run;
use super::transactions::Session;
use super::{produce, topics};
use crate::client::records::{Bound, Entry, Isolation, Producer, Value};
use crate::client::{Client, Partition, Route, text};
use crate::context::Phase;
use crate::oracle::queue::Queue;
use crate::oracle::{Checked, ensure};
use crate::scenario::{self, Incident};

const GROUP: &str = "workers";
const TOPIC: &str = "jobs";
const DEAD_LETTERS: &str = "dlq.jobs";
const TARGET_CONFIG: &str = "errors.deadletterqueue.topic.name";
const TRANSACTIONAL_ID: &str = "submitter";
const DELIVERY_LIMIT: i16 = 3;
const LOCK: Duration = Duration::from_secs(15);

/// What the workers of one partition share. They compete for records, so only their joint progress is required.
struct Team {
    actor: Actor,
    partition: Partition,
    queue: RefCell<Queue>,
    is_done: Cell<bool>,
}

/// Lower seeds keep their scenarios.
pub(super) fn is_in(seed: u64) -> bool {
    let has_other_incident = Incident::of(seed).is_some_and(|it| it != Incident::PausedLeader);
    seed >= 3000 && !scenario::has_backup(seed) && !has_other_incident
}

fn parks(seed: u64) -> bool {
    seed >= scenario::STREAMS_FROM && seed % 64 >= 32
}

fn coordinator() -> Route {
    Route::Group(GROUP.to_owned())
}

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    let partitions = topics::create(run, topics::placed(run, TOPIC, 2)).await;
    let state = topics::coordinator_partition(run, &coordinator()).await;
    let transactions = Route::Transaction(TRANSACTIONAL_ID.to_owned());
    let transactions = topics::coordinator_partition(run, &transactions).await;
    // Otherwise the dead letters must wait through all faults.
    if run.chance(70) {
        create_dead_letters(run).await;
    }
    let (limit, lock_ms) = (DELIVERY_LIMIT.to_string(), LOCK.as_millis().to_string());
    let configs = [
        ("share.auto.offset.reset", "earliest"),
        ("share.isolation.level", "read_committed"),
        ("share.record.lock.duration.ms", &lock_ms),
        ("share.delivery.count.limit", &limit),
        ("jangbu.share.redelivery.backoff.ms", if run.chance(30) { "200" } else { "0" }),
        (TARGET_CONFIG, if parks(run.context.seed) { "" } else { DEAD_LETTERS }),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    topics::configure_group(run, GROUP, &configs).await;

    let member = Actor::new(run, "liveness/share-heartbeat", "share member".to_owned(), [&state]);
    let mut teams = Vec::new();
    let (id, needs) = (TRANSACTIONAL_ID.to_owned(), [&partitions[1], &transactions]);
    let submitter = Actor::new(run, "liveness/transaction", id.clone(), needs);
    run.spawn(submit(Session::new(submitter, id, true), partitions[1].clone()));

    for (partition, also) in partitions.into_iter().zip([None, Some(&transactions)]) {
        let needs = [&partition, &state].into_iter().chain(also);
        let actor =
            Actor::new(run, "liveness/acknowledge", format!("workers of {partition}"), needs);
        let team =
            Rc::new(Team { actor, partition, queue: RefCell::default(), is_done: false.into() });
        teams.push(Rc::clone(&team));
        run.spawn(audit(team));
    }
    run.spawn(heartbeat(member, teams.clone()));
    if Incident::of(run.context.seed) == Some(Incident::PausedLeader) {
        worker::return_to_paused_leader(&teams[0]).await?;
    }
    produce::attach(run, &teams[0].partition);
    for team in teams {
        for _ in 0..run.draw(2..5) {
            run.spawn(worker::run(Rc::clone(&team)));
        }
    }
    if run.context.seed >= scenario::STREAMS_FROM {
        offsets::start_resets(run).await;
    }
    Ok(())
}

async fn create_dead_letters(run: &Rc<Run>) -> Partition {
    let configs = vec![topics::config("errors.deadletterqueue.group.enable", "true")];
    topics::create(run, topics::placed(run, DEAD_LETTERS, 1).with_configs(configs)).await.remove(0)
}

/// The group's only member. Partition leaders do not check membership, so the workers need none.
async fn heartbeat(mut actor: Actor, teams: Vec<Rc<Team>>) -> Checked {
    let mut request = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP))
        .with_member_id(text("member"))
        .with_subscribed_topic_names(Some(vec![text(TOPIC)]));
    while teams.iter().any(|team| !team.is_done.get()) {
        let began = Instant::now();
        match actor.client.call(&coordinator(), &request).await {
            Ok(response) => {
                request.member_epoch = response.member_epoch;
                let topics = response.assignment.map(|assignment| assignment.topic_partitions);
                ensure!(
                    topics.iter().flatten().all(|topic| topic.partitions.len() == 2),
                    "safety/assignment",
                    "the only member has {topics:?}"
                );
                actor.completed(began);
                actor.run.pause(1000..3000).await;
            }
            Err(error) if error.is_retriable() => {}
            Err(_) => request.member_epoch = 0,
        }
    }
    Ok(())
}

async fn submit(mut session: Session, partition: Partition) -> Checked {
    let run = Rc::clone(&session.actor.run);
    session.restart().await;
    while !run.is_healed() {
        let writer = session.begin();
        let record = (partition.clone(), Value { writer, number: 0 });
        let has_ended =
            session.write(&[record]).await? && session.end(writer, run.chance(75)).await?;
        session.settle(has_ended).await;
        run.pause(0..600).await;
    }
    Ok(())
}

/// Once the cluster is healed, waits until the group has finished every record, and checks what became of each.
async fn audit(team: Rc<Team>) -> Checked {
    let (run, partition) = (&team.actor.run, &team.partition);
    run.until(|phase| *phase == Phase::Healed).await;
    let target = create_dead_letters(run).await;
    if parks(run.context.seed) {
        topics::configure_group(run, GROUP, &[(TARGET_CONFIG, DEAD_LETTERS)]).await;
    }
    let mut actor = Actor::new(run, "liveness/audit", format!("queue audit of {partition}"), []);
    let client = &mut actor.client;
    let records = committed_records(client, partition).await;

    loop {
        let start = offsets::read(client, GROUP, TOPIC, &[partition.index]).await[0];
        client.trail.state(format!("has start offset {start}; the last is {:?}", records.last()));
        if records.last().is_none_or(|(last, _)| start > *last) {
            break;
        }
        run.pause(500..1000).await;
    }
    team.is_done.set(true);

    // Makes the leader prove that its end offset is current.
    let probe = Value { writer: run.unique_id(), number: 0 };
    client.retry(&target.leader(), &Producer::NONE.request(&target, -1, &[probe])).await;
    let letters = committed_records(client, &target).await;
    let letters: BTreeSet<_> = letters.into_iter().map(|(_, value)| value).collect();
    let parked = match parks(run.context.seed) {
        true => parked::read(client, partition).await,
        false => BTreeSet::new(),
    };
    for (offset, value) in records {
        let (is_dead_letter, is_parked) = (letters.contains(&value), parked.contains(&offset));
        run.count(match (is_dead_letter, is_parked) {
            (true, _) => "dead letters",
            (_, true) => "parked records",
            _ => "accepted records",
        });
        team.queue.borrow_mut().passed(offset, is_dead_letter || is_parked)?;
    }
    parked::redrive(client, &team, &parked).await
}

async fn committed_records(client: &mut Client, partition: &Partition) -> Vec<(i64, Value)> {
    let end = loop {
        if let Ok(end) = client.bound(partition, Bound::End).await {
            break end;
        }
    };
    let (mut position, mut records) = (0, Vec::new());
    while position < end {
        let fetched = client.fetch(partition, position, Isolation::Committed).await;
        for fetched in fetched.unwrap_or_default() {
            position = fetched.offset + 1;
            if let (Entry::Record(value), false) = (fetched.entry, fetched.aborted) {
                records.push((fetched.offset, value));
            }
        }
    }
    records
}

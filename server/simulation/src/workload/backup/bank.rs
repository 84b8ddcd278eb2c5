//! The clients whose writes depend on each other: transfers between accounts, an exactly-once copy of one account, and
//! records that refer to a schema and are referred to by a group's offset.

use std::rc::Rc;

use tokio::time::Instant;

use super::{ACCOUNTS, COPY, EVENTS, History, TABLE, TIERED, first};
use crate::client::records::{Entry, Isolation, Producer, Value, base_offset};
use crate::client::{Partition, Route};
use crate::context::Phase;
use crate::oracle::Checked;
use crate::oracle::point::postings;
use crate::workload::actor::Actor;
use crate::workload::offsets::Offset;
use crate::workload::run::Run;
use crate::workload::transactions::Session;
use crate::workload::{schemas, topics};

/// The transactional ids of the transfers, and whether each uses transaction version 2.
pub(super) const TELLERS: [(&str, bool); 2] = [("teller1", false), ("teller2", true)];
const COPIER: &str = "copier";
/// In one transaction.
const COPIED_MAX: usize = 4;

pub(super) fn accounts() -> [Partition; 3] {
    [first(ACCOUNTS), Partition::new(ACCOUNTS, 1), first(TIERED)]
}

pub(super) fn copier_offset() -> Offset {
    Offset::new(COPIER, &first(ACCOUNTS))
}

pub(super) fn events_offset() -> Offset {
    Offset::new("listener", &first(EVENTS))
}

pub(super) async fn start(run: &Rc<Run>, history: &Rc<History>) {
    let mut needs = [&accounts()[..], &[first(TABLE)]].concat();
    for (id, is_v2) in TELLERS {
        run.spawn(transfer(session(run, id, is_v2, &mut needs).await, Rc::clone(history)));
    }
    // The copier also needs all that the tellers need, or it runs out of input.
    needs.push(first(COPY));
    needs.push(topics::coordinator_partition(run, &copier_offset().coordinator()).await);
    run.spawn(copy(session(run, COPIER, run.chance(50), &mut needs).await));

    let node = run.nodes().remove(0);
    let mut actor = Actor::new(run, "liveness/event", "first schema".to_owned(), []);
    schemas::register(&mut actor, node.http, "first").await;
    let mut needs = topics::describe(&mut actor, "__jangbu_schemas").await;
    needs.push(first(EVENTS));
    needs.push(topics::coordinator_partition(run, &events_offset().coordinator()).await);
    let actor = Actor::new(run, "liveness/event", "publisher".to_owned(), &needs).through(node.id);
    run.spawn(publish(actor, node.http, Rc::clone(history)));
}

/// Adds the session's coordinator to `needs`.
async fn session(run: &Rc<Run>, id: &str, is_v2: bool, needs: &mut Vec<Partition>) -> Session {
    needs.push(topics::coordinator_partition(run, &Route::Transaction(id.to_owned())).await);
    let actor = Actor::new(run, "liveness/transaction", id.to_owned(), &*needs);
    Session::new(actor, id.to_owned(), is_v2)
}

async fn transfer(mut session: Session, history: Rc<History>) -> Checked {
    let run = Rc::clone(&session.actor.run);
    session.restart().await;
    while !run.is_healed() {
        let (writer, mut accounts) = (session.begin(), accounts());
        accounts.rotate_left(run.draw(0..3));
        let mut records: Vec<_> =
            accounts.into_iter().zip(postings(writer, run.draw(1..1000))).collect();
        records.extend(run.chance(40).then(|| (first(TABLE), Value { writer, number: 0 })));
        let is_written = session.write(&records).await?;
        let is_slow = run.phase() == Phase::Faults && run.chance(8);
        history.pause_ms(run.draw(0..if is_slow { 5000 } else { 700 })).await;
        let has_ended = is_written && end(&mut session, writer).await?;
        session.settle(has_ended).await;
        history.pause_ms(run.draw(0..400)).await;
    }
    Ok(())
}

/// Commits, aborts or abandons a transaction. Returns whether it has ended.
async fn end(session: &mut Session, writer: u32) -> Checked<bool> {
    let run = Rc::clone(&session.actor.run);
    if run.phase() == Phase::Faults && run.chance(5) {
        return Ok(false);
    }
    session.end(writer, run.chance(80)).await
}

/// The number of each copied record is the offset of its original.
async fn copy(mut session: Session) -> Checked {
    let (run, offset) = (Rc::clone(&session.actor.run), copier_offset());
    session.restart().await;
    while !run.is_healed() {
        run.pause(0..1200).await;
        let (began, client) = (Instant::now(), &mut session.actor.client);
        let position = offset.read(client).await.max(0);
        let Ok(input) = client.fetch(&offset.partition, position, Isolation::Committed).await
        else {
            continue;
        };
        let input =
            input.iter().filter(|one| matches!(one.entry, Entry::Record(_)) && !one.aborted);
        let numbers: Vec<_> =
            input.flat_map(|one| u32::try_from(one.offset)).take(COPIED_MAX).collect();
        let Some(&last) = numbers.last() else {
            session.actor.completed(began);
            continue;
        };
        let writer = session.begin();
        let records: Vec<_> =
            numbers.into_iter().map(|number| (first(COPY), Value { writer, number })).collect();
        let has_ended = session.write(&records).await?
            && session.send_offset(&offset, i64::from(last) + 1).await.is_some()
            && end(&mut session, writer).await?;
        session.settle(has_ended).await;
    }
    Ok(())
}

/// Registers a schema that is named after a writer, writes a record whose number is its id, and commits the next offset.
async fn publish(
    mut actor: Actor,
    registry: std::net::SocketAddr,
    history: Rc<History>,
) -> Checked {
    let (run, group, events) = (Rc::clone(&actor.run), events_offset(), first(EVENTS));
    while !run.is_healed() {
        let writer = run.unique_id();
        let id = schemas::register(&mut actor, registry, &writer.to_string()).await;
        let value = Value { writer, number: u32::try_from(id).expect("schema ids are small") };
        run.log(&events).send(value);
        let request = Producer::NONE.request(&events, -1, &[value]);
        let Ok(response) = actor.client.call(&events.leader(), &request).await else { continue };
        let offset = base_offset(&response);
        run.log(&events).stored(offset, value)?;
        actor.client.retry(&group.coordinator(), &group.commit_request(offset + 1)).await;
        // A commit without a response may still move the offset back.
        if actor.client.transport_errors == 0 {
            history.events_offset.set(offset + 1);
        }
        run.pause(0..2500).await;
    }
    Ok(())
}

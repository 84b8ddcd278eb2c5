//! Idempotent producers that pipeline their batches, and probes, which write as newly started clients.

use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::InitProducerIdRequest;
use tokio::time::{Instant, sleep};

use super::actor::Actor;
use super::run::Run;
use super::{consume, topics};
use crate::client::records::{Producer, Value, base_offset};
use crate::client::{Error, Partition, Route};
use crate::oracle::{Checked, ensure};

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    for partition in topics::create(run, topics::placed(run, "busy", run.draw(1..4))).await {
        attach(run, &partition);
        consume::attach(run, &partition);
        probe(run, &partition, 0);
    }
    Ok(())
}

/// Starts an idempotent producer.
pub(super) fn attach(run: &Rc<Run>, partition: &Partition) {
    attach_from(run, partition, 0);
}

/// Starts an idempotent producer whose writer is above `writers`.
pub(super) fn attach_from(run: &Rc<Run>, partition: &Partition, writers: u32) {
    run.spawn(produce(producing(run, partition), partition.clone(), writers));
}

/// Writes each value, numbered from 0, as a batch of its own.
pub(super) async fn fill(run: &Rc<Run>, partition: &Partition, values: &[Value]) -> Checked {
    let mut actor = producing(run, partition);
    let producer = init(&mut actor).await;
    for window in values.chunks(5) {
        window.iter().for_each(|value| run.log(partition).send(*value));
        let batches: Vec<_> = window.iter().map(|value| vec![*value]).collect();
        deliver(&mut actor, producer, partition, &batches).await?;
    }
    Ok(())
}

fn producing(run: &Rc<Run>, partition: &Partition) -> Actor {
    Actor::new(run, "liveness/produce", format!("producer of {partition}"), [partition])
}

async fn init(actor: &mut Actor) -> Producer {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let granted = actor.client.retry(&Route::Any, &request).await;
    Producer { id: granted.producer_id.0, epoch: granted.producer_epoch, transactional: false }
}

async fn produce(mut actor: Actor, partition: Partition, writers: u32) -> Checked {
    let run = Rc::clone(&actor.run);
    let producer = init(&mut actor).await;
    let (writer, pause_ms_max) = (writers + run.unique_id(), run.draw(500..3000));
    let mut values = (0..).map(|number| Value { writer, number });
    while !run.is_healed() {
        let count = if run.chance(30) { run.draw(2..6) } else { 1 };
        let batches: Vec<Vec<_>> =
            (0..count).map(|_| values.by_ref().take(run.draw(1..4)).collect()).collect();
        batches.iter().flatten().for_each(|value| run.log(&partition).send(*value));
        deliver(&mut actor, producer, &partition, &batches).await?;
        run.pause(0..pause_ms_max).await;
    }
    Ok(())
}

/// Resends from the oldest unacknowledged batch until all are acknowledged.
async fn deliver(
    actor: &mut Actor,
    producer: Producer,
    partition: &Partition,
    mut batches: &[Vec<Value>],
) -> Checked {
    while !batches.is_empty() {
        let began = Instant::now();
        let request =
            |batch: &Vec<Value>| producer.request(partition, batch[0].number.cast_signed(), batch);
        let requests: Vec<_> = batches.iter().map(request).collect();
        let (responses, outcome) = actor.client.pipeline(&partition.leader(), &requests).await;
        for (batch, response) in batches.iter().zip(&responses) {
            for (value, offset) in batch.iter().zip(base_offset(response)..) {
                actor.run.log(partition).stored(offset, *value)?;
            }
            actor.completed(began);
        }
        batches = &batches[responses.len()..];
        ensure!(
            outcome != Err(Error::Broker(ResponseError::OutOfOrderSequenceNumber)),
            "safety/sequence",
            "record {} is out of sequence although all before it were acknowledged: {}",
            batches[0][0],
            actor.client.trail
        );
    }
    Ok(())
}

/// From `delay_ms` into the liveness phase, writes each record with a new client. A cached route could hide wrong metadata.
pub(super) fn probe(run: &Rc<Run>, partition: &Partition, delay_ms: u64) {
    let mut actor =
        Actor::new(run, "liveness/produce", format!("new producer of {partition}"), [partition]);
    let partition = partition.clone();
    run.spawn(async move {
        actor.run.core().await;
        sleep(Duration::from_millis(delay_ms)).await;
        while !actor.run.is_healed() {
            actor.restart_in_core().await;
            write_one(&mut actor, &partition).await?;
            actor.run.pause(1500..3000).await;
        }
        Ok(())
    });
}

/// Writes without idempotence until a record is acknowledged. Each attempt has a new record, so none may appear twice.
pub(super) async fn write_one(actor: &mut Actor, partition: &Partition) -> Checked {
    loop {
        let (began, value) = (Instant::now(), actor.run.single_record(partition));
        let request = Producer::NONE.request(partition, -1, &[value]);
        if let Ok(response) = actor.client.call(&partition.leader(), &request).await {
            actor.completed(began);
            return actor.run.log(partition).stored(base_offset(&response), value);
        }
    }
}

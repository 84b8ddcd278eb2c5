//! Consumers that stay attached to a partition, and the final audit of its whole log.
//!
//! A consumer leaves a broker only after an error, so one that gets empty fetches from a deposed leader makes no progress.

use std::rc::Rc;

use kafka_protocol::ResponseError;
use tokio::time::Instant;

use super::actor::Actor;
use super::produce;
use super::run::Run;
use crate::client::records::{Entry, Fetched, Isolation};
use crate::client::{Error, Partition};
use crate::oracle::{Checked, ensure};

struct Consumer {
    actor: Actor,
    partition: Partition,
    isolation: Isolation,
    position: i64,
}

/// Starts a consumer of a partition without transactions.
pub(super) fn attach(run: &Rc<Run>, partition: &Partition) {
    let isolation = if run.chance(50) { Isolation::Committed } else { Isolation::Uncommitted };
    attach_with(run, partition, isolation, &[]);
}

/// Starts a consumer that can reach the end only if the transaction coordinators on these partitions work.
pub(super) fn attach_with(
    run: &Rc<Run>,
    partition: &Partition,
    isolation: Isolation,
    coordinators: &[Partition],
) {
    let name = format!("consumer of {partition}");
    let actor = Actor::new(run, "liveness/consume", name, coordinators.iter().chain([partition]));
    let mut consumer = Consumer { actor, partition: partition.clone(), isolation, position: 0 };
    run.spawn(async move {
        while !consumer.actor.run.is_healed() {
            consumer.reach_end().await?;
        }
        Ok(())
    });
}

/// Appends a record and reads everything up to it. A lost tail gives it a used offset, and a hanging transaction hides it.
pub(super) async fn audit(run: &Rc<Run>, partition: Partition) -> Checked {
    let mut actor =
        Actor::new(run, "liveness/audit", format!("audit of {partition}"), [&partition]);
    produce::write_one(&mut actor, &partition).await?;
    Consumer { actor, partition, isolation: Isolation::Committed, position: 0 }.reach_end().await
}

impl Consumer {
    /// Reads everything that any client now knows to be committed, with at least one successful fetch.
    async fn reach_end(&mut self) -> Checked {
        let (began, end) = (Instant::now(), self.actor.run.log(&self.partition).end());
        loop {
            let (client, position, isolation) =
                (&mut self.actor.client, self.position, self.isolation);
            client.trail.state(format!("({isolation:?}) is at offset {position} of {end}"));
            let attempted = Instant::now();
            let fetched = client.fetch(&self.partition, position, isolation).await;
            ensure!(
                !matches!(fetched, Err(Error::Broker(ResponseError::OffsetOutOfRange))),
                "safety/lost",
                "a position that was reached by reading is out of range: {}",
                client.trail
            );
            let Ok(entries) = fetched else { continue };
            entries.iter().try_for_each(|fetched| self.receive(fetched))?;
            if self.position >= end {
                let is_current = self.position >= self.actor.run.log(&self.partition).end();
                self.actor.completed(if is_current { attempted } else { began });
                return Ok(());
            }
        }
    }

    fn receive(&mut self, &Fetched { offset, epoch, entry, aborted }: &Fetched) -> Checked {
        let (run, partition) = (&self.actor.run, &self.partition);
        run.log(partition).fetched(self.position, offset, entry)?;
        run.offsets.borrow_mut().fetched(partition, offset, epoch);
        self.position += 1;
        if let (Entry::Record(value), Isolation::Committed) = (entry, self.isolation) {
            let witness = format_args!("offset {offset} of {partition}");
            run.transactions.borrow_mut().ended(value.writer, !aborted, witness)?;
        }
        Ok(())
    }
}

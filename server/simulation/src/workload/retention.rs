//! A partition whose records expire by time or size while faults come and go. Its log start must pass the expired ones, and no others.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

use super::actor::Actor;
use super::run::Run;
use super::topics;
use crate::client::Partition;
use crate::client::records::{
    Bound, Entry, Isolation, LARGE_WRITERS, Producer, Value, base_offset,
};
use crate::context::Phase;
use crate::oracle::{Checked, ensure};

const RETENTION: Duration = Duration::from_secs(8);
const RETENTION_BYTES: usize = 200_000;
/// So many of the large records are less than [`RETENTION_BYTES`].
const RECORDS_KEPT: i64 = 6;

struct Expiring {
    actor: Actor,
    partition: Partition,
    is_by_size: bool,
    /// The acknowledged records, and when each was sent.
    records: BTreeMap<i64, (Value, Instant)>,
}

pub(super) async fn start(run: &Rc<Run>) {
    // A clock that is ahead expires records early, as in Kafka.
    let is_by_size = run.context.has_clock_jumps || run.chance(40);
    let configs = if is_by_size {
        vec![topics::config("retention.bytes", &RETENTION_BYTES.to_string())]
    } else {
        vec![topics::config("retention.ms", &RETENTION.as_millis().to_string())]
    };
    let topic = topics::placed(run, "expiring", 1).with_configs(configs);
    let partition = topics::create(run, topic).await.remove(0);
    let actor =
        Actor::new(run, "liveness/retention", format!("writer of {partition}"), [&partition]);
    run.spawn(Expiring { actor, partition, is_by_size, records: BTreeMap::new() }.run());
}

impl Expiring {
    async fn run(mut self) -> Checked {
        let run = Rc::clone(&self.actor.run);
        while run.phase() != Phase::Healed || self.records.is_empty() {
            self.write().await;
            self.log_start().await?;
            run.pause(200..1500).await;
        }
        let (first, _) = self.records.first_key_value().expect("records were written");
        let first = *first;
        loop {
            let start = self.log_start().await?;
            self.actor.client.trail.state(format!("has log start {start:?}"));
            if let Some(start) = start.filter(|start| *start > first)
                && self.matches_from(start).await?
            {
                return Ok(());
            }
            if self.is_by_size && start.is_some_and(|start| start <= first) {
                self.write().await;
            }
            run.pause(100..300).await;
        }
    }

    async fn write(&mut self) {
        let writer = LARGE_WRITERS + self.actor.run.unique_id();
        let value = Value { writer, number: u32::from(!self.is_by_size) };
        let (sent, request) =
            (Instant::now(), Producer::NONE.request(&self.partition, -1, &[value]));
        if let Ok(response) = self.actor.client.call(&self.partition.leader(), &request).await {
            self.records.insert(base_offset(&response), (value, sent));
            self.actor.completed(sent);
        }
    }

    async fn log_start(&mut self) -> Checked<Option<i64>> {
        let client = &mut self.actor.client;
        let Ok(start) = client.bound(&self.partition, Bound::Start).await else { return Ok(None) };
        let Some((offset, (_, sent))) = self.records.range(..start).next_back() else {
            return Ok(Some(start));
        };
        let has_expired = if self.is_by_size {
            // A deposed leader may report an older end.
            let end = client.bound(&self.partition, Bound::End).await;
            end.map_or(true, |end| end - start >= RECORDS_KEPT || end < self.known_end())
        } else {
            sent.elapsed() >= RETENTION
        };
        ensure!(
            has_expired,
            "safety/log-start",
            "{} starts at {start}, but offset {offset} has not expired",
            self.partition
        );
        Ok(Some(start))
    }

    fn known_end(&self) -> i64 {
        self.records.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    /// Reads the retained records. False if a fetch fails, as when the log start has moved on.
    async fn matches_from(&mut self, mut position: i64) -> Checked<bool> {
        while position < self.known_end() {
            let fetch = self.actor.client.fetch(&self.partition, position, Isolation::Uncommitted);
            let Ok(fetched) = fetch.await else { return Ok(false) };
            for found in fetched {
                let known = self.records.get(&position).map(|(value, _)| Entry::Record(*value));
                ensure!(
                    found.offset == position && known.is_none_or(|known| known == found.entry),
                    "safety/lost",
                    "{}: offset {position} is not {known:?}",
                    self.partition
                );
                position += 1;
            }
        }
        Ok(true)
    }
}

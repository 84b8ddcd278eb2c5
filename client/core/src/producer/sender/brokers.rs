//! The sender's connection to each broker: opens it, and abandons it when the broker is silent and has been replaced.
//!
//! Invariant: only an idempotent producer abandons a connection before the request timeout. Another would write duplicates if
//! the broker was only slow.

use std::sync::Arc;
use std::time::Instant;

use super::{Attempts, Event, Sender, sooner};
use crate::cluster::{BrokerId, Cluster, Dedicated, OVERDUE, PROBE_INTERVAL, REPLACED};
use crate::connection::Connection;
use crate::producer::Acks;
use crate::producer::queue::Queue;
use crate::{Error, Result, logging};

#[derive(Debug, Default)]
pub(super) struct Broker {
    pub(super) in_flight: usize,
    dedicated: Option<Dedicated>,
    connecting: Attempts,
    connecting_since: Option<Instant>,
    probing: Attempts,
}

impl Broker {
    /// Since when the sender has waited for it in vain.
    fn silent_since(&self) -> Option<Instant> {
        let dedicated = self.dedicated.as_ref().filter(|_| self.in_flight > 0);
        let responding = dedicated.and_then(|it| it.connection.silent_since());
        self.connecting_since.or(responding.map(tokio::time::Instant::into_std))
    }
}

/// Whether a queue has batches in flight to `broker`, or waiting for it.
fn waits_for(queue: &Queue, broker: BrokerId, cluster: &Cluster) -> bool {
    if queue.in_flight.is_empty() {
        queue.has_records() && cluster.leader(&queue.topic, queue.partition) == Some(broker)
    } else {
        queue.broker == Some(broker)
    }
}

impl Sender {
    /// The open connection to a broker. Otherwise it starts to open one.
    pub(super) fn connection(
        &mut self,
        id: BrokerId,
        now: Instant,
        wake: &mut Option<Instant>,
    ) -> Option<Arc<Connection>> {
        let broker = self.brokers.entry(id).or_default();
        broker.dedicated.take_if(|dedicated| !dedicated.is_usable());
        if broker.dedicated.is_none() && broker.connecting.start(now, wake) {
            broker.connecting_since = Some(now);
            let (cluster, notify) = (Arc::clone(&self.shared.cluster), self.notify.clone());
            tokio::spawn(async move {
                let result = cluster.dedicated(id).await;
                let _ = notify.send(Event::Connected { broker: id, result });
            });
        }
        broker.dedicated.as_ref().map(|dedicated| Arc::clone(&dedicated.connection))
    }

    pub(super) fn address(&self, broker: BrokerId) -> Option<&str> {
        Some(self.brokers.get(&broker)?.dedicated.as_ref()?.connection.address())
    }

    pub(super) fn connected(&mut self, id: BrokerId, result: Result<Dedicated>) {
        let cluster = Arc::clone(&self.shared.cluster);
        let is_led = |queue: &Queue| cluster.leader(&queue.topic, queue.partition) == Some(id);
        if let Err(error) = &result
            && !self.hold_up(error, is_led)
        {
            logging::warn!(broker = id.0, %error, "connection failed; retrying");
        }
        // With acks=0, a broker that is not the leader closes the connection instead of responding.
        if result.is_err() || self.shared.config.acks == Acks::None {
            let queues = self.shared.queues();
            let led = queues.all.iter().filter(|queue| is_led(queue));
            self.stale.extend(led.map(|queue| Arc::clone(&queue.topic)));
        }
        let broker = self.brokers.entry(id).or_default();
        broker.connecting.ended(result.is_ok(), &cluster);
        (broker.dedicated, broker.connecting_since) = (result.ok(), None);
    }

    /// Asks other brokers about the partitions of each broker that is overdue.
    pub(super) fn probe_silent(&mut self, now: Instant, wake: &mut Option<Instant>) {
        let cluster = &self.shared.cluster;
        for (&id, broker) in &mut self.brokers {
            let Some(since) = broker.silent_since() else { continue };
            if now < since + OVERDUE {
                sooner(wake, since + OVERDUE);
                continue;
            }
            if !broker.probing.start(now, wake) {
                continue;
            }
            broker.probing.not_before = Some(now + PROBE_INTERVAL);
            let address = match &broker.dedicated {
                Some(dedicated) => dedicated.connection.address().to_owned(),
                None => cluster.label(id),
            };
            let what = if broker.dedicated.is_some() { "Produce" } else { "a connection" };
            let overdue = Error::Timeout { about: None, what, after: now - since }.at(&address);
            let mut topics = Vec::new();
            for queue in self.shared.queues().all.iter_mut() {
                if waits_for(queue, id, cluster) {
                    queue.obstacle = Some(overdue.clone());
                    topics.push(Arc::clone(&queue.topic));
                }
            }
            topics.sort_unstable();
            topics.dedup();
            let (cluster, notify) = (Arc::clone(cluster), self.notify.clone());
            tokio::spawn(async move {
                cluster.probe_leaders(&address, &topics).await;
                let _ = notify.send(Event::Probed(id));
            });
        }
    }

    pub(super) fn probed(&mut self, id: BrokerId) {
        self.learn_changes();
        let broker = self.brokers.entry(id).or_default();
        broker.probing.running = false;
        let is_overdue = broker.silent_since().is_some_and(|since| since.elapsed() >= OVERDUE);
        let Some(Dedicated { connection, .. }) = &broker.dedicated else { return };
        let (cluster, from) = (&self.shared.cluster, (id, connection.address()));
        let is_stuck = |queue: &Queue| {
            queue.broker == Some(id)
                && !queue.in_flight.is_empty()
                && cluster.has_moved(&queue.topic, queue.partition, from)
        };
        if is_overdue
            && self.shared.config.idempotent
            && self.shared.queues().all.iter().any(is_stuck)
        {
            connection.abandon(REPLACED);
        }
    }
}

//! The one task that sends what the queues hold: finds leaders, connects, keeps requests in flight,
//! and files their responses.
//!
//! Invariant: a request is submitted inside [`Sender::drive`], so batches of a partition go out in order.
//! Everything that takes time runs in tasks of its own and comes back as an [`Event`].

mod brokers;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use kafka_protocol::messages::{InitProducerIdRequest, ProduceResponse};
use tokio::sync::mpsc;

use self::brokers::Broker;
use super::Shared;
use super::gate::{Addition, Session};
use super::outgoing::{Outcome, Report};
use super::queue::{BatchResponse, Due, Lease, Limits, Queue};
use super::request::{Load, Sent, failed, hints, is_too_large, read_response};
use crate::batch::{Identity, Sealed};
use crate::client::millis;
use crate::cluster::{BrokerId, Cluster, Dedicated, Hint, Scope};
use crate::deadline::after;
use crate::error::About;
use crate::metrics::{self, Count, Subject};
use crate::{Error, ErrorCode, Result, TopicPartition, logging};

/// Time that the network may add to what the broker is allowed for one Produce.
const GRACE: Duration = Duration::from_secs(5);

/// Brokers accept requests of this size, so the refusal of one is no reason to send smaller ones.
const SMALL_REQUEST_BYTES: usize = 512 << 10;

pub(super) struct Sender {
    shared: Arc<Shared>,
    events: mpsc::UnboundedReceiver<Event>,
    notify: mpsc::UnboundedSender<Event>,
    brokers: HashMap<BrokerId, Broker>,
    lease: Option<Lease>,
    /// Set if the producer is transactional; its identity then comes from the gate and not from `lease`.
    session: Option<Session>,
    generation: u64,
    identifying: Attempts,
    refreshing: Attempts,
    /// Topics of which something has changed, or has no leader yet.
    stale: BTreeSet<Arc<str>>,
    /// When all topics were last asked about.
    looked: Instant,
    turn: usize,
    /// As configured, or half of the smallest request that was too large.
    request_bytes_max: usize,
}

/// How something that may fail and is done one at a time stands.
#[derive(Debug, Default)]
struct Attempts {
    running: bool,
    failures: u32,
    not_before: Option<Instant>,
}

enum Event {
    /// A batch has been compressed; behind it is the memory in which its records lay.
    Sealed {
        index: usize,
        id: u64,
        result: Result<(Sealed, BytesMut)>,
    },
    Produced {
        broker: BrokerId,
        batches: Vec<Sent>,
        bytes: usize,
        result: Result<Option<ProduceResponse>>,
    },
    Connected {
        broker: BrokerId,
        result: Result<Dedicated>,
    },
    /// Other brokers have been asked about the partitions of this silent one.
    Probed(BrokerId),
    Identified(Result<Identity>),
    Added(Result<()>),
    Refreshed(Result<()>),
}

impl Attempts {
    /// Whether it may be started now; otherwise `wake` is set to when it may be.
    fn start(&mut self, now: Instant, wake: &mut Option<Instant>) -> bool {
        if self.running {
            return false;
        }
        if let Some(at) = self.not_before.filter(|at| *at > now) {
            sooner(wake, at);
            return false;
        }
        self.running = true;
        true
    }

    fn ended(&mut self, worked: bool, cluster: &Cluster) {
        self.running = false;
        self.failures = if worked { 0 } else { self.failures + 1 };
        let pause = || after(Instant::now(), cluster.config.backoff(self.failures));
        self.not_before = (!worked).then(pause);
    }
}

fn sooner(wake: &mut Option<Instant>, at: Instant) {
    *wake = Some(wake.map_or(at, |wake| wake.min(at)));
}

impl Sender {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        let (notify, events) = mpsc::unbounded_channel();
        let lease = Lease { identity: Identity::NONE, generation: u64::MAX };
        let session = shared.queues().gate.as_ref().map(|gate| gate.session.clone());
        Self {
            session,
            lease: (!shared.config.idempotent).then_some(lease),
            request_bytes_max: shared.config.request_bytes_max,
            shared,
            events,
            notify,
            brokers: HashMap::new(),
            generation: 0,
            identifying: Attempts::default(),
            refreshing: Attempts::default(),
            stale: BTreeSet::new(),
            looked: Instant::now(),
            turn: 0,
        }
    }

    /// Sends until the producer is closed and everything is completed.
    pub(super) async fn run(mut self) {
        loop {
            let wake = self.drive(Instant::now());
            if self.shared.queues().is_drained() {
                return;
            }
            let sleep = async {
                match wake {
                    Some(at) => tokio::time::sleep_until(at.into()).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                event = self.events.recv() => {
                    let Some(event) = event else { return };
                    self.handle(event);
                    while let Ok(event) = self.events.try_recv() {
                        self.handle(event);
                    }
                }
                () = self.shared.wake.notified() => {}
                () = sleep => {}
            }
        }
    }

    /// Sends what is due and can be sent. Returns when to come back if nothing happens before.
    fn drive(&mut self, now: Instant) -> Option<Instant> {
        let mut outcome = Outcome::default();
        let mut wake = self.expire(now, &mut outcome);
        loop {
            let (loads, more) = self.collect(now, &mut wake, &mut outcome);
            self.compress();
            let none = loads.is_empty();
            for (broker, load) in loads {
                self.send(broker, load);
            }
            if !more || none {
                break;
            }
        }
        self.drive_transaction(now, &mut wake, &mut outcome);
        self.probe_silent(now, &mut wake);
        self.refresh_stale(now, &mut wake);
        self.settle(&outcome);
        wake
    }

    /// Drops the batches of a failed transaction, and adds the partitions that a V1 transaction lacks.
    fn drive_transaction(&self, now: Instant, wake: &mut Option<Instant>, outcome: &mut Outcome) {
        let Some(session) = &self.session else { return };
        let mut queues = self.shared.queues();
        queues.discard(outcome);
        match queues.next_addition(now) {
            Addition::None => {}
            Addition::At(at) => sooner(wake, at),
            Addition::Now(identity, places) => {
                let (coordinator, notify) = (Arc::clone(&session.coordinator), self.notify.clone());
                tokio::spawn(async move {
                    let result = coordinator.add_partitions(identity, &places).await;
                    let _ = notify.send(Event::Added(result));
                });
            }
        }
    }

    /// Has closed batches compressed, each on a thread for such work, while others are sent.
    fn compress(&self) {
        for job in self.shared.queues().take_jobs() {
            let config = &self.shared.config;
            let (codec, level) = (config.compression, config.compression_level);
            let notify = self.notify.clone();
            tokio::task::spawn_blocking(move || {
                let span = logging::debug_span!("seal", ?codec, records = job.builder.count());
                let result = span.in_scope(|| job.builder.seal_and_free(codec, level));
                let _ = notify.send(Event::Sealed { index: job.index, id: job.id, result });
            });
        }
    }

    fn expire(&self, now: Instant, outcome: &mut Outcome) -> Option<Instant> {
        let backoff = |failures| self.shared.cluster.config.backoff(failures);
        let limits = self.limits(now, &backoff);
        self.shared.queues().expire(&limits, outcome)
    }

    fn limits<'a>(&self, now: Instant, backoff: &'a dyn Fn(u32) -> Duration) -> Limits<'a> {
        Limits { now, delivery_timeout: self.shared.config.delivery_timeout, backoff }
    }

    /// Takes at most one batch of each partition. True if a request became full, or a partition has another one for the next.
    fn collect(
        &mut self,
        now: Instant,
        wake: &mut Option<Instant>,
        outcome: &mut Outcome,
    ) -> (HashMap<BrokerId, Load>, bool) {
        let shared = Arc::clone(&self.shared);
        let mut queues = shared.queues();
        let count = queues.all.len();
        let mut loads: HashMap<BrokerId, Load> = HashMap::new();
        let mut more = false;
        self.turn = self.turn.wrapping_add(1);
        for step in 0..count {
            let index = (self.turn % count + step) % count;
            let (bytes, generation) = match queues.due(index, now) {
                Due::Never => continue,
                Due::At(at) => {
                    sooner(wake, at);
                    continue;
                }
                Due::Now { bytes, generation } => (bytes, generation),
            };
            let lease = match &mut queues.gate {
                Some(gate) => gate.admit(index),
                None => self.lease_from(generation, now, wake),
            };
            let Some(lease) = lease else { continue };
            let queue = &queues.all[index];
            let (topic, partition) = (Arc::clone(&queue.topic), queue.partition);
            let Some(broker) = shared.cluster.leader(&topic, partition) else {
                self.stale.insert(topic);
                continue;
            };
            let Some(load) = self.load_for(broker, &mut loads, now, wake) else { continue };
            let is_exclusive = queue.waiting().is_some_and(|batch| batch.needs_own_request);
            let fits = load.bytes + bytes <= self.request_bytes_max;
            if !load.batches.is_empty() && (is_exclusive || load.is_exclusive || !fits) {
                more = true;
                continue;
            }
            if let Some(taken) = queues.take(index, broker, lease, outcome) {
                load.add(topic, partition, index, taken);
                load.is_exclusive = is_exclusive;
                more |= queues.all[index].has_next();
            }
        }
        loads.retain(|_, load| !load.batches.is_empty());
        (loads, more)
    }

    /// The identity to send under, if there is one of at least `generation`.
    fn lease_from(
        &mut self,
        generation: u64,
        now: Instant,
        wake: &mut Option<Instant>,
    ) -> Option<Lease> {
        if let Some(lease) = self.lease.filter(|lease| lease.generation >= generation) {
            return Some(lease);
        }
        // Unlike a new id, a higher epoch fences the batches that were given up and are still in the network (KIP-360).
        if let Some(old) = self.lease.filter(|old| old.identity.epoch < i16::MAX - 1) {
            self.generation += 1;
            let identity = Identity { epoch: old.identity.epoch + 1, ..old.identity };
            return Some(*self.lease.insert(Lease { identity, generation: self.generation }));
        }
        if self.identifying.start(now, wake) {
            let (cluster, notify) = (Arc::clone(&self.shared.cluster), self.notify.clone());
            tokio::spawn(async move {
                let _ = notify.send(Event::Identified(identify(&cluster).await));
            });
        }
        None
    }

    /// The request being filled for a broker, if it is connected and may be sent another one.
    fn load_for<'a>(
        &mut self,
        id: BrokerId,
        loads: &'a mut HashMap<BrokerId, Load>,
        now: Instant,
        wake: &mut Option<Instant>,
    ) -> Option<&'a mut Load> {
        let broker = self.brokers.entry(id).or_default();
        if broker.in_flight >= self.shared.config.in_flight_max {
            return None;
        }
        if let std::collections::hash_map::Entry::Vacant(vacant) = loads.entry(id) {
            let connection = self.connection(id, now, wake)?;
            // Batches that wait here can grow, and are not in doubt if they expire.
            if let Some(until) = connection.throttled_until() {
                sooner(wake, until.into_std());
                return None;
            }
            vacant.insert(Load::new(connection));
        }
        loads.get_mut(&id)
    }

    fn send(&mut self, broker: BrokerId, load: Load) {
        let timeout_ms = millis(self.shared.cluster.config.request_timeout);
        let bytes = load.bytes;
        let (pending, batches) =
            load.submit(self.shared.config.acks, timeout_ms, GRACE, self.session.as_ref());
        self.brokers.entry(broker).or_default().in_flight += 1;
        let notify = self.notify.clone();
        tokio::spawn(async move {
            let result = match pending {
                Ok(end) => end.come().await,
                Err(error) => Err(error),
            };
            let _ = notify.send(Event::Produced { broker, batches, bytes, result });
        });
    }

    fn refresh_stale(&mut self, now: Instant, wake: &mut Option<Instant>) {
        let aged = self.aged(now, wake);
        if (self.stale.is_empty() && aged.is_empty()) || !self.refreshing.start(now, wake) {
            return;
        }
        if !aged.is_empty() {
            self.looked = now;
        }
        let stale = std::mem::take(&mut self.stale);
        let (cluster, notify) = (Arc::clone(&self.shared.cluster), self.notify.clone());
        tokio::spawn(async move {
            let mut result = Ok(());
            for topic in aged.iter().filter(|topic| !stale.contains(*topic)) {
                // Nothing is to be written to it now, so one that was deleted does not come back.
                match cluster.refresh(Scope::Existing(topic)).await {
                    Err(Error::UnknownTopic { .. }) => {}
                    done => result = done.and(result),
                }
            }
            for topic in stale {
                result = cluster.refresh(Scope::OrCreate(&topic)).await.and(result);
            }
            let _ = notify.send(Event::Refreshed(result));
        });
    }

    /// All topics, if it is time to look whether they have got more partitions.
    fn aged(&self, now: Instant, wake: &mut Option<Instant>) -> Vec<Arc<str>> {
        let config = &self.shared.cluster.config;
        let age_max = config.metadata_age_max.max(config.backoff_min);
        if now.duration_since(self.looked) >= age_max {
            return self.shared.queues().topics();
        }
        sooner(wake, after(self.looked, age_max));
        Vec::new()
    }

    fn handle(&mut self, event: Event) {
        let cluster = Arc::clone(&self.shared.cluster);
        match event {
            Event::Connected { broker, result } => self.connected(broker, result),
            Event::Probed(broker) => self.probed(broker),
            Event::Identified(result) => {
                let lacks_id = |queue: &Queue| {
                    self.lease.is_none_or(|lease| lease.generation < queue.generation())
                };
                if let Err(error) = &result
                    && !self.hold_up(error, lacks_id)
                {
                    logging::warn!(%error, "cannot obtain a producer id; retrying");
                }
                self.identifying.ended(result.is_ok(), &cluster);
                if let Ok(identity) = result {
                    self.generation += 1;
                    self.lease = Some(Lease { identity, generation: self.generation });
                }
            }
            Event::Added(result) => {
                if let Some(gate) = &mut self.shared.queues().gate {
                    gate.added(result, Instant::now());
                }
                self.shared.settled.notify_waiters();
            }
            Event::Refreshed(result) => {
                // An election takes a while, in which brokers need not be asked over and over.
                let worked = !self.lacks_leaders(result.as_ref().err()) && result.is_ok();
                self.refreshing.ended(worked, &cluster);
                self.learn_changes();
            }
            Event::Sealed { index, id, result } => {
                let mut outcome = Outcome::default();
                self.shared.queues().sealed(index, id, result, &mut outcome);
                self.settle(&outcome);
            }
            Event::Produced { broker, batches, bytes, result } => {
                let broker_state = self.brokers.entry(broker).or_default();
                broker_state.in_flight = broker_state.in_flight.saturating_sub(1);
                self.produced(broker, &batches, bytes, result);
            }
        }
    }

    /// Notes `error` as the reason why queues cannot send. A security failure, which retries do not resolve, fails their
    /// records instead; then it returns true.
    fn hold_up(&self, error: &Error, is_blocked: impl Fn(&Queue) -> bool) -> bool {
        if error.security_failure().is_none() {
            let mut queues = self.shared.queues();
            let blocked = queues.all.iter_mut().filter(|it| it.has_records() && is_blocked(it));
            blocked.for_each(|queue| queue.obstacle = Some(error.clone()));
            return false;
        }
        let (mut queues, mut outcome) = (self.shared.queues(), Outcome::default());
        for index in 0..queues.all.len() {
            let queue = &mut queues.all[index];
            if queue.in_flight.is_empty() && is_blocked(queue) {
                queue.deny(error, Instant::now(), &mut outcome);
                queues.finish(index, &mut outcome);
            }
        }
        drop(queues);
        self.settle(&outcome);
        true
    }

    /// Whether records wait for a partition that has no leader. Their queues note that, or why the refresh has failed.
    /// Those for a denied topic fail, and those for a partition that a recreated topic lacks.
    fn lacks_leaders(&self, failure: Option<&Error>) -> bool {
        let (cluster, mut lacks) = (&self.shared.cluster, false);
        let (mut queues, mut outcome) = (self.shared.queues(), Outcome::default());
        for index in 0..queues.all.len() {
            let queue = &mut queues.all[index];
            let (topic, partition) = (&*queue.topic, queue.partition);
            if !queue.has_records() || cluster.leader(topic, partition).is_some() {
                continue;
            }
            let count = cluster.cached(topic).map(|known| known.partitions.len());
            let is_gone = |count: &usize| usize::try_from(partition).is_ok_and(|at| at >= *count);
            let gone = count.filter(is_gone).map(|count| Error::UnknownPartition {
                topic: topic.to_owned(),
                partition,
                count,
            });
            let cause = failure.filter(|error| error.topic().is_none_or(|it| it == topic));
            let denial = || cause.filter(|error| error.security_failure().is_some()).cloned();
            if let Some(error) = gone.or_else(denial).filter(|_| queue.in_flight.is_empty()) {
                queue.deny(&error, Instant::now(), &mut outcome);
                queues.finish(index, &mut outcome);
                continue;
            }
            let about = About::of("produce to", topic, Some(partition));
            let no_leader = || Error::refused(about, ErrorCode::LeaderNotAvailable);
            queue.obstacle = Some(cause.cloned().unwrap_or_else(no_leader));
            lacks = true;
        }
        drop(queues);
        self.settle(&outcome);
        lacks
    }

    /// Topics may have got more partitions, and partitions may have got or lost their leader.
    fn learn_changes(&self) {
        let mut queues = self.shared.queues();
        for topic in queues.topics() {
            if let Some(known) = self.shared.cluster.cached(&topic) {
                queues.learn(&known);
            }
        }
    }

    /// Files the response to one request.
    fn produced(
        &mut self,
        broker: BrokerId,
        batches: &[Sent],
        bytes: usize,
        result: Result<Option<ProduceResponse>>,
    ) {
        if let Err(error) = &result {
            logging::warn!(%error, batches = batches.len(), "produce request failed");
        }
        let is_refused_whole = matches!(&result, Ok(Some(response)) if is_too_large(response));
        if is_refused_whole && bytes > SMALL_REQUEST_BYTES {
            self.request_bytes_max = self.request_bytes_max.min(bytes / 2);
        }
        let redirected = match &result {
            Ok(Some(response)) => self.follow_hints(broker, response),
            _ => BTreeSet::new(),
        };
        let shared = Arc::clone(&self.shared);
        let mut queues = shared.queues();
        let mut outcome = Outcome::default();
        for (index, id) in batches {
            let Some(queue) = queues.all.get(*index) else { continue };
            let topic = Arc::clone(&queue.topic);
            let is_redirected = !redirected.is_empty()
                && redirected.contains(&TopicPartition::new(Arc::clone(&topic), queue.partition));
            let backoff = |failures| match is_redirected {
                true => Duration::ZERO,
                false => shared.cluster.config.backoff(failures),
            };
            let mut batch_response = match &result {
                Ok(Some(response)) => match read_response(response, &topic, queue.partition) {
                    BatchResponse::TooLarge(error) if is_refused_whole => {
                        BatchResponse::RequestTooLarge(error)
                    }
                    batch_response => batch_response,
                },
                Ok(None) => BatchResponse::Acknowledged(None),
                Err(error) => failed(error.clone(), &topic, queue.partition),
            };
            if !matches!(batch_response, BatchResponse::Acknowledged(_)) {
                self.stale.insert(topic);
                if let Some(address) = self.address(broker) {
                    batch_response = batch_response.at(address);
                }
            }
            let limits = self.limits(Instant::now(), &backoff);
            queues.file_response(*index, *id, batch_response, &limits, &mut outcome);
        }
        drop(queues);
        self.settle(&outcome);
    }

    /// Caches the leaders that a response names (KIP-951). Returns the partitions that have left `broker` for such a leader,
    /// which are retried without a backoff. That cannot loop, because a hint counts only if its epoch is the newest.
    fn follow_hints(
        &self,
        broker: BrokerId,
        response: &ProduceResponse,
    ) -> BTreeSet<TopicPartition> {
        let (cluster, hints) = (&self.shared.cluster, hints(response));
        let endpoints = response.node_endpoints.iter();
        cluster.follow_hints(&hints, endpoints.map(|it| (it.node_id.0, &*it.host, it.port)));
        let has_moved = |Hint { place, leader, .. }: &Hint| {
            *leader != broker && cluster.leader(&place.topic, place.partition) == Some(*leader)
        };
        hints.into_iter().filter(has_moved).map(|hint| hint.place).collect()
    }

    /// Counts what has ended and gives its bytes back.
    fn settle(&self, outcome: &Outcome) {
        if outcome.reports.is_empty() && outcome.released == 0 {
            return;
        }
        let metrics = &self.shared.cluster.config.metrics;
        for Report { topic, stats, took, .. } in &outcome.reports {
            let topic = Subject::Topic(topic);
            metrics.add(topic, Count::RecordsProduced, stats.records);
            metrics.add(topic, Count::BatchesProduced, stats.batches);
            metrics.add(topic, Count::BytesProduced, stats.bytes);
            metrics.add(topic, Count::ProduceRetries, stats.retries);
            metrics.add(topic, Count::RecordsGivenUp, stats.failed);
            took.iter().for_each(|took| metrics.observe(topic, metrics::Event::Delivered(*took)));
        }
        // A transaction reports its failures in the commit, and drops its records on purpose in an abort.
        if let Some(error) = outcome.reports.iter().find_map(|report| report.error.as_ref())
            && self.session.is_none()
        {
            let records: u64 = outcome.reports.iter().map(|report| report.stats.failed).sum();
            logging::warn!(records, %error, "records were not delivered");
        }
        self.shared.budget.add_permits(outcome.released);
        self.shared.settled.notify_waiters();
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.shared.budget.close();
        let mut queues = self.shared.queues();
        let lost = queues.incomplete();
        if lost > 0 {
            logging::error!(records = lost, "the runtime shut down with unacknowledged records");
        }
        queues.close();
        drop(queues);
        self.shared.settled.notify_waiters();
    }
}

async fn identify(cluster: &Cluster) -> Result<Identity> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(i32::MAX)
        .with_producer_id((-1).into())
        .with_producer_epoch(-1);
    let request = &request;
    let response = cluster.ask_any(|any| Box::pin(async move { any.call(request).await })).await?;
    Error::check(response.error_code, None, || "init producer id")?;
    Ok(Identity { producer_id: response.producer_id.0, epoch: response.producer_epoch })
}

#[cfg(test)]
mod tests;

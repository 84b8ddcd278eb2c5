//! The queues of all partitions: which one a record goes to, and what is due to be sent.
//!
//! Not here: the way of a batch through its partition's queue (`queue.rs`).

use std::collections::{BTreeSet, HashMap};
use std::mem::take;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;

use super::ProducerConfig;
use super::delivery::Promise;
use super::gate::Gate;
use super::outgoing::{Batch, Outcome, Report, Taken};
use super::queue::{BatchResponse, Due, Lease, Limits, Queue};
use crate::batch::{Builder, Sealed, encoded_bytes_max};
use crate::cluster::{BrokerId, Topic};
use crate::config::random;
use crate::deadline::after;
use crate::record::now_ms;
use crate::{Compression, Error, Partitioner, Record, Result, Stats};

/// Memory for a topic's first batch.
const FIRST_BYTES: usize = 4096;

/// The least memory that is kept when its batch is done, and for how many batches.
const SPARE_BYTES_MIN: usize = 64 << 10;
const SPARE_MAX: usize = 16;

/// The queues of all partitions.
#[derive(Debug)]
pub(super) struct Queues {
    config: ProducerConfig,
    partitioner: Partitioner,
    pub(super) stats: Stats,
    /// Why a record last failed.
    pub(super) last_error: Option<Error>,
    /// Once it is closed: since when no record was acknowledged, and how long that may last.
    patience: Option<(Instant, Duration)>,
    pub(super) all: Vec<Queue>,
    /// The current transaction, if the producer is transactional.
    pub(super) gate: Option<Gate>,
    topics: HashMap<Arc<str>, TopicQueues>,
    next_id: u64,
    outstanding: BTreeSet<u64>,
    flush_before: u64,
    /// Batches that are closed and have yet to be compressed.
    to_seal: Vec<Job>,
    /// Memory of batches that are done, as long as others are under way.
    spare: Vec<BytesMut>,
    closing: bool,
    closed: bool,
}

/// A batch to be compressed where nobody waits for it.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) index: usize,
    pub(super) id: u64,
    pub(super) builder: Builder,
}

#[derive(Debug, Default)]
struct TopicQueues {
    /// Index into `all`, by partition.
    index: Vec<usize>,
    /// Which partitions had a leader when last heard of; there are as many as that.
    led: Vec<bool>,
    /// The size of the batch closed last, which is how large the next one may become.
    bytes: usize,
    /// Where records without a key go until a batch is closed.
    sticky: usize,
}

impl TopicQueues {
    /// Has records without a key go on in the next partition that has a leader: those of one without would only take space.
    /// While none has one, they stay with a batch that is open.
    fn move_on(&mut self, is_open: bool) {
        let count = self.led.len();
        let is_led = |at: &usize| self.led.get(*at).is_some_and(|led| *led);
        if is_open && is_led(&self.sticky) {
            return;
        }
        let next = (1..=count).map(|step| (self.sticky + step) % count).find(is_led);
        self.sticky = match next {
            Some(next) => next,
            None if is_open => self.sticky,
            None => (self.sticky + 1) % count,
        };
    }
}

impl Queues {
    pub(super) fn new(config: ProducerConfig) -> Self {
        Self {
            partitioner: config.partitioner.unwrap_or(Partitioner::Murmur2),
            config,
            stats: Stats::default(),
            last_error: None,
            patience: None,
            all: Vec::new(),
            gate: None,
            topics: HashMap::new(),
            next_id: 0,
            outstanding: BTreeSet::new(),
            flush_before: 0,
            to_seal: Vec::new(),
            spare: Vec::new(),
            closing: false,
            closed: false,
        }
    }

    /// How many partitions a topic had when last heard of; 0 if it is unknown.
    pub(super) fn partitions(&self, topic: &str) -> usize {
        self.topics.get(topic).map_or(0, |queues| queues.led.len())
    }

    /// Makes queues for all partitions of a topic, and notes which have a leader. Queues are never taken away: a topic that is made again
    /// with fewer partitions may have records in them.
    pub(super) fn learn(&mut self, topic: &Topic) {
        let name: Arc<str> = Arc::from(topic.name.as_str());
        let queues = self.topics.entry(Arc::clone(&name)).or_default();
        queues.led = topic.partitions.iter().map(|partition| partition.leader.is_some()).collect();
        if queues.index.is_empty() || queues.sticky >= queues.led.len() {
            // Short-lived producers would otherwise all write to the same partition.
            queues.sticky = (random() as usize).checked_rem(queues.led.len()).unwrap_or(0);
        }
        while queues.index.len() < topic.partitions.len() {
            let partition = i32::try_from(queues.index.len()).expect("partition counts are i32");
            queues.index.push(self.all.len());
            self.all.push(Queue::new(Arc::clone(&name), partition));
        }
    }

    /// Appends records, which share what is reserved; `take` is handed the completion and the place of each. Tells whether the
    /// sender should be woken.
    pub(super) fn push(
        &mut self,
        topic: &str,
        partition: Option<i32>,
        records: &[Record],
        mut reserved: usize,
        mut take: impl FnMut(&Promise, i32),
    ) -> Result<bool> {
        if self.closing || self.closed {
            return Err(Error::Closed);
        }
        let now_ms = now_ms();
        let mut wake = false;
        // Where the record before went, if the next one is to follow it.
        let mut same = None;
        for record in records {
            // librdkafka's default partitioner spreads empty keys like missing ones.
            let is_hashed = |key: &&[u8]| !key.is_empty() || self.partitioner != Partitioner::Crc32;
            let key = record.key.as_deref().filter(|key| partition.is_none() && is_hashed(key));
            let bytes_max = encoded_bytes_max(record);
            let mut index = match same.filter(|_| key.is_none()) {
                Some(index) => index,
                None => self.pick(topic, partition, key)?,
            };
            let free_bytes = self.batch_bytes_max(index).saturating_sub(bytes_max);
            if self.all[index].open.as_ref().is_some_and(|open| open.bytes() > free_bytes) {
                self.seal(index);
                index = self.pick(topic, partition, key)?;
                wake = true;
            }
            if self.all[index].open.is_none() {
                self.open(topic, index);
                wake = true;
            }
            let open = self.all[index].open.as_mut().expect("made above");
            let share = bytes_max.min(reserved);
            reserved -= share;
            let (promise, place) = open.push(record, share, now_ms);
            take(promise, place);
            same = key.is_none().then_some(index);
        }
        Ok(wake)
    }

    /// The size at which batches of the queue at `index` are closed.
    fn batch_bytes_max(&self, index: usize) -> usize {
        self.config.batch_bytes_max.min(self.all[index].bytes_max)
    }

    /// Begins a batch in the queue at `index`.
    fn open(&mut self, topic: &str, index: usize) {
        self.outstanding.insert(self.next_id);
        let bytes = self.topics.get(topic).map_or(0, |queues| queues.bytes).max(FIRST_BYTES);
        let free = if bytes >= SPARE_BYTES_MIN { self.spare.pop() } else { None };
        let memory = free.unwrap_or_else(|| BytesMut::with_capacity(bytes));
        self.all[index].open = Some(Batch::new(self.next_id, memory));
        self.next_id += 1;
    }

    /// Keeps the memory of a large batch for a later one: new pages cost as much as to copy records into them.
    fn keep(&mut self, mut memory: BytesMut) {
        if memory.capacity() >= SPARE_BYTES_MIN && self.spare.len() < SPARE_MAX {
            memory.clear();
            self.spare.push(memory);
        }
    }

    /// Closes the open batch of the queue at `index`. One to be compressed cannot be sent before it is.
    fn seal(&mut self, index: usize) {
        let queue = &mut self.all[index];
        let Some(open) = &mut queue.open else { return };
        if let Some(queues) = self.topics.get_mut(&queue.topic) {
            queues.bytes = open.bytes();
        }
        if self.config.compression != Compression::None {
            let id = open.id;
            let builder = open.begin_sealing();
            self.to_seal.extend(builder.map(|builder| Job { index, id, builder }));
        }
        queue.seal();
    }

    /// What is to be compressed now.
    pub(super) fn take_jobs(&mut self) -> Vec<Job> {
        std::mem::take(&mut self.to_seal)
    }

    /// Takes what has been compressed.
    pub(super) fn sealed(
        &mut self,
        index: usize,
        id: u64,
        result: Result<(Sealed, BytesMut)>,
        outcome: &mut Outcome,
    ) {
        let result = result.map(|(sealed, memory)| {
            self.keep(memory);
            sealed
        });
        let Some(queue) = self.all.get_mut(index) else { return };
        queue.sealed(id, result, outcome);
        self.finish(index, outcome);
    }

    fn pick(&mut self, topic: &str, partition: Option<i32>, key: Option<&[u8]>) -> Result<usize> {
        let unknown = || Error::UnknownTopic { topic: topic.to_owned() };
        let queues = self.topics.get_mut(topic).ok_or_else(unknown)?;
        let count = queues.led.len();
        let position = match (partition, key) {
            (Some(partition), _) => usize::try_from(partition).unwrap_or(usize::MAX),
            (None, Some(key)) => {
                let count = u32::try_from(count).expect("partition counts are i32");
                usize::try_from(self.partitioner.partition(key, count)).expect("it is positive")
            }
            (None, None) => {
                let current = queues.index.get(queues.sticky).ok_or_else(unknown)?;
                let is_open = self.all[*current].open.is_some();
                queues.move_on(is_open);
                queues.sticky
            }
        };
        let index = queues.index.get(position).filter(|_| position < count);
        index.copied().ok_or_else(|| Error::UnknownPartition {
            topic: topic.to_owned(),
            partition: partition.unwrap_or_default(),
            count,
        })
    }

    /// The names of all topics that have queues.
    pub(super) fn topics(&self) -> Vec<Arc<str>> {
        self.topics.keys().cloned().collect()
    }

    /// Asks for everything taken so far to be sent at once; [`Queues::settled`] tells when it is.
    pub(super) fn flush(&mut self) -> u64 {
        self.flush_before = self.next_id;
        self.next_id
    }

    /// Whether every batch older than `target` has been completed, and so has AddPartitionsToTxn.
    pub(super) fn settled(&self, target: u64) -> bool {
        let is_completed = self.outstanding.first().is_none_or(|oldest| *oldest >= target);
        self.closed || (is_completed && !self.gate.as_ref().is_some_and(Gate::is_adding))
    }

    /// Takes no more records, and sends those that are here at once. Returns as [`Queues::flush`].
    pub(super) fn begin_closing(&mut self) -> u64 {
        self.closing = true;
        self.flush()
    }

    /// The same, and all records fail once none has been acknowledged for `timeout`.
    pub(super) fn close_within(&mut self, timeout: Duration) -> u64 {
        self.patience.get_or_insert((Instant::now(), timeout));
        self.begin_closing()
    }

    /// Whether no more records are taken and none is left.
    pub(super) fn is_drained(&self) -> bool {
        self.closing && self.outstanding.is_empty()
    }

    /// How many records have not been completed.
    pub(super) fn incomplete(&self) -> usize {
        let batches = |queue: &Queue| {
            let sent = queue.in_flight.iter().chain(&queue.failed);
            let all = sent.chain(&queue.ready).chain(&queue.open);
            all.filter(|batch| !batch.is_abandoned).map(Batch::records).sum::<usize>()
        };
        self.all.iter().map(batches).sum()
    }

    /// Drops everything; whoever waits is told that the producer is closed.
    pub(super) fn close(&mut self) {
        self.closed = true;
        let lost = self.incomplete() as u64;
        if lost > 0 {
            (self.stats.failed, self.last_error) = (self.stats.failed + lost, Some(Error::Closed));
        }
        if let Some(gate) = &mut self.gate {
            gate.fail(Error::Closed);
        }
        self.all.clear();
        self.topics.clear();
        self.outstanding.clear();
        self.to_seal.clear();
        self.spare.clear();
    }

    /// When the queue at `index` has something to send.
    pub(super) fn due(&mut self, index: usize, now: Instant) -> Due {
        let due = self.due_now(index, now);
        let is_open = self.all[index].open.is_some() && self.all[index].ready.is_empty();
        if is_open && self.config.compression != Compression::None {
            // A batch is compressed also while the partition waits for responses.
            let open = self.all[index].open.as_ref();
            if open.is_some_and(|open| self.is_ripe(index, open, now)) {
                self.seal(index);
                return Due::Never;
            }
        }
        due
    }

    /// Whether an open batch is not to wait for more records.
    fn is_ripe(&self, index: usize, open: &Batch, now: Instant) -> bool {
        after(open.created, self.config.linger) <= now
            || open.id < self.flush_before
            || open.bytes() >= self.batch_bytes_max(index)
    }

    fn due_now(&self, index: usize, now: Instant) -> Due {
        let queue = &self.all[index];
        if queue.is_blocked() {
            return Due::Never;
        }
        if let Some(at) = queue.retry_at.filter(|at| *at > now) {
            return Due::At(at);
        }
        if let Some(batch) = queue.waiting() {
            if batch.is_sealing() {
                return Due::Never;
            }
            return Due::Now { bytes: batch.bytes(), generation: queue.generation() };
        }
        let Some(open) = &queue.open else { return Due::Never };
        if !self.is_ripe(index, open, now) {
            return Due::At(after(open.created, self.config.linger));
        }
        Due::Now { bytes: open.bytes(), generation: queue.generation() }
    }

    /// Takes the next batch of the queue at `index`, which is due, to be sent to `broker`.
    pub(super) fn take(
        &mut self,
        index: usize,
        broker: BrokerId,
        lease: Lease,
        outcome: &mut Outcome,
    ) -> Option<Taken> {
        let queue = &mut self.all[index];
        if !queue.in_flight.is_empty() && queue.broker != Some(broker) {
            return None;
        }
        queue.settle();
        if !queue.adopt(lease) {
            return None;
        }
        if queue.ready.is_empty() {
            self.seal(index);
        }
        let queue = &mut self.all[index];
        if queue.ready.front().is_none_or(Batch::is_sealing) {
            return None;
        }
        queue.broker = Some(broker);
        let taken = queue.take(&self.config, outcome);
        outcome.retries += usize::from(taken.as_ref().is_some_and(|taken| taken.repeated));
        self.finish(index, outcome);
        taken
    }

    /// Files the response to a batch of the queue at `index`.
    pub(super) fn file_response(
        &mut self,
        index: usize,
        id: u64,
        response: BatchResponse,
        limits: &Limits,
        outcome: &mut Outcome,
    ) {
        let Some(queue) = self.all.get_mut(index) else { return };
        let Some(position) = queue.in_flight.iter().position(|batch| batch.id == id) else {
            return;
        };
        let batch = queue.in_flight.remove(position);
        let response = match response {
            // A transaction cannot continue under a new identity.
            BatchResponse::OutOfOrder(error)
                if self.gate.is_some() && !queue.misses_one_before(&batch) =>
            {
                BatchResponse::Refused(error)
            }
            response => response,
        };
        queue.file(batch, response, limits, outcome);
        self.finish(index, outcome);
    }

    /// Gives up what has waited too long. Returns when to look again.
    pub(super) fn expire(&mut self, limits: &Limits, outcome: &mut Outcome) -> Option<Instant> {
        let (mut limits, mut next) = (Limits { ..*limits }, None::<Instant>);
        match self.patience {
            // Every batch is older than the call of `close`, so all of them are late.
            Some((since, timeout)) if limits.now >= after(since, timeout) => {
                limits.delivery_timeout = limits.delivery_timeout.min(timeout);
            }
            Some((since, timeout)) => next = Some(after(since, timeout)),
            None => {}
        }
        for index in 0..self.all.len() {
            let queue = &mut self.all[index];
            queue.expire(&limits, outcome);
            let in_flight = queue.in_flight.iter().filter(|batch| !batch.is_abandoned);
            let waiting = in_flight.chain(&queue.failed).chain(&queue.ready).chain(&queue.open);
            let at = waiting.map(|batch| after(batch.created, self.config.delivery_timeout)).min();
            next = [next, at].into_iter().flatten().min();
            self.finish(index, outcome);
        }
        next
    }

    /// Ends what the queue at `index` has given up because of a gap, and removes the ended from the
    /// outstanding ones.
    pub(super) fn finish(&mut self, index: usize, outcome: &mut Outcome) {
        let queue = &mut self.all[index];
        if queue.in_flight.is_empty() {
            queue.close_gap(self.config.delivery_timeout, outcome);
        }
        for id in queue.ended.drain(..) {
            self.outstanding.remove(&id);
        }
        self.account(index, outcome);
        for memory in outcome.memory.drain(..) {
            self.keep(memory);
        }
        if self.outstanding.is_empty() {
            self.spare.clear();
        }
    }

    /// Counts what has ended in the queue at `index`, under the lock in which a flush sees that it has.
    fn account(&mut self, index: usize, outcome: &mut Outcome) {
        let count = |field: &mut usize| take(field) as u64;
        let stats = Stats {
            records: count(&mut outcome.delivered),
            batches: count(&mut outcome.batches),
            bytes: count(&mut outcome.bytes),
            retries: count(&mut outcome.retries),
            failed: count(&mut outcome.failed),
        };
        let error = outcome.error.take();
        if let Some(error) = &error {
            self.last_error = Some(error.clone());
            self.gate.iter_mut().for_each(|gate| gate.fail(error.clone()));
        }
        if stats == Stats::default() {
            return;
        }
        if let Some((since, _)) = self.patience.as_mut().filter(|_| stats.records > 0) {
            *since = Instant::now();
        }
        self.stats.add(stats);
        let (topic, took) = (Arc::clone(&self.all[index].topic), take(&mut outcome.took));
        outcome.reports.push(Report { topic, stats, took, error });
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{Lease, Limits, Outcome, Queues};
    use crate::batch::Identity;
    use crate::cluster::{BrokerId, Topic};
    use crate::producer::ProducerConfig;
    use crate::{Error, Record};

    /// Where each of `count` records without a key goes, of which each fills a batch.
    fn places(queues: &mut Queues, count: usize) -> Vec<i32> {
        let one = || {
            let record = [Record::new(None::<&str>, "value")];
            queues.push("t", None, &record, 100, |_, _| {})?;
            let at = queues.all.iter().position(|queue| queue.open.is_some()).unwrap();
            queues.seal(at);
            Ok::<_, Error>(queues.all[at].partition)
        };
        std::iter::repeat_with(one).take(count).collect::<Result<_, _>>().unwrap()
    }

    #[test]
    fn records_without_a_key_go_round_the_partitions_that_have_a_leader() {
        let mut queues = Queues::new(ProducerConfig::default());
        let some = Some(BrokerId(1));
        queues.learn(&Topic::of("t", &[some, None, some, None]));
        queues.topics.get_mut("t").unwrap().sticky = 0;
        assert_eq!(places(&mut queues, 4), [2, 0, 2, 0]);
        queues.learn(&Topic::of("t", &[None; 4]));
        assert_eq!(places(&mut queues, 4), [1, 2, 3, 0], "all have to wait");
    }

    #[test]
    fn new_producers_start_on_different_partitions() {
        let first = |_| {
            let mut queues = Queues::new(ProducerConfig::default());
            queues.learn(&Topic::of("t", &[Some(BrokerId(1)); 4]));
            places(&mut queues, 1)[0]
        };
        assert_eq!((0..200).map(first).collect::<std::collections::BTreeSet<_>>().len(), 4);
    }

    #[test]
    fn a_batch_in_flight_is_looked_at_again_at_its_deadline_and_then_no_more() {
        let mut queues = Queues::new(ProducerConfig::default());
        queues.learn(&Topic::of("t", &[Some(BrokerId(1))]));
        places(&mut queues, 1);
        let (lease, mut outcome) =
            (Lease { identity: Identity::NONE, generation: 1 }, Outcome::default());
        queues.take(0, BrokerId(1), lease, &mut outcome).unwrap();
        let timeout = queues.config.delivery_timeout;
        let mut expire = |now| {
            let limits = Limits { now, delivery_timeout: timeout, backoff: &|_| Duration::ZERO };
            let next = queues.expire(&limits, &mut outcome);
            (next, queues.settled(1), queues.incomplete())
        };
        let (next, is_settled, incomplete) = expire(Instant::now());
        assert_eq!((is_settled, incomplete), (false, 1));
        assert_eq!(expire(next.unwrap()), (None, true, 0));
    }

    #[test]
    fn a_batch_whose_partition_has_lost_its_leader_grows_no_more() {
        let mut queues = Queues::new(ProducerConfig::default());
        let some = Some(BrokerId(1));
        queues.learn(&Topic::of("t", &[some, some]));
        queues.topics.get_mut("t").unwrap().sticky = 0;
        let record = [Record::new(None::<&str>, "value")];
        queues.push("t", None, &record, 100, |_, _| {}).unwrap();
        queues.learn(&Topic::of("t", &[some, None]));
        queues.push("t", None, &record, 100, |_, _| {}).unwrap();
        let open =
            queues.all.iter().map(|queue| queue.open.as_ref().map_or(0, |open| open.count()));
        assert_eq!(open.collect::<Vec<_>>(), [1, 1]);
    }
}

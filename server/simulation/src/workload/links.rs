//! A cluster link to a model of a source, which ends with a promotion or, during the faults, with a failover.
//!
//! Invariants:
//! - Up to its cut, a mirror holds exactly what the source served: each record at its offset, and none skipped.
//! - A mirror of a truncated log is either the new log, or has failed as a prefix of the old one.
//! - A promotion loses nothing, and a copied position is never ahead of the source's.
//! - No client commits for the mirrored group before its handover, and one can afterwards.
//! - After a failover, the mirrors have everything that the source had when the group reached its position,
//!   and the markers of the transactions that were committed by then.

mod model;
mod source;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{Cut, Request, Spec, State, Status, TopicStatus};
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use self::model::{Log, Model, SLOW_PRODUCER};
use self::source::Fake;
use super::actor::Actor;
use super::offsets::Offset;
use super::run::Run;
use crate::client::records::{Bound, Entry, Fetched, Isolation, Producer, Value, base_offset};
use crate::client::{Client, Error, Partition, Trail};
use crate::context::Phase;
use crate::oracle::offsets::has_gap_between;
use crate::oracle::{Checked, ensure};
use crate::scenario::{self, Incident};

const LINK: &str = "link";
const GROUP: &str = "mirrored-group";
const TOPIC: &str = "mirrored";
const TRUNCATED: &str = "truncated";
const LOCAL: Value = Value { writer: 1, number: 0 };

struct Link {
    run: Rc<Run>,
    model: Arc<Mutex<Model>>,
    /// The log of [`TRUNCATED`] before its truncation.
    former: RefCell<Option<Log>>,
    /// A failover or a promotion may have begun.
    is_ending: Cell<bool>,
    /// The partitions of [`TOPIC`] when the group first committed each offset of each partition.
    commits: RefCell<BTreeMap<(Partition, i64), Vec<Output>>>,
}

/// What a position depends on in one partition.
#[derive(Debug, Clone, Copy)]
struct Output {
    end: i64,
    /// The first offset of the committed transaction that lacked its marker.
    unmarked: Option<i64>,
}

impl Output {
    fn of(log: &Log) -> Self {
        let open = log.open.get(&SLOW_PRODUCER);
        Self { end: log.end, unmarked: open.and_then(|offsets| offsets.first().copied()) }
    }

    fn is_below(self, cut: &Cut) -> bool {
        cut.offset >= self.end
            && cut.aborted.iter().all(|it| Some(it.first_offset) != self.unmarked)
    }
}

/// Not with incidents that take back acknowledged metadata, which may hold the link or its end.
pub(super) fn is_in(seed: u64) -> bool {
    let keeps_metadata = !matches!(Incident::of(seed), Some(Incident::Fork | Incident::Snapshots));
    seed >= 6000 && keeps_metadata && !scenario::has_backup(seed)
}

pub(super) async fn start(run: &Rc<Run>) {
    let mut random = StdRng::seed_from_u64(run.draw(0..u64::MAX));
    let partitions =
        [Partition::new(TOPIC, 0), Partition::new(TOPIC, 1), Partition::new(TRUNCATED, 0)];
    let logs = partitions.iter().map(|it| (it.clone(), Log::new(&mut random))).collect();
    let slow = random.random_bool(0.5).then(|| Partition::new(TOPIC, 2));
    let model = Model { random, logs, is_down: false, failures: 0, slow, written: 0 };
    let model = Arc::new(Mutex::new(model));
    jangbu_server::link_source::simulate(Arc::new(Fake(Arc::clone(&model))));
    let link = Rc::new(Link {
        run: Rc::clone(run),
        model,
        former: RefCell::default(),
        is_ending: Cell::default(),
        commits: RefCell::default(),
    });
    // A partition that the model adds later can begin above offset 0, as if its first records had expired.
    let waivers = vec![format!("lost-records:{TOPIC}")];
    let spec = Spec { source: "source:9092".to_owned(), waivers, ..Spec::default() };
    let mut client = link.client("link operator");
    while manage(&mut client, Request { spec: Some(spec.clone()), ..request(Action::Create) })
        .await
        .topics
        .len()
        < 2
    {}
    for partition in &partitions[..2] {
        let actor =
            Actor::new(run, "liveness/mirror", format!("reader of {partition}"), [partition]);
        run.spawn(Rc::clone(&link).read(actor, partition.clone()));
    }
    run.spawn(Rc::clone(&link).commit_too_early(partitions[0].clone()));
    run.spawn(Rc::clone(&link).operate(client));
    run.spawn(link.write());
}

fn request(action: Action) -> Request {
    Request { action: action.into(), name: LINK.to_owned(), ..Request::default() }
}

async fn manage(client: &mut Client, request: Request) -> Status {
    loop {
        if let Ok(mut response) = client.manage_links(&request).await {
            return response.links.pop().unwrap_or_default();
        }
    }
}

impl Link {
    fn client(&self, name: &str) -> Client {
        Client::new(
            self.run.nodes().iter().map(|node| node.kafka).collect(),
            Trail::new(name.to_owned()),
        )
    }

    /// The source's own life, until the cluster is healed.
    async fn write(self: Rc<Self>) -> Checked {
        let run = &self.run;
        while !run.is_healed() {
            run.pause(10..150).await;
            let (mut model, has_faults) = (self.model.lock(), run.phase() == Phase::Faults);
            let partitions = Vec::from_iter(model.logs.keys().cloned());
            let partition = &partitions[run.draw(0..partitions.len())];
            model.write(partition, partition.topic == TOPIC);
            model.failures = if has_faults { 1 } else { 0 };
            model.is_down =
                has_faults && if model.is_down { run.chance(90) } else { run.chance(1) };
            let log = model.logs.entry(partition.clone()).or_default();
            match run.draw(0..100) {
                0..5 if has_faults => log.epoch += 1,
                5..20 if partition.topic == TOPIC => {
                    let commit = (partition.clone(), *log.committed.insert(log.end));
                    let logs = model.logs.iter().filter(|(at, _)| at.topic == TOPIC);
                    self.commits
                        .borrow_mut()
                        .entry(commit)
                        .or_insert(logs.map(|(_, log)| Output::of(log)).collect());
                }
                20 if has_faults
                    && partition.topic == TRUNCATED
                    && self.former.borrow().is_none() =>
                {
                    self.former.replace(Some(log.clone()));
                    log.truncate(run.draw(1..4));
                }
                21 if has_faults && !self.is_ending.get() => {
                    let added = Log::new(&mut model.random);
                    model.logs.entry(Partition::new(TOPIC, 2)).or_insert(added);
                }
                _ => {}
            }
        }
        let mut model = self.model.lock();
        (model.is_down, model.failures) = (false, 0);
        for log in model.logs.values_mut() {
            Vec::from_iter(log.open.keys().copied())
                .into_iter()
                .for_each(|it| log.end_transaction(it, run.chance(50)));
        }
        Ok(())
    }

    /// Follows a mirror, which must reject writes, until its end may have begun.
    async fn read(self: Rc<Self>, mut actor: Actor, partition: Partition) -> Checked {
        let mut next = self.model.lock().logs[&partition].start;
        while !self.is_ending.get() && !self.run.is_healed() {
            let began = Instant::now();
            let fetched = actor
                .client
                .fetch(&partition, next, Isolation::Uncommitted)
                .await
                .unwrap_or_default();
            for Fetched { offset, entry, .. } in fetched.iter().filter(|_| !self.is_ending.get()) {
                let expected = self.model.lock().logs[&partition]
                    .entries
                    .range(next..)
                    .next()
                    .map(|(at, it)| (*at, *it));
                ensure!(
                    expected == Some((*offset, *entry)),
                    "safety/mirror",
                    "{partition} has {entry:?} at {offset}, not {expected:?}"
                );
                next = offset + 1;
                actor.completed(began);
            }
            self.run.pause(20..200).await;
        }
        Ok(())
    }

    /// Offset 0 passes the audit of a failover, if a commit is delayed until after it.
    async fn commit_too_early(self: Rc<Self>, partition: Partition) -> Checked {
        let (offset, mut client) = (Offset::new(GROUP, &partition), self.client("early client"));
        while !self.is_ending.get() && !self.run.is_healed() {
            if offset.read(&mut client).await >= 0 && !self.is_ending.get() {
                let commit = client.call(&offset.coordinator(), &offset.commit_request(0)).await;
                ensure!(
                    commit.is_err() || self.is_ending.get(),
                    "safety/committed-offset",
                    "a client has committed for the mirrored group"
                );
                self.run.count("refused commits of a mirrored group");
            }
            self.run.pause(500..3000).await;
        }
        Ok(())
    }

    async fn operate(self: Rc<Self>, mut client: Client) -> Checked {
        let (run, first) = (&self.run, Partition::new(TOPIC, 0));
        let refused = write_locally(&mut client, &first).await;
        ensure!(
            refused == Err(Error::Broker(ResponseError::PolicyViolation)),
            "safety/mirror",
            "a write to {first} got {refused:?}"
        );
        let is_failover = run.chance(40);
        if is_failover {
            run.until(|phase| *phase != Phase::Setup).await;
            run.pause(0..30_000).await;
        } else {
            run.until(|phase| *phase == Phase::Healed).await;
            self.settle_truncated(&mut client).await;
        }
        self.is_ending.set(true);
        let status = manage(
            &mut client,
            request(if is_failover { Action::FailOver } else { Action::Promote }),
        )
        .await;
        run.count(if is_failover { "link failovers" } else { "link promotions" });
        run.until(|phase| *phase == Phase::Healed).await;
        let group = Request { name: GROUP.to_owned(), ..request(Action::DescribeGroup) };
        while !client.manage_links(&group).await.is_ok_and(|it| it.group_link.is_empty()) {}
        for topic in &status.topics {
            for index in (0..).take(topic.partitions.len()) {
                self.audit(&mut client, topic, &Partition::new(&topic.name, index)).await?;
            }
        }
        let count = status.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>();
        ensure!(
            is_failover || count == self.model.lock().logs.len(),
            "safety/mirror",
            "the promotion left out a partition"
        );
        let offset = Offset::new(GROUP, &first);
        client.retry(&offset.coordinator(), &offset.commit_request(0)).await;
        while !matches!(
            client.manage_links(&request(Action::Delete)).await,
            Ok(_) | Err(Error::Broker(ResponseError::ResourceNotFound))
        ) {}
        Ok(())
    }

    /// Waits until [`TRUNCATED`] is promoted, or fails it over once it has failed.
    async fn settle_truncated(&self, client: &mut Client) {
        let only = |action| Request { topics: vec![TRUNCATED.to_owned()], ..request(action) };
        while client.manage_links(&only(Action::Promote)).await.is_err() {
            let status = manage(client, only(Action::Describe)).await;
            if status.topics[0].state() == State::Failed && self.former.borrow().is_some() {
                self.run.count("failed mirrors");
                manage(client, only(Action::FailOver)).await;
            }
        }
    }

    async fn audit(
        &self,
        client: &mut Client,
        topic: &TopicStatus,
        partition: &Partition,
    ) -> Checked {
        let cut = topic
            .partitions
            .iter()
            .find(|it| it.index == partition.index)
            .and_then(|it| it.cut.clone())
            .unwrap_or_default();
        let written = write_locally(client, partition).await;
        ensure!(
            written.as_ref().is_ok_and(|at| *at >= cut.offset && !has_gap_between(cut.offset, *at)),
            "safety/mirror",
            "a write to {partition}, cut at {cut:?}, got {written:?}"
        );
        let found = read_until(client, partition, written.unwrap_or_default()).await;
        let log = self.model.lock().logs[partition].clone();
        let is_prefix = |log: &Log| {
            let copied = found.range(..cut.offset).map(|(offset, (entry, _))| (offset, entry));
            cut.offset <= log.end && copied.eq(log.entries.range(..cut.offset))
        };
        let is_former = topic.is_failover
            && topic.name == TRUNCATED
            && self.former.borrow().as_ref().is_some_and(is_prefix);
        ensure!(
            is_prefix(&log) || is_former,
            "safety/mirror",
            "{partition} differs from its source below {}: {found:?}",
            cut.offset
        );
        ensure!(
            topic.is_failover || cut.offset == log.end,
            "safety/mirror",
            "{partition} was promoted at {}, not {}",
            cut.offset,
            log.end
        );
        let is_local = |entry: &Entry| {
            matches!(entry, Entry::Marker { commit: false, .. } | Entry::Record(LOCAL))
        };
        let markers = found
            .range(cut.offset..)
            .filter(|(_, (entry, _))| *entry != Entry::Record(LOCAL))
            .count();
        ensure!(
            found.range(cut.offset..).all(|(_, (entry, _))| is_local(entry))
                && markers == cut.aborted.len(),
            "safety/mirror",
            "{partition} has other entries after {cut:?}: {found:?}"
        );
        for (offset, (entry, is_aborted)) in
            found.range(..cut.offset).filter(|_| topic.name == TOPIC)
        {
            let was_open = cut.aborted.iter().any(|it| *offset >= it.first_offset);
            let is_right = *is_aborted == log.aborted.contains(offset)
                || *is_aborted && was_open
                || matches!(entry, Entry::Marker { .. });
            ensure!(
                is_right,
                "safety/aborted-read",
                "{partition} has the wrong outcome for offset {offset}"
            );
        }
        self.audit_position(client, topic, partition, &log).await
    }

    async fn audit_position(
        &self,
        client: &mut Client,
        topic: &TopicStatus,
        partition: &Partition,
        log: &Log,
    ) -> Checked {
        let (copy, source) =
            (Offset::new(GROUP, partition).read(client).await, log.committed.unwrap_or(-1));
        ensure!(
            if topic.is_failover { copy <= source.max(log.start) } else { copy == source },
            "safety/committed-offset",
            "the group is at {copy} in {partition}, but at {source} on the source"
        );
        let ends = self
            .commits
            .borrow()
            .get(&(partition.clone(), copy))
            .cloned()
            .filter(|_| copy > log.start);
        let cuts: Vec<_> = topic.partitions.iter().flat_map(|it| &it.cut).collect();
        let is_covered = |(index, output): (usize, &Output)| {
            cuts.get(index).map_or(output.end == 0, |cut| output.is_below(cut))
        };
        ensure!(
            ends.iter().flatten().enumerate().all(is_covered),
            "safety/committed-offset",
            "the group is at {copy} in {partition}, which it reached at the ends {ends:?}, but the cuts are {cuts:?}"
        );
        Ok(())
    }
}

async fn write_locally(client: &mut Client, partition: &Partition) -> Result<i64, Error> {
    loop {
        match client
            .call(&partition.leader(), &Producer::NONE.request(partition, 0, &[LOCAL]))
            .await
        {
            Err(error) if error.is_retriable() => {}
            written => return written.map(|response| base_offset(&response)),
        }
    }
}

/// The entries up to `last` as `read_committed` sees them, each with whether it is aborted.
async fn read_until(
    client: &mut Client,
    partition: &Partition,
    last: i64,
) -> BTreeMap<i64, (Entry, bool)> {
    let mut found = BTreeMap::new();
    while !found.contains_key(&last) {
        let next = match found.last_key_value() {
            Some((offset, _)) => Ok(offset + 1),
            None => client.bound(partition, Bound::Start).await,
        };
        let Ok(next) = next else { continue };
        let fetched = client.fetch(partition, next, Isolation::Committed).await.unwrap_or_default();
        found.extend(fetched.into_iter().map(|it| (it.offset, (it.entry, it.aborted))));
    }
    found
}

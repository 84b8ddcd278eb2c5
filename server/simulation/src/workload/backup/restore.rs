//! Restores each point into a new cluster, reads that as a client, and compares it with the original's history.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use jangbu_remote::catalog::{Catalog, Key};
use jangbu_remote::findings;
use jangbu_remote::points::{self, PointId};
use jangbu_remote::testing::{Fault, Memory, Op};
use jangbu_remote::verify::{Progress, verify};
use kafka_protocol::messages::MetadataRequest;

use super::objects::unreadable;
use super::{
    ACCOUNTS, COPY, EVENTS, History, Promise, TABLE, TRIMMED, back_up, bank, first, queue, tiers,
};
use crate::client::records::{Entry, TABLE_WRITERS};
use crate::client::{Partition, Route};
use crate::context::{Failure, Restore};
use crate::oracle::point::{self, Contents};
use crate::oracle::{Checked, ensure};
use crate::scenario::STREAMS_FROM;
use crate::workload::actor::Actor;
use crate::workload::run::Run;
use crate::workload::succession::{self, Succession};
use crate::workload::transactions::Session;
use crate::workload::{schemas, stage};
use crate::world::Operation;
use crate::{store, world};

/// Between two restores. The line of epochs then passes the elections of the first.
const DOWNTIME: Duration = Duration::from_secs(5);

/// What a restored cluster holds.
#[derive(Default)]
struct Image {
    logs: BTreeMap<Partition, Contents>,
    /// Where the backup of each log ends.
    cuts: BTreeMap<Partition, i64>,
    copier_offset: i64,
    events_offset: i64,
    queue_start: i64,
}

pub(super) async fn check_all(run: &Run, history: &History) -> Checked {
    let store = &run.context.store;
    let mut points: BTreeMap<_, _> =
        store.points().into_iter().map(|point| (point, store.objects.fork())).collect();
    points.append(&mut store.state().expired);
    run.summary.borrow_mut().insert("store faults", store.state().faults);
    for time_ms in history.promises.borrow().keys() {
        let exists = points.keys().any(|point| point.time_ms == *time_ms);
        ensure!(exists, "restore/lost", "backup now returned {time_ms}, which is no point's time");
    }
    for partition in run.partitions() {
        run.offsets.borrow_mut().acknowledged(&partition, run.log(&partition).end() - 1);
    }
    // An older point follows the newest, and then follows itself.
    let (older, objects) = points.iter().nth(points.len() / 2).expect("backup now has succeeded");
    let again = [(*older, objects.fork()), (*older, objects.fork())];
    for (point, objects) in points.into_iter().chain(again) {
        run.context.operate(Operation::Destroy);
        tokio::time::sleep(DOWNTIME).await;
        let successor = Rc::new(run.successor(if run.chance(10) { 3 } else { 1 }));
        let checked = check(run, history, &successor, point, &objects);
        let outcome = stage(&successor, "liveness/restore", checked).await.and_then(|ended| ended);
        outcome.map_err(|Failure { check, detail }| {
            Failure::new(check, format!("{}: {detail}", point.name()))
        })?;
        run.count("points");
    }
    Ok(())
}

async fn check(
    run: &Run,
    history: &History,
    successor: &Rc<Run>,
    point: PointId,
    objects: &Memory,
) -> Checked {
    let source = store::open(objects);
    let report = verify(&source, &[point], &Progress::default()).await.map_err(unreadable)?;
    ensure!(report.problems.is_empty(), "restore/objects", "{:?}", report.problems);
    let catalog = Catalog::load_at(&source, point.manifest).await.map_err(unreadable)?;
    let is_complete = points::load(&source, point).await.map_err(unreadable)?.lacking.is_empty();
    let marks = catalog.head().findings.clone().unwrap_or_default().incomplete;
    ensure!(
        is_complete != findings::is_marked(&marks, point.manifest),
        "backup/status",
        "its manifest has the wrong mark"
    );
    let all = points::list(&source).await.map_err(unreadable)?;
    let succession = Succession::new(run, "a cluster restore");
    start(successor, point, objects, !is_complete).await;

    let mut actor = Actor::new(successor, "liveness/restore", "reader".to_owned(), []);
    let mut image = Image::read(&mut actor, &catalog).await?;
    image.check_succession(&succession, &mut actor).await?;
    if !is_complete {
        let is_promised = history.promises.borrow().contains_key(&point.time_ms);
        ensure!(!is_promised, "backup/status", "backup now has accepted an incomplete point");
        run.count("incomplete points");
        return image.check_logs(run, history);
    }
    if run.context.seed >= STREAMS_FROM {
        let start = image.before_gap(EVENTS, queue::start_offset(&mut actor.client).await);
        let end = history.queue_sent.get().min(image.cut(&first(EVENTS)));
        ensure!(start <= end, "restore/dangling", "a share group starts at {start}, after {end}");
        image.queue_start = start.max(0);
        run.count(if start > 0 { "points with accepted jobs" } else { "points without jobs" });
    }
    image.check_logs(run, history)?;
    image.check_later_trims(run, history)?;
    image.check_transactions(run)?;
    image.check_references(&mut actor).await?;
    image.check_known_group(history, &all)?;
    image.check_restored_topics(history, point)?;
    if let Some(promise) = history.promises.borrow().get(&point.time_ms) {
        image.check_promise(promise)?;
    }
    if run.chance(25) && bank::accounts().iter().all(|account| image.logs.contains_key(account)) {
        resume(successor, &image).await?;
        while !back_up(successor, &History::default(), &mut actor.client).await {}
        run.count("resumed clusters");
    }
    Ok(())
}

/// Restores the point and starts the nodes, with the same store. Then removes the original's objects.
async fn start(run: &Run, point: PointId, objects: &Memory, allows_gaps: bool) {
    let (cluster_id, originals) = (store::cluster_id(objects), objects.names());
    let prefix = format!("{cluster_id}/");
    objects.set_hook(move |op, path| {
        let is_change = matches!(op, Op::Put | Op::Delete) && path.starts_with(&prefix);
        assert!(!is_change, "a restored cluster leaves the original alone: {op:?} {path}");
        Fault::None
    });
    let nodes = &run.context.nodes;
    tracing::info!("restoring {} on {} nodes", point.name(), nodes.len());
    run.context.restore(Restore {
        url: objects.register(),
        cluster_id,
        point,
        nodes: nodes.len(),
        allows_gaps,
        plan: Arc::default(),
    });
    run.pause(1..100).await;
    if run.chance(20) {
        run.context.restart();
        run.pause(1..10).await;
    }
    while nodes.iter().any(|node| world::replicas(node.id).is_empty()) {
        run.pause(10..20).await;
    }
    for path in originals {
        objects.remove(&path);
    }
}

/// Each teller commits another transfer, which is then all that consumers get.
async fn resume(run: &Rc<Run>, image: &Image) -> Checked {
    let [_, plain, tiered] = bank::accounts();
    let mut written = BTreeMap::<_, Vec<_>>::new();
    for (id, is_v2) in bank::TELLERS {
        let actor = Actor::new(run, "liveness/restore", id.to_owned(), []);
        let mut session = Session::new(actor, id.to_owned(), is_v2);
        session.restart().await;
        let writer = session.begin();
        let [debit, credit] = point::postings(writer, 1);
        let records = [(plain.clone(), debit), (tiered.clone(), credit)];
        let has_committed = session.write(&records).await? && session.end(writer, true).await?;
        ensure!(has_committed, "liveness/restore", "cannot commit: {}", session.actor.client.trail);
        for (account, value) in records {
            written.entry(account).or_default().push(value);
        }
    }
    let mut actor = Actor::new(run, "liveness/restore", "consumer".to_owned(), []);
    for (account, written) in written {
        let tail = tiers::read_from(&mut actor.client, &account, image.logs[&account].end).await?;
        for one in &tail.entries {
            run.offsets.borrow_mut().fetched(&account, one.offset, one.epoch);
        }
        let mut read: Vec<_> = tail.committed().map(|(_, value)| value).collect();
        read.retain(|value| value.writer != succession::WRITER);
        ensure!(
            read == written,
            "restore/lost",
            "{account} goes on with {read:?}, not {written:?}"
        );
    }
    Ok(())
}

impl Image {
    async fn read(actor: &mut Actor, catalog: &Catalog) -> Checked<Self> {
        let (client, mut image) = (&mut actor.client, Self::default());
        let metadata =
            client.retry(&Route::Any, &MetadataRequest::default().with_topics(None)).await;
        for topic in metadata.topics {
            let Some(name) = topic.name.filter(|name| !name.starts_with("__")) else { continue };
            for index in topic.partitions.iter().map(|partition| partition.partition_index) {
                let partition = Partition::new(&name, index);
                let chain = catalog.chain(Key { topic_id: topic.topic_id, partition: index });
                image.cuts.insert(partition.clone(), chain.map_or(0, |chain| chain.end));
                image.logs.insert(partition.clone(), tiers::read_all(client, &partition).await?);
            }
        }
        image.copier_offset = image.before_gap(ACCOUNTS, bank::copier_offset().read(client).await);
        image.events_offset = image.before_gap(EVENTS, bank::events_offset().read(client).await);
        Ok(image)
    }

    fn cut(&self, partition: &Partition) -> i64 {
        self.cuts.get(partition).copied().unwrap_or(0)
    }

    fn before_gap(&self, topic: &str, position: i64) -> i64 {
        self.log(&first(topic)).before_gap(position, self.cut(&first(topic)))
    }

    /// Every log that clients know continues above what they have seen.
    async fn check_succession(&self, succession: &Succession, actor: &mut Actor) -> Checked {
        let Actor { run, client, .. } = actor;
        for (partition, cut) in &self.cuts {
            let is_known = run.offsets.borrow().contains(partition);
            if is_known {
                succession.check(run, client, partition, *cut).await?;
            }
        }
        run.context.nodes.iter().try_for_each(|node| succession::check_internal(node.id))
    }

    /// A group has a position if any of the store's points knows it, even a later one than the restored.
    fn check_known_group(&self, history: &History, points: &[PointId]) -> Checked {
        let promises = history.promises.borrow();
        let mut promised = points.iter().filter_map(|point| promises.get(&point.time_ms));
        let is_known = promised.any(|promise| promise.events_offset > 0);
        ensure!(
            self.events_offset >= 0 || !is_known || !self.logs.contains_key(&first(EVENTS)),
            "restore/position",
            "the backup knows a group of {EVENTS} that has no position"
        );
        Ok(())
    }

    /// Empty if the point is older than the topic.
    fn log(&self, partition: &Partition) -> &Contents {
        static EMPTY: Contents = Contents { start: 0, end: 0, entries: Vec::new() };
        self.logs.get(partition).unwrap_or(&EMPTY)
    }

    /// The committed transactions.
    fn writers(&self) -> BTreeSet<u32> {
        let logs = bank::accounts().into_iter().chain([first(COPY)]).map(|one| self.log(&one));
        logs.flat_map(Contents::committed).map(|(_, value)| value.writer).collect()
    }

    fn check_logs(&self, run: &Run, history: &History) -> Checked {
        for partition in run.partitions() {
            let Some(&cut) = self.cuts.get(&partition) else { continue };
            let log = self.log(&partition);
            history.check_start(&partition, log.start)?;
            log.check_prefix(&mut run.log(&partition), cut)?;
            if log.has_holes(cut) {
                ensure!(partition.topic == TABLE, "restore/lost", "{partition} has a hole");
                run.count("compacted points");
            }
            for fetched in log.entries.iter().filter(|fetched| fetched.offset >= cut) {
                let commits = matches!(fetched.entry, Entry::Marker { commit: true, .. });
                run.count(if commits { "commits by restore" } else { "aborts by restore" });
            }
        }
        Ok(())
    }

    /// A point has the records that a later DeleteRecords removed. A cut below the log end at a request precedes it.
    fn check_later_trims(&self, run: &Run, history: &History) -> Checked {
        let Some(&cut) = self.cuts.get(&first(TRIMMED)) else { return Ok(()) };
        let (trims, start) = (history.before_trims.borrow(), self.log(&first(TRIMMED)).start);
        let Some(&(_, deleted)) = trims.iter().find(|(end, _)| cut < *end) else { return Ok(()) };
        ensure!(
            start <= deleted,
            "restore/lost",
            "{TRIMMED} starts at {start}, but only records below {deleted} were deleted before the cut"
        );
        if start < cut.min(history.trim_acknowledged.get()) {
            run.count("points with records deleted later");
        }
        Ok(())
    }

    fn check_transactions(&self, run: &Run) -> Checked {
        let accounts = bank::accounts().map(|account| self.log(&account));
        point::check_balances(
            accounts.into_iter().flat_map(Contents::committed).map(|(_, value)| value),
        )?;
        // The audit appends a record outside any transaction.
        let copy = self.log(&first(COPY)).committed();
        let copy = copy.filter(|(_, value)| run.transactions.borrow().contains(value.writer));
        let copied: Vec<_> = copy.map(|(_, value)| i64::from(value.number)).collect();
        point::check_copy(self.log(&first(ACCOUNTS)), &copied, self.copier_offset)?;
        if !copied.is_empty() {
            run.count("points with a copy");
        }
        let (writers, table) = (self.writers(), first(TABLE));
        for writer in &writers {
            run.transactions.borrow_mut().ended(*writer, true, "the restored cluster")?;
        }
        let (original, cut) = (run.log(&table), self.cut(&table));
        let expected = original.records().filter(|(offset, value)| {
            if value.writer >= TABLE_WRITERS {
                *offset < cut
            } else {
                writers.contains(&value.writer)
            }
        });
        point::check_table(self.log(&table).committed(), expected)
    }

    async fn check_references(&self, actor: &mut Actor) -> Checked {
        let (events, offset) = (self.log(&first(EVENTS)), self.events_offset);
        let end = self.cut(&first(EVENTS));
        ensure!(offset <= end, "restore/dangling", "a group is at offset {offset} of {end}");
        let registry = actor.run.nodes()[0].http;
        // The audit's record has no schema.
        for (offset, value) in events.committed().filter(|(_, value)| value.number > 0) {
            let properties = schemas::read(actor, registry, value.number.into()).await;
            ensure!(
                properties["name"].as_str() == Some(value.writer.to_string().as_str()),
                "restore/dangling",
                "the schema of event {value} at offset {offset} is {properties}"
            );
        }
        Ok(())
    }

    /// A restored topic equals its source in its point, and is whole in every later point that has it.
    fn check_restored_topics(&self, history: &History, point: PointId) -> Checked {
        for restored in history.restored_topics.borrow().iter() {
            let source =
                (restored.time_ms == point.time_ms).then(|| self.log(&first(restored.source)));
            let Some(log) = source.or(self.logs.get(&first(&restored.name))) else { continue };
            let [found, expected] =
                [&restored.contents, log].map(|log| Vec::from_iter(log.committed()));
            if restored.source == TABLE {
                point::check_table(found, expected)?;
            } else {
                ensure!(
                    found == expected,
                    "restore/topic",
                    "{} has {found:?}, and the point {expected:?}",
                    restored.name
                );
            }
        }
        Ok(())
    }

    fn check_promise(&self, promise: &Promise) -> Checked {
        let ends =
            promise.ends.iter().map(|(of, end)| (format!("the end of {of}"), self.cut(of), *end));
        let others = [
            ("the log start".to_owned(), self.log(&first(TRIMMED)).start, promise.trimmed),
            ("the group's offset".to_owned(), self.events_offset.max(0), promise.events_offset),
            ("the share group's start offset".to_owned(), self.queue_start, promise.queue_start),
        ];
        for (what, found, promised) in ends.chain(others) {
            ensure!(
                found >= promised,
                "restore/lost",
                "{what} is {found}, but was {promised} before backup now"
            );
        }
        let lost = &promise.transactions - &self.writers();
        ensure!(lost.is_empty(), "restore/lost", "{lost:?} had committed before backup now");
        Ok(())
    }
}

//! One link on one node: its connections to the source, and a copier for each mirrored partition that the node leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use jangbu_base::platform;
use jangbu_base::protocol::proto::links::{Request, Spec, State};
use jangbu_base::protocol::{link_status, version};
use jangbu_broker::Broker;
pub(crate) use jangbu_controller::links::replacement;
use jangbu_controller::links::{self, Item, Link, Mirror, SetMirrors, Step};
use jangbu_controller::{Error, Topic};
use jangbu_engine::PartitionId;
use jangbu_panics::sync::Mutex;
use jangbu_replication::partition::Partition;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::Node;
use crate::copier::{Copier, SchemaGate};
use crate::fetcher::{Budget, Fetcher};
use crate::follow::Following;
use crate::follow::enforcement::Exposure;
use crate::leaders::Leaders;
use crate::progress::Progress;
use crate::source::{self, Result, Source};

/// The least time between two scans of the mirrors.
const SPACING: Duration = Duration::from_millis(100);
/// A leadership can end without a new term.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
const CHANGE_ATTEMPTS: usize = 8;
/// Items in one command.
const KEPT_TOGETHER_MAX: usize = 1000;

/// What a runner is started for.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) id: u64,
    pub(crate) spec: Spec,
    pub(crate) source_cluster_id: String,
}

impl Definition {
    pub(crate) fn of(name: &str, link: &Link) -> Self {
        let (spec, source_cluster_id) =
            (link.spec.clone().unwrap_or_default(), link.source_cluster_id.clone());
        Self { name: name.to_owned(), id: link.id, spec, source_cluster_id }
    }
}

/// A partition of the link that this node leads.
pub(crate) struct Led {
    pub(crate) topic: Arc<Topic>,
    pub(crate) index: i32,
    pub(crate) partition: Arc<Partition>,
    pub(crate) progress: Arc<Mutex<Progress>>,
    /// With the leader epoch and the generation that it was started in.
    pub(crate) copier: Option<((i32, u32), DropGuard)>,
}

pub(crate) struct Runner {
    pub(crate) node: Node,
    pub(crate) link: Definition,
    pub(crate) budget: Budget,
    pub(crate) led: Mutex<BTreeMap<PartitionId, Led>>,
    pub(crate) following: Following,
    pub(crate) leaders: Leaders,
    pub(crate) schemas: SchemaGate,
    pub(crate) exposure: Exposure,
    source: tokio::sync::Mutex<Option<Arc<dyn Source>>>,
    /// Of the credentials file that `source` was made from.
    credentials_modified: Mutex<Option<SystemTime>>,
    fetchers: Mutex<BTreeMap<i32, Arc<Fetcher>>>,
    stop: CancellationToken,
    /// Its definition is not stored. It only compares the clusters.
    is_draft: bool,
}

impl Runner {
    pub(crate) fn draft(node: Node, link: Definition) -> Self {
        let budget = Budget::new(node.broker.admission.clone(), link.spec.rate_bytes);
        Self {
            is_draft: true,
            stop: node.broker.draining.child_token(),
            exposure: Exposure::of(&node.broker),
            node,
            link,
            budget,
            led: Mutex::default(),
            following: Following::default(),
            source: Default::default(),
            credentials_modified: Mutex::default(),
            leaders: Leaders::default(),
            schemas: SchemaGate::default(),
            fetchers: Mutex::default(),
        }
    }

    pub(crate) fn start(node: Node, link: Definition) -> (Arc<Self>, DropGuard) {
        let runner = Arc::new(Self { is_draft: false, ..Self::draft(node, link) });
        let running = Arc::clone(&runner);
        runner.spawn(runner.stop.clone(), async move {
            tokio::join!(running.keep_copiers(), running.follow(), running.keep_checkpoint());
        });
        let guard = runner.stop.clone().drop_guard();
        (runner, guard)
    }

    fn spawn(&self, stop: CancellationToken, work: impl Future<Output = ()> + Send + 'static) {
        let work = Box::pin(work);
        self.node.tasks.spawn(platform::task(async move { stop.run_until_cancelled(work).await }));
    }

    pub(crate) fn broker(&self) -> &Broker {
        &self.node.broker
    }

    /// Reads the link's current state, unless it is deleted.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&Link) -> T) -> Option<T> {
        let image = self.broker().controller.image();
        image.links.get(&self.link.name).filter(|link| link.id == self.link.id).map(read)
    }

    /// Whether the link exists, and `holds`.
    pub(crate) fn is(&self, holds: impl FnOnce(&Link) -> bool) -> bool {
        self.read(holds) == Some(true)
    }

    /// A request about this link, for another node.
    pub(crate) fn request(&self) -> Request {
        Request { name: self.link.name.clone(), ..Request::default() }
    }

    /// Waits until `find` finds no topic. Returns one that is left after `limit`.
    pub(crate) async fn await_none(
        &self,
        limit: Duration,
        find: impl Fn() -> Option<Arc<Topic>>,
    ) -> Option<Arc<Topic>> {
        let mut changes = self.broker().controller.changes();
        let _ =
            timeout(limit, async { while find().is_some() && changes.changed().await.is_ok() {} })
                .await;
        find()
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.read(|link| link.is_paused).unwrap_or(true)
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.read(|link| link.is_ended).unwrap_or(!self.is_draft)
    }

    pub(crate) fn is_draft(&self) -> bool {
        self.is_draft
    }

    /// Whether every broker understands claims and waivers.
    pub(crate) fn is_upgraded(&self) -> bool {
        self.broker().controller.image().metadata_version >= version::LINK_CLAIMS
    }

    /// Those of the definition, of a failover, and `more`.
    pub(crate) fn waivers(&self, more: &[String]) -> Vec<String> {
        let given = |item| if let Item::Waiver(waiver) = item { Some(waiver) } else { None };
        let given = self.kept().into_iter().filter_map(given);
        self.link.spec.waivers.iter().chain(more).cloned().chain(given).collect()
    }

    /// What the link does not make equal to its source.
    pub(crate) fn kept(&self) -> BTreeSet<Item> {
        self.read(links::kept).unwrap_or_default()
    }

    /// Changes that record.
    pub(crate) async fn keep(&self, add: &[Item], remove: &[Item]) -> Result<()> {
        let added = add.chunks(KEPT_TOGETHER_MAX).map(|some| links::keep(some, &[]));
        let removed = remove.chunks(KEPT_TOGETHER_MAX).map(|some| links::keep(&[], some));
        let changes: Vec<_> = added.chain(removed).collect();
        for change in changes {
            self.record(Step::Keep(change)).await?;
        }
        Ok(())
    }

    /// The link's topics in any of these states; all of them without any.
    pub(crate) fn topics(&self, states: &[State]) -> Vec<Arc<Topic>> {
        let image = self.broker().controller.image();
        let is_wanted =
            |topic: &&Arc<Topic>| states.is_empty() || states.contains(&state_of(topic));
        image.mirrors_of(&self.link.name).filter(is_wanted).cloned().collect()
    }

    pub(crate) async fn source(&self) -> Result<Arc<dyn Source>> {
        let mut source = self.source.lock().await;
        if let Some(source) = &*source {
            return Ok(Arc::clone(source));
        }
        let modified = source::credentials_modified(self.broker(), &self.link.spec).await;
        *self.credentials_modified.lock() = modified;
        let learned = Some(self.checkpoint().brokers)
            .filter(|it| !it.is_empty() && self.leaders.tries_learned());
        let connected = source::connect(self.broker(), &self.link.spec, learned).await?;
        Ok(Arc::clone(source.insert(connected)))
    }

    /// The next attempt reads the credentials again, and starts from the bootstrap brokers.
    pub(crate) async fn disconnect(&self) {
        self.source.lock().await.take();
    }

    /// Disconnects if the credentials file has changed.
    pub(crate) async fn reload_credentials(&self) {
        let modified = source::credentials_modified(self.broker(), &self.link.spec).await;
        let is_changed = modified.is_some() && modified != *self.credentials_modified.lock();
        if is_changed {
            self.disconnect().await;
        }
    }

    pub(crate) async fn fetcher(self: &Arc<Self>, broker: i32) -> Result<Arc<Fetcher>> {
        let source = self.source().await?;
        let mut fetchers = self.fetchers.lock();
        fetchers.retain(|_, fetcher| !fetcher.has_ended());
        let start = || {
            let (fetcher, runner) = (Arc::new(Fetcher::new()), Arc::clone(self));
            let running = Arc::clone(&fetcher);
            self.spawn(self.stop.clone(), async move {
                running.run(&*source, broker, &runner.budget, || runner.is_open()).await
            });
            fetcher
        };
        Ok(Arc::clone(fetchers.entry(broker).or_insert_with(start)))
    }

    async fn keep_copiers(self: &Arc<Self>) {
        let mut metadata = self.broker().controller.changes();
        let mut terms = self.broker().replicas.terms().subscribe();
        loop {
            self.scan();
            sleep(SPACING).await;
            tokio::select! {
                biased;
                Ok(()) = metadata.changed() => {}
                Ok(()) = terms.changed() => {}
                () = sleep(SCAN_INTERVAL) => {}
            }
        }
    }

    fn scan(self: &Arc<Self>) {
        let (topics, is_paused) = (self.topics(&[]), self.is_paused());
        let mut led = self.led.lock();
        let mut before = std::mem::take(&mut *led);
        for topic in topics {
            let generation = generation_of(&topic);
            let copies = !is_paused && state_of(&topic) == State::Mirroring;
            for (index, partition) in self.led_partitions(&topic) {
                let old = before
                    .remove(&partition.id())
                    .filter(|old| Arc::ptr_eq(&old.partition, &partition));
                // What a failover has not copied is known only from an end that is read after it.
                if let Some(old) = &old
                    && is_failed_over(&topic)
                    && !is_failed_over(&old.topic)
                {
                    old.progress.lock().forget_confirmation();
                }
                let (progress, copier) = old.map_or_else(
                    || {
                        let (end, lag) = (partition.end().0, self.stored_lag(&topic, true));
                        (Arc::new(Mutex::new(Progress::new(end, lag, Instant::now()))), None)
                    },
                    |old| (old.progress, old.copier),
                );
                let wanted = copies.then(|| (partition.epoch(), generation));
                let mut one = Led { topic: Arc::clone(&topic), index, partition, progress, copier };
                if one.copier.as_ref().map(|(started_for, _)| *started_for) != wanted {
                    one.copier = None;
                    one.progress.lock().disconnect(String::new());
                    one.copier = wanted.map(|wanted| (wanted, self.start_copier(&one, generation)));
                }
                led.insert(one.partition.id(), one);
            }
        }
    }

    pub(crate) fn led_partitions<'a>(
        &'a self,
        topic: &'a Topic,
    ) -> impl Iterator<Item = (i32, Arc<Partition>)> {
        let running = |(index, placed): (i32, &jangbu_controller::TopicPartition)| {
            Some((index, self.broker().replicas.get(placed.group).filter(|it| it.leads())?))
        };
        (0..).zip(&topic.partitions).filter_map(running)
    }

    fn start_copier(self: &Arc<Self>, led: &Led, generation: u32) -> DropGuard {
        let copier = Copier {
            runner: Arc::clone(self),
            topic: Arc::clone(&led.topic),
            generation,
            place: (led.topic.name.clone(), led.index),
            partition: Arc::clone(&led.partition),
            progress: Arc::clone(&led.progress),
        };
        let stop = self.stop.child_token();
        self.spawn(stop.clone(), copier.run());
        stop.drop_guard()
    }

    pub(crate) async fn change(&self, step: Step) -> std::result::Result<(), Error> {
        self.broker().controller.change_link(&self.link.name, self.link.id, step).await
    }

    /// The same, with the error as text.
    pub(crate) async fn record(&self, step: Step) -> Result<()> {
        self.change(step).await.map_err(|error| error.to_string())
    }

    /// For a step that the previous release lacks. It is left out until the upgrade is final.
    pub(crate) async fn change_if_final(&self, step: Step) -> Result<()> {
        if self.is_upgraded() { self.record(step).await } else { Ok(()) }
    }

    /// Changes a mirror unless `change` returns `None`, or the topic has become another one. Returns whether it did.
    pub(crate) async fn change_mirror(
        &self,
        topic: &Topic,
        change: impl Fn(&mut Mirror) -> Option<()>,
    ) -> Result<bool> {
        let identity =
            |topic: &Topic| (topic.partitions.first().map(|it| it.group), generation_of(topic));
        for _ in 0..CHANGE_ATTEMPTS {
            let current =
                self.broker().topic_by_id(topic.id).filter(|it| identity(it) == identity(topic));
            let changed = current.and_then(|current| {
                let mut mirror = Mirror::clone(current.mirror.as_ref()?);
                change(&mut mirror).map(|()| replacement(&current, mirror))
            });
            let Some(one) = changed else { return Ok(false) };
            match self.change(Step::SetMirrors(SetMirrors { topics: vec![one] })).await {
                Err(Error::Stale) => {}
                changed => return changed.map(|()| true).map_err(|error| error.to_string()),
            }
        }
        Err(Error::Stale.to_string())
    }

    /// Stops mirroring a topic, and keeps its records. If that cannot be recorded now, the caller meets the cause again.
    pub(crate) async fn fail(&self, topic: &Topic, reason: &str, has_diverged: bool) {
        let fail = |mirror: &mut Mirror| {
            matches!(mirror.state(), State::Mirroring | State::Adopting).then(|| {
                mirror.set_state(State::Failed);
                (mirror.reason, mirror.has_diverged) = (format!("{reason:.500}"), has_diverged);
                mirror.cuts.clear();
            })
        };
        if self.change_mirror(topic, fail).await == Ok(true) {
            let (link, topic) = (&self.link.name, &topic.name);
            jangbu_log::error!(link, topic, reason, "the mirror has failed; its records are kept");
        }
    }
}

pub(crate) fn state_of(topic: &Topic) -> State {
    topic.mirror.as_ref().map_or(State::Promoted, |mirror| mirror.state())
}

fn generation_of(topic: &Topic) -> u32 {
    topic.mirror.as_ref().map_or(0, |mirror| mirror.generation)
}

/// Whether a topic's failover has been decided.
pub(crate) fn is_failed_over(topic: &Topic) -> bool {
    link_status::is_decided(state_of(topic))
        && topic.mirror.as_ref().is_some_and(|mirror| mirror.is_failover)
}

/// The instant that long ago.
pub(crate) fn ago(duration: Duration) -> Instant {
    let now = Instant::now();
    now.checked_sub(duration).unwrap_or(now)
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

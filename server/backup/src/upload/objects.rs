//! Writes ranges as segments or packs, with parallel PUTs.
//!
//! An object reserves its memory before it is read, until its PUT ends. Reservations are granted in order, so partitions take
//! turns object by object. Work that a point waits for has its own memory.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use jangbu_base::platform;
use jangbu_base::resources::background::{SPARE_NICE, make_way};
use jangbu_base::resources::pool::Pool;
use jangbu_engine::PartitionLog;
use jangbu_remote::index::Index;
use jangbu_remote::proto::Extent;
use jangbu_remote::proto::extent::Kind;
use jangbu_remote::section::ObjectWriter;
use jangbu_remote::{Error, Store};
use jangbu_replication::partition::{self, Partition};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::Failure;
use super::damage::Damage;
use super::priority::Priority;
use super::sizing::Sizing;
use super::source::Source;

/// Memory is reserved in eighths of a full segment, which is a 32nd of `--memory`.
const SEGMENT_UNITS: u32 = 8;
const PACK_UNITS: u32 = 16;
const REQUIRED_UNITS: usize = 48;
const OPTIONAL_UNITS: usize = 16;
/// The sections of a pack that are read at a time.
const PARALLEL_SECTIONS: usize = 4;
/// A job is all or nothing, so it repeats a PUT for each object that it has begun before, at most this often.
const RETRIES_MAX: usize = 8;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The conditions of some uploads.
pub(super) struct Terms {
    pub(super) birth: u64,
    /// Whether a point waits for them.
    is_required: bool,
    /// No object but the first is begun after this.
    deadline: Option<Instant>,
    priority: Priority,
    has_begun: AtomicBool,
    has_failed: Arc<AtomicBool>,
}

impl Terms {
    pub(super) fn job(birth: u64, is_required: bool) -> Self {
        Self {
            birth,
            is_required,
            deadline: None,
            priority: Priority::of_job(),
            has_begun: false.into(),
            has_failed: Arc::default(),
        }
    }

    pub(super) fn round(birth: u64, deadline: Instant, priority: Priority) -> Self {
        Self { deadline: Some(deadline), priority, ..Self::job(birth, true) }
    }

    fn may_begin(&self) -> bool {
        let is_late = self.deadline.is_some_and(|deadline| Instant::now() >= deadline);
        let has_begun = self.has_begun.swap(true, Ordering::Relaxed);
        !(self.has_failed.load(Ordering::Relaxed) || (has_begun && is_late))
    }
}

/// The first part of a range that is in the store, and what kept the rest out, unless the terms did.
#[derive(Debug, Clone, Default)]
pub(super) struct Written {
    pub(super) extents: Vec<Extent>,
    pub(super) failure: Option<Failure>,
}

impl Written {
    fn add(&mut self, extent: Result<Extent, Failure>) {
        match extent {
            _ if self.failure.is_some() => {}
            Ok(extent) => self.extents.push(extent),
            Err(failure) => self.failure = Some(failure),
        }
    }
}

struct Put(AbortOnDropHandle<Result<(), Error>>);

impl Put {
    async fn ended(self) -> Result<(), Failure> {
        Ok(self.0.await.map_err(|_| partition::Error::Stopped)??)
    }
}

/// What the uploads of a node share.
pub(super) struct Objects {
    pub(super) index: Index,
    pub(super) damage: Damage,
    required: Arc<Semaphore>,
    optional: Arc<Semaphore>,
    /// Leaves most reader threads to consumers.
    threads: Semaphore,
    /// At the lowest priority. Their queue is bounded by the reservations of memory.
    encoders: Pool,
    sizing: Sizing,
}

impl Objects {
    pub(super) fn new(store: Store, segment_bytes: u64) -> Self {
        let encoders = Pool::new("encoder", platform::cores(), |pool| {
            pool.on_thread_start(|| make_way(SPARE_NICE))
        });
        Self {
            index: Index::new(store),
            damage: Damage::default(),
            required: Arc::new(Semaphore::new(REQUIRED_UNITS)),
            optional: Arc::new(Semaphore::new(OPTIONAL_UNITS)),
            threads: Semaphore::new(platform::cores()),
            encoders: encoders.expect("a pool needs nothing from the system until it is used"),
            sizing: Sizing::new(segment_bytes),
        }
    }

    pub(super) fn store(&self) -> &Store {
        self.index.store()
    }

    /// Remembers the damage that a read has met.
    pub(super) fn note(&self, failure: &Failure) {
        if let Failure::Store(error) = failure {
            self.damage.note(error);
        }
    }

    /// Runs blocking work.
    pub(super) async fn work<T: Send + 'static>(
        &self,
        partition: &Partition,
        work: impl FnOnce(&PartitionLog) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let _thread = self.threads.acquire().await;
        partition.export(work).await?
    }

    /// Runs work at the lowest priority. It gets no log, because it must hold no lock that an append or a fetch needs.
    pub(super) async fn encode<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let working = AbortOnDropHandle::new(self.encoders.spawn(work));
        working.await.map_err(|_| partition::Error::Stopped)?
    }

    /// Waits for memory, and returns it with the size that the object may have. `None` if the terms allow no more objects.
    async fn reserve(&self, terms: &Terms, units: u32) -> Option<(OwnedSemaphorePermit, u64)> {
        let memory = if terms.is_required { &self.required } else { &self.optional };
        let permit = Arc::clone(memory).acquire_many_owned(units).await.ok()?;
        let segment_bytes = self.sizing.bytes().min(self.store().upload_window());
        let unit_bytes = segment_bytes / u64::from(SEGMENT_UNITS);
        terms.may_begin().then_some((permit, unit_bytes * u64::from(units)))
    }

    /// Waits for the turn of a small read of the store.
    pub(super) async fn turn(&self, terms: &Terms) -> Option<OwnedSemaphorePermit> {
        Some(self.reserve(terms, 1).await?.0)
    }

    fn put(
        self: &Arc<Self>,
        writer: ObjectWriter,
        memory: OwnedSemaphorePermit,
        terms: &Terms,
        earlier: usize,
    ) -> Put {
        let (objects, has_failed) = (Arc::clone(self), Arc::clone(&terms.has_failed));
        let mut retries = if terms.deadline.is_some() { 0 } else { earlier.min(RETRIES_MAX) };
        let priority = terms.priority;
        Put(AbortOnDropHandle::new(platform::spawn(async move {
            let (_memory, object) = (memory, writer.finish());
            loop {
                let attempt =
                    objects.sizing.begin(priority.yields(object.payload.content_length()));
                let store = objects.store().yielding(attempt.yields);
                let result = store.create(&object.name, object.payload.clone()).await;
                objects.sizing.end(attempt, result.is_ok());
                if retries == 0 || !matches!(result, Err(Error::Unavailable { .. })) {
                    has_failed.fetch_or(result.is_err(), Ordering::Relaxed);
                    return result;
                }
                retries -= 1;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        })))
    }

    /// Writes `range` as segments. A small `expected_bytes` lets more PUTs run at a time.
    pub(super) async fn segments(
        self: &Arc<Self>,
        source: &Source,
        mut range: Range<i64>,
        expected_bytes: u64,
        terms: &Terms,
    ) -> Written {
        let units = expected_bytes / (self.sizing.bytes_max / u64::from(2 * SEGMENT_UNITS)) + 1;
        let mut units = u32::try_from(units).unwrap_or(u32::MAX).min(SEGMENT_UNITS);
        let (mut puts, mut unread) = (Vec::new(), None);
        while !range.is_empty() && unread.is_none() {
            let Some((memory, bytes_max)) = self.reserve(terms, units).await else { break };
            match Box::pin(source.section(self, range.clone(), bytes_max, terms.priority)).await {
                Ok(section) => {
                    let mut writer = ObjectWriter::new(Kind::Segment, terms.birth);
                    let extent = writer.add(section);
                    (range.start, units) = (extent.end, SEGMENT_UNITS);
                    puts.push((extent, self.put(writer, memory, terms, puts.len())));
                }
                Err(failure) => unread = Some(failure),
            }
        }
        let mut written = Written::default();
        for (extent, put) in puts {
            written.add(put.ended().await.map(|()| extent));
        }
        Written { failure: written.failure.or(unread), extents: written.extents }
    }

    /// Writes the ranges into shared packs. Each gets one section before any gets another.
    pub(super) async fn packs(
        self: &Arc<Self>,
        ranges: &[(Source, Range<i64>)],
        terms: &Terms,
    ) -> Vec<Written> {
        let mut queue: VecDeque<_> =
            ranges.iter().map(|(_, range)| range.start).enumerate().collect();
        let mut puts = Vec::new();
        while !queue.is_empty() {
            let Some((memory, bytes_max)) = self.reserve(terms, PACK_UNITS).await else { break };
            let mut writer = ObjectWriter::new(Kind::Pack, terms.birth);
            let (mut reads, mut sections) = (FuturesOrdered::new(), Vec::new());
            loop {
                while reads.len() < PARALLEL_SECTIONS
                    && writer.stored_bytes() < bytes_max / 4 * 3
                    && let Some((at, start)) = queue.pop_front()
                {
                    let (source, range) = &ranges[at];
                    let section =
                        source.section(self, start..range.end, bytes_max / 8, terms.priority);
                    reads.push_back(async move { (at, section.await) });
                }
                let Some((at, section)) = reads.next().await else { break };
                let extent = section.map(|section| writer.add(section));
                if let Ok(Extent { end, .. }) = extent
                    && end < ranges[at].1.end
                {
                    queue.push_back((at, end));
                }
                sections.push((at, extent));
            }
            puts.push((sections, (!writer.is_empty()).then(|| self.put(writer, memory, terms, 0))));
        }
        let mut written = vec![Written::default(); ranges.len()];
        for (sections, put) in puts {
            let stored = if let Some(put) = put { put.ended().await } else { Ok(()) };
            for (at, extent) in sections {
                written[at].add(stored.clone().and(extent));
            }
        }
        written
    }
}

//! Streams the batches of consecutive sections in order, while later ones are downloaded and decoded in parallel.
//!
//! The stream ends after its first error, so it never skips a batch. Dropping it cancels its requests.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use jangbu_base::platform::{self, spawn_blocking};
use tokio::task::JoinError;
use tokio_util::task::AbortOnDropHandle;

use crate::proto::Extent;
use crate::section::{BLOCK_BYTES, Batch, SMALL_BYTES, SectionIndex};
use crate::{Error, Result, Store};

const READS_MAX: usize = 16;
const INDEXES_AHEAD: usize = 4;

/// Consecutive batches of one section. Every section in the range yields a chunk, which may be empty.
pub struct Chunk {
    pub index: Arc<SectionIndex>,
    pub batches: Vec<Batch>,
    /// The size of the downloaded blocks.
    pub stored_bytes: u64,
}

/// The batches of `leaves`, which are not pages, that overlap both `offsets` and their extent.
///
/// Reads ahead by `bytes_max` plus one request.
pub fn scan(
    store: &Store,
    mut leaves: Vec<Extent>,
    offsets: Range<i64>,
    bytes_max: usize,
) -> BoxStream<'static, Result<Chunk>> {
    leaves.retain_mut(|leaf| {
        (leaf.start, leaf.end) = (leaf.start.max(offsets.start), leaf.end.min(offsets.end));
        leaf.start < leaf.end
    });
    let (planner, bytes_max) = (store.clone(), bytes_max as u64);
    let read_bytes = (bytes_max / 8).clamp(BLOCK_BYTES as u64, 2 * SMALL_BYTES);
    let planned = stream::iter(leaves)
        .map(move |leaf| spawn(&planner, plan(planner.clone(), leaf, read_bytes).boxed()))
        .buffered(INDEXES_AHEAD)
        .flat_map(|planned| match planned {
            Ok(reads) => stream::iter(reads.into_iter().map(Ok).collect::<Vec<_>>()),
            Err(error) => stream::iter(vec![Err(error)]),
        });
    let (store, planned) = (store.clone(), planned.fuse().boxed());
    let window = Window { store, planned, running: VecDeque::new(), bytes: 0, bytes_max };
    stream::try_unfold(window, Window::advance).boxed()
}

type Task<T> = futures_util::future::BoxFuture<'static, Result<T>>;

/// Starts `work` now, so that it proceeds while the stream is not polled.
fn spawn<T: Send + 'static>(store: &Store, work: Task<T>) -> Task<T> {
    let (store, task) = (store.clone(), AbortOnDropHandle::new(platform::spawn(work)));
    Box::pin(async move { task.await.map_err(|error| interrupted(&store, &error))? })
}

fn interrupted(store: &Store, error: &JoinError) -> Error {
    Error::Unavailable { object: store.url(), reason: error.to_string() }
}

struct Window {
    store: Store,
    planned: BoxStream<'static, Result<Read>>,
    /// Each with its share of `bytes`.
    running: VecDeque<(u64, Task<Chunk>)>,
    bytes: u64,
    bytes_max: u64,
}

impl Window {
    async fn advance(mut self) -> Result<Option<(Chunk, Self)>> {
        while self.bytes <= self.bytes_max && self.running.len() < READS_MAX {
            let Some(read) = self.planned.next().await else { break };
            // An error fills the window, so that nothing after it is requested.
            let bytes = read.as_ref().map_or(u64::MAX, |read| read.bytes);
            let store = self.store.clone();
            let task = spawn(&self.store, Box::pin(async move { read?.run(store).await }));
            self.running.push_back((bytes, task));
            self.bytes = self.bytes.saturating_add(bytes);
        }
        let Some((bytes, task)) = self.running.pop_front() else { return Ok(None) };
        self.bytes = self.bytes.saturating_sub(bytes);
        Ok(Some((task.await?, self)))
    }
}

/// One request.
struct Read {
    leaf: Extent,
    /// `None` for a whole section with its index.
    blocks: Option<(Arc<SectionIndex>, Range<usize>)>,
    /// The memory of its result.
    bytes: u64,
}

async fn plan(store: Store, leaf: Extent, read_bytes: u64) -> Result<Vec<Read>> {
    let bytes = leaf.bytes.max(leaf.stored_bytes);
    if bytes <= SMALL_BYTES {
        return Ok(vec![Read { leaf, blocks: None, bytes }]);
    }
    let index = Arc::new(SectionIndex::load(&store, &leaf).await?);
    let read = |blocks, bytes| Read { leaf, blocks: Some((Arc::clone(&index), blocks)), bytes };
    let wanted = index.find(leaf.start)..index.blocks.partition_point(|b| b.start < leaf.end);
    let (mut reads, mut first, mut bytes) = (Vec::new(), wanted.start, 0);
    for number in wanted.clone() {
        if bytes >= read_bytes {
            reads.push(read(first..number, bytes));
            (first, bytes) = (number, 0);
        }
        bytes += u64::from(index.blocks[number].raw_bytes);
    }
    reads.push(read(first..wanted.end, bytes));
    Ok(reads)
}

impl Read {
    async fn run(self, store: Store) -> Result<Chunk> {
        let leaf = self.leaf;
        let (first, blocks, index) = if let Some((index, numbers)) = self.blocks {
            (numbers.start, index.download(&store, &leaf, numbers).await?, index)
        } else {
            let (index, bytes) = SectionIndex::load_from(&store, &leaf, 0).await?;
            (0, index.split(bytes), Arc::new(index))
        };
        let decoding = spawn_blocking(move || {
            let (mut batches, mut stored_bytes) = (Vec::new(), 0);
            for (number, stored) in (first..).zip(blocks) {
                let block = &index.blocks[number];
                stored_bytes += stored.len() as u64;
                if block.end > leaf.start && block.start < leaf.end {
                    batches.append(&mut index.decode(number, stored)?);
                }
            }
            batches.retain(|batch| batch.end() > leaf.start && batch.start() < leaf.end);
            Ok(Chunk { index, batches, stored_bytes })
        });
        decoding.await.map_err(|error| interrupted(&store, &error))?
    }
}

//! A node's reads of the remote tier: its caches, what fills them, and the damage that they have met.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::remote::Extent;
use jangbu_engine::Entry;
use jangbu_panics::sync::Mutex;
use jangbu_remote::section::{BLOCK_BYTES, SectionIndex};
use jangbu_remote::{Store, index, names};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::cache::{Cache, Load, Unavailable};

const BLOCK_IDLE: Duration = Duration::from_secs(10);
const INDEX_IDLE: Duration = Duration::from_secs(900);
const DAMAGED_MAX: usize = 64;
const ACCEPTED_MAX: usize = 1 << 16;
/// How long damage is reported after the last read that met it.
const DAMAGE_KEPT: Duration = Duration::from_secs(900);
const WARNING_PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct RemoteReads {
    store: Option<Store>,
    pub(super) pages: Arc<Cache<Vec<Extent>>>,
    pub(super) indexes: Arc<Cache<SectionIndex>>,
    pub(super) blocks: Arc<Cache<Vec<Entry>>>,
    /// By object name and position: when it was last met, and the error.
    damaged: Mutex<BTreeMap<(String, u64), (Instant, String)>>,
    /// The nonces of the objects whose loss an operator has accepted. Reads meet them until the tier has been replaced.
    accepted: Mutex<BTreeSet<u64>>,
    warned: Mutex<Option<Instant>>,
}

impl RemoteReads {
    pub fn new(store: Option<Store>, cache_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            pages: Cache::new(cache_bytes / 16, store.clone()),
            indexes: Cache::new(cache_bytes / 16, store.clone()),
            blocks: Cache::new(cache_bytes / 8 * 7, store.clone()),
            store,
            damaged: Mutex::default(),
            accepted: Mutex::default(),
            warned: Mutex::default(),
        })
    }

    /// The errors of recent reads that met a missing or damaged object. Each names the object.
    pub fn damaged(&self) -> Vec<String> {
        let (damaged, accepted) = (self.damaged.lock(), self.accepted.lock());
        let mut by_name: BTreeMap<_, _> =
            damaged.iter().map(|(key, met)| (&key.0, &met.1)).collect();
        by_name.retain(|name, _| {
            names::parse_data(name).is_none_or(|(_, id)| !accepted.contains(&id.nonce))
        });
        by_name.into_values().cloned().collect()
    }

    /// Forgets them until a read meets them again, and the `accepted` ones for good.
    pub fn forget_damage(&self, accepted: &[jangbu_remote::proto::ObjectId]) {
        self.damaged.lock().clear();
        let mut known = self.accepted.lock();
        if known.len() + accepted.len() > ACCEPTED_MAX {
            known.clear();
        }
        known.extend(accepted.iter().take(ACCEPTED_MAX).map(|id| id.nonce));
    }

    /// The blocks that are worth reading ahead. More would only queue before the misses of other readers.
    pub(super) fn depth_max(&self) -> usize {
        let window = self.store.as_ref().map_or(u64::MAX, Store::download_window);
        (usize::try_from(window).unwrap_or(usize::MAX) / BLOCK_BYTES).saturating_mul(2)
    }

    pub fn cached_bytes(&self) -> usize {
        self.pages.bytes() + self.indexes.bytes() + self.blocks.bytes()
    }

    /// Evicts the cached records, for a process that is short of memory.
    pub fn clear(&self) {
        self.blocks.age(Duration::ZERO);
    }

    /// Releases what readers no longer use. To be called periodically.
    pub fn age(&self) {
        self.pages.age(INDEX_IDLE);
        self.indexes.age(INDEX_IDLE);
        self.blocks.age(BLOCK_IDLE);
        self.damaged.lock().retain(|_, (met, _)| met.elapsed() < DAMAGE_KEPT);
    }

    pub(super) fn load_page(self: &Arc<Self>, page: Extent) -> Load<Vec<Extent>> {
        self.load(page, u64::MAX, move |store| async move { index::load_page(&store, &page).await })
    }

    pub(super) fn load_index(self: &Arc<Self>, segment: Extent) -> Load<SectionIndex> {
        self.load(segment, u64::MAX, move |store| async move {
            SectionIndex::load(&store, &segment).await
        })
    }

    /// A load for each of the blocks `numbers`. They share one request, but a damaged block fails alone.
    pub(super) fn load_blocks(
        self: &Arc<Self>,
        segment: Extent,
        index: &Arc<SectionIndex>,
        numbers: Range<usize>,
    ) -> Vec<Load<Vec<Entry>>> {
        let (response, Range { start, end }) = (Arc::new(OnceCell::new()), numbers);
        let load = |number: usize| {
            let (response, index) = (Arc::clone(&response), Arc::clone(index));
            self.load(segment, index.blocks[number].position, move |store| async move {
                let download = || index.download(&store, &segment, start..end);
                let stored = match response.get_or_init(download).await {
                    Ok(blocks) => blocks[number - start].clone(),
                    Err(error) => return Err(error.clone()),
                };
                spawn_blocking(move || index.entries(number, stored)).await.map_err(|error| {
                    let (object, reason) = (store.url_of(&names::of(&segment)), error.to_string());
                    jangbu_remote::Error::Unavailable { object, reason }
                })?
            })
        };
        (start..end).map(load).collect()
    }

    fn load<V: Send + 'static, F: Future<Output = jangbu_remote::Result<V>> + Send + 'static>(
        self: &Arc<Self>,
        extent: Extent,
        position: u64,
        read: impl FnOnce(Store) -> F + Send + 'static,
    ) -> Load<V> {
        let (this, store) = (Arc::clone(self), self.store.clone());
        Box::pin(async move {
            let store = store.ok_or_else(|| this.failed("this node has no --object-store"))?;
            let place = (names::of(&extent), position);
            match read(store).await {
                Ok(value) => {
                    this.damaged.lock().remove(&place);
                    Ok(value)
                }
                Err(error) if error.is_damage() => Err(this.damage(place, &error.to_string())),
                Err(error) => Err(this.failed(&error.to_string())),
            }
        })
    }

    fn damage(&self, place: (String, u64), error: &str) -> Unavailable {
        let mut damaged = self.damaged.lock();
        if damaged.len() >= DAMAGED_MAX && !damaged.contains_key(&place) {
            return self.failed(error);
        }
        if damaged.insert(place, (Instant::now(), error.to_owned())).is_none() {
            jangbu_log::error!(%error, "tiered records are unreadable; run `jangbu backup verify`");
        }
        Unavailable::Failed(error.into())
    }

    pub(super) fn failed(&self, error: &str) -> Unavailable {
        let mut warned = self.warned.lock();
        if warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
            *warned = Some(Instant::now());
            jangbu_log::warn!(%error, "cannot read the remote tier; its consumers wait");
        }
        Unavailable::Failed(error.into())
    }
}

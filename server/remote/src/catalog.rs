//! The catalog: the chain of every partition, stored as a numbered series of manifests.
//!
//! Invariants:
//! - Creating the next manifest commits a version and fences every other writer.
//! - A version is a full manifest and at most [`DELTAS_MAX`] deltas.
//! - An object enters only a version above its birth, and only while the floor is not above that.
//!   The collector (`gc.rs`) relies on both.
//! - A sequence number is not used again, even if the store has lost its manifest.

mod admission;
mod delta;
mod newest;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use jangbu_base::history::Run;
use jangbu_boxed::boxed;
use uuid::Uuid;

use self::admission::Verdict;
pub use self::delta::{apply, diff};
pub(crate) use self::newest::is_superseded;
pub use self::newest::{newest_after, search_after, sequences};
use crate::proto::{Chain, ChainChange, Expiry, Findings, Manifest, PartitionKey};
use crate::{Error, Result, Store, names, points, record};

pub const DELTAS_MAX: u64 = 63;
/// What reading one more manifest costs, in extents. A catalog this small is always written in full.
const REQUEST_WEIGHT: usize = 32;
const PARALLEL_READS: usize = 16;

/// A partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    pub topic_id: Uuid,
    pub partition: i32,
}

impl Key {
    pub fn parse(key: &PartitionKey) -> Option<Self> {
        Some(Self { topic_id: Uuid::from_slice(&key.topic_id).ok()?, partition: key.partition })
    }
}

impl From<Key> for PartitionKey {
    fn from(key: Key) -> Self {
        Self { topic_id: key.topic_id.as_bytes().to_vec(), partition: key.partition }
    }
}

/// What a commit changes. Other partitions keep their chains.
#[derive(Clone, Debug, Default)]
pub struct Update {
    pub chains: Vec<(Key, Chain)>,
    pub removed: Vec<Key>,
    /// Raises the floor, at most to the sequence number before the commit, unless a chain is refused.
    pub floor: Option<u64>,
    /// Writes a manifest that depends on no earlier one.
    pub full: bool,
    /// What the manifest carries besides its chains.
    pub writer: Option<Run>,
    pub expiry: Option<Expiry>,
    pub findings: Option<Findings>,
}

/// A chain that a commit left out.
#[derive(Clone, Debug)]
pub struct Refused {
    pub key: Key,
    pub reason: String,
}

/// One version of the catalog. Clones share their chains.
#[derive(Clone, Debug)]
pub struct Catalog {
    store: Store,
    /// The newest manifest, without its changes.
    head: Manifest,
    chains: BTreeMap<Key, Arc<Chain>>,
    /// The weight of the deltas since the full manifest.
    deltas: usize,
    damage: Option<Error>,
    copied: BTreeSet<Key>,
    has_admitted_damage: bool,
    /// Of the newest manifest that was read or written.
    writer: Option<Run>,
}

impl Catalog {
    pub(crate) fn empty(store: &Store) -> Self {
        let (head, chains) = Default::default();
        Self {
            store: store.clone(),
            head,
            chains,
            deltas: 0,
            damage: None,
            copied: BTreeSet::new(),
            has_admitted_damage: false,
            writer: None,
        }
    }

    /// Replaces a chain by an equivalent one, for a reader.
    pub(crate) fn substitute(&mut self, key: Key, chain: Chain) {
        self.chains.insert(key, Arc::new(chain));
    }

    /// As [`Self::load`], for a writer that has committed version `known`. While the store has that or a later one, it lists
    /// no points.
    #[boxed]
    pub async fn resume(store: &Store, known: u64) -> Result<Self> {
        if let Some(before) = known.checked_sub(1)
            && let Some(newest) = newest_after(store, before).await?
        {
            match Self::load_at(store, newest).await {
                Err(error) if error.is_damage() => {}
                loaded => return loaded,
            }
        }
        let mut catalog = Self::load(store).await?;
        if catalog.sequence() < known {
            catalog.abandon_until(known);
        }
        Ok(catalog)
    }

    /// Continues after `last`, without the versions in between.
    fn abandon_until(&mut self, last: u64) {
        let head = std::mem::take(&mut self.head);
        let is_adjacent = head.abandoned_end == head.sequence.saturating_add(1);
        self.head = Manifest {
            sequence: last,
            id: 0,
            abandoned_start: if is_adjacent { head.abandoned_start } else { head.sequence + 1 },
            abandoned_end: last.saturating_add(1),
            ..head
        };
    }

    /// Loads the newest version, to continue it. If that is damaged or missing, the chains are
    /// those of the newest readable point, or none, and [`Self::damage`] names the object.
    #[boxed]
    pub async fn load(store: &Store) -> Result<Self> {
        let points = points::list(store).await?;
        let listed = sequences(store).await?;
        let Some(newest) = listed.last().copied().max(points.last().map(|p| p.manifest)) else {
            return Self::without_manifests(store).await;
        };
        let (mut unreadable, damage) = match Self::replay(store, newest).await {
            Ok(catalog) => return Ok(catalog),
            Err((sequence, error)) if error.is_damage() => (sequence, error),
            Err((_, error)) => return Err(error),
        };
        // Only the objects of a point are certain to have survived the collector.
        let mut catalog = Self::empty(store);
        for point in points.into_iter().rev() {
            if point.manifest >= unreadable || listed.binary_search(&point.manifest).is_err() {
                continue;
            }
            match Self::replay(store, point.manifest).await {
                Ok(readable) => {
                    catalog = readable;
                    break;
                }
                Err((sequence, error)) if error.is_damage() => unreadable = sequence,
                Err((_, error)) => return Err(error),
            }
        }
        catalog.abandon_until(newest);
        Ok(Self { damage: Some(damage), ..catalog })
    }

    /// An empty catalog that all existing objects can enter.
    async fn without_manifests(store: &Store) -> Result<Self> {
        let listed = store.list(names::DATA).await?;
        let ids = listed.iter().filter_map(|object| names::parse_data(&object.name));
        let mut catalog = Self::empty(store);
        catalog.head.sequence = ids.map(|(_, id)| id.birth).max().unwrap_or(0);
        // The births may be those of a concurrent writer, whose versions must not be continued.
        match sequences(store).await?.last() {
            Some(&newest) => Self::load_at(store, newest).await,
            None => Ok(catalog),
        }
    }

    /// Loads exactly this version.
    #[boxed]
    pub async fn load_at(store: &Store, sequence: u64) -> Result<Self> {
        Self::replay(store, sequence).await.map_err(|(_, error)| error)
    }

    /// Fails with the sequence number of the manifest that it could not use.
    async fn replay(store: &Store, sequence: u64) -> std::result::Result<Self, (u64, Error)> {
        let last = read_manifest(store, sequence).await.map_err(|error| (sequence, error))?;
        let mut catalog = Self::empty(store);
        let mut earlier = read_manifests(store, last.base..sequence);
        while let Some((at, manifest)) = earlier.next().await {
            manifest.and_then(|manifest| catalog.advance(manifest)).map_err(|error| (at, error))?;
        }
        catalog.advance(last).map_err(|error| (sequence, error))?;
        Ok(catalog)
    }

    /// Applies a full manifest or the next delta. After an error only a full manifest applies.
    pub(crate) fn advance(&mut self, mut manifest: Manifest) -> Result<()> {
        let name = names::manifest(manifest.sequence);
        let misfit = || self.store.damaged(&name, "it does not continue the manifest before it");
        let previous = std::mem::take(&mut self.head);
        if manifest.base == manifest.sequence {
            (self.chains, self.deltas) = Default::default();
        } else if manifest.parent == previous.id {
            self.deltas += delta_weight(&manifest.changes);
        } else {
            return Err(misfit());
        }
        for change in std::mem::take(&mut manifest.changes) {
            let key = change.key.as_ref().and_then(Key::parse).ok_or_else(misfit)?;
            let old = self.chains.remove(&key);
            if change.chain.is_some() {
                self.chains
                    .insert(key, Arc::new(apply(old.as_deref(), change).ok_or_else(misfit)?));
            }
        }
        let unnamed = Run { ticks: manifest.sequence, ..Run::default() };
        (self.writer, self.head) = (manifest.writer.or(Some(unnamed)), manifest);
        Ok(())
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The number of this version, which is the birth of new objects. 0 before the first commit.
    pub fn sequence(&self) -> u64 {
        self.head.sequence
    }

    pub fn floor(&self) -> u64 {
        self.head.floor
    }

    /// The newest manifest, without its changes.
    pub fn head(&self) -> &Manifest {
        &self.head
    }

    /// Whether the store had the version that it continues. If not, the store is new, or has lost manifests.
    pub fn is_stored(&self) -> bool {
        self.head.id != 0
    }

    /// Who wrote the newest readable manifest. One that names no writer has run 0, and its sequence number as the tick.
    pub fn writer(&self) -> Option<Run> {
        self.writer
    }

    /// Whether the last commit has met a damaged or missing object.
    pub fn has_admitted_damage(&self) -> bool {
        self.has_admitted_damage
    }

    /// Why [`Self::load`] fell back to an older version; `None` after the next commit.
    pub fn damage(&self) -> Option<&Error> {
        self.damage.as_ref()
    }

    /// Whether the last commit has changed the chain that it was given, by replacing objects with copies.
    pub fn has_copied(&self, key: Key) -> bool {
        self.copied.contains(&key)
    }

    pub fn chain(&self, key: Key) -> Option<&Chain> {
        self.chains.get(&key).map(Arc::as_ref)
    }

    pub fn chains(&self) -> &BTreeMap<Key, Arc<Chain>> {
        &self.chains
    }

    /// Commits the next version. Returns the chains that it left out, because they have a gap or
    /// refer to a pack that may have been collected.
    ///
    /// # Errors
    /// After an error or a cancellation `self` is unchanged, and the manifest may or may not exist.
    /// [`Error::Exists`] means that `self` is outdated and must be loaded again.
    #[boxed]
    pub async fn commit(&mut self, update: Update) -> Result<Vec<Refused>> {
        let sequence = self.sequence().saturating_add(1);
        let (mut chains, mut changes, mut refused) = (self.chains.clone(), Vec::new(), Vec::new());
        let (mut copied, mut has_admitted_damage) = (BTreeSet::new(), false);
        for (key, verdict) in admission::admit_all(self, update.chains).await? {
            match verdict {
                Verdict::Admitted { chain, has_copies, has_damage } => {
                    has_admitted_damage |= has_damage;
                    copied.extend(has_copies.then_some(key));
                    changes.push(diff(key, chains.get(&key).map(Arc::as_ref), &chain));
                    chains.insert(key, Arc::new(chain));
                }
                Verdict::Refused(reason) => refused.push(Refused { key, reason }),
            }
        }
        for key in update.removed {
            if chains.remove(&key).is_some() {
                changes.push(ChainChange { key: Some(key.into()), ..ChainChange::default() });
            }
        }
        let floor = update.floor.filter(|_| refused.is_empty()).unwrap_or(0);
        let mut head = Manifest {
            sequence,
            id: names::new_id(0).nonce | 1,
            parent: self.head.id,
            floor: floor.min(self.sequence()).max(self.floor()),
            writer: update.writer,
            expiry: update.expiry,
            findings: update.findings,
            ..self.head.clone()
        };
        let mut deltas = self.deltas + delta_weight(&changes);
        let outgrown = deltas >= chains.values().map(|chain| weight(chain)).sum::<usize>();
        if update.full || outgrown || head.parent == 0 || sequence - head.base > DELTAS_MAX {
            (head.base, head.parent, deltas) = (sequence, 0, 0);
            changes = chains.iter().map(|(key, chain)| diff(*key, None, chain)).collect();
        }
        let name = names::manifest(sequence);
        newest::mark(&self.store, sequence).await?;
        record::write(&self.store, &name, Manifest { changes, ..head.clone() }).await?;
        // The name is also free once the collector has deleted a successor's manifest.
        if is_superseded(&self.store, sequence).await? {
            return Err(Error::Exists { object: self.store.url_of(&name) });
        }
        (self.head, self.chains, self.deltas, self.damage) = (head, chains, deltas, None);
        (self.copied, self.has_admitted_damage) = (copied, has_admitted_damage);
        self.writer = update.writer.or(Some(Run { ticks: sequence, ..Run::default() }));
        Ok(refused)
    }
}

fn weight(chain: &Chain) -> usize {
    1 + chain.extents.len() + chain.retired.len()
}

fn delta_weight(changes: &[ChainChange]) -> usize {
    REQUEST_WEIGHT + changes.iter().map(|c| c.chain.as_ref().map_or(1, weight)).sum::<usize>()
}

pub(crate) async fn read_manifest(store: &Store, sequence: u64) -> Result<Manifest> {
    let name = names::manifest(sequence);
    let manifest: Manifest = record::read(store, &name).await?;
    let bases = sequence.saturating_sub(DELTAS_MAX)..=sequence;
    if manifest.sequence != sequence || !bases.contains(&manifest.base) {
        return Err(store.damaged(&name, "it holds another manifest"));
    }
    Ok(manifest)
}

/// Reads in parallel and yields in order.
pub(crate) fn read_manifests(
    store: &Store,
    sequences: std::ops::Range<u64>,
) -> BoxStream<'_, (u64, Result<Manifest>)> {
    let read = move |sequence| async move { (sequence, read_manifest(store, sequence).await) };
    stream::iter(sequences).map(read).buffered(PARALLEL_READS).boxed()
}

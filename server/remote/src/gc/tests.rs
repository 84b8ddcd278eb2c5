//! A model of backup rounds over a store with faults: whatever writers and collectors do, every
//! listed point is whole, and in the end nothing else is left.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use uuid::Uuid;

use super::*;
use crate::catalog::{Key, Update};
use crate::index::{ALL, CopyTarget};
use crate::proto::{Point, Window};
use crate::section::{ObjectWriter, SectionWriter};
use crate::testing::{Fault, Memory, batch};
use crate::verify::{self, Progress};

struct Random(AtomicU64);

impl Random {
    fn new(seed: u64) -> Self {
        Self(AtomicU64::new(seed << 32))
    }

    fn below(&self, end: u8) -> u8 {
        let mut hasher = DefaultHasher::new();
        self.0.fetch_add(1, Ordering::Relaxed).hash(&mut hasher);
        hasher.finish().to_le_bytes()[0] % end
    }
}

pub(crate) fn key(partition: i32) -> Key {
    Key { topic_id: Uuid::from_u128(1), partition }
}

/// Appends one record, in an object of its own. Its timestamp is its offset.
pub(crate) async fn append(store: &Store, chain: &mut Chain, kind: Kind, birth: u64) -> Result<()> {
    let mut section = SectionWriter::new(key(0).into(), chain.end, 0);
    section.push(batch(chain.end, 1, 1, chain.end, 100)).unwrap();
    let mut writer = ObjectWriter::new(kind, birth);
    chain.end += 1;
    chain.extents.push(writer.add(section.finish(chain.end, &[])));
    let object = writer.finish();
    store.create(&object.name, object.payload).await
}

pub(crate) async fn segments(store: &Store, count: usize, birth: u64) -> Chain {
    let mut chain = Chain::default();
    for _ in 0..count {
        append(store, &mut chain, Kind::Segment, birth).await.unwrap();
    }
    Index::new(store.clone()).fold(&mut chain.extents, birth).await.unwrap();
    chain
}

/// A cluster whose clock advances by a millisecond per round.
struct World {
    memory: Memory,
    /// Without faults.
    store: Store,
    random: Random,
    catalog: Catalog,
    collector: Collector,
    now_ms: i64,
    /// What every attempted point must hold.
    model: BTreeMap<PointId, Catalog>,
}

impl World {
    /// Large enough for deltas and pages.
    async fn new(seed: u64) -> Self {
        let memory = Memory::new();
        let store = memory.view().store();
        let mut catalog = Catalog::load(&memory.store()).await.unwrap();
        let mut chains: Vec<_> = (3..200).map(|idle| (key(idle), Chain::default())).collect();
        chains.push((key(0), segments(&store, 60, 0).await));
        catalog.commit(Update { chains, ..Update::default() }).await.unwrap();
        let (collector, model) = Default::default();
        Self { memory, store, random: Random::new(seed), catalog, collector, now_ms: 0, model }
    }

    async fn change(&self, mut chain: Chain) -> Result<Chain> {
        let (store, birth) = (self.catalog.store(), self.catalog.sequence());
        let index = Index::new(store.clone());
        let amount = i64::from(self.random.below(8));
        match self.random.below(10) {
            0 => {
                let start = chain.start + amount;
                index::trim(&mut chain, start);
            }
            1 => chain.extents = index.truncate(&chain.extents, chain.end - amount).await?,
            2..=5 => {
                let end = chain.end;
                chain.extents = index::sealed(&chain.extents).to_vec();
                chain.end = chain.extents.last().map_or(chain.start, |last| last.end);
                while chain.end <= end + 1 {
                    append(store, &mut chain, Kind::Segment, birth).await?;
                }
            }
            _ => append(store, &mut chain, Kind::Pack, birth).await?,
        }
        chain.end = chain.extents.last().map_or(chain.start, |last| last.end);
        index.fold(&mut chain.extents, birth).await?;
        Ok(chain)
    }

    async fn round(&mut self) -> Result<()> {
        let mut update = Update::default();
        for key in (0..3).map(key) {
            let chain = self.catalog.chain(key).cloned().unwrap_or_default();
            update.chains.push((key, self.change(chain).await?));
        }
        update.removed.extend((self.random.below(16) == 0).then(|| key(2)));
        update.floor = (self.random.below(3) > 0).then_some(u64::MAX);
        self.commit(update).await
    }

    async fn commit(&mut self, update: Update) -> Result<()> {
        self.now_ms += 1;
        let refused = self.catalog.commit(update).await?;
        assert!(refused.is_empty(), "{refused:?}");
        let manifest = self.catalog.sequence();
        let point = Point { manifest, time_ms: self.now_ms, ..Point::default() };
        self.model.insert(PointId::of(&point), self.catalog.clone());
        points::write(self.catalog.store(), &point).await.map(drop)
    }

    async fn idle(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.commit(Update { floor: Some(u64::MAX), ..Update::default() }).await.unwrap();
        }
    }

    fn policy(&self, retention_ms: u64) -> Policy {
        let window = Window { retention_ms, hourly_ms: 0 };
        Policy { now_ms: self.now_ms, window, kept: 1, ..Policy::default() }
    }

    async fn collect(&mut self, retention_ms: u64) -> Result<Report> {
        let policy = self.policy(retention_ms);
        self.collector.collect(&self.catalog, &policy).await
    }

    fn data(&self) -> BTreeSet<String> {
        self.memory.names().into_iter().filter(|name| name.starts_with(names::DATA)).collect()
    }

    async fn reached(&self, catalog: &Catalog) -> BTreeSet<String> {
        let (index, mut reached) = (Index::new(self.store.clone()), BTreeSet::new());
        let mut stack: Vec<_> = catalog.chains().values().flat_map(|c| c.extents.clone()).collect();
        while let Some(extent) = stack.pop() {
            reached.insert(names::of(&extent));
            if index::is_page(&extent) {
                stack.extend(index.children(&extent).await.unwrap());
            }
        }
        reached
    }

    async fn assert_points(&self) {
        let data = self.data();
        for id in points::list(&self.store).await.unwrap() {
            let loaded = Catalog::load_at(&self.store, id.manifest).await.unwrap();
            assert_eq!(loaded.chains(), self.model[&id].chains());
            assert_eq!(self.reached(&loaded).await.difference(&data).next(), None, "{id:?}");
        }
    }

    async fn bad_objects(&self) -> Vec<String> {
        let points = points::list(&self.store).await.unwrap();
        let report = verify::verify(&self.store, &points, &Progress::default()).await.unwrap();
        report.problems.iter().map(Error::to_string).collect()
    }

    fn damage(&self, name: &str) {
        let mut bytes = self.memory.read(name).unwrap().to_vec();
        let at = bytes.len() * usize::from(self.random.below(128)) / 128;
        bytes[at] ^= 1;
        self.memory.write(name, bytes.into());
    }
}

#[tokio::test(start_paused = true)]
async fn points_stay_whole_under_faults_and_former_leaders_and_no_garbage_remains() {
    for (seed, window) in [(1, 0), (2, 5), (3, 12), (4, 40)] {
        let (mut world, faults) = (World::new(seed).await, Random::new(seed + 100));
        world.memory.set_hook(move |_, _| match faults.below(128) {
            0 | 1 => Fault::Fail,
            2 => Fault::LoseReply,
            3 => Fault::Late(Duration::from_millis(1500)),
            _ => Fault::None,
        });
        let mut former = world.catalog.clone();
        for step in 1..=150 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let result = match world.random.below(16) {
                0 => {
                    former = world.catalog.clone();
                    Ok(())
                }
                1 if former.sequence() < world.catalog.sequence() => {
                    former.commit(Update::default()).await.unwrap_err();
                    Ok(())
                }
                2 => Collector::default().collect(&former, &world.policy(window)).await.map(drop),
                3..=6 => world.collect(window).await.map(drop),
                _ => world.round().await,
            };
            if let Err(error) = result {
                assert!(!error.is_damage(), "seed {seed}: {error}");
                world.catalog = Catalog::load(world.catalog.store()).await.unwrap_or(world.catalog);
            }
            if step % 25 == 0 {
                world.assert_points().await;
            }
        }
        world.memory.set_hook(|_, _| Fault::None);
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(world.model.len() > 40, "seed {seed}: {} points", world.model.len());
        assert_eq!(world.bad_objects().await, [""; 0]);
        world.catalog = Catalog::load(&world.store).await.unwrap();
        world.idle(2).await;
        assert_eq!(world.collect(0).await.unwrap().retained.len(), 1);
        assert_eq!(world.data(), world.reached(&world.catalog).await, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_orphan_goes_within_the_window_and_cannot_enter_unnoticed_afterwards() {
    let mut world = World::new(1).await;
    world.idle(100).await;
    world.collect(90).await.unwrap();
    let (before, birth) = (world.data(), world.catalog.sequence());
    let mut late = segments(&world.store, 31, birth).await;
    assert_eq!(world.collect(90).await.unwrap().objects, 0, "it may still be committed");
    world.idle(2).await;
    let gets = world.catalog.store().stats().gets;
    world.collect(90).await.unwrap();
    assert!(world.catalog.store().stats().gets - gets < 35, "it read old manifests");
    assert_eq!(world.data(), before);

    let mut chains = vec![(key(1), late.clone())];
    append(&world.store, &mut late, Kind::Segment, birth + 2).await.unwrap();
    Index::new(world.store.clone()).fold(&mut late.extents, birth + 2).await.unwrap();
    chains.push((key(2), late));
    let refused = world.catalog.commit(Update { chains, ..Update::default() }).await.unwrap();
    assert!(refused.is_empty() && world.catalog.has_admitted_damage());
    let mut packs = Chain::default();
    append(&world.store, &mut packs, Kind::Pack, birth).await.unwrap();
    let update = Update { chains: vec![(key(3), packs)], ..Update::default() };
    assert_eq!(world.catalog.commit(update).await.unwrap()[0].key, key(3));
}

#[tokio::test(start_paused = true)]
async fn any_bad_object_is_named_and_costs_neither_other_objects_nor_later_backups() {
    let mut world = World::new(5).await;
    world.idle(1).await;
    for _ in 0..7 {
        world.round().await.unwrap();
    }
    let (intact, needed) = (world.memory.fork(), world.reached(&world.catalog).await);
    let is_chosen = |(at, name): &(usize, String)| {
        name.starts_with(names::MANIFESTS)
            || name.ends_with("page")
            || at.is_multiple_of(16) && needed.contains(name)
    };
    for (at, name) in intact.names().into_iter().enumerate().filter(is_chosen) {
        world.memory = intact.fork();
        world.store = world.memory.store();
        if at.is_multiple_of(2) {
            world.damage(&name)
        } else {
            world.memory.remove(&name)
        }
        let bad = world.bad_objects().await;
        assert!(bad.len() == 1 && bad[0].contains(&name), "{name}: {bad:?}");

        (world.catalog, world.collector) =
            (Catalog::load(&world.store).await.unwrap(), Collector::default());
        assert!(world.catalog.damage().is_none_or(|error| error.to_string().contains(&name)));
        world.commit(Update::default()).await.unwrap();
        Catalog::load_at(&world.store, world.catalog.sequence()).await.unwrap();
        world.collect(0).await.unwrap();
        assert_eq!(needed.difference(&world.data()).find(|lost| **lost != name), None, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn thinning_leaves_whole_points_and_deletes_what_only_the_others_need() {
    const DAY_MS: u64 = 86_400_000;
    for seed in 1..=3 {
        let mut world = World::new(seed).await;
        let window = Window { retention_ms: 365 * DAY_MS, hourly_ms: 8 * DAY_MS };
        for step in 1..=160 {
            // Three points an hour, with a pause of a week after every fortieth.
            world.now_ms += if step % 40 == 0 { 7 * 86_400_000 } else { 1_200_000 };
            world.round().await.unwrap();
            if step % 20 == 0 {
                let policy = Policy { window, ..world.policy(0) };
                let report = world.collector.collect(&world.catalog, &policy).await.unwrap();
                assert_eq!(report.damage, []);
                world.assert_points().await;
            }
        }
        let (kept, mut needed) = (points::list(&world.store).await.unwrap(), BTreeSet::new());
        for id in &kept {
            needed.extend(world.reached(&world.model[id]).await);
        }
        assert!((10..30).contains(&kept.len()), "seed {seed}: {kept:?}");
        let (garbage, manifests) =
            (world.data().len() - needed.len(), catalog::sequences(&world.store));
        assert!(garbage < needed.len() / 4, "seed {seed}: {garbage} beside {}", needed.len());
        assert!(manifests.await.unwrap().len() < 120, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_writer_resumes_without_listing_old_versions_and_never_reuses_a_lost_one() {
    let mut world = World::new(1).await;
    world.idle(5).await;
    let older = world.memory.fork();
    world.idle(5).await;
    let (store, known) = (world.memory.store(), world.catalog.sequence());
    assert_eq!(Catalog::resume(&store, known - 1).await.unwrap().sequence(), known);
    assert_eq!(store.stats().lists, 1);
    let mut resumed = Catalog::resume(&older.store(), known).await.unwrap();
    assert!(!resumed.is_stored());
    resumed.commit(Update::default()).await.unwrap();
    let loaded = Catalog::load(&older.store()).await.unwrap();
    assert_eq!((loaded.sequence(), loaded.chains()), (known + 1, world.catalog.chains()));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_segment_is_named_and_not_copied() {
    let memory = Memory::new();
    let (from, to) = (memory.store().for_cluster("a"), memory.store().for_cluster("b"));
    let chain = segments(&from, 1, 0).await;
    let name = memory.names().remove(0);
    let mut bytes = memory.read(&name).unwrap().to_vec();
    bytes[30] ^= 1;
    memory.write(&name, bytes.into());
    let target = CopyTarget { store: &to, birth: 0, salt: 1, progress: &|_| {}, gaps: None };
    let error = Index::new(from).copy(&chain.extents, target).await.unwrap_err();
    assert!(error.is_damage() && error.to_string().contains(&name), "{error}");
    assert_eq!(memory.names(), [name]);
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_trimmed_tree_stands_alone_and_is_the_same_each_time() {
    let root = Memory::new().store();
    let (from, to) = (root.for_cluster("a"), root.for_cluster("b"));
    let mut chain = segments(&from, 1024 + 33, 7).await;
    assert_eq!(Vec::from_iter(chain.extents.iter().map(|extent| extent.level)), [2, 1, 0]);
    index::trim(&mut chain, 980);
    let target = CopyTarget { store: &to, birth: 0, salt: 1, progress: &|_| {}, gaps: None };
    let source = Index::new(from);
    let copy = source.copy(&chain.extents, target).await.unwrap();
    assert_eq!(source.copy(&chain.extents, target).await.unwrap(), copy);
    let leaves = Index::new(to.clone()).leaves(&copy, ALL).await.unwrap();
    assert!(leaves.iter().map(|leaf| leaf.start).eq(980..1057));
    assert_eq!(to.list(names::DATA).await.unwrap().len(), leaves.len() + 4);
}

#[tokio::test(start_paused = true)]
async fn a_tier_that_went_back_in_time_enters_as_copies_of_what_the_catalog_has_dropped() {
    let mut world = World::new(1).await;
    let stale = world.catalog.chain(key(0)).unwrap().clone();
    let set = |chain: &Chain| Update { chains: vec![(key(0), chain.clone())], ..Update::default() };
    let mut trimmed = stale.clone();
    index::trim(&mut trimmed, 5);
    world.commit(set(&trimmed)).await.unwrap();
    world.idle(2).await;
    let (before, former) = (world.data().len(), world.catalog.clone());

    world.commit(set(&stale)).await.unwrap();
    assert!(world.catalog.has_copied(key(0)));
    assert_eq!(world.data().len(), before + 5 + 1, "five segments and their page");
    // A pass that began before the commit deletes the originals.
    assert_eq!(Collector::default().collect(&former, &world.policy(0)).await.unwrap().objects, 5);
    assert_eq!(world.bad_objects().await, [""; 0]);
    let extents = &world.catalog.chain(key(0)).unwrap().extents;
    let leaves = Index::new(world.store.clone()).leaves(extents, ALL).await.unwrap();
    assert!(leaves.iter().map(|leaf| leaf.start).eq(0..60));

    world.commit(set(&stale)).await.unwrap();
    assert!(world.catalog.has_admitted_damage());
    assert_eq!(world.bad_objects().await.len(), 5, "only the deleted segments are lost");
}

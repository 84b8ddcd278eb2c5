//! Checks of a catalog against a store in memory that loses objects.

use super::*;
use crate::catalog::Update;
use crate::gc::tests::{append, key, segments};
use crate::points::{self, PointId};
use crate::proto::Point;
use crate::proto::extent::Kind;
use crate::testing::{Fault, Memory};

const ALL: Budget = Budget { sections: 1000, bytes: 1 << 20 };

/// Partition 0 has a page and eight segments. Each of ten points replaces the pack of partition 1.
async fn backup() -> (Memory, Catalog, Vec<PointId>, Vec<String>) {
    let memory = Memory::new();
    let store = memory.store();
    let mut catalog = Catalog::load(&store).await.unwrap();
    let (mut chains, mut packs) = (vec![(key(0), segments(&store, 40, 0).await)], Vec::new());
    for time_ms in 1..=10 {
        let mut chain = Chain::default();
        append(&store, &mut chain, Kind::Pack, catalog.sequence()).await.unwrap();
        packs.push(names::of(&chain.extents[0]));
        chains.push((key(1), chain));
        let chains = std::mem::take(&mut chains);
        catalog.commit(Update { chains, ..Update::default() }).await.unwrap();
        let point = Point { manifest: catalog.sequence(), time_ms, ..Point::default() };
        points::write(&store, &point).await.unwrap();
    }
    (memory, catalog, points::list(&store).await.unwrap(), packs)
}

async fn segment(catalog: &Catalog, offset: i64) -> String {
    let (index, chain) = (Index::new(catalog.store().clone()), catalog.chain(key(0)).unwrap());
    names::of(&index.leaves(&chain.extents, offset..offset + 1).await.unwrap()[0])
}

fn offsets(checked: &Checked) -> Vec<i64> {
    checked.lost.iter().map(|lost| lost.extent.start).collect()
}

#[tokio::test(start_paused = true)]
async fn missing_truncated_and_corrupt_objects_are_found_by_either_method() {
    let (memory, catalog, ..) = backup().await;
    let [missing, short, corrupt] =
        [segment(&catalog, 3).await, segment(&catalog, 20).await, segment(&catalog, 35).await];
    memory.remove(&missing);
    memory.write(&short, memory.read(&short).unwrap().slice(..50));
    memory.write(&corrupt, memory.read(&corrupt).unwrap().iter().map(|byte| !byte).collect());
    let (store, none) = (catalog.store(), &Findings::default());
    for mut audit in
        [Audit::by_listing(store, none).await.unwrap(), Audit::by_requests(store, none, 99)]
    {
        let checked = audit.check(&catalog, 0, ALL).await.unwrap();
        assert_eq!((offsets(&checked), checked.objects), (vec![3, 20, 35], 42));
        assert!(checked.is_complete);
    }
    assert!(!Audit::by_requests(store, none, 5).check(&catalog, 0, ALL).await.unwrap().is_complete);
}

#[tokio::test(start_paused = true)]
async fn small_samples_come_to_cover_every_section() {
    let (memory, catalog, ..) = backup().await;
    let corrupt = segment(&catalog, 7).await;
    memory.write(&corrupt, memory.read(&corrupt).unwrap().iter().map(|byte| !byte).collect());
    let (mut from, mut found) = (0, Vec::new());
    for _ in 0..11 {
        let mut audit = Audit::by_listing(catalog.store(), &Findings::default()).await.unwrap();
        let checked = audit.check(&catalog, from, Budget { sections: 4, ..ALL }).await.unwrap();
        assert!(checked.bytes < 500);
        found.extend(offsets(&checked));
        from = checked.next_sample;
    }
    assert_eq!(found.first(), Some(&7));
}

#[tokio::test(start_paused = true)]
async fn exactly_the_points_that_need_a_lost_object_are_marked() {
    let (memory, catalog, points, packs) = backup().await;
    for name in [&packs[2], &packs[3], &names::manifest(7)] {
        memory.remove(name);
    }
    let mut audit = Audit::by_listing(catalog.store(), &Findings::default()).await.unwrap();
    assert_eq!(offsets(&audit.check(&catalog, 0, ALL).await.unwrap()), [0; 0]);
    let history = audit.check_history(&points, 5).await.unwrap();
    for id in &points {
        let report = verify::verify(catalog.store(), &[*id], &Default::default()).await.unwrap();
        let is_marked = history.unrestorable.iter().any(|run| run.contains(&id.manifest));
        assert_eq!(is_marked, !report.problems.is_empty(), "{id:?}");
    }
    assert_eq!((history.damaged.len(), history.is_complete), (3, true));
}

#[tokio::test(start_paused = true)]
async fn refused_objects_fail_every_check_and_are_lost_only_after_minutes() {
    let (memory, catalog, points, _) = backup().await;
    let refused = [segment(&catalog, 3).await, segment(&catalog, 35).await];
    memory.set_hook(move |_, path| {
        if refused.iter().any(|name| name == path) { Fault::Refuse } else { Fault::None }
    });
    let (store, none) = (catalog.store(), &Findings::default());
    let chains = || catalog.chains().iter().map(|(key, chain)| (*key, &**chain)).collect();
    let mut audit = Audit::by_listing(store, none).await.unwrap();
    for error in [
        audit.check(&catalog, 0, ALL).await.unwrap_err(),
        Audit::find_missing(store, chains(), 99).await.unwrap_err(),
        Audit::read_all(store, chains(), &mut |_| {}).await.unwrap_err(),
        verify::verify(store, &points, &Default::default()).await.unwrap_err(),
    ] {
        assert!(error.is_withheld(), "{error}");
    }
    tokio::time::sleep(std::time::Duration::from_secs(301)).await;
    let mut audit = Audit::by_listing(store, none).await.unwrap();
    assert_eq!(offsets(&audit.check(&catalog, 0, ALL).await.unwrap()), [3, 35]);
}

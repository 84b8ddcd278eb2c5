//! Schedules the faults of the store, and checks what the collector leaves in it.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use jangbu_remote::catalog::Catalog;
use jangbu_remote::index::Index;
use jangbu_remote::proto::extent::Kind;
use jangbu_remote::testing::Fault;
use jangbu_remote::{Store, names};

use crate::client::Trail;
use crate::context::{Failure, Phase};
use crate::oracle::Checked;
use crate::store::{self, Outage};
use crate::workload::run::Run;

/// In some seeds the store stays down through the liveness phase, which must not stop any actor.
pub(super) async fn disturb(run: Rc<Run>) -> Checked {
    let set = |outage: Option<Outage>| {
        tracing::info!("store outage: {outage:?}");
        run.context.store.state().outage = outage;
    };
    run.until(|phase| *phase != Phase::Setup).await;
    while run.phase() == Phase::Faults {
        let time = Duration::from_millis(run.draw(50..4000));
        let faults =
            [Fault::Fail, Fault::Hang, Fault::LoseReply, Fault::Late(time), Fault::Delay(time)];
        let fault = faults[run.draw(0..faults.len())];
        let node = run.chance(30).then(|| run.nodes()[0].id);
        set(Some(Outage { fault, percent: [10, 40, 100][run.draw(0..3_usize)], node }));
        run.pause(200..if fault == Fault::Hang { 1500 } else { 6000 }).await;
        set(None);
        run.pause(0..6000).await;
    }
    if run.chance(25) {
        let fault = if run.chance(50) { Fault::Fail } else { Fault::Hang };
        set(Some(Outage { fault, percent: 100, node: None }));
        run.until(|phase| *phase == Phase::Healed).await;
        set(None);
    }
    Ok(())
}

/// Waits until the current points have expired, and each current object is either deleted or in the catalog.
pub(super) async fn await_collection(run: &Run, trail: &Trail) -> Checked {
    let store = &run.context.store;
    let newest = store.points().pop().expect("backup now has succeeded");
    // Faults do not leave an orphan in every seed.
    let orphan = names::data(Kind::Pack, names::new_id(newest.manifest));
    store::open(&store.objects).create(&orphan, vec![0_u8]).await.map_err(unreadable)?;
    let mut garbage = unreached(&store::open(&store.objects.fork())).await.map_err(unreadable)?;
    while !garbage.is_empty() || store.points()[0] <= newest {
        trail.state(format!("waits for the deletion of {newest:?} and {garbage:?}"));
        run.pause(1000..1500).await;
        let left = unreached(&store::open(&store.objects.fork())).await.map_err(unreadable)?;
        garbage.retain(|name| left.contains(name));
    }
    Ok(())
}

/// The data objects that no current chain needs.
async fn unreached(store: &Store) -> jangbu_remote::Result<BTreeSet<String>> {
    let listed = store.list(names::DATA).await?;
    let mut left: BTreeSet<_> = listed.into_iter().map(|object| object.name).collect();
    let (catalog, pages) = (Catalog::load(store).await?, Index::new(store.clone()));
    let chains = catalog.chains().values();
    let mut extents: Vec<_> =
        chains.flat_map(|chain| [&chain.extents[..], &chain.retired].concat()).collect();
    while let Some(extent) = extents.pop() {
        left.remove(&names::of(&extent));
        if extent.kind() == Kind::Page {
            extents.extend(pages.children(&extent).await?);
        }
    }
    Ok(left)
}

pub(super) fn unreadable(error: impl std::fmt::Display) -> Failure {
    Failure::new("restore/objects", error.to_string())
}

//! Finds the newest manifest. A server lists from a given name, but a directory can only be read whole, so it has a marker.
//!
//! Invariants:
//! - A manifest is written after a marker with its number, and the highest marker is never deleted.
//! - Only a writer that has listed the manifests relies on a marker, because a copied directory can have an outdated one.
//! - Older releases write no markers, so a marker counts only if it names the end of a sequence of manifests.

use jangbu_boxed::boxed;

use crate::{Result, Store, names};

/// The sequence numbers of the stored manifests, ascending.
#[boxed]
pub async fn sequences(store: &Store) -> Result<Vec<u64>> {
    numbers(store, names::MANIFESTS, 0).await
}

/// The newest stored manifest, if it is later than `sequence`. In a directory, it reads the names of all manifests.
#[boxed]
pub async fn newest_after(store: &Store, sequence: u64) -> Result<Option<u64>> {
    Ok(numbers(store, names::MANIFESTS, sequence).await?.pop())
}

/// As [`newest_after`], but it marks that manifest, so that a running writer is fenced by one that was copied into its directory.
#[boxed]
pub async fn search_after(store: &Store, sequence: u64) -> Result<Option<u64>> {
    let Some(newest) = newest_after(store, sequence).await? else { return Ok(None) };
    mark(store, newest).await.map(|()| Some(newest))
}

/// Whether another writer has passed the one that has written `sequence`. The time does not depend on the number of manifests.
#[boxed]
pub(crate) async fn is_superseded(store: &Store, sequence: u64) -> Result<bool> {
    match marked(store).await? {
        Some(newest) => Ok(newest > sequence),
        None => Ok(newest_after(store, sequence).await?.is_some()),
    }
}

#[boxed]
pub(super) async fn mark(store: &Store, sequence: u64) -> Result<()> {
    if !store.is_directory() {
        return Ok(());
    }
    store.create(&names::marker(sequence), "marker").await?;
    let lower = numbers(store, names::MARKERS, 0).await?.into_iter().filter(|old| *old < sequence);
    store.delete_all(&lower.map(names::marker).collect::<Vec<_>>()).await
}

async fn marked(store: &Store) -> Result<Option<u64>> {
    if !store.is_directory() {
        return Ok(None);
    }
    let Some(marked) = numbers(store, names::MARKERS, 0).await?.pop() else { return Ok(None) };
    for (sequence, is_expected) in
        [(marked - 1, true), (marked, true), (marked.saturating_add(1), false)]
    {
        match store.size(&names::manifest(sequence)).await {
            Err(error) if !error.is_damage() => return Err(error),
            found if found.is_ok() != is_expected => return Ok(None),
            _ => {}
        }
    }
    // Meanwhile the next manifest may have been written and collected.
    Ok(numbers(store, names::MARKERS, marked).await?.is_empty().then_some(marked))
}

/// The numbers above `after` that name objects in `dir`, ascending.
async fn numbers(store: &Store, dir: &str, after: u64) -> Result<Vec<u64>> {
    let later = store.names_after(dir, &names::numbered(dir, after)).await?;
    let mut later: Vec<_> =
        later.iter().filter_map(|name| names::parse_numbered(dir, name)).collect();
    later.sort_unstable();
    Ok(later)
}

#[cfg(test)]
mod tests {
    use jangbu_base::config::Config;

    use super::*;
    use crate::catalog::{Catalog, Update};
    use crate::points::PointId;
    use crate::proto::Findings;
    use crate::{Error, findings};

    /// Returns the versions 1 to 6.
    async fn history(dir: &tempfile::TempDir) -> (Store, Vec<Catalog>) {
        let object_store = Some(format!("file://{}", dir.path().display()));
        let config = Config { object_store, ..Config::default() };
        let store = Store::open(&config).unwrap().unwrap();
        let (mut catalog, mut versions) = (Catalog::empty(&store), Vec::new());
        for _ in 0..6 {
            catalog.commit(Update::default()).await.unwrap();
            versions.push(catalog.clone());
        }
        (store, versions)
    }

    #[tokio::test]
    async fn a_stale_writer_is_fenced_whichever_manifests_were_collected() {
        // Thinning, expiry, and expiry by a release that writes no markers.
        for (collected, has_marker) in [(3..6, true), (1..6, true), (1..6, false)] {
            let dir = tempfile::tempdir().unwrap();
            let (store, mut versions) = history(&dir).await;
            assert_eq!(marked(&store).await, Ok(Some(6)));
            assert_eq!(numbers(&store, names::MARKERS, 0).await.unwrap(), [6]);
            store.delete_all(&collected.map(names::manifest).collect::<Vec<_>>()).await.unwrap();
            if !has_marker {
                store.delete(&names::marker(6)).await.unwrap();
            }
            let stale = versions[1].commit(Update::default()).await;
            assert!(matches!(stale, Err(Error::Exists { .. })), "{stale:?}");
            versions[5].commit(Update::default()).await.unwrap();
            assert_eq!(marked(&store).await, Ok(Some(7)));
        }
    }

    #[tokio::test]
    async fn manifests_without_a_marker_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = history(&dir).await;
        store.create(&names::manifest(9), "copied").await.unwrap();
        assert_eq!(search_after(&store, 6).await, Ok(Some(9)));
        assert_eq!(is_superseded(&store, 6).await, Ok(true));
        store.create(&names::manifest(10), "older release").await.unwrap();
        mark(&store, 10).await.unwrap();
        store.create(&names::manifest(11), "older release").await.unwrap();
        assert_eq!(is_superseded(&store, 10).await, Ok(true));
    }

    #[tokio::test]
    async fn an_outdated_marker_hides_no_manifest_from_a_new_writer_or_a_reader() {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut versions) = history(&dir).await;
        let found = Findings { next_point: 7, ..Findings::default() };
        let update = Update { findings: Some(found.clone()), ..Update::default() };
        versions[5].commit(update).await.unwrap();
        // A copy from version 3, which was updated without its markers after version 4 was thinned.
        store.delete_all(&[names::manifest(4), names::marker(7)]).await.unwrap();
        mark(&store, 3).await.unwrap();
        assert_eq!(marked(&store).await, Ok(Some(3)));
        assert_eq!(Catalog::resume(&store, 3).await.unwrap().sequence(), 7);
        let points = [PointId { manifest: 3, time_ms: 0 }];
        assert_eq!(findings::newest(&store, &points).await, Ok(found));
    }
}

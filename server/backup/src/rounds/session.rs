//! What the controller keeps between rounds, for as long as the store has its last manifest.

use std::sync::atomic::Ordering;

use jangbu_remote::Store;
use jangbu_remote::catalog::{Catalog, Key, Refused, Update};
use jangbu_remote::points::{self, PointId};
use jangbu_remote::proto::Chain;

use super::Failure;
use super::fence::{self, Writer};
use super::member::fingerprint;
use super::upkeep::Upkeep;
use crate::Backups;

/// What outlives a session.
pub(super) struct Tenure {
    pub(super) writer: Writer,
    /// That of the last session.
    pub(super) upkeep: Option<Upkeep>,
}

pub(super) struct Session {
    pub(super) catalog: Catalog,
    /// Of the catalog's manifest.
    pub(super) fingerprint: Vec<u8>,
    pub(super) newest: Option<PointId>,
    /// The round that committed last.
    pub(super) round: Option<u64>,
    pub(super) upkeep: Upkeep,
}

impl Session {
    /// Keeps the session if the store is still the same, and else loads the catalog.
    pub(super) async fn resume<'a>(
        slot: &'a mut Option<Self>,
        tenure: &mut Tenure,
        backups: &Backups,
        store: &Store,
        may_take_over: bool,
    ) -> Result<&'a mut Self, Failure> {
        if let Some(session) = slot {
            let found = fingerprint(store, session.catalog.sequence()).await?;
            if found.is_empty() || found != session.fingerprint {
                tenure.upkeep = slot.take().map(|session| session.upkeep.suspend());
            }
        }
        if let Some(session) = slot {
            return Ok(session);
        }
        let (opened, update) = Box::pin(Self::open(tenure, backups, store, may_take_over)).await?;
        // Fences the previous controller, and gives the nodes something that no copy of the store has.
        let session = slot.insert(opened);
        session.commit(backups, &mut tenure.writer, update).await?;
        Ok(session)
    }

    /// Returns the session with its first update.
    async fn open(
        tenure: &mut Tenure,
        backups: &Backups,
        store: &Store,
        may_take_over: bool,
    ) -> Result<(Self, Update), Failure> {
        let survey = backups.survey().await;
        let status = backups.known_status();
        let claimed = backups.broker.controller.image().backup.manifest;
        let known = status.manifest.max(claimed.saturating_sub(1));
        // Fails sooner than a listing if the store hangs.
        fingerprint(store, known).await?;
        let catalog = Catalog::resume(store, known).await?;
        backups.check_store(&catalog, known, &survey).await?;
        let takes_over =
            fence::check(backups, &tenure.writer, &catalog, &survey, may_take_over).await?;
        if let Some(error) = catalog.damage() {
            jangbu_log::error!(%error, "continuing the backup from an older restore point");
        } else if known > 0 && !catalog.is_stored() {
            let url = store.url();
            jangbu_log::warn!(
                url,
                known,
                "the object store lacks the newest manifests; uploading again"
            );
        }
        let is_continued = catalog.is_stored() && catalog.head().expiry.is_some() && !takes_over;
        let (oldest, newest) = match (status.newest_point_id, status.newest_point_ms) {
            (manifest @ 1.., Some(time_ms)) if is_continued => {
                (None, Some(PointId { manifest, time_ms }))
            }
            _ => {
                points::list(store).await.map(|all| (all.first().copied(), all.last().copied()))?
            }
        };
        let kept = tenure.upkeep.take().filter(|_| tenure.writer.has_written(&catalog));
        let upkeep = kept.unwrap_or_else(|| Upkeep::new(backups, &catalog, oldest));
        let chains =
            catalog.chains().iter().filter(|_| takes_over).map(|(key, chain)| retired(*key, chain));
        let update = Update { chains: chains.collect(), full: takes_over, ..Update::default() };
        Ok((Self { catalog, fingerprint: Vec::new(), newest, round: None, upkeep }, update))
    }

    /// After an error the manifest may exist, so the next round loads the catalog.
    pub(super) async fn commit(
        &mut self,
        backups: &Backups,
        writer: &mut Writer,
        update: Update,
    ) -> Result<Vec<Refused>, Failure> {
        self.fingerprint.clear();
        let writer = Some(writer.claim(&backups.broker, &self.catalog).await?);
        let update = self.upkeep.complete(backups, &self.catalog, Update { writer, ..update });
        let refused = self.catalog.commit(update).await?;
        *backups.writer.lock() = writer;
        backups.written.store(self.catalog.sequence(), Ordering::Relaxed);
        self.fingerprint = fingerprint(self.catalog.store(), self.catalog.sequence()).await?;
        if self.fingerprint.is_empty() {
            let url = self.catalog.store().url();
            return Err(Failure::Lasting(format!(
                "{url} has lost the manifest that was just written"
            )));
        }
        Ok(refused)
    }
}

/// Another writer's chain may hold other records. It only keeps its objects until the leader has said which it has tiered.
fn retired(key: Key, chain: &Chain) -> (Key, Chain) {
    (key, Chain { retired: [&chain.extents[..], &chain.retired].concat(), ..Chain::default() })
}

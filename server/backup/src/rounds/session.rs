//! What the controller keeps between rounds, for as long as the store has its last manifest.

use jangbu_base::protocol::proto::backup::Describe;
use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_remote::catalog::{Catalog, Refused, Update};
use jangbu_remote::{Store, points};

use super::collector::Schedule;
use super::member::fingerprint;
use super::{Failure, STEP_TIMEOUT};
use crate::{Backups, status};

pub(super) struct Session {
    pub(super) catalog: Catalog,
    /// Of the catalog's manifest.
    pub(super) fingerprint: Vec<u8>,
    pub(super) newest_point_ms: Option<i64>,
    /// The round that committed last.
    pub(super) round: Option<u64>,
    pub(super) collector: Schedule,
}

impl Session {
    /// Keeps the session if the store is still the same, and else loads the catalog.
    pub(super) async fn resume<'a>(
        slot: &'a mut Option<Self>,
        backups: &Backups,
        store: &Store,
    ) -> Result<&'a mut Self, Failure> {
        if let Some(session) = slot {
            let found = fingerprint(store, session.catalog.sequence()).await?;
            if found.is_empty() || found != session.fingerprint {
                *slot = None;
            }
        }
        match slot {
            Some(session) => Ok(session),
            None => Ok(slot.insert(Self::open(backups, store).await?)),
        }
    }

    async fn open(backups: &Backups, store: &Store) -> Result<Self, Failure> {
        let tiered_objects = survey(backups).await;
        let known = backups.known_status().manifest;
        // Fails sooner than a listing if the store hangs.
        fingerprint(store, known).await?;
        let catalog = Catalog::load(store).await?;
        if let Some(error) = catalog.damage() {
            jangbu_log::error!(%error, "continuing the backup from an older restore point");
        }
        if catalog.sequence() < known {
            check_tiered(store, tiered_objects).await?;
            let (url, found) = (store.url(), catalog.sequence());
            jangbu_log::warn!(
                url,
                found,
                known,
                "the object store lacks the newest manifests; uploading again"
            );
        }
        let newest_point_ms = points::list(store).await?.last().map(|point| point.time_ms);
        let (fingerprint, round, collector) = Default::default();
        let mut session = Self { catalog, fingerprint, newest_point_ms, round, collector };
        // Fences the previous controller, and gives the nodes something that no copy of the store has.
        session.commit(Update::default()).await?;
        Ok(session)
    }

    /// After an error the manifest may exist, so the next round loads the catalog.
    pub(super) async fn commit(&mut self, update: Update) -> Result<Vec<Refused>, Failure> {
        self.fingerprint.clear();
        let refused = self.catalog.commit(update).await?;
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

/// Learns the status from the nodes that respond. Returns their newest tiered objects.
async fn survey(backups: &Backups) -> Vec<String> {
    let (nodes, mut objects) = (backups.nodes(), Vec::new());
    let replies = backups.call_all(0, &nodes, Kind::Describe(Describe {}), STEP_TIMEOUT).await;
    for reply in replies.into_values() {
        if let Ok(Reply::Description(description)) = reply {
            if let Some(other) = &description.status {
                backups.update_status(|own| status::merge(own, other)).await;
            }
            objects.extend(description.tiered_object);
        }
    }
    objects
}

/// A backup can start over in another store, but tiering there would split a log between the two.
async fn check_tiered(store: &Store, objects: Vec<String>) -> Result<(), Failure> {
    for name in objects {
        match store.size(&name).await {
            Err(error) if error.is_damage() => {
                return Err(Failure::Lasting(format!(
                    "the object store is empty or outdated, and lacks tiered records: {error}; \
                     bring its objects back, or turn off remote.storage.enable on the tiered topics"
                )));
            }
            found => found?,
        };
    }
    Ok(())
}

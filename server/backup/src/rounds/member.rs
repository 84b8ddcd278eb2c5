//! A node's part in a round.
//!
//! Invariants:
//! - Pins and pauses expire, so a controller that disappears blocks nothing.
//! - The uploader learns of a chain only after its commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_base::platform;
use jangbu_base::protocol::proto::backup::{
    self as proto, Begin, Begun, Class, Collect, Outcomes, Pause, Positions, Publish, Stage, Upload,
};
use jangbu_engine::{Offset, PartitionId};
use jangbu_panics::sync::{MappedMutexGuard, MutexGuard};
use jangbu_remote::catalog::{self, Key};
use jangbu_remote::proto::{Chain, ChainChange, Committing};
use jangbu_remote::{Error, Store, names};
use tokio::sync::SetOnce;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{STORE_WAIT, UPLOAD_BUDGET, chunk_len, origin, positions};
use crate::upload::{Outcome, Target};
use crate::{Backups, no_store, status};

pub(super) const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Covers the checksum of a manifest, which includes its random id.
const FINGERPRINT_BYTES: u64 = 64;
/// The cleaner waits for the backup until so many rounds in a row are missed.
const FRESH_ROUNDS: u32 = 3;

type Chains = BTreeMap<u32, Chain>;

#[derive(Default)]
pub(crate) struct Member {
    round: Option<Round>,
    /// The chains that this node uploaded to in `cached_round`, as committed.
    cached: Chains,
    cached_round: u64,
}

#[derive(Default)]
struct Round {
    id: u64,
    cached: Chains,
    targets: BTreeMap<u32, Target>,
    uploaded: Arc<SetOnce<Uploaded>>,
    resume: CancellationToken,
    ended: CancellationToken,
}

impl Drop for Round {
    fn drop(&mut self) {
        self.resume.cancel();
        self.ended.cancel();
    }
}

struct Uploaded {
    outcomes: Vec<proto::Outcome>,
    chains: Chains,
    oldest_birth: Option<u64>,
}

impl Uploaded {
    fn new(mut chains: Chains, outcomes: Vec<Outcome>, oldest_birth: Option<u64>) -> Self {
        let unnamed = Key { topic_id: uuid::Uuid::nil(), partition: 0 };
        let encode = |outcome: Outcome| {
            let Outcome { id: PartitionId(group), chain, is_checked, is_exact, error } = outcome;
            let change = chain.map(|chain| {
                let change = catalog::diff(unnamed, chains.get(&group), &chain);
                chains.insert(group, chain);
                ChainChange { key: None, ..change }
            });
            proto::Outcome { group, change, is_checked, is_exact, error }
        };
        let outcomes = outcomes.into_iter().map(encode).collect();
        Self { outcomes, chains, oldest_birth }
    }
}

/// The last bytes of a manifest, which no unrelated store has; empty if it is missing.
pub(super) async fn fingerprint(store: &Store, manifest: u64) -> Result<Vec<u8>, Error> {
    let name = names::manifest(manifest);
    let reading = async {
        let size = store.size(&name).await?;
        store.get_range(&name, size.saturating_sub(FINGERPRINT_BYTES)..size).await
    };
    match timeout(STORE_WAIT, reading).await {
        Ok(Err(error)) if error.is_damage() => Ok(Vec::new()),
        Ok(read) => read.map(Vec::from),
        Err(_) => Err(store.last_error().unwrap_or_else(|| Error::Unavailable {
            object: store.url(),
            reason: format!("no response within {STORE_WAIT:?}"),
        })),
    }
}

impl Backups {
    fn round(&self, id: u64) -> Result<MappedMutexGuard<'_, Round>, String> {
        let member = self.member.lock();
        MutexGuard::filter_map(member, |member| {
            member.round.as_mut().filter(|round| round.id == id)
        })
        .ok_or_else(|| "it has restarted, or another controller has begun a round".to_owned())
    }

    /// A node that cannot upload still takes part in the cut.
    pub(crate) async fn begin(&self, id: u64, begin: &Begin) -> Begun {
        let (node, mut begun) = (self.broker.id(), Begun::default());
        if begin.fingerprint.is_empty() {
            return Begun { store_error: self.probe(begin.manifest).await.err(), ..begun };
        }
        // The controller has passed the fence.
        origin::adopt(self).await;
        {
            let (mut member, mut round) = (self.member.lock(), Round::default());
            (round.id, round.cached) = (id, std::mem::take(&mut member.cached));
            begun.cached = round.cached.keys().copied().collect();
            begun.cached_round = member.cached_round;
            member.round = Some(round);
        }
        let (Some(store), Some(uploader)) = (&self.broker.store, &self.uploader) else {
            return Begun { mismatch: Some(no_store(node)), ..begun };
        };
        match fingerprint(store, begin.manifest).await {
            Ok(found) if found == begin.fingerprint => {
                let ids: Vec<_> = self.broker.replicas.all().iter().map(|r| r.id()).collect();
                uploader.pin(&ids, 2 * UPLOAD_BUDGET);
                self.broker.backup.witnessed.store(begin.manifest, Ordering::Relaxed);
            }
            Ok(_) => {
                self.broker.backup.witnessed.store(0, Ordering::Relaxed);
                begun.mismatch = Some(format!(
                    "node {node} does not find the controller's objects in {}; all nodes must share one bucket or directory",
                    store.url()
                ));
            }
            Err(error) => begun.store_error = Some(format!("node {node}: {error}")),
        }
        *self.broker.backup.own_error.lock() =
            begun.mismatch.as_ref().or(begun.store_error.as_ref()).cloned();
        begun
    }

    pub(crate) async fn pause(&self, id: u64, pause: Pause) -> Result<Positions, String> {
        let resume = self.round(id)?.resume.clone();
        let duration = Duration::from_millis(pause.duration_ms.into()).min(PAUSE_MAX);
        let shards = self.transactions.pause(duration, &resume).await;
        let mut positions = Positions::default();
        for (group, offset, producers) in shards {
            positions.listed_at.insert(group.0, offset.0);
            positions.committing.extend(producers.into_iter().map(|producer| Committing {
                producer_id: producer.id,
                producer_epoch: producer.epoch.into(),
            }));
        }
        Ok(positions)
    }

    pub(crate) async fn resume(&self, id: u64) -> Result<Positions, String> {
        let positions = positions::read(&self.broker, Class::Transactions).await;
        self.round(id)?.resume.cancel();
        Ok(positions)
    }

    pub(crate) fn stage(&self, id: u64, stage: Stage) -> Result<(), String> {
        let mut round = self.round(id)?;
        for proto::Target { group, end, stable, mut chain, is_cached } in stage.targets {
            if is_cached {
                chain = Some(round.cached.remove(&group).ok_or("a chain is not cached")?);
            }
            let (id, end, stable) = (PartitionId(group), Offset(end), Offset(stable));
            round.targets.insert(group, Target { id, chain, end, stable });
        }
        Ok(())
    }

    pub(crate) fn start_upload(&self, id: u64, upload: Upload) -> Result<(), String> {
        let uploader = Arc::clone(self.uploader()?);
        let mut round = self.round(id)?;
        let targets: Vec<_> = std::mem::take(&mut round.targets).into_values().collect();
        let uploaded = Arc::clone(&round.uploaded);
        round.ended = self.broker.draining.child_token();
        platform::spawn(round.ended.clone().run_until_cancelled_owned(async move {
            let chains = targets.iter().filter_map(|t| Some((t.id.0, t.chain.clone()?))).collect();
            uploader.set_floor(upload.floor);
            let outcomes = uploader.upload(upload.birth, targets, UPLOAD_BUDGET).await;
            // A round starts one upload.
            let _ = uploaded.set(Uploaded::new(chains, outcomes, uploader.oldest_birth()));
        }));
        Ok(())
    }

    pub(crate) async fn outcomes(&self, id: u64, collect: Collect) -> Result<Outcomes, String> {
        let (uploaded, ended) =
            self.round(id).map(|round| (Arc::clone(&round.uploaded), round.ended.clone()))?;
        let Ok(done) = timeout(STORE_WAIT, ended.run_until_cancelled(uploaded.wait())).await else {
            return Ok(Outcomes::default());
        };
        let done = done.ok_or("the upload was interrupted")?;
        let rest = done.outcomes.get(collect.start as usize..).unwrap_or_default();
        let (chunk, rest) = rest.split_at(chunk_len(rest));
        Ok(Outcomes {
            outcomes: chunk.to_vec(),
            is_last: rest.is_empty(),
            oldest_birth: done.oldest_birth,
        })
    }

    pub(crate) async fn finish(&self, id: u64, publish: Publish) -> Result<(), String> {
        let uploader = self.uploader()?;
        let round = self.member.lock().round.take_if(|round| round.id == id);
        // Only a current controller that has read the store may take the status back.
        let is_authoritative = round.is_some() && publish.is_committed;
        if let Some(round) = round {
            let fresh_for = self.interval().max(UPLOAD_BUDGET).saturating_mul(FRESH_ROUNDS);
            for (group, end) in publish.uploaded {
                uploader.uploaded(PartitionId(group), Offset(end), fresh_for);
            }
            let chain = |group| Some((group, round.uploaded.get()?.chains.get(&group)?.clone()));
            let chains: Chains = publish.accepted.into_iter().filter_map(chain).collect();
            for (group, chain) in &chains {
                uploader.committed(PartitionId(*group), chain);
            }
            uploader.release();
            let mut member = self.member.lock();
            (member.cached, member.cached_round) = (chains, id);
        }
        let new = publish.status.ok_or("the status is missing")?;
        self.update_status(|old| if is_authoritative { new } else { status::merge(new, &old) })
            .await;
        Ok(())
    }
}

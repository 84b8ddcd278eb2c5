//! Reads everything that the restore points need, keeps the result, and makes damage known to the controller.
//!
//! Invariants:
//! - A node runs at most one verification in the background, and begins none while another node reports one.
//! - A node keeps its last verification across restarts. The cluster's is the one that runs, or else the newest.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_base::platform::{self, spawn_blocking};
use jangbu_base::protocol::proto::admin::{self, Outcome};
use jangbu_base::protocol::proto::backup::now::Verified;
use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::{Damage, Empty, Now, Verification};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_broker::access::Access;
use jangbu_broker::topics::Refusal;
use jangbu_broker::{Broker, now_ms};
use jangbu_panics::sync::Mutex;
use jangbu_remote::proto::findings::Object;
use jangbu_remote::verify::{self, Report};
use jangbu_remote::{Error, Store, findings, points};
use kafka_protocol::ResponseError;
use prost::Message;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::jobs::Job;
use super::{data_object, sampling, store_failed};
use crate::Backups;
use crate::rounds::STEP_TIMEOUT;

const KEY: &str = "backup.verification";
/// Damaged objects that the response to a job describes, and that a node keeps a description of.
const DESCRIBED_MAX: usize = 1000;
const KEPT_MAX: usize = 20;
/// How long a failing restore waits for the round that stores its finding. The controller goes on without it.
const FINDING_WAIT: Duration = Duration::from_secs(10);

/// A node's last verification, and what stops it while it runs.
#[derive(Debug, Default)]
pub(crate) struct Verifier(Mutex<Option<(Verification, CancellationToken)>>);

impl Verifier {
    pub(crate) fn load(broker: &Broker) -> Self {
        let stored = broker.engine.node_value(KEY).ok().flatten();
        let last = stored.and_then(|bytes| Verification::decode(&bytes[..]).ok());
        let last = last.map(|last| match last.ended_ms {
            Some(_) => last,
            None => ended(last, Err("its broker was restarted".to_owned())),
        });
        Self(Mutex::new(last.map(|last| (last, CancellationToken::new()))))
    }

    pub(crate) fn last(&self) -> Option<Verification> {
        self.0.lock().as_ref().map(|(last, _)| last.clone())
    }

    pub(crate) fn cancel(&self) {
        self.0.lock().iter().for_each(|(_, stop)| stop.cancel());
    }

    /// False if one is running.
    fn replace(&self, next: Verification, stop: CancellationToken) -> bool {
        let mut state = self.0.lock();
        let is_idle = state.as_ref().is_none_or(|(last, _)| last.ended_ms.is_some());
        if is_idle {
            *state = Some((next, stop));
        }
        is_idle
    }

    fn update(&self, change: impl FnOnce(&mut Verification)) {
        if let Some((last, _)) = &mut *self.0.lock() {
            change(last);
        }
    }
}

impl Backups {
    /// The cluster's verification, according to the nodes that respond.
    #[boxed]
    pub async fn verification(&self) -> Option<Verification> {
        let all = self.survey().await.nodes.into_iter().filter_map(|node| node.verification);
        all.max_by_key(|one| (one.ended_ms.is_none(), one.started_ms))
    }

    /// Begins a verification that continues without its caller.
    ///
    /// # Errors
    /// An authorization error, or INVALID_UPDATE_VERSION while another one runs.
    #[boxed]
    pub async fn start_verification(
        self: &Arc<Self>,
        access: &Access,
    ) -> Result<Verification, Refusal> {
        access.check(Operation::Alter, Resource::Cluster).map_err(Refusal::denied)?;
        let (store, stop) = (self.store()?, self.broker.draining.child_token());
        let is_idle = self.verification().await.is_none_or(|last| last.ended_ms.is_some());
        let begun = self.new_verification();
        if !is_idle || !self.verifier.replace(begun.clone(), stop.clone()) {
            let message = "a verification is already running; wait for it, or cancel it";
            return Err(Refusal::new(ResponseError::InvalidUpdateVersion, message));
        }
        access.changed("verify_backup", "cluster", &store.url());
        let backups = Arc::clone(self);
        platform::spawn(async move {
            backups.save_verification().await;
            let progress = |done, total| {
                backups.verifier.update(|it| (it.done_bytes, it.total_bytes) = (done, total));
            };
            let result = stop.run_until_cancelled(Box::pin(backups.verify(&store, progress))).await;
            if backups.broker.draining.is_cancelled() {
                return;
            }
            let result = match &result {
                Some(result) => result.as_ref().map_err(Error::to_string),
                None => Err("it was cancelled".to_owned()),
            };
            backups.verifier.update(|it| *it = ended(it.clone(), result));
            backups.save_verification().await;
        });
        Ok(begun)
    }

    /// Stops the verification that runs in the background, if any.
    #[boxed]
    pub async fn cancel_verification(&self, access: &Access) -> Result<(), Refusal> {
        access.check(Operation::Alter, Resource::Cluster).map_err(Refusal::denied)?;
        access.changed("cancel_backup_verification", "cluster", &self.store()?.url());
        self.call_all(0, &self.nodes(), Kind::CancelVerification(Empty {}), STEP_TIMEOUT).await;
        Ok(())
    }

    /// The verification of `jangbu backup verify`, which lasts as long as its job is polled.
    pub(super) async fn verify_for(&self, job: &Job) -> Result<Outcome, Refusal> {
        let begun = self.new_verification();
        let result = self.verify(&self.store()?, |done, total| job.report(done, total)).await;
        let last = ended(begun, result.as_ref().map_err(Error::to_string));
        if self.verifier.replace(last, CancellationToken::new()) {
            self.save_verification().await;
        }
        let report = result.map_err(store_failed)?;
        let verification = Some(admin::Verification {
            points: report.points,
            objects: report.objects,
            bytes: report.bytes,
            damaged_count: report.problems.len() as u64,
            damaged: report.problems.iter().take(DESCRIBED_MAX).map(Error::to_string).collect(),
        });
        Ok(Outcome { verification, ..Outcome::default() })
    }

    fn new_verification(&self) -> Verification {
        Verification { node: self.broker.id(), started_ms: now_ms(), ..Verification::default() }
    }

    async fn save_verification(&self) {
        let value = self.verifier.last().unwrap_or_default().encode_to_vec();
        let engine = self.broker.engine.clone();
        if let Ok(Err(error)) = spawn_blocking(move || engine.set_node_value(KEY, &value)).await {
            jangbu_log::warn!(%error, "failed to save the state of the backup verification");
        }
    }

    /// Its result replaces the controller's findings.
    async fn verify(&self, store: &Store, progress: impl FnMut(u64, u64)) -> Result<Report, Error> {
        let report = verify_all(store, progress).await?;
        self.report_damage(damage(&report.problems)).await;
        let known = self.known_status().checks.unwrap_or_default();
        if report.problems.len() as u64 + known.damaged_objects + known.unrestorable_points > 0 {
            let verified = Some(Verified { damaged: objects(store, &report.problems) });
            if let Err(error) = self.ask_controller(Now { verified, ..Now::default() }).await {
                jangbu_log::warn!(error, "failed to store the result of the verification");
            }
        }
        Ok(report)
    }

    /// Adds the object that a restore has failed on to the findings, which mark its points and degrade health.
    pub(crate) async fn report_unreadable(&self, store: &Store, error: &Error) {
        let unreadable = objects(store, std::slice::from_ref(error));
        if !unreadable.is_empty() {
            let storing = self.ask_controller(Now { unreadable, ..Now::default() });
            if let Ok(Err(error)) = timeout(FINDING_WAIT, Box::pin(storing)).await {
                jangbu_log::warn!(error, "failed to report a damaged backup object");
            }
        }
    }
}

/// Verifies every restore point of one cluster. `progress` gets the checked and the total bytes.
pub async fn verify_all(
    store: &Store,
    mut progress: impl FnMut(u64, u64),
) -> Result<Report, Error> {
    let (points, bytes) = (points::list(store).await?, verify::Progress::default());
    let sample = || match bytes.done.load(Ordering::Relaxed) {
        // The total is still being added up.
        0 => progress(0, 0),
        done => progress(done, bytes.total.load(Ordering::Relaxed)),
    };
    sampling(verify::verify(store, &points, &bytes), sample).await
}

fn ended(begun: Verification, result: Result<&Report, String>) -> Verification {
    let ended = Verification { ended_ms: Some(now_ms()), ..begun };
    match result {
        Ok(report) => Verification {
            done_bytes: report.bytes,
            total_bytes: report.bytes,
            points: report.points,
            objects: report.objects,
            damaged_count: report.problems.len() as u64,
            damaged: report.problems.iter().take(KEPT_MAX).map(Error::to_string).collect(),
            ..ended
        },
        Err(error) => Verification { error: Some(error), ..ended },
    }
}

fn damage(problems: &[Error]) -> Damage {
    Damage { objects: problems.iter().filter_map(data_object).collect(), gives_up: false }
}

fn objects(store: &Store, problems: &[Error]) -> Vec<Object> {
    let objects = problems.iter().filter_map(|error| findings::object(store, error, 0));
    objects.take(findings::OBJECTS_MAX).collect()
}

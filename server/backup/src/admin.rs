//! What an operator can ask of the backup through any node: authorizes, audits and runs the jobs of ManageBackup.
//!
//! Invariant: every poll is authorized like the request that started its job.

mod jobs;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kafka_protocol::ResponseError;
use tokio::time::timeout;

use self::jobs::Job;
pub(crate) use self::jobs::Jobs;
use crate::{Backups, topic_restore};
use jangbu_base::protocol::proto::admin::backup_request::Action;
use jangbu_base::protocol::proto::admin::{BackupRequest, BackupResponse, Outcome, Verification};
use jangbu_base::protocol::proto::backup::Damage;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_broker::topics::{Refusal, creation};
use jangbu_remote::proto::ObjectId;
use jangbu_remote::{Error, Store, names, points, verify};

/// Damaged objects that a response describes.
const DAMAGED_MAX: usize = 1000;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

impl Backups {
    /// Starts the request's job if it names none, and waits briefly for its result.
    #[boxed]
    pub async fn manage(
        self: &Arc<Self>,
        access: &Access,
        mut request: BackupRequest,
    ) -> Result<BackupResponse, Refusal> {
        let action = authorize(access, &request)?;
        let Some(store) = self.broker.store.clone() else {
            let message = "backups are off; start every broker with --object-store URL";
            return Err(Refusal::new(ResponseError::InvalidConfig, message));
        };
        if request.job == 0 {
            let (backups, access) = (Arc::clone(self), access.clone());
            request = self.jobs.start(request, &self.broker.draining, |job| async move {
                backups.run_job(action, &store, &access, &job).await
            })?;
        }
        self.jobs.poll(&request).await
    }

    async fn run_job(
        self: &Arc<Self>,
        action: Action,
        store: &Store,
        access: &Access,
        job: &Job,
    ) -> Result<Outcome, Refusal> {
        let audit = |action| access.changed(action, "cluster", &store.url());
        match action {
            Action::List => {
                audit("list_restore_points");
                let points = points::list(store).await.map_err(store_failed)?;
                let times_ms = points.iter().map(|point| point.time_ms).collect();
                Ok(Outcome { times_ms, ..Outcome::default() })
            }
            Action::Now => {
                audit("write_restore_point");
                let mut total = 0;
                let writing = sampling(self.now(), || {
                    let left = self.broker.backup.status().map_or(0, |it| it.backlog_records);
                    total = left.max(total);
                    job.report(total - left, total);
                });
                let point = writing.await.map_err(store_failed)?;
                Ok(Outcome { times_ms: vec![point.time_ms], ..Outcome::default() })
            }
            Action::Verify => {
                audit("verify_backup");
                let report = verify_all(store, |done, total| job.report(done, total)).await;
                let report = report.map_err(store_failed)?;
                self.report_damage(damage(&report.problems)).await;
                Ok(Outcome { verification: Some(summary(&report)), ..Outcome::default() })
            }
            Action::RestoreTopic => restore(&self.broker, access, job).await,
            Action::CancelRestore => {
                let name = &job.request.new_name;
                topic_restore::cancel(&self.broker, name).await?;
                access.changed("cancel_topic_restore", name, "");
                Ok(Outcome::default())
            }
        }
    }
}

/// A copy under another name has other ACLs, so its creator must be able to read the original.
fn authorize(access: &Access, request: &BackupRequest) -> Result<Action, Refusal> {
    access.check(Operation::Alter, Resource::Cluster).map_err(|code| Refusal::new(code, ""))?;
    let action = Action::try_from(request.action)
        .map_err(|_| Refusal::new(ResponseError::InvalidRequest, "unknown backup action"))?;
    if matches!(action, Action::RestoreTopic | Action::CancelRestore) {
        let denied = |code| {
            Refusal::new(code, "this needs Read on the original topic and Create on the new one")
        };
        access.check(Operation::Read, Resource::Topic(&request.topic)).map_err(denied)?;
        creation::authorize(access, &request.new_name).map_err(|refusal| denied(refusal.code))?;
    }
    Ok(action)
}

async fn restore(broker: &Broker, access: &Access, job: &Job) -> Result<Outcome, Refusal> {
    let BackupRequest { topic, new_name, time_ms, pause_retention_ms, .. } = &job.request;
    let request = topic_restore::Request {
        name: topic.clone(),
        new_name: Some(new_name.clone()),
        to_ms: *time_ms,
        pause_retention_ms: *pause_retention_ms,
    };
    let started = topic_restore::start(broker, request).await?;
    let detail = format!("source={topic} time_ms={}", started.time_ms);
    access.changed("restore_topic", new_name, &detail);
    topic_restore::wait(broker, started.id, |done, total| job.report(done, total)).await?;
    let partitions = u32::try_from(started.partitions).unwrap_or(u32::MAX);
    Ok(Outcome { times_ms: vec![started.time_ms], partitions, verification: None })
}

/// Verifies every restore point of one cluster. `progress` gets the checked and the total bytes.
pub async fn verify_all(
    store: &Store,
    mut progress: impl FnMut(u64, u64),
) -> Result<verify::Report, Error> {
    let (points, bytes) = (points::list(store).await?, verify::Progress::default());
    let sample = || match bytes.done.load(Ordering::Relaxed) {
        // The total is still being added up.
        0 => progress(0, 0),
        done => progress(done, bytes.total.load(Ordering::Relaxed)),
    };
    sampling(verify::verify(store, &points, &bytes), sample).await
}

async fn sampling<T>(work: impl Future<Output = T>, mut sample: impl FnMut()) -> T {
    let mut work = pin!(work);
    loop {
        match timeout(PROGRESS_INTERVAL, &mut work).await {
            Ok(result) => return result,
            Err(_) => sample(),
        }
    }
}

fn summary(report: &verify::Report) -> Verification {
    Verification {
        points: report.points,
        objects: report.objects,
        bytes: report.bytes,
        damaged_count: report.problems.len() as u64,
        damaged: report.problems.iter().take(DAMAGED_MAX).map(Error::to_string).collect(),
    }
}

fn damage(problems: &[Error]) -> Damage {
    Damage {
        objects: problems.iter().filter_map(data_object).collect(),
        count: problems.len() as u64,
        example: problems.first().map(Error::to_string).unwrap_or_default(),
    }
}

pub(crate) fn data_object(problem: &Error) -> Option<ObjectId> {
    let (Error::Missing { object } | Error::Damaged { object, .. }) = problem else { return None };
    Some(names::parse_data(object.get(object.rfind(names::DATA)?..)?)?.1)
}

fn store_failed(error: impl ToString) -> Refusal {
    Refusal::new(ResponseError::KafkaStorageError, error.to_string())
}

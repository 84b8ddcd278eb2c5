//! What an operator can ask of the backup through any node: authorizes, audits and runs the jobs of ManageBackup.
//!
//! Invariant: every poll is authorized like the request that started its job.

mod jobs;
mod verification;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt;
use kafka_protocol::ResponseError;
use tokio::time::timeout;

use self::jobs::Job;
pub(crate) use self::jobs::Jobs;
pub(crate) use self::verification::Verifier;
pub use self::verification::verify_all;
use crate::Backups;
use crate::topic_restore::{self, Inventory, Shown, Started};
use jangbu_base::protocol::proto::admin::backup_request::Action;
use jangbu_base::protocol::proto::admin::{BackupRequest, BackupResponse, Outcome};
use jangbu_base::protocol::proto::backup::{Finished, Now};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_broker::access::Access;
use jangbu_broker::backup::policy;
use jangbu_broker::topics::{Refusal, creation, is_internal};
use jangbu_remote::proto::{ObjectId, Window};
use jangbu_remote::{Error, PATIENCE, Store, findings, names, points};

/// A round replaces a partition's losses up to the next one of another kind.
const ACCEPT_ROUNDS_MAX: usize = 4;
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
        if action != Action::Configure {
            self.store()?;
        }
        if request.job == 0 {
            let (backups, access) = (Arc::clone(self), access.clone());
            request = self.jobs.start(request, &self.broker.draining, |job| async move {
                backups.run_job(action, &access, &job).await
            })?;
        }
        self.jobs.poll(&request).await
    }

    /// Runs a job to its end.
    #[boxed]
    pub async fn complete(
        self: &Arc<Self>,
        access: &Access,
        mut request: BackupRequest,
    ) -> Result<Outcome, Refusal> {
        loop {
            match self.manage(access, request.clone()).await? {
                BackupResponse { outcome: Some(outcome), .. } => return Ok(outcome),
                BackupResponse { job, .. } => request.job = job,
            }
        }
    }

    /// Begins the restore of a topic, which the cluster then completes by itself.
    #[boxed]
    pub async fn begin_restore(
        &self,
        access: &Access,
        mut request: BackupRequest,
        shown: Shown,
    ) -> Result<Started, Refusal> {
        request.set_action(Action::RestoreTopic);
        authorize(access, &request)?;
        self.store()?;
        begin_restore(self, access, &request, shown, &|_, _| {}).await
    }

    /// The point that a restore to `to_ms` uses, or else the newest, and its topics that the caller may describe.
    /// `with_earlier` adds those that only earlier points have. Internal topics are left out, because they cannot be restored alone.
    #[boxed]
    pub async fn point_topics(
        &self,
        access: &Access,
        to_ms: Option<i64>,
        with_earlier: bool,
    ) -> Result<Inventory, Refusal> {
        access.check(Operation::Alter, Resource::Cluster).map_err(|code| Refusal::new(code, ""))?;
        let store = self.store()?;
        access.changed("list_restore_point_topics", "cluster", &store.url());
        let mut inventory = topic_restore::inventory(&store, to_ms, with_earlier).await?;
        inventory.topics.retain(|topic| {
            let name = &topic.name;
            !is_internal(name) && access.allows(Operation::Describe, Resource::Topic(name))
        });
        Ok(inventory)
    }

    fn store(&self) -> Result<Store, Refusal> {
        let message = "backups are off; start every broker with --object-store URL";
        let store = self.broker.store.as_ref().map(|store| store.patient(PATIENCE));
        store.ok_or_else(|| Refusal::new(ResponseError::InvalidConfig, message))
    }

    async fn run_job(
        self: &Arc<Self>,
        action: Action,
        access: &Access,
        job: &Job,
    ) -> Result<Outcome, Refusal> {
        let url = self.broker.store.as_ref().map(Store::url).unwrap_or_default();
        let audit = |action| access.changed(action, "cluster", &url);
        match action {
            Action::List => {
                audit("list_restore_points");
                list(&self.store()?).await.map_err(store_failed)
            }
            Action::Now => {
                audit("write_restore_point");
                let point = self.uploading(job, self.now()).await?;
                Ok(Outcome {
                    times_ms: vec![point.time_ms],
                    ids: vec![point.manifest],
                    ..Outcome::default()
                })
            }
            Action::Verify => {
                audit("verify_backup");
                Box::pin(self.verify_for(job)).await
            }
            Action::Configure => {
                let change = job.request.change.clone().unwrap_or_default();
                self.configure(&change).await?;
                let Window { retention_ms, hourly_ms } = policy::window(&self.broker);
                let detail = match change.turns_off {
                    true => "off".to_owned(),
                    false => format!(
                        "{url} retention_ms={retention_ms} keep_hourly_ms={hourly_ms} skip_delay={}",
                        change.skips_delay
                    ),
                };
                access.changed("configure_backup", "cluster", &detail);
                if change.turns_off {
                    return Ok(Outcome::default());
                }
                let orders = Now { skips_delay: change.skips_delay, ..Now::default() };
                let failed =
                    |error| format!("the policy is stored, but no point was written: {error}");
                self.uploading(job, self.order(orders).map_err(failed)).await.map(outcome)
            }
            Action::TakeOver => {
                audit("take_over_backup");
                self.uploading(job, self.order(Now { takes_over: true, ..Now::default() }))
                    .await
                    .map(outcome)
            }
            Action::AcceptLoss => {
                audit("accept_backup_loss");
                self.uploading(job, self.accept_loss()).await.map(outcome)
            }
            Action::RestoreTopic => restore(self, access, job).await,
            Action::Positions => {
                topic_restore::positions(&self.broker, &self.store()?, access, &job.request).await
            }
            Action::CancelRestore => {
                let name = &job.request.new_name;
                topic_restore::cancel(&self.broker, name).await?;
                access.changed("cancel_topic_restore", name, "");
                Ok(Outcome::default())
            }
        }
    }

    /// Reports the uploaded records while `rounds` run.
    async fn uploading<T>(
        &self,
        job: &Job,
        rounds: impl Future<Output = Result<T, String>>,
    ) -> Result<T, Refusal> {
        let mut total = 0;
        let sample = || {
            let left = self.broker.backup.status().map_or(0, |it| it.backlog_records);
            total = left.max(total);
            job.report(total - left, total);
        };
        sampling(Box::pin(rounds), sample).await.map_err(store_failed)
    }

    /// Returns the last point, with what was given up.
    async fn accept_loss(&self) -> Result<Finished, String> {
        // First, the brokers upload what they have.
        let mut left = self.order(Now::default()).await?.gap;
        let gap = left.clone();
        for _ in 0..ACCEPT_ROUNDS_MAX {
            let point = self.order(Now { accepts_loss: true, ..Now::default() }).await?;
            if point.gap.is_none() {
                return Ok(Finished { gap, lacking: None, ..point });
            }
            left = point.gap;
        }
        Err(format!("the backup still lacks {}; repeat the command", left.unwrap_or_default()))
    }
}

fn outcome(Finished { time_ms, manifest, gap, lacking, .. }: Finished) -> Outcome {
    let gaps = Vec::from_iter(gap.into_iter().chain(lacking)).join("\n");
    Outcome { times_ms: vec![time_ms], ids: vec![manifest], gaps, ..Outcome::default() }
}

/// The restore points of one cluster, and which of them are known to be damaged or incomplete.
pub async fn list(store: &Store) -> Result<Outcome, Error> {
    let points = points::list(store).await?;
    let found = findings::newest(store, &points).await?;
    let unrestorable = findings::marked(&findings::flawed(&found), &points);
    let incomplete = findings::marked(&found.incomplete, &points);
    let (times_ms, ids) = points.iter().map(|point| (point.time_ms, point.manifest)).unzip();
    Ok(Outcome { times_ms, ids, unrestorable, incomplete, ..Outcome::default() })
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
    if action == Action::Positions {
        access
            .check(Operation::Describe, Resource::Topic(&request.topic))
            .map_err(|code| Refusal::new(code, ""))?;
    }
    Ok(action)
}

async fn begin_restore(
    backups: &Backups,
    access: &Access,
    asked: &BackupRequest,
    shown: Shown,
    progress: &(dyn Fn(u64, u64) + Sync),
) -> Result<Started, Refusal> {
    let BackupRequest { topic, new_name, .. } = asked;
    let request = topic_restore::Request {
        name: topic.clone(),
        new_name: Some(new_name.clone()),
        to_ms: asked.time_ms,
        pause_retention_ms: asked.pause_retention_ms,
        allows_gaps: asked.allows_gaps,
        skips_positions: asked.skips_positions,
        shown,
    };
    let started = topic_restore::start(backups, access, request, progress).await?;
    let detail = format!("source={topic} time_ms={}", started.time_ms);
    access.changed("restore_topic", new_name, &detail);
    Ok(started)
}

async fn restore(backups: &Backups, access: &Access, job: &Job) -> Result<Outcome, Refusal> {
    let report = |done, total| job.report(done, total);
    let started = begin_restore(backups, access, &job.request, Shown::default(), &report).await?;
    topic_restore::wait(&backups.broker, started.id, report).await?;
    let partitions = u32::try_from(started.partitions).unwrap_or(u32::MAX);
    let (times_ms, ids) = (vec![started.time_ms], vec![started.point_id]);
    let (gaps, has_positions) = (started.gaps.join("\n"), started.has_positions);
    Ok(Outcome { times_ms, ids, partitions, gaps, has_positions, ..Outcome::default() })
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

pub(crate) fn data_object(problem: &Error) -> Option<ObjectId> {
    let (Error::Missing { object } | Error::Damaged { object, .. }) = problem else { return None };
    Some(names::parse_data(object.get(object.rfind(names::DATA)?..)?)?.1)
}

fn store_failed(error: impl ToString) -> Refusal {
    Refusal::new(ResponseError::KafkaStorageError, error.to_string())
}

//! Work that outlives a request: a client starts it, and polls for its progress and result.
//!
//! Invariants:
//! - A job is visible only to the request that started it, so a poll needs the same permissions.
//! - At most [`JOBS_MAX`] exist. One that is not polled for [`ABANDONED_AFTER`] is cancelled and forgotten.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::platform;
use jangbu_panics::sync::Mutex;
use kafka_protocol::ResponseError;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use jangbu_base::protocol::proto::admin::{BackupRequest, BackupResponse, Outcome};
use jangbu_broker::topics::Refusal;

const JOBS_MAX: usize = 64;
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// How long a poll waits for the result. Later requests on its connection wait too.
const POLL_WAIT: Duration = Duration::from_millis(250);

/// The jobs of one node.
#[derive(Debug, Default)]
pub(crate) struct Jobs(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    last_id: u64,
    jobs: BTreeMap<u64, Arc<Job>>,
}

#[derive(Debug)]
pub(super) struct Job {
    pub(super) request: BackupRequest,
    progress: Mutex<(u64, u64)>,
    result: watch::Sender<Option<Result<Outcome, Refusal>>>,
    polled: Notify,
    ended: CancellationToken,
}

impl Job {
    pub(super) fn report(&self, done: u64, total: u64) {
        *self.progress.lock() = (done, total);
    }
}

impl Jobs {
    /// Runs `work` until it ends, is abandoned or the node stops. Returns the request that polls it.
    pub(super) fn start<F: Future<Output = Result<Outcome, Refusal>> + Send + 'static>(
        &self,
        request: BackupRequest,
        stop: &CancellationToken,
        work: impl FnOnce(Arc<Job>) -> F,
    ) -> Result<BackupRequest, Refusal> {
        let mut table = self.0.lock();
        if table.jobs.len() >= JOBS_MAX {
            let message = format!("this broker already runs {JOBS_MAX} backup jobs; retry later");
            return Err(Refusal::new(ResponseError::ThrottlingQuotaExceeded, message));
        }
        table.last_id += 1;
        let request = BackupRequest { job: table.last_id, ..request };
        let job = Arc::new(Job {
            request: request.clone(),
            progress: Mutex::default(),
            result: watch::Sender::new(None),
            polled: Notify::new(),
            ended: stop.child_token(),
        });
        table.jobs.insert(request.job, Arc::clone(&job));
        let (jobs, work) = (Arc::clone(&self.0), work(Arc::clone(&job)));
        platform::spawn(async move {
            let working = async {
                job.result.send_replace(Some(work.await));
                std::future::pending::<()>().await;
            };
            let abandoned =
                async { while timeout(ABANDONED_AFTER, job.polled.notified()).await.is_ok() {} };
            tokio::select! {
                biased;
                () = job.ended.cancelled() => {}
                () = working => {}
                () = abandoned => {}
            }
            jobs.lock().jobs.remove(&job.request.job);
        });
        Ok(request)
    }

    /// The job's progress, or its result, which ends it.
    pub(super) async fn poll(&self, request: &BackupRequest) -> Result<BackupResponse, Refusal> {
        let job = self.0.lock().jobs.get(&request.job).cloned();
        let Some(job) = job.filter(|job| job.request == *request) else {
            let message = "the job has expired, or its broker is stopping";
            return Err(Refusal::new(ResponseError::BrokerNotAvailable, message));
        };
        job.polled.notify_one();
        let mut result = job.result.subscribe();
        if timeout(POLL_WAIT, result.wait_for(Option::is_some)).await.is_err() {
            let (done, total) = *job.progress.lock();
            return Ok(BackupResponse { job: request.job, done, total, ..Default::default() });
        }
        job.ended.cancel();
        let outcome = job.result.send_replace(None).transpose()?;
        Ok(BackupResponse { job: request.job, outcome, ..Default::default() })
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    fn start(jobs: &Jobs) -> Result<BackupRequest, Refusal> {
        jobs.start(BackupRequest::default(), &CancellationToken::new(), |job| async move {
            job.report(1, 2);
            sleep(3 * ABANDONED_AFTER).await;
            Ok(Outcome::default())
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_runs_as_long_as_its_own_request_polls_it() {
        let jobs = Jobs::default();
        let request = start(&jobs).unwrap();
        let response = jobs.poll(&request).await.unwrap();
        assert_eq!((response.done, response.total, response.outcome), (1, 2, None));
        let other = BackupRequest { topic: "other".into(), ..request.clone() };
        assert!(jobs.poll(&other).await.is_err());
        while jobs.poll(&request).await.unwrap().outcome.is_none() {}
        sleep(POLL_WAIT).await;
        assert!(jobs.0.lock().jobs.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_jobs_are_evicted_for_new_ones() {
        let jobs = Jobs::default();
        let requests: Vec<_> = (0..JOBS_MAX).map(|_| start(&jobs).unwrap()).collect();
        assert_eq!(start(&jobs).unwrap_err().code, ResponseError::ThrottlingQuotaExceeded);
        sleep(2 * ABANDONED_AFTER).await;
        assert!(jobs.poll(&requests[0]).await.is_err());
        start(&jobs).unwrap();
    }
}

//! Runs rounds while this node is the controller: at the interval, on request, and soon after a failure.

use std::time::Duration;

use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_base::protocol::proto::backup::{Damage, Describe, Empty, Finished, Status};
use jangbu_broker::now_ms;
use jangbu_remote::Store;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::member::PAUSE_MAX;
use super::round::Round;
use super::session::Session;
use super::{Failure, STEP_TIMEOUT, STORE_WAIT, UPLOAD_BUDGET};
use crate::{Backups, Completed, REQUESTS_MAX, admin, no_store, status};

/// How often a node checks whether it is the controller.
const ROLE_POLL: Duration = Duration::from_millis(250);
/// A node that has missed the end of a round learns the status within this time.
const STATUS_POLL: Duration = Duration::from_secs(30);
/// When a pause expires. It doubles while cuts take longer.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// The wait after a failed round doubles from this.
const RETRY_MIN: Duration = Duration::from_millis(200);
/// Bounds that wait while rounds write nothing, so that the end of an outage is noticed soon.
const PROBE_EVERY: Duration = Duration::from_secs(5);
/// Elections and restarts fail this many rounds in a row without being reported.
const QUIET_FAILURES: u32 = 4;
/// After so many rounds in a row that the store has kept from committing, another node may do better.
const BLOCKED_ROUNDS_MAX: u32 = 4;

pub(crate) type Requests = mpsc::Receiver<oneshot::Sender<Finished>>;

pub(crate) async fn run(backups: &Backups, store: &Store, mut requests: Requests) {
    let controller = &backups.broker.controller;
    loop {
        let leads = controller.leads();
        let role = async {
            if leads {
                let leader =
                    Leader { backups, store, session: None, pause: PAUSE_MIN, failures: 0 };
                Box::pin(leader.run(&mut requests)).await;
            } else {
                tokio::join!(follow(backups), async { while requests.recv().await.is_some() {} });
            }
        };
        let changed = async {
            while controller.leads() == leads {
                sleep(ROLE_POLL).await;
            }
        };
        tokio::select! {
            biased;
            () = changed => {}
            () = role => {}
        }
    }
}

/// Gets the status at startup, and notices a controller that runs no rounds.
async fn follow(backups: &Backups) {
    loop {
        let mut wait = ROLE_POLL;
        if let Err(error) = backups.check_version() {
            sleep(PROBE_EVERY).await;
            if backups.check_version().is_err() {
                backups.update_status(|own| failed(own, error)).await;
            }
        } else if let Some(node) = backups.broker.controller.leader()
            && let Ok(Reply::Description(theirs)) =
                backups.call(node, Kind::Describe(Describe {}), STEP_TIMEOUT).await
        {
            let update = |own| match &theirs.status {
                Some(status) => status::merge(own, status),
                None => failed(own, no_store(node)),
            };
            backups.update_status(update).await;
            wait = backups.interval().min(STATUS_POLL);
            if theirs.status.is_none() {
                // It refuses, and hands its role over.
                let _ =
                    backups.call(node, Kind::Now(Empty {}), STORE_WAIT + 2 * STEP_TIMEOUT).await;
            }
        }
        sleep(wait).await;
    }
}

fn failed(status: Status, error: String) -> Status {
    if status.error.as_ref() == Some(&error) {
        return status;
    }
    jangbu_log::warn!(error, "cannot take a restore point");
    Status { error: Some(error), error_ms: now_ms(), ..status }
}

struct Leader<'a> {
    backups: &'a Backups,
    store: &'a Store,
    session: Option<Session>,
    pause: Duration,
    /// Rounds since the last point.
    failures: u32,
}

impl Leader<'_> {
    async fn run(mut self, requests: &mut Requests) {
        let (mut wait, mut blocked) = (Duration::ZERO, 0);
        loop {
            let mut waiting = Vec::new();
            let _ = timeout(wait, requests.recv_many(&mut waiting, REQUESTS_MAX)).await;
            let (started, mut round) = (Instant::now(), Round::new(self.backups));
            let result = self.attempt(&mut round, !waiting.is_empty()).await;
            self.failures = if result.is_ok() { 0 } else { self.failures.saturating_add(1) };
            let pause = if round.was_pause_short { 2 * self.pause } else { self.pause * 7 / 8 };
            self.pause = pause.clamp(PAUSE_MIN, PAUSE_MAX);
            let backlog = round.backlog;
            round.publish(self.status(&result, backlog)).await;
            let finished = match result {
                Ok(Completed { time_ms, manifest }) => {
                    Finished { time_ms, manifest, ..Finished::default() }
                }
                Err(failure) => Finished {
                    is_catching_up: matches!(failure, Failure::Behind(_))
                        && started.elapsed() >= UPLOAD_BUDGET,
                    is_lasting: matches!(failure, Failure::Lasting(_)),
                    error: Some(failure.to_string()),
                    ..Finished::default()
                },
            };
            wait = self.period(backlog.is_some()).saturating_sub(started.elapsed());
            if finished.is_catching_up {
                wait = Duration::ZERO;
            }
            for waiter in waiting {
                // Its request may have timed out.
                let _ = waiter.send(finished.clone());
            }
            blocked = if finished.is_lasting && backlog.is_none() { blocked + 1 } else { 0 };
            if blocked == BLOCKED_ROUNDS_MAX {
                blocked = 0;
                self.backups.hand_over_if_cut_off().await;
            }
        }
    }

    async fn attempt(
        &mut self,
        round: &mut Round<'_>,
        is_requested: bool,
    ) -> Result<Completed, Failure> {
        self.backups.check_version().map_err(Failure::Transient)?;
        let session = Session::resume(&mut self.session, self.backups, self.store).await?;
        let damage = session.collector.reap();
        let objects: Vec<_> = damage.iter().filter_map(admin::data_object).collect();
        if !objects.is_empty() {
            self.backups.report_damage(Damage { objects, ..Damage::default() }).await;
        }
        let full = is_requested || !damage.is_empty();
        let result = round.run(session, self.pause, full).await;
        if round.backlog.is_some() {
            let broker = &self.backups.broker;
            let pinned =
                broker.controller.image().restores.pending.values().map(|one| one.manifest).min();
            session.collector.start_if_due(
                &session.catalog,
                broker.object_store.backup_retention_ms,
                pinned,
            );
        }
        result
    }

    /// From the start of the last round to that of the next.
    fn period(&self, has_committed: bool) -> Duration {
        let interval = self.backups.interval();
        let Some(retries) = self.failures.checked_sub(1) else { return interval };
        let backoff = RETRY_MIN.saturating_mul(2_u32.saturating_pow(retries)).min(interval);
        if has_committed { backoff } else { backoff.min(PROBE_EVERY) }
    }

    fn status(&self, result: &Result<Completed, Failure>, backlog: Option<u64>) -> Status {
        let mut status = self.backups.known_status();
        if let Some((session, backlog)) = self.session.as_ref().zip(backlog) {
            status.manifest = session.catalog.sequence();
            status.newest_point_ms = session.newest_point_ms;
            status.backlog_records = backlog;
            status.collector_error = session.collector.error.as_ref().map(ToString::to_string);
        }
        match result {
            Ok(_) => {
                if status.error.is_some() {
                    jangbu_log::info!("restore points have resumed");
                }
                Status { error: None, error_ms: 0, ..status }
            }
            Err(Failure::Transient(error) | Failure::Behind(error))
                if self.failures <= QUIET_FAILURES =>
            {
                jangbu_log::debug!(error, "retrying the backup round");
                status
            }
            Err(failure) => failed(status, failure.to_string()),
        }
    }
}

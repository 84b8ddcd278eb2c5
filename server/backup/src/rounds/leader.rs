//! Runs rounds while this node is the controller: at the interval, on request, and soon after a failure.

use std::time::Duration;

use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_base::protocol::proto::backup::{Describe, Finished, Now, Publish, Status};
use jangbu_broker::now_ms;
use jangbu_remote::Store;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::fence::{self, Writer};
use super::member::PAUSE_MAX;
use super::round::Round;
use super::session::{Session, Tenure};
use super::{Failure, STEP_TIMEOUT, STORE_WAIT, UPLOAD_BUDGET};
use crate::{Backups, Completed, REQUESTS_MAX, no_store, status};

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
/// After this long, points go on without the partitions that have no leader.
const OFFLINE_WAIT: Duration = Duration::from_secs(10);
/// Bounds the interval meanwhile, so that a complete point follows soon after their return.
const INCOMPLETE_EVERY: Duration = Duration::from_secs(60);
/// After so many rounds in a row that the store has kept from committing, another node may do better.
const BLOCKED_ROUNDS_MAX: u32 = 4;

/// How often the upkeep runs between rounds, and how often it compares the nodes' flags if these may change the policy.
const TEND_EVERY: Duration = Duration::from_millis(500);
const POLICY_EVERY: Duration = Duration::from_secs(2);
/// How often a fenced cluster looks whether it still is.
const FENCED_EVERY: Duration = Duration::from_secs(60);

/// A caller that waits for the next round.
pub(crate) type Request = (Now, oneshot::Sender<Finished>);
type Requests = mpsc::Receiver<Request>;

pub(crate) async fn run(backups: &Backups, store: &Store, mut requests: Requests) {
    let controller = &backups.broker.controller;
    loop {
        let leads = controller.leads();
        let role = async {
            if leads {
                let rounds = Box::pin(Leader::new(backups, store).run(&mut requests));
                tokio::join!(rounds, fence::meet_challenges(backups, store));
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
        if let Some(node) = backups.broker.controller.leader()
            && let Ok(Reply::Description(theirs)) =
                backups.call(node, Kind::Describe(Describe {}), STEP_TIMEOUT).await
        {
            let update = |own| match &theirs.status {
                Some(status) => {
                    let (checks, is_fenced) = (status.checks.clone(), status.is_fenced);
                    Status { checks, is_fenced, ..status::merge(own, status) }
                }
                None => failed(own, no_store(node)),
            };
            backups.update_status(update).await;
            wait = backups.interval().min(STATUS_POLL);
            if theirs.status.is_none() {
                // It refuses, and hands its role over.
                let _ = backups
                    .call(node, Kind::Now(Now::default()), STORE_WAIT + 2 * STEP_TIMEOUT)
                    .await;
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
    tenure: Tenure,
    session: Option<Session>,
    pause: Duration,
    /// Rounds since the last point.
    failures: u32,
    /// Whether the last round has committed.
    has_committed: bool,
    policy_settled: Option<Instant>,
    /// Since when every round has found a partition without a leader.
    offline_since: Option<Instant>,
}

impl<'a> Leader<'a> {
    fn new(backups: &'a Backups, store: &'a Store) -> Self {
        Self {
            backups,
            store,
            tenure: Tenure { writer: Writer::new(), upkeep: None },
            session: None,
            pause: PAUSE_MIN,
            failures: 0,
            has_committed: false,
            policy_settled: None,
            offline_since: None,
        }
    }

    async fn run(mut self, requests: &mut Requests) {
        let (mut due, mut blocked) = (Instant::now(), 0);
        loop {
            let (orders, waiting): (Vec<_>, Vec<_>) =
                self.wait(due, requests).await.into_iter().unzip();
            let (started, mut round) = (Instant::now(), Round::new(self.backups));
            round.may_lack = self.offline_since.is_some_and(|at| at.elapsed() >= OFFLINE_WAIT);
            let result = Box::pin(self.attempt(&mut round, orders.into_iter().reduce(join))).await;
            if let Some(has_offline) = round.has_offline() {
                self.offline_since = has_offline.then(|| self.offline_since.unwrap_or(started));
            }
            let lacking = round.lacking.take().filter(|_| result.is_ok());
            self.failures = if result.is_ok() { 0 } else { self.failures.saturating_add(1) };
            let pause = if round.was_pause_short { 2 * self.pause } else { self.pause * 7 / 8 };
            self.pause = pause.clamp(PAUSE_MIN, PAUSE_MAX);
            let (backlog, is_fenced) = (round.backlog, matches!(result, Err(Failure::Fenced(_))));
            self.has_committed = backlog.is_some();
            self.settle_policy().await;
            round.publish(self.status(&result, backlog, lacking.as_deref())).await;
            let finished = Finished { lacking, ..self.finished(result, started) };
            due = started
                + if finished.is_catching_up { Duration::ZERO } else { self.period(is_fenced) };
            for waiter in waiting {
                // Its request may have timed out.
                let _ = waiter.send(finished.clone());
            }
            let is_blocked = finished.is_lasting && !is_fenced && !self.has_committed;
            blocked = if is_blocked { blocked + 1 } else { 0 };
            if blocked == BLOCKED_ROUNDS_MAX {
                blocked = 0;
                self.backups.hand_over_if_cut_off().await;
            }
        }
    }

    /// Does the upkeep until the next round is due. Returns the callers that have asked for it.
    async fn wait(&mut self, due: Instant, requests: &mut Requests) -> Vec<Request> {
        let mut waiting = Vec::new();
        loop {
            // A retry is due soon anyway.
            let is_due = self.tend(due).await && self.failures == 0;
            let left = due.saturating_duration_since(Instant::now());
            let wait = if is_due { Duration::ZERO } else { left.min(TEND_EVERY) };
            let _ = timeout(wait, requests.recv_many(&mut waiting, REQUESTS_MAX)).await;
            if is_due || left <= TEND_EVERY || !waiting.is_empty() {
                return waiting;
            }
        }
    }

    /// Returns whether a round should begin before `due`.
    async fn tend(&mut self, due: Instant) -> bool {
        self.settle_policy().await;
        let Some(session) = self.session.as_mut().filter(|_| self.has_committed) else {
            return false;
        };
        let is_due = session.upkeep.tend(self.backups, &session.catalog, session.newest);
        let known = self.backups.known_status();
        let status = self.with_checks(known.clone());
        if !is_due && status != known && due > Instant::now() + STEP_TIMEOUT {
            let publish = Kind::Publish(Publish { status: Some(status), ..Publish::default() });
            self.backups.call_all(0, &self.backups.nodes(), publish, TEND_EVERY).await;
        }
        is_due
    }

    async fn settle_policy(&mut self) {
        if self.has_committed && self.policy_settled.is_none_or(|at| at.elapsed() >= POLICY_EVERY) {
            if let Err(error) = self.backups.settle_policy().await {
                jangbu_log::debug!(%error, "failed to store the backup policy; retrying");
            }
            self.policy_settled = Some(Instant::now());
        }
    }

    async fn attempt(
        &mut self,
        round: &mut Round<'_>,
        orders: Option<Now>,
    ) -> Result<Completed, Failure> {
        let takes_over = orders.as_ref().is_some_and(|orders| orders.takes_over);
        let (slot, tenure) = (&mut self.session, &mut self.tenure);
        let session = Session::resume(slot, tenure, self.backups, self.store, takes_over).await?;
        if let Some(orders) = orders {
            (round.is_requested, round.accepts_loss) = (true, orders.accepts_loss);
            session.upkeep.obey(self.backups, &session.catalog, orders);
        }
        round.run(session, &mut tenure.writer, self.pause).await
    }

    fn finished(&self, result: Result<Completed, Failure>, started: Instant) -> Finished {
        match result {
            Ok(Completed { time_ms, manifest }) => {
                let gap = self.session.as_ref().and_then(|it| it.upkeep.gap(&self.backups.broker));
                Finished { time_ms, manifest, gap, ..Finished::default() }
            }
            Err(failure) => Finished {
                is_catching_up: matches!(failure, Failure::Behind(_))
                    && started.elapsed() >= UPLOAD_BUDGET,
                is_lasting: matches!(failure, Failure::Lasting(_) | Failure::Fenced(_)),
                error: Some(failure.to_string()),
                ..Finished::default()
            },
        }
    }

    /// From the start of the last round to that of the next.
    fn period(&self, is_fenced: bool) -> Duration {
        let longest = self.offline_since.map_or(Duration::MAX, |_| INCOMPLETE_EVERY);
        let interval = self.backups.interval().min(longest);
        let Some(retries) = self.failures.checked_sub(1) else { return interval };
        let backoff = RETRY_MIN.saturating_mul(2_u32.saturating_pow(retries)).min(interval);
        match (is_fenced, self.has_committed) {
            (true, _) => interval.min(FENCED_EVERY),
            (_, true) => backoff,
            (_, false) => backoff.min(PROBE_EVERY),
        }
    }

    fn with_checks(&self, status: Status) -> Status {
        let Some(Session { upkeep, .. }) = &self.session else { return status };
        Status {
            checks: Some(upkeep.checks(&self.backups.broker, self.store)),
            collector_error: upkeep.error.as_ref().map(ToString::to_string),
            is_fenced: false,
            ..status
        }
    }

    fn status(
        &self,
        result: &Result<Completed, Failure>,
        backlog: Option<u64>,
        lacking: Option<&str>,
    ) -> Status {
        let mut status = self.backups.known_status();
        if let Some((session, backlog)) = self.session.as_ref().zip(backlog) {
            status = self.with_checks(status);
            status.manifest = session.catalog.sequence();
            // The age is that of the newest complete point.
            if session.newest.is_none_or(|point| session.upkeep.losses.is_complete(point.manifest))
            {
                status.newest_point_ms = session.newest.map(|point| point.time_ms);
                status.newest_point_id = session.newest.map_or(0, |point| point.manifest);
            }
            status.backlog_records = backlog;
        }
        status.is_fenced |= matches!(result, Err(Failure::Fenced(_)));
        if let Some(lacking) = lacking {
            return failed(
                status,
                format!("new points lack {lacking}, because of partitions without a leader"),
            );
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

/// What two callers ask for together.
fn join(first: Now, second: Now) -> Now {
    Now {
        takes_over: first.takes_over || second.takes_over,
        accepts_loss: first.accepts_loss || second.accepts_loss,
        skips_delay: first.skips_delay || second.skips_delay,
        verified: second.verified.or(first.verified),
        unreadable: [first.unreadable, second.unreadable].concat(),
    }
}

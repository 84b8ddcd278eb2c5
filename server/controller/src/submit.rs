//! The way of a command: proposed here when this node leads the metadata group, else sent to the one that does.
//!
//! A command whose response is lost is retried under the same request id, and takes effect once (`outcomes.rs`).
//!
//! A node that gets a response has applied the command too, so that it reads what it wrote, unless the controller cannot
//! send it the log.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use jangbu_boxed::boxed;
use jangbu_engine::{EntryKind, Index};
use prost::Message;
use tokio::time::Instant;
use uuid::Uuid;

use super::{Command, Controller, Error, outcome, proto};
use jangbu_base::protocol::proto::peer::{Forward, Forwarded};
use jangbu_replication::consensus;
use jangbu_replication::peer::{self, ForwardError, Request, Response};

/// How long a command may take, elections included.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long the leader may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node without a direct link to the controller waits for entries, from a successor or by a detour.
const CUT_OFF_WAIT: Duration = Duration::from_secs(3);
/// Between attempts, doubling from the first to the second.
const PAUSE: std::ops::Range<Duration> = Duration::from_millis(10)..Duration::from_millis(200);

/// Why an attempt gave no response.
enum Missed {
    /// Nothing was carried out.
    NotDone,
    /// The command may be carried out, or may have been.
    Unknown,
    /// This node lacks entries, and the controller cannot send them.
    CutOff,
    /// This node is stopping.
    Stopped,
}

impl Controller {
    /// Has the group carry out a command.
    pub(super) async fn submit(&self, command: Command) -> Result<proto::Outcome, Error> {
        let deadline = self.deadline();
        let mut command = proto::Command { command: Some(command), request: None };
        loop {
            command.request = Some(self.request_id());
            let payload: Bytes = command.encode_to_vec().into();
            if payload.len() > peer::PAYLOAD_BYTES_MAX {
                return Err(Error::TooLarge);
            }
            let (reply, in_doubt) = self.carry_out(&payload, deadline).await;
            let outcome = reply.map(|reply| proto::Outcome::decode(reply).unwrap_or_default());
            if let Ok(outcome) = &outcome {
                self.position.fetch_max(outcome.position, Ordering::Relaxed);
                // The only copy was refused, so the command can start over as a new request.
                if outcome.error() == outcome::Error::Expired
                    && !in_doubt
                    && Instant::now() < deadline
                {
                    continue;
                }
            }
            if outcome == Err(consensus::Error::NotLeader) && in_doubt {
                // Clients take NOT_CONTROLLER to mean that nothing happened, and send the change again.
                return Err(consensus::Error::Timeout.into());
            }
            return outcome.map_err(Error::from).and_then(judge);
        }
    }

    fn request_id(&self) -> proto::RequestId {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        let image = self.image();
        let position = image.outcomes.position().max(self.position.load(Ordering::Relaxed));
        proto::RequestId { id: high ^ low, position }
    }

    fn deadline(&self) -> Instant {
        Instant::now() + PATIENCE + 2 * self.disk_allowance()
    }

    /// Waits until this node has applied whatever any node was told to be done before the call.
    ///
    /// # Errors
    /// [`consensus::Error`], after about ten seconds without a leader, or sooner if this node is cut off from it.
    #[boxed]
    pub async fn linearize(&self) -> Result<(), consensus::Error> {
        self.carry_out(&Bytes::new(), self.deadline()).await.0.map(|_| ())
    }

    /// Extra time for a commit on slow disks. A node whose own disk hangs is not needed for one.
    fn disk_allowance(&self) -> Duration {
        if self.group.has_abdicated() { Duration::ZERO } else { 4 * self.group.sync_latency() }
    }

    /// Tries until there is a response. An empty command only waits for what was done before.
    async fn carry_out(
        &self,
        command: &Bytes,
        deadline: Instant,
    ) -> (Result<Bytes, consensus::Error>, bool) {
        let (mut pause, mut in_doubt) = (PAUSE.start, false);
        loop {
            match self.attempt(command, pause == PAUSE.start, deadline).await {
                Ok(reply) => return (Ok(reply), in_doubt),
                Err(Missed::Stopped) => return (Err(consensus::Error::Stopped), in_doubt),
                Err(Missed::CutOff) => return (Err(consensus::Error::NotLeader), in_doubt),
                Err(Missed::NotDone) => {}
                Err(Missed::Unknown) => in_doubt = true,
            }
            if Instant::now() + pause >= deadline {
                return (Err(consensus::Error::NotLeader), in_doubt);
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE.end);
        }
    }

    async fn attempt(
        &self,
        command: &Bytes,
        is_first: bool,
        deadline: Instant,
    ) -> Result<Bytes, Missed> {
        if self.stopping.load(Ordering::Acquire) {
            return Err(Missed::Stopped);
        }
        if self.leads() {
            let here = tokio::time::timeout_at(deadline, self.carry_out_here(command.clone()));
            return here.await.unwrap_or(Err(Missed::Unknown));
        }
        let leader = self.find_leader(is_first).await.ok_or(Missed::NotDone)?;
        let timeout = deadline
            .saturating_duration_since(Instant::now())
            .min(RESPONSE_TIMEOUT + self.disk_allowance());
        let request = Request::Forward(Forward { command: command.clone() });
        match self.peers.forward(leader, request, timeout).await {
            Ok(Response::Forwarded(response)) if response.not_leader => Err(Missed::NotDone),
            Ok(Response::Forwarded(response)) => {
                match self.catch_up_with(leader, &response, deadline).await {
                    Err(missed) if command.is_empty() => Err(missed),
                    // A command has taken effect even if this node lags.
                    _ => Ok(response.outcome),
                }
            }
            Ok(_) => Err(Missed::Unknown),
            Err(ForwardError::NoRoute) => Err(Missed::NotDone),
            Err(error) => {
                jangbu_log::debug!(leader, %error, "a forwarded command failed");
                Err(Missed::Unknown)
            }
        }
    }

    /// Waits until this node has applied what `leader` had when it responded.
    async fn catch_up_with(
        &self,
        leader: i32,
        response: &Forwarded,
        deadline: Instant,
    ) -> Result<(), Missed> {
        let applied = self.group.wait_for_applied(Index(response.index));
        let mut states = self.peers.states();
        let cut_off = async {
            let _ = states.wait_for(|all| all.get(&leader).is_none_or(|state| !state.alive)).await;
            tokio::time::sleep(CUT_OFF_WAIT + self.disk_allowance()).await;
        };
        tokio::select! {
            biased;
            // It fails on a replica that is being rebuilt, whose partial image is not the current one.
            applied = applied => applied.map_err(|_| Missed::NotDone),
            () = cut_off => Err(Missed::CutOff),
            () = tokio::time::sleep_until(deadline) => Err(Missed::NotDone),
        }
    }

    /// Proposes a command here.
    async fn carry_out_here(&self, command: Bytes) -> Result<Bytes, Missed> {
        let missed = |error| match error {
            consensus::Error::Stopped => Missed::Stopped,
            _ => Missed::Unknown,
        };
        if command.is_empty() {
            return self.group.linearize().await.map(|()| Bytes::new()).map_err(missed);
        }
        let proposed =
            self.group.propose(EntryKind::Command, command).await.map_err(|error| match error {
                consensus::Error::NotLeader => Missed::NotDone,
                error => missed(error),
            })?;
        proposed.await.map(|applied| applied.reply).map_err(missed)
    }

    /// Carries out a command of another node, if this one leads.
    ///
    /// # Errors
    /// When it is not known whether the command is carried out.
    #[boxed]
    pub async fn serve_forward(&self, forward: Forward) -> Result<Forwarded, String> {
        if !self.leads() {
            return Ok(Forwarded { not_leader: true, ..Forwarded::default() });
        }
        if !forward.command.is_empty() {
            proto::Command::decode(forward.command.clone()).map_err(|e| e.to_string())?;
        }
        let timeout = RESPONSE_TIMEOUT + self.disk_allowance();
        let response = tokio::time::timeout(timeout, self.carry_out_here(forward.command)).await;
        match response {
            Ok(Ok(outcome)) => {
                // At least the command's own.
                let index = self.group.applied_index().map_or(0, |index| index.0);
                Ok(Forwarded { not_leader: false, outcome, index })
            }
            Ok(Err(Missed::NotDone)) => Ok(Forwarded { not_leader: true, ..Forwarded::default() }),
            Ok(Err(Missed::Unknown | Missed::CutOff | Missed::Stopped)) | Err(_) => {
                Err("the outcome of the command is unknown".to_owned())
            }
        }
    }
}

/// What a command's response means.
fn judge(outcome: proto::Outcome) -> Result<proto::Outcome, Error> {
    match outcome.error() {
        outcome::Error::None => Ok(outcome),
        outcome::Error::TopicExists => Err(Error::TopicExists),
        outcome::Error::UnknownTopic => Err(Error::UnknownTopic),
        outcome::Error::Stale => Err(Error::Stale),
        outcome::Error::Exhausted => Err(Error::Exhausted),
        outcome::Error::UnknownBroker => Err(Error::UnknownBroker),
        outcome::Error::InUse => Err(Error::InUse),
        outcome::Error::OtherDirectory => Err(Error::OtherDirectory),
        outcome::Error::NotReassigning => Err(Error::NotReassigning),
        outcome::Error::Expired => Err(consensus::Error::Timeout.into()),
        outcome::Error::TooManyAcls => Err(Error::TooManyAcls),
        outcome::Error::TooManyUsers => Err(Error::TooManyUsers),
    }
}

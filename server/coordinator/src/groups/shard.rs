//! The groups of one partition of `__consumer_offsets`, as request handlers use them.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use tokio::sync::oneshot;

use super::effects::{Effects, Reply};
use super::{Limits, Machine, Now, Table, Token};
use crate::runtime::{self, Request};
use jangbu_boxed::boxed;
use jangbu_broker::error_codes::partition_code;
use jangbu_replication::partition::{self, Guard};

/// One partition's groups.
#[derive(Debug, Clone)]
pub struct Shard(pub(super) Arc<runtime::Shard<Machine>>);

/// What a request works on, under the shard's lock.
pub struct Ask<'a> {
    pub machine: &'a mut Machine,
    pub table: &'a Table,
    pub token: Token,
    pub now: Now,
    pub limits: &'a Limits,
    pub fx: &'a mut Effects,
}

impl Shard {
    /// Runs a request whose reply comes later. The receiver fails if this node stops being the coordinator.
    ///
    /// # Errors
    /// That of `work`; `NOT_COORDINATOR`; `COORDINATOR_LOAD_IN_PROGRESS`; `COORDINATOR_NOT_AVAILABLE` when too many
    /// writes are waiting.
    pub fn ask(
        &self,
        work: impl FnOnce(Ask<'_>) -> Result<(), ResponseError>,
    ) -> Result<oneshot::Receiver<Reply>, ResponseError> {
        self.try_ask(work)
    }

    /// As [`Self::ask`], for work with its own error type.
    pub(super) fn try_ask<E: From<ResponseError>>(
        &self,
        work: impl FnOnce(Ask<'_>) -> Result<(), E>,
    ) -> Result<oneshot::Receiver<Reply>, E> {
        self.0.ask(|request| run(request, work)).map_err(crate::runtime::Error::code)?
    }

    /// Runs a request whose result is known at once.
    ///
    /// # Errors
    /// `NOT_COORDINATOR`, `COORDINATOR_LOAD_IN_PROGRESS`.
    pub fn act<R>(&self, work: impl FnOnce(Ask<'_>) -> R) -> Result<R, ResponseError> {
        self.0.act(|request| run(request, work)).map_err(crate::runtime::Error::code)
    }

    /// Whether this node coordinates a share group of this shard.
    pub(super) fn has_share_groups(&self) -> bool {
        self.0.act(|request| !request.machine.shares.is_empty()).unwrap_or(false)
    }

    /// See [`runtime::Shard::verification`].
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH`, `NOT_COORDINATOR`.
    pub fn verification(
        &self,
        producer_id: i64,
        epoch: i16,
    ) -> Result<Option<Guard>, ResponseError> {
        self.0.verification(producer_id, epoch).map_err(|error| match error {
            partition::Error::Refused(_) => partition_code(&error),
            _ => ResponseError::NotCoordinator,
        })
    }

    /// See [`runtime::Shard::is_busy`].
    pub fn is_busy(&self) -> bool {
        self.0.is_busy()
    }

    /// Waits until the table holds everything that any node has acknowledged before the call.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` when another node may lead; `COORDINATOR_NOT_AVAILABLE` without a majority.
    #[boxed]
    pub async fn linearize(&self) -> Result<(), ResponseError> {
        self.0.linearize().await.map_err(crate::runtime::Error::code)
    }
}

fn run<R>(request: Request<'_, Machine>, work: impl FnOnce(Ask<'_>) -> R) -> R {
    let Request { machine, table, context, token, now, fx } = request;
    context.tell_topics(machine);
    work(Ask { machine, table, token, now, limits: &context.limits(), fx })
}

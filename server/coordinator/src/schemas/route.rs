//! Takes a request to the registry's leader, and keeps this node's cache current.
//!
//! After a write, the leader invalidates the caches of all reachable nodes before it responds. A node that misses this
//! notices within a second, because it polls the leader's revision while it has cached anything.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout_at};

use super::Registry;
use super::error::{Code, Error};
use super::machine::{Machine, Store};
use super::records::json;
use super::request::{Query, Request};
use crate::runtime::StateMachine;
use jangbu_base::protocol::proto::peer::{Schemas, SchemasResult};
use jangbu_boxed::boxed;
use jangbu_broker::topics::SCHEMAS_TOPIC;
use jangbu_replication::peer::{self, ForwardError};

/// How long a request waits for a leader.
const RETRY_TIME: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// How long a request may take in all.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a write waits for a node to invalidate its cache.
const INVALIDATE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Registry {
    /// Executes `request` on the leader, wherever it is, and returns the response body.
    ///
    /// # Errors
    /// As the REST API reports them.
    pub(super) async fn call(self: &Arc<Self>, request: Request) -> Result<Bytes, Error> {
        let Request::Query(Query::SchemaById { id, form }) = request else {
            return self.call_leader(&request).await;
        };
        if let Some(response) = self.cache.response(id, form) {
            return Ok(response);
        }
        let generation = self.cache.generation();
        let response = self.call_leader(&request).await?;
        self.cache.keep_response(generation, id, form, &response);
        Ok(response)
    }

    async fn call_leader(self: &Arc<Self>, request: &Request) -> Result<Bytes, Error> {
        let started = Instant::now();
        loop {
            let attempt = timeout_at(started + REQUEST_TIMEOUT, self.attempt(request)).await;
            let error = match attempt.unwrap_or_else(|_| Err(Error::in_doubt())) {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let is_retriable =
                error.is(Code::NoLeader) || (error.is(Code::Timeout) && request.is_idempotent());
            if !is_retriable
                || started.elapsed() > RETRY_TIME
                || self.broker.draining.is_cancelled()
            {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(self: &Arc<Self>, request: &Request) -> Result<Bytes, Error> {
        let broker = &self.broker;
        if broker.topic(SCHEMAS_TOPIC).is_none() {
            // Another node may just have created it.
            broker.controller.linearize().await.map_err(|_| Error::no_leader())?;
        }
        if broker.topic(SCHEMAS_TOPIC).is_none() {
            if !request.needs_topic() {
                return self.execute(Store::Empty, request.clone()).await.map(Bytes::from);
            }
            Machine::TOPIC.find_or_create(broker).await?;
        }
        match self.leader().ok_or_else(Error::no_leader)? {
            leader if leader == broker.id() => self.execute_here(request.clone()).await,
            leader => tokio::select! {
                response = self.send(leader, request, REQUEST_TIMEOUT) => response,
                () = self.deposed(leader) => Err(Error::in_doubt()),
            },
        }
    }

    fn leader(&self) -> Option<i32> {
        let group = self.broker.topic(SCHEMAS_TOPIC)?.partitions.first()?.group;
        self.broker.leader_of(group).map(|leader| leader.broker)
    }

    /// Returns when `leader` no longer leads. A paused node would otherwise hold a request until its timeout.
    async fn deposed(&self, leader: i32) {
        while self.leader() == Some(leader) {
            sleep(4 * RETRY_PAUSE).await;
        }
    }

    async fn execute_here(self: &Arc<Self>, request: Request) -> Result<Bytes, Error> {
        let store = Store::Shard(self.shards.find("")?);
        self.execute(store, request).await.map(Bytes::from)
    }

    async fn send(&self, to: i32, request: &Request, timeout: Duration) -> Result<Bytes, Error> {
        let request = peer::Request::Schemas(Schemas { request: json(request).into() });
        match self.broker.peers.forward(to, request, timeout).await {
            Ok(peer::Response::Schemas(SchemasResult { error_code: 0, body })) => Ok(body),
            Ok(peer::Response::Schemas(SchemasResult { error_code, body })) => {
                Err(Error { code: error_code, message: String::from_utf8_lossy(&body).into() })
            }
            Err(ForwardError::NoRoute | ForwardError::Refused(_)) => Err(Error::no_leader()),
            Ok(_) | Err(_) => Err(Error::in_doubt()),
        }
    }

    /// Serves a request of another node.
    #[boxed]
    pub async fn serve(self: &Arc<Self>, message: Schemas) -> SchemasResult {
        let result = match serde_json::from_slice(&message.request) {
            Ok(Request::Invalidate) => {
                self.cache.invalidate();
                Ok(Bytes::new())
            }
            Ok(request) => self.execute_here(request).await,
            Err(error) => Err(Code::BadRequest.error(format!("malformed request: {error}"))),
        };
        match result {
            Ok(body) => SchemasResult { error_code: 0, body },
            Err(Error { code, message }) => {
                SchemasResult { error_code: code, body: message.into() }
            }
        }
    }

    pub(super) async fn invalidate_everywhere(&self) {
        self.cache.invalidate();
        let states = self.broker.peers.states().borrow().clone();
        join_all(states.keys().map(|id| self.send(*id, &Request::Invalidate, INVALIDATE_TIMEOUT)))
            .await;
    }

    /// Invalidates the cache whenever the leader's revision changes. Without a leader, the cache stays in use.
    pub(super) async fn watch_revision(self: &Arc<Self>) {
        let mut known = Bytes::new();
        loop {
            sleep(POLL_INTERVAL).await;
            if self.cache.is_in_use()
                && let Ok(revision) = self.call_leader(&Request::Revision).await
                && revision != known
            {
                self.cache.invalidate();
                known = revision;
            }
        }
    }
}

//! What a handler works with: the node, and the permissions of its caller.
//!
//! Not here: calls to other nodes (`relay.rs`), authentication (`guard.rs`).

use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::ApiError;
use super::session::grant::Grant;
use super::session::store::Sessions;
use crate::Shared;
use crate::relay::Running;
use crate::relay::tunnel::KafkaPort;
use crate::status::Status;
use jangbu_base::config::Config;
use jangbu_base::resources::descriptors::Descriptors;
use jangbu_base::resources::quotas::Client;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_base::security::principal::{Caller, Principal};
use jangbu_broker::access::Access;
use jangbu_broker::topics::quota::MutationQuota;
use jangbu_broker::{Broker, topics};
use jangbu_coordinator::Coordinators;

/// The client id that quotas see.
const CLIENT_ID: &str = "jangbu-http";
/// How long a read waits for the metadata quorum before it uses what this node knows.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// The state that the HTTP API keeps on a node.
#[derive(Default)]
pub struct Services {
    pub settings: Config,
    pub sessions: Sessions,
    pub relays: Running,
    /// Set once the Kafka port serves.
    pub kafka: OnceLock<Box<dyn KafkaPort>>,
    pub(super) redrives: super::groups::redrive::Turns,
    pub(crate) throughput: jangbu_broker::throughput::History,
    pub(crate) produce: super::produce::producer::State,
    pub(crate) records: super::records::workers::Workers,
    pub(super) conversions: super::conversions::Conversions,
    streams: Streams,
}

impl Services {
    pub fn new(settings: Config) -> Self {
        Self { settings, ..Self::default() }
    }
}

impl std::fmt::Debug for Services {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Services").field("settings", &self.settings).finish_non_exhaustive()
    }
}

/// Event streams may take a quarter of the port's connections.
struct Streams {
    free: Arc<Semaphore>,
    count: usize,
}

impl Default for Streams {
    fn default() -> Self {
        let count = Descriptors::of_process().http().div_ceil(4);
        Self { free: Arc::new(Semaphore::new(count)), count }
    }
}

/// Held for as long as an event stream is open.
#[derive(Debug)]
pub(crate) struct StreamPermit {
    _permit: OwnedSemaphorePermit,
}

/// One caller on this node, whether it connected here or to another node.
#[derive(Debug, Clone)]
pub struct Context {
    pub broker: Arc<Broker>,
    pub coordinators: Arc<Coordinators>,
    pub(crate) access: Access,
    pub services: Arc<Services>,
    grant: Grant,
}

impl Context {
    /// # Errors
    /// 503 while the node starts or after it has stopped.
    pub fn new(status: &Status, access: Access, grant: Grant) -> Result<Self, ApiError> {
        Ok(Self {
            broker: Arc::clone(status.broker().ok_or_else(|| starting(status))?),
            coordinators: status.coordinators().ok_or_else(|| starting(status))?,
            access,
            services: Arc::clone(status.services()),
            grant,
        })
    }

    /// For the node's own work, which needs no ACL.
    pub(super) fn anonymous(
        broker: &Arc<Broker>,
        coordinators: &Arc<Coordinators>,
        services: &Arc<Services>,
    ) -> Self {
        let caller = Caller { principal: Principal::anonymous(), host: Ipv4Addr::LOCALHOST.into() };
        Self {
            broker: Arc::clone(broker),
            coordinators: Arc::clone(coordinators),
            access: broker.access(&caller),
            services: Arc::clone(services),
            grant: Grant::default(),
        }
    }

    /// Takes the caller's current ACLs. A stream calls it before each batch.
    ///
    /// # Errors
    /// 401 once the session or token has ended, or the user's credential has changed.
    pub(crate) fn reauthorize(&mut self) -> Result<(), ApiError> {
        self.grant.check(&self.broker, &self.services.sessions, &self.access.caller().principal)?;
        if let Some(access) = self.broker.access_if_changed(&self.access) {
            self.access = access;
        }
        Ok(())
    }

    /// The caller as quotas see it.
    pub fn client(&self) -> Client<'_> {
        Client { user: self.access.caller().principal.name(), id: CLIENT_ID }
    }

    /// The caller's quota for creating and deleting partitions.
    pub(crate) fn mutation_quota(&self) -> MutationQuota<'_> {
        MutationQuota::new(&self.broker, self.client(), true)
    }

    /// Admits one more event stream.
    ///
    /// # Errors
    /// 429 beyond the node's limit.
    pub(crate) fn stream_permit(&self) -> Result<StreamPermit, ApiError> {
        let Streams { free, count } = &self.services.streams;
        let full = |_| ApiError::busy(format!("this node already serves {count} event streams"));
        Ok(StreamPermit { _permit: Arc::clone(free).try_acquire_owned().map_err(full)? })
    }
}

/// Checks an ACL.
///
/// # Errors
/// 403, with what is missing.
pub(crate) fn require(
    access: &Access,
    operation: Operation,
    resource: Resource<'_>,
) -> Result<(), ApiError> {
    access.check(operation, resource).map_err(|code| {
        let what = match resource {
            Resource::Topic(name) => format!("topic '{name:.249}'"),
            Resource::Group(id) => format!("group '{id:.249}'"),
            Resource::TransactionalId(id) => format!("transactional id '{id:.249}'"),
            Resource::Cluster => "the cluster".to_owned(),
        };
        let who = &access.caller().principal;
        ApiError::kafka(code, format!("authorization failed: {who} lacks {operation:?} on {what}"))
    })
}

/// Applies the metadata changes that other brokers have acknowledged, unless the quorum is slow to respond.
pub(crate) async fn catch_up(broker: &Broker) {
    if !broker.has_stale_metadata() {
        let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, topics::catch_up(broker)).await;
    }
}

/// The error until the node's parts run, with what it waits for.
pub(crate) fn starting(status: &Status) -> ApiError {
    let what = status.waiting().map(|what| format!(" and is waiting for {what}"));
    ApiError::unavailable(format!("the node is starting{}; retry", what.unwrap_or_default()))
}

impl FromRequestParts<Shared> for Context {
    type Rejection = ApiError;

    async fn from_request_parts(head: &mut Parts, shared: &Shared) -> Result<Self, ApiError> {
        let access = head.extensions.get::<Access>().ok_or_else(|| starting(&shared.status))?;
        let grant = head.extensions.get::<Grant>().cloned().unwrap_or_default();
        Self::new(&shared.status, access.clone(), grant)
    }
}

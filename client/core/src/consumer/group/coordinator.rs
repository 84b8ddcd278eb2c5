//! The broker that keeps a group, and a connection to it.
//!
//! The connection is shared with nobody. JoinGroup and SyncGroup go over another one: they may be held back for minutes, and what
//! is behind them with them.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kafka_protocol::messages::{FindCoordinatorRequest, GroupId};
use kafka_protocol::protocol::StrBytes;

use crate::cluster::{Cluster, Route, Scope};
use crate::connection::Api;
use crate::error::About;
use crate::{Error, ErrorCode, Result};

/// Where a group is kept.
#[derive(Debug)]
pub(crate) struct Coordinator {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) group: String,
    route: Arc<Route>,
    fenced: Arc<OnceLock<Error>>,
}

impl Coordinator {
    pub(crate) fn new(cluster: Arc<Cluster>, group: String) -> Self {
        let request = FindCoordinatorRequest::default().with_key(group.clone().into());
        let about = About::from(format!("coordinator of group {group}")).group(&group);
        let route = Route::new(&cluster, request, about);
        Self { cluster, group, route, fenced: Arc::default() }
    }

    /// The same group by a connection of its own.
    pub(crate) fn apart(&self) -> Self {
        let fenced = Arc::clone(&self.fenced);
        Self { fenced, ..Self::new(Arc::clone(&self.cluster), self.group.clone()) }
    }

    /// The first response which said that another member has taken over the instance id (KIP-345). It is final.
    pub(crate) fn fenced(&self) -> Option<&Error> {
        self.fenced.get()
    }

    /// Names the broker in a refusal, and remembers a fencing.
    fn refused(&self, mut error: Error) -> Error {
        if let Some(address) = self.route.address() {
            error = error.at(&address);
        }
        if error.code() == Some(ErrorCode::FencedInstanceId) {
            self.fenced.get_or_init(|| error.clone());
        }
        error
    }

    pub(crate) fn group_id(&self) -> GroupId {
        GroupId(StrBytes::from_string(self.group.clone()))
    }

    /// A refusal of the coordinator.
    pub(crate) fn check(&self, code: i16, what: &str) -> Result<()> {
        self.check_told(code, None, what)
    }

    /// The same with the coordinator's own words.
    pub(crate) fn check_told(&self, code: i16, message: Option<&str>, what: &str) -> Result<()> {
        Error::check(code, message, || {
            About::from(format!("{what} for group {}", self.group)).group(&self.group)
        })
        .map_err(|error| self.refused(error))
    }

    /// A refusal of what a partition's committed offset was asked for, or was to be.
    pub(crate) fn check_place(
        &self,
        code: i16,
        what: &str,
        (topic, partition): (&str, i32),
        offset: Option<i64>,
    ) -> Result<()> {
        Error::check(code, None, || {
            let what = format!("{what} {topic}-{partition} in group {}", self.group);
            let about = About::from(what).place(topic, partition).group(&self.group);
            offset.into_iter().fold(about, About::offset)
        })
        .map_err(|error| self.refused(error))
    }

    /// Asks the coordinator. `extra` is the time for which it may hold the request back.
    pub(crate) async fn call<R: Api>(&self, request: &R, extra: Duration) -> Result<R::Response> {
        let open = self.route.connection().await?;
        self.route.wait(&open, !extra.is_zero(), open.1.submit(request, extra)?.response()).await
    }

    /// The same with a request that depends on the version in which it is asked.
    pub(crate) async fn call_by_version<R: Api>(
        &self,
        request: impl FnOnce(i16) -> R,
    ) -> Result<R::Response> {
        let open = self.route.connection().await?;
        let pending = open.1.submit(&request(open.1.version::<R>()?), Duration::ZERO)?;
        self.route.wait(&open, false, pending.response()).await
    }

    /// The same in `newer`, a version beyond [`Api::MAX`], if the coordinator supports it. The request must suit the older ones too.
    pub(crate) async fn call_preferring<R: Api>(
        &self,
        request: &R,
        newer: Option<i16>,
    ) -> Result<R::Response> {
        let open = self.route.connection().await?;
        let newer = newer.filter(|version| open.1.supports::<R>(*version));
        let version = newer.map_or_else(|| open.1.version::<R>(), Ok)?;
        let pending = open.1.submit_version(request, version, open.1.request_timeout())?;
        self.route.wait(&open, false, pending.response()).await
    }

    /// Caches the coordinator's own metadata of these topics.
    pub(super) async fn refresh(&self, topics: &[Arc<str>]) -> Result<()> {
        let open = self.route.connection().await?;
        let refresh = self.cluster.refresh_from(&open.1, Scope::Names(topics));
        self.route.wait(&open, false, refresh).await
    }

    /// Looks for the coordinator anew, if `error` may mean that it is elsewhere.
    pub(crate) fn doubt(&self, error: &Error) {
        let moved = match error {
            Error::Broker { code, .. } => {
                matches!(code, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable)
            }
            error => error.is_retriable(),
        };
        if moved {
            self.route.forget();
        }
    }
}

//! A minimal Kafka client that routes requests only by what Metadata and FindCoordinator tell it.
//!
//! Invariants:
//! - A call sends its request at most once. After an error it backs off, so callers can retry in a plain loop.
//! - A route is looked up again only after an error, and on another broker if the last lookup did not help.
//! - A leader with an older epoch than the known one is ignored.

mod api;
mod connection;
pub(crate) mod extensions;
pub(crate) mod http;
pub(crate) mod records;
mod routing;
mod trail;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use tokio::time::{sleep, timeout};

pub(crate) use self::api::Api;
use self::connection::{Connection, Frame};
pub(crate) use self::routing::{Partition, Route};
pub(crate) use self::trail::Trail;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_millis(800);

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// No response arrived. The request may still take effect.
    Transport(String),
    /// The broker responded with an error.
    Broker(ResponseError),
}

impl Error {
    fn check(code: i16) -> Result<(), Self> {
        ResponseError::try_from_code(code).map_or(Ok(()), |error| Err(Self::Broker(error)))
    }

    /// Whether real clients stay with the broker that returned this error.
    fn confirms_route(&self) -> bool {
        matches!(
            self,
            Self::Broker(
                ResponseError::ConcurrentTransactions
                    | ResponseError::CoordinatorLoadInProgress
                    | ResponseError::RebalanceInProgress
                    | ResponseError::StaleMemberEpoch
                    | ResponseError::UnstableOffsetCommit
            )
        )
    }

    pub(crate) fn is_retriable(&self) -> bool {
        match self {
            Self::Transport(_) | Self::Broker(ResponseError::ConcurrentTransactions) => true,
            Self::Broker(error) => error.is_retriable(),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Transport(reason) => formatter.write_str(reason),
            Self::Broker(error) => write!(formatter, "{error:?}"),
        }
    }
}

pub(crate) struct Client {
    /// The brokers to ask for routes. The first is the current one.
    bootstrap: Vec<SocketAddr>,
    routes: BTreeMap<Route, routing::Known>,
    connections: BTreeMap<SocketAddr, Connection>,
    backoff: Duration,
    /// The number of calls that got no response.
    pub transport_errors: u64,
    pub trail: Trail,
}

impl Client {
    pub(crate) fn new(bootstrap: Vec<SocketAddr>, trail: Trail) -> Self {
        let (routes, connections) = (BTreeMap::new(), BTreeMap::new());
        Self { bootstrap, routes, connections, backoff: BACKOFF_MIN, transport_errors: 0, trail }
    }

    pub(crate) async fn call<R: Api>(
        &mut self,
        route: &Route,
        request: &R,
    ) -> Result<R::Response, Error> {
        self.call_version(route, request, R::VERSION).await
    }

    pub(crate) async fn call_version<R: Api>(
        &mut self,
        route: &Route,
        request: &R,
        version: i16,
    ) -> Result<R::Response, Error> {
        self.call_frame(route, api::encode(request, version), |body| {
            api::decode::<R>(body, version)
        })
        .await
    }

    /// Repeats a request until it succeeds.
    pub(crate) async fn retry<R: Api>(&mut self, route: &Route, request: &R) -> R::Response {
        loop {
            if let Ok(response) = self.call(route, request).await {
                return response;
            }
        }
    }

    /// Sends all requests before it reads a response. Returns the responses up to the first error, and that error.
    pub(crate) async fn pipeline<R: Api>(
        &mut self,
        route: &Route,
        requests: &[R],
    ) -> (Vec<R::Response>, Result<(), Error>) {
        let frames: Vec<_> =
            requests.iter().map(|request| api::encode(request, R::VERSION)).collect();
        self.send(route, &frames, |body| api::decode::<R>(body, R::VERSION)).await
    }

    async fn call_frame<T>(
        &mut self,
        route: &Route,
        frame: Frame,
        decode: impl Fn(Bytes) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (mut responses, outcome) = self.send(route, &[frame], decode).await;
        outcome.map(|()| responses.remove(0))
    }

    async fn send<T>(
        &mut self,
        route: &Route,
        frames: &[Frame],
        decode: impl Fn(Bytes) -> Result<T, Error>,
    ) -> (Vec<T>, Result<(), Error>) {
        let mut responses = Vec::new();
        let address = match self.resolve(route).await {
            Ok(address) => address,
            Err(error) => return (responses, Err(error)),
        };
        let outcome = self.exchange(address, frames, &mut responses, decode).await;
        self.update_route(route, outcome.as_ref().err().is_none_or(Error::confirms_route));
        match outcome {
            Ok(()) => self.backoff = BACKOFF_MIN,
            Err(_) => self.back_off().await,
        }
        (responses, outcome)
    }

    async fn back_off(&mut self) {
        sleep(self.backoff).await;
        self.backoff = (2 * self.backoff).min(BACKOFF_MAX);
    }

    /// Keeps the connection only if every response was read.
    async fn exchange<T>(
        &mut self,
        address: SocketAddr,
        frames: &[Frame],
        responses: &mut Vec<T>,
        decode: impl Fn(Bytes) -> Result<T, Error>,
    ) -> Result<(), Error> {
        let exchange = async {
            let mut connection = match self.connections.remove(&address) {
                Some(connection) => connection,
                None => Connection::open(address).await?,
            };
            for frame in frames {
                within(frame.timeout, connection.send(frame)).await?;
            }
            let mut outcome = Ok(());
            for frame in frames {
                let body = within(frame.timeout, connection.receive(frame)).await?;
                outcome =
                    outcome.and_then(|()| decode(body)).map(|response| responses.push(response));
            }
            self.connections.insert(address, connection);
            outcome
        };
        let outcome = exchange.await;
        if let Err(error) = &outcome {
            self.transport_errors += u64::from(matches!(error, Error::Transport(_)));
            self.trail.error(format!("{} to {}: {error}", frames[0].name, address.ip()));
        }
        outcome
    }
}

async fn within<T>(
    limit: Duration,
    io: impl Future<Output = std::io::Result<T>>,
) -> Result<T, Error> {
    let outcome = timeout(limit, io).await.map_err(|_| Error::Transport("timed out".to_owned()))?;
    outcome.map_err(|error| Error::Transport(error.to_string()))
}

/// A string as any of the protocol's string types.
pub(crate) fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}

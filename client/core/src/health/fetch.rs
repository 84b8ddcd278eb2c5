//! Obtains the best available view of the cluster within seconds, whichever bootstrap brokers hang.

use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout_at};

use super::fallback;
use super::view::{Source, View};
use super::wire::{self, State};
use crate::connection::Connection;
use crate::{Config, Error, Result, Security};

/// The delay between requests to the first few bootstrap brokers, so that a healthy cluster is usually surveyed once.
const STAGGER: Duration = Duration::from_millis(100);
const STAGGERED_MAX: u32 = 5;
/// A broker that has not responded to ApiVersions after this time may be starting.
const STARTING_AFTER: Duration = Duration::from_millis(400);
/// After a view without a quorum, how long other brokers have to deliver a better one: the first may be cut off.
const SECOND_OPINION: Duration = Duration::from_secs(1);
/// A survey takes a broker at most seven seconds.
const REQUEST_MAX: Duration = Duration::from_secs(8);

/// # Errors
/// The most informative error, if no broker delivers a view.
pub(super) fn from_any<'a>(
    config: &'a Config,
    security: &'a Security,
) -> BoxFuture<'a, Result<View>> {
    Box::pin(async move {
        let config = &config.clone().with_request_timeout(config.request_timeout.min(REQUEST_MAX));
        let attempts =
            (0..).zip(&config.bootstrap).map(|(position, address): (u32, _)| async move {
                sleep(STAGGER * position.min(STAGGERED_MAX)).await;
                from_one(address, config, security).await
            });
        let mut attempts: FuturesUnordered<_> = attempts.collect();
        let (mut reason, mut failure) = ("no bootstrap address configured".to_owned(), None);
        while let Some(attempt) = attempts.next().await {
            match attempt {
                Ok(mut best) => {
                    let deadline = Instant::now() + SECOND_OPINION;
                    while !best.is_current()
                        && let Ok(Some(other)) = timeout_at(deadline, attempts.next()).await
                    {
                        best = other.ok().filter(|other| rank(other) > rank(&best)).unwrap_or(best);
                    }
                    return Ok(best);
                }
                Err(error) if error.security_failure().is_some() => failure = Some(error),
                Err(Error::Unreachable { reason: why, .. }) => reason = why,
                Err(error) => failure = Some(error),
            }
        }
        let brokers = config.bootstrap.join(", ");
        Err(failure.unwrap_or(Error::Unreachable { about: None, brokers, reason }))
    })
}

fn rank(view: &View) -> (bool, usize, bool) {
    let up = view.snapshot.nodes.iter().filter(|node| node.state() != State::Down);
    (view.is_current(), up.count(), view.serves(view.snapshot.node))
}

async fn from_one(address: &str, config: &Config, security: &Security) -> Result<View> {
    let opening = pin!(Connection::open(address, config, security));
    // A starting broker leaves ApiVersions waiting, and serves DescribeHealth only as a connection's first request.
    let starting = async {
        sleep(STARTING_AFTER).await;
        survey(&Connection::open_for(wire::KEY, address, config, security).await?).await
    };
    let connection = tokio::select! {
        opened = opening => opened?,
        Ok(view) = starting, if !security.uses_sasl() => return Ok(view),
    };
    match observe(&connection, address, config, security).await {
        Ok(view) => Ok(view),
        Err(error) => Err(connection.diagnose(error, config, security).await),
    }
}

async fn observe(
    connection: &Connection,
    address: &str,
    config: &Config,
    security: &Security,
) -> Result<View> {
    if connection.lists(wire::KEY) {
        return survey(connection).await;
    }
    fallback::observe(connection, address, config, security).await
}

async fn survey(connection: &Connection) -> Result<View> {
    decode(connection.call_own(wire::KEY, wire::NAME, &[]).await?)
}

/// # Errors
/// [`Error::Malformed`], or the error that the response reports.
pub(super) fn decode(response: bytes::Bytes) -> Result<View> {
    let snapshot = wire::decode(response)?;
    let code = i16::try_from(snapshot.error_code).unwrap_or(-1);
    Error::check(code, None, || "describe the cluster's health")?;
    Ok(View::new(snapshot, Source::Survey))
}

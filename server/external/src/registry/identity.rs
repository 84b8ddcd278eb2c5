//! Finds the URLs at which the nodes of a cluster respond, by asking each for its cluster id.
//!
//! Invariants:
//! - The first request has no login. A node tells its id in the response, or in a header if it requires a login.
//! - A proxy or a starting node can require a login without that header. It is asked again with the login only if no URL
//!   has shown the id, and the user has named it.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::time::Duration;

use anyhow::anyhow;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jangbu_boxed::boxed;
use jangbu_client_core::Security;
use jangbu_client_core::schema::{Error, HttpPorts, Streamed};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::separate::{is_loopback, on_host, split_login};

const PATH: &str = "/v1/metadata/id";
const ID_HEADER: &str = "jangbu-cluster-id";
const BODY_BYTES_MAX: usize = 64 << 10;
/// For one URL, including the retries while its node is starting or busy.
const TIMEOUT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(200);
/// How long the other nodes may take once one has responded. Their URLs are only for failover.
const GRACE: Duration = Duration::from_millis(500);

/// Whether a URL that requires a login, and does not tell its cluster id, gets it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Trust {
    /// Yes: the user gave the login for it.
    Named,
    /// No: only a broker has named it.
    Advertised,
    /// No, and it is the loopback address of another machine.
    ForeignLoopback,
}

/// A URL that may be a node's registry.
#[derive(Clone)]
#[expect(missing_debug_implementations, reason = "a URL can hold a password")]
pub struct Candidate {
    /// Of the URLs for one node, the first to respond is enough.
    node: usize,
    url: String,
    trust: Trust,
}

enum Identity {
    Cluster(String),
    /// It requires a login first.
    Withheld {
        is_jangbu: bool,
    },
}

type Outcome = (Candidate, Result<Identity, Error>);

impl Candidate {
    /// One for each of the comma-separated URLs.
    pub fn each(urls: &str, trust: Trust) -> Vec<Self> {
        let urls = urls.split(',').map(str::trim).filter(|url| !url.is_empty());
        urls.enumerate().map(|(node, url)| Self { node, url: url.to_owned(), trust }).collect()
    }

    /// The URL that a broker advertises, and the same on the host of `broker`, which is the name that this client knows.
    pub(super) async fn advertised(node: usize, url: &str, broker: &str) -> Vec<Self> {
        let host = broker.rsplit_once(':').map_or(broker, |(host, _)| host);
        let host = host.trim_matches(['[', ']']);
        let trust = match is_loopback(url) && !is_this_machine(host).await {
            true => Trust::ForeignLoopback,
            false => Trust::Advertised,
        };
        let mut all = vec![Self { node, url: url.to_owned(), trust }];
        all.extend(on_host(url, host).map(|url| Self { node, url, trust: Trust::Advertised }));
        all
    }

    fn may_get_login(&self, identity: &Identity) -> bool {
        self.trust == Trust::Named && matches!(identity, Identity::Withheld { .. })
    }
}

/// Only an address of this machine can be bound.
async fn is_this_machine(host: &str) -> bool {
    let addresses = tokio::net::lookup_host((host, 0)).await;
    addresses.into_iter().flatten().any(|address| UdpSocket::bind(address).is_ok())
}

/// The comma-separated URLs that have shown `cluster_id`, at most one for each node.
///
/// # Errors
/// If there is none. The cause is a `jangbu_client_core::schema::Error` if a URL is unreachable.
#[boxed]
pub async fn select(
    candidates: Vec<Candidate>,
    cluster_id: &str,
    security: &Security,
) -> anyhow::Result<String> {
    let is_own =
        |_: &Candidate, it: &Identity| matches!(it, Identity::Cluster(id) if id == cluster_id);
    let is_promising = |at: &Candidate, it: &Identity| is_own(at, it) || at.may_get_login(it);
    let mut outcomes = survey(candidates, security, false, &is_promising).await;
    if urls_of(&outcomes, &is_own).is_none() {
        let withheld =
            outcomes.extract_if(.., |(at, it)| it.as_ref().is_ok_and(|it| at.may_get_login(it)));
        let withheld = withheld.map(|(candidate, _)| candidate).collect();
        outcomes.splice(..0, survey(withheld, security, true, &is_own).await);
    }
    urls_of(&outcomes, &is_own).ok_or_else(|| failure(outcomes))
}

/// Those of `urls` that are jangbu nodes, and not of another cluster than `cluster_id`. It sends no login.
#[boxed]
pub async fn nodes_among(
    urls: &str,
    cluster_id: Option<&str>,
    security: &Security,
) -> Option<String> {
    let is_node = |_: &Candidate, identity: &Identity| match identity {
        Identity::Cluster(id) => cluster_id.is_none_or(|it| it == id),
        Identity::Withheld { is_jangbu } => *is_jangbu,
    };
    urls_of(&survey(Candidate::each(urls, Trust::Named), security, false, &is_node).await, &is_node)
}

type Test<'a> = &'a (dyn Fn(&Candidate, &Identity) -> bool + Sync);

/// Asks all at once, until each node has a URL that passes. The outcomes have the order of the candidates.
async fn survey(
    candidates: Vec<Candidate>,
    security: &Security,
    logs_in: bool,
    passes: Test<'_>,
) -> Vec<Outcome> {
    let mut waiting = Vec::from_iter(candidates.iter().map(|it| it.node));
    let mut responses = FuturesUnordered::new();
    for (index, candidate) in candidates.into_iter().enumerate() {
        responses.push(async move {
            let identity = ask(&candidate.url, security.clone(), logs_in).await;
            (index, (candidate, identity))
        });
    }
    let (mut outcomes, mut deadline) = (BTreeMap::new(), Instant::now() + 2 * TIMEOUT);
    while !waiting.is_empty()
        && let Ok(Some((index, (candidate, identity)))) =
            timeout_at(deadline, responses.next()).await
    {
        if identity.as_ref().is_ok_and(|it| passes(&candidate, it)) {
            waiting.retain(|node| *node != candidate.node);
            deadline = deadline.min(Instant::now() + GRACE);
        }
        outcomes.insert(index, (candidate, identity));
    }
    outcomes.into_values().collect()
}

fn urls_of(outcomes: &[Outcome], passes: Test<'_>) -> Option<String> {
    let mut passed: Vec<&Candidate> = Vec::new();
    for (candidate, identity) in outcomes {
        let is_new = passed.iter().all(|it| it.node != candidate.node && it.url != candidate.url);
        if is_new && identity.as_ref().is_ok_and(|it| passes(candidate, it)) {
            passed.push(candidate);
        }
    }
    let urls = Vec::from_iter(passed.iter().map(|it| it.url.as_str()));
    (!urls.is_empty()).then(|| urls.join(","))
}

async fn ask(url: &str, security: Security, logs_in: bool) -> Result<Identity, Error> {
    let port =
        if logs_in { HttpPorts::new(url, security) } else { HttpPorts::anonymous(url, security) }?;
    let url = port.urls().next().unwrap_or_default().to_owned();
    let unexpected = |reason: String| Error::BadResponse { url: url.clone(), reason };
    let exchange = async {
        loop {
            let mut response = port.get(0, PATH, None).await?;
            return match response.status() {
                200 => (cluster_id(&mut response).await?.map(Identity::Cluster))
                    .ok_or_else(|| unexpected("it has no jangbu cluster id".to_owned())),
                401 if logs_in => {
                    let message = format!("{url} did not accept the login");
                    Err(Error::Rejected { status: 401, code: 401, message })
                }
                401 => Ok(challenger(&response)),
                429 | 500 | 503 => {
                    sleep(PAUSE).await;
                    continue;
                }
                status => Err(unexpected(format!("HTTP {status} instead of a cluster id"))),
            };
        }
    };
    let outcome = timeout(TIMEOUT, exchange).await;
    outcome.unwrap_or_else(|_| Err(Error::Timeout { url: url.clone(), after: TIMEOUT }))
}

fn challenger(response: &Streamed) -> Identity {
    let challenge = response.header("www-authenticate").unwrap_or_default();
    match response.header(ID_HEADER) {
        Some(id) => Identity::Cluster(id.to_owned()),
        None => Identity::Withheld { is_jangbu: challenge.contains(r#"realm="jangbu""#) },
    }
}

/// Reads `id`, and not `scope`, where any registry names the Kafka cluster that stores its schemas.
async fn cluster_id(response: &mut Streamed) -> Result<Option<String>, Error> {
    let mut body = Vec::new();
    while body.len() < BODY_BYTES_MAX
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
    }
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    Ok(body["id"].as_str().filter(|id| !id.is_empty()).map(str::to_owned))
}

/// Names each URL that responded, and the first error, which decides the exit code.
fn failure(outcomes: Vec<Outcome>) -> anyhow::Error {
    let (mut notes, mut cause) = (Vec::new(), None);
    let is_closed = outcomes.iter().any(|(it, _)| it.trust == Trust::ForeignLoopback);
    for (candidate, identity) in outcomes {
        let url = split_login(&candidate.url).0;
        match identity {
            Ok(Identity::Cluster(_)) => {
                notes.push(format!("{url} belongs to another cluster than the brokers"))
            }
            Ok(Identity::Withheld { .. }) => {
                notes.push(format!(
                    "{url} requires a login without showing that it belongs to the brokers"
                ));
            }
            Err(error) => cause = cause.or(Some(error)),
        }
    }
    notes.dedup();
    if is_closed {
        notes.push(
            "the brokers serve HTTP only on their own loopback address (see `jangbu serve --http`)"
                .to_owned(),
        );
    }
    match (cause, notes.join("; ")) {
        (Some(cause), notes) if notes.is_empty() => cause.into(),
        (Some(cause), notes) => anyhow::Error::new(cause).context(notes),
        (None, notes) => anyhow!(notes),
    }
}

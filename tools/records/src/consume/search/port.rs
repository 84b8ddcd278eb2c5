//! The HTTP ports that serve a search: finding them, failing over between them, and classifying their errors.

use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use bytes::Bytes;
use jangbu_cli::ConsumeArgs;
use jangbu_client::Client;
use jangbu_client::schema::{self as api, HttpPorts, Streamed};
use jangbu_connection::registry;
use jangbu_terminal::explain::{BadUsage, NotFound};
use jangbu_terminal::output;
use serde_json::Value;

/// A stream has keep-alives, so a longer silence means that the node is stuck.
const SILENCE_MAX: Duration = Duration::from_secs(45);
/// The part of a plain response that is read.
const BODY_BYTES_MAX: usize = 64 << 10;
/// The error codes after which another attempt may succeed.
const TRANSIENT: [&str; 3] = ["unavailable", "timeout", "too_many_requests"];
const NO_API: &str = "--where needs the HTTP API, which a node with --no-http-api does not serve";

/// Why a request ended early.
pub(super) enum Fault {
    Transient(String),
    Fatal(anyhow::Error),
}

impl From<anyhow::Error> for Fault {
    fn from(error: anyhow::Error) -> Self {
        Self::Fatal(error)
    }
}

impl From<api::Error> for Fault {
    fn from(error: api::Error) -> Self {
        match error {
            api::Error::Unreachable { url, reason } => {
                Self::Transient(format!("cannot reach {url}: {reason}"))
            }
            error => Self::Fatal(anyhow!("{error}")),
        }
    }
}

impl Fault {
    /// For the API's error body, or whatever a node without the API sent instead.
    pub(super) fn of_body(body: &[u8]) -> Self {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        match (body["error"]["code"].as_str(), body["error"]["message"].as_str()) {
            (Some(code), Some(message)) if TRANSIENT.contains(&code) => {
                Self::Transient(output::visible(message))
            }
            (Some("not_found"), Some(message)) => {
                Self::Fatal(NotFound(output::visible(message)).into())
            }
            (Some("invalid_request"), Some(message)) => Self::Fatal(
                anyhow!(output::visible(message)).context(BadUsage("the broker refused --where")),
            ),
            (_, Some(message)) => Self::Fatal(anyhow!(output::visible(message))),
            _ => Self::Fatal(anyhow!(NO_API)),
        }
    }
}

pub(super) struct Port {
    ports: HttpPorts,
    index: usize,
}

impl Port {
    pub(super) async fn find(client: &Client, args: &ConsumeArgs) -> anyhow::Result<Self> {
        let (urls, security) = registry::http_ports(client, &args.registry, &args.brokers).await.context(
            "--where needs the HTTP port of a jangbu broker (specify it with --registry URL/registry)",
        )?;
        Ok(Self { ports: HttpPorts::new(&urls, security)?, index: 0 })
    }

    pub(super) fn url(&self) -> &str {
        self.ports.urls().nth(self.index).unwrap_or_default()
    }

    /// Turns to the next node.
    pub(super) fn rotate(&mut self) {
        self.index = (self.index + 1) % self.ports.urls().count();
    }

    /// Turns to the first node that accepts `path`.
    ///
    /// # Errors
    /// If one refuses it, or none can be reached.
    pub(super) async fn check(&mut self, path: &str) -> anyhow::Result<()> {
        let mut last = String::new();
        for _ in 0..self.ports.urls().count() {
            match self.open(path, None).await {
                Ok(_) => return Ok(()),
                Err(Fault::Fatal(error)) => return Err(error),
                Err(Fault::Transient(reason)) => last = reason,
            }
            self.rotate();
        }
        bail!(last)
    }

    /// The description of the cluster. Another node may have the API if this one lacks it.
    async fn cluster(&self) -> Result<Streamed, Fault> {
        let response = self.get("/api/v1/cluster", None).await?;
        if response.status() == 404 {
            return Err(Fault::Transient(format!("{}: {NO_API}", self.url())));
        }
        Ok(response)
    }

    /// Opens a stream, after the event `cursor` if there is one.
    pub(super) async fn open(&self, path: &str, cursor: Option<&str>) -> Result<Streamed, Fault> {
        let mut response = self.get(path, cursor).await?;
        match response.status() {
            200 => Ok(response),
            502 => Err(Fault::Transient(format!("{} responded with HTTP 502", self.url()))),
            status => {
                if status == 404 {
                    self.cluster().await?;
                }
                Err(Fault::of_body(&self.body(&mut response).await?))
            }
        }
    }

    pub(super) async fn chunk(&self, response: &mut Streamed) -> Result<Option<Bytes>, Fault> {
        self.in_time(response.chunk()).await
    }

    async fn get(&self, path: &str, cursor: Option<&str>) -> Result<Streamed, Fault> {
        self.in_time(self.ports.get(self.index, path, cursor)).await
    }

    async fn body(&self, response: &mut Streamed) -> Result<Vec<u8>, Fault> {
        let mut body = Vec::new();
        while body.len() < BODY_BYTES_MAX
            && let Some(chunk) = self.chunk(response).await?
        {
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    async fn in_time<T>(&self, step: impl Future<Output = api::Result<T>>) -> Result<T, Fault> {
        let silent = |_| Fault::Transient(format!("{} does not respond", self.url()));
        Ok(tokio::time::timeout(SILENCE_MAX, step).await.map_err(silent)??)
    }
}

//! Runs an operation of the HTTP API on the node that has its data, on behalf of the caller.
//!
//! Invariants:
//! - The node that runs an operation authorizes it, for the principal, groups and host that the contacted node authenticated.
//! - Only a registered broker of this cluster may name a principal.
//! - An operation ends at its timeout, or when its caller stops waiting.
//!
//! Not here: the connection that relays use, which carries nothing else (`server/replication/src/peer.rs`).

mod caller;
mod operations;
mod serve;
pub mod tunnel;

use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::serve::Running;
pub use self::serve::{cancel, serve};
use super::v1::context::Context;
use super::v1::error::ApiError;
use jangbu_base::protocol::proto::peer::{Relay, Relayed};
use jangbu_replication::peer::{ForwardError, Peers, Request, Response};

/// How long the response of an operation that ran until its timeout may take to arrive.
const RESPONSE_TIME: Duration = Duration::from_secs(1);

/// Work that one node can ask of another. Its JSON holds the arguments, and the payload holds bulk data.
pub trait Operation: Serialize + DeserializeOwned + Send + 'static {
    /// Unique among the operations of `relay/operations.rs`.
    const NAME: &'static str;
    type Output: Serialize + DeserializeOwned + Send;

    /// Checks the ACLs of `context.access`, and does the work on this node.
    fn run(
        self,
        context: Context,
        payload: Bytes,
    ) -> impl Future<Output = Result<(Self::Output, Bytes), ApiError>> + Send;
}

type Outcome<T> = Result<(T, Bytes), ApiError>;

/// An operation behind its name. `run` takes and returns JSON and a payload.
struct Entry {
    name: &'static str,
    run: fn(Context, Bytes, Bytes) -> BoxFuture<'static, Outcome<Bytes>>,
}

const fn entry<O: Operation>() -> Entry {
    Entry { name: O::NAME, run: run_encoded::<O> }
}

fn run_encoded<O: Operation>(
    context: Context,
    arguments: Bytes,
    payload: Bytes,
) -> BoxFuture<'static, Outcome<Bytes>> {
    Box::pin(async move {
        let operation: O = decode(&arguments)?;
        let (output, payload) = operation.run(context, payload).await?;
        Ok((encode(&output)?, payload))
    })
}

fn encode(value: &impl Serialize) -> Result<Bytes, ApiError> {
    let failed = |error| ApiError::internal(format!("cannot encode a relayed message: {error}"));
    serde_json::to_vec(value).map(Bytes::from).map_err(failed)
}

fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, ApiError> {
    let failed = |error| ApiError::internal(format!("cannot decode a relayed message: {error}"));
    serde_json::from_slice(json).map_err(failed)
}

fn timed_out(node: i32) -> ApiError {
    ApiError::timeout(format!("broker {node} did not respond in time")).in_doubt()
}

impl Context {
    /// Runs `operation` on broker `node`, which may be this one.
    ///
    /// # Errors
    /// The operation's; 503 at once if the broker is down; 503 or 504, in doubt, if the response is lost or late.
    pub async fn call<O: Operation>(
        &self,
        node: i32,
        operation: O,
        payload: Bytes,
        timeout: Duration,
    ) -> Outcome<O::Output> {
        if node == self.broker.id() {
            let running: BoxFuture<'_, _> = Box::pin(operation.run(self.clone(), payload));
            return tokio::time::timeout(timeout, running).await.map_err(|_| timed_out(node))?;
        }
        let relay = Relay {
            id: self.services.relays.next_id(),
            arguments: encode(&operation)?,
            payload,
            timeout_ms: timeout.as_millis().try_into().unwrap_or(u32::MAX),
            ..caller::encode(O::NAME, self.access.caller())
        };
        let relayed = send(&self.broker.peers, node, relay, timeout).await?;
        if relayed.failed {
            return Err(decode(&relayed.output).unwrap_or_else(ApiError::in_doubt));
        }
        Ok((decode(&relayed.output).map_err(ApiError::in_doubt)?, relayed.payload))
    }

    /// Runs `operation` on all brokers at once. Returns their outputs by ascending id, and a warning for each that failed.
    pub(crate) async fn call_all<O: Operation + Clone>(
        &self,
        operation: O,
        timeout: Duration,
    ) -> (Vec<(i32, O::Output)>, Vec<String>) {
        let nodes: Vec<i32> = self.broker.controller.image().brokers.keys().copied().collect();
        let mut calls = Vec::new();
        for node in &nodes {
            calls.push(self.call(*node, operation.clone(), Bytes::new(), timeout));
        }
        let (mut outputs, mut warnings) = (Vec::new(), Vec::new());
        for (node, outcome) in nodes.into_iter().zip(join_all(calls).await) {
            match outcome {
                Ok((output, _)) => outputs.push((node, output)),
                Err(error) if error.message().starts_with(&format!("broker {node} ")) => {
                    warnings.push(error.to_string());
                }
                Err(error) => warnings.push(format!("broker {node} failed: {error}")),
            }
        }
        (outputs, warnings)
    }
}

async fn send(
    peers: &Peers,
    node: i32,
    relay: Relay,
    timeout: Duration,
) -> Result<Relayed, ApiError> {
    let lost = match peers.forward(node, Request::Relay(relay), timeout + RESPONSE_TIME).await {
        Ok(Response::Relayed(relayed)) => return Ok(relayed),
        Ok(_) => "an unexpected response".to_owned(),
        Err(ForwardError::NoRoute) => {
            return Err(ApiError::unavailable(format!("broker {node} is unreachable")));
        }
        Err(ForwardError::Timeout) => return Err(timed_out(node)),
        Err(ForwardError::Lost(reason) | ForwardError::Refused(reason)) => reason,
    };
    Err(ApiError::unavailable(format!("broker {node} did not respond: {lost}")).in_doubt())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::operations::OPERATIONS;

    #[test]
    fn operations_have_different_names() {
        let names: BTreeSet<_> = OPERATIONS.iter().map(|entry| entry.name).collect();
        assert_eq!(names.len(), OPERATIONS.len());
    }
}

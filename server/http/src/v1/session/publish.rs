//! Brings logins and logouts to the other nodes: through the metadata, or directly while it cannot store them, which is
//! without a quorum and during an upgrade to its version 8. Every node that holds one retries until it is stored.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::store::QUORUM_TIMEOUT;
use crate::relay::Operation;
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use jangbu_base::protocol::proto::metadata::{Session, Sessions};
use jangbu_base::protocol::version;

const PEER_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Sessions in one command, which is applied under the metadata lock.
const BATCH_MAX: usize = 64;

/// Makes `sessions` take effect here and on every reachable node.
pub(super) async fn publish(context: &Context, sessions: Vec<Session>) {
    context.services.sessions.hold(&sessions);
    let (broker, sessions) = (&context.broker, Sessions { sessions });
    let payload = Bytes::from(sessions.encode_to_vec());
    let storing = tokio::time::timeout(QUORUM_TIMEOUT, broker.controller.merge_sessions(sessions));
    if matches!(storing.await, Ok(Ok(()))) {
        return;
    }
    let nodes: Vec<i32> = broker.controller.image().brokers.keys().copied().collect();
    let mut calls = Vec::new();
    for node in nodes {
        if node != broker.id() && broker.peers.version(node) >= version::SESSIONS {
            calls.push(context.call(node, HoldSessions, payload.clone(), PEER_TIMEOUT));
        }
    }
    join_all(calls).await;
}

/// Publishes what is pending, until the broker drains.
pub(crate) async fn retry(context: Context) {
    let sessions = &context.services.sessions;
    let retrying = async {
        loop {
            sessions.has_pending.notified().await;
            tokio::time::sleep(RETRY_INTERVAL).await;
            for batch in sessions.still_pending(&context.broker).chunks(BATCH_MAX) {
                publish(&context, batch.to_vec()).await;
            }
        }
    };
    context.broker.draining.run_until_cancelled(retrying).await;
}

/// Hands pending sessions to a peer. It needs no ACL, since a broker may name any principal.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HoldSessions;

impl Operation for HoldSessions {
    const NAME: &'static str = "hold_sessions";
    type Output = ();

    async fn run(self, context: Context, payload: Bytes) -> Result<((), Bytes), ApiError> {
        let held = Sessions::decode(payload).ok().filter(|it| it.sessions.len() <= BATCH_MAX);
        let held = held.ok_or_else(|| ApiError::internal("cannot decode relayed sessions"))?;
        context.services.sessions.hold(&held.sessions);
        Ok(((), Bytes::new()))
    }
}

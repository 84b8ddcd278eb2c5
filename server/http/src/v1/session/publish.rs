//! Brings logins and logouts to the other nodes: through the metadata, or directly while there is no quorum.
//! Every node that holds one retries until it is stored.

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

const PEER_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Sessions in one command, which is applied under the metadata lock.
const BATCH_MAX: usize = 64;

/// Makes `sessions` take effect here and on every reachable node. Returns whether the metadata has them.
pub(super) async fn publish(context: &Context, sessions: Vec<Session>) -> bool {
    context.services.sessions.hold(&sessions);
    let sessions = Sessions { sessions };
    let storing = context.broker.controller.merge_sessions(sessions.clone());
    let is_stored = matches!(tokio::time::timeout(QUORUM_TIMEOUT, storing).await, Ok(Ok(())));
    if !is_stored {
        hand_over(context, &sessions).await;
    }
    is_stored
}

async fn hand_over(context: &Context, sessions: &Sessions) {
    let broker = &context.broker;
    let payload = Bytes::from(sessions.encode_to_vec());
    let nodes: Vec<i32> = broker.controller.image().brokers.keys().copied().collect();
    let mut calls = Vec::new();
    for node in nodes {
        if node != broker.id() {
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
            let pending = sessions.still_pending(&context.broker);
            for batch in pending.chunks(BATCH_MAX) {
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

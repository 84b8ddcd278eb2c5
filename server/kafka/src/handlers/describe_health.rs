//! DescribeHealth (10001), version 0, a jangbu extension: the state of the cluster, for `jangbu cluster health`.
//!
//! The request has no body. The response is a `Snapshot` of `server/base/proto/health.proto`. Needs Describe on the cluster.
//!
//! Not here: the same request to a node that is still starting (`starting.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;

use crate::call::{Call, Refused, Responding};
use jangbu_base::protocol::proto::health::Snapshot;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::survey::{Observer, hide_denied_groups};

/// A response below this size does not wait for response memory.
const SMALL_BYTES: usize = 16 << 10;

/// Surveys the cluster.
///
/// # Errors
/// [`Refused::Unencodable`].
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    if let Err(denied) = call.access().check(Operation::Describe, Resource::Cluster) {
        let body =
            Snapshot { error_code: denied.code().into(), ..Snapshot::default() }.encode_to_vec();
        return Ok(Responding::Now(Some(call.respond_raw([body.into()], call.version)?)));
    }
    let _turn = broker.surveys.turns.acquire().await;
    let observer = Observer {
        peers: &broker.peers,
        controller: Some(&broker.controller),
        broker: Some(&broker),
        addresses: BTreeMap::new(),
        view: broker.view(&call.origin.listener),
    };
    let snapshot = observer.survey().await;
    let body = hide_denied_groups(snapshot, call.access()).encode_to_vec();
    let bytes = body.len();
    let response = call.respond_raw([body.into()], call.version)?;
    if bytes < SMALL_BYTES {
        return Ok(Responding::Now(Some(response)));
    }
    let reserved = broker.response_memory.reserve(bytes).await;
    Ok(Responding::Now(Some(response.holding(reserved))))
}

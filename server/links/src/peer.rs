//! Requests about links between nodes. A node serves its own without the network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::request::Action;
use jangbu_base::protocol::proto::links::{Part, PeerRequest, PeerResponse, Spec};
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_replication::peer;
use prost::Message;
use tokio::time::timeout;

use crate::Links;
use crate::follow::enforcement;
use crate::layout::{Layout, informed};
use crate::source::{self, Result, Source};

/// Enough for the status of 200,000 partitions.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
pub(crate) const CHECK_TIMEOUT: Duration = Duration::from_secs(12);

impl Links {
    /// Serves an encoded request of another node.
    #[boxed]
    pub async fn serve(self: Arc<Self>, request: Bytes) -> Result<Bytes> {
        let kind = decode::<PeerRequest>(request)?.kind.ok_or("unknown link request")?;
        let runner = |name| self.runner(name).ok_or("the node does not know the link yet");
        let response = match &kind {
            Kind::Report(asked) => runner(&asked.name)?.report(&asked.topics),
            Kind::Check(spec) => {
                check(&self.node.broker, spec).await.map(|_| PeerResponse::default())?
            }
            Kind::SettleGroups(asked) => {
                self.node.broker.controller.linearize().await.map_err(|error| error.to_string())?;
                let is_failover = asked.action() == Action::FailOver;
                runner(&asked.name)?.settle_positions(&asked.topics, is_failover).await?
            }
            Kind::FollowGroups(asked) => {
                self.node.broker.controller.linearize().await.map_err(|error| error.to_string())?;
                let runner = runner(&asked.name)?;
                let (groups, _) =
                    tokio::join!(runner.follow_part(Part::Groups), runner.follow_part(Part::Ends));
                groups.map(|_| PeerResponse::default())?
            }
            Kind::CompareCuts(asked) => {
                self.node.broker.controller.linearize().await.map_err(|error| error.to_string())?;
                runner(&asked.name)?.compare_cuts().await?
            }
            Kind::CopyGroups(asked) => {
                runner(&asked.name)?
                    .copy_final_positions(&asked.topics, asked.handover.is_some())
                    .await?
            }
        };
        Ok(response.encode_to_vec().into())
    }
}

/// Sends a request to the other live nodes. An error names its node.
pub(crate) async fn call_others(
    broker: &Broker,
    kind: Kind,
    limit: Duration,
) -> Vec<Result<PeerResponse>> {
    call_each(broker, kind, limit).await.into_values().collect()
}

/// As [`call_others`], by node.
pub(crate) async fn call_each(
    broker: &Broker,
    kind: Kind,
    limit: Duration,
) -> BTreeMap<i32, Result<PeerResponse>> {
    let request = Bytes::from(PeerRequest { kind: Some(kind) }.encode_to_vec());
    let call = async |node: i32| {
        let sent = broker.peers.forward(node, peer::Request::Links(request.clone()), limit).await;
        let response = match sent {
            Ok(peer::Response::Links(response)) => decode(response),
            Ok(_) => Err("unexpected response".to_owned()),
            Err(peer::ForwardError::Refused(reason)) => Err(reason.to_string()),
            Err(error) => Err(error.to_string()),
        };
        (node, response.map_err(|reason| format!("node {node}: {reason}")))
    };
    let others = broker.live_brokers().into_iter().map(|it| it.id).filter(|id| *id != broker.id());
    join_all(others.map(call)).await.into_iter().collect()
}

/// Connects to every broker of a source and to its registry, and compares its access rules.
pub(crate) async fn check(broker: &Broker, spec: &Spec) -> Result<(Arc<dyn Source>, Layout)> {
    let checking = async {
        let source = source::connect(broker, spec).await?;
        let layout = Layout::from(informed(source.metadata(None, None).await?)?);
        let opened = join_all(layout.brokers.iter().map(|id| source.open(*id))).await;
        for (id, opened) in layout.brokers.iter().zip(opened) {
            opened.map_err(|reason| {
                format!("cannot reach broker {id} at its advertised address: {reason}")
            })?;
        }
        enforcement::check(broker, spec, &*source).await?;
        if !spec.skips_schemas {
            check_registry(&*source).await.map_err(|reason| {
                format!("{reason}; name the registry with --registry, or use --skip schemas")
            })?;
        }
        Ok((source, layout))
    };
    let silent = || format!("{} did not respond within {CHECK_TIMEOUT:?}", spec.source);
    timeout(CHECK_TIMEOUT, checking).await.unwrap_or_else(|_| Err(silent()))
}

async fn check_registry(source: &dyn Source) -> Result<()> {
    let Some(registry) = source.find_registry().await? else { return Ok(()) };
    registry.settings(None).await.map(drop).map_err(|error| error.to_string())
}

fn decode<M: Message + Default>(bytes: Bytes) -> Result<M> {
    if bytes.len() > MESSAGE_BYTES_MAX {
        return Err(format!("a link message exceeds {MESSAGE_BYTES_MAX} bytes"));
    }
    M::decode(bytes).map_err(|error| error.to_string())
}

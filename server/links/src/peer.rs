//! Requests about links between nodes. A node serves its own without the network.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::{Finding, PeerRequest, PeerResponse, Spec};
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_replication::peer;
use prost::Message;
use tokio::time::{sleep, timeout};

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
        if !matches!(kind, Kind::Report(_) | Kind::Check(_)) {
            self.node.broker.controller.linearize().await.map_err(|error| error.to_string())?;
        }
        let with = |findings| PeerResponse { findings, ..PeerResponse::default() };
        let response = match &kind {
            Kind::Report(asked) => runner(&asked.name)?.report(&asked.topics),
            Kind::Check(spec) => with(check(&self.node.broker, spec).await?.findings),
            Kind::CheckGroups(asked) => self.draft(asked).check_draft_groups().await?,
            Kind::SettleGroups(asked) => runner(&asked.name)?.settle_here(asked).await?,
            Kind::FollowGroups(asked) => runner(&asked.name)?.review_here().await,
            Kind::CompareCuts(asked) => runner(&asked.name)?.compare_cuts().await?,
            Kind::CopyGroups(asked) => runner(&asked.name)?.copy_final_positions(asked).await?,
        };
        Ok(response.encode_to_vec().into())
    }
}

/// Runs `own` on this node, and sends the same request to the others.
pub(crate) async fn call_all(
    broker: &Broker,
    kind: Kind,
    limit: Duration,
    own: impl Future<Output = Result<PeerResponse>>,
) -> Vec<Result<PeerResponse>> {
    let (own, others) = tokio::join!(timeout(limit, Box::pin(own)), call_each(broker, kind, limit));
    let own = own.unwrap_or_else(|_| Err(format!("node {}: the request timed out", broker.id())));
    others.into_values().chain([own]).collect()
}

/// Sends a request to the other live nodes. An error names its node.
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

/// A source that this node can use.
pub(crate) struct Checked {
    pub(crate) source: Arc<dyn Source>,
    pub(crate) layout: Layout,
    /// How this node's access rules are weaker than the source's.
    pub(crate) findings: Vec<Finding>,
}

/// Connects to each broker of a source that leads a partition, and to its registry. One that has just died gets time to be replaced.
pub(crate) async fn check(broker: &Broker, spec: &Spec) -> Result<Checked> {
    let mut failure = format!("{} did not respond within {CHECK_TIMEOUT:?}", spec.source);
    let checking = async {
        let source = source::connect(broker, spec, None).await?;
        let layout = loop {
            let layout = Layout::from(informed(source.metadata(None, None).await?)?);
            let leaders = layout.topics.values().flat_map(|it| &it.leaders).map(|it| it.broker);
            let leaders: BTreeSet<_> = leaders.filter(|id| layout.brokers.contains(id)).collect();
            let opened =
                join_all(leaders.iter().map(|id| timeout(CHECK_TIMEOUT / 3, source.open(*id))))
                    .await;
            let reasons = opened
                .into_iter()
                .map(|it| it.map_or(Some("it does not respond".to_owned()), Result::err));
            let Some((id, reason)) =
                leaders.iter().zip(reasons).find_map(|(id, it)| Some((id, it?)))
            else {
                break layout;
            };
            failure = format!("cannot reach broker {id} at its advertised address: {reason}");
            sleep(CHECK_TIMEOUT / 24).await;
        };
        let findings = enforcement::check(broker, spec, &*source).await?;
        if !spec.skips_schemas {
            check_registry(&*source).await.map_err(|reason| {
                format!("{reason}; leave out the schemas (--skip schemas, or name the registry with --registry)")
            })?;
        }
        Ok(Checked { source, layout, findings })
    };
    let checked = timeout(CHECK_TIMEOUT, checking).await;
    checked.unwrap_or(Err(failure))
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

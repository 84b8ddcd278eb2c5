//! Backup requests between nodes. A node serves its own without the network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_base::protocol::proto::backup::{Empty, Request, Response};
use jangbu_boxed::boxed;
use jangbu_replication::peer;
use prost::Message;

use crate::Backups;
use crate::rounds::positions;

/// Enough for the positions of 200,000 partitions on one node.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
pub(crate) const DONE: Reply = Reply::Done(Empty {});

impl Backups {
    /// Serves an encoded request of another node.
    #[boxed]
    pub async fn serve(self: Arc<Self>, request: Bytes) -> Result<Bytes, String> {
        let Request { round, kind } = decode(request)?;
        let reply = self.dispatch(round, kind.ok_or("unknown backup request")?).await?;
        Ok(Response { kind: Some(reply) }.encode_to_vec().into())
    }

    fn dispatch(&self, round: u64, kind: Kind) -> BoxFuture<'_, Result<Reply, String>> {
        Box::pin(async move {
            Ok(match kind {
                Kind::Describe(_) => Reply::Description(self.describe()),
                Kind::Now(orders) => Reply::Finished(self.next_round(orders).await?),
                Kind::Damage(damage) => {
                    self.uploader()?.damaged(&damage.objects, damage.gives_up);
                    // An operator has dealt with it, or a verification has found none.
                    if damage.gives_up || damage.objects.is_empty() {
                        self.broker.replicas.remote().forget_damage(&damage.objects);
                    }
                    DONE
                }
                Kind::CancelVerification(_) => {
                    self.verifier.cancel();
                    DONE
                }
                Kind::Begin(begin) => Reply::Begun(self.begin(round, &begin).await),
                Kind::Pause(pause) => Reply::Positions(self.pause(round, pause).await?),
                Kind::Read(read) => {
                    Reply::Positions(positions::read(&self.broker, read.class()).await)
                }
                Kind::Resume(_) => Reply::Positions(self.resume(round).await?),
                Kind::Confirm(_) => Reply::Terms(positions::terms(&self.broker)),
                Kind::Stage(stage) => self.stage(round, stage).map(|()| DONE)?,
                Kind::Upload(upload) => self.start_upload(round, upload).map(|()| DONE)?,
                Kind::Collect(collect) => Reply::Outcomes(self.outcomes(round, collect).await?),
                Kind::Publish(publish) => self.finish(round, publish).await.map(|()| DONE)?,
            })
        })
    }

    /// Sends a request that belongs to no round. The error names the node.
    pub(crate) async fn call(
        &self,
        node: i32,
        kind: Kind,
        timeout: Duration,
    ) -> Result<Reply, String> {
        self.call_in(0, node, kind, timeout).await
    }

    pub(crate) async fn call_in(
        &self,
        round: u64,
        node: i32,
        kind: Kind,
        timeout: Duration,
    ) -> Result<Reply, String> {
        let calling = async {
            if node == self.broker.id() {
                // Lets the requests to other nodes leave first.
                tokio::task::yield_now().await;
                return self.dispatch(round, kind).await;
            }
            let request = Request { round, kind: Some(kind) }.encode_to_vec().into();
            let sent = self.broker.peers.forward(node, peer::Request::Backup(request), timeout);
            let reply = match sent.await.map_err(|error| error.to_string())? {
                peer::Response::Backup(response) => decode::<Response>(response)?.kind,
                _ => None,
            };
            reply.ok_or_else(|| "unexpected response".to_owned())
        };
        let reply = tokio::time::timeout(timeout, calling).await;
        let reply = reply.unwrap_or_else(|_| Err("the request timed out".to_owned()));
        reply.map_err(|reason| format!("node {node}: {reason}"))
    }

    /// Sends a request to `nodes` concurrently.
    pub(crate) async fn call_all(
        &self,
        round: u64,
        nodes: &[i32],
        kind: Kind,
        timeout: Duration,
    ) -> BTreeMap<i32, Result<Reply, String>> {
        let calls = nodes.iter().map(|node| self.call_in(round, *node, kind.clone(), timeout));
        let replies = join_all(calls).await;
        nodes.iter().copied().zip(replies).collect()
    }

    /// All registered brokers.
    pub(crate) fn nodes(&self) -> Vec<i32> {
        self.broker.controller.image().brokers.keys().copied().collect()
    }
}

pub(crate) fn unexpected(node: i32) -> String {
    format!("node {node}: unexpected response")
}

fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, String> {
    if bytes.len() > MESSAGE_BYTES_MAX {
        return Err(format!("a backup message exceeds {MESSAGE_BYTES_MAX} bytes"));
    }
    M::decode(bytes).map_err(|error| error.to_string())
}

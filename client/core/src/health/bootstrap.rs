//! Whether all bootstrap addresses belong to one cluster. If not, a client's records go to whichever responds first.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::MetadataRequest;
use tokio::time::timeout;

use super::HealthStatus::Critical;
use super::text::list;
use super::view::View;
use super::{ClusterHealth, HealthFinding};
use crate::connection::Connection;
use crate::{Config, Security};

/// How long an address may take to name its cluster. A broker that hangs delays the verdict by this much.
const TIMEOUT: Duration = Duration::from_secs(2);
const REMEDY: &str = "list the brokers of only one cluster; brokers that were meant to form one \
    need --cluster or --join, and empty data directories";

impl ClusterHealth {
    /// Requests the cluster id from every bootstrap address, so that the check `brokers` fails if they differ. An address
    /// that does not respond within two seconds is left out.
    pub async fn compare_bootstrap_addresses(&mut self, config: &Config, security: &Security) {
        if config.bootstrap.len() < 2 {
            return;
        }
        let requests = config.bootstrap.iter().map(|address| cluster_id(address, config, security));
        let ids = join_all(requests).await;
        let mut clusters = BTreeMap::<String, Vec<String>>::new();
        for (address, id) in config.bootstrap.iter().zip(ids) {
            if let Some(id) = id {
                clusters.entry(id).or_default().push(address.clone());
            }
        }
        self.view.bootstrap = clusters;
    }
}

async fn cluster_id(address: &str, config: &Config, security: &Security) -> Option<String> {
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let response =
        async { Connection::open(address, config, security).await?.call(&request).await };
    let id = timeout(TIMEOUT, response).await.ok()?.ok()?.cluster_id?.to_string();
    (!id.is_empty()).then_some(id)
}

pub(super) fn check(view: &View) -> Option<HealthFinding> {
    let clusters = view.bootstrap.iter();
    let clusters: Vec<_> =
        clusters.map(|(id, addresses)| format!("{id} at {}", addresses.join(" and "))).collect();
    (clusters.len() > 1).then(|| {
        let reason =
            format!("the bootstrap addresses belong to different clusters: {}", list(&clusters));
        HealthFinding::new(Critical, reason, REMEDY, &[])
    })
}

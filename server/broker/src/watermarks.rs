//! The log start offsets and high watermarks of partitions anywhere in the cluster, from which consumer lag is computed.
//!
//! Invariants:
//! - A lookup takes at most [`TIMEOUT`], and does not wait for a node that is known to be down.
//! - Leaders read their memory only: there is no Raft round, and a quiesced partition stays quiesced.
//! - The cache holds only the partitions of the last lookup.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_boxed::boxed;
use jangbu_engine::{Offset, PartitionId};
use jangbu_panics::sync::Mutex;

use super::Broker;
use jangbu_base::protocol::proto::peer::{HighWatermarks, ReadHighWatermarks};
use jangbu_replication::peer::{Request, Response};

/// How long a leader may take to respond.
const TIMEOUT: Duration = Duration::from_millis(1500);
/// Partitions in one request.
const PARTITIONS_MAX: usize = 16_384;
/// In a response: the node does not lead the partition.
const NOT_LEADER: i64 = -1;

/// The last known ranges, used while a leader does not respond.
#[derive(Debug, Default)]
pub struct Watermarks(Mutex<HashMap<PartitionId, Range<i64>>>);

/// The result of a lookup.
#[derive(Debug)]
pub struct Found {
    /// Lacks the partitions of which nothing is known.
    pub logs: HashMap<PartitionId, Range<i64>>,
    /// Partitions whose leader did not respond. Their offsets, if any, are lower bounds.
    pub stale: usize,
}

impl Broker {
    /// Asks the leaders of `partitions` for their high watermarks, all at the same time. Lacks those that did not respond.
    #[boxed]
    pub async fn reported_high_watermarks(
        &self,
        partitions: &BTreeSet<PartitionId>,
    ) -> HashMap<PartitionId, i64> {
        self.reported_ranges(partitions).await.into_iter().map(|(id, it)| (id, it.end)).collect()
    }

    /// As [`Self::reported_high_watermarks`], from the log start on. That is 0 if the leader's release does not report it.
    #[boxed]
    pub async fn reported_ranges(
        &self,
        partitions: &BTreeSet<PartitionId>,
    ) -> HashMap<PartitionId, Range<i64>> {
        let mut by_leader: BTreeMap<i32, Vec<u32>> = BTreeMap::new();
        for id in partitions {
            if let Some(leader) = self.leader_of(*id) {
                by_leader.entry(leader.broker).or_default().push(id.0);
            }
        }
        let mut requests = Vec::new();
        for (leader, groups) in &by_leader {
            requests.extend(groups.chunks(PARTITIONS_MAX).map(|some| self.ask(*leader, some)));
        }
        join_all(requests).await.into_iter().flatten().collect()
    }

    /// As [`Self::reported_ranges`], with the last known range where a leader does not respond.
    #[boxed]
    pub async fn known_ranges(&self, partitions: &BTreeSet<PartitionId>) -> Found {
        let mut logs = self.reported_ranges(partitions).await;
        let stale = partitions.len() - logs.len();
        let mut cache = self.watermarks.0.lock();
        for id in partitions {
            if !logs.contains_key(id) {
                let local = self.replicas.get(*id).map(|replica| replica.bounds());
                let local = local.map(|bounds| bounds.log_start.0..bounds.high_watermark.0);
                let known = local.into_iter().chain(cache.get(id).cloned());
                let newest = known.reduce(|a, b| a.start.max(b.start)..a.end.max(b.end));
                logs.extend(newest.map(|log| (*id, log)));
            }
        }
        cache.clone_from(&logs);
        Found { logs, stale }
    }

    /// Responds to another node's lookup.
    pub fn serve_high_watermarks(&self, groups: &[u32]) -> HighWatermarks {
        let bounds = |group: &u32| {
            let led = self.replicas.get(PartitionId(*group)).filter(|replica| replica.leads());
            led.map_or((NOT_LEADER, NOT_LEADER, NOT_LEADER), |replica| {
                // In this order, so that retention in between does not look like a remote tier.
                let (local_start, bounds) = (replica.local_start(), replica.bounds());
                (bounds.high_watermark.0, bounds.log_start.0, local_start.0)
            })
        };
        let (offsets, log_starts, local_starts) =
            groups.iter().take(PARTITIONS_MAX).map(bounds).collect();
        HighWatermarks { offsets, log_starts, local_starts }
    }

    /// Asks another node for the log start and local start offsets of those of `groups` that it leads.
    pub(crate) async fn reported_log_starts(
        &self,
        leader: i32,
        groups: &[u32],
    ) -> Vec<(PartitionId, Offset, Offset)> {
        let mut found = Vec::new();
        for some in groups.chunks(PARTITIONS_MAX) {
            let reported = self.ask_peer(leader, some).await.unwrap_or_default();
            for (at, (group, start)) in some.iter().zip(reported.log_starts).enumerate() {
                let local_start = reported.local_starts.get(at).copied().unwrap_or(start);
                if start >= 0 {
                    found.push((PartitionId(*group), Offset(start), Offset(local_start)));
                }
            }
        }
        found
    }

    async fn ask(&self, leader: i32, groups: &[u32]) -> Vec<(PartitionId, Range<i64>)> {
        let response = if leader == self.id() {
            self.serve_high_watermarks(groups)
        } else {
            self.ask_peer(leader, groups).await.unwrap_or_default()
        };
        let starts = response.log_starts.into_iter().chain(std::iter::repeat(0));
        let ranges = starts.zip(response.offsets).map(|(start, end)| start..end);
        let pairs = groups.iter().copied().map(PartitionId).zip(ranges);
        pairs.filter(|(_, range)| range.end >= 0).collect()
    }

    async fn ask_peer(&self, node: i32, groups: &[u32]) -> Option<HighWatermarks> {
        let request = Request::ReadHighWatermarks(ReadHighWatermarks { groups: groups.to_vec() });
        let call = self.peers.forward(node, request, TIMEOUT);
        // The call's own timeout is extended while large requests occupy the connection.
        match tokio::time::timeout(TIMEOUT, call).await {
            Ok(Ok(Response::HighWatermarks(response))) => Some(response),
            _ => None,
        }
    }
}

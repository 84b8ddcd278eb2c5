//! The parked records of the share groups that this node coordinates, for its health report.
//!
//! Invariant: a client sees only the groups that it may describe.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Weak;

use prost::Message;

use crate::Broker;
use crate::access::Access;
use jangbu_base::protocol::proto::health::{ParkedRecords, Snapshot};
use jangbu_base::security::acl::{Operation, Resource};

/// A report has the groups with the most.
const GROUPS_MAX: usize = 100;

/// The node's share groups, which run in a higher layer.
pub trait ParkedCounts: Send + Sync {
    /// By group id, for those that have any.
    fn parked_counts(&self) -> BTreeMap<String, u64>;
}

/// The value of `Vitals::parked_records`.
pub(super) fn encode(broker: &Broker) -> Vec<u8> {
    let groups = broker.surveys.parked.get().and_then(Weak::upgrade);
    let mut counts = Vec::from_iter(groups.map(|it| it.parked_counts()).unwrap_or_default());
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let encode = |(group, count): (String, u64)| {
        ParkedRecords { group: format!("{group:.249}"), count }.encode_length_delimited_to_vec()
    };
    counts.into_iter().take(GROUPS_MAX).flat_map(encode).collect()
}

/// Removes the parked records of the groups that the caller may not describe.
pub fn hide_denied_groups(mut snapshot: Snapshot, access: &Access) -> Snapshot {
    for vitals in snapshot.nodes.iter_mut().filter_map(|node| node.vitals.as_mut()) {
        let all = std::mem::take(&mut vitals.parked_records);
        let mut encoded = &all[..];
        vitals.parked_records =
            std::iter::from_fn(|| ParkedRecords::decode_length_delimited(&mut encoded).ok())
                .take(GROUPS_MAX)
                .filter(|it| access.allows(Operation::Describe, Resource::Group(&it.group)))
                .flat_map(|it| it.encode_length_delimited_to_vec())
                .collect();
    }
    snapshot
}

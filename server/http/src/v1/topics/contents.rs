//! Asks leaders what their partitions hold, as far as the guard against losing records needs it.
//!
//! Invariants:
//! - Leaders authorize: counts need Describe on the topic, and reading its keys needs Read.
//! - A fact that a leader cannot give stays unknown.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::PartitionId;
use jangbu_wire::loss::{Budget, Contents, Needs};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::offsets::{ask_leaders, find_time, led_here};
use crate::relay::Operation;
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use crate::v1::records::keys;
use jangbu_base::security::acl::{self, Resource};
use jangbu_replication::partition::Partition;

const TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a partition without a leader, such as a new one.
const LEADER_WAIT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(250);

/// The fields of [`Contents`], in their order.
type Encoded = [Option<u64>; 6];

/// The contents of each of `groups`.
pub(super) async fn read(
    context: &Context,
    groups: &[Option<PartitionId>],
    Needs { before_ms, bytes, keys }: Needs,
) -> Vec<Contents> {
    let operation = move |groups: Vec<u32>| ReadContents { groups, before_ms, bytes, keys };
    let deadline = Instant::now() + LEADER_WAIT;
    let mut found = ask_leaders(context, groups, operation, TIMEOUT).await;
    while found.values.contains(&None) && Instant::now() < deadline {
        sleep(PAUSE).await;
        found = ask_leaders(context, groups, operation, TIMEOUT).await;
    }
    let decode = |encoded: Option<Encoded>| {
        let [records, expired, bytes, removable, tombstones, remote] = encoded.unwrap_or_default();
        Contents { records, expired, bytes, removable, tombstones, remote }
    };
    found.values.into_iter().map(decode).collect()
}

/// Asks a leader for the contents of its partitions. The other fields are those of [`Needs`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadContents {
    groups: Vec<u32>,
    before_ms: Option<i64>,
    bytes: bool,
    keys: bool,
}

impl Operation for ReadContents {
    const NAME: &'static str = "read_contents";
    type Output = Vec<Option<[Option<u64>; 6]>>;

    async fn run(self, context: Context, _: Bytes) -> Result<(Self::Output, Bytes), ApiError> {
        let (replicas, mut sizes) = (led_here(&context, &self.groups), Vec::new());
        if self.bytes {
            sizes = context.broker.sizer.measure(replicas.clone()).await.unwrap_or_default();
        }
        let (mut found, mut budget) = (Vec::new(), Budget::default());
        for (at, replica) in replicas.into_iter().enumerate() {
            let Some(replica) = replica else {
                found.push(None);
                continue;
            };
            let Contents { records, expired, removable, tombstones, remote, .. } =
                self.count(&context, &replica, &mut budget).await;
            // An upper bound, since the two tiers overlap.
            let size = sizes.get(at).copied().flatten();
            let bytes = size.map(|size| size.log_bytes.saturating_add(replica.remote_bytes()));
            found.push(Some([records, expired, bytes, removable, tombstones, remote]));
        }
        Ok((found, Bytes::new()))
    }
}

impl ReadContents {
    async fn count(
        &self,
        context: &Context,
        replica: &Arc<Partition>,
        budget: &mut Budget,
    ) -> Contents {
        let (bounds, gaps) = (replica.bounds(), context.broker.gaps_of(replica.id()));
        let (start, end) = (bounds.log_start.0, bounds.high_watermark.0);
        let records = gaps.records(start..end);
        let remote = Some(gaps.records(start..replica.local_start().0));
        let mut contents = Contents { records: Some(records), remote, ..Contents::default() };
        if let Some(before_ms) = self.before_ms.filter(|_| records > 0) {
            // Negative timestamps have special meanings in a lookup.
            let kept = find_time(Some(Arc::clone(replica)), before_ms.max(0)).await.ok().flatten();
            contents.expired = kept.map(|kept| gaps.records(start..kept));
        }
        if self.keys && may_read(context, replica) && budget.admit(records) {
            let keys = keys::read(context, replica, start..end, budget).await;
            contents = contents.with_keys(keys.as_ref());
        }
        contents
    }
}

fn may_read(context: &Context, replica: &Partition) -> bool {
    let image = context.broker.controller.image();
    image.partition(replica.id()).is_some_and(|(topic, _)| {
        context.access.allows(acl::Operation::Read, Resource::Topic(&topic.name))
    })
}

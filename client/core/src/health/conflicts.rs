//! Records that a replica had in place of the partition's current ones: the check, and ManageConflict, which reads or discards them.
//! `server/base/proto/health.proto` defines the messages.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_wire::protobuf::health::{self as proto, ConflictRequest, ConflictResponse};
use prost::Message;

use super::HealthStatus::Warning;
use super::brokers::unchecked;
use super::text::PARTITIONS_MAX;
use super::view::View;
use super::{ClusterHealth, HealthFinding};
use crate::batch::next_batch;
use crate::connection::Connection;
use crate::{BrokerId, Config, Error, Received, Result, Security};

const KEY: i16 = 10_004;
const NAME: &str = "ManageConflict";
/// Bounds the memory that one broker's report can claim.
const REPORTED_MAX: usize = 1000;
const METADATA_TOPIC: &str = "__cluster_metadata";

/// Records that brokers have set aside, because the partition continued without them after a disk was restored from an older copy.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Conflict {
    /// Empty while the records are still in the replica's log, because the broker cannot write their file.
    pub id: String,
    /// The topic, or `__cluster_metadata` for metadata changes that were dropped. Those have no records.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The offsets that the records had. Other records may have them now.
    pub offsets: Range<i64>,
    /// Their size.
    pub bytes: u64,
    /// The brokers that keep them.
    pub brokers: Vec<BrokerId>,
}

impl std::fmt::Display for Conflict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "conflict {} of {}-{}", self.id, self.topic, self.partition)
    }
}

/// Reads the records of a [`Conflict`] in their order.
#[derive(Debug)]
pub struct ConflictReader {
    conflict: Conflict,
    connection: Connection,
    position: u64,
}

impl ConflictReader {
    /// The bytes that were read, of [`Conflict::bytes`].
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The next records, about 1 MiB as they are stored; `None` at the end.
    ///
    /// # Errors
    /// Those of the connection, and the broker's if the caller lacks Alter on the cluster or Read on the topic.
    pub async fn next(&mut self) -> Result<Option<Vec<Received>>> {
        let (conflict, position) = (&self.conflict, self.position);
        let request = ConflictRequest { id: conflict.id.clone(), discard: false, position };
        let mut batches = call(&self.connection, conflict, &request).await?;
        let (topic, partition) = (Arc::<str>::from(conflict.topic.as_str()), conflict.partition);
        let (bytes, mut records) = (batches.len() as u64, Vec::new());
        let malformed = |reason| Error::malformed("the ManageConflict response", reason);
        while let Some(batch) = next_batch(&mut batches).map_err(malformed)? {
            let push = |offset, record| {
                records.push(Received { topic: Arc::clone(&topic), partition, offset, record })
            };
            batch.each(push).map_err(malformed)?;
        }
        if !batches.is_empty() || bytes == 0 && position < conflict.bytes {
            return Err(malformed("the records are truncated".to_owned()));
        }
        self.position += bytes;
        Ok((bytes > 0).then_some(records))
    }
}

impl ClusterHealth {
    /// What the brokers that responded have set aside, at most 1,000 conflicts for each.
    pub fn conflicts(&self) -> Vec<Conflict> {
        list(&self.view)
    }

    /// The brokers that did not respond, whose conflicts are therefore unknown.
    pub fn silent_brokers(&self) -> Vec<BrokerId> {
        let silent = self.view.snapshot.nodes.iter().filter(|node| node.vitals.is_none());
        silent.map(|node| BrokerId(node.id)).collect()
    }

    /// Connects to a broker that keeps the records of a conflict.
    ///
    /// # Errors
    /// Those of the connection.
    pub async fn read_conflict(
        &self,
        conflict: &Conflict,
        config: &Config,
        security: &Security,
    ) -> Result<ConflictReader> {
        let node = conflict.brokers.iter().find_map(|id| self.view.node(id.0));
        let node =
            node.ok_or_else(|| Error::malformed("the conflict", "it names no broker".to_owned()))?;
        let connection = Connection::open(&node.address, config, security).await?;
        Ok(ConflictReader { conflict: conflict.clone(), connection, position: 0 })
    }

    /// Deletes the records of a conflict on all of its brokers, for good. It is safe to repeat.
    ///
    /// # Errors
    /// Those of the connections, and the broker's if the caller lacks Alter on the cluster.
    pub async fn discard_conflict(
        &self,
        conflict: &Conflict,
        config: &Config,
        security: &Security,
    ) -> Result<()> {
        let request = ConflictRequest { id: conflict.id.clone(), discard: true, position: 0 };
        for node in conflict.brokers.iter().filter_map(|id| self.view.node(id.0)) {
            call(&Connection::open(&node.address, config, security).await?, conflict, &request)
                .await?;
        }
        Ok(())
    }
}

async fn call(
    connection: &Connection,
    conflict: &Conflict,
    request: &ConflictRequest,
) -> Result<Bytes> {
    let response = connection.call_own(KEY, NAME, &request.encode_to_vec()).await?;
    let response = ConflictResponse::decode(response)
        .map_err(|error| Error::malformed("the ManageConflict response", error.to_string()))?;
    let code = i16::try_from(response.error_code).unwrap_or(-1);
    Error::check(code, response.error_message.as_deref(), || conflict.to_string())?;
    Ok(response.batches.into())
}

fn list(view: &View) -> Vec<Conflict> {
    let mut found = BTreeMap::new();
    for (node, vitals) in view.vitals() {
        let mut encoded = &vitals.conflicts[..];
        let decode = || proto::Conflict::decode_length_delimited(&mut encoded).ok();
        for reported in std::iter::from_fn(decode).take(REPORTED_MAX) {
            let proto::Conflict { id, topic, partition, start, end, bytes } = reported;
            let key = (topic.clone(), partition, start, id.clone());
            let new =
                Conflict { id, topic, partition, offsets: start..end, bytes, brokers: Vec::new() };
            found.entry(key).or_insert(new).brokers.push(BrokerId(node));
        }
    }
    found.into_values().collect()
}

pub(super) fn check(view: &View) -> Vec<HealthFinding> {
    const CAUSE: &str = "after a broker was restored from an older copy";
    let (metadata, records): (Vec<_>, Vec<_>) =
        list(view).into_iter().partition(|it| it.topic == METADATA_TOPIC);
    let (blocked, kept): (Vec<_>, Vec<_>) = records.into_iter().partition(|it| it.id.is_empty());
    let kinds = [
        (
            kept,
            "partitions have continued without records that were acknowledged, and are now set aside",
            "list them with `jangbu cluster conflicts`, then append or discard them",
        ),
        (
            blocked,
            "replicas have records that their leader lacks, and cannot set them aside",
            "free disk space on those brokers; their logs name the error",
        ),
        (
            metadata,
            "metadata changes were dropped",
            "check the topics, configs, ACLs and users, then run `jangbu cluster conflicts --discard metadata`",
        ),
    ];
    let finding = |(conflicts, reason, remedy): (Vec<Conflict>, &str, &str)| {
        let mut brokers: Vec<_> =
            conflicts.iter().flat_map(|it| &it.brokers).map(|id| id.0).collect();
        brokers.sort_unstable();
        brokers.dedup();
        let with_records = conflicts.iter().filter(|it| it.topic != METADATA_TOPIC);
        let mut partitions: Vec<_> =
            with_records.map(|it| format!("{:.249}-{}", it.topic, it.partition)).collect();
        partitions.dedup();
        let partition_count = partitions.len();
        partitions.truncate(PARTITIONS_MAX);
        let finding = HealthFinding::new(Warning, format!("{CAUSE}, {reason}"), remedy, &brokers);
        HealthFinding { partition_count, partitions, ..finding }
    };
    let found = kinds.into_iter().filter(|(conflicts, ..)| !conflicts.is_empty());
    found.map(finding).chain(unchecked(view)).collect()
}

//! Where one partition of a fetch is read: here, where this replica leads or the client is nearer than to the leader
//! (KIP-392), or not here.
//!
//! A consumer that names its rack is sent by the leader to a replica in that rack, and reads there what this replica
//! knows to be committed. Only a client of this node's rack reads from a follower: any other has an old leader in mind.

use std::sync::Arc;

use jangbu_engine::{Error as LogError, Offset};
use kafka_protocol::ResponseError;

use super::committed;
use super::read::Records;
use jangbu_broker::error_codes::partition_code;
use jangbu_broker::fetch_sessions::PartitionFetch;
use jangbu_broker::isolation::Isolation;
use jangbu_broker::{Broker, Lookup};
use jangbu_controller::Topic;
use jangbu_replication::consensus::ReplicaId;
use jangbu_replication::partition::{EpochEnd, Error, Partition};

/// A replica that lacks more entries than this is not read from: its reader would wait for it.
const LAG_MAX: u64 = 1000;

/// One partition of the fetch.
pub(super) struct Source<'a> {
    pub(super) fetch: &'a PartitionFetch,
    replica: Result<(Arc<Partition>, Role), ResponseError>,
    isolation: Isolation,
    /// As of the last [`Source::inspect`] or read.
    pub(super) status: Status,
    /// Lowers the client's limit.
    pub(super) share: usize,
}

/// What the response says about a partition, apart from its records.
#[derive(Debug, Clone, Copy)]
pub(super) struct Status {
    pub(super) high_watermark: i64,
    pub(super) last_stable: i64,
    pub(super) log_start: i64,
    pub(super) notice: Option<Notice>,
}

/// Why a partition is not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Notice {
    Error(ResponseError),
    /// The client should read from this broker.
    Preferred(i32),
    Diverging(EpochEnd),
    /// The records are being repaired or loaded from the remote tier. The client gets none, and no error.
    Repairing,
}

impl Status {
    const UNKNOWN: Self = Self { high_watermark: -1, last_stable: -1, log_start: -1, notice: None };

    fn failed(code: ResponseError) -> Self {
        Self { notice: Some(Notice::Error(code)), ..Self::UNKNOWN }
    }

    /// The last stable offset is read second, so that it never trails the high watermark unless a transaction is open.
    fn of(partition: &Partition, notice: Option<Notice>) -> Self {
        let bounds = partition.bounds();
        let last_stable = partition.last_stable().min(bounds.high_watermark).0;
        Self {
            high_watermark: bounds.high_watermark.0,
            last_stable,
            log_start: bounds.log_start.0,
            notice,
        }
    }
}

/// The role in which this replica responds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Leader,
    /// For a client in this node's rack.
    Follower,
    /// It leads, and names another broker that is in the client's rack.
    Guide(i32),
}

impl<'a> Source<'a> {
    /// The partition, if it is served here.
    pub(super) fn id(&self) -> Option<jangbu_engine::PartitionId> {
        self.replica.as_ref().ok().map(|(replica, _)| replica.id())
    }

    pub(super) fn find(
        broker: &Broker,
        topic: Result<&Topic, ResponseError>,
        fetch: &'a PartitionFetch,
        rack: &str,
        isolation: Isolation,
    ) -> Self {
        let replica = topic.and_then(|topic| match broker.partition(topic, fetch.partition) {
            Lookup::Here(partition) if !broker.hears_majority(&partition) && partition.leads() => {
                Err(ResponseError::NotLeaderOrFollower)
            }
            Lookup::Here(partition) => {
                let role = role(broker, &partition, fetch, rack);
                Ok((partition, role))
            }
            Lookup::Fenced => Err(ResponseError::KafkaStorageError),
            Lookup::Elsewhere => Err(ResponseError::NotLeaderOrFollower),
            Lookup::Unknown => Err(ResponseError::UnknownTopicOrPartition),
        });
        Self { fetch, replica, isolation, status: Status::UNKNOWN, share: usize::MAX }
    }

    pub(super) fn partition(&self) -> Option<&Arc<Partition>> {
        self.replica.as_ref().ok().map(|(partition, _)| partition)
    }

    pub(super) fn bytes_max(&self) -> usize {
        usize::try_from(self.fetch.partition_max_bytes).unwrap_or(0).min(self.share)
    }

    /// The offset up to which the client may read, by the status.
    pub(super) fn end(&self) -> Offset {
        match self.isolation {
            Isolation::ReadUncommitted => Offset(self.status.high_watermark),
            Isolation::ReadCommitted => Offset(self.status.last_stable),
        }
    }

    /// Whether there are records to read, by the status.
    pub(super) fn is_ready(&self) -> bool {
        self.status.notice.is_none() && self.fetch.fetch_offset < self.end().0
    }

    /// Whether there are records to read now. Takes no lock.
    pub(super) fn has_records(&self) -> bool {
        let from = Offset(self.fetch.fetch_offset);
        self.partition().is_some_and(|partition| self.isolation.has_after(partition, from))
    }

    /// Checks the leadership and the fetch offset, and updates the status.
    pub(super) fn inspect(&mut self) {
        self.status = match &self.replica {
            Ok((partition, role)) => status(partition, *role, self.fetch)
                .unwrap_or_else(|error| failed(partition, &error)),
            Err(code) => Status::failed(*code),
        };
    }

    /// Reads up to `left` bytes of a partition that is ready; at least one batch unless the response has `begun`. An error goes into
    /// the status.
    pub(super) async fn read(&mut self, left: usize, begun: bool) -> Records {
        let (from, bytes_max) = (Offset(self.fetch.fetch_offset), self.bytes_max().min(left));
        let Some((partition, role)) =
            self.replica.as_ref().ok().filter(|_| bytes_max > 0 || !begun)
        else {
            return Records::default();
        };
        let read = if self.isolation == Isolation::ReadCommitted {
            let read = committed::read(partition, from, bytes_max).await;
            // The batches may reach beyond the offsets from before the read.
            self.status =
                Status { log_start: self.status.log_start, ..Status::of(partition, None) };
            read
        } else {
            partition
                .read_below(from, self.end(), bytes_max)
                .await
                .map(|batches| (batches, Vec::new()))
        };
        self.status = match read {
            Ok((batches, aborted)) => return Records::new(batches, aborted),
            Err(Error::Remote(_)) => Status::of(partition, Some(Notice::Repairing)),
            Err(error) if !partition.is_repairing(&error, Some(from)) => failed(partition, &error),
            // A follower that cannot repair the records sends the client back to the leader.
            Err(_) if *role == Role::Follower && partition.is_better_elsewhere() => {
                Status::failed(ResponseError::NotLeaderOrFollower)
            }
            Err(_) => Status::of(partition, Some(Notice::Repairing)),
        };
        Records::default()
    }
}

fn role(broker: &Broker, partition: &Partition, wanted: &PartitionFetch, rack: &str) -> Role {
    if rack.is_empty() {
        return Role::Leader;
    }
    let own = broker.config.rack.as_str();
    match (rack == own, partition.leads()) {
        (true, false) if broker.hears_leader(partition) => Role::Follower,
        (false, true) => nearer(broker, partition, wanted, rack).map_or(Role::Leader, Role::Guide),
        _ => Role::Leader,
    }
}

/// The broker in the client's rack that has most of the partition, if any has nearly all of it.
fn nearer(
    broker: &Broker,
    partition: &Partition,
    wanted: &PartitionFetch,
    rack: &str,
) -> Option<i32> {
    let bounds = partition.bounds();
    if !(bounds.log_start.0..=bounds.high_watermark.0).contains(&wanted.fetch_offset) {
        return None;
    }
    let end = partition.last_index()?;
    let voters = partition.members().voters;
    let replication = partition.replication();
    let image = broker.controller.image();
    let behind = image.behind(partition.id());
    let is_whole = |replica: &ReplicaId| {
        !behind.contains(replica)
            && !image.is_damaged(partition.id(), *replica)
            && !broker.supervisor.is_unfit(replica.broker(), partition.id())
    };
    let is_near = |id: i32| image.brokers.get(&id).is_some_and(|b| !b.dead && b.rack == rack);
    let near = replication.iter().filter_map(|(replica, matching)| {
        let lag = end.0.saturating_sub(matching.as_ref()?.0);
        let may = lag <= LAG_MAX
            && voters.contains(replica)
            && !partition.is_retired(*replica)
            && is_whole(replica)
            && is_near(replica.broker());
        may.then_some((lag, replica.broker()))
    });
    near.min().map(|(_, broker)| broker)
}

fn status(partition: &Partition, role: Role, fetch: &PartitionFetch) -> Result<Status, Error> {
    match role {
        Role::Leader | Role::Guide(_) => partition.check_leader(fetch.current_leader_epoch)?,
        Role::Follower => partition.check_follower(fetch.current_leader_epoch)?,
    }
    let notice = match role {
        Role::Leader => diverging(partition, fetch).map(Notice::Diverging),
        Role::Guide(broker) => Some(Notice::Preferred(broker)),
        // A follower may not have the leader's latest epochs yet.
        Role::Follower => None,
    };
    let status = Status::of(partition, notice);
    let [requested, start, end] =
        [fetch.fetch_offset, status.log_start, status.high_watermark].map(Offset);
    // What a follower has not yet heard to be committed may have been read from the leader.
    let last = if role == Role::Follower { end.max(partition.end()) } else { end };
    if notice.is_none() && !(start..=last).contains(&requested) {
        return Err(LogError::OffsetOutOfRange {
            partition: partition.id(),
            requested,
            start,
            end,
        }
        .into());
    }
    Ok(status)
}

fn failed(partition: &Partition, error: &Error) -> Status {
    // The engine logs damage, once for each place: a consumer asks again and again.
    if let Error::Log(error) = error
        && !matches!(error, LogError::OffsetOutOfRange { .. } | LogError::Corrupt { .. })
    {
        jangbu_log::error!(%error, partition = %partition.id(), "fetch failed");
    }
    Status::failed(partition_code(error))
}

/// Whether what the client read last was replaced by another leader's records (KIP-320): then where its
/// log and ours part.
fn diverging(partition: &Partition, fetch: &PartitionFetch) -> Option<EpochEnd> {
    if fetch.last_fetched_epoch < 0 {
        return None;
    }
    let end = partition.epoch_end(fetch.last_fetched_epoch)?;
    let parted = end.epoch < fetch.last_fetched_epoch || end.end_offset.0 < fetch.fetch_offset;
    parted.then_some(end)
}

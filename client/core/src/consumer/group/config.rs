//! The configuration of a group member.

use std::time::Duration;

use super::Assignor;
use crate::setters::{Reserved, setters};

/// `group.protocol`: who assigns the partitions of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum GroupProtocol {
    /// One of the members. All of them stop for each rebalance, unless they are cooperative.
    #[default]
    Classic,
    /// The coordinator; only the partitions that move stop (KIP-848). Kafka 4.0 or newer, or jangbu.
    Consumer,
}

/// How a consumer takes part in its group.
#[derive(Debug, Clone)]
pub struct GroupConfig {
    /// `group.id`.
    pub id: String,
    /// `group.protocol`. Default: [`GroupProtocol::Classic`].
    pub protocol: GroupProtocol,
    /// `group.instance.id`: makes the member static, so that a restart within the session causes no rebalance (KIP-345). If
    /// another consumer takes the id over, this one loses its partitions, and every poll and commit fails with
    /// `FencedInstanceId`. Default: none.
    pub instance_id: Option<String>,
    /// `session.timeout.ms`: the time without a heartbeat after which the member is evicted. With the consumer protocol the
    /// broker decides that, and this is how long the member keeps its partitions without a response. Default: 45 s.
    pub session_timeout: Duration,
    /// `heartbeat.interval.ms`; with the consumer protocol the broker sets it. Default: 3 s.
    pub heartbeat_interval: Duration,
    /// `max.poll.interval.ms`: the longest time between two polls, and the time that members have to join a rebalance.
    /// Default: 5 min.
    pub rebalance_timeout: Duration,
    /// `partition.assignment.strategy`, best first; all members must share one. Classic protocol only. Default: range, then
    /// cooperative-sticky, as in the Java client.
    pub assignors: Vec<Assignor>,
    /// `group.remote.assignor`, such as `uniform` or `range`. Consumer protocol only. Default: what most members ask for, else
    /// the coordinator's own.
    pub server_assignor: Option<String>,
    /// `auto.commit.interval.ms`, or `None` for `enable.auto.commit=false`. A poll commits what earlier polls returned. So do a
    /// revocation and [`crate::Consumer::close`], but not dropping the consumer. Partitions that the application assigned are
    /// committed only by `unassign` and `close`. Default: 5 s.
    pub auto_commit: Option<Duration>,
    /// How long a revocation waits for the tasks of [`PartitionStream`](crate::PartitionStream)s to finish their current
    /// records. Default: 10 s.
    pub revocation_timeout: Duration,
    #[doc(hidden)]
    pub reserved: Reserved,
}

setters! { GroupConfig:
    field with_protocol protocol: GroupProtocol,
    some with_instance_id instance_id: String,
    field with_session_timeout session_timeout: Duration,
    field with_heartbeat_interval heartbeat_interval: Duration,
    field with_rebalance_timeout rebalance_timeout: Duration,
    field with_assignors assignors: Vec<Assignor>,
    some with_server_assignor server_assignor: String,
    field with_auto_commit auto_commit: Option<Duration>,
    field with_revocation_timeout revocation_timeout: Duration,
}

impl GroupConfig {
    /// A member of the group `id`, with the defaults.
    pub fn new(id: impl Into<String>) -> Self {
        Self {
            id: id.into(),
            protocol: GroupProtocol::Classic,
            instance_id: None,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            rebalance_timeout: Duration::from_secs(300),
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            server_assignor: None,
            auto_commit: Some(Duration::from_secs(5)),
            revocation_timeout: Duration::from_secs(10),
            reserved: Reserved(()),
        }
    }

    /// Whether the member reads on while the group rebalances.
    pub(super) fn is_cooperative(&self) -> bool {
        self.assignors.iter().all(|assignor| *assignor == Assignor::CooperativeSticky)
    }
}

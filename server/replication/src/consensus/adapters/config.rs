//! How openraft is set up for a group.

use jangbu_engine::PartitionId;
use openraft::{SnapshotPolicy, StepDownPolicy};

/// Without a tick, `heartbeat_interval` is only the deadline of a heartbeat, and `election_timeout_min` that of a vote.
const DEADLINE_MS: u64 = 60_000;
/// `election_timeout_max` is the leader lease. It lasts a century, so an idle leader accepts a write without renewing it.
/// No read may rely on it, because followers release it whenever the node asks them to vote (`control.rs`).
const LEASE_MS: u64 = 100 * 365 * 86_400_000;
/// Proposals waiting for one group's core.
const PROPOSALS_MAX: u64 = 4096;
/// How long another node may take to begin anew behind a snapshot.
const INSTALL_TIMEOUT_MS: u64 = 10_000;
/// Pauses before a snapshot is sent again.
const BACKOFF: &str = "20ms 40ms 80ms ...1000ms";

pub(crate) fn config(group: PartitionId) -> openraft::Config {
    openraft::Config {
        cluster_name: format!("partition {group}"),
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: DEADLINE_MS / 2,
        election_timeout_min: DEADLINE_MS,
        election_timeout_max: LEASE_MS,
        removed_leader_step_down: StepDownPolicy::Never,
        enable_pre_vote: Some(true),
        // The supervisor decides who stands.
        enable_leader_restore: Some(false),
        snapshot_policy: SnapshotPolicy::Never,
        install_snapshot_timeout: INSTALL_TIMEOUT_MS,
        // The entries are the partition's records: a snapshot of what they came to must not take them away.
        // Only `Group::purge` does.
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: 200,
        max_payload_entries: 1024,
        api_channel_size: Some(PROPOSALS_MAX),
        notification_channel_size: Some(PROPOSALS_MAX),
        // Six queues of timestamps for statistics that are not used.
        log_stage_capacity: Some(1),
        backoff: Some(BACKOFF.to_owned()),
        // A follower may lose entries that it has confirmed: of a relaxed topic, or with a snapshot too recent to be noticed.
        // This only lets the leader resend them; it never lowers the commit index (server/replication/DESIGN.md, "Log reversion").
        allow_log_reversion: Some(true),
        ..openraft::Config::default()
    }
}

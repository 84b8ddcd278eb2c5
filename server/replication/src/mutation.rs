//! Deliberate bugs, with which the simulations and the transaction tests show that their checkers can fail.
//!
//! `JANGBU_TEST_MUTATION` selects one, in builds with the engine's `failpoints` feature only. In any other build
//! [`is_on`] is constant false and the variable is never read.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// [`Mutation::SkipMarker`] skips one marker in this many.
const SKIP_EVERY: u64 = 5;

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutation {
    /// Some markers are acknowledged but not written.
    SkipMarker,
    /// A replica that installs a snapshot does not index the aborted transactions that its sender had.
    NoAbortedAfterSnapshot,
    /// Transactional writes are accepted with a stale epoch and without verification.
    NoFencing,
    /// A quiesced follower confirms entries before their sync.
    ConfirmUnsynced,
    /// A restore point ends each partition on its own, without the transaction coordinator.
    CutPerPartition,
    /// A share group's acknowledgement is confirmed before its state is stored.
    EarlyShareAck,
    /// A leader delivers to a share group without confirming its leadership.
    UnconfirmedShareFetch,
    /// The proxy of a retired voter ignores a survivor's refusal.
    IgnoreSurvivor,
    /// Appends to a peer are not bounded by its window.
    UnboundedWindow,
    /// A connection counts as silent while a large request is on the wire.
    NoTransferNotices,
    /// A follower goes by its own view of the topic's durability.
    IgnoreLeaderDurability,
    /// A follower does not compare a new leader's entries with its committed ones.
    NoDivergenceGuard,
    /// A node accepts a peer whose directory went back in time.
    IgnoreOutdated,
    /// A renewal waits until every broker is up.
    RenewalNeedsAllNodes,
    /// A broker that joins is not added to the metadata group.
    IgnoreJoiner,
    /// Retention keeps records for half of their time.
    EarlyRetention,
    /// A cluster continues the backup of any other with its id.
    NoWriterFence,
    /// The controller ignores what the checks of its backup find.
    IgnoreFindings,
    /// A streams group grants a task before its previous owner has released it.
    EagerTasks,
    /// The controller balances the cluster although a broker is down.
    HastyBalancer,
    /// A copy with new addresses also dials those of its original.
    DialFormerAddresses,
    /// A link copies a group's position as soon as that partition's own mirror has reached it.
    HastyPositions,
    /// A log continues at its end after a restore, a recovery or the loss of its only replica.
    NoGap,
}

static SELECTED: LazyLock<Option<Mutation>> = LazyLock::new(|| {
    let name = std::env::var("JANGBU_TEST_MUTATION").ok().filter(|name| !name.is_empty())?;
    let mutation = match name.as_str() {
        "skip-marker" => Mutation::SkipMarker,
        "no-aborted-after-snapshot" => Mutation::NoAbortedAfterSnapshot,
        "no-fencing" => Mutation::NoFencing,
        "cut-per-partition" => Mutation::CutPerPartition,
        "early-share-ack" => Mutation::EarlyShareAck,
        "unconfirmed-share-fetch" => Mutation::UnconfirmedShareFetch,
        "ignore-survivor" => Mutation::IgnoreSurvivor,
        "unbounded-window" => Mutation::UnboundedWindow,
        "no-transfer-notices" => Mutation::NoTransferNotices,
        "ignore-leader-durability" => Mutation::IgnoreLeaderDurability,
        "no-divergence-guard" => Mutation::NoDivergenceGuard,
        "hasty-balancer" => Mutation::HastyBalancer,
        "hasty-positions" => Mutation::HastyPositions,
        "no-gap" => Mutation::NoGap,
        "dial-former-addresses" => Mutation::DialFormerAddresses,
        "ignore-outdated" => Mutation::IgnoreOutdated,
        "renewal-needs-all-nodes" => Mutation::RenewalNeedsAllNodes,
        "ignore-joiner" => Mutation::IgnoreJoiner,
        "early-retention" => Mutation::EarlyRetention,
        "no-writer-fence" => Mutation::NoWriterFence,
        "eager-tasks" => Mutation::EagerTasks,
        "ignore-findings" => Mutation::IgnoreFindings,
        _ => {
            jangbu_log::error!(name, "ignoring an unknown JANGBU_TEST_MUTATION");
            return None;
        }
    };
    jangbu_log::warn!(name, "test mutation is active; data is not safe");
    Some(mutation)
});

#[cfg(test)]
thread_local! {
    /// The mutation of the simulation that runs on this thread.
    pub(crate) static SIMULATED: std::cell::Cell<Option<Mutation>> =
        const { std::cell::Cell::new(None) };
}

/// Whether this process runs with `mutation`.
pub fn is_on(mutation: Mutation) -> bool {
    #[cfg(test)]
    if let Some(simulated) = SIMULATED.get() {
        return simulated == mutation;
    }
    fail::has_failpoints() && *SELECTED == Some(mutation)
}

/// Whether the next marker is to be skipped.
pub(super) fn skips_marker() -> bool {
    static MARKERS: AtomicU64 = AtomicU64::new(1);
    is_on(Mutation::SkipMarker)
        && MARKERS.fetch_add(1, Ordering::Relaxed).is_multiple_of(SKIP_EVERY)
}

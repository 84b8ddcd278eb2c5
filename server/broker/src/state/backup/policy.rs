//! Reads the backup's policy: the cluster's from the metadata, and this node's from its flags.
//!
//! Not here: changing it (`server/backup/src/policy.rs`).

use jangbu_base::protocol::proto::metadata::BackupPolicy;
use jangbu_base::protocol::proto::remote::Window;

use crate::Broker;

fn own_window(broker: &Broker) -> Window {
    let config = &broker.config;
    Window { retention_ms: config.backup_retention_ms, hourly_ms: config.backup_keep_hourly_ms }
}

/// What this node's flags say; `None` without a store.
pub fn flags(broker: &Broker) -> Option<BackupPolicy> {
    let (store, endpoint) = broker.store.as_ref()?.address();
    Some(BackupPolicy { store, endpoint: Some(endpoint), window: Some(own_window(broker)) })
}

/// The cluster's window, or this node's until the cluster has one.
pub fn window(broker: &Broker) -> Window {
    let stored = {
        let backup = &broker.controller.image().backup;
        backup.policy.as_ref().and_then(|policy| policy.window).or(backup.inherited)
    };
    stored.unwrap_or_else(|| own_window(broker))
}

/// Whether `flags` name the store of `policy`.
pub fn is_same_store(policy: &BackupPolicy, flags: &BackupPolicy) -> bool {
    policy.store == flags.store && (policy.endpoint.is_none() || policy.endpoint == flags.endpoint)
}

/// The URL, and the server unless it is the provider's.
pub fn address(policy: &BackupPolicy) -> String {
    match policy.endpoint() {
        "" => policy.store.clone(),
        endpoint => format!("{} at {endpoint}", policy.store),
    }
}

/// As a flag takes it.
pub fn duration(ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s")];
    let whole = units.into_iter().find(|(size, _)| ms.is_multiple_of(*size));
    whole.map_or_else(|| format!("{ms}ms"), |(size, unit)| format!("{}{unit}", ms / size))
}

//! Replication factors: what the default resolves to, and the warning for two replicas.
//!
//! Invariant: a default factor depends on the size of the cluster, not on which brokers are up or cordoned at the
//! moment. The exception is a cluster of two, where two replicas could not elect a leader while one broker is down.
//!
//! Not here: choosing the brokers (`server/controller/src/placement.rs`), raising the factor of `__consumer_offsets`
//! (`server/controller/src/top_up.rs`).

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::ResponseError;

use super::Refusal;
use crate::Broker;
use jangbu_base::config::Config;
use jangbu_boxed::boxed;

/// The longest that a request waits for the brokers of a new cluster to register.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Why two replicas are a poor choice.
const TWO_REPLICAS: &str = "replication factor 2 tolerates no broker failure: a partition needs a majority of its \
                            replicas, so it is offline while either broker is down; use 3 replicas";

/// The warning for a replication factor, if it deserves one.
pub fn warning(replication_factor: usize) -> Option<&'static str> {
    (replication_factor == 2).then_some(TWO_REPLICAS)
}

/// Logs the warning, if there is one, for a topic that got partitions with this factor.
pub fn log_warning(topic: &str, replication_factor: usize) {
    if let Some(warning) = warning(replication_factor) {
        jangbu_log::warn!(topic, "{warning}");
    }
}

/// Logs the warning, if there is one, for the configured default.
pub fn log_config_warning(config: &Config) {
    if let Some(warning) = warning(configured(config)) {
        jangbu_log::warn!("default_replication_factor is 2; {warning}");
    }
}

/// `default_replication_factor`, before it is capped.
pub fn configured(config: &Config) -> usize {
    usize::try_from(config.default_replication_factor).unwrap_or(1)
}

/// The factor of a topic that is created without one: as configured, capped at the number of registered brokers that are
/// not draining. Brokers that are down count. So do cordoned ones, for which the creation is refused, as in Kafka.
///
/// # Errors
/// INVALID_REPLICATION_FACTOR while the factor would be capped only because brokers have not registered yet.
pub fn resolve_default(broker: &Broker) -> Result<usize, Refusal> {
    let wanted = configured(&broker.config);
    check_registered(broker, wanted)?;
    let live = broker.live_brokers().iter().filter(|it| !it.draining).count();
    let image = broker.controller.image();
    let staying = image.brokers.values().filter(|it| !it.draining).count();
    Ok(wanted.clamp(1, if image.brokers.len() <= 2 { live } else { staying }.max(1)))
}

/// The number of brokers that take new replicas, dead or alive. It caps only the internal topics, which get more replicas later.
pub fn open_brokers(broker: &Broker) -> usize {
    let image = broker.controller.image();
    image.brokers.values().filter(|it| !image.is_closed(it)).count()
}

/// Checks that `wanted` replicas do not depend on brokers that are part of the cluster but have not registered yet.
///
/// # Errors
/// INVALID_REPLICATION_FACTOR, naming those brokers.
pub fn check_registered(broker: &Broker, wanted: usize) -> Result<(), Refusal> {
    let missing = awaited(broker, wanted);
    if missing.is_empty() {
        return Ok(());
    }
    let text = format!(
        "Unable to replicate the partition {wanted} time(s): broker(s) {missing:?} have not registered yet. Retry once \
         they have started, or specify a smaller replication factor."
    );
    Err(Refusal::new(ResponseError::InvalidReplicationFactor, text))
}

/// Waits, at most [`REGISTRATION_TIMEOUT`], until [`check_registered`] passes.
#[boxed]
pub async fn wait_for_registrations(broker: &Broker, wanted: usize) {
    let mut changes = broker.controller.changes();
    let registered =
        async { while !awaited(broker, wanted).is_empty() && changes.changed().await.is_ok() {} };
    // The caller's own checks report what is still missing.
    let _ = tokio::time::timeout(REGISTRATION_TIMEOUT, registered).await;
}

/// Metadata voters and connected peers that have not registered; none if `wanted` brokers have.
fn awaited(broker: &Broker, wanted: usize) -> BTreeSet<i32> {
    let mut members: BTreeSet<i32> = broker.controller.voters().into_iter().collect();
    members
        .extend(broker.peers.states().borrow().iter().filter(|(_, s)| s.alive).map(|(id, _)| *id));
    let image = broker.controller.image();
    if image.brokers.len() >= wanted {
        return BTreeSet::new();
    }
    members.retain(|id| !image.brokers.contains_key(id) && !image.removed.contains(id));
    members
}

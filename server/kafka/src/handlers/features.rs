//! The cluster's feature levels (KIP-584), which ApiVersions reports and UpdateFeatures checks.

use jangbu_base::protocol::version;
use jangbu_broker::Broker;

/// jangbu's own version of the peer protocol and the metadata commands.
pub(super) const JANGBU_VERSION: &str = "jangbu.version";
/// Kafka's `metadata.version` level 4.4-IV2. It names the Kafka release whose client protocol is served; jangbu does not use
/// Kafka's metadata records.
const KAFKA_4_4: i16 = 33;

/// A feature that this broker supports.
#[derive(Debug, Clone, Copy)]
pub(super) struct Feature {
    pub(super) name: &'static str,
    /// The lowest and highest level that this broker supports.
    pub(super) min: i16,
    pub(super) max: i16,
    /// The level in effect in the cluster.
    pub(super) finalized: i16,
}

/// The features, by name, and an epoch that rises whenever a finalized level changes.
pub(super) fn features(broker: &Broker) -> ([Feature; 6], i64) {
    let active = broker.controller.image().metadata_version;
    let level = |version: u32| i16::try_from(version).unwrap_or(i16::MAX);
    let features = [
        // Level 1 enables the consumer group protocol (KIP-848).
        Feature { name: "group.version", min: 0, max: 1, finalized: 1 },
        Feature {
            name: JANGBU_VERSION,
            min: level(version::OLDEST),
            max: level(version::CURRENT),
            finalized: level(active),
        },
        Feature { name: "metadata.version", min: KAFKA_4_4, max: KAFKA_4_4, finalized: KAFKA_4_4 },
        // Level 1 enables share groups (KIP-932), and level 2 their dead-letter queues (KIP-1191).
        Feature { name: "share.version", min: 0, max: 2, finalized: 2 },
        // Level 1 enables streams groups (KIP-1071).
        Feature { name: "streams.version", min: 0, max: 1, finalized: 1 },
        // Level 2 makes clients use the protocol of KIP-890.
        Feature { name: "transaction.version", min: 0, max: 2, finalized: 2 },
    ];
    (features, i64::from(active))
}

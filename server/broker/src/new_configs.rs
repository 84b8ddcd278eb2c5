//! Holds back configs that a broker of an older release would reject, until every broker is upgraded.
//!
//! An older broker validates the whole set of a resource, so one unknown name would block all its changes to that resource.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;

use crate::Broker;
use crate::topics::Refusal;
use jangbu_base::protocol::version;

/// The topic and broker configs that version 1 lacks, each with the version that added it.
const ADDED: [(&str, u32); 23] = [
    ("confluent.key.schema.validation", version::SCHEMAS),
    ("confluent.key.subject.name.strategy", version::SCHEMAS),
    ("confluent.value.schema.validation", version::SCHEMAS),
    ("confluent.value.subject.name.strategy", version::SCHEMAS),
    ("jangbu.auto.balance.enable", version::BALANCING),
    ("jangbu.key.payload.validation", version::SCHEMAS),
    ("jangbu.metrics.max.series", version::OPERATIONS),
    ("jangbu.scrub.interval.ms", version::OPERATIONS),
    ("jangbu.scrub.rate.bytes.per.second", version::OPERATIONS),
    ("jangbu.storage.compression", version::STORAGE),
    ("jangbu.storage.compression.level", version::STORAGE),
    ("jangbu.storage.payload.files", version::STORAGE),
    ("jangbu.validate.compressed", version::OPERATIONS),
    ("jangbu.value.payload.validation", version::SCHEMAS),
    ("log.remote.copy.lag.bytes", version::OBJECT_STORE),
    ("log.remote.copy.lag.ms", version::OBJECT_STORE),
    ("max.connection.creation.rate", version::CLIENT_LIMITS),
    ("max.connections", version::CLIENT_LIMITS),
    ("max.connections.per.ip", version::CLIENT_LIMITS),
    ("max.connections.per.ip.overrides", version::CLIENT_LIMITS),
    ("max.decompressed.message.bytes", version::SHARE_GROUPS),
    ("remote.copy.lag.bytes", version::OBJECT_STORE),
    ("remote.copy.lag.ms", version::OBJECT_STORE),
];

/// The prefixes of the group, topic and broker configs that came with share groups.
const SHARE_PREFIXES: [&str; 4] =
    ["errors.deadletterqueue.", "group.share.", "jangbu.share.", "share."];

/// Older releases know these, but take only `false`.
const TIERING_FLAGS: [&str; 3] =
    ["remote.log.copy.disable", "remote.log.delete.on.disable", "remote.storage.enable"];

impl Broker {
    /// A broker that is not known to support metadata version `needed`, or that holds a lower one.
    pub fn lacking(&self, needed: u32) -> Option<i32> {
        let image = self.controller.image();
        // The metadata version rises only a moment after the last broker has connected.
        let is_older = |id: &i32| *id != self.id() && self.peers.version(*id) < needed;
        let mut brokers = image.brokers.keys().copied();
        if image.metadata_version < needed {
            brokers.find(is_older).or_else(|| self.peers.version_holder())
        } else {
            None
        }
    }

    /// Checks that every broker knows the names in `configs`.
    ///
    /// # Errors
    /// INVALID_CONFIG.
    pub fn check_known_to_all(&self, configs: &BTreeMap<String, String>) -> Result<(), Refusal> {
        let added = ADDED.into_iter().filter(|(name, _)| configs.contains_key(*name));
        let is_on = |name: &&str| configs.get(*name).is_some_and(|value| value == "true");
        let flags = TIERING_FLAGS.into_iter().filter(is_on).map(|it| (it, version::OBJECT_STORE));
        let is_share = |name: &&String| SHARE_PREFIXES.iter().any(|it| name.starts_with(it));
        let shares = configs.keys().filter(is_share).map(|it| (it.as_str(), version::SHARE_GROUPS));
        let mut needs: Vec<(&str, u32)> = added.chain(flags).collect();
        needs.extend(shares);
        let is_streams = |name: &&String| name.trim_start_matches("group.").starts_with("streams.");
        let streams = configs.keys().filter(is_streams);
        needs.extend(streams.map(|it| (it.as_str(), version::STREAMS_GROUPS)));
        for (name, needed) in needs {
            if let Some(id) = self.lacking(needed) {
                let text = format!(
                    "{name} needs metadata version {needed}, but broker {id} is down, holds the version or runs an \
                     older release; upgrade every broker first, \
                     then run `jangbu cluster finalize`"
                );
                return Err(Refusal::new(ResponseError::InvalidConfig, text));
            }
        }
        Ok(())
    }
}

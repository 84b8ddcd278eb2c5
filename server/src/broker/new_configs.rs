//! Holds back configs that a broker of an older release would reject, until every broker is upgraded.
//!
//! An older broker validates the whole set of a resource, so one unknown name would block all its changes to that resource.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;

use crate::broker::Broker;
use crate::broker::topics::Refusal;
use crate::protocol::version;

/// The topic and broker configs that version 1 lacks, each with the version that added it.
const ADDED: [(&str, u32); 7] = [
    ("jangbu.metrics.max.series", version::OPERATIONS),
    ("jangbu.scrub.interval.ms", version::OPERATIONS),
    ("jangbu.scrub.rate.bytes.per.second", version::OPERATIONS),
    ("jangbu.storage.compression", version::STORAGE),
    ("jangbu.storage.compression.level", version::STORAGE),
    ("jangbu.storage.payload.files", version::STORAGE),
    ("jangbu.validate.compressed", version::OPERATIONS),
];

impl Broker {
    /// Checks that every broker knows the names in `configs`.
    ///
    /// # Errors
    /// INVALID_CONFIG.
    pub(crate) fn check_known_to_all(
        &self,
        configs: &BTreeMap<String, String>,
    ) -> Result<(), Refusal> {
        let image = self.controller.image();
        let added = ADDED.into_iter().filter(|(name, _)| configs.contains_key(*name));
        // The metadata version rises only a moment after the last broker has connected.
        for (name, needed) in added.filter(|(_, needed)| image.metadata_version < *needed) {
            let is_older = |id: &&i32| **id != self.id() && self.peers.version(**id) < needed;
            if let Some(id) = image.brokers.keys().find(is_older) {
                let text = format!(
                    "{name} needs metadata version {needed}, but broker {id} is down or runs an \
                     older release; upgrade every broker first"
                );
                return Err(Refusal::new(ResponseError::InvalidConfig, text));
            }
        }
        Ok(())
    }
}

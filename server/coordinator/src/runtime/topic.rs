//! A coordinator's topic: which of its partitions a key belongs to, and creating it when it is first needed.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::Error;
use jangbu_base::config::kafka::BrokerConfigs;
use jangbu_boxed::boxed;
use jangbu_broker::{Broker, topics};
use jangbu_controller::Topic;
use jangbu_engine::PartitionId;
use uuid::Uuid;

/// A topic in which a coordinator stores its records.
#[derive(Debug)]
pub struct InternalTopic {
    pub name: &'static str,
    /// The topic configs that it is created with.
    pub configs: &'static [(&'static str, &'static str)],
    /// The partition count and replication factor that it is created with.
    pub shape: fn(&BrokerConfigs) -> (usize, usize),
}

/// The log of a topic's partition, if both exist.
pub fn log_of(broker: &Broker, topic: Uuid, index: i32) -> Option<PartitionId> {
    Some(broker.topic_by_id(topic)?.partition(index)?.group)
}

/// The partition that a key, such as a group id, belongs to, as in Kafka: by Java's hash of it.
pub fn partition_of(key: &str, partitions: usize) -> usize {
    let hash = |hash: i32, unit: u16| hash.wrapping_mul(31).wrapping_add(i32::from(unit));
    let hash = key.encode_utf16().fold(0, hash);
    let positive = if hash == i32::MIN { 0 } else { hash.unsigned_abs() };
    usize::try_from(positive).unwrap_or(0) % partitions.max(1)
}

impl InternalTopic {
    /// The configured replication factor, which the topic has once the cluster is large enough.
    pub fn replication_factor(&self, configs: &BrokerConfigs) -> usize {
        (self.shape)(configs).1
    }

    /// The topic, created if there is none.
    ///
    /// # Errors
    /// [`Error::NoTopic`] when it cannot be created now.
    #[boxed]
    pub async fn find_or_create(&self, broker: &Broker) -> Result<Arc<Topic>, Error> {
        let name = self.name;
        if let Some(topic) = broker.topic(name) {
            return Ok(topic);
        }
        let (partitions, factor) = self.possible_shape(broker).ok_or(Error::NoTopic)?;
        let assigned = topics::assign(broker, factor, &[], partitions).map_err(|refusal| {
            jangbu_log::warn!(reason = refusal.message, "cannot create {name} yet");
            Error::NoTopic
        })?;
        let configs: BTreeMap<String, String> = self
            .configs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect();
        match topics::create(broker, name.to_owned(), assigned, configs).await {
            Ok(id) => {
                topics::wait_until_ready(broker, id).await;
                jangbu_log::info!(partitions, factor, "created {name}");
            }
            // Another one was faster.
            Err(refusal) if refusal.code == ResponseError::TopicAlreadyExists => {}
            Err(refusal) => jangbu_log::warn!(reason = refusal.message, "cannot create {name}"),
        }
        broker.topic(name).ok_or(Error::NoTopic)
    }

    /// The partition count and replication factor: as configured, with no more replicas than brokers that take
    /// new ones, dead or alive. `None` while brokers of a new cluster have yet to register.
    fn possible_shape(&self, broker: &Broker) -> Option<(usize, usize)> {
        let (partitions, wanted) = (self.shape)(broker.controller.image().own_configs());
        topics::factor::check_registered(broker, wanted).ok()?;
        Some((partitions, wanted.min(topics::factor::open_brokers(broker).max(1))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_belongs_to_the_partition_that_kafka_would_choose() {
        // By Java's String.hashCode; that of the third is Integer.MIN_VALUE, and the last has a surrogate pair.
        for (group, partition) in [
            ("", 0),
            ("a", 47),
            ("polygenelubricants", 0),
            ("console-consumer-12345", 6),
            ("ä€😀", 1),
        ] {
            assert_eq!(partition_of(group, 50), partition, "{group}");
        }
    }
}

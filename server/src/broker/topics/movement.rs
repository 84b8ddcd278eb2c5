//! A reassignment in progress, in the terms that clients see (KIP-455).

use crate::controller::TopicPartition;

/// The brokers that take part in a partition's reassignment.
#[derive(Debug)]
pub(crate) struct Movement {
    /// As in Kafka: the target replicas, followed by those being removed.
    pub(crate) replicas: Vec<i32>,
    pub(crate) adding: Vec<i32>,
    pub(crate) removing: Vec<i32>,
}

impl Movement {
    pub(crate) fn of(placed: &TopicPartition) -> Self {
        let adding = placed.target.iter().filter(|id| !placed.brokers.contains(id)).copied();
        let given_up = placed.leaving.iter().map(|(broker, _)| *broker);
        let mut removing: Vec<i32> = Vec::new();
        for id in placed.brokers.iter().copied().chain(given_up) {
            if !placed.target.contains(&id) && !removing.contains(&id) {
                removing.push(id);
            }
        }
        let replicas = placed.target.iter().chain(&removing).copied().collect();
        Self { replicas, adding: adding.collect(), removing }
    }
}

//! A reassignment in progress, in the terms that clients see (KIP-455).

use jangbu_controller::TopicPartition;

/// The brokers that take part in a partition's reassignment.
#[derive(Debug)]
pub struct Movement {
    /// As in Kafka: the target replicas, followed by those being removed.
    pub replicas: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

impl Movement {
    pub fn of(placed: &TopicPartition) -> Self {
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

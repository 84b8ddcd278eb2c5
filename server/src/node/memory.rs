//! What a program needs to keep its node within the memory bound.
//!
//! Not here: watching the process and its allocator, which belong to the program (`tools/src/serve/memory.rs`).

use std::sync::{Arc, Weak};

use jangbu_base::config::Config;
use jangbu_base::config::memory::Sizes;
use jangbu_broker::Broker;

use super::Node;

/// The memory of a node. It does not keep the node running.
#[derive(Debug, Clone)]
pub struct Memory {
    broker: Weak<Broker>,
    sizes: Sizes,
}

impl Memory {
    /// The memory of a node that is starting: it has no replicas and no caches yet.
    #[must_use]
    pub fn starting(config: &Config) -> Self {
        Self { broker: Weak::new(), sizes: Sizes::of(config) }
    }

    /// The most that a process with only this node is to have resident, in bytes. It follows the number of replicas.
    #[must_use]
    pub fn bound(&self) -> usize {
        self.sizes.resident_with(self.broker.upgrade().map_or(0, |broker| broker.replicas.count()))
    }

    /// Empties the caches, which fill again as they are used.
    pub fn clear_caches(&self) {
        if let Some(broker) = self.broker.upgrade() {
            broker.engine.clear_caches();
            broker.replicas.remote().clear();
        }
    }
}

impl Node {
    /// This node's memory.
    #[must_use]
    pub fn memory(&self) -> Memory {
        Memory { broker: Arc::downgrade(&self.broker), sizes: Sizes::of(&self.broker.config) }
    }
}

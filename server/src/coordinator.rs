//! Layer 8: state machines over the partitions of internal topics.
//!
//! To add one, implement [`runtime::StateMachine`], give [`Coordinators`] a field that holds its [`runtime::Shards`],
//! and run them in [`Coordinators::run`].

pub(crate) mod auto_create;
pub(crate) mod configs;
pub(crate) mod groups;
pub(crate) mod runtime;
pub(crate) mod schemas;
pub(crate) mod transactions;

use std::sync::Arc;

use crate::broker::Broker;
use crate::config::memory::Sizes;

/// The coordinators of a node. The node owns them, and handlers reach them through their call.
#[derive(Debug)]
pub(crate) struct Coordinators {
    pub(crate) groups: groups::Coordinator,
    pub(crate) schemas: Arc<schemas::Registry>,
    pub(crate) transactions: Arc<transactions::Coordinator>,
}

impl Coordinators {
    pub(crate) fn new(broker: &Arc<Broker>, sizes: &Sizes) -> Self {
        Self {
            groups: groups::Coordinator::new(Arc::clone(broker), sizes.members),
            schemas: Arc::new(schemas::Registry::new(Arc::clone(broker))),
            transactions: Arc::new(transactions::Coordinator::new(Arc::clone(broker))),
        }
    }

    /// Runs until the node drains.
    pub(crate) async fn run(&self) {
        tokio::join!(self.groups.run(), self.schemas.run(), self.transactions.run());
    }
}

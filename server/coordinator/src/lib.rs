//! Layer 8: state machines over the partitions of internal topics.
//!
//! To add one, implement [`runtime::StateMachine`], give [`Coordinators`] a field that holds its [`runtime::Shards`],
//! and run them in [`Coordinators::run`].

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

pub mod auto_create;
pub mod configs;
pub mod delays;
pub mod groups;
mod outbox;
pub mod restore;
pub mod runtime;
pub mod schemas;
pub mod share;
pub mod transactions;

use std::sync::Arc;

use jangbu_base::config::memory::Sizes;
use jangbu_boxed::boxed;
use jangbu_broker::Broker;

/// The coordinators of a node. The node owns them, and handlers reach them through their call.
#[derive(Debug)]
pub struct Coordinators {
    pub groups: Arc<groups::Coordinator>,
    pub schemas: Arc<schemas::Registry>,
    pub shares: Arc<share::Deliveries>,
    pub transactions: Arc<transactions::Coordinator>,
}

impl Coordinators {
    pub fn new(broker: &Arc<Broker>, sizes: &Sizes) -> Self {
        let groups = Arc::new(groups::Coordinator::new(Arc::clone(broker), sizes.members));
        Self {
            shares: Arc::new(share::Deliveries::new(broker, &groups, sizes)),
            groups,
            schemas: Arc::new(schemas::Registry::new(Arc::clone(broker))),
            transactions: Arc::new(transactions::Coordinator::new(
                Arc::clone(broker),
                sizes.transactions,
            )),
        }
    }

    /// Runs until the node drains.
    #[boxed]
    pub async fn run(&self) {
        tokio::join!(
            self.groups.run(),
            self.schemas.run(),
            self.shares.run(),
            self.transactions.run()
        );
    }
}

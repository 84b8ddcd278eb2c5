//! The groups of this node: a shard for each replica of `__consumer_offsets` that runs here.
//!
//! Not here: running the shards (`runtime.rs`), what handlers do with one (`shard.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::clock;
use jangbu_panics::sync::Mutex;
use kafka_protocol::ResponseError;
use tokio::time::Instant;
use uuid::Uuid;

use super::driver::Shared;
use super::streams::Creations;
use super::trend::Trends;
use super::waits::Waits;
use super::{Kept, Limits, Machine, Shard, check_interval};
use crate::runtime::{Shards, WriteLimit};
use jangbu_base::protocol::STRING_BYTES_MAX;
use jangbu_base::resources::journal::Cursor;
use jangbu_broker::Broker;
use jangbu_broker::topics::OFFSETS_TOPIC;

/// How often the configs and the list of topics are checked.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The groups of this node.
#[derive(Debug)]
pub struct Coordinator {
    shards: Shards<Machine>,
    shared: Arc<Shared>,
    pub kept: Kept,
    pub trends: Trends,
    pub(crate) waits: Waits,
    pub(super) creations: Arc<Creations>,
    /// When the log last named each mirrored group that a client has tried to use.
    pub(super) refusals: Mutex<BTreeMap<String, Instant>>,
}

impl Coordinator {
    /// `kept_bytes_max`: what its members may say about themselves, all together.
    pub fn new(broker: Arc<Broker>, kept_bytes_max: usize) -> Self {
        let shared = Arc::new(Shared::new(Arc::clone(&broker)));
        let shards = Shards::new(broker, Arc::clone(&shared));
        let (kept, trends) = (Kept::new(kept_bytes_max), Trends::default());
        Self {
            shards,
            shared,
            kept,
            trends,
            waits: Waits::default(),
            creations: Arc::default(),
            refusals: Mutex::default(),
        }
    }

    pub(crate) fn broker(&self) -> &Arc<Broker> {
        &self.shared.broker
    }

    /// What groups are held to at the moment.
    pub fn limits(&self) -> Limits {
        self.shared.limits()
    }

    /// The size limit of a group's records.
    pub fn record_bytes_max(&self) -> usize {
        WriteLimit::of(&self.broker().controller.image(), OFFSETS_TOPIC).0
    }

    /// Has consumer groups see the metadata of now.
    pub fn refresh(&self) {
        let _newest = self.shared.catalog(true);
    }

    /// The shard of a group, if its partition runs here.
    ///
    /// # Errors
    /// `INVALID_GROUP_ID` for a name that no record can have; `COORDINATOR_NOT_AVAILABLE` before there is a topic for groups, else
    /// `NOT_COORDINATOR`.
    pub fn shard(&self, group: &str) -> Result<Shard, ResponseError> {
        if group.len() > STRING_BYTES_MAX {
            return Err(ResponseError::InvalidGroupId);
        }
        self.shards.find(group).map(Shard).map_err(crate::runtime::Error::code)
    }

    /// All shards that run here.
    pub fn shards(&self) -> Vec<Shard> {
        self.shards.all().into_iter().map(Shard).collect()
    }

    /// The partitions of the offsets topic whose groups this node coordinates.
    pub fn led_shards(&self) -> BTreeSet<i32> {
        self.shards.led()
    }

    /// Runs until the node drains.
    #[boxed]
    pub async fn run(&self) {
        tokio::join!(self.maintain(), self.shards.run());
    }

    /// Follows the broker configs and expires offsets.
    async fn maintain(&self) {
        let broker = &self.shared.broker;
        let mut changes = broker.controller.changes();
        let mut seen = Cursor::default();
        broker.controller.image().deletions.since(&mut seen);
        let mut cleaned = clock::monotonic();
        loop {
            self.shared.reload_limits();
            let interval = check_interval(broker.controller.image().own_configs());
            let is_due = clock::monotonic() >= cleaned.saturating_add(interval);
            let mut read = seen;
            let deleted = broker.controller.image().deletions.since(&mut read).filter(|_| !is_due);
            let has_work = deleted.as_ref().is_none_or(|deleted| !deleted.is_empty());
            // After a failure, the next look finds the same work.
            if has_work && self.clean(deleted.as_ref()).await {
                seen = read;
                if deleted.is_none() {
                    cleaned = clock::monotonic();
                }
            }
            tokio::select! {
                () = broker.draining.cancelled() => return,
                changed = changes.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
        }
    }

    /// Has the groups coordinated here forget the `deleted` topics; with `None`, all deleted topics and all expired offsets.
    /// Returns `false`, and does nothing, if the metadata may lag.
    async fn clean(&self, deleted: Option<&BTreeSet<(Uuid, String)>>) -> bool {
        let broker = &self.shared.broker;
        // Metadata that lags would take new topics for deleted ones.
        let linearized = broker.draining.run_until_cancelled(broker.controller.linearize()).await;
        if linearized.is_none_or(|linearized| linearized.is_err()) {
            return false;
        }
        for shard in self.shards() {
            let cleaned = shard.act(|ask| {
                // Read while the shard is locked: no commit in it can be for a topic that came later.
                ask.machine.learn(self.shared.catalog(true));
                let history = broker.engine.clock_history();
                let (table, clock) = (ask.table, (&history, ask.now));
                match deleted {
                    Some(deleted) => {
                        ask.machine.forget_topics(deleted, table, clock, ask.limits, ask.fx);
                    }
                    None => ask.machine.expire_offsets(table, clock, ask.limits, ask.fx),
                }
            });
            if let Err(code) = cleaned {
                jangbu_log::trace!(?code, "skipping offset expiry: not the coordinator");
            }
        }
        true
    }
}

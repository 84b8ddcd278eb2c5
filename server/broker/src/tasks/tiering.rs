//! Moves the records of tiered topics off the disk.
//!
//! Not here: uploading (`server/backup`), total retention (`housekeeping.rs`), what may move
//! (`server/replication/src/partition/tier/retention.rs`).

use std::sync::Arc;
use std::time::Duration;

use jangbu_base::platform;
use jangbu_boxed::boxed;
use jangbu_controller::Topic;
use jangbu_replication::partition::{Error, Partition};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::{Broker, now_ms};

/// Partitions worked on at the same time.
const PARALLEL_MAX: usize = 16;
/// The pause after a pass is this many times its duration, within the bounds below.
const COST_FACTOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How long a partition without a quorum may delay a pass.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until the node drains.
#[boxed]
pub async fn run(broker: Arc<Broker>) {
    broker.draining.run_until_cancelled(move_records(&broker)).await;
}

async fn move_records(broker: &Arc<Broker>) {
    loop {
        let (begun, mut tasks) = (Instant::now(), JoinSet::new());
        for (topic, partition) in tiered_replicas(broker) {
            if tasks.len() >= PARALLEL_MAX {
                tasks.join_next().await;
            }
            let broker = Arc::clone(broker);
            tasks.spawn(platform::task(async move {
                let led = timeout(TIMEOUT, lead(&broker, &topic, &partition)).await;
                let trimmed = partition.trim_local().await;
                broker.replicas.copy_checkpoint(&partition).await;
                if let Err(error) = led.unwrap_or(Err(Error::Timeout)).and(trimmed) {
                    jangbu_log::debug!(partition = %partition.id(), %error, "tiering failed; will retry");
                }
            }));
        }
        tasks.join_all().await;
        broker.replicas.remote().age();
        let pause = if broker.store.is_some() { begun.elapsed() * COST_FACTOR } else { PAUSE_MAX };
        sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// The local replicas of the topics that are tiered, or must not stay so.
fn tiered_replicas(broker: &Broker) -> Vec<(Arc<Topic>, Arc<Partition>)> {
    let is_affected = |topic: &&Arc<Topic>| topic.extra.tiering.enabled || drops_tier(topic);
    let topics: Vec<_> = broker.controller.image().topics().filter(is_affected).cloned().collect();
    let mut found = Vec::new();
    for topic in topics {
        let here = topic.partitions.iter().filter_map(|placed| broker.replicas.get(placed.group));
        let here = here.filter(|one| topic.extra.tiering.enabled || one.tiered_end().is_some());
        found.extend(here.map(|partition| (Arc::clone(&topic), partition)));
    }
    found
}

/// A topic is keyed only after its tier was turned off, though `remote.log.delete.on.disable` may have been unset again.
fn drops_tier(topic: &Topic) -> bool {
    let tiering = &topic.extra.tiering;
    !tiering.enabled && (tiering.delete_on_disable || topic.settings.keyed())
}

async fn lead(broker: &Broker, topic: &Topic, partition: &Partition) -> Result<(), Error> {
    if !partition.leads() {
        return Ok(());
    }
    if topic.extra.tiering.enabled {
        return partition.advance_tier(&topic.settings, &topic.extra, now_ms()).await;
    }
    if drops_tier(topic) {
        // This node's metadata may be from before tiering was turned on.
        broker.controller.linearize().await?;
        if broker.topic_by_id(topic.id).is_some_and(|topic| drops_tier(&topic)) {
            partition.delete_tier().await?;
            jangbu_log::info!(topic = %topic.name, partition = %partition.id(), "deleted the remote tier");
        }
    }
    Ok(())
}

//! Carries a node's logs over from its own history of the metadata to the controller's.
//!
//! ```text
//! note the topic of each log → restart → drop the metadata log → catch up → set aside the logs that the metadata does not place here
//! ```
//!
//! Invariant: no partition starts and no log is deleted in between, because both histories can give one group to different topics.
//! Every step can be repeated after a crash.

use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_engine::{Engine, Index, PartitionId, Result};
use prost::Message;

use super::set_aside;
use crate::Broker;
use crate::survey::METADATA_TOPIC;
use crate::tasks::repair::log_of;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::health::Conflict;
use jangbu_base::protocol::proto::peer::{FormerTopics, former_topics::Log};
use jangbu_controller::{Data, METADATA};
use jangbu_replication::consensus::{LogEnd, repaired};

/// Node values: the next step, and the [`FormerTopics`].
const STEP: &str = "fork.step";
const TOPICS: &str = "fork.topics";
const DROP: &[u8] = b"drop";
const COMPARE: &[u8] = b"compare";
/// The id of the conflict that stands for the dropped metadata.
const METADATA_CONFLICT: &str = "metadata";

/// The topics of the local logs.
pub fn topics(image: &Data, engine: &Engine) -> FormerTopics {
    let logs = engine.partitions().into_iter().filter_map(|group| {
        let (topic, number) = image.partition(group)?;
        let (topic_id, partition) = (topic.id.as_bytes().to_vec().into(), number.try_into().ok()?);
        Some(Log { group: group.0, topic_id, topic: topic.name.clone(), partition })
    });
    FormerTopics { logs: logs.collect() }
}

/// Stores the first step. Blocks.
///
/// # Errors
/// Those of the engine.
pub fn begin(engine: &Engine, topics: FormerTopics) -> Result<()> {
    // After an unfinished fork, the logs still belong to the history before it.
    if step(engine).is_empty() {
        engine.set_node_value(TOPICS, &topics.encode_to_vec())?;
    }
    engine.set_node_value(STEP, DROP)
}

fn step(engine: &Engine) -> Vec<u8> {
    engine.node_value(STEP).ok().flatten().unwrap_or_default()
}

/// Deletes the metadata log if that is the next step. Blocks.
///
/// # Errors
/// Those of the engine.
pub fn drop_metadata(engine: &Engine) -> Result<()> {
    if step(engine) == DROP {
        engine.delete(METADATA)?;
        engine.set_node_value(STEP, COMPARE)?;
    }
    Ok(())
}

/// Takes the last step if it is due. The metadata must be current, and no partition may run.
///
/// # Errors
/// If records cannot be set aside.
#[boxed]
pub async fn finish(broker: &Arc<Broker>) -> std::result::Result<(), String> {
    if step(&broker.engine) != COMPARE {
        return Ok(());
    }
    let network = broker.replicas.network();
    network.conflicts.set_forked();
    let stored = broker.engine.node_value(TOPICS).map_err(|error| error.to_string())?;
    let topics = FormerTopics::decode(&*stored.unwrap_or_default()).map_err(|e| e.to_string())?;
    let mut dropped = Vec::new();
    for former in topics.logs {
        let id = PartitionId(former.group);
        let Ok(Some(log)) = log_of(&broker.engine, id) else { continue };
        let (is_same_topic, announced) = {
            let image = broker.controller.image();
            let is_same =
                image.partition(id).is_some_and(|(it, _)| former.topic_id == it.id.as_bytes()[..]);
            if is_same && keeps(&image, broker, id) {
                continue;
            }
            (is_same, image.leader(id))
        };
        set_aside(broker, &log, (former.topic, former.partition), Index(0)).await?;
        let announced = announced.filter(|_| is_same_topic);
        network.floors.add(announced.map(|(_, term)| LogEnd::before_reset(&log, term)));
        dropped.push(id);
    }
    let broker = Arc::clone(broker);
    let finishing = spawn_blocking(
        move || -> std::result::Result<(), Box<dyn std::error::Error + Send + Sync>> {
            let (id, topic) = (METADATA_CONFLICT.to_owned(), METADATA_TOPIC.to_owned());
            broker.conflicts.note(Conflict { id, topic, ..Conflict::default() })?;
            broker.replicas.network().floors.store(&broker.engine)?;
            for id in dropped {
                repaired::copy_checkpoint(&broker.engine, id, None)?;
                broker.engine.delete(id)?;
            }
            broker.engine.set_node_value(STEP, &[])?;
            Ok(broker.engine.set_node_value(TOPICS, &[])?)
        },
    );
    finishing.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

/// Whether the local log would run, by itself or under a renewed replica.
pub(super) fn keeps(image: &Data, broker: &Broker, id: PartitionId) -> bool {
    image.placement(id).is_some_and(|placed| {
        let epoch = placed.replica_of(broker.id()).map(|replica| replica.epoch());
        let stored = broker.engine.replica(id);
        epoch == stored || epoch > stored && placed.is_renewing(broker.id())
    })
}

//! Keeps the records of a data directory that returns after a copy of it has run in its place.
//!
//! The copy's sole replicas may have been reassigned meanwhile, without the records that only this directory has.
//!
//! Invariant: such a log is set aside before any log is deleted. That can be repeated after a crash.

use std::sync::Arc;

use jangbu_base::platform::spawn_blocking;
use jangbu_boxed::boxed;
use jangbu_engine::{Engine, Index, PartitionLog};
use jangbu_replication::consensus::force;

use super::{fork, set_aside};
use crate::Broker;
use crate::tasks::repair::log_of;

/// A node value that is not empty until the logs are checked.
const MARK: &str = "fork.displaced";

/// Notes that the broker has been renewed with another directory. Blocks.
///
/// # Errors
/// Those of the engine.
pub fn mark(engine: &Engine) -> jangbu_engine::Result<()> {
    engine.set_node_value(MARK, b"1")
}

/// After [`mark`], sets aside the sole replicas that have moved. The metadata must be current, and no partition may run.
///
/// # Errors
/// If records cannot be set aside.
#[boxed]
pub async fn finish(broker: &Arc<Broker>) -> Result<(), String> {
    let engine = broker.engine.clone();
    if engine.node_value(MARK).ok().flatten().is_none_or(|mark| mark.is_empty()) {
        return Ok(());
    }
    for id in engine.partitions() {
        let (name, is_sole) = {
            let image = broker.controller.image();
            let moved = image.partition(id).filter(|_| !fork::keeps(&image, broker, id));
            let Some((topic, number)) = moved else { continue };
            let is_sole = image.placement(id).is_some_and(|placed| placed.heading().len() == 1);
            ((topic.name.clone(), i32::try_from(number).unwrap_or(-1)), is_sole)
        };
        if let Ok(Some(log)) = log_of(&engine, id)
            && (is_sole || was_sole(&log))
        {
            set_aside(broker, &log, name, Index(0)).await?;
        }
    }
    let cleared = spawn_blocking(move || engine.set_node_value(MARK, &[])).await;
    cleared.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

/// Without a checkpoint, it may have been.
fn was_sole(log: &PartitionLog) -> bool {
    let stored = log.checkpoint().ok().flatten().and_then(|it| force::stored(&it).ok());
    stored.is_none_or(|stored| stored.voters.len() <= 1)
}

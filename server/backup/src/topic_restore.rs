//! Restores one topic from a point into the running cluster.
//!
//! The metadata holds the restore (`server/controller/src/restores.rs`), so it outlives its
//! caller, restarts and leader changes.
//!
//! Not here: choosing the point (`topic_restore/source.rs`), each broker's work (`topic_restore/worker.rs`).

mod source;
mod worker;

use kafka_protocol::ResponseError;
use uuid::Uuid;

pub use self::worker::run;
use jangbu_base::protocol::proto::metadata as proto;
use jangbu_boxed::boxed;
use jangbu_broker::topics::{self, Refusal};
use jangbu_broker::{Broker, now_ms};
use jangbu_controller::restores::{self, PENDING_MAX, Step, TopicRestore};

/// Leader epochs that a restore skips, because the metadata may lack the latest ones.
const TERM_GAP: u64 = 10_000;

#[derive(Clone, Debug)]
pub struct Request {
    pub name: String,
    pub new_name: Option<String>,
    /// Without it, the newest point that has the topic.
    pub to_ms: Option<i64>,
    pub pause_retention_ms: u64,
}

#[derive(Clone, Debug)]
pub struct Started {
    /// Of the new topic.
    pub id: Uuid,
    /// Of the point.
    pub time_ms: i64,
    pub partitions: usize,
}

/// Begins a restore, or finds the pending one that the same request began.
#[boxed]
pub async fn start(broker: &Broker, request: Request) -> Result<Started, Refusal> {
    let name = request.new_name.as_ref().unwrap_or(&request.name);
    let store = broker.store.as_ref().ok_or_else(|| {
        Refusal::new(ResponseError::InvalidConfig, "the broker has no object store")
    })?;
    if topics::is_internal(&request.name) || topics::is_internal(&name.replace('.', "_")) {
        let text = "internal topics are restored only with the whole cluster; use jangbu restore";
        return Err(Refusal::new(ResponseError::InvalidTopicException, text));
    }
    topics::catch_up(broker).await;
    let pending = broker.controller.image().restores.pending.get(name).cloned();
    if pending.is_none() {
        check_name(broker, name)?;
    }
    let (point, source) = source::find(store, &request.name, request.to_ms).await?;
    let partitions = source.partitions.len();
    if let Some(same) = pending.filter(|pending| pending.source_id == source.id)
        && (request.to_ms.is_none() || same.manifest == point.manifest)
    {
        return Ok(Started { id: restores::id_of(&same), time_ms: same.time_ms, partitions });
    }
    check_name(broker, name)?;
    let id = Uuid::new_v4();
    let term = source.partitions.iter().map(|partition| partition.leader_term).max().unwrap_or(0);
    let restore = TopicRestore {
        topic: Some(proto::CreateTopic {
            name: name.clone(),
            id: id.as_bytes().to_vec(),
            partitions: place(broker, &source)?,
            configs: source.configs,
        }),
        manifest: point.manifest,
        time_ms: point.time_ms,
        source_id: source.id,
        retention_paused_until_ms: now_ms().saturating_add_unsigned(request.pause_retention_ms),
        term: term.saturating_add(TERM_GAP),
        ..TopicRestore::default()
    };
    broker.controller.restore_topic(id, Step::Begin(restore)).await?;
    Ok(Started { id, time_ms: point.time_ms, partitions })
}

fn check_name(broker: &Broker, name: &str) -> Result<(), Refusal> {
    topics::check_name(broker, name).map_err(|mut refusal| {
        if broker.topic(name).is_some() {
            refusal.message += " Delete it first, or restore under another name with --as.";
        }
        refusal
    })?;
    if broker.controller.image().restores.pending.len() >= PENDING_MAX {
        let text = format!("{PENDING_MAX} topics are being restored; wait until one is done");
        return Err(Refusal::new(ResponseError::PolicyViolation, text));
    }
    Ok(())
}

/// Keeps the replication factor, unless the cluster has shrunk below it.
fn place(broker: &Broker, source: &proto::Topic) -> Result<Vec<proto::Replicas>, Refusal> {
    let factor = source.partitions.iter().map(|partition| partition.brokers.len()).max();
    let factor = factor.unwrap_or(1).min(broker.controller.image().brokers.len());
    let placed = topics::assign(broker, factor, &[], source.partitions.len())?;
    Ok(placed.into_iter().map(|brokers| proto::Replicas { brokers }).collect())
}

/// Waits until the topic has leaders. `progress` gets the finished and the total bytes.
pub async fn wait(broker: &Broker, id: Uuid, progress: impl Fn(u64, u64)) -> Result<(), Refusal> {
    let (mut changes, mut is_current) = (broker.controller.changes(), false);
    loop {
        let is_pending = {
            let image = broker.controller.image();
            if image.topic_by_id(id).is_some() {
                break;
            }
            if let Some(reason) = image.restores.failure(id) {
                let text = format!("the restore failed: {reason}");
                return Err(Refusal::new(ResponseError::KafkaStorageError, text));
            }
            let reports = || image.restores.get(id).into_iter().flat_map(|r| r.progress.values());
            progress(reports().map(|of| of.done).sum(), reports().map(|of| of.total).sum());
            image.restores.get(id).is_some()
        };
        if is_pending {
            if broker.draining.run_until_cancelled(changes.changed()).await.is_none() {
                let text = "the broker is stopping; the restore continues in the background";
                return Err(Refusal::new(ResponseError::BrokerNotAvailable, text));
            }
        } else if std::mem::replace(&mut is_current, true) {
            let text = "the restored topic was deleted";
            return Err(Refusal::new(ResponseError::UnknownTopicOrPartition, text));
        } else {
            broker.controller.linearize().await.map_err(jangbu_controller::Error::from)?;
        }
    }
    topics::wait_until_ready(broker, id).await;
    Ok(())
}

/// Ends the pending restore to `name`. The brokers delete what they have seeded.
#[boxed]
pub async fn cancel(broker: &Broker, name: &str) -> Result<(), Refusal> {
    topics::catch_up(broker).await;
    let id = broker.controller.image().restores.pending.get(name).map(restores::id_of);
    let text = format!("topic '{name}' is not being restored");
    let id = id.ok_or_else(|| Refusal::new(ResponseError::UnknownTopicOrPartition, text))?;
    Ok(broker.controller.restore_topic(id, Step::Failure("it was cancelled".to_owned())).await?)
}

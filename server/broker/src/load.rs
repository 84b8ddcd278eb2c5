//! Samples this node's client load on request, for `jangbu cluster connections`, `jangbu topic hot` and the HTTP API.
//!
//! Invariants:
//! - At most [`SAMPLES_MAX`] samples run at a time, and one that is dropped leaves nothing behind.
//! - A report names no topic that its caller may not describe, and no key that it may not read.

mod connections;
mod keys;
mod tap;

use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_diagnostics::load::{Load, Sampling, Subject};
use kafka_protocol::ResponseError;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use self::connections::Connections;
pub use self::connections::{ConnectionStats, Identity, Registered};
pub use self::tap::{Tap, Writer};
use crate::access::Access;
use crate::topics::Refusal;
use crate::{Broker, Lookup};

const SAMPLES_MAX: usize = 8;

/// What a node keeps for its samples.
#[derive(Debug)]
pub struct Samplers {
    pub connections: Connections,
    tap: Tap,
    turns: Semaphore,
}

impl Default for Samplers {
    fn default() -> Self {
        let turns = Semaphore::new(SAMPLES_MAX);
        Self { connections: Connections::default(), tap: Tap::default(), turns }
    }
}

impl Samplers {
    /// Where a request reports its batches; `None` unless partitions are being sampled.
    pub fn tap(&self) -> Option<&Tap> {
        self.tap.is_open().then_some(&self.tap)
    }
}

/// Checks the arguments and the caller's ACLs.
///
/// # Errors
/// `INVALID_REQUEST`, `UNKNOWN_TOPIC_OR_PARTITION`, or an authorization error.
pub fn check(broker: &Broker, access: &Access, sampling: &Sampling) -> Result<(), Refusal> {
    let allowed = access.check(Operation::Describe, Resource::Cluster);
    allowed.map_err(|code| Refusal::new(code, "a sample needs Describe on the cluster"))?;
    sampling.check().map_err(|why| Refusal::new(ResponseError::InvalidRequest, why))?;
    let (name, partition) = match &sampling.subject {
        Subject::Partitions { topic: Some(topic) } => (topic, 0),
        Subject::Partition { topic, partition } => (topic, *partition),
        Subject::Connections { .. } | Subject::Partitions { topic: None } => return Ok(()),
    };
    let topic = broker.authorized_topic(access, Operation::Describe, name).map_err(|code| {
        let why = match code {
            ResponseError::TopicAuthorizationFailed => "needs the Describe permission",
            _ => "does not exist",
        };
        Refusal::new(code, format!("topic '{name:.249}' {why}"))
    })?;
    topic.partition(partition).map(drop).ok_or_else(|| {
        let text = format!("topic '{name}' has no partition {partition}");
        Refusal::new(ResponseError::UnknownTopicOrPartition, text)
    })
}

/// Observes this node for the duration of `sampling`.
///
/// # Errors
/// Those of [`check`], and `THROTTLING_QUOTA_EXCEEDED` if too many samples run.
#[boxed]
pub async fn sample(broker: &Broker, access: &Access, sampling: Sampling) -> Result<Load, Refusal> {
    check(broker, access, &sampling)?;
    let _turn = broker.load.turns.try_acquire().map_err(|_| {
        let text = format!("broker {} already runs {SAMPLES_MAX} samples; retry", broker.id());
        Refusal::new(ResponseError::ThrottlingQuotaExceeded, text)
    })?;
    // Returns the seconds that have passed.
    let wait = async {
        let begun = Instant::now();
        broker.draining.run_until_cancelled(sleep(sampling.duration())).await;
        begun.elapsed().as_secs_f64().max(0.001)
    };
    let load = match &sampling.subject {
        Subject::Connections { filter } => {
            let watch = broker.load.connections.watch();
            watch.report(broker.id(), filter.as_deref(), wait.await)
        }
        Subject::Partitions { topic } => {
            let watch = broker.load.tap.watch(None);
            let mut load = watch.report(broker, wait.await);
            load.partitions.retain(|row| {
                topic.as_ref().is_none_or(|topic| *topic == row.topic)
                    && access.allows(Operation::Describe, Resource::Topic(&row.topic))
            });
            load
        }
        Subject::Partition { topic: name, partition } => {
            let found = broker.topic(name).map(|topic| broker.partition(&topic, *partition));
            let Some(Lookup::Here(replica)) = found else { return Ok(Load::default()) };
            let watch = broker.load.tap.watch(Some(replica.id()));
            let start = replica.bounds().high_watermark;
            let mut load = watch.report(broker, wait.await);
            if replica.leads() && access.allows(Operation::Read, Resource::Topic(name)) {
                match keys::sample(broker, &replica, start, sampling.limit).await {
                    Ok(keys) => load.keys = Some(keys),
                    Err(why) => load.warnings.push(format!("no keys were sampled: {why}")),
                }
            } else if replica.leads() {
                load.warnings.push("the keys need Read on the topic".to_owned());
            }
            load
        }
    };
    Ok(Load::merge([load], sampling.limit))
}

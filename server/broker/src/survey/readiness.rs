//! Whether this node's replicas have caught up since it started, so that an orchestrator may stop the next node.
//!
//! Invariants:
//! - The leaders decide, as in any survey. A replica that is in the ISR only because it has not lagged for long does not count.
//! - Once the node has caught up it stays ready, so that the failure of another node does not take it out of service.
//! - Probes need no credentials, so at most one survey runs for them, with a pause after it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

use super::Observer;
use crate::Broker;
use jangbu_base::platform;
use jangbu_base::protocol::proto::health::{Partition, Snapshot};
use jangbu_boxed::boxed;

/// How long a probe waits for a survey. Kubernetes' default timeout is one second.
const WAIT: Duration = Duration::from_millis(700);
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Readiness {
    /// What the node waits for, as of the last survey.
    waiting: watch::Sender<Option<String>>,
    turn: Arc<Semaphore>,
}

impl Default for Readiness {
    fn default() -> Self {
        let waiting = watch::Sender::new(Some("the leaders to report on its replicas".to_owned()));
        Self { waiting, turn: Arc::new(Semaphore::new(1)) }
    }
}

/// What the node still waits for; `None` once it has caught up.
#[boxed]
pub async fn catching_up(broker: &Arc<Broker>) -> Option<String> {
    let readiness = &broker.surveys.readiness;
    let mut waiting = readiness.waiting.subscribe();
    waiting.borrow_and_update().as_ref()?;
    if let Ok(turn) = Arc::clone(&readiness.turn).try_acquire_owned() {
        let broker = Arc::clone(broker);
        platform::spawn(async move {
            broker.draining.run_until_cancelled(refresh(&broker)).await;
            drop(turn);
        });
        // A slower survey serves the next probe.
        let _ = timeout(WAIT, waiting.changed()).await;
    }
    waiting.borrow().clone()
}

async fn refresh(broker: &Broker) {
    let Some(view) = broker.views.first() else { return };
    let observer = Observer {
        peers: &broker.peers,
        controller: Some(&broker.controller),
        broker: Some(broker),
        addresses: BTreeMap::new(),
        view,
    };
    let obstacle = obstacle(&observer.survey().await);
    broker.surveys.readiness.waiting.send_modify(|waiting| *waiting = waiting.take().and(obstacle));
    sleep(PAUSE).await;
}

/// It names no topic, because anybody may read it.
fn obstacle(snapshot: &Snapshot) -> Option<String> {
    let node = snapshot.node;
    if snapshot.controller.is_none() {
        return Some("the metadata quorum".to_owned());
    }
    if snapshot.observers_behind.contains(&node)
        || (snapshot.voters.contains(&node) && !snapshot.voters_in_sync.contains(&node))
    {
        return Some("its metadata replica to catch up".to_owned());
    }
    let partitions = snapshot.topics.iter().flat_map(|topic| &topic.partitions);
    let lagging = partitions.filter(|partition| lags(partition, node)).count();
    if lagging > 0 {
        return Some(format!("{lagging} of its replicas to catch up"));
    }
    let own = snapshot.nodes.iter().find(|own| own.id == node)?;
    let damage = own.vitals.as_ref()?.damage.as_ref()?;
    if damage.is_rejoining {
        return Some("its replicas to become voters".to_owned());
    }
    // Ranges without an intact copy do not count: waiting does not restore them.
    (damage.repairing > 0).then(|| format!("the repair of {} damaged ranges", damage.repairing))
}

fn lags(partition: &Partition, node: i32) -> bool {
    // Lost entries can keep a partition offline until an operator acts.
    let is_stuck = partition.leader.is_none() && partition.corrupt.contains(&node);
    partition.replicas.len() > 1
        && !is_stuck
        && partition.replicas.contains(&node)
        && (!partition.in_sync.contains(&node) || partition.catching_up.contains(&node))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_base::protocol::proto::health::Topic;

    fn snapshot(in_sync: &[i32], catching_up: &[i32]) -> Snapshot {
        let partition = Partition {
            replicas: vec![1, 2, 3],
            in_sync: in_sync.to_vec(),
            catching_up: catching_up.to_vec(),
            ..Partition::default()
        };
        Snapshot {
            node: 1,
            controller: Some(2),
            voters: vec![1, 2, 3],
            voters_in_sync: vec![1, 2],
            topics: vec![Topic { partitions: vec![partition], ..Topic::default() }],
            ..Snapshot::default()
        }
    }

    #[test]
    fn only_the_own_replicas_count() {
        assert_eq!(obstacle(&snapshot(&[1, 2], &[2])), None);
        assert!(obstacle(&snapshot(&[2, 3], &[])).is_some());
    }

    #[test]
    fn being_in_the_isr_is_not_enough() {
        assert!(obstacle(&snapshot(&[1, 2, 3], &[1])).is_some());
    }

    #[test]
    fn the_metadata_must_be_current() {
        let ready = || snapshot(&[1, 2, 3], &[]);
        assert!(obstacle(&Snapshot { controller: None, ..ready() }).is_some());
        assert!(obstacle(&Snapshot { voters_in_sync: vec![2, 3], ..ready() }).is_some());
    }
}

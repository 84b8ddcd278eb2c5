//! Finds the leaders of the assigned partitions, and runs a session task for each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use uuid::Uuid;

use super::{Place, Shared, session};
use crate::cluster::{Cluster, Scope};
use crate::race::race;
use crate::{BrokerId, Config, Error, TopicPartition};

/// How long one broker has to return metadata before the next is asked too.
const STAGGER: Duration = Duration::from_millis(200);

/// The pause while a leader is looked for. It doubles only twice, because it adds to the time of a failover.
pub(super) fn backoff(config: &Config, failures: u32) -> Duration {
    config.backoff(failures.min(3))
}

/// Follows the assignment and the leaders until the task is aborted, which also aborts the sessions.
pub(super) async fn run(shared: Arc<Shared>) {
    let (mut sessions, mut failures) = (JoinSet::new(), 0_u32);
    for round in 0..usize::MAX {
        if failures == 0 {
            shared.reroute.notified().await;
        }
        let assignment = shared.state().assignment.clone();
        let ids: Vec<Uuid> = assignment.keys().copied().collect();
        if !ids.is_empty()
            && let Err(Some(error)) = refresh(&shared.cluster, &ids, round).await
            && !error.is_retriable()
        {
            shared.update(|state| state.error = Some(error));
        }
        let mut routes = routes(&shared.cluster, &assignment);
        let routed: usize = routes.values().map(BTreeSet::len).sum();
        let is_complete = routed == assignment.values().map(Vec::len).sum::<usize>();
        failures = if is_complete { 0 } else { failures.saturating_add(1) };
        shared.update(|state| {
            for (broker, leader) in &mut state.leaders {
                leader.places = routes.remove(broker).unwrap_or_default();
            }
            for (broker, places) in routes {
                state.leader(broker).places = places;
                sessions.spawn(session::run(Arc::clone(&shared), broker));
            }
        });
        tokio::time::sleep(backoff(&shared.cluster.config, failures)).await;
    }
}

/// Asks the topics' replicas, another one first in each round, and then any broker. The only open connection may be to the
/// leader that has failed.
async fn refresh(cluster: &Cluster, ids: &[Uuid], round: usize) -> Result<(), Option<Error>> {
    let mut replicas = BTreeSet::new();
    for topic in ids.iter().filter_map(|id| cluster.cached(&cluster.name(*id)?)) {
        replicas.extend(topic.partitions.iter().flat_map(|it| &it.replicas).copied().map(Some));
    }
    let mut brokers = Vec::from_iter(replicas);
    let first = round.checked_rem(brokers.len()).unwrap_or(0);
    brokers.rotate_left(first);
    brokers.push(None);
    let ask = |broker: Option<BrokerId>| async move {
        let connection = match broker {
            Some(broker) => cluster.connection(broker).await?,
            None => cluster.any().await?,
        };
        cluster.refresh_from(&connection, Scope::Ids(ids)).await
    };
    let attempts: Vec<_> = brokers.into_iter().map(ask).collect();
    race(attempts, STAGGER).await
}

/// The partitions whose leaders are known, by leader.
fn routes(
    cluster: &Cluster,
    assignment: &BTreeMap<Uuid, Vec<i32>>,
) -> BTreeMap<BrokerId, BTreeSet<Place>> {
    let mut routes = BTreeMap::<_, BTreeSet<_>>::new();
    for (&topic_id, partitions) in assignment {
        let Some(topic) = cluster.name(topic_id) else { continue };
        for &partition in partitions {
            if let Some(leader) = cluster.leader(&topic, partition) {
                let at = TopicPartition::new(Arc::clone(&topic), partition);
                routes.entry(leader).or_default().insert(Place { topic_id, at });
            }
        }
    }
    routes
}

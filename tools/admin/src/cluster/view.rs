//! What the commands look at: brokers, where replicas are and where they are moving, who leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use jangbu_client::{Broker, BrokerId, Client, ClusterDescription, Moving, Topic};
use jangbu_planner::{Placement, Premise};
use jangbu_terminal::explain::NotFound;

/// A partition and its brokers.
#[derive(Clone)]
pub(super) struct Placed {
    pub(super) topic: String,
    /// `None` before Kafka 2.8.
    pub(super) topic_id: Option<String>,
    pub(super) partition: i32,
    /// Where its replicas are, or are moving; the preferred leader first.
    pub(super) replicas: Vec<BrokerId>,
    pub(super) moving: bool,
    pub(super) leader: Option<BrokerId>,
    /// The replicas that are not in sync.
    pub(super) lagging: Vec<BrokerId>,
}

impl Placed {
    /// What has become of this partition, given the one that has its name `now`.
    pub(super) fn premise(&self, now: Option<&Self>) -> Premise {
        Premise::check(&self.placement(), now.map(Self::placement).as_ref())
    }

    fn placement(&self) -> Placement<'_, Option<&str>, BrokerId> {
        Placement { id: self.topic_id.as_deref(), replicas: &self.replicas, is_moving: self.moving }
    }
}

/// The cluster at one moment.
pub(super) struct View {
    pub(super) cluster: ClusterDescription,
    /// Where replicas are, or are moving.
    pub(super) placed: Vec<Placed>,
    pub(super) moving: Vec<Moving>,
    /// Replicas on each broker, those that are being added or that leave included.
    held: BTreeMap<BrokerId, usize>,
    /// Who leads each partition.
    pub(super) leaders: BTreeMap<(String, i32), BrokerId>,
    pub(super) behind: usize,
    pub(super) leaderless: usize,
}

impl View {
    pub(super) async fn of(client: &Client) -> anyhow::Result<Self> {
        Self::with(client, client.list_topics_at_controller()).await
    }

    /// With only those of the named topics that exist.
    pub(super) async fn of_topics(client: &Client, names: &BTreeSet<&str>) -> anyhow::Result<Self> {
        let topics = async {
            let found =
                try_join_all(names.iter().map(|name| client.topic_at_controller(name))).await;
            found.map(|found| found.into_iter().flatten().collect::<Vec<_>>())
        };
        Self::with(client, topics).await
    }

    async fn with(
        client: &Client,
        topics: impl Future<Output = jangbu_client::Result<Vec<Arc<Topic>>>>,
    ) -> anyhow::Result<Self> {
        let cluster = client.describe_cluster_at_controller().await?;
        // A moving partition lists both its old and its new replicas, so it must not be taken for one at rest.
        let before = client.moving().await?;
        let topics = topics.await?;
        let moving = either(before, client.moving().await?);
        let mut view = Self {
            cluster,
            placed: Vec::new(),
            moving,
            held: BTreeMap::new(),
            leaders: BTreeMap::new(),
            behind: 0,
            leaderless: 0,
        };
        for topic in &topics {
            view.add(topic);
        }
        Ok(view)
    }

    fn add(&mut self, topic: &Topic) {
        let topic_id = topic.id();
        for partition in &topic.partitions {
            let (name, number) = (&topic.name, partition.number);
            match partition.leader {
                Some(leader) => drop(self.leaders.insert((name.clone(), number), leader)),
                None => self.leaderless += 1,
            }
            self.behind += usize::from(partition.in_sync.len() < partition.replicas.len());
            let moving = self.moving.iter().find(|m| m.topic == *name && m.partition == number);
            let leave = moving.map_or(&[][..], |moving| &moving.removing);
            let on: BTreeSet<_> = partition.replicas.iter().chain(leave).collect();
            for broker in on {
                *self.held.entry(*broker).or_default() += 1;
            }
            self.placed.push(Placed {
                topic: name.clone(),
                topic_id: topic_id.clone(),
                partition: number,
                replicas: moving.map_or(&partition.replicas, |moving| &moving.to).clone(),
                moving: moving.is_some(),
                leader: partition.leader,
                lagging: partition
                    .replicas
                    .iter()
                    .copied()
                    .filter(|id| !partition.in_sync.contains(id))
                    .collect(),
            });
        }
    }

    /// The partitions by topic and number.
    pub(super) fn by_name(&self) -> BTreeMap<(&str, i32), &Placed> {
        self.placed.iter().map(|it| ((it.topic.as_str(), it.partition), it)).collect()
    }

    /// A broker that is part of the cluster.
    pub(super) fn broker(&self, id: BrokerId) -> anyhow::Result<&Broker> {
        let found = self.cluster.brokers.iter().find(|broker| broker.id == id);
        found.ok_or_else(|| unknown_broker(id).into())
    }

    /// Brokers that do not respond: those that are told dead, and those that hold replicas and are not told.
    pub(super) fn dead(&self) -> BTreeSet<BrokerId> {
        let lives = |id: &BrokerId| self.cluster.brokers.iter().any(|b| b.id == *id && b.alive);
        let told = self.cluster.brokers.iter().map(|broker| broker.id);
        told.chain(self.held.keys().copied()).filter(|id| !lives(id)).collect()
    }

    pub(super) fn draining(&self) -> BTreeSet<i32> {
        self.cluster.brokers.iter().filter(|it| it.draining).map(|it| it.id.0).collect()
    }

    pub(super) fn replicas_on(&self, id: BrokerId) -> usize {
        self.held.get(&id).copied().unwrap_or(0)
    }

    pub(super) fn led_by(&self, id: BrokerId) -> usize {
        self.leaders.values().filter(|leader| **leader == id).count()
    }
}

pub(super) fn unknown_broker(BrokerId(id): BrokerId) -> NotFound {
    NotFound(format!("broker {id} does not exist; run `jangbu cluster status` to list brokers"))
}

/// The partitions that are in either list, with their later targets.
fn either(mut before: Vec<Moving>, mut after: Vec<Moving>) -> Vec<Moving> {
    let later: BTreeSet<_> =
        after.iter().map(|each| (each.topic.as_str(), each.partition)).collect();
    before.retain(|each| !later.contains(&(each.topic.as_str(), each.partition)));
    after.append(&mut before);
    after
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_that_begins_or_ends_during_the_look_counts_once() {
        let moving =
            |partition, to| Moving { partition, to: vec![BrokerId(to)], ..Moving::default() };
        let all = either(vec![moving(0, 1), moving(1, 1)], vec![moving(1, 2), moving(2, 2)]);
        assert_eq!(all, [moving(1, 2), moving(2, 2), moving(0, 1)]);
    }
}

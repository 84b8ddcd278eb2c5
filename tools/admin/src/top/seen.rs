//! What was seen so far: the latest look, and what two looks tell together, such as rates.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use jangbu_client::{Partition, TopicPartition};

use super::look::{Group, Look};
use super::syncs::Syncs;

/// Values that a history keeps; one is added at each look.
const HISTORY: usize = 20;

/// The latest values of each name, the newest last.
#[derive(Debug, Default)]
struct Histories(BTreeMap<String, VecDeque<f64>>);

impl Histories {
    /// Adds the newest values. A name that has none any more is forgotten.
    fn add(&mut self, newest: BTreeMap<String, f64>) {
        self.0.retain(|name, _| newest.contains_key(name));
        for (name, value) in newest {
            let values = self.0.entry(name).or_default();
            values.push_back(value);
            if values.len() > HISTORY {
                values.pop_front();
            }
        }
    }

    fn of(&self, name: &str) -> VecDeque<f64> {
        self.0.get(name).cloned().unwrap_or_default()
    }
}

/// What a node's syncs were like between the two latest looks.
#[derive(Debug)]
pub(super) enum NodeSyncs {
    /// It did not tell, for this reason.
    Silent(String),
    /// It told once.
    Once,
    Told {
        syncs: Syncs,
        per_second: f64,
    },
}

#[derive(Debug)]
pub(super) struct Seen {
    pub(super) look: Look,
    /// Records a second of the partitions that were there at the look before, too.
    rates: BTreeMap<TopicPartition, f64>,
    topic_rates: Histories,
    lags: Histories,
    pub(super) syncs: Vec<(String, NodeSyncs)>,
    slowest: Histories,
}

impl Seen {
    /// What is known after a look.
    pub(super) fn after(earlier: Option<Self>, look: Look) -> Self {
        let mut seen = Self {
            rates: BTreeMap::new(),
            topic_rates: Histories::default(),
            lags: Histories::default(),
            syncs: Vec::new(),
            slowest: Histories::default(),
            look,
        };
        let Some(earlier) = earlier else {
            seen.lags.add(seen.all_lags());
            seen.syncs = seen.node_syncs(None);
            return seen;
        };
        seen.rates = seen.rates_since(&earlier.look);
        seen.syncs = seen.node_syncs(Some(&earlier.look));
        let topics = seen.look.topics.keys();
        let rates =
            topics.filter_map(|topic| Some((topic.clone(), seen.topic_rate(topic)?))).collect();
        seen.topic_rates = earlier.topic_rates;
        seen.topic_rates.add(rates);
        let lags = seen.all_lags();
        seen.lags = earlier.lags;
        seen.lags.add(lags);
        let slowest = seen.syncs.iter().filter_map(|(node, told)| match told {
            NodeSyncs::Told { syncs, .. } => {
                Some((node.clone(), syncs.within_ms(99).filter(|ms| ms.is_finite()).unwrap_or(0.0)))
            }
            NodeSyncs::Silent(_) | NodeSyncs::Once => None,
        });
        let slowest = slowest.collect();
        seen.slowest = earlier.slowest;
        seen.slowest.add(slowest);
        seen
    }

    fn seconds_since(&self, earlier: &Look) -> f64 {
        // Two looks at the same moment must not divide by nothing.
        self.look.at.saturating_duration_since(earlier.at).as_secs_f64().max(0.001)
    }

    /// A topic that was deleted and made again has fewer records than before; its rate is not negative.
    fn rates_since(&self, earlier: &Look) -> BTreeMap<TopicPartition, f64> {
        let seconds = self.seconds_since(earlier);
        let rate = |(at, end): (&TopicPartition, &i64)| {
            let added = self.look.gaps.of(at).count(*earlier.ends.get(at)?..*end);
            #[expect(clippy::cast_precision_loss, reason = "a rate")]
            Some((at.clone(), added as f64 / seconds))
        };
        self.look.ends.iter().filter_map(rate).collect()
    }

    fn node_syncs(&self, earlier: Option<&Look>) -> Vec<(String, NodeSyncs)> {
        let of = |(node, told): &(String, Result<Syncs, String>)| {
            let syncs = match told {
                Ok(syncs) => syncs,
                Err(reason) => return (node.clone(), NodeSyncs::Silent(reason.clone())),
            };
            let then = earlier.and_then(|look| {
                let told = look.syncs.iter().find(|(name, _)| name == node)?;
                Some((told.1.as_ref().ok()?, self.seconds_since(look)))
            });
            let Some((then, seconds)) = then else { return (node.clone(), NodeSyncs::Once) };
            let syncs = syncs.since(then);
            #[expect(clippy::cast_precision_loss, reason = "a rate")]
            let per_second = syncs.count() as f64 / seconds;
            (node.clone(), NodeSyncs::Told { syncs, per_second })
        };
        self.look.syncs.iter().map(of).collect()
    }

    #[expect(clippy::cast_precision_loss, reason = "a bar on the screen")]
    fn all_lags(&self) -> BTreeMap<String, f64> {
        let groups = self.look.groups.iter();
        groups
            .map(|group| (group.described.id.clone(), self.lag(group).unwrap_or(0) as f64))
            .collect()
    }

    /// Records a second; `None` before the second look.
    pub(super) fn rate(&self, at: &TopicPartition) -> Option<f64> {
        self.rates.get(at).copied()
    }

    /// Records a second of those partitions whose rate is known; `None` when that is none of them.
    pub(super) fn rate_of<'a>(&self, all: impl Iterator<Item = &'a TopicPartition>) -> Option<f64> {
        all.filter_map(|at| self.rate(at)).fold(None, |sum, rate| Some(sum.unwrap_or(0.0) + rate))
    }

    pub(super) fn topic_rate(&self, topic: &str) -> Option<f64> {
        let partitions = self.look.topics.get(topic)?;
        let all: Vec<_> = partitions.iter().map(|partition| place(topic, partition)).collect();
        self.rate_of(all.iter())
    }

    pub(super) fn topic_rates(&self, topic: &str) -> VecDeque<f64> {
        self.topic_rates.of(topic)
    }

    /// The partitions that make up a group's lag.
    pub(super) fn partitions(&self, group: &Group) -> BTreeSet<TopicPartition> {
        let count = |topic: &str| self.look.topics.get(topic).map_or(0, Vec::len);
        group.offsets.partitions(&group.described, count)
    }

    /// Records of a partition that a group has not read.
    pub(super) fn partition_lag(&self, at: &TopicPartition, group: &Group) -> Option<i64> {
        let log = self.look.starts.get(at).zip(self.look.ends.get(at));
        let log = log.map(|(start, end)| *start..*end);
        group.offsets.lag(&group.described, at, log, self.look.gaps.of(at))
    }

    /// Records that a group has not read; `None` when that is unknown for all its partitions.
    pub(super) fn lag(&self, group: &Group) -> Option<i64> {
        let lags =
            self.partitions(group).into_iter().filter_map(|at| self.partition_lag(&at, group));
        lags.fold(None, |sum, lag| Some(sum.unwrap_or(0_i64).saturating_add(lag)))
    }

    pub(super) fn lags(&self, group: &str) -> VecDeque<f64> {
        self.lags.of(group)
    }

    /// The 99th percentiles of a node's syncs, in milliseconds.
    pub(super) fn slowest(&self, node: &str) -> VecDeque<f64> {
        self.slowest.of(node)
    }
}

/// Where a partition is.
pub(super) fn place(topic: &str, partition: &Partition) -> TopicPartition {
    TopicPartition::new(topic, partition.number)
}

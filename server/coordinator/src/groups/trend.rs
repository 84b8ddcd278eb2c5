//! The recent lag of the groups that this node coordinates, sampled at a fixed interval.
//!
//! Samples are kept per topic, so that a caller's trend can leave out the topics that it may not describe.
//!
//! Invariants:
//! - At most [`SERIES_MAX`] pairs of group and topic are kept, with [`SAMPLES_MAX`] samples each. A group is kept whole or not at all.
//! - The lag of single partitions is kept too, within [`GROUP_PARTITIONS_MAX`] and [`PARTITIONS_MAX`].
//! - Samples live in memory only, so a new coordinator starts without any.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::PartitionId;
use jangbu_panics::sync::Mutex;
use uuid::Uuid;

use super::{Coordinator, Place, TopicOffsets};
use crate::share::backlog::{Backlog, by_topic};
use crate::share::store::Store;
use jangbu_broker::{Broker, now_ms};

const INTERVAL: Duration = Duration::from_secs(15);
const SAMPLES_MAX: usize = 60;
/// About 30 MB when all are full.
const SERIES_MAX: usize = 10_000;
/// About 20 MB when all are full.
const PARTITIONS_MAX: usize = 20_000;
/// Bounds the description of a group.
const GROUP_PARTITIONS_MAX: usize = 1_000;

/// The lag of a group in one topic.
#[derive(Debug, Clone)]
struct Lag {
    /// `None` if a leader did not respond.
    total: Option<i64>,
    partitions: Box<[(PartitionId, i64)]>,
}

/// Times in Unix ms with the lag at each.
type Series = VecDeque<(i64, Lag)>;
/// A group id, and its lag by topic id.
type Sample = (String, Vec<(Uuid, Lag)>);

/// A group id, and where it has lag or may have.
type Waiting = (String, Vec<Place>);

/// The series of each group, by topic id.
#[derive(Debug, Default)]
pub struct Trends(Mutex<HashMap<String, HashMap<Uuid, Series>>>);

/// The recent lag of a group.
#[derive(Debug, Default)]
pub struct Trend {
    /// Times and the sum over the topics, oldest first. Times at which a part is unknown are left out.
    pub totals: Vec<(i64, i64)>,
    /// The lag of each partition at the times of `totals`.
    pub partitions: HashMap<PartitionId, Vec<Option<i64>>>,
}

impl Trends {
    /// The trend of `group` in `topics`.
    pub fn of(&self, group: &str, topics: impl Iterator<Item = Uuid>) -> Trend {
        let groups = self.0.lock();
        let Some(series) = groups.get(group) else { return Trend::default() };
        let samples: Vec<_> = topics.filter_map(|topic| series.get(&topic)).flatten().collect();
        let mut sums: BTreeMap<i64, Option<i64>> = BTreeMap::new();
        for (time_ms, lag) in &samples {
            let sum = sums.entry(*time_ms).or_insert(Some(0));
            *sum = sum.zip(lag.total).map(|(sum, lag)| sum.saturating_add(lag));
        }
        let totals: Vec<_> =
            sums.into_iter().filter_map(|(time_ms, sum)| Some((time_ms, sum?))).collect();
        let mut partitions = HashMap::new();
        for (time_ms, lag) in samples {
            let Ok(at) = totals.binary_search_by_key(time_ms, |total| total.0) else { continue };
            for (id, lag) in &lag.partitions {
                partitions.entry(*id).or_insert_with(|| vec![None; totals.len()])[at] = Some(*lag);
            }
        }
        Trend { totals, partitions }
    }

    pub(super) fn forget(&self, group: &str) {
        self.0.lock().remove(group);
    }

    /// Appends one sample to each series, and drops the series that have none.
    fn record(&self, time_ms: i64, samples: Vec<Sample>) {
        let mut groups = self.0.lock();
        let mut earlier = std::mem::take(&mut *groups);
        let (mut series_left, mut partitions_left) = (SERIES_MAX, PARTITIONS_MAX);
        for (group, mut lags) in samples {
            let Some(left) = series_left.checked_sub(lags.len()) else { continue };
            series_left = left;
            let count: usize = lags.iter().map(|(_, lag)| lag.partitions.len()).sum();
            if count <= partitions_left.min(GROUP_PARTITIONS_MAX) {
                partitions_left -= count;
            } else {
                lags.iter_mut().for_each(|(_, lag)| lag.partitions = Box::default());
            }
            let mut known = earlier.remove(&group).unwrap_or_default();
            let appended = lags.into_iter().map(|(topic, lag)| {
                let mut series = known.remove(&topic).unwrap_or_default();
                // The clock may have been set back.
                series.retain(|(earlier_ms, _)| *earlier_ms < time_ms);
                if series.len() == SAMPLES_MAX {
                    series.pop_front();
                }
                series.push_back((time_ms, lag));
                (topic, series)
            });
            groups.insert(group, appended.collect());
        }
    }
}

impl Lag {
    fn new(
        broker: &Broker,
        offsets: &TopicOffsets,
        logs: &HashMap<PartitionId, Range<i64>>,
    ) -> Self {
        let known = offsets.lags(broker, logs).filter_map(|(at, lag)| Some((at.id, lag?)));
        // One more than the limit is enough for `record` to drop them all.
        Self {
            total: offsets.lag(broker, logs),
            partitions: known.take(GROUP_PARTITIONS_MAX + 1).collect(),
        }
    }

    fn of_share(backlogs: &[Backlog]) -> Self {
        Self {
            total: backlogs.iter().try_fold(0_i64, |sum, one| Some(sum.saturating_add(one.lag?))),
            partitions: backlogs.iter().filter_map(|one| Some((one.id, one.lag?))).collect(),
        }
    }
}

impl Coordinator {
    /// Samples the lag until the node drains.
    #[boxed]
    pub async fn sample_lag(&self, shares: &Store) {
        let sampling = async {
            loop {
                tokio::time::sleep(INTERVAL).await;
                let (mut samples, mut waits) = self.samples().await;
                let (share_samples, share_waits) = self.share_samples(shares).await;
                samples.extend(share_samples);
                waits.extend(share_waits);
                self.trends.record(now_ms(), samples);
                self.waits.record(now_ms(), waits);
            }
        };
        self.broker().draining.run_until_cancelled(sampling).await;
    }

    async fn share_samples(&self, shares: &Store) -> (Vec<Sample>, Vec<Waiting>) {
        let ids = self.share_groups(|_| true).into_iter().map(|group| group.id).collect();
        let samples = shares.backlogs(ids).await.into_iter().map(|(id, backlogs)| {
            let lags = by_topic(&backlogs).map(|(topic, some)| (topic.id, Lag::of_share(some)));
            let waits = backlogs.iter().filter(|one| one.lag != Some(0)).map(Backlog::place);
            ((id.clone(), lags.collect()), (id, waits.collect()))
        });
        samples.unzip()
    }

    async fn samples(&self) -> (Vec<Sample>, Vec<Waiting>) {
        let (broker, (mut groups, _)) = (self.broker(), self.overviews(|_| true));
        groups.retain(|group| !group.topics.is_empty());
        let topics = groups.iter().flat_map(|group| &group.topics);
        let partitions = topics.flat_map(TopicOffsets::partitions).collect();
        let logs = broker.reported_ranges(&partitions).await;
        let samples = groups.into_iter().map(|group| {
            let lags = group.topics.iter().map(|one| (one.topic.id, Lag::new(broker, one, &logs)));
            let places = group.topics.iter().flat_map(|one| one.lags(broker, &logs));
            let waits = places.filter(|(_, lag)| *lag != Some(0)).map(|(place, _)| place);
            ((group.id.clone(), lags.collect()), (group.id, waits.collect()))
        });
        samples.unzip()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Uuid = Uuid::from_u128(1);
    const B: Uuid = Uuid::from_u128(2);

    fn sample(group: &str, lags: &[(Uuid, Option<i64>)]) -> Sample {
        let lag = |&(topic, total): &(Uuid, _)| (topic, Lag { total, partitions: Box::default() });
        (group.to_owned(), lags.iter().map(lag).collect())
    }

    /// A sample of topic A in which each of `partitions` has the same lag.
    fn spread(group: &str, partitions: std::ops::Range<usize>, lag: i64) -> Sample {
        let partitions = partitions.map(|id| (PartitionId(id.try_into().unwrap()), lag)).collect();
        (group.to_owned(), vec![(A, Lag { total: Some(lag), partitions })])
    }

    #[test]
    fn the_lag_of_a_partition_lines_up_with_the_totals() {
        let trends = Trends::default();
        trends.record(1, vec![spread("g", 0..1, 5)]);
        trends.record(2, vec![sample("g", &[(A, None)])]);
        trends.record(3, vec![spread("g", 0..2, 7)]);
        let Trend { totals, partitions } = trends.of("g", [A].into_iter());
        assert_eq!(totals, [(1, 5), (3, 7)]);
        assert_eq!(partitions[&PartitionId(0)], [Some(5), Some(7)]);
        assert_eq!(partitions[&PartitionId(1)], [None, Some(7)]);
        assert!(trends.of("g", [B].into_iter()).partitions.is_empty());
    }

    #[test]
    fn beyond_the_limits_on_partitions_only_totals_are_kept() {
        let trends = Trends::default();
        let fitting = PARTITIONS_MAX / GROUP_PARTITIONS_MAX;
        let mut samples = vec![spread("wide", 0..GROUP_PARTITIONS_MAX + 1, 1)];
        samples.extend((0..=fitting).map(|n| spread(&n.to_string(), 0..GROUP_PARTITIONS_MAX, 1)));
        trends.record(1, samples);
        let kept = ["wide".to_owned(), (fitting - 1).to_string(), fitting.to_string()].map(|id| {
            let trend = trends.of(&id, [A].into_iter());
            (trend.totals.len(), trend.partitions.len())
        });
        assert_eq!(kept, [(1, 0), (1, GROUP_PARTITIONS_MAX), (1, 0)]);
    }

    #[test]
    fn a_trend_depends_only_on_the_chosen_topics() {
        let trends = Trends::default();
        trends.record(1, vec![sample("g", &[(B, Some(70))])]);
        trends.record(2, vec![sample("g", &[(A, Some(5)), (B, Some(80))])]);
        trends.record(3, vec![sample("g", &[(A, Some(6)), (B, None)])]);
        assert_eq!(trends.of("g", [A, B].into_iter()).totals, [(1, 70), (2, 85)]);
        assert_eq!(trends.of("g", [A].into_iter()).totals, [(2, 5), (3, 6)]);
        assert!(trends.of("g", std::iter::empty()).totals.is_empty());
    }

    #[test]
    fn only_the_newest_samples_of_current_groups_are_kept() {
        let trends = Trends::default();
        trends.record(0, vec![sample("moved", &[(A, Some(1))])]);
        for time_ms in 1..=100 {
            trends.record(time_ms, vec![sample("g", &[(A, Some(time_ms))])]);
        }
        let trend = trends.of("g", [A].into_iter()).totals;
        assert_eq!((trend.len(), trend[0]), (SAMPLES_MAX, (41, 41)));
        assert!(trends.of("moved", [A].into_iter()).totals.is_empty());
    }

    #[test]
    fn a_group_that_exceeds_the_limit_is_left_out_whole() {
        let trends = Trends::default();
        let many: Vec<_> =
            (0..).map(|id| (Uuid::from_u128(id), Some(1))).take(SERIES_MAX).collect();
        let one = [(A, Some(1))];
        trends.record(1, vec![sample("a", &one), sample("b", &many), sample("c", &one)]);
        let lengths = ["a", "b", "c"].map(|group| trends.of(group, [A].into_iter()).totals.len());
        assert_eq!(lengths, [1, 0, 1]);
    }

    #[test]
    fn a_sample_in_the_future_is_not_shown_as_the_newest() {
        let trends = Trends::default();
        for time_ms in [1, 900, 2] {
            trends.record(time_ms, vec![sample("g", &[(A, Some(time_ms))])]);
        }
        assert_eq!(trends.of("g", [A].into_iter()).totals, [(1, 1), (2, 2)]);
    }
}

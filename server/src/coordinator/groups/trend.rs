//! The recent lag of the groups that this node coordinates, sampled at a fixed interval.
//!
//! Samples are kept per topic, so that a caller's trend can leave out the topics that it may not describe.
//!
//! Invariants:
//! - At most [`SERIES_MAX`] pairs of group and topic are kept, with [`SAMPLES_MAX`] samples each. A group is kept whole or not at all.
//! - Samples live in memory only, so a new coordinator starts without any.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use uuid::Uuid;

use super::{Coordinator, TopicOffsets};
use crate::broker::now_ms;

const INTERVAL: Duration = Duration::from_secs(15);
const SAMPLES_MAX: usize = 60;
/// About 16 MB when all are full.
const SERIES_MAX: usize = 10_000;

/// Times in Unix ms with the lag at each; `None` if a leader did not respond.
type Series = VecDeque<(i64, Option<i64>)>;
/// A group id, and its lag by topic id.
type Sample = (String, Vec<(Uuid, Option<i64>)>);

/// The series of each group, by topic id.
#[derive(Debug, Default)]
pub(crate) struct Trends(Mutex<HashMap<String, HashMap<Uuid, Series>>>);

impl Trends {
    /// Times and the lag of `group` summed over `topics`, oldest first. Times at which a part is unknown are left out.
    pub(crate) fn of(&self, group: &str, topics: impl Iterator<Item = Uuid>) -> Vec<(i64, i64)> {
        let mut sums: BTreeMap<i64, Option<i64>> = BTreeMap::new();
        if let Some(series) = self.0.lock().get(group) {
            for (time_ms, lag) in topics.filter_map(|topic| series.get(&topic)).flatten() {
                let sum = sums.entry(*time_ms).or_insert(Some(0));
                *sum = sum.zip(*lag).map(|(sum, lag)| sum.saturating_add(lag));
            }
        }
        sums.into_iter().filter_map(|(time_ms, sum)| Some((time_ms, sum?))).collect()
    }

    pub(super) fn forget(&self, group: &str) {
        self.0.lock().remove(group);
    }

    /// Appends one sample to each series, and drops the series that have none.
    fn record(&self, time_ms: i64, samples: Vec<Sample>) {
        let mut groups = self.0.lock();
        let mut earlier = std::mem::take(&mut *groups);
        let mut room = SERIES_MAX;
        for (group, lags) in samples {
            let Some(left) = room.checked_sub(lags.len()) else { continue };
            room = left;
            let mut known = earlier.remove(&group).unwrap_or_default();
            let appended = lags.into_iter().map(|(topic, lag)| {
                let mut series = known.remove(&topic).unwrap_or_default();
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

impl Coordinator {
    /// Samples the lag until the node drains.
    pub(crate) async fn sample_lag(&self) {
        let sampling = async {
            loop {
                tokio::time::sleep(INTERVAL).await;
                let samples = self.samples().await;
                self.trends.record(now_ms(), samples);
            }
        };
        self.broker().draining.run_until_cancelled(sampling).await;
    }

    async fn samples(&self) -> Vec<Sample> {
        let (mut groups, _) = self.overviews(|_| true);
        groups.retain_mut(|group| {
            group.topics.retain(|topic| !topic.committed.is_empty());
            !group.topics.is_empty()
        });
        let topics = groups.iter().flat_map(|group| &group.topics);
        let partitions = topics.flat_map(TopicOffsets::partitions).collect();
        let ends = self.broker().reported_high_watermarks(&partitions).await;
        let samples = groups.into_iter().map(|group| {
            let lags = group.topics.iter().map(|offsets| (offsets.topic.id, offsets.lag(&ends)));
            (group.id, lags.collect())
        });
        samples.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Uuid = Uuid::from_u128(1);
    const B: Uuid = Uuid::from_u128(2);

    fn sample(group: &str, lags: &[(Uuid, Option<i64>)]) -> Sample {
        (group.to_owned(), lags.to_vec())
    }

    #[test]
    fn a_trend_depends_only_on_the_chosen_topics() {
        let trends = Trends::default();
        trends.record(1, vec![sample("g", &[(B, Some(70))])]);
        trends.record(2, vec![sample("g", &[(A, Some(5)), (B, Some(80))])]);
        trends.record(3, vec![sample("g", &[(A, Some(6)), (B, None)])]);
        assert_eq!(trends.of("g", [A, B].into_iter()), [(1, 70), (2, 85)]);
        assert_eq!(trends.of("g", [A].into_iter()), [(2, 5), (3, 6)]);
        assert!(trends.of("g", std::iter::empty()).is_empty());
    }

    #[test]
    fn only_the_newest_samples_of_current_groups_are_kept() {
        let trends = Trends::default();
        trends.record(0, vec![sample("moved", &[(A, Some(1))])]);
        for time_ms in 1..=100 {
            trends.record(time_ms, vec![sample("g", &[(A, Some(time_ms))])]);
        }
        let trend = trends.of("g", [A].into_iter());
        assert_eq!((trend.len(), trend[0]), (SAMPLES_MAX, (41, 41)));
        assert!(trends.of("moved", [A].into_iter()).is_empty());
    }

    #[test]
    fn a_group_that_exceeds_the_limit_is_left_out_whole() {
        let trends = Trends::default();
        let many: Vec<_> =
            (0..).map(|id| (Uuid::from_u128(id), Some(1))).take(SERIES_MAX).collect();
        let one = [(A, Some(1))];
        trends.record(1, vec![sample("a", &one), sample("b", &many), sample("c", &one)]);
        let lengths = ["a", "b", "c"].map(|group| trends.of(group, [A].into_iter()).len());
        assert_eq!(lengths, [1, 0, 1]);
    }
}

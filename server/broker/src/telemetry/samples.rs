//! Turns the data points of a push into Prometheus series of bounded size.

use std::collections::BTreeMap;

use super::Terms;
use jangbu_base::protocol::otlp::{self, Malformed, Point};
use jangbu_base::resources::metrics::{LABEL_BYTES_MAX, bounded_label};

/// Characters of an attribute's key that are kept.
const KEY_CHARS_MAX: usize = 64;
/// Label names that the broker or Prometheus sets. An attribute with such a key gets a prefix.
const RESERVED: [&str; 7] =
    ["name", "client_id", "client_instance_id", "job", "instance", "le", "quantile"];

/// The identity of a series within one client instance.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    pub is_counter: bool,
    /// The OpenTelemetry metric name.
    pub name: String,
    /// Valid Prometheus label names, and their values.
    pub labels: BTreeMap<String, String>,
}

/// The current values of one client instance.
#[derive(Debug, Clone, Default)]
pub struct Samples {
    pub client_id: String,
    pub values: BTreeMap<Series, f64>,
    /// Requested data points of the last push that exceeded a limit.
    pub omitted: usize,
}

/// A decoded push.
#[derive(Debug, Default)]
pub struct Push {
    client_id: String,
    /// Each value, and whether it is a delta.
    points: Vec<(Series, f64, bool)>,
    omitted: usize,
}

impl Push {
    /// Decodes at most `series_max` data points of the metrics that `terms` request.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(
        payload: &[u8],
        client_id: &str,
        terms: &Terms,
        series_max: usize,
    ) -> Result<Self, Malformed> {
        let mut push = Self { client_id: bounded_label(client_id), ..Self::default() };
        otlp::read(payload, &mut |point| {
            if point.name.len() > LABEL_BYTES_MAX {
                push.omitted += 1;
            } else if terms.requests(point.name) {
                if point.has_more_attributes || push.points.len() >= series_max {
                    push.omitted += 1;
                } else {
                    push.points.push((series(&point), point.value, point.is_delta));
                }
            }
        })?;
        Ok(push)
    }
}

impl Samples {
    /// Replaces the gauges and advances the counters, keeping at most `series_max` series. A counter that the push
    /// does not mention keeps its value, because clients may leave out a delta of zero.
    pub(super) fn merge(&mut self, push: Push, series_max: usize) {
        let (counters, gauges): (BTreeMap<_, _>, BTreeMap<_, _>) =
            std::mem::take(&mut self.values).into_iter().partition(|(series, _)| series.is_counter);
        *self = Self { client_id: push.client_id, values: counters, omitted: push.omitted };
        for (series, value, is_delta) in push.points {
            let current = self.values.get(&series);
            if current.is_none() && self.values.len() >= series_max {
                self.omitted += 1;
                continue;
            }
            let base = current.or_else(|| gauges.get(&series)).filter(|_| is_delta);
            let value = base.map_or(value, |base| base + value);
            self.values.insert(series, value);
        }
    }
}

fn series(point: &Point<'_>) -> Series {
    // To Prometheus, an empty label is the same as none.
    let attributes = point.attributes.iter().filter(|(_, value)| !value.is_empty());
    Series {
        is_counter: point.is_monotonic,
        name: point.name.to_owned(),
        labels: attributes.map(|(key, value)| (label_name(key), bounded_label(value))).collect(),
    }
}

pub(super) fn label_name(key: &str) -> String {
    let valid = |letter: char| if letter.is_ascii_alphanumeric() { letter } else { '_' };
    let name: String = key.chars().take(KEY_CHARS_MAX).map(valid).collect();
    let begins_well = name.starts_with(|letter: char| letter.is_ascii_alphabetic());
    if begins_well && !RESERVED.contains(&name.as_str()) { name } else { format!("attr_{name}") }
}

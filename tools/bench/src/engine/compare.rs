//! Compares a run with the `--json` output of an earlier one.
//!
//! A figure has changed if its median has moved by more than the noise: the wider of the two runs' ranges, and a least share.

use std::fs::File;
use std::io;
use std::path::Path;

use anyhow::{Context, bail};
use jangbu_terminal::output;
use jangbu_wire::text;
use serde_json::{Value, json};

use super::passes::label;
use super::results::Results;
use crate::summary::{median, number};

const FILE_BYTES_MAX: u64 = 16 << 20;
/// The least noise, as a share of the earlier median, ...
const NOISE_MIN: f64 = 0.05;
/// ... and if a run has one value, which shows no range.
const UNKNOWN_NOISE: f64 = 0.2;

pub(super) struct Earlier(Value);

#[derive(Debug)]
pub(super) struct Change {
    what: String,
    figure: String,
    before: f64,
    after: f64,
    is_beyond_noise: bool,
}

impl Earlier {
    /// Reads it, and warns about settings that differ from `load`.
    pub(super) fn read(path: &Path, load: &Value) -> anyhow::Result<Self> {
        let read = File::open(path).and_then(|file| text::read(file, FILE_BYTES_MAX));
        let text = read.with_context(|| format!("cannot read {}", path.display()))?;
        let document = serde_json::from_str::<Value>(&text).ok();
        let Some(document) =
            document.filter(|it| it["passes"].is_array() && it["load"].get("workload").is_some())
        else {
            bail!(
                "{} is not the output of `jangbu bench engine --json` of 0.5.0 or newer",
                path.display()
            );
        };
        if document["load"]["workload"] != load["workload"] {
            let flag = document["load"]["workload"]
                .as_str()
                .map(|name| format!("with --workload {}", output::visible(name)));
            bail!(
                "{} was measured {}; run the same workload",
                path.display(),
                flag.as_deref().unwrap_or("without --workload")
            );
        }
        for (key, before) in
            document["load"].as_object().into_iter().flatten().filter(|(key, it)| load[key] != **it)
        {
            output::warning(
                &output::visible(&format!(
                    "{key} was {before} in the earlier run, and is {}",
                    load[key]
                )),
                false,
            );
        }
        Ok(Self(document))
    }

    /// Every figure that both runs have, those of the baseline first.
    pub(super) fn changes(&self, now: &Value) -> Vec<Change> {
        let mut changes = between("baseline", &self.0["baseline"], &now["baseline"]);
        for after in now["passes"].as_array().into_iter().flatten() {
            let mut earlier = self.0["passes"].as_array().into_iter().flatten();
            if let Some(before) = earlier.find(|before| before["what"] == after["what"]) {
                changes.extend(between(after["what"].as_str().unwrap_or_default(), before, after));
            }
        }
        changes
    }
}

fn between(what: &str, before: &Value, after: &Value) -> Vec<Change> {
    let values = |value: &Value| -> Vec<f64> {
        value
            .as_array()
            .map_or(std::slice::from_ref(value), Vec::as_slice)
            .iter()
            .filter_map(Value::as_f64)
            .collect()
    };
    let range = |values: &[f64]| {
        values.iter().copied().fold(f64::MIN, f64::max)
            - values.iter().copied().fold(f64::MAX, f64::min)
    };
    let change = |(figure, after): (&String, &Value)| {
        let (earlier, later) = (values(&before[figure]), values(after));
        let (before, after) = (median(&earlier)?, median(&later)?);
        let least = if earlier.len().min(later.len()) < 2 { UNKNOWN_NOISE } else { NOISE_MIN };
        let is_beyond_noise =
            (after - before).abs() > range(&earlier).max(range(&later)).max(least * before.abs());
        Some(Change {
            what: what.to_owned(),
            figure: figure.clone(),
            before,
            after,
            is_beyond_noise,
        })
    };
    after.as_object().into_iter().flatten().filter_map(change).collect()
}

impl Change {
    fn percent(&self) -> Option<f64> {
        (self.before != 0.0).then(|| 100.0 * (self.after / self.before - 1.0))
    }
}

pub(super) fn to_json(changes: &[Change]) -> Value {
    let object = |change: &Change| {
        let Change { what, figure, before, after, is_beyond_noise } = change;
        json!({
            "what": what, "figure": figure, "before": before, "after": after, "change_percent": change.percent(),
            "beyond_noise": is_beyond_noise,
        })
    };
    changes.iter().map(object).collect()
}

pub(super) fn print(changes: &[Change], results: &Results) -> io::Result<()> {
    let row = |change: &Change| {
        let percent = change.percent().map_or("-".to_owned(), |percent| format!("{percent:+.0} %"));
        let figure = results.figure(&change.figure);
        let format = |value| figure.map_or_else(|| number(value), |figure| figure.format(value));
        vec![
            label(&change.what).to_owned(),
            figure.map_or(change.figure.as_str(), |figure| figure.label).to_owned(),
            format(change.before),
            format(change.after),
            percent,
        ]
    };
    let rows: Vec<_> = changes.iter().filter(|change| change.is_beyond_noise).map(row).collect();
    output::line(&format!(
        "\n{} of {} figures changed beyond the noise",
        rows.len(),
        changes.len()
    ))?;
    if rows.is_empty() {
        Ok(())
    } else {
        output::table(&["pass", "figure", "before", "after", "change"], &rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_must_exceed_both_ranges_and_the_least_noise() {
        let changed = |before: Value, after: Value| {
            between("", &json!({ "x": before }), &json!({ "x": after }))[0].is_beyond_noise
        };
        assert!(changed(json!([99, 100, 101]), json!([109, 110, 111])));
        assert!(!changed(json!([99, 100, 101]), json!([103, 104, 105])));
        assert!(!changed(json!([80, 100, 101]), json!([109, 110, 111])));
        assert!(!changed(json!([100]), json!([110, 110])) && changed(json!(100), json!(70)));
        assert!(!changed(json!([0, 0]), json!([0, 0])));
        assert!(
            between("", &json!({ "x": [] }), &json!({ "x": [1], "y": [1], "what": "a" }))
                .is_empty()
        );
    }
}

//! Compares a run with the `--json` output of an earlier one.
//!
//! A figure has changed if its median has moved by more than the noise: the wider of the two runs' ranges, and a least share.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use jangbu_terminal::output;
use jangbu_wire::text;
use serde_json::{Value, json};

use super::disk::{self, Disk};
use super::passes::label;
use super::results::Results;
use super::view::Block;
use crate::summary::{median, number};

const FILE_BYTES_MAX: u64 = 16 << 20;
/// The least noise, as a share of the earlier median, ...
const NOISE_MIN: f64 = 0.05;
/// ... and if a run has one value, which shows no range.
const UNKNOWN_NOISE: f64 = 0.2;

/// An earlier output: one run for each of its workloads and disks.
pub(super) struct Earlier {
    file: String,
    runs: Vec<Value>,
}

/// One workload on one disk, against its earlier run.
pub(super) struct Comparison {
    /// The file, and the disk that it has measured.
    source: String,
    changes: Vec<Change>,
}

#[derive(Debug)]
struct Change {
    what: String,
    figure: String,
    before: f64,
    after: f64,
    is_beyond_noise: bool,
}

impl Earlier {
    /// Reads it, checks that it has a run for these `disks`, and warns about settings that differ from `loads`.
    pub(super) fn read(path: &Path, loads: &[Value], disks: &[Disk]) -> anyhow::Result<Self> {
        let read = File::open(path).and_then(|file| text::read(file, FILE_BYTES_MAX));
        let file = path.display().to_string();
        let text = read.with_context(|| format!("cannot read {file}"))?;
        let document = serde_json::from_str::<Value>(&text).unwrap_or_default();
        let runs = document["runs"].as_array().cloned().unwrap_or_else(|| vec![document]);
        let is_run = |it: &Value| it["passes"].is_array() && it["load"].get("workload").is_some();
        ensure!(
            !runs.is_empty() && runs.iter().all(is_run),
            "{file} is not the output of `jangbu bench engine --json` of 0.5.0 or newer"
        );
        let earlier = Self { file, runs };
        earlier.check(loads, disks)?;
        Ok(earlier)
    }

    fn check(&self, loads: &[Value], disks: &[Disk]) -> anyhow::Result<()> {
        let (file, mut differences) = (&self.file, BTreeSet::new());
        let shared: Vec<_> = loads.iter().filter(|load| !self.of(load).is_empty()).collect();
        if shared.is_empty() {
            let names = self.runs.iter().filter_map(|run| run["load"]["workload"].as_str());
            let flag = match Vec::from_iter(names.collect::<BTreeSet<_>>()).join(",") {
                names if names.is_empty() => "without --workload".to_owned(),
                names => format!("with --workload {}", output::visible(&names)),
            };
            bail!("{file} was measured {flag}; run the same workload");
        }
        for (load, disk) in shared.iter().flat_map(|load| disks.iter().map(move |it| (load, it))) {
            let run = self.find(load, &disk.to_json()).with_context(|| {
                format!(
                    "{file} has several directories, but not {}; name one of them",
                    disk.directory
                )
            })?;
            let settings = run["load"].as_object().into_iter().flatten();
            differences.extend(settings.filter(|(key, it)| load[key] != **it).map(|(key, it)| {
                format!("{key} was {it} in the earlier run, and is {}", load[key])
            }));
        }
        differences.iter().for_each(|text| output::warning(&output::visible(text), false));
        Ok(())
    }

    /// The runs of this load's workload.
    fn of(&self, load: &Value) -> Vec<&Value> {
        self.runs.iter().filter(|run| run["load"]["workload"] == load["workload"]).collect()
    }

    /// The only run of this workload, or else the one in the same directory.
    fn find(&self, load: &Value, disk: &Value) -> Option<&Value> {
        let runs = self.of(load);
        let is_only = runs.len() == 1;
        runs.into_iter().find(|run| is_only || run["disk"]["directory"] == disk["directory"])
    }

    /// Every figure that both runs have, those of the baseline first. `None` if the earlier output lacks the workload.
    pub(super) fn compare(&self, now: &Value) -> Option<Comparison> {
        let run = self.find(&now["load"], &now["disk"])?;
        let mut changes = between("baseline", &run["baseline"], &now["baseline"]);
        for after in now["passes"].as_array().into_iter().flatten() {
            let mut earlier = run["passes"].as_array().into_iter().flatten();
            if let Some(before) = earlier.find(|before| before["what"] == after["what"]) {
                changes.extend(between(after["what"].as_str().unwrap_or_default(), before, after));
            }
        }
        let place = disk::describe(&run["disk"]).map(|disk| format!(", which measured {disk}"));
        Some(Comparison { source: self.file.clone() + &place.unwrap_or_default(), changes })
    }
}

/// Whether the median of `later` differs from that of `earlier` by more than the noise.
fn is_beyond_noise(earlier: &[f64], later: &[f64]) -> bool {
    let range = |values: &[f64]| {
        values.iter().copied().fold(f64::MIN, f64::max)
            - values.iter().copied().fold(f64::MAX, f64::min)
    };
    let least = if earlier.len().min(later.len()) < 2 { UNKNOWN_NOISE } else { NOISE_MIN };
    median(earlier).zip(median(later)).is_some_and(|(before, after)| {
        (after - before).abs() > range(earlier).max(range(later)).max(least * before.abs())
    })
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
    let change = |(figure, after): (&String, &Value)| {
        let (earlier, later) = (values(&before[figure]), values(after));
        Some(Change {
            what: what.to_owned(),
            figure: figure.clone(),
            before: median(&earlier)?,
            after: median(&later)?,
            is_beyond_noise: is_beyond_noise(&earlier, &later),
        })
    };
    after.as_object().into_iter().flatten().filter_map(change).collect()
}

impl Change {
    fn percent(&self) -> Option<f64> {
        (self.before != 0.0).then(|| 100.0 * (self.after / self.before - 1.0))
    }
}

impl Comparison {
    pub(super) fn to_json(&self) -> Value {
        let object = |change: &Change| {
            let Change { what, figure, before, after, is_beyond_noise } = change;
            json!({
                "what": what, "figure": figure, "before": before, "after": after,
                "change_percent": change.percent(), "beyond_noise": is_beyond_noise,
            })
        };
        self.changes.iter().map(object).collect()
    }

    /// The figures that have changed on `disk`.
    pub(super) fn blocks(&self, disk: &Disk, results: &Results) -> Vec<Block> {
        let row = |change: &Change| {
            let percent = change.percent().map_or("-".to_owned(), |it| format!("{it:+.0} %"));
            let figure = results.figure(&change.figure);
            let format = |value| figure.map_or_else(|| number(value), |it| it.format(value));
            vec![
                label(&change.what).to_owned(),
                figure.map_or(change.figure.as_str(), |figure| figure.label).to_owned(),
                format(change.before),
                format(change.after),
                percent,
            ]
        };
        let rows: Vec<_> = self.changes.iter().filter(|it| it.is_beyond_noise).map(row).collect();
        let mut blocks = vec![
            Block::Text(format!("{} compared with {}:", disk.directory, self.source)),
            Block::Text(format!(
                "{} of {} figures changed beyond the noise",
                rows.len(),
                self.changes.len()
            )),
        ];
        if !rows.is_empty() {
            let header = ["pass", "figure", "before", "after", "change"].map(str::to_owned);
            blocks.push(Block::Table(header.into(), rows));
        }
        blocks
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

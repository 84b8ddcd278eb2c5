//! The HTML report of a run.

use serde_json::Value;

use super::meter::Course;
use super::passes::label;
use super::results::{Figure, Passes, Results};
use crate::chart::{Axes, Bar, Line, Lines, bars, lines, short};
use crate::report::{self, Page};

pub(super) fn write(results: &Results, load: &Value, is_workload: bool) -> String {
    let compared = |figure| {
        let bar = |passes: &Passes| Bar {
            name: label(passes.what).to_owned(),
            side: 0,
            values: passes.values(figure).to_vec(),
        };
        let measured = results.all.iter().filter(|passes| !passes.values(figure).is_empty());
        bars(&measured.map(bar).collect::<Vec<_>>())
    };
    let mut charts = vec![
        ("Throughput (MB/s)".to_owned(), compared(Figure::MB_PER_S)),
        ("CPU time (seconds per GB)".to_owned(), compared(Figure::CPU_S_PER_GB)),
    ];
    charts.extend(results.all.iter().flat_map(over_time));
    let (header, rows) = results.table(is_workload);
    report::write(&Page {
        title: format!("jangbu bench engine {}", load["workload"].as_str().unwrap_or_default())
            .trim_end()
            .to_owned(),
        header: header.into_iter().map(str::to_owned).collect(),
        rows,
        how: &format!(
            "Baseline: {}. Values are medians over all rounds, with the minimum and maximum in parentheses. Latency is measured from \
             each operation's intended start. Line charts show one line per round.",
            results.baseline
        ),
        charts: charts
            .iter()
            .filter_map(|(heading, chart)| Some((heading.as_str(), chart.clone()?)))
            .collect(),
        load,
    })
}

fn over_time(passes: &Passes) -> [(String, Option<String>); 2] {
    let series = |name: &str, of: fn(&Course) -> &Line| Lines {
        name: name.to_owned(),
        lines: passes.courses.iter().map(|course| of(course).clone()).collect(),
    };
    let unit = if passes.values(Figure::MB_PER_S).is_empty() { "operations/s" } else { "MB/s" };
    let axes = |y, logarithmic| Axes { x: ("seconds", short), y, logarithmic };
    let latencies = [series("mean", |it| &it.mean_ms), series("maximum", |it| &it.max_ms)];
    let name = label(passes.what);
    [
        (
            format!("Rate over time: {name}"),
            lines(&axes(unit, false), &[series(name, |it| &it.rate)]),
        ),
        (format!("Latency over time: {name}"), lines(&axes("latency, ms", true), &latencies)),
    ]
}

//! The HTML report of a run.

use super::meter::Course;
use super::passes::label;
use super::results::{Figure, Results};
use super::view::{Block, Measured, Series};
use crate::chart::{Axes, Bar, Line, Lines, bars, lines, short};
use crate::report::{self, heading, paragraph};

const HOW: &str = "The table of disks has their baselines, without the engine. Other values are medians over all rounds, \
    with the minimum and maximum in parentheses. Latency is measured from each operation's intended start. Line charts \
    show one line per round.";

pub(super) fn write(measured: &Measured) -> String {
    let mut body = html(measured.disks_table());
    body.extend(measured.verdict_blocks().into_iter().rev().map(html));
    body += &paragraph(HOW);
    for series in &measured.series {
        body += &heading(&format!("Results: {}", series.workload().unwrap_or("appends and scans")));
        body.extend(measured.figures(series).into_iter().map(html));
        for (name, chart) in charts(measured, series) {
            body.extend(chart.map(|chart| heading(&name) + &chart));
        }
        body += &report::settings(&series.load);
    }
    let workloads: Vec<_> = measured.series.iter().filter_map(Series::workload).collect();
    let names: Vec<_> = measured.disks.iter().map(|disk| disk.directory.as_str()).collect();
    let command = format!("jangbu bench engine {}", workloads.join(","));
    report::write(&format!("{}: {}", command.trim_end(), names.join(" and ")), &body)
}

fn html(block: Block) -> String {
    match block {
        Block::Text(text) => paragraph(&text),
        Block::Table(header, rows) => report::table(&header, &rows),
    }
}

fn charts(measured: &Measured, series: &Series) -> Vec<(String, Option<String>)> {
    let passes = || series.results[0].all.iter().map(|passes| passes.what);
    let compared = |figure| {
        let of_pass = |what| {
            series.results.iter().enumerate().filter_map(move |(side, results)| {
                let name = match series.results.len() {
                    1 => label(what).to_owned(),
                    _ => format!("{} #{}", label(what), side + 1),
                };
                let values = results.pass(what)?.values(figure).to_vec();
                (!values.is_empty()).then_some(Bar { name, side, values })
            })
        };
        bars(&passes().flat_map(of_pass).collect::<Vec<_>>())
    };
    let mut charts = vec![
        ("Throughput (MB/s)".to_owned(), compared(Figure::MB_PER_S)),
        ("CPU time (seconds per GB)".to_owned(), compared(Figure::CPU_S_PER_GB)),
    ];
    charts.extend(passes().flat_map(|what| over_time(measured, series, what)));
    charts
}

fn over_time(measured: &Measured, series: &Series, what: &str) -> [(String, Option<String>); 2] {
    type Part = fn(&Course) -> &Line;
    let side = |name: &str, results: &Results, of: Part| {
        let courses = results.pass(what).into_iter().flat_map(|passes| &passes.courses);
        Lines { name: report::text(name), lines: courses.map(|it| of(it).clone()).collect() }
    };
    let each_disk = |suffix: &str, of: Part| -> Vec<Lines> {
        let all = measured.disks.iter().zip(&series.results);
        all.map(|(disk, results)| side(&(disk.name() + suffix), results, of)).collect()
    };
    let latencies = match &series.results[..] {
        [only] => {
            vec![side("mean", only, |it| &it.mean_ms), side("maximum", only, |it| &it.max_ms)]
        }
        _ => each_disk(", mean", |it| &it.mean_ms),
    };
    let has_bytes = series.results[0].pass(what).is_some_and(|it| it.has(Figure::MB_PER_S));
    let axes = |y, logarithmic| Axes { x: ("seconds", short), y, logarithmic };
    let (name, rate) = (label(what), axes(if has_bytes { "MB/s" } else { "operations/s" }, false));
    [
        (format!("Rate over time: {name}"), lines(&rate, &each_disk("", |it| &it.rate))),
        (format!("Latency over time: {name}"), lines(&axes("latency, ms", true), &latencies)),
    ]
}

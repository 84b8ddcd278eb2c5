//! The report: one page with the load, the table and the charts, which needs nothing beside it.

use serde_json::Value;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

use super::chart::{Axes, Bar, Line, Lines, bars, lines, short};
use super::run::Run;
use super::summary::Summary;

const STYLE: &str = "body{font:15px/1.5 system-ui,sans-serif;max-width:960px;margin:2em auto;padding:0 1em;color:#222}\
table{border-collapse:collapse;margin:1em 0}td,th{border-bottom:1px solid #ddd;padding:.3em .8em;text-align:right}\
h1{overflow-wrap:anywhere}td:first-child,th:first-child{text-align:left}svg{max-width:100%;height:auto;break-inside:avoid}h2,h2+p{break-after:avoid}\
@media print{body{margin:0}}";

/// The page of a load on brokers.
pub(crate) fn page(summary: &Summary, runs: &[Vec<Run>]) -> String {
    let what = summary.load["what"].as_str().unwrap_or("");
    let mut body = table(&summary.header(), &summary.rows());
    body += &paragraph(
        "Values are medians over all runs, with the minimum and maximum in parentheses. Ratios compare consecutive \
         runs. Latency is measured from each record's scheduled send time. Line charts show one line per run.",
    );
    body.extend(charts(summary, runs).into_iter().map(|(name, chart)| heading(name) + &chart));
    body += &settings(&summary.load);
    write(&format!("jangbu bench {what}: {}", summary.sides.join(" and ")), &body)
}

/// A whole page around `body`, which is HTML.
pub(crate) fn write(title: &str, body: &str) -> String {
    let title = text(title);
    format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\
         <title>{title}</title><style>{STYLE}</style>\n<h1>{title}</h1>\n<p>{}</p>\n{body}</html>\n",
        origin()
    )
}

pub(crate) fn heading(given: &str) -> String {
    format!("\n<h2>{}</h2>\n", text(given))
}

pub(crate) fn paragraph(given: &str) -> String {
    format!("<p>{}</p>\n", text(given))
}

/// The section that lists a load, which is an object.
pub(crate) fn settings(load: &Value) -> String {
    let rows =
        load.as_object().into_iter().flatten().map(|(key, it)| vec![label(key), setting(it)]);
    let rows: Vec<Vec<String>> = rows.filter(|row| !row[1].is_empty()).collect();
    heading("Workload") + &table(&["setting".into(), "value".into()], &rows)
}

/// What a printed page would not tell otherwise: when it was measured, and on what.
fn origin() -> String {
    let mut now = String::new();
    // Writing to a string does not fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut now));
    let day = now.split('T').next().unwrap_or_default();
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let version = env!("CARGO_PKG_VERSION");
    format!("Measured on {day} with jangbu {version}. CPUs on the client machine: {cpus}.")
}

/// The row heading for a JSON key of the workload.
fn label(key: &str) -> String {
    match key {
        "what" => "benchmark".to_owned(),
        "past_the_page_cache" => "direct I/O".to_owned(),
        key => key.replace('_', " "),
    }
}

/// A value of the load as people write it; nothing for what is not set.
fn setting(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(all) => all.iter().map(setting).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}

fn charts(summary: &Summary, runs: &[Vec<Run>]) -> Vec<(&'static str, String)> {
    let sides = |line: &dyn Fn(&Run) -> Option<Line>| -> Vec<Lines> {
        let all = summary.sides.iter().zip(runs);
        all.map(|(name, runs)| Lines {
            name: text(name),
            lines: runs.iter().filter_map(line).collect(),
        })
        .collect()
    };
    let seconds = Axes { x: ("seconds", short), y: "MB/s", logarithmic: false };
    let percent = Axes { x: ("percentile", percentile), y: "latency, ms", logarithmic: true };
    let all = [
        ("Throughput over time", lines(&seconds, &sides(&|run| Some(run.points.clone())))),
        (
            "Acknowledgement latency",
            lines(&percent, &sides(&|run| Some(run.acknowledged.as_ref()?.curve()))),
        ),
        (
            "End-to-end latency",
            lines(&percent, &sides(&|run| Some(run.end_to_end.as_ref()?.curve()))),
        ),
        ("CPU time (seconds per GB)", bars(&cpu_bars(summary))),
    ];
    all.into_iter().filter_map(|(heading, chart)| Some((heading, chart?))).collect()
}

/// What brokers, as far as that is known, and clients have used.
fn cpu_bars(summary: &Summary) -> Vec<Bar> {
    let figures = summary.figures.iter();
    let whose = figures.filter_map(|figure| Some((figure.name.strip_suffix(" CPU-s/GB")?, figure)));
    let bars = whose.flat_map(|(whose, figure)| {
        let sides = figure.of.iter().zip(&summary.sides).enumerate();
        sides.map(move |(side, (values, name))| Bar {
            name: text(&format!("{name}: {whose}")),
            side,
            values: values.clone(),
        })
    });
    bars.collect()
}

/// A number of nines as percent.
fn percentile(nines: &f64) -> String {
    short(&(100.0 - 10_f64.powf(2.0 - nines)))
}

pub(crate) fn table(header: &[String], rows: &[Vec<String>]) -> String {
    let row = |cells: &[String], tag: &str| {
        let cells = cells.iter().map(|cell| format!("<{tag}>{}</{tag}>", text(cell)));
        format!("<tr>{}</tr>\n", cells.collect::<String>())
    };
    let rows: String = rows.iter().map(|cells| row(cells, "td")).collect();
    format!("<table>\n{}{rows}</table>\n", row(header, "th"))
}

/// What a user gave, as text of a page.
pub(crate) fn text(given: &str) -> String {
    given.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::{percentile, table};

    #[test]
    fn names_are_text_and_no_markup() {
        assert!(table(&["<b>".into()], &[]).contains("&lt;b&gt;"));
    }

    #[test]
    fn nines_are_told_as_percent() {
        let told = [0.0, 1.0, 2.0, 3.0].map(|nines| percentile(&nines));
        assert_eq!(told, ["0", "90", "99", "99.9"]);
    }
}

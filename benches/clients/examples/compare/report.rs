//! Medians and ratios, as Markdown or JSON.

use serde::Serialize;
use serde_json::{Value, json};

use crate::load::{Direction, Row, Sample, Subject};
use crate::options::Options;

const HEADER: &str = "\
| Load | Client | Records/s | Range | MB/s | CPU s per million | Client CPU | Broker CPU \
| Throughput ratio | CPU ratio |
|---|---|--:|--:|--:|--:|--:|--:|--:|--:|
";

const BUSY_POLL: &str = "\
An idempotent librdkafka producer can busy-poll on a topic with few partitions, which raises its \
CPU time. Compare with `--load produce --no-idempotence`.";

/// All rounds of one client in one row. No round follows a failure.
pub struct Outcome {
    pub row: Row,
    pub subject: Subject,
    pub samples: Vec<Sample>,
    pub failure: Option<String>,
}

/// Each figure is the median of its own values.
#[derive(Serialize)]
struct Medians {
    records_per_second: f64,
    /// Of values, without keys and framing.
    megabytes_per_second: f64,
    cpu_seconds_per_million: f64,
    client_cores: f64,
    broker_cores: Option<f64>,
}

#[derive(Serialize)]
struct Ratios {
    throughput: f64,
    cpu: f64,
}

impl Outcome {
    pub fn new(row: Row, subject: Subject) -> Self {
        Self { row, subject, samples: Vec::new(), failure: None }
    }

    fn rates(&self) -> impl Iterator<Item = f64> {
        self.samples.iter().map(|sample| sample.records as f64 / sample.seconds)
    }

    fn medians(&self) -> Option<Medians> {
        if self.failure.is_some() {
            return None;
        }
        let of =
            |figure: fn(&Sample) -> Option<f64>| median(self.samples.iter().filter_map(figure));
        let records_per_second = median(self.rates())?;
        Some(Medians {
            records_per_second,
            megabytes_per_second: records_per_second * f64::from(self.row.value_bytes) / 1e6,
            cpu_seconds_per_million: of(|s| Some(s.client_cpu_seconds * 1e6 / s.records as f64))?,
            client_cores: of(|s| Some(s.client_cpu_seconds / s.seconds))?,
            broker_cores: of(|s| Some(s.broker_cpu_seconds? / s.seconds)),
        })
    }

    /// This client's medians divided by those of rust-rdkafka in the same row.
    fn ratios(&self, all: &[Self]) -> Option<Ratios> {
        let base = all.iter().find(|it| it.row == self.row && it.subject == Subject::Rdkafka)?;
        let (own, base) = (self.medians()?, base.medians()?);
        Some(Ratios {
            throughput: own.records_per_second / base.records_per_second,
            cpu: own.cpu_seconds_per_million / base.cpu_seconds_per_million,
        })
    }

    fn cells(&self, all: &[Self]) -> String {
        let Some(medians) = self.medians() else { return "failed | | | | | | |".to_owned() };
        let percent = |cores: f64| format!("{:.0}%", cores * 100.0);
        let slowest = self.rates().fold(f64::INFINITY, f64::min);
        let fastest = self.rates().fold(0.0, f64::max);
        let ratios = self.ratios(all);
        [
            thousands(medians.records_per_second),
            percent((fastest - slowest) / medians.records_per_second),
            format!("{:.0}", medians.megabytes_per_second),
            format!("{:.2}", medians.cpu_seconds_per_million),
            percent(medians.client_cores),
            medians.broker_cores.map_or("n/a".to_owned(), percent),
            ratios.as_ref().map_or("n/a".to_owned(), |ratios| format!("{:.2}", ratios.throughput)),
            ratios.as_ref().map_or("n/a".to_owned(), |ratios| format!("{:.2}", ratios.cpu)),
        ]
        .join(" | ")
    }
}

pub fn markdown(options: &Options, outcomes: &[Outcome]) -> String {
    let mut text = HEADER.to_owned();
    for outcome in outcomes {
        text +=
            &format!("| {} | {} | {} |\n", outcome.row, outcome.subject, outcome.cells(outcomes));
    }
    text += &format!(
        "\nMedians; rounds: {}. Range is the fastest round less the slowest, over the median. \
         100% CPU is one of {} cores. Ratios are to rust-rdkafka with librdkafka {}. \
         Idempotence is {}; requests in flight: {}, for kafkit-client {}.\n",
        options.rounds,
        cores(),
        rdkafka::util::get_rdkafka_version().1,
        if options.settings.idempotent { "on" } else { "off" },
        options.settings.in_flight,
        options.settings.kafkit_in_flight,
    );
    let may_busy_poll = |Outcome { row, subject, .. }: &Outcome| {
        *subject == Subject::Rdkafka && row.direction == Direction::Produce && row.partitions <= 4
    };
    if options.settings.idempotent && outcomes.iter().any(may_busy_poll) {
        text += &format!("\n{BUSY_POLL}\n");
    }
    for Outcome { row, subject, samples, failure } in outcomes {
        if let Some(failure) = failure {
            text +=
                &format!("\n{row}: {subject} failed in round {}: {failure}\n", samples.len() + 1);
        }
    }
    text
}

pub fn json(options: &Options, outcomes: &[Outcome]) -> Value {
    let result = |outcome: &Outcome| {
        json!({
            "row": outcome.row,
            "client": outcome.subject,
            "medians": outcome.medians(),
            "ratios_to_rdkafka": outcome.ratios(outcomes),
            "rounds": outcome.samples,
            "failure": outcome.failure,
        })
    };
    json!({
        "cores": cores(),
        "librdkafka": rdkafka::util::get_rdkafka_version().1,
        "settings": options.settings,
        "results": outcomes.iter().map(result).collect::<Vec<_>>(),
    })
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    Some(upper.midpoint(values[(values.len() - 1) / 2]))
}

fn thousands(number: f64) -> String {
    let mut text = format!("{number:.0}");
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

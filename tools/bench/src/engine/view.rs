//! What a run shows, once for the terminal and the report, and its JSON.

use std::io;

use jangbu_terminal::output;
use serde_json::{Value, json};

use super::baseline::Baseline;
use super::compare::Comparison;
use super::disk::Disk;
use super::passes::label;
use super::results::{Figure, Results};
use super::verdict::{Contest, Verdict};
use crate::summary::{number, spread, spread_of};

pub(super) enum Block {
    Text(String),
    /// The header and the rows.
    Table(Vec<String>, Vec<Vec<String>>),
}

/// Everything that a run has measured.
pub(super) struct Measured {
    pub disks: Vec<Disk>,
    /// Of each disk.
    pub baselines: Vec<Baseline>,
    pub series: Vec<Series>,
}

/// One workload on all disks.
pub(super) struct Series {
    pub load: Value,
    /// Of each disk.
    pub results: Vec<Results>,
    /// Of each disk, with an earlier run.
    pub comparisons: Vec<Option<Comparison>>,
}

fn strings<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(str::to_owned).into()
}

impl Measured {
    /// The JSON of one workload on one disk.
    pub(super) fn run_json(&self, series: &Series, disk: usize) -> Value {
        let mut run = json!({
            "disk": self.disks[disk].to_json(),
            "load": series.load,
            "baseline": self.baselines[disk].to_json(),
            "passes": series.results[disk].to_json(),
        });
        if let Some(Some(comparison)) = series.comparisons.get(disk) {
            run["comparison"] = comparison.to_json();
        }
        run
    }

    pub(super) fn to_json(&self) -> Value {
        let runs = |series| (0..self.disks.len()).map(move |disk| self.run_json(series, disk));
        let mut runs: Vec<_> = self.series.iter().flat_map(runs).collect();
        match runs.len() {
            1 => runs.remove(0),
            _ => json!({ "runs": runs, "verdict": self.verdict().map(|it| it.to_json()) }),
        }
    }

    fn verdict(&self) -> Option<Verdict<'_>> {
        let contests = self.series.iter().flat_map(Series::contests).collect();
        (self.disks.len() > 1).then_some(Verdict { disks: &self.disks, contests })
    }

    pub(super) fn print(&self) -> io::Result<()> {
        let mut blocks = vec![self.disks_table()];
        for series in &self.series {
            let heading = series.workload().filter(|_| self.series.len() > 1);
            blocks.extend(heading.map(|name| Block::Text(format!("workload {name}"))));
            blocks.extend(self.figures(series));
        }
        blocks.extend(self.verdict_blocks());
        let mut follows_table = false;
        for block in blocks {
            if std::mem::replace(&mut follows_table, matches!(block, Block::Table(..))) {
                output::line("")?;
            }
            match block {
                Block::Text(text) => output::line(&output::visible(&text))?,
                Block::Table(header, rows) => {
                    let header: Vec<_> = header.iter().map(|cell| output::visible(cell)).collect();
                    output::table(&header.iter().map(String::as_str).collect::<Vec<_>>(), &rows)?;
                }
            }
        }
        Ok(())
    }

    /// Where each directory is, and its baseline.
    pub(super) fn disks_table(&self) -> Block {
        let row = |((disk, baseline), number_in_charts): ((&Disk, &Baseline), usize)| {
            let mount = disk.mount.as_ref().map(|it| [&*it.device, &*it.file_system]);
            let place = [format!("#{number_in_charts}"), disk.directory.clone()];
            let figures = baseline.figures().map(number);
            [&place[..], &strings(mount.unwrap_or(["unknown"; 2])), &figures].concat()
        };
        let header = [
            strings(["disk", "directory", "device", "file system"]),
            strings(Figure::OF_DISK.map(|figure| figure.label)),
        ];
        Block::Table(
            header.concat(),
            self.disks.iter().zip(&self.baselines).zip(1..).map(row).collect(),
        )
    }

    /// The figures of a workload, and how they have changed since an earlier run.
    pub(super) fn figures(&self, series: &Series) -> Vec<Block> {
        let table = match &series.results[..] {
            [only] if series.workload().is_none() => by_pass(only),
            [_] => by_figure(series, strings(["median (range)"])),
            _ => by_figure(series, self.disks.iter().map(Disk::name).collect()),
        };
        let mut blocks = vec![table];
        let compared = series.comparisons.iter().zip(&series.results).zip(&self.disks);
        for ((comparison, results), disk) in compared {
            let Some(comparison) = comparison else {
                blocks.push(Block::Text("the earlier run lacks this workload".to_owned()));
                break;
            };
            blocks.extend(comparison.blocks(disk, results));
        }
        blocks
    }

    /// The deciding figure of each pass, and the verdict. Empty for one disk.
    pub(super) fn verdict_blocks(&self) -> Vec<Block> {
        let Some(verdict) = self.verdict() else { return Vec::new() };
        let row = |contest: &Contest| {
            let faster = match verdict.winner(contest) {
                Some((disk, factor)) => format!("{}, {}x", disk.name(), number(factor)),
                None if verdict.is_one_device() => "same device".to_owned(),
                None => "within the noise".to_owned(),
            };
            let values = contest.values.iter().map(|values| spread(values));
            let name = [contest.name(), contest.figure.label.to_owned()];
            name.into_iter().chain(values).chain([faster]).collect()
        };
        let names = self.disks.iter().map(Disk::name).collect();
        let header = [strings(["pass", "figure"]), names, strings(["fastest"])].concat();
        let rows = verdict.contests.iter().map(row).collect();
        vec![Block::Table(header, rows), Block::Text(verdict.text())]
    }
}

impl Series {
    pub(super) fn workload(&self) -> Option<&str> {
        self.load["workload"].as_str()
    }

    /// The values of a pass's figure on each disk.
    fn values(&self, what: &str, figure: Figure) -> Vec<Vec<f64>> {
        let of = |results: &Results| Some(results.pass(what)?.values(figure).to_vec());
        self.results.iter().map(|results| of(results).unwrap_or_default()).collect()
    }

    fn contests(&self) -> impl Iterator<Item = Contest> {
        self.results[0].all.iter().filter_map(|passes| {
            let (what, figure) = (passes.what, passes.deciding(!self.load["rate"].is_null())?);
            let workload = self.workload().map(str::to_owned);
            Some(Contest { workload, what, figure, values: self.values(what, figure) })
        })
    }
}

/// A row for each pass.
fn by_pass(results: &Results) -> Block {
    let columns =
        [Figure::MB_PER_S, Figure::CPU_S_PER_GB, Figure::WRITTEN_PER_BYTE, Figure::PERCENT_OF_DISK];
    let rows = results.all.iter().map(|passes| {
        let cells = columns.map(|figure| spread(passes.values(figure)));
        std::iter::once(label(passes.what).to_owned()).chain(cells).collect()
    });
    let header = [strings(["median (range)"]), strings(columns.map(|figure| figure.label))];
    Block::Table(header.concat(), rows.collect())
}

/// A row for each figure, and a column for each disk.
fn by_figure(series: &Series, columns: Vec<String>) -> Block {
    let mut rows = Vec::new();
    for what in series.results[0].all.iter().map(|passes| passes.what) {
        // A disk may lack a figure: tmpfs counts no writes, and its sync can take no time.
        let mut figures = Vec::new();
        for figure in
            series.results.iter().filter_map(|it| it.pass(what)).flat_map(|it| it.figures())
        {
            if !figures.contains(&figure) {
                figures.push(figure);
            }
        }
        for (name, figure) in std::iter::once(label(what)).chain(std::iter::repeat("")).zip(figures)
        {
            let cell = |values: Vec<f64>| spread_of(&values, |value| figure.format(value));
            let cells = series.values(what, figure).into_iter().map(cell);
            rows.push(strings([name, figure.label]).into_iter().chain(cells).collect());
        }
    }
    Block::Table([strings(["pass", "figure"]), columns].concat(), rows)
}

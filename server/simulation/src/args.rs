//! The command line, and the seeds that it selects.

use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{ArgGroup, Parser};
use tracing_subscriber::filter::Targets;

const FIXED_SEEDS: &str = include_str!("../seeds.txt");
const EXAMPLES: &str = "Examples:
  simulate 17                 Replay one seed and print its timeline
  simulate 17 --verbose       The same, with debug logs
  simulate 1-100 250          Run these seeds
  simulate 1-10 --twice       Check that each gives the same trace twice
  simulate --minutes 60       Run fresh seeds for an hour

Exit status: 0 if every seed passed, 1 if any failed, 2 on any other error.";

/// Simulates whole jangbu clusters under faults. The same code and seed give the same run.
#[derive(Debug, Parser)]
#[command(after_help = EXAMPLES, arg_required_else_help = true)]
#[command(group(ArgGroup::new("mode").required(true)))]
pub(crate) struct Args {
    /// Seeds and inclusive ranges. A single seed prints its timeline
    #[arg(group = "mode", value_parser = parse_range)]
    seeds: Vec<RangeInclusive<u64>>,
    /// Run the seeds of seeds.txt
    #[arg(long, group = "mode")]
    fixed: bool,
    /// Start consecutive seeds, from a random one, for this long
    #[arg(long, group = "mode", value_parser = parse_minutes)]
    minutes: Option<Duration>,
    /// Run each seed in two processes, and fail if their traces differ
    #[arg(long)]
    pub twice: bool,
    /// Seeds to run at a time [default: the number of cores]
    #[arg(long, short)]
    pub jobs: Option<NonZeroUsize>,
    /// Print a JSON line for each seed, and one with the totals
    #[arg(long)]
    pub json: bool,
    /// What the timeline shows, such as jangbu=debug,openraft=info,network=debug
    #[arg(long, value_name = "FILTER", default_value = "jangbu=info")]
    log: Targets,
    /// Add jangbu=debug to --log
    #[arg(long, short)]
    verbose: bool,
    /// Where the timelines of failed seeds are kept
    #[arg(long, value_name = "DIR", default_value = "target/simulation")]
    pub keep: PathBuf,
    /// Fail a seed that takes more real time than this
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    pub timeout: u64,
}

pub(crate) type Seeds = Box<dyn Iterator<Item = u64> + Send>;

impl Args {
    pub(crate) fn filter(&self) -> Targets {
        let filter = self.log.clone();
        if self.verbose { filter.with_target("jangbu", tracing::Level::DEBUG) } else { filter }
    }

    /// Whether the timeline goes to standard output.
    pub(crate) fn is_replay(&self) -> bool {
        matches!(&self.seeds[..], [only] if only.start() == only.end()) && !self.json && !self.twice
    }

    /// The seeds to run, and their count if it is known.
    pub(crate) fn seeds(&self) -> Result<(Seeds, Option<u64>)> {
        if let Some(duration) = self.minutes {
            let (first, begun) = (u64::from(rand::random::<u32>()), Instant::now());
            let is_in_time = move |seed: &u64| *seed == first || begun.elapsed() < duration;
            return Ok((Box::new((first..).take_while(is_in_time)), None));
        }
        let ranges = if self.fixed { fixed_seeds()? } else { self.seeds.clone() };
        let count = ranges.iter().try_fold(0_u64, |sum, range| {
            sum.checked_add(range.end() - range.start())?.checked_add(1)
        });
        Ok((Box::new(ranges.into_iter().flatten()), count))
    }
}

fn fixed_seeds() -> Result<Vec<RangeInclusive<u64>>> {
    let words = FIXED_SEEDS
        .lines()
        .filter_map(|line| line.split('#').next())
        .flat_map(str::split_whitespace);
    words.map(|word| parse_range(word).with_context(|| format!("`{word}` in seeds.txt"))).collect()
}

fn parse_range(text: &str) -> Result<RangeInclusive<u64>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let parse = |seed: &str| seed.parse().context("expected a number, or a range such as 1-100");
    let range = parse(first)?..=parse(last)?;
    ensure!(!range.is_empty(), "the range ends before it starts");
    Ok(range)
}

fn parse_minutes(text: &str) -> Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse::<f64>()? * 60.0)?)
}

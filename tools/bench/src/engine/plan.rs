//! The flags of a run, with the defaults of its workload, and whether the disk has space for it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::ValueEnum;
use jangbu_cli::{EngineArgs, EnginePayload, PayloadKind, Workload};
use jangbu_engine::Options;
use jangbu_engine::batch::HEADER_BYTES;
use jangbu_engine::disk::{Sizing, volume};
use jangbu_terminal::output::human_bytes;
use serde_json::{Value, json};

use crate::to_f64;
use crate::values::Values;

const BYTES: u64 = 1 << 30;
const PARTITIONS: u32 = 1000;
/// A size limit is exact to 128 KiB, so each log needs much more than that.
const RETENTION_PARTITIONS: u32 = 16;
/// By default this many appends are in flight, ...
const CONCURRENCY: usize = 256;
/// ... or fewer, if they would take more than this.
const IN_FLIGHT_BYTES: usize = 64 << 20;
const IN_FLIGHT_BYTES_MAX: usize = 1 << 30;
/// The size of a value in the lookup workload.
const KEYED_VALUE_BYTES: usize = 128;

pub(super) struct Plan<'a> {
    pub args: &'a EngineArgs,
    pub workload: Option<Workload>,
    pub limit: Limit,
    pub logs: u64,
    pub concurrency: usize,
    pub values: Values,
    /// The records in one append.
    pub records: u64,
    stopped: Arc<AtomicBool>,
}

/// A pass ends at whichever comes first.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limit {
    pub appends: Option<u64>,
    pub time: Option<Duration>,
}

impl Limit {
    pub(super) fn of(appends: u64) -> Self {
        Self { appends: Some(appends), time: None }
    }

    /// One of so many equal parts.
    pub(super) fn part(self, parts: u32) -> Self {
        let appends = self.appends.map(|count| count.div_ceil(parts.into()));
        Self { appends, time: self.time.map(|time| time / parts) }
    }

    /// Whether the append with this number, from 0, may start at `at`. The first always may.
    pub(super) fn allows(self, number: u64, began: Instant, at: Instant) -> bool {
        let is_early = |time| at.duration_since(began) < time;
        number == 0
            || (self.appends.is_none_or(|count| number < count) && self.time.is_none_or(is_early))
    }
}

fn name(value: &impl ValueEnum) -> Option<String> {
    value.to_possible_value().map(|value| value.get_name().to_owned())
}

impl<'a> Plan<'a> {
    /// One for each workload, or one without a workload.
    pub(super) fn all(
        args: &'a EngineArgs,
        stopped: &Arc<AtomicBool>,
    ) -> anyhow::Result<Vec<Self>> {
        let (named, mut plans) = (args.workload.iter().copied().map(Some), Vec::<Self>::new());
        for workload in named.chain(args.workload.is_empty().then_some(None)) {
            if plans.iter().all(|plan| plan.workload != workload) {
                plans.push(Self::of(args, workload, &plans, Arc::clone(stopped))?);
            }
        }
        Ok(plans)
    }

    /// Shares its values, which can take 256 MiB, with one of the `others`.
    fn of(
        args: &'a EngineArgs,
        workload: Option<Workload>,
        others: &[Self],
        stopped: Arc<AtomicBool>,
    ) -> anyhow::Result<Self> {
        let (value_bytes, records) = match workload {
            None => (args.batch - HEADER_BYTES, 1),
            Some(Workload::Lookup) => (KEYED_VALUE_BYTES, args.batch / KEYED_VALUE_BYTES),
            Some(_) => (args.batch, 1),
        };
        let shared = others.iter().find(|other| other.values.size() == value_bytes);
        let values = match (shared, &args.input, args.payload) {
            (Some(other), ..) => other.values.clone(),
            (None, Some(file), _) => Values::from_file(file, value_bytes)?,
            (None, None, EnginePayload::Random) => Values::new(PayloadKind::Random, value_bytes),
            (None, None, EnginePayload::Json) => Values::new(PayloadKind::Json, value_bytes),
        };
        let bytes =
            args.bytes.map(|bytes| bytes as u64).or(args.seconds.is_none().then_some(BYTES));
        let appends = bytes.map(|bytes| (bytes / args.batch as u64).max(1));
        let logs = match (args.partitions, workload) {
            (Some(given), _) => given.into(),
            (None, None) => PARTITIONS.into(),
            (None, Some(Workload::Lookup)) => 1,
            (None, Some(Workload::Retention)) => {
                (bytes.unwrap_or(BYTES) >> 23).clamp(1, RETENTION_PARTITIONS.into())
            }
            (None, Some(_)) => {
                appends.map_or(u64::MAX, |count| count.div_ceil(8)).min(PARTITIONS.into())
            }
        };
        let concurrency = args
            .concurrency
            .map_or(CONCURRENCY.min(IN_FLIGHT_BYTES / args.batch), |it| it as usize);
        ensure!(
            concurrency.saturating_mul(args.batch) <= IN_FLIGHT_BYTES_MAX,
            "--concurrency times --batch exceeds 1 GiB of memory; lower one of them"
        );
        let limit = Limit { appends, time: args.seconds.map(Duration::from_secs) };
        Ok(Self {
            args,
            workload,
            limit,
            logs,
            concurrency,
            values,
            records: records as u64,
            stopped,
        })
    }

    /// Ends the round, and with it the directory, when the process was asked to stop.
    pub(super) fn go_on(&self) -> anyhow::Result<()> {
        ensure!(!self.stopped.load(Ordering::Relaxed), "benchmark interrupted");
        Ok(())
    }

    /// The bytes that a round appends; a default if only time bounds it.
    pub(super) fn nominal_bytes(&self) -> u64 {
        self.limit.appends.map_or(BYTES, |count| count * self.args.batch as u64)
    }

    /// Refuses a run that may fill the disk. One that time bounds can be judged only with the disk's rate.
    pub(super) fn check_space(&self, dir: &Path, mb_per_s: Option<f64>) -> anyhow::Result<()> {
        let volume = volume(dir).with_context(|| format!("cannot measure {}", dir.display()))?;
        let fixed = self.args.rate.map(|rate| f64::from(rate) * to_f64(self.args.batch as u64));
        let rate = [fixed, mb_per_s.map(|rate| rate * 1e6)].into_iter().flatten().reduce(f64::min);
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
        let by_time = self.limit.time.map(|time| (rate.unwrap_or(0.0) * time.as_secs_f64()) as u64);
        let by_bytes = self.limit.appends.map(|_| self.nominal_bytes());
        let mut stored = by_time.into_iter().chain(by_bytes).min().unwrap_or(0);
        if self.workload == Some(Workload::Retention) {
            stored = stored.min(self.nominal_bytes());
        }
        let sizing = Sizing { engine: Options::default(), reserve: Some(0) };
        let buffers = sizing.options(volume.total).memtables_bytes_max as u64;
        // The journal; and for the embedded store also its ballast and its reserve.
        let overhead = match self.workload {
            None => stored.min(buffers),
            Some(_) => 2 * stored.min(buffers) + sizing.reserve_bytes(volume.total),
        };
        let needed = stored.saturating_add(stored / 16).saturating_add(overhead);
        ensure!(
            !volume.is_limited() || needed <= volume.free,
            "this run could fill the disk: it needs about {}, and {} has {} free; lower --bytes or --seconds",
            human_bytes(needed),
            dir.display(),
            human_bytes(volume.free)
        );
        Ok(())
    }

    pub(super) fn to_json(&self) -> Value {
        let args = self.args;
        json!({
            "workload": self.workload.as_ref().and_then(name),
            "partitions": self.logs,
            "batch_bytes": args.batch,
            "bytes": args.bytes.map(|bytes| bytes as u64).or(self.limit.appends.map(|_| BYTES)),
            "seconds": args.seconds,
            "concurrency": self.workload.map(|_| self.concurrency),
            "rate": args.rate,
            "payload": args.input.as_ref().map(|file| file.display().to_string()).or(name(&args.payload)),
            "relaxed": args.relaxed,
            "past_the_page_cache": !args.buffered,
        })
    }
}

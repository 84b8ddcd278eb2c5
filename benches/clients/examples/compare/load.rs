//! What all clients share: settings, records, checks and clocks.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::broker;
use crate::options::Settings;

pub const LINGER: Duration = Duration::from_millis(5);
pub const BATCH_BYTES: usize = 512 << 10;
/// Twice the window, so that the window is the only backpressure.
pub const BUFFER_BYTES: usize = 64 << 20;
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Short, so that a fetch of only finished partitions does not hold up the others.
pub const FETCH_WAIT: Duration = Duration::from_millis(10);
pub const FETCH_BYTES: i32 = 16 << 20;
pub const FETCH_PARTITION_BYTES: i32 = 1 << 20;
pub const PREFETCH_BYTES: usize = 32 << 20;

const WINDOW_BYTES_MAX: u32 = 32_000_000;
const PRODUCE_BYTES_MAX: u64 = 2_000_000_000;
const CONSUME_BYTES_MAX: u64 = 1_000_000_000;
/// Values repeat after this much, which is too far apart for compression at rest.
const POOL_BYTES: usize = 4 << 20;
const KEY_BYTES: usize = 8;
const KEY_COUNT: usize = 10_000;

#[derive(Clone, Copy, PartialEq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Subject {
    Jangbu,
    Rdkafka,
    Kafkit,
}

impl fmt::Display for Subject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Jangbu => "jangbu-client-core",
            Self::Rdkafka => "rust-rdkafka",
            Self::Kafkit => "kafkit-client",
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Direction {
    Produce,
    Consume,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Row {
    pub direction: Direction,
    pub value_bytes: u32,
    pub partitions: u16,
}

impl fmt::Display for Row {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { direction, value_bytes, partitions } = self;
        let plural = if *partitions == 1 { "" } else { "s" };
        write!(formatter, "{direction:?} {value_bytes} B, {partitions} partition{plural}")
    }
}

/// One measurement of one client.
#[derive(Serialize, Deserialize)]
pub struct Job {
    pub subject: Subject,
    pub row: Row,
    pub settings: Settings,
    pub brokers: String,
    pub broker_pid: Option<u32>,
    pub topic: String,
}

#[derive(Serialize, Deserialize)]
pub struct Sample {
    pub warm_up_records: u64,
    pub records: u64,
    pub seconds: f64,
    pub client_cpu_seconds: f64,
    pub broker_cpu_seconds: Option<f64>,
}

impl Job {
    /// How many deliveries may be outstanding.
    pub fn window(&self) -> usize {
        self.settings.window.min(WINDOW_BYTES_MAX / self.row.value_bytes) as usize
    }

    /// How many records the topic of a consume row holds.
    pub fn stored_records(&self) -> u64 {
        self.settings.records.min(CONSUME_BYTES_MAX / u64::from(self.row.value_bytes))
    }

    /// Runs `pass` for a warm-up and then measures it. A pass sends all records of its source, and
    /// returns when all are acknowledged.
    pub async fn produce(&self, pass: impl AsyncFn(&mut Source) -> Result<()>) -> Result<Sample> {
        let time = Duration::from_secs_f64(self.settings.seconds);
        let count = PRODUCE_BYTES_MAX / u64::from(self.row.value_bytes);
        let mut warm_up = Source::new(self.row, count / 5, time / 5);
        pass(&mut warm_up).await.context("in the warm-up")?;
        let mut source = Source::new(self.row, count, time);
        let start = Clocks::read(self.broker_pid)?;
        pass(&mut source).await?;
        start.sample(warm_up.taken, source.taken)
    }

    /// Runs `pass` over a tenth of the topic for a warm-up, and then measures it over all. A pass
    /// creates a consumer, and gives records to the sink until it is full.
    pub async fn consume(
        &self,
        pass: impl AsyncFn(&Self, &mut Sink) -> Result<()>,
    ) -> Result<Sample> {
        let mut warm_up = Sink::new(self, self.stored_records() / 10);
        pass(self, &mut warm_up).await.context("in the warm-up")?;
        let mut sink = Sink::new(self, self.stored_records());
        pass(self, &mut sink).await?;
        ensure!(sink.taken == sink.count, "read {} records of {}", sink.taken, sink.count);
        let sample = sink.sample.context("the consumer stopped early")?;
        Ok(Sample { warm_up_records: warm_up.taken, ..sample })
    }
}

/// Yields keys and values of random bytes, without allocating, until a count or a deadline.
pub struct Source {
    pool: &'static [u8],
    row: Row,
    position: usize,
    taken: u64,
    count: u64,
    deadline: Instant,
}

impl Source {
    pub fn new(row: Row, count: u64, time: Duration) -> Self {
        let mut state = 0x9e37_79b9_7f4a_7c15_u64;
        let xorshift = |_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state.to_le_bytes()
        };
        let pool = (0..POOL_BYTES / 8).flat_map(xorshift).collect::<Vec<_>>().leak();
        Self { pool, row, position: 0, taken: 0, count, deadline: Instant::now() + time }
    }
}

impl Iterator for Source {
    type Item = (Option<&'static [u8]>, &'static [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let check_time = self.taken % 256 == 255;
        if self.taken == self.count || (check_time && Instant::now() >= self.deadline) {
            return None;
        }
        let value_bytes = self.row.value_bytes as usize;
        if self.position + value_bytes > self.pool.len() {
            self.position = 0;
        }
        let value = &self.pool[self.position..][..value_bytes];
        let key = &self.pool[self.taken as usize % KEY_COUNT * KEY_BYTES..][..KEY_BYTES];
        self.position += value_bytes;
        self.taken += 1;
        Some(((self.row.partitions > 1).then_some(key), value))
    }
}

/// Checks consumed records, and times them from the first to the last.
///
/// Record `n` of a topic is in partition `n % partitions`, and its value starts with `n`.
pub struct Sink {
    value_bytes: usize,
    broker_pid: Option<u32>,
    next_offsets: Vec<i64>,
    taken: u64,
    count: u64,
    start: Option<Clocks>,
    sample: Option<Sample>,
}

impl Sink {
    fn new(job: &Job, count: u64) -> Self {
        Self {
            value_bytes: job.row.value_bytes as usize,
            broker_pid: job.broker_pid,
            next_offsets: vec![0; job.row.partitions.into()],
            taken: 0,
            count,
            start: None,
            sample: None,
        }
    }

    pub fn is_full(&self) -> bool {
        self.taken >= self.count
    }

    pub fn take(&mut self, partition: i32, offset: i64, value: Option<&[u8]>) -> Result<()> {
        if self.taken == 0 {
            self.start = Some(Clocks::read(self.broker_pid)?);
        }
        let number = offset * self.next_offsets.len() as i64 + i64::from(partition);
        let next = self.next_offsets.get_mut(partition as usize).context("unknown partition")?;
        ensure!(offset == *next, "partition {partition} gave offset {offset} instead of {next}");
        *next += 1;
        let value = value.unwrap_or_default();
        ensure!(
            value.len() == self.value_bytes && value.starts_with(&number.to_le_bytes()),
            "wrong value at offset {offset} of partition {partition}"
        );
        self.taken += 1;
        if self.taken == self.count {
            self.sample = self.start.take().map(|start| start.sample(0, self.count)).transpose()?;
        }
        Ok(())
    }
}

struct Clocks {
    wall: Instant,
    client_cpu_seconds: f64,
    broker_pid: Option<u32>,
    broker_cpu_seconds: Option<f64>,
}

impl Clocks {
    fn read(broker_pid: Option<u32>) -> Result<Self> {
        let broker_cpu_seconds = broker_pid.map(broker::cpu_seconds).transpose()?;
        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime))?;
        let client_cpu_seconds = cpu.as_secs_f64();
        Ok(Self { wall: Instant::now(), client_cpu_seconds, broker_pid, broker_cpu_seconds })
    }

    /// What was spent since these clocks were read.
    fn sample(self, warm_up_records: u64, records: u64) -> Result<Sample> {
        let end = Self::read(self.broker_pid)?;
        let broker = self.broker_cpu_seconds.zip(end.broker_cpu_seconds);
        Ok(Sample {
            warm_up_records,
            records,
            seconds: (end.wall - self.wall).as_secs_f64(),
            client_cpu_seconds: end.client_cpu_seconds - self.client_cpu_seconds,
            broker_cpu_seconds: broker.map(|(start, end)| end - start),
        })
    }
}

//! The broker under the load: its process, its CPU time, and the one topic that exists at a time.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use jangbu_client_core::{Client, ConsumerConfig, NewTopic, Position};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::jangbu;
use crate::options::Options;

const START_TIMEOUT: Duration = Duration::from_secs(30);
const SETTLE_STEP: Duration = Duration::from_millis(100);
const SETTLE_STEPS_MAX: u32 = 20;

pub struct Broker {
    pub address: String,
    pub pid: Option<u32>,
    client: Client,
    topic: Option<String>,
    started: Option<(Child, TempDir)>,
}

impl Broker {
    pub async fn open(options: &Options) -> Result<Self> {
        let (address, pid, started) = if let Some(binary) = &options.binary {
            let directory = tempfile::Builder::new().prefix("jangbu-compare-").tempdir()?;
            let (address, child) = start(binary, directory.path()).await?;
            (address, child.id(), Some((child, directory)))
        } else {
            (options.brokers.clone().context("no broker given")?, options.broker_pid, None)
        };
        pid.map(cpu_seconds).transpose()?;
        let client = jangbu::connect(&address).await?;
        Ok(Self { address, pid, client, topic: None, started })
    }

    /// Stops a broker that was started here, or deletes the topic from any other.
    pub async fn close(mut self) -> Result<()> {
        match self.started.take() {
            Some((mut child, directory)) => {
                child.kill().await?;
                Ok(directory.close()?)
            }
            None => self.delete_topic().await,
        }
    }

    pub fn topic(&self) -> String {
        self.topic.clone().expect("a topic is created before every job")
    }

    pub async fn create_topic(&mut self, partitions: u16) -> Result<()> {
        let name = format!("jangbu-compare-{}", SystemTime::UNIX_EPOCH.elapsed()?.as_micros());
        let topic = NewTopic { name, partitions: Some(partitions.into()), ..NewTopic::default() };
        self.client.create_topic(&topic).await?;
        self.topic = Some(topic.name);
        // Waits for a leader of every partition, so that no client starts with a retry backoff.
        self.count_records(partitions).await.map(drop)
    }

    pub async fn delete_topic(&mut self) -> Result<()> {
        if let Some(topic) = self.topic.take() {
            self.client.delete_topic(&topic).await?;
        }
        Ok(())
    }

    pub async fn count_records(&self, partitions: u16) -> Result<u64> {
        let topic = self.topic();
        let mut consumer = self.client.consumer(ConsumerConfig::default());
        let mut count = 0;
        for partition in 0..partitions {
            count += consumer.assign_at(&topic, partition.into(), Position::Latest).await?;
        }
        Ok(count.try_into()?)
    }

    /// Waits a bounded time for the broker to finish the background work of the previous load.
    pub async fn settle(&self) -> Result<()> {
        let Some(pid) = self.pid else { return Ok(()) };
        for _ in 0..SETTLE_STEPS_MAX {
            let before = cpu_seconds(pid)?;
            tokio::time::sleep(SETTLE_STEP).await;
            if cpu_seconds(pid)? - before < 0.15 * SETTLE_STEP.as_secs_f64() {
                break;
            }
        }
        Ok(())
    }
}

/// Starts a node and returns its Kafka address.
async fn start(binary: &Path, directory: &Path) -> Result<(String, Child)> {
    let log = directory.join("log");
    let mut child = Command::new(binary)
        .args(["serve", "--json", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data"])
        .arg(directory.join("data"))
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(File::create(&log)?)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot start {}", binary.display()))?;
    let mut lines = BufReader::new(child.stdout.as_mut().expect("it is piped")).lines();
    let address = async {
        let line = tokio::time::timeout(START_TIMEOUT, lines.next_line()).await.ok()?.ok()??;
        let ready: serde_json::Value = serde_json::from_str(&line).ok()?;
        Some(ready["kafka"].as_str()?.to_owned())
    };
    let address = address.await.with_context(|| {
        let log = fs::read_to_string(&log).unwrap_or_default();
        format!("{} did not become ready; its log:\n{log}", binary.display())
    })?;
    Ok((address, child))
}

/// User and system time of a process, from fields 14 and 15 in proc_pid_stat(5).
pub fn cpu_seconds(pid: u32) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))
        .with_context(|| format!("cannot read the CPU time of process {pid}"))?;
    let (_, fields) = stat.rsplit_once(')').context("unknown format of /proc/PID/stat")?;
    let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<f64>);
    Ok(ticks.sum::<Result<f64, _>>()? / rustix::param::clock_ticks_per_second() as f64)
}

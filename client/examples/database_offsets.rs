//! Keeps offsets in the same database as the results, so that each record counts exactly once across restarts.
//!
//!     cargo run --release -p jangbu-client --example database_offsets -- 127.0.0.1:9092 orders totals.db 1000
//!
//! A file stands in for the database; the comments have the SQL. The group only assigns the partitions.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]
#![allow(dead_code, reason = "the test that runs every example calls `run`, not `main`")]

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jangbu_client::{
    Client, Config, ConsumerConfig, GroupConfig, ListenerError, NewAssignment, Position,
    RebalanceListener,
};
use tokio::io::AsyncWriteExt;

type Failure = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut args = std::env::args().skip(1);
    let brokers = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let topic = args.next().unwrap_or_else(|| "orders".to_owned());
    let path = args.next().unwrap_or_else(|| "totals.db".to_owned());
    let count = args.next().and_then(|count| count.parse().ok()).unwrap_or(1000);
    let total = run(&brokers, &topic, Path::new(&path), count).await?;
    println!("the database has counted {total} records");
    Ok(())
}

/// `CREATE TABLE totals (partition int PRIMARY KEY, next_offset bigint, records bigint)`
struct Database(PathBuf);

impl Database {
    /// `SELECT next_offset, records FROM totals WHERE partition = $1`
    async fn load(&self, partition: i32) -> Result<Option<(i64, usize)>, Failure> {
        let row = match tokio::fs::read_to_string(self.0.join(partition.to_string())).await {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            row => row?,
        };
        let (offset, records) = row.split_once(' ').ok_or("invalid row")?;
        Ok(Some((offset.parse()?, records.parse()?)))
    }

    /// One transaction for the result and the offset. A real database also fences a member that has lost the partition:
    /// `UPDATE totals SET next_offset = $2, records = records + $3 WHERE partition = $1 AND next_offset <= $first_offset`
    async fn add(&self, partition: i32, next_offset: i64, records: usize) -> Result<(), Failure> {
        let total = self.load(partition).await?.map_or(0, |(_, total)| total) + records;
        let pending = self.0.join(format!("{partition}.new"));
        let mut file = tokio::fs::File::create(&pending).await?;
        file.write_all(format!("{next_offset} {total}").as_bytes()).await?;
        file.flush().await?;
        file.sync_all().await?;
        Ok(tokio::fs::rename(pending, self.0.join(partition.to_string())).await?)
    }
}

impl RebalanceListener for Database {
    /// Runs before the first fetch. If it fails, no record is read from a wrong offset.
    async fn on_assign(&self, assignment: &mut NewAssignment) -> Result<(), ListenerError> {
        for partition in assignment.partitions() {
            match self.load(partition.partition).await? {
                Some((offset, _)) => assignment.seek(&partition, offset),
                None => assignment.seek_to(&partition, Position::Earliest),
            }
        }
        Ok(())
    }
}

/// Stores at least `count` more records, and returns the total of the assigned partitions.
pub(crate) async fn run(
    brokers: &str,
    topic: &str,
    path: &Path,
    count: usize,
) -> Result<usize, Failure> {
    tokio::fs::create_dir_all(path).await?;
    let database = Arc::new(Database(path.to_owned()));
    let client = Client::connect(Config::for_brokers(brokers)).await?;
    let group = GroupConfig::new(format!("{topic}-totals")).with_auto_commit(None);
    let mut consumer = client.consumer(ConsumerConfig::default().with_group(group));
    consumer.listen(database.clone())?;
    consumer.subscribe([topic])?;
    let mut stored = 0;
    while stored < count {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        for run in records.chunk_by(|a, b| a.partition == b.partition) {
            let last = &run[run.len() - 1];
            database.add(last.partition, last.offset + 1, run.len()).await?;
        }
        stored += records.len();
    }
    let mut total = 0;
    for partition in consumer.assignment() {
        total += database.load(partition.partition).await?.map_or(0, |(_, records)| records);
    }
    consumer.close().await?;
    Ok(total)
}

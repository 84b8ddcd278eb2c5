//! Refuses rows that would go to the wrong partition: a tombstone whose key is in another one, and a row without a
//! partition under `--keep-partitions`.
//!
//! A tombstone is a keyed null value under `--tombstones`, or for a topic that is compacted or has a key index.
//! The load's own values are in the partitions of their tombstones, so they never cause a refusal.
//!
//! Invariant: no row is rerouted. Only `jangbu key delete` sends a tombstone to where its key is.

use anyhow::{Context, bail};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use jangbu_cli::ProduceArgs;
use jangbu_client::{Client, Error, Partitioner};
use jangbu_formats::read::batches::Batch;
use jangbu_formats::read::input::Row;
use jangbu_terminal::explain::BadRow;
use jangbu_terminal::output;

use super::limits::TopicConfigs;
use crate::key::holders::{Holders, listed};

/// Keys that are looked up at once.
const CONCURRENCY: usize = 16;

pub(super) struct Placement<'a> {
    args: &'a ProduceArgs,
    /// The client and the topic's partition count, if a tombstone can miss its key.
    topic: Option<(&'a Client, usize)>,
    /// Opened at the first tombstone.
    holders: Option<Holders<'a>>,
}

impl<'a> Placement<'a> {
    /// Without a client, as in a dry run, tombstones are not checked.
    pub(super) async fn new(
        client: Option<&'a Client>,
        args: &'a ProduceArgs,
        configs: &TopicConfigs,
    ) -> anyhow::Result<Self> {
        let mut this = Self { args, topic: None, holders: None };
        let is_by_key = (args.tombstones || configs.is_keyed())
            && !args.keep_partitions
            && args.partition.is_none_or(|partition| partition < 0);
        if let Some(client) = client.filter(|_| is_by_key) {
            match client.topic(&args.topic).await {
                Ok(topic) if topic.partitions.len() > 1 => {
                    this.topic = Some((client, topic.partitions.len()));
                }
                Ok(_) | Err(Error::UnknownTopic { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(this)
    }

    /// Whether the flags announce rows that [`Placement::check`] may refuse. Other loads do not pay for a first pass.
    pub(super) fn needs_survey(&self) -> bool {
        self.args.keep_partitions || self.args.tombstones && self.topic.is_some()
    }

    pub(super) async fn check(&mut self, batch: &Batch) -> anyhow::Result<()> {
        if self.args.keep_partitions
            && let Some(row) = batch.rows.iter().find(|row| row.partition.is_none())
        {
            let reason = "the row has no partition to keep; omit --keep-partitions, or add --format if the export is \
                          piped CSV, and --schema if it was decoded";
            bail!(BadRow::new(&batch.name, row.line, reason));
        }
        self.check_tombstones(batch).await
    }

    async fn check_tombstones(&mut self, batch: &Batch) -> anyhow::Result<()> {
        let Some((client, count)) = self.topic else { return Ok(()) };
        let keys: Vec<_> = batch.rows.iter().filter_map(deleted_key).collect();
        if keys.is_empty() {
            return Ok(());
        }
        let args = self.args;
        let (topic, modulus) = (args.topic.as_str(), u32::try_from(count).unwrap_or(u32::MAX));
        let target = |key: &[u8]| Partitioner::Murmur2.partition(key, modulus);
        let unchecked =
            "cannot check that the tombstones reach their keys (--partition needs no check)";
        let holders = match self.holders.take() {
            Some(holders) => holders,
            None => {
                let is_elsewhere = |key: &[u8], partition: i32| partition != target(key);
                Holders::open(client, topic, count, &is_elsewhere, true).await.context(unchecked)?
            }
        };
        let holders = &*self.holders.insert(holders);
        let mut found = stream::iter(keys)
            .map(|(line, key)| async move { (line, key, holders.of(key).await) })
            .buffered(CONCURRENCY);
        while let Some((line, key, partitions)) = found.next().await {
            let (mut others, target) = (partitions.context(unchecked)?, target(key));
            others.remove(&target);
            if !others.is_empty() {
                bail!(output::visible(&format!(
                    "{}:{line}: the tombstone would go to partition {target}, but key {} is in {}; run `jangbu key \
                     delete {topic} KEY` to delete it everywhere, or choose one with --partition",
                    batch.name,
                    String::from_utf8_lossy(key),
                    listed(&others)
                )));
            }
        }
        Ok(())
    }
}

/// The line and the key of a tombstone that its key would place.
fn deleted_key(row: &Row) -> Option<(u64, &Bytes)> {
    let is_tombstone = row.record.value.is_none() && row.partition.is_none();
    row.record.key.as_ref().filter(|_| is_tombstone).map(|key| (row.line, key))
}

//! Writes redriven records and the progress through their letters in transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use jangbu_cli::redrive::RedriveArgs;
use jangbu_client::{
    Client, Compression, GroupMetadata, ProducerConfig, Record, TopicPartition, TransactionConfig,
    TransactionalProducer,
};

use super::letter::Source;
use crate::produce::transaction::{await_markers, cause};

/// A transaction ends at either. Read-committed consumers wait for it, and the others also see it if it aborts.
const OPEN_MAX: Duration = Duration::from_millis(500);
const RECORDS_MAX: u64 = 1000;

pub(super) struct Writer {
    client: Client,
    /// The transactional id, and the group that has the progress.
    id: String,
    /// `None` in a dry run.
    producer: Option<TransactionalProducer>,
    open_since: Option<Instant>,
    /// The share group, and the records that the next commit requeues for it.
    group: String,
    requeued: BTreeMap<TopicPartition, Vec<(i64, u16)>>,
    /// The partitions that a dry run has checked.
    checked: BTreeSet<TopicPartition>,
    sent: u64,
    committed: u64,
}

impl Writer {
    /// Fences any other run for the same group.
    pub(super) async fn new(client: &Client, id: &str, args: &RedriveArgs) -> anyhow::Result<Self> {
        // A record may have fitted its topic only compressed, and every client can read gzip.
        let config = TransactionConfig::new(id).with_producer(ProducerConfig {
            compression: Compression::Gzip,
            record_bytes_max: 128 << 20,
            ..ProducerConfig::default()
        });
        let producer = match args.dry_run {
            true => None,
            false => Some(client.transactional_producer(config).await.map_err(cause)?),
        };
        let (client, id) = (client.clone(), id.to_owned());
        let (group, requeued) = (args.group.clone(), BTreeMap::new());
        Ok(Self {
            client,
            id,
            producer,
            open_since: None,
            group,
            requeued,
            checked: BTreeSet::new(),
            sent: 0,
            committed: 0,
        })
    }

    async fn open(&mut self) -> anyhow::Result<Option<&mut TransactionalProducer>> {
        if let (Some(producer), None) = (&mut self.producer, self.open_since) {
            producer.begin().await.map_err(cause)?;
            self.open_since = Some(Instant::now());
        }
        Ok(self.producer.as_mut())
    }

    pub(super) async fn send(&mut self, to: &TopicPartition, record: Record) -> anyhow::Result<()> {
        let Some(producer) = self.open().await? else { return self.check(to, false).await };
        // With its old timestamp, retention could delete it at once.
        let record = Record { timestamp_ms: None, ..record };
        drop(producer.send_to(&to.topic, Some(to.partition), record).await.map_err(cause)?);
        self.sent += 1;
        Ok(())
    }

    pub(super) async fn requeue(&mut self, source: &Source) -> anyhow::Result<()> {
        if self.producer.is_none() {
            return self.check(&source.place, true).await;
        }
        let record = (source.offset, source.redrives.saturating_add(1));
        self.requeued.entry(source.place.clone()).or_default().push(record);
        self.sent += 1;
        Ok(())
    }

    /// Fails a dry run where the broker would refuse the records.
    async fn check(&mut self, to: &TopicPartition, only_group: bool) -> anyhow::Result<()> {
        if self.checked.insert(to.clone()) {
            self.client.check_redrive(&self.group, to, &self.id, only_group).await?;
        }
        Ok(())
    }

    pub(super) fn is_due(&self) -> bool {
        self.sent - self.committed >= RECORDS_MAX
            || self.open_since.is_some_and(|since| since.elapsed() >= OPEN_MAX)
    }

    /// Commits what was sent for the letters of `place` below `next`.
    pub(super) async fn commit(&mut self, place: &TopicPartition, next: i64) -> anyhow::Result<()> {
        let requeued = std::mem::take(&mut self.requeued);
        for (to, records) in &requeued {
            self.client.requeue_once(&self.group, to, records).await?;
        }
        let group = GroupMetadata::new(&self.id);
        self.open().await?;
        let Some(producer) = &mut self.producer else { return Ok(()) };
        let offsets = BTreeMap::from([(place.clone(), next)]);
        producer.send_offsets(&offsets, &group).await.map_err(cause)?;
        // Before the commit: records that the group still remembered after it would be skipped after a reset of the progress.
        for (to, records) in &requeued {
            self.client.forget_requeued(&self.group, to, records).await?;
        }
        producer.commit().await.map_err(cause)?;
        (self.open_since, self.committed) = (None, self.sent);
        Ok(())
    }

    /// Aborts what is not committed, and returns how many records are.
    pub(super) async fn close(&mut self) -> u64 {
        if let Some(producer) = &mut self.producer {
            // If the abort fails, the next run or the timeout ends the transaction.
            if self.open_since.is_none() || producer.abort().await.is_ok() {
                await_markers(&self.client, &self.id).await;
            }
        }
        self.committed
    }
}

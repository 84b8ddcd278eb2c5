//! One writer's work on a loaded table: read, commit, maintain.
//!
//! Invariants:
//! - The pending rows and deletes are exactly the records between the table's position and the session's.
//! - A commit follows a check that the topic is still the one that the table was read from.
//! - After an error the session is discarded, and the next one starts from what the table says.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jangbu_boxed::boxed;
use jangbu_client_core::{Received, TopicPartition};
use jangbu_columns::conform;
use tokio_util::sync::CancellationToken;

use crate::deletes::{Deleted, Deletes};
use crate::head::{Change, Head};
use crate::held::Held;
use crate::keys::Keys;
use crate::maintenance::Maintenance;
use crate::position::{Position, checksum};
use crate::rows::Rows;
use crate::settings::now_ms;
use crate::source::{Policy, Reader, Survey};
use crate::{Error, Mode, Result, Table, Until, history, layout};

/// The longest wait for records, and the time between looks at what else is due.
const TICK: Duration = Duration::from_millis(100);
const SURVEY_PERIOD: Duration = Duration::from_secs(2);
/// After this long without a survey, the cluster may have been replaced by a restored one.
const OUTAGE: Duration = Duration::from_secs(5);
/// The time between looks at the topic's configs, and at what others have done to an idle table.
const REFRESH_PERIOD: Duration = Duration::from_secs(30);
const GROUP_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Session<'a> {
    table: &'a Table,
    head: Head,
    policy: Policy,
    reader: Reader,
    /// After the pending records.
    position: Position,
    rows: Rows,
    latest: Option<Latest>,
    held: Held,
    maintenance: Maintenance,
    /// The newest survey, and when it ended.
    survey: (Survey, Instant),
    /// The oldest survey whose ends have not been read.
    goal: Survey,
    refreshed: Instant,
    /// Whether compaction may have removed tombstones that the table has not read.
    is_stale: bool,
    /// Whether the next commit replaces all files.
    is_refilling: bool,
    /// Completed rounds of commit and maintenance.
    pub(crate) cycles: u64,
}

/// The state of [`Mode::Latest`].
struct Latest {
    keys: Keys,
    /// The file of the pending rows.
    path: Option<Arc<str>>,
    deletes: Deletes,
}

impl<'a> Session<'a> {
    pub(crate) async fn open(table: &'a Table) -> Result<Self> {
        let Table { client, settings, .. } = table;
        let policy = Policy::of(client, &settings.topic).await?;
        let head = load_or_create(table, policy).await?;
        table.report.lock().note_table(&head);
        let survey = Survey::take(client, &settings.topic).await?;
        table.report.lock().note_lag(&head, &survey);
        history::check(&head, settings).await?;
        let known = head.position.clone().filter(|position| !position.refill);
        let is_refilling = known.is_none() && head.position.is_some();
        let latest = match head.mode {
            Mode::Append => None,
            Mode::Latest if is_refilling => Some(Keys::new(settings)),
            Mode::Latest => Some(Keys::load(&head, settings).await?),
        };
        let is_stale = head.mode == Mode::Latest
            && known.as_ref().is_some_and(|it| {
                it.rows > 0 && survey.time_ms - it.complete_ms > policy.tombstone_ms
            });
        let mut position = known.unwrap_or_else(|| Position {
            cluster_id: Some(survey.cluster_id.clone()),
            topic_id: survey.topic_id.clone(),
            partitions: history::cursors(&survey.starts),
            complete_ms: survey.time_ms,
            ..Position::default()
        });
        survey.check(&settings.topic, &position)?;
        position.skip_to(&survey.starts);
        let mut reader = Reader::new(client, settings, policy);
        reader.rewind(&position, &survey.starts);
        {
            let mut report = table.report.lock();
            report.note_gaps(&position);
            report.complete_ms.get_or_insert(position.complete_ms);
        }
        Ok(Self {
            table,
            policy,
            reader,
            position,
            rows: Rows::new(head.layout.clone(), head.mode),
            latest: latest.map(|keys| Latest { keys, path: None, deletes: Deletes::new() }),
            held: Held::new(settings),
            head,
            maintenance: Maintenance::default(),
            goal: survey.clone(),
            survey: (survey, Instant::now()),
            refreshed: Instant::now(),
            is_stale,
            is_refilling,
            cycles: 0,
        })
    }

    pub(crate) async fn run(&mut self, until: Until, stop: &CancellationToken) -> Result<()> {
        let tick = TICK.min(self.interval());
        let (mut ticked, mut cycled) = (Instant::now(), Instant::now());
        let mut has_caught_up = false;
        loop {
            let records = self.reader.poll(tick).await?;
            if self.survey.1.elapsed() > OUTAGE {
                // The records are read again, once the log has been verified.
                self.survey().await?;
            } else {
                self.add(&records).await?;
            }
            let is_at_goal =
                !has_caught_up && self.reader.has_reached(&self.position, &self.goal.ends);
            if ticked.elapsed() < tick && !is_at_goal {
                continue;
            }
            ticked = Instant::now();
            let interval = self.interval();
            self.reader.settle(&mut self.position)?;
            self.check_tombstones().await?;
            let has_reached = self.reader.has_reached(&self.position, &self.goal.ends);
            if has_reached {
                self.position.complete_ms = self.goal.time_ms;
                self.is_stale = false;
            }
            // Readers keep the old rows of a table that is filled again for as long as memory allows.
            let is_due = has_reached && (!has_caught_up || self.ends_idle_period())
                || cycled.elapsed() >= interval && !self.is_refilling;
            has_caught_up |= has_reached;
            if is_due || stop.is_cancelled() || self.survey.1.elapsed() >= SURVEY_PERIOD {
                self.survey().await?;
            }
            if has_reached {
                self.goal = self.survey.0.clone();
            }
            if stop.is_cancelled() {
                return if self.is_refilling { Ok(()) } else { self.commit().await };
            } else if until == Until::CaughtUp && has_caught_up {
                return self.cycle(Duration::MAX).await;
            } else if is_due {
                cycled = Instant::now();
                self.cycle(interval / 2).await?;
            }
        }
    }

    /// An idle table commits nothing, so its position's time ages. Whoever compares it with a pending record that has an old
    /// timestamp would find the table behind, so that record does not wait for the interval.
    fn ends_idle_period(&self) -> bool {
        self.head.position.as_ref().is_some_and(|committed| {
            self.position.complete_ms - committed.complete_ms > self.table.settings.behind_ms() / 2
                && committed.partitions != self.position.partitions
        })
    }

    /// A long interval must not delay an erasure.
    fn interval(&self) -> Duration {
        let interval = self.table.settings.interval;
        let erasure = Duration::from_millis(self.policy.erasure_ms.unsigned_abs());
        if self.latest.is_some() { interval.min(TICK.max(erasure / 16)) } else { interval }
    }

    async fn add(&mut self, records: &[Received]) -> Result<()> {
        let (table, mut count) = (self.table, 0);
        let bytes_max = table.settings.share(4);
        for received in records {
            let checksum = checksum(received);
            if !self.reader.accept(&mut self.position, received, checksum)? {
                continue;
            }
            count += 1;
            let is_row = match &mut self.latest {
                Some(latest) => latest.add(&self.head, received, self.rows.count(), checksum)?,
                None => self.held.lacks(&self.head, &mut self.position, received, checksum).await?,
            };
            if is_row && !self.rows.push(received, checksum, &table.resolver).await? {
                self.position.undecodable += 1;
            }
            if self.rows.bytes() >= bytes_max {
                self.flush().await?;
            }
        }
        table.report.lock().status.records_read += count;
        Ok(())
    }

    /// Commits in the middle of a poll's records, whose partitions must therefore not be rewound.
    #[boxed]
    async fn flush(&mut self) -> Result<()> {
        self.check_tombstones().await?;
        let topic = &self.table.settings.topic;
        Survey::take(&self.table.client, topic).await?.check(topic, &self.position)?;
        self.cycle(self.table.settings.interval / 2).await
    }

    /// Has the table filled again if it may have missed a tombstone.
    async fn check_tombstones(&mut self) -> Result<()> {
        if !(self.is_stale && self.reader.has_skipped) {
            return Ok(());
        }
        let position = Position { refill: true, ..self.head.position.clone().unwrap_or_default() };
        self.head.commit(Change::default(), position, &self.head.layout.clone()).await?;
        Err(Error::Conflict)
    }

    async fn survey(&mut self) -> Result<()> {
        let Table { client, settings, report, .. } = self.table;
        let survey = Survey::take(client, &settings.topic).await?;
        survey.check(&settings.topic, &self.position)?;
        if survey.starts.len() > self.reader.partitions() || self.survey.1.elapsed() > OUTAGE {
            self.position.skip_to(&survey.starts);
            self.reader.rewind(&self.position, &survey.starts);
        }
        report.lock().note_lag(&self.head, &survey);
        self.survey = (survey, Instant::now());
        Ok(())
    }

    /// Commits what is pending, and then maintains the table for about `time`.
    #[boxed]
    async fn cycle(&mut self, time: Duration) -> Result<()> {
        let Table { client, settings, report, .. } = self.table;
        self.commit().await?;
        if self.refreshed.elapsed() >= REFRESH_PERIOD {
            self.policy = Policy::of(client, &settings.topic).await?;
            self.policy.check(&settings.topic, self.head.mode)?;
            let current = self.head.destination.load().await?.map(|(location, _)| location);
            if current.as_ref() != Some(&self.head.version.location) {
                return Err(Error::Conflict);
            }
            self.refreshed = Instant::now();
        }
        let keys = self.latest.as_mut().map(|latest| &mut latest.keys);
        self.maintenance.run(&mut self.head, keys, settings, self.policy, time).await?;
        self.cycles += 1;
        let mut report = report.lock();
        report.note_table(&self.head);
        report.failure = None;
        Ok(())
    }

    #[boxed]
    async fn commit(&mut self) -> Result<()> {
        let is_current = self.head.position.as_ref().is_some_and(|committed| {
            committed.partitions == self.position.partitions && !committed.refill
        });
        if is_current {
            return Ok(());
        }
        if self.head.mode == Mode::Append && self.reader.has_skipped {
            // Compaction may have been turned on since the policy was read.
            let topic = &self.table.settings.topic;
            Policy::of(&self.table.client, topic).await?.check(topic, Mode::Append)?;
        }
        let Position { overlap, partitions, .. } = &mut self.position;
        if overlap.take_if(|overlap| overlap.is_behind(partitions)).is_some() {
            self.held = Held::new(&self.table.settings);
        }
        let mut change = Change::default();
        if self.is_refilling {
            change.removed = self.head.files().map(|file| Arc::clone(&file.path)).collect();
        }
        let fields = self.rows.layout.fields();
        let schema = layout::arrow(&fields);
        for (day, batches) in self.rows.take()? {
            let named = self.latest.as_mut().and_then(|latest| latest.path.take());
            let path = named.unwrap_or_else(|| self.head.new_path("data", "parquet").into());
            let mut output = self.head.output(path, day, &fields)?;
            for mut batch in batches {
                if *batch.schema_ref() != schema {
                    batch = conform(&batch, &fields).map_err(Error::unwritable)?;
                }
                output.write(&batch)?;
                tokio::task::yield_now().await;
            }
            change.added.push(self.head.upload(output).await?);
        }
        if let Some(latest) = &mut self.latest {
            self.position.digest = latest.keys.digest;
            if !latest.deletes.is_empty() {
                change.added.push(self.head.upload_deletes(&latest.deletes, None).await?);
            }
            for (path, new) in std::mem::take(&mut latest.deletes) {
                let all =
                    self.head.deletes.entry(path).or_insert_with(|| Deleted::since(new.since_ms));
                new.rows().for_each(|row| all.insert(row));
            }
        }
        self.head.commit(change, self.position.clone(), &self.rows.layout).await?;
        self.is_refilling = false;
        {
            let mut report = self.table.report.lock();
            report.note_table(&self.head);
            report.note_lag(&self.head, &self.survey.0);
        }
        copy_to_group(self.table, &self.position).await;
        Ok(())
    }
}

impl Latest {
    /// Deletes the key's row. Returns whether the record becomes the pending row number `row`.
    fn add(&mut self, head: &Head, received: &Received, row: usize, checksum: i32) -> Result<bool> {
        let is_row = received.record.value.is_some();
        if is_row && self.path.is_none() {
            let path: Arc<str> = head.new_path("data", "parquet").into();
            self.keys.begin(Arc::clone(self.path.insert(path)));
        }
        let old = match &received.record.key {
            Some(key) if is_row => self.keys.insert(received.partition, key, row, checksum)?,
            Some(key) => self.keys.remove(received.partition, key)?,
            None => None,
        };
        if let Some((path, row)) = old {
            self.deletes.entry(path).or_insert_with(|| Deleted::since(now_ms())).insert(row);
        }
        Ok(is_row)
    }
}

async fn load_or_create(table: &Table, policy: Policy) -> Result<Head> {
    let Table { destination, settings, .. } = table;
    let found = Head::load(destination, settings).await?;
    let mode = found.as_ref().map(|head| head.mode).or(settings.mode).unwrap_or(Mode::Append);
    policy.check(&settings.topic, mode)?;
    if mode == Mode::Latest && settings.retention.is_some() {
        return Err(Error::Invalid(
            "a table in the mode latest has no retention of its own".into(),
        ));
    }
    let head = match found {
        Some(head) => head,
        None => {
            destination.create(layout::creation(&settings.topic, mode)).await?;
            Head::load(destination, settings).await?.ok_or(Error::Conflict)?
        }
    };
    if head.position.is_none() {
        // A catalog need not create the directory that it assigns.
        head.store.create_directory().await?;
    }
    Ok(head)
}

/// For tools that watch the lag of groups. Nothing depends on it.
async fn copy_to_group(table: &Table, position: &Position) {
    let topic: Arc<str> = table.settings.topic.as_str().into();
    let offsets: BTreeMap<_, _> = ((0..).zip(&position.partitions))
        .map(|(partition, cursor)| {
            (TopicPartition::new(Arc::clone(&topic), partition), cursor.next)
        })
        .collect();
    let group = format!("jangbu-table-{topic}");
    let copied = tokio::time::timeout(GROUP_TIMEOUT, table.client.commit_offsets(&group, &offsets));
    if let Ok(Err(error)) = copied.await {
        jangbu_log::debug!(group, %error, "cannot copy the table's position to its group");
    }
}

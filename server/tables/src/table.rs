//! The operations on one table.

use std::fmt;
use std::time::{Duration, Instant};

use jangbu_boxed::boxed;
use jangbu_client_core::Client;
use jangbu_client_core::schema::Registry;
use jangbu_diagnostics::table::{TableState, TableStatus};
use jangbu_external::resolver::Resolver;
use jangbu_panics::sync::Mutex;
use tokio_util::sync::CancellationToken;

use crate::head::Head;
use crate::position::checksum;
use crate::source::{Policy, Reader, Survey, index};
use crate::status::Report;
use crate::sync::Session;
use crate::{Destination, Error, Result, Settings, history};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(15);
/// How long a sync that should end retries an outage, and [`Table::inspect`] waits for records.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a sync that is told to stop may take for its last commit.
const STOP_TIME: Duration = Duration::from_secs(20);
/// Conflicts in a row that count as a failure. A single one is another program's maintenance, or a change of owner.
const CONFLICTS_MAX: u32 = 8;

/// When a sync ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// The table has the records that were committed when the sync started.
    CaughtUp,
    /// It is told to stop, or meets an error that a retry does not change.
    Stopped,
}

/// A topic's table. Any number of processes may sync it at once, although only one makes progress at a time.
pub struct Table {
    pub(crate) client: Client,
    /// `None` if the cluster has no registry. An error says why its registry cannot be used.
    pub(crate) resolver: Result<Option<Resolver>, String>,
    pub(crate) destination: Destination,
    pub(crate) settings: Settings,
    pub(crate) report: Mutex<Report>,
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Table").field(&self.destination).finish()
    }
}

impl Table {
    /// Sends no request. `registry` is `None` if the cluster has none. An error in it ends a sync at the first value with a schema.
    pub fn new(
        client: Client,
        registry: Result<Option<Registry>, String>,
        destination: Destination,
        settings: Settings,
    ) -> Self {
        let mut report = Report::default();
        report.status.topic.clone_from(&settings.topic);
        report.status.mode = settings.mode.map(|mode| mode.to_string()).unwrap_or_default();
        report.status.location = destination.describe();
        let resolver = registry.map(|registry| registry.map(Resolver::new));
        Self { client, resolver, destination, settings, report: Mutex::new(report) }
    }

    /// The status of the running or finished sync.
    pub fn status(&self) -> TableStatus {
        self.report.lock().status(&self.settings)
    }

    /// Creates the table if necessary, and adds the records that it lacks. On `stop` it commits what it has read.
    /// A gap is no error: the status has it. The future may be dropped at any point.
    ///
    /// # Errors
    /// [`Error::Stopped`], an error that is not transient, or with [`Until::CaughtUp`] an outage that lasts.
    #[boxed]
    pub async fn sync(&self, until: Until, stop: &CancellationToken) -> Result<()> {
        let overdue = async {
            stop.cancelled().await;
            tokio::time::sleep(STOP_TIME).await;
        };
        tokio::select! {
            result = self.retry(until, stop) => result,
            () = overdue => Err(Error::Unavailable("the last commit timed out; the next sync reads its records again".into())),
        }
    }

    async fn retry(&self, until: Until, stop: &CancellationToken) -> Result<()> {
        let (mut failures, mut since) = (0, Instant::now());
        loop {
            let opened = tokio::select! {
                opened = Session::open(self) => opened,
                () = stop.cancelled() => return Ok(()),
            };
            let (result, has_advanced) = match opened {
                Ok(mut session) => (session.run(until, stop).await, session.cycles > 0),
                Err(error) => (Err(error), false),
            };
            let Err(error) = result else { return Ok(()) };
            if has_advanced || failures == 0 {
                (failures, since) = (0, Instant::now());
            }
            failures += 1;
            // Opening the table again tells what these two mean.
            let is_expected = matches!(
                error,
                Error::Conflict | Error::Client(jangbu_client_core::Error::OffsetOutOfRange { .. })
            ) && failures < CONFLICTS_MAX;
            if !is_expected {
                self.report.lock().note_failure(&error);
                if !error.is_transient() || until == Until::CaughtUp && since.elapsed() > PATIENCE {
                    return Err(error);
                }
                let topic = &self.settings.topic;
                jangbu_log::warn!(topic, %error, "cannot update the table; retrying");
            }
            // At random, so that two writers fall out of step.
            let jitter = u32::from(uuid::Uuid::new_v4().as_bytes()[0]);
            let backoff = (BACKOFF_MIN * (1 << failures.min(8))).min(BACKOFF_MAX);
            tokio::select! {
                () = tokio::time::sleep(backoff * (256 + jitter) / 512) => {}
                () = stop.cancelled() => return Ok(()),
            }
        }
    }

    /// Compares the table with its topic, and changes nothing. A stop is a state, not an error.
    ///
    /// # Errors
    /// If there is no table, or it or the topic cannot be read.
    #[boxed]
    pub async fn inspect(&self) -> Result<TableStatus> {
        self.inspect_head(&self.existing().await?).await
    }

    /// Continues after a stop, or accepts the gaps. Returns whether there was either.
    ///
    /// An `append` table keeps its rows; the next sync reads the whole log, and adds the records that it lacks. A `latest` table is
    /// filled again by the next sync.
    ///
    /// # Errors
    /// As [`Self::inspect`], and [`Error::Conflict`] if another writer keeps committing.
    #[boxed]
    pub async fn resume(&self) -> Result<bool> {
        let mut conflicts = 0;
        loop {
            let mut head = self.existing().await?;
            let state = self.inspect_head(&head).await?.state;
            if !matches!(state, TableState::Stopped | TableState::Gap) {
                return Ok(false);
            }
            match history::resume(self, &mut head, state == TableState::Stopped).await {
                Err(Error::Conflict) if conflicts < CONFLICTS_MAX => conflicts += 1,
                Err(error) => return Err(error),
                Ok(()) => {
                    let survey = Survey::take(&self.client, &self.settings.topic).await?;
                    let mut report = self.report.lock();
                    report.note_table(&head);
                    report.note_lag(&head, &survey);
                    report.failure = None;
                    return Ok(true);
                }
            }
        }
    }

    async fn existing(&self) -> Result<Head> {
        let missing =
            || Error::Invalid(format!("there is no table at {}", self.destination.describe()));
        Head::load(&self.destination, &self.settings).await?.ok_or_else(missing)
    }

    async fn inspect_head(&self, head: &Head) -> Result<TableStatus> {
        let mut report = Report::default();
        report.status.topic.clone_from(&self.settings.topic);
        report.note_table(head);
        let survey = Survey::take(&self.client, &self.settings.topic).await?;
        report.note_lag(head, &survey);
        match self.compare(head, &survey, &mut report).await {
            Err(error @ Error::Stopped(_)) => report.note_failure(&error),
            compared => compared?,
        }
        Ok(report.status(&self.settings))
    }

    /// Reads each partition up to its first record that the table lacks.
    async fn compare(&self, head: &Head, survey: &Survey, report: &mut Report) -> Result<()> {
        let Some(mut position) = head.position.clone().filter(|it| !it.refill) else {
            return Ok(());
        };
        history::check(head, &self.settings).await?;
        survey.check(&self.settings.topic, &position)?;
        position.skip_to(&survey.starts);
        report.note_gaps(&position);
        let policy = Policy::of(&self.client, &self.settings.topic).await?;
        policy.check(&self.settings.topic, head.mode)?;
        let mut reader = Reader::new(&self.client, &self.settings, policy);
        reader.rewind(&position, &survey.starts);
        let (mut ends, mut oldest_ms) = (survey.ends.clone(), survey.time_ms);
        let mut progress = Instant::now();
        while !reader.has_reached(&position, &ends) {
            if progress.elapsed() > PATIENCE {
                return Err(Error::Unavailable("the topic's records cannot be fetched".into()));
            }
            for received in reader.poll(Duration::from_millis(50)).await? {
                progress = Instant::now();
                if reader.accept(&mut position, &received, checksum(&received))? {
                    oldest_ms = oldest_ms.min(received.record.timestamp_ms.unwrap_or(0));
                    ends[index(received.partition)] = 0;
                    reader.pause(received.partition);
                }
            }
            reader.settle(&mut position)?;
        }
        // An idle table commits nothing, so the time of its position may be long before the first record that it lacks.
        report.complete_ms = report.complete_ms.max(Some(oldest_ms));
        Ok(())
    }
}

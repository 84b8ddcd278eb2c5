//! ManageBackup: restore points and topic restores. `server/base/proto/admin.proto` defines the messages.
//!
//! Each call starts a job on one broker and polls it, so the request timeout does not limit the work.
//!
//! Not here: the backup's status, which is part of the cluster's health (`health/backup.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_wire::protobuf;
use jangbu_wire::protobuf::admin::backup_request::Action;
use jangbu_wire::protobuf::admin::{BackupRequest, BackupResponse, Outcome, PolicyChange};
use prost::Message;

use crate::connection::Connection;
use crate::{Client, Error, Result};

const KEY: i16 = 10_003;
const NAME: &str = "ManageBackup";
/// The field numbers that lead to the descriptions of damaged objects and to positions, and how many of them are decoded.
const DAMAGED: &[u32] = &[6, 3, 5];
const POSITIONS: &[u32] = &[6, 8];
const DAMAGED_MAX: usize = 1 << 16;
/// How often a job is started again after its broker has failed.
const RESTARTS_MAX: u32 = 2;

/// A consistent state of the cluster in its object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct RestorePoint {
    /// Later points have higher ids, whatever the clocks do.
    pub id: u64,
    /// Milliseconds since the Unix epoch. Restoring to this time selects exactly this point.
    pub time_ms: i64,
    /// `false` if a restore of the cluster would have gaps: it is incomplete, or known to need a damaged or missing object.
    pub is_restorable: bool,
    /// `false` if it lacks the end of a partition that had no leader.
    pub is_complete: bool,
}

/// The result of [`Client::restore_point_positions`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PointPositions {
    /// The point that they are from.
    pub point: RestorePoint,
    /// By consumer group and partition, the committed offset.
    pub groups: BTreeMap<String, BTreeMap<i32, i64>>,
    /// By share group and partition, the first offset that was parked or not finished.
    pub queues: BTreeMap<String, BTreeMap<i32, i64>>,
    /// What the point lacks of `__consumer_offsets`, described. Some positions may then be older than the point.
    pub gaps: Option<String>,
}

/// A change of the backup's policy. What is not set stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupChange {
    /// How long restore points are kept.
    pub retention: Option<Duration>,
    /// The age from which points are thinned to one a day; zero keeps all.
    pub keep_hourly: Option<Duration>,
    /// The URL that the brokers now run with, although it lacks tiered records or a broker is down.
    pub object_store: Option<String>,
    /// Forgets the policy, once the brokers run without an object store.
    pub turns_off: bool,
    /// Lets a shorter window or a clock step take effect without its delay.
    pub skips_delay: bool,
}

/// How far a job has come. Each call states the unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupProgress {
    /// The finished work.
    pub done: u64,
    /// All of it, or 0 while that is unknown.
    pub total: u64,
}

/// The result of [`Client::verify_backup`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupVerification {
    /// The restore points that were checked.
    pub points: u64,
    /// The objects that they need.
    pub objects: u64,
    /// The bytes that were read.
    pub bytes: u64,
    /// How many objects are missing or damaged.
    pub damaged_count: u64,
    /// The name and the fault of the first 1,000 of them.
    pub damaged: Vec<String>,
}

/// What [`Client::restore_topic_with`] leaves out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// The records whose objects are lost. The topic's objects are then read twice.
    pub allows_gaps: bool,
    /// The groups' positions, which a topic gets back if it keeps its name.
    pub skips_positions: bool,
}

/// The result of [`Client::restore_topic`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoredTopic {
    /// The point that it was restored from.
    pub point: RestorePoint,
    /// Its partition count.
    pub partitions: u32,
    /// The ranges of offsets that it lacks, described.
    pub gaps: Vec<String>,
    /// Whether the groups have their positions in it. Not under a new name, nor below metadata version 14.
    pub has_positions: bool,
}

impl Client {
    /// The restore points, oldest first. It needs Alter on the cluster.
    ///
    /// # Errors
    /// [`Error::Unsupported`] with Kafka. [`Error::Broker`] with `InvalidConfig` without an object store,
    /// and with `KafkaStorageError` if the store fails.
    pub async fn restore_points(&self) -> Result<Vec<RestorePoint>> {
        let outcome = self.run_job(request(Action::List), "list restore points", |_| {}).await?;
        Ok(points(&outcome).collect())
    }

    /// Writes a restore point with everything acknowledged so far, and returns once it is complete. Progress counts records.
    ///
    /// # Errors
    /// As [`Client::restore_points`], also if the point lacks records whose objects are lost.
    pub async fn back_up(&self, progress: impl FnMut(BackupProgress)) -> Result<RestorePoint> {
        point(&self.run_job(request(Action::Now), "write a restore point", progress).await?)
    }

    /// Changes the backup's policy, and writes a restore point unless it turns backups off. Progress counts records.
    ///
    /// # Errors
    /// As [`Client::restore_points`].
    pub async fn configure_backup(
        &self,
        change: &BackupChange,
        progress: impl FnMut(BackupProgress),
    ) -> Result<()> {
        let change = Some(PolicyChange {
            retention_ms: change.retention.map(millis),
            hourly_ms: change.keep_hourly.map(millis),
            store: change.object_store.clone(),
            turns_off: change.turns_off,
            skips_delay: change.skips_delay,
        });
        let request = BackupRequest { change, ..request(Action::Configure) };
        self.run_job(request, "configure the backup", progress).await.map(drop)
    }

    /// Makes this cluster the writer of a backup that another copy of it has continued, and writes a restore point. The other's
    /// points expire with the window, and its tiered records with them. Progress counts records.
    ///
    /// # Errors
    /// As [`Client::restore_points`], also if the other copy is running.
    #[doc(hidden)]
    pub async fn take_over_backup(
        &self,
        progress: impl FnMut(BackupProgress),
    ) -> Result<RestorePoint> {
        point(&self.run_job(request(Action::TakeOver), "take over the backup", progress).await?)
    }

    /// Stops reporting the known damage, and gives up the tiered records whose objects are lost, which consumers then skip.
    /// Returns a whole restore point, and a description of those records. Progress counts records.
    ///
    /// # Errors
    /// As [`Client::restore_points`].
    pub async fn accept_backup_loss(
        &self,
        progress: impl FnMut(BackupProgress),
    ) -> Result<(RestorePoint, Option<String>)> {
        let outcome =
            self.run_job(request(Action::AcceptLoss), "accept the loss", progress).await?;
        Ok((point(&outcome)?, Some(outcome.gaps).filter(|gaps| !gaps.is_empty())))
    }

    /// Has a broker read and check every object that a restore point needs. Progress counts bytes.
    ///
    /// # Errors
    /// As [`Client::restore_points`]. Damage is a result, not an error.
    pub async fn verify_backup(
        &self,
        progress: impl FnMut(BackupProgress),
    ) -> Result<BackupVerification> {
        let outcome = self.run_job(request(Action::Verify), "verify the backup", progress).await?;
        let found = outcome.verification.ok_or_else(|| malformed("no verification"))?;
        Ok(BackupVerification {
            points: found.points,
            objects: found.objects,
            bytes: found.bytes,
            damaged_count: found.damaged_count,
            damaged: found.damaged,
        })
    }

    /// Creates the topic `new_name` from `topic` in the newest point at or before `time_ms`, or else in the newest point that has
    /// it. It also needs Read on `topic` and Create on `new_name`. Retention and compaction of the new topic begin after
    /// `pause_retention`. Progress counts the bytes of all replicas.
    ///
    /// # Errors
    /// As [`Client::restore_points`], and [`Error::Broker`] with `TopicAlreadyExists`, or `UnknownTopicOrPartition` without such a point.
    /// Without `time_ms`, `InvalidRequest` lists the topics if several had the name. A restore that has begun continues if the connection is lost.
    pub async fn restore_topic(
        &self,
        topic: &str,
        new_name: &str,
        time_ms: Option<i64>,
        pause_retention: Duration,
        progress: impl FnMut(BackupProgress),
    ) -> Result<RestoredTopic> {
        let options = RestoreOptions::default();
        self.restore_topic_with(topic, new_name, time_ms, pause_retention, options, progress).await
    }

    /// As [`Client::restore_topic`], without the records whose objects are lost. It reads the topic's objects twice.
    ///
    /// # Errors
    /// As [`Client::restore_topic`].
    pub async fn restore_topic_with_gaps(
        &self,
        topic: &str,
        new_name: &str,
        time_ms: Option<i64>,
        pause_retention: Duration,
        progress: impl FnMut(BackupProgress),
    ) -> Result<RestoredTopic> {
        let options = RestoreOptions { allows_gaps: true, skips_positions: false };
        self.restore_topic_with(topic, new_name, time_ms, pause_retention, options, progress).await
    }

    /// As [`Client::restore_topic`], without what `options` leaves out.
    ///
    /// # Errors
    /// As [`Client::restore_topic`].
    pub async fn restore_topic_with(
        &self,
        topic: &str,
        new_name: &str,
        time_ms: Option<i64>,
        pause_retention: Duration,
        options: RestoreOptions,
        progress: impl FnMut(BackupProgress),
    ) -> Result<RestoredTopic> {
        let request = BackupRequest {
            topic: topic.to_owned(),
            new_name: new_name.to_owned(),
            time_ms,
            pause_retention_ms: millis(pause_retention),
            allows_gaps: options.allows_gaps,
            skips_positions: options.skips_positions,
            ..request(Action::RestoreTopic)
        };
        let what = format!("restore topic {}", request.topic);
        let outcome = self.run_job(request, &what, progress).await?;
        let gaps = outcome.gaps.lines().take(DAMAGED_MAX).map(str::to_owned).collect();
        let (partitions, has_positions) = (outcome.partitions, outcome.has_positions);
        Ok(RestoredTopic { point: point(&outcome)?, partitions, gaps, has_positions })
    }

    /// How far the groups and queues had come in `topic`, as of the point that [`Client::restore_topic`] uses for `time_ms`.
    /// It omits the groups that the caller may not describe. [`Client::commit_offsets`] and [`Client::reset_share_offsets`] restore them.
    ///
    /// # Errors
    /// As [`Client::restore_topic`]. `InvalidRequest` if the topic `restored_as` does not come from a restore.
    pub async fn restore_point_positions(
        &self,
        topic: &str,
        time_ms: Option<i64>,
        restored_as: Option<&str>,
    ) -> Result<PointPositions> {
        let (name, new_name) = (topic.to_owned(), restored_as.unwrap_or_default().to_owned());
        let request =
            BackupRequest { topic: name, new_name, time_ms, ..request(Action::Positions) };
        let outcome =
            self.run_job(request, &format!("read the positions in {topic}"), |_| {}).await?;
        let (point, gaps) = (point(&outcome)?, Some(outcome.gaps).filter(|gaps| !gaps.is_empty()));
        let mut found =
            PointPositions { point, groups: BTreeMap::new(), queues: BTreeMap::new(), gaps };
        for position in outcome.positions {
            let kind = if position.is_queue { &mut found.queues } else { &mut found.groups };
            kind.entry(position.group).or_default().insert(position.partition, position.offset);
        }
        Ok(found)
    }

    /// Abandons the unfinished restore that would create the topic `name`.
    ///
    /// # Errors
    /// As [`Client::restore_topic`].
    pub async fn cancel_topic_restore(&self, name: &str) -> Result<()> {
        let (topic, new_name) = (name.to_owned(), name.to_owned());
        let request = BackupRequest { topic, new_name, ..request(Action::CancelRestore) };
        self.run_job(request, &format!("cancel the restore of {name}"), |_| {}).await.map(drop)
    }

    async fn run_job(
        &self,
        request: BackupRequest,
        what: &str,
        mut progress: impl FnMut(BackupProgress),
    ) -> Result<Outcome> {
        // A second restore could not tell the topic of the first from someone else's.
        let mut restarts = if request.action() == Action::RestoreTopic { 0 } else { RESTARTS_MAX };
        loop {
            let connection = self.cluster().any().await?;
            match follow(&connection, request.clone(), what, &mut progress).await {
                Err(Error::Disconnected { .. } | Error::Timeout { .. }) if restarts > 0 => {
                    restarts -= 1;
                }
                ended => return ended.map_err(|error| error.asking(|| what.to_owned())),
            }
        }
    }
}

/// Polls a job to its end. The broker delays each response, which sets the pace.
async fn follow(
    connection: &Connection,
    mut request: BackupRequest,
    what: &str,
    progress: &mut impl FnMut(BackupProgress),
) -> Result<Outcome> {
    loop {
        let body = connection.call_own(KEY, NAME, &request.encode_to_vec()).await?;
        if protobuf::count(&body, &[DAMAGED, POSITIONS]).is_none_or(|count| count > DAMAGED_MAX) {
            return Err(malformed("invalid message, or too many damaged objects"));
        }
        let response = BackupResponse::decode(body).map_err(malformed)?;
        let code = i16::try_from(response.error_code).unwrap_or(-1);
        Error::check(code, response.error_message.as_deref(), || what.to_owned())?;
        match (response.outcome, response.job) {
            (Some(outcome), _) => return Ok(outcome),
            (None, 0) => return Err(malformed("no job")),
            (None, job) => request.job = job,
        }
        progress(BackupProgress { done: response.done, total: response.total });
    }
}

fn request(action: Action) -> BackupRequest {
    BackupRequest { action: action.into(), ..BackupRequest::default() }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn points(outcome: &Outcome) -> impl Iterator<Item = RestorePoint> {
    let ids = outcome.ids.iter().copied().chain(std::iter::repeat(0));
    ids.zip(&outcome.times_ms).map(|(id, &time_ms)| RestorePoint {
        id,
        time_ms,
        is_restorable: outcome.unrestorable.binary_search(&id).is_err(),
        is_complete: outcome.incomplete.binary_search(&id).is_err(),
    })
}

fn point(outcome: &Outcome) -> Result<RestorePoint> {
    points(outcome).next().ok_or_else(|| malformed("no restore point"))
}

fn malformed(reason: impl ToString) -> Error {
    Error::malformed("the ManageBackup response", reason)
}

//! ManageBackup: restore points and topic restores. `server/base/proto/admin.proto` defines the messages.
//!
//! Each call starts a job on one broker and polls it, so the request timeout does not limit the work.
//!
//! Not here: the backup's status, which is part of the cluster's health (`health/backup.rs`).

use std::time::Duration;

use jangbu_wire::protobuf;
use jangbu_wire::protobuf::admin::backup_request::Action;
use jangbu_wire::protobuf::admin::{BackupRequest, BackupResponse, Outcome};
use prost::Message;

use crate::connection::Connection;
use crate::{Client, Error, Result};

const KEY: i16 = 10_003;
const NAME: &str = "ManageBackup";
/// The field numbers that lead to the descriptions of damaged objects, and how many of them are decoded.
const DAMAGED: &[u32] = &[6, 3, 5];
const DAMAGED_MAX: usize = 1 << 16;
/// How often a job is started again after its broker has failed.
const RESTARTS_MAX: u32 = 2;

/// A consistent state of the cluster in its object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct RestorePoint {
    /// Milliseconds since the Unix epoch. Restoring to this time selects exactly this point.
    pub time_ms: i64,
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

/// The result of [`Client::restore_topic`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoredTopic {
    /// The point that it was restored from.
    pub point: RestorePoint,
    /// Its partition count.
    pub partitions: u32,
}

impl Client {
    /// The restore points, oldest first. It needs Alter on the cluster.
    ///
    /// # Errors
    /// [`Error::Unsupported`] with Kafka and earlier releases. [`Error::Broker`] with `InvalidConfig` without an object store,
    /// and with `KafkaStorageError` if the store fails.
    pub async fn restore_points(&self) -> Result<Vec<RestorePoint>> {
        let outcome = self.run_job(request(Action::List), "list restore points", |_| {}).await?;
        Ok(outcome.times_ms.into_iter().map(|time_ms| RestorePoint { time_ms }).collect())
    }

    /// Writes a restore point with everything acknowledged so far, and returns once it is complete. Progress counts records.
    ///
    /// # Errors
    /// As [`Client::restore_points`].
    pub async fn back_up(&self, progress: impl FnMut(BackupProgress)) -> Result<RestorePoint> {
        point(&self.run_job(request(Action::Now), "write a restore point", progress).await?)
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
    /// it. It also needs Read on `topic` and Create on `new_name`. Time-based retention of the new topic begins after
    /// `pause_retention`. Progress counts the bytes of all replicas.
    ///
    /// # Errors
    /// As [`Client::restore_points`], and [`Error::Broker`] with `TopicAlreadyExists`, or `UnknownTopicOrPartition` without such a point.
    /// A restore that has begun continues if the connection is lost.
    pub async fn restore_topic(
        &self,
        topic: &str,
        new_name: &str,
        time_ms: Option<i64>,
        pause_retention: Duration,
        progress: impl FnMut(BackupProgress),
    ) -> Result<RestoredTopic> {
        let request = BackupRequest {
            topic: topic.to_owned(),
            new_name: new_name.to_owned(),
            time_ms,
            pause_retention_ms: u64::try_from(pause_retention.as_millis()).unwrap_or(u64::MAX),
            ..request(Action::RestoreTopic)
        };
        let outcome = self.run_job(request, &format!("restore topic {topic}"), progress).await?;
        Ok(RestoredTopic { point: point(&outcome)?, partitions: outcome.partitions })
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
        if protobuf::count(&body, &[DAMAGED]).is_none_or(|count| count > DAMAGED_MAX) {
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

fn point(outcome: &Outcome) -> Result<RestorePoint> {
    let time_ms = *outcome.times_ms.first().ok_or_else(|| malformed("no restore point"))?;
    Ok(RestorePoint { time_ms })
}

fn malformed(reason: impl ToString) -> Error {
    Error::malformed("the ManageBackup response", reason)
}

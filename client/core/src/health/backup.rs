//! The state of the cluster's backup, and its check. The cluster serves without a backup, so no finding is critical.

use std::time::Duration;

use jangbu_wire::protobuf::health::Backup;

use super::HealthStatus::{Notice, Warning};
use super::brokers::about_vitals;
use super::view::View;
use super::{ClusterHealth, HealthFinding};
use crate::{Error, ErrorCode, RestorePoint, Result};

/// The state of a cluster's continuous backup.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupStatus {
    /// The URL of the object store.
    pub store: String,
    /// The time between restore points.
    pub interval: Duration,
    /// How long they are kept.
    pub retention: Duration,
    /// The newest one and its age.
    pub newest: Option<(RestorePoint, Duration)>,
    /// Whether a newer one should exist by now.
    pub is_overdue: bool,
    /// Why the last attempt to write one failed.
    pub last_error: Option<String>,
    /// Missing and damaged objects that the last verification or recent reads found.
    pub damaged_objects: u64,
    /// The findings of the health check `backup`.
    pub findings: Vec<HealthFinding>,
}

impl ClusterHealth {
    /// The state of the backup; `None` if no broker has an object store.
    ///
    /// # Errors
    /// [`Error::Unsupported`] with Kafka and earlier releases, and [`Error::Broker`] while all brokers are starting.
    pub fn backup(&self) -> Result<Option<BackupStatus>> {
        let view = &self.view;
        if view.vitals().all(|(_, vitals)| vitals.backup.is_none()) {
            if !view.snapshot.waiting_for.is_empty() {
                return Err(Error::refused("describe the backup", ErrorCode::BrokerNotAvailable));
            }
            let broker = format!("broker {}", view.snapshot.node);
            return Err(Error::Unsupported { about: None, broker, api: "ManageBackup" });
        }
        Ok(freshest(view).map(|backup| BackupStatus {
            store: backup.store.clone(),
            interval: Duration::from_millis(backup.interval_ms),
            retention: Duration::from_millis(backup.retention_ms),
            newest: backup
                .newest_point_ms
                .map(|time_ms| (RestorePoint { time_ms }, Duration::from_millis(backup.age_ms))),
            is_overdue: backup.is_overdue,
            last_error: backup.last_error.clone(),
            damaged_objects: reports(view).map(|it| it.damaged_objects).max().unwrap_or(0),
            findings: check(view),
        }))
    }
}

fn reports(view: &View) -> impl Iterator<Item = &Backup> {
    let reports = view.vitals().filter_map(|(_, vitals)| vitals.backup.as_ref());
    reports.filter(|backup| !backup.store.is_empty())
}

/// A broker that has just started or was cut off may not know the newest point or error.
fn freshest(view: &View) -> Option<&Backup> {
    reports(view).max_by_key(|it| (it.newest_point_ms, it.last_error.is_some(), it.age_ms))
}

pub(super) fn check(view: &View) -> Vec<HealthFinding> {
    let Some(backup) = freshest(view) else { return Vec::new() };
    let unset = (Warning, "no object store is set", "give every broker the same --object-store");
    let unset =
        about_vitals(view, unset, |v| v.backup.as_ref()?.store.is_empty().then(String::new));
    [damage(view), delay(backup), unset].into_iter().flatten().collect()
}

fn delay(backup: &Backup) -> Option<HealthFinding> {
    let age = match backup.age_ms / 1000 {
        seconds @ ..300 => format!("{seconds} s"),
        seconds @ 300..18_000 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    };
    let state = match backup.newest_point_ms {
        Some(_) => format!("the newest restore point is {age} old"),
        None => format!("no restore point is known after {age}"),
    };
    let reason = match &backup.last_error {
        Some(error) => format!("{state}: {error:.400}"),
        None => backup.is_overdue.then_some(state)?,
    };
    let status = if backup.is_overdue { Warning } else { Notice };
    let remedy = "check the object store and that every partition has a leader";
    Some(HealthFinding::new(status, reason, remedy, &[]))
}

fn damage(view: &View) -> Option<HealthFinding> {
    let worst = reports(view).max_by_key(|backup| backup.damaged_objects)?;
    let (count, example) = (worst.damaged_objects, &worst.damage_example);
    let objects = if count == 1 { "object is" } else { "objects are" };
    let reason = format!("{count} {objects} damaged or missing: {example:.400}");
    let remedy = "put intact copies back, then run `jangbu backup verify`";
    (count > 0).then(|| HealthFinding::new(Warning, reason, remedy, &[]))
}

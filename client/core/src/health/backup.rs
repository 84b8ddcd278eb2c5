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
    /// The age from which points are thinned to one a day; `None` if all are kept.
    pub keep_hourly: Option<Duration>,
    /// The last check of the newest point's objects.
    pub last_check: Option<BackupCheck>,
    /// The points that need a damaged or missing object.
    pub unrestorable_points: u64,
    /// Whether the cluster writes no backup because it is a copy, or because another copy writes to the store.
    pub is_fenced: bool,
    /// Why deleted records stay in the store for longer than the window.
    pub erasure_delay: Option<String>,
    /// The findings of the health check `backup`.
    pub findings: Vec<HealthFinding>,
}

/// A check in which every object of the newest restore point was looked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupCheck {
    /// When it ended, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The number of those objects.
    pub objects: u64,
    /// The size of the sample that was read back.
    pub bytes: u64,
}

impl ClusterHealth {
    /// The state of the backup; `None` if no broker has an object store.
    ///
    /// # Errors
    /// [`Error::Unsupported`] with Kafka, and [`Error::Broker`] while all brokers are starting.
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
            newest: backup.newest_point_ms.map(|time_ms| {
                let is_restorable = backup.checks.as_ref().is_none_or(|it| it.gap.is_none());
                let point = RestorePoint {
                    is_complete: true,
                    id: backup.newest_point_id,
                    time_ms,
                    is_restorable,
                };
                (point, Duration::from_millis(backup.age_ms))
            }),
            is_overdue: backup.is_overdue,
            last_error: backup.last_error.clone(),
            damaged_objects: reports(view).map(|it| it.damaged_objects).max().unwrap_or(0),
            keep_hourly: (backup.hourly_ms > 0).then(|| Duration::from_millis(backup.hourly_ms)),
            last_check: backup.checks.as_ref().and_then(|it| {
                let (objects, bytes) = (it.verified_objects, it.verified_bytes);
                Some(BackupCheck { time_ms: it.verified_ms?, objects, bytes })
            }),
            unrestorable_points: backup.checks.as_ref().map_or(0, |it| it.unrestorable_points),
            is_fenced: backup.is_fenced,
            erasure_delay: backup.checks.as_ref().and_then(|it| it.erasure_delay.clone()),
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
    let has_ids = reports(view).all(|it| it.newest_point_id > 0 || it.newest_point_ms.is_none());
    reports(view).max_by_key(|it| {
        let point = (has_ids.then_some(it.newest_point_id), it.newest_point_ms);
        (point, it.is_fenced, it.last_error.is_some(), !it.is_unverified, it.age_ms)
    })
}

pub(super) fn check(view: &View) -> Vec<HealthFinding> {
    let remedy = "give every broker the same --object-store, --backup-retention and \
                  --backup-keep-hourly, or run `jangbu backup configure`";
    let is_on = freshest(view).is_some();
    let differs = about_vitals(view, (Warning, "the backup settings differ", remedy), |vitals| {
        let Backup { disagreement, store, .. } = vitals.backup.as_ref()?;
        let unset = (is_on && store.is_empty()).then(|| "no object store is set".to_owned());
        disagreement.as_ref().map(|text| format!("{text:.400}")).or(unset)
    });
    let Some(backup) = freshest(view) else { return Vec::from_iter(differs) };
    let progress =
        if backup.is_fenced { [Some(fenced()), None] } else { [delay(backup), unverified(backup)] };
    let all = [damage(view)].into_iter().chain(progress);
    let all = all.chain([differs, misplaced(view), announcement(backup)]);
    all.flatten().collect()
}

/// The brokers that could not serve the tiered records of `stopped`. One that lacks the store itself may stop, which is how it gets
/// one. Without tiered records any may, which is how the backup is turned off.
pub(super) fn without(view: &View, stopped: i32) -> Option<HealthFinding> {
    let (_, vitals) = view.vitals().find(|(id, _)| *id == stopped)?;
    vitals.backup.as_ref().filter(|backup| backup.has_tiered_records)?;
    let what = "tiered records could become unreadable, because no object store is set";
    let remedy = "first restart those brokers with the cluster's --object-store";
    about_vitals(view, (Warning, what, remedy), |vitals| {
        vitals.backup.as_ref()?.store.is_empty().then(String::new)
    })
}

fn misplaced(view: &View) -> Option<HealthFinding> {
    let what = "the object store is inside the data directory, and would be lost with it";
    let remedy = "stop the brokers, move the store to another disk, and change --object-store";
    about_vitals(view, (Warning, what, remedy), |vitals| {
        vitals.backup.as_ref()?.is_in_data_directory.then(String::new)
    })
}

fn fenced() -> HealthFinding {
    let reason = "backups are fenced: this cluster runs on copied data directories, or another copy or a later state of it has written to the object store";
    let remedy = "run `jangbu backup take-over`; unless the other cluster is gone for good, first use another --object-store";
    HealthFinding::new(Warning, reason.to_owned(), remedy, &[])
}

fn unverified(backup: &Backup) -> Option<HealthFinding> {
    let reason = "the newest restore point has not been verified recently".to_owned();
    let remedy = "check that the object store can be listed and read";
    backup.is_unverified.then(|| HealthFinding::new(Warning, reason, remedy, &[]))
}

fn announcement(backup: &Backup) -> Option<HealthFinding> {
    let reason = backup.checks.as_ref()?.announcement.as_ref()?;
    let remedy =
        "to keep those points, correct the clock or run `jangbu backup configure --retention`";
    Some(HealthFinding::new(Notice, format!("{reason:.400}"), remedy, &[]))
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
    let gap = worst.checks.as_ref().and_then(|checks| checks.gap.as_ref());
    let gap = gap.map(|gap| format!("; new restore points lack {gap:.400}")).unwrap_or_default();
    let reason = format!("{count} {objects} damaged or missing: {example:.400}{gap}");
    let remedy = "put intact copies back and run `jangbu backup verify`; if there are none, run `jangbu backup accept-loss`";
    (count > 0).then(|| HealthFinding::new(Warning, reason, remedy, &[]))
}

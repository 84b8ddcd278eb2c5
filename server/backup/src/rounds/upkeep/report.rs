//! Describes the findings and the announced changes for the status.

use jangbu_base::protocol::proto::health::BackupChecks;
use jangbu_broker::Broker;
use jangbu_broker::backup::policy::duration;
use jangbu_remote::points::PointId;
use jangbu_remote::proto::Expiry;
use jangbu_remote::{Store, expiry, findings};

use super::Upkeep;
use crate::seed::gaps;

impl Upkeep {
    pub(in crate::rounds) fn checks(&self, broker: &Broker, store: &Store) -> BackupChecks {
        let found = &self.losses.findings;
        let mut damaged = found.damaged.iter().filter(|one| one.needed_until >= found.accepted_end);
        let announcement = announcement(&self.expiry, self.expiring);
        let postponed = announcement.as_ref().map(|text| format!("until {text}"));
        let locked = self.locked.as_ref().map(|error| format!("because {error}"));
        let kept = store.keeps_deleted().map(|reason| format!("because {reason}"));
        BackupChecks {
            verified_ms: found.verified_ms,
            verified_objects: found.objects,
            verified_bytes: found.bytes,
            damaged_objects: damaged.clone().count() as u64,
            damage_example: damaged
                .next()
                .map(|one| findings::error(store, one).to_string())
                .unwrap_or_default(),
            unrestorable_points: if found.damaged.is_empty() { 0 } else { self.unrestorable },
            gap: self.gap(broker),
            expiring_points: announcement.as_ref().and(self.expiring).unwrap_or(0),
            announcement,
            erasure_delay: locked.or(postponed).or(kept).map(|why| format!("postponed {why}")),
        }
    }

    /// What the newest version lacks.
    pub(in crate::rounds) fn gap(&self, broker: &Broker) -> Option<String> {
        let (lost, image) = (&self.losses.lost, broker.controller.image());
        let named =
            lost.iter().filter_map(|one| Some((&image.topic_by_id(one.key.topic_id)?.name, one)));
        gaps::summary(named.map(|(name, one)| gaps::describe(name, &one.gap())))
    }
}

/// `expiring` is `None` until a pass has counted.
fn announcement(state: &Expiry, expiring: Option<u64>) -> Option<String> {
    let change = state.announced?;
    let (old, new) = (state.window?, change.window?);
    let cause = if new.retention_ms < old.retention_ms {
        format!(
            "the backup window of {} (now {})",
            duration(new.retention_ms),
            duration(old.retention_ms)
        )
    } else if new != old {
        "the thinning of points older than 7d".to_owned()
    } else if expiring? > 0 {
        format!("a clock step or downtime of {}", about(change.step_ms.unsigned_abs()))
    } else {
        return None;
    };
    let left_ms = expiry::delay_ms(state).saturating_sub(change.waited_ms);
    let end_ms = expiry::after_delay(state).clock_ms.saturating_add_unsigned(left_ms);
    let time_ms = end_ms.saturating_sub_unsigned(new.retention_ms) / 1000 * 1000;
    let before = PointId { manifest: 0, time_ms }.time();
    let thinned = if new.hourly_ms == old.hourly_ms { "" } else { ", and later ones are thinned" };
    let count = expiring.filter(|count| *count > 0).map(|count| format!(" (at least {count})"));
    Some(format!(
        "{cause} takes effect in {}; restore points before {before} then expire{thinned}{}",
        about(left_ms),
        count.unwrap_or_default()
    ))
}

/// Rounds up to a whole unit.
fn about(ms: u64) -> String {
    let unit = [86_400_000, 3_600_000, 60_000].into_iter().find(|unit| ms >= 2 * unit);
    duration(ms.max(1).next_multiple_of(unit.unwrap_or(1000)))
}

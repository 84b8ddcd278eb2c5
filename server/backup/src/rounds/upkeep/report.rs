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
        let postponed = announcement.as_ref().filter(|_| is_postponing(&self.expiry));
        let postponed = postponed
            .map(|_| format!("for {}, by the announced change", about(left_ms(&self.expiry))));
        let locked = self.locked.as_ref().map(|error| format!("because {error}"));
        let is_flawed = findings::flawed(found).last().is_some_and(|span| span.end == u64::MAX);
        let flawed = is_flawed.then(|| "until a restore point is complete again".to_owned());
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
            erasure_delay: locked
                .or(postponed)
                .or(flawed)
                .or(kept)
                .map(|why| format!("postponed {why}"))
                .or_else(|| store.may_keep_deleted().map(|what| format!("not checked: {what}"))),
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

fn left_ms(state: &Expiry) -> u64 {
    expiry::delay_ms(state).saturating_sub(state.announced.map_or(0, |change| change.waited_ms))
}

/// Where the window begins.
fn start_ms(state: &Expiry) -> i64 {
    state.clock_ms.saturating_sub_unsigned(state.window.unwrap_or_default().retention_ms)
}

/// Whether points that are due to expire wait for the announced change.
fn is_postponing(state: &Expiry) -> bool {
    start_ms(&expiry::after_delay(state)) > start_ms(state)
}

/// `expiring` is `None` until a pass has counted. Only a shorter window is announced even if it deletes nothing yet.
fn announcement(state: &Expiry, expiring: Option<u64>) -> Option<String> {
    let (change, count) = (state.announced?, expiring.filter(|count| *count > 0));
    let (old, new) = (state.window?.retention_ms, change.window?.retention_ms);
    let left = about(left_ms(state));
    let cause = if new < old {
        format!("the backup window of {} (now {})", duration(new), duration(old))
    } else if is_postponing(state) {
        count.map(|_| {
            format!("a clock step or downtime of {}", about(change.step_ms.unsigned_abs()))
        })?
    } else {
        return Some(format!(
            "thinning takes effect in {left}; at least {} restore points older than 7d then expire",
            count?
        ));
    };
    let time_ms = start_ms(&expiry::after_delay(state)).saturating_add_unsigned(left_ms(state));
    let before = PointId { manifest: 0, time_ms: time_ms / 1000 * 1000 }.time();
    let count = count.map(|count| format!(" (at least {count})")).unwrap_or_default();
    Some(format!(
        "{cause} takes effect in {left}; restore points before {before} then expire{count}"
    ))
}

/// Rounds up to a whole unit.
fn about(ms: u64) -> String {
    let unit = [86_400_000, 3_600_000, 60_000].into_iter().find(|unit| ms >= 2 * unit);
    duration(ms.max(1).next_multiple_of(unit.unwrap_or(1000)))
}

//! Counts damage and its repair, and wakes whoever repairs.

use std::sync::Arc;

use crate::clock;

/// The node value with the history of incidents.
pub(crate) const INCIDENTS: &str = "damage.incidents";
const INCIDENTS_MAX: usize = 64;

/// Damage and repairs. The counters start at zero when the engine opens.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RepairStats {
    /// How often a fault was recorded or extended.
    pub faults_found: u64,
    /// Entries that were written again from an intact copy.
    pub entries_repaired: u64,
    /// Their stored size.
    pub bytes_repaired: u64,
    /// Entries that [`crate::PartitionLog::give_up`] has replaced.
    pub entries_given_up: u64,
    /// Buckets with a damaged file, which reclamation has yet to empty and drop.
    pub damaged_buckets: usize,
    /// When each of the last 64 damaged buckets or other files was first found, in ms since the epoch, oldest first. Survives restarts.
    pub incidents_ms: Vec<u64>,
}

#[derive(Default)]
pub(crate) struct Repairs {
    pub(crate) stats: RepairStats,
    /// A hash of the place of each incident.
    places: Vec<u64>,
    pub(crate) wake: Option<Arc<dyn Fn() + Send + Sync>>,
}

impl std::fmt::Debug for Repairs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.stats.fmt(f)
    }
}

impl Repairs {
    /// Takes the history from its node value.
    pub(crate) fn load(&mut self, value: &[u8]) {
        let pairs = value.as_chunks().0.as_chunks().0.iter().take(INCIDENTS_MAX);
        (self.stats.incidents_ms, self.places) =
            pairs.map(|[ms, place]| (u64::from_be_bytes(*ms), u64::from_be_bytes(*place))).unzip();
    }

    /// Adds an incident unless `place` has one, and then returns the new node value.
    pub(crate) fn add_incident(&mut self, place: &str) -> Option<Vec<u8>> {
        let (times, place) =
            (&mut self.stats.incidents_ms, twox_hash::XxHash3_64::oneshot(place.as_bytes()));
        if self.places.contains(&place) {
            return None;
        }
        if times.len() == INCIDENTS_MAX {
            times.remove(0);
            self.places.remove(0);
        }
        times.push(clock::unsigned_ms());
        self.places.push(place);
        let words = times.iter().zip(&self.places).flat_map(|(ms, place)| [*ms, *place]);
        Some(words.flat_map(u64::to_be_bytes).collect())
    }
}

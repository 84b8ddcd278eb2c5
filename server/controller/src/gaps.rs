//! The gaps of each partition, as its leader has reported them, so that every node can leave them out of positions and lag.
//!
//! Invariant: a listed offset has no record, because a leader reports only what is committed.
//!
//! Not here: where a log continues (the engine's `rules/succession.rs`).

use jangbu_boxed::boxed;
use jangbu_engine::{Gaps, PartitionId, Term};

use super::{Command, Controller, Data, Error, Topic, proto};
use jangbu_base::config::kafka::is_internal;

impl Topic {
    /// Whether a log of it continues after a gap if it may have lost its end. A mirror fetches the same records again, and
    /// coordinators keep no offsets of their own topics.
    pub fn skips_lost_offsets(&self) -> bool {
        !self.is_mirror() && !is_internal(&self.name)
    }
}

impl Controller {
    /// Replaces the gaps of partitions that this broker leads in these terms. Needs metadata version 14.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn report_gaps(&self, led: &[(PartitionId, Term, Gaps)]) -> Result<(), Error> {
        let groups = led.iter().map(|(id, term, gaps)| proto::report_gaps::Led {
            group: id.0,
            term: term.0,
            bounds: gaps.bounds(),
        });
        let command = proto::ReportGaps { groups: groups.collect() };
        self.submit(Command::ReportGaps(command)).await.map(drop)
    }
}

/// Ignores the reports of deposed leaders.
pub(super) fn apply(data: &mut Data, command: &proto::ReportGaps) {
    for led in &command.groups {
        let group = PartitionId(led.group);
        if data.leader(group).is_none_or(|(_, known)| known.0 <= led.term) {
            data.change_placement(group, |placed| placed.gaps = Gaps::from_bounds(&led.bounds));
        }
    }
}

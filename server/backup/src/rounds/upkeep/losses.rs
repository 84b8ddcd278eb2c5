//! What the newest version has lost, and the findings that follow from the checks.
//!
//! While the newest version needs a damaged object, the findings say so with [`OPEN`], which also covers the coming versions.

use std::collections::BTreeSet;

use jangbu_broker::now_ms;
use jangbu_remote::audit::{Checked, Lost};
use jangbu_remote::catalog::{Catalog, Key};
use jangbu_remote::index::Index;
use jangbu_remote::proto::findings::Object;
use jangbu_remote::proto::{Findings, ObjectId};
use jangbu_remote::{Error, findings, names};
use jangbu_replication::mutation::{self, Mutation};

use super::pass::Verified;

const OPEN: u64 = u64::MAX;

pub(in crate::rounds) struct Losses {
    pub(super) findings: Findings,
    /// By partition and offset.
    pub(super) lost: Vec<Lost>,
    /// Whether the nodes have yet to hear of some.
    has_news: bool,
    index: Index,
}

impl Losses {
    pub(super) fn new(catalog: &Catalog) -> Self {
        let findings = catalog.head().findings.clone().unwrap_or_default();
        Self {
            findings,
            lost: Vec::new(),
            has_news: false,
            index: Index::new(catalog.store().clone()),
        }
    }

    /// Whether the newest manifest has all damage and marks.
    pub(in crate::rounds) fn is_stored(&self, catalog: &Catalog) -> bool {
        let (none, own) = (Findings::default(), &self.findings);
        let stored = catalog.head().findings.as_ref().unwrap_or(&none);
        (&stored.damaged, &stored.unrestorable, &stored.incomplete, stored.accepted_end)
            == (&own.damaged, &own.unrestorable, &own.incomplete, own.accepted_end)
    }

    /// Says whether the points from `version` on have every partition's end.
    pub(in crate::rounds) fn set_complete(&mut self, version: u64, is_complete: bool) {
        let change = if is_complete { findings::unmark } else { findings::mark };
        change(&mut self.findings.incomplete, version..OPEN);
    }

    pub(in crate::rounds) fn is_complete(&self, version: u64) -> bool {
        !findings::is_marked(&self.findings.incomplete, version)
    }

    pub(super) fn has_gap(&self) -> bool {
        self.findings.damaged.iter().any(|object| object.needed_until == OPEN)
    }

    pub(super) fn has_news(&self) -> bool {
        self.has_news
    }

    /// The objects that the nodes are to replace.
    pub(in crate::rounds) fn report(&mut self) -> Vec<ObjectId> {
        self.has_news = false;
        let ids = self.lost.iter().filter_map(|one| one.extent.object);
        let ids: BTreeSet<_> = ids.map(|id| (id.birth, id.nonce)).collect();
        ids.into_iter().map(|(birth, nonce)| ObjectId { birth, nonce }).collect()
    }

    /// Takes the result of a check of `version`.
    pub(super) fn note(&mut self, version: u64, mut checked: Checked) {
        if mutation::is_on(Mutation::IgnoreFindings) {
            checked.lost.clear();
        }
        self.findings.next_sample = checked.next_sample;
        if checked.is_complete {
            self.findings.verified_ms = Some(now_ms());
            (self.findings.objects, self.findings.bytes) = (checked.objects, checked.bytes);
        }
        let known: BTreeSet<_> = self.lost.iter().map(identity).collect();
        let new: Vec<_> =
            checked.lost.iter().filter(|one| !known.contains(&identity(one))).collect();
        if let Some(oldest) = new.iter().min_by_key(|one| identity(one).1) {
            let (count, error) = (new.len(), &oldest.error);
            jangbu_log::error!(count, %error, "the backup has lost objects; uploading again what the brokers have");
            findings::mark(
                &mut self.findings.unrestorable,
                (identity(oldest).1 + 1).min(version)..version + 1,
            );
            self.has_news = true;
        }
        self.lost = checked.lost;
        self.record(version);
    }

    fn record(&mut self, needed_until: u64) {
        let store = self.index.store();
        let objects =
            self.lost.iter().filter_map(|one| findings::object(store, &one.error, needed_until));
        findings::add(&mut self.findings, objects);
    }

    /// Takes the result of a pass. Returns the number of points that cannot be restored.
    pub(super) fn note_pass(&mut self, verified: Verified) -> u64 {
        let Verified { version, checked, mut history, points, unreadable, returned } = verified;
        if mutation::is_on(Mutation::IgnoreFindings) {
            (history.damaged, history.unrestorable) = Default::default();
        }
        let (found, end) = (&mut self.findings, history.examined.end);
        found.damaged.retain(|object| {
            !(returned.contains(&object.name) || history.is_complete && object.needed_until < end)
        });
        findings::add(found, history.damaged);
        findings::unmark(&mut found.unrestorable, history.examined);
        history
            .unrestorable
            .into_iter()
            .for_each(|ids| findings::mark(&mut found.unrestorable, ids));
        if let Some(object) = unreadable {
            findings::mark(&mut found.unrestorable, object.needed_until..object.needed_until + 1);
            findings::add(found, [object]);
        }
        findings::expire(found, points.first().map_or(0, |point| point.manifest));
        found.next_point =
            if points.last().is_some_and(|last| last.manifest >= end) { end } else { 0 };
        self.note(version, checked);
        if self.findings.damaged.is_empty() {
            self.findings.unrestorable.clear();
        }
        let marks = &self.findings.unrestorable;
        points.iter().filter(|point| findings::is_marked(marks, point.manifest)).count() as u64
    }

    /// Takes the result of reading every point up to `version`. Later passes say which points need a newly found object.
    pub(super) fn replace(&mut self, mut damaged: Vec<Object>, version: u64) {
        let (known, found) = (std::mem::take(&mut self.findings.damaged), &mut self.findings);
        if damaged.is_empty() {
            found.unrestorable.clear();
        }
        for object in &mut damaged {
            let earlier = known.iter().find(|known| known.name == object.name);
            object.needed_until = earlier.map_or(version, |known| known.needed_until);
            if let Some((_, id)) = names::parse_data(&object.name).filter(|_| earlier.is_none()) {
                findings::mark(&mut found.unrestorable, id.birth + 1..version + 1);
            }
        }
        findings::add(found, damaged);
    }

    /// Stops reporting the damage to the versions before `version`.
    pub(in crate::rounds) fn accept(&mut self, version: u64) {
        self.findings.accepted_end = version;
    }

    /// Keeps the losses that a newer version still has.
    pub(super) async fn follow(&mut self, catalog: &Catalog) -> Result<(), Error> {
        let mut left = Vec::new();
        for one in &self.lost {
            let extents = catalog.chain(one.key).map_or(&[][..], |chain| &chain.extents);
            let extent = self.index.remainder(extents, &one.extent).await?;
            left.extend(extent.map(|extent| Lost { extent, ..one.clone() }));
        }
        (self.has_news, self.lost) = (self.has_news && !left.is_empty(), left);
        let version = catalog.sequence();
        for object in self.findings.damaged.iter_mut().filter(|one| one.needed_until == OPEN) {
            object.needed_until = version - 1;
        }
        self.record(OPEN);
        match self.lost.is_empty() {
            true => findings::unmark(&mut self.findings.unrestorable, version..OPEN),
            false => findings::mark(&mut self.findings.unrestorable, version..OPEN),
        }
        Ok(())
    }
}

fn identity(lost: &Lost) -> (Key, u64, u64) {
    let id = lost.extent.object.unwrap_or_default();
    (lost.key, id.birth, id.nonce)
}

#[cfg(test)]
mod tests {
    use jangbu_remote::audit::History;
    use jangbu_remote::points::PointId;
    use jangbu_remote::testing::Memory;

    use super::*;

    #[tokio::test]
    async fn passes_continue_among_the_older_points_and_start_over_after_the_newest() {
        let mut losses = Losses::new(&Catalog::load(&Memory::new().store()).await.unwrap());
        for (examined, next) in [(0..5, 5), (5..10, 0)] {
            losses.note_pass(Verified {
                version: 9,
                checked: Checked::default(),
                history: History { examined, ..History::default() },
                points: (1..10).map(|manifest| PointId { manifest, time_ms: 0 }).collect(),
                unreadable: None,
                returned: Vec::new(),
            });
            assert_eq!(losses.findings.next_point, next);
        }
    }
}

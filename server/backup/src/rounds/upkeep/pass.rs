//! One pass in the background: collects garbage, then verifies what is left.

use jangbu_broker::now_ms;
use jangbu_remote::audit::{Audit, Budget, Checked, History};
use jangbu_remote::catalog::{self, Catalog};
use jangbu_remote::expiry::{self, ALWAYS_KEPT, Policy};
use jangbu_remote::gc::Collector;
use jangbu_remote::points::{self, PointId};
use jangbu_remote::proto::findings::Object;
use jangbu_remote::proto::{Expiry, Findings};
use jangbu_remote::{Error, findings};

pub(super) struct Pass {
    pub(super) catalog: Catalog,
    pub(super) collector: Collector,
    pub(super) expiry: Expiry,
    pub(super) pinned: Option<u64>,
    pub(super) findings: Findings,
    pub(super) newest: Option<PointId>,
    pub(super) sample: Budget,
}

#[derive(Default)]
pub(super) struct Passed {
    pub(super) collector: Collector,
    pub(super) error: Option<Error>,
    pub(super) locked: Option<Error>,
    /// The points that the announced change deletes.
    pub(super) expiring: Option<u64>,
    pub(super) verified: Option<Verified>,
    /// The newest point is gone or unreadable.
    pub(super) needs_round: bool,
}

pub(super) struct Verified {
    pub(super) version: u64,
    pub(super) checked: Checked,
    pub(super) history: History,
    pub(super) points: Vec<PointId>,
    /// The newest point's own objects that are damaged.
    pub(super) unreadable: Option<Object>,
    /// The names of missing, archived or refused objects that are back.
    pub(super) returned: Vec<String>,
}

impl Pass {
    pub(super) async fn run(self) -> Passed {
        let mut passed = Passed { collector: self.collector, ..Passed::default() };
        if let Err(error) = self.try_run(&mut passed).await {
            passed.error = Some(error);
        }
        passed
    }

    async fn try_run(&self, passed: &mut Passed) -> Result<(), Error> {
        let (catalog, policy) = (&self.catalog, self.policy(&self.expiry));
        // The next round may have committed, or another cluster.
        if let Some(newest) = catalog::search_after(catalog.store(), catalog.sequence()).await? {
            let run = |catalog: &Catalog| catalog.writer().map(|writer| writer.id);
            if run(&Catalog::load_at(catalog.store(), newest).await?) != run(catalog) {
                passed.needs_round = true;
                return Ok(());
            }
        }
        let points = match passed.collector.collect(catalog, &policy).await {
            Ok(report) => {
                let (points, objects, bytes) = (report.points, report.objects, report.bytes);
                jangbu_log::debug!(points, objects, bytes, "deleted expired backups");
                (passed.error, passed.locked) = (report.damage.into_iter().next(), report.locked);
                report.retained
            }
            // The keys may lack only the permission to delete.
            Err(error) => {
                passed.error = Some(error);
                points::list(catalog.store()).await?
            }
        };
        let count = |policy: &Policy| policy.select(&points, catalog.sequence()).count() as u64;
        let later = self.policy(&expiry::after_delay(&self.expiry));
        passed.expiring = Some(count(&later).saturating_sub(count(&policy)));
        passed.needs_round = points.last().copied() < self.newest;
        let verified = self.verify(points).await?;
        passed.needs_round |= verified.unreadable.is_some();
        passed.verified = Some(verified);
        Ok(())
    }

    fn policy(&self, expiry: &Expiry) -> Policy {
        let mut unrestorable = findings::flawed(&self.findings);
        // Damage that lasts although the operator has accepted it must not keep every later point.
        let (accepted_end, is_complete) = (
            self.findings.accepted_end,
            !findings::is_marked(&self.findings.incomplete, self.catalog.sequence()),
        );
        unrestorable
            .pop_if(|span| span.end == u64::MAX && span.start < accepted_end && is_complete);
        Policy {
            now_ms: expiry.clock_ms.min(now_ms()),
            window: expiry.window.unwrap_or_default(),
            pinned: self.pinned,
            kept: ALWAYS_KEPT,
            unrestorable,
        }
    }

    async fn verify(&self, mut points: Vec<PointId>) -> Result<Verified, Error> {
        let (store, version) = (self.catalog.store(), self.catalog.sequence());
        points.retain(|point| point.manifest <= version);
        let mut returned = findings::readable_again(store, &self.findings).await?;
        let mut known = self.findings.clone();
        known.damaged.retain(|object| !returned.contains(&object.name));
        let mut audit = Audit::by_listing(store, &known).await?;
        let checked = audit.check(&self.catalog, self.findings.next_sample, self.sample).await?;
        let mut unreadable = None;
        if let Some(&newest) = points.last() {
            let read = async {
                points::load(store, newest).await?;
                Catalog::load_at(store, newest.manifest).await
            };
            if let Err(error) = read.await {
                unreadable = Some(findings::object(store, &error, newest.manifest).ok_or(error)?);
            }
        }
        let history = audit.check_history(&points, self.findings.next_point).await?;
        let missing = self.findings.damaged.iter().filter(|object| object.reason.is_empty());
        returned.extend(missing.map(|it| it.name.clone()).filter(|name| audit.has_listed(name)));
        Ok(Verified { version, checked, history, points, unreadable, returned })
    }
}

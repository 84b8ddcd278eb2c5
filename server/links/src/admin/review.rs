//! Checks every part of a link at once: after its creation, before a promotion, and for the dry run of a failover.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_base::config::format_duration_ms;
use jangbu_base::protocol::link_findings::{Cause, ranked};
use jangbu_base::protocol::link_status::part_name;
use jangbu_base::protocol::proto::links::{PeerResponse, Status, peer_request};
use jangbu_controller::Topic;
use tokio::time::Instant;

use super::NAMED_MAX;
use crate::follow::{Part, late, unchecked};
use crate::peer;
use crate::runner::{Runner, millis};

/// How long a request that must not depend on the source waits for the rounds, and how long a promotion does.
pub(super) const BRIEF: Duration = Duration::from_secs(10);
pub(super) const THOROUGH: Duration = Duration::from_secs(60);

impl Runner {
    /// The status of the topics `names` after a round of each part. A part that has not had one in time is listed.
    pub(super) async fn review(&self, names: &[String], limit: Duration) -> Status {
        if self.is_paused() && !self.is_ended() {
            return self.status(names).await;
        }
        let (begun, kind) = (Instant::now(), peer_request::Kind::FollowGroups(self.request()));
        let own = async { Ok(self.review_here().await) };
        let responses = peer::call_all(self.broker(), kind, limit, own).await;
        let mut status = self.status(names).await;
        // The age of the groups is that of their positions, which may be held back.
        let is_late = |part, age_ms: Option<u64>| match part {
            Part::Groups => responses.iter().any(Result::is_err),
            _ => age_ms.is_none_or(|ms| ms > millis(begun.elapsed())),
        };
        let is_explained = |part| {
            let mut causes = status.findings.iter().map(|it| (it.cause(), &it.name));
            causes.any(|it| {
                it.0 == Cause::UnreachableSource || it == (Cause::Unchecked, &part_name(part))
            })
        };
        let parts = status.checks.iter().filter(|it| is_late(it.part(), it.age_ms));
        let parts = parts.filter(|it| !is_explained(it.part()));
        let found: Vec<_> = parts.map(|it| unchecked(it.part(), &late(it.part(), limit))).collect();
        status.findings = ranked([status.findings, found].concat(), &self.waivers(&[]));
        status
    }

    /// Runs a round of each part that this node is responsible for.
    pub(crate) async fn review_here(&self) -> PeerResponse {
        let rounds = |parts: &[Part]| {
            let own = parts.iter().filter(|part| self.is_responsible(**part));
            join_all(Vec::from_iter(own.map(|part| self.follow_part(*part))))
        };
        // Which ACLs are missing depends on the subjects, and probes use the copied ACLs.
        rounds(&[Part::Schemas]).await;
        rounds(&[Part::Acls]).await;
        self.forget_probes();
        rounds(&[Part::Topics]).await;
        rounds(&[Part::Configs, Part::Groups, Part::Ends]).await;
        PeerResponse::default()
    }

    /// The mirrors among `names` that only the link's minimum retention keeps from expiring sooner.
    pub(super) fn retention_warnings(&self, names: &[String]) -> Vec<String> {
        let minimum = self.link.spec.retention_min_ms;
        let is_shorter = |topic: &&Arc<Topic>| {
            let own = u64::try_from(topic.settings.retention_ms)
                .ok()
                .filter(|_| topic.settings.deletes_old_records);
            topic.is_mirror() && own.is_some_and(|own| own < minimum)
        };
        let describe = |topic: &Arc<Topic>| {
            let (name, own, left) =
                (&topic.name, topic.settings.retention_ms, format_duration_ms(minimum));
            format!(
                "retention.ms={own} of topic {name} applies after {left}, or once you change it; raise it if it was a mistake"
            )
        };
        self.named(names).iter().filter(is_shorter).take(NAMED_MAX).map(describe).collect()
    }
}

//! Keeps a link's copies as protected as its source keeps the originals.
//!
//! A link is refused if this cluster would not enforce ACLs as the source does. If the source begins to enforce them later, this
//! cluster does too. Only `--disable-acls` prevents both.
//!
//! Invariant: while a node of this cluster may be open, a record or schema is stored only if the source still enforced no ACLs after
//! it was read. A check of each connection is not enough, because a running jangbu node can begin to enforce.
//!
//! Not here: copying the ACLs (`acls.rs`).

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jangbu_base::protocol::link_findings::{Cause, Severity, finding, with_severity};
use jangbu_base::protocol::proto::links::peer_request::Kind;
use jangbu_base::protocol::proto::links::{Finding, GroupsClaims, Spec};
use jangbu_base::protocol::version;
use jangbu_broker::Broker;
use jangbu_controller::access::Change;

use crate::peer;
use crate::runner::Runner;
use crate::source::{Result, Source};

/// Why what was read is not stored.
pub(crate) const SOURCE_SECURED: &str = "the source has begun to enforce ACLs";
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether other nodes may not have applied the rules that this one has.
pub(crate) struct Exposure {
    was_open: AtomicBool,
    /// Held while enforcement begins, so that the copiers share one attempt.
    closing: tokio::sync::Mutex<()>,
}

impl Exposure {
    pub(crate) fn of(broker: &Broker) -> Self {
        Self { was_open: open_broker(broker).is_some().into(), closing: Default::default() }
    }
}

/// A broker that need not enforce ACLs. Until an upgrade is final, a node knows only its own settings.
fn open_broker(broker: &Broker) -> Option<i32> {
    let image = broker.controller.image();
    if image.metadata_version < version::CURRENT {
        return (!broker.security.config.authorize).then(|| broker.id());
    }
    image.brokers.keys().copied().find(|id| !image.binds(*id))
}

fn weaker(detail: &str, remedy: &str) -> Finding {
    finding(Cause::WeakerEnforcement, "", detail, remedy)
}

fn is_disabled(broker: &Broker) -> bool {
    broker.security.config.disable_acls || broker.controller.image().has_acls_disabled()
}

/// Why this node must not begin to copy from `source`.
pub(crate) async fn check(
    broker: &Broker,
    spec: &Spec,
    source: &dyn Source,
) -> Result<Vec<Finding>> {
    if is_disabled(broker) || !source.enforces_acls().await? {
        return Ok(Vec::new());
    }
    let claims = if spec.skips_acls { None } else { source.groups_claims().await? };
    Ok(differences(broker, spec, source, claims.as_ref()).await)
}

/// The settings of this node that admit clients whom the source, which reads `claims`, would deny.
async fn differences(
    broker: &Broker,
    spec: &Spec,
    source: &dyn Source,
    claims: Option<&GroupsClaims>,
) -> Vec<Finding> {
    let (security, mut found) = (&broker.security, Vec::new());
    if !security.config.authorize {
        found.push(weaker(
            "the source enforces ACLs, but this cluster does not",
            "start its nodes with --authorize, or one with --disable-acls to give every client full access to the copies",
        ));
    }
    if security.config.allow_everyone_if_no_acl && source.allows_if_no_acl().await != Ok(true) {
        found.push(weaker(
            "resources without an ACL are open to everyone here, but the source does not report that it opens them",
            "start this cluster's nodes without --allow-everyone-if-no-acl",
        ));
    }
    if security.trusts_anyone() && !spec.credentials.is_empty() {
        found.push(weaker(
            "the link logs in to its source, but here a client without a login is a super user",
            "remove User:ANONYMOUS from --super-users",
        ));
    }
    let own = security.rules.claims();
    if let Some(GroupsClaims { token, sign_on }) =
        claims.filter(|theirs| own.is_some_and(|own| own != **theirs))
    {
        let remedy = format!(
            "start this cluster's nodes with --oauth-groups-claim {token:?} --oidc-groups-claim {sign_on:?}"
        );
        found.push(weaker("the source reads groups from another claim", &remedy));
    }
    found
}

impl Runner {
    /// Whether a node may serve copies to anyone, although the operator has not disabled ACLs.
    pub(crate) fn is_open(&self) -> bool {
        let was_open = self.exposure.was_open.load(Ordering::Acquire);
        !is_disabled(self.broker()) && (was_open || open_broker(self.broker()).is_some())
    }

    /// For a source that enforces ACLs. Returns once every live node of this cluster does too.
    pub(crate) async fn begin_enforcement(&self) -> Result<()> {
        let (broker, _closing) = (self.broker(), self.exposure.closing.lock().await);
        if !self.is_open() {
            return Ok(());
        } else if self.is_ended() {
            return Err(SOURCE_SECURED.to_owned());
        }
        let failed =
            |reason: String| format!("{SOURCE_SECURED}, but this cluster cannot: {reason}");
        let changed = broker.controller.change_access_rules(Change::Inherit, None).await;
        changed.map_err(|error| failed(error.to_string()))?;
        if let Some(id) = open_broker(broker) {
            return Err(failed(format!("restart broker {id} with ACLs enforced (--authorize)")));
        }
        // A node catches up with the metadata before it serves this request.
        let responses = peer::call_each(broker, Kind::SettleGroups(self.request()), PEER_TIMEOUT);
        responses.await.into_values().try_for_each(|it| it.map(drop)).map_err(failed)?;
        self.exposure.was_open.store(false, Ordering::Release);
        Ok(())
    }

    /// Adopts the rules of a source that enforces ACLs. Returns what still differs.
    pub(super) async fn follow_enforcement(&self, has_group_acls: bool) -> Result<Vec<Finding>> {
        let (broker, source) = (self.broker(), self.source().await?);
        if is_disabled(broker) || self.is_draft() {
            return Ok(Vec::new());
        }
        let claims = if has_group_acls { source.groups_claims().await? } else { None };
        let changing = broker.controller.change_access_rules(Change::Inherit, claims.clone());
        changing.await.map_err(|error| format!("cannot copy the access rules: {error}"))?;
        Ok(differences(broker, &self.link.spec, &*source, claims.as_ref()).await)
    }

    /// The entry for a node that cannot tell who is in the groups of the ACLs.
    pub(super) fn unread_groups(&self) -> Option<Finding> {
        let (security, node) = (&self.broker().security, self.broker().id());
        let has_groups = !self.link.spec.skips_acls
            && security.authorizer.is_enabled()
            && self.broker().controller.image().acls.names_a_group();
        let severity =
            if security.accepts_claims() { Severity::Obstacle } else { Severity::Notice };
        let detail = format!(
            "broker {node} reads no groups, so tokens meet every group's Deny and no group's Allow"
        );
        let remedy = "set --oauth-groups-claim or --oidc-groups-claim as on the source";
        let is_misnamed = security.absent_groups_claim().is_some_and(|it| it.meant.is_some());
        (has_groups && (is_misnamed || security.rules.claims().is_none()))
            .then(|| with_severity(finding(Cause::GroupsClaim, "", &detail, remedy), severity))
    }
}

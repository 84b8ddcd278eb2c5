//! Reconciles a node's access settings with its cluster's rules.
//!
//! Invariant: a node that lacks `--authorize` does not start in a cluster that enforces ACLs. One that was already running enforces
//! them too, and gives clients without a login nothing (`Authorizer::allows`).
//!
//! Not here: the stored rules (`server/controller/src/access.rs`), the check of the settings alone (`security.rs`).

use std::sync::Arc;
use std::time::Duration;

use jangbu_base::config::Config;
use jangbu_base::security::Security;
use jangbu_base::security::rules::own_claims;
use jangbu_broker::Broker;
use jangbu_controller::access::Change;
use jangbu_controller::{Controller, Data};

use super::error::Error;

/// The pause after a change that found no quorum.
const RETRY: Duration = Duration::from_secs(1);

/// Why a node is refused by a cluster that enforces ACLs.
pub(super) const REFUSAL: &str = "the cluster enforces ACLs, but this node lacks --authorize; start it with \
    that flag and the cluster's other security settings, or with --disable-acls to give every client of the \
    cluster full access";

/// Whether the settings neither enforce ACLs nor disable them.
pub(super) fn ignores_acls(config: &Config) -> bool {
    !config.authorize && !config.disable_acls
}

/// Refuses a node that would serve protected data. It must have caught up with the metadata.
pub(super) fn check(config: &Config, controller: &Controller) -> Result<(), Error> {
    if !ignores_acls(config) {
        return Ok(());
    }
    let image = controller.image();
    if image.binds(controller.broker()) {
        return Err(Error::Start(REFUSAL.to_owned()));
    }
    // Such a link begins enforcement once the upgrade is final, which would lock out this node's clients.
    let mut links = image.running_links().filter(|_| image.access.is_none());
    match links.find(|(_, link)| !link.acls.is_empty()) {
        Some((name, _)) => Err(Error::Start(format!(
            "link {name} copies topics that ACLs protect, but this node lacks --authorize; start it \
             with that flag, or with --disable-acls to give every client full access"
        ))),
        None => Ok(()),
    }
}

/// What a node's settings ask of the cluster.
fn wanted(security: &Security, image: &Data) -> Option<Change> {
    let config = &security.config;
    let is_all_open = config.allow_everyone_if_no_acl && image.acls.iter().next().is_none();
    match (config.authorize, config.disable_acls) {
        // It protects nothing yet, and the other nodes lack the setting that keeps their clients working.
        (true, _) if is_all_open || security.trusts_anyone() => Some(Change::EnforceGradually),
        (true, _) => Some(Change::Enforce),
        (false, true) => Some(Change::Disable),
        (false, false) => None,
    }
}

/// Records a node's settings once, so that nodes which disagree do not keep replacing each other's.
#[derive(Debug, Default)]
pub(super) struct Recorder {
    recorded: Option<Change>,
}

impl Recorder {
    /// Does nothing while the metadata version is too low.
    pub(super) async fn record(
        &mut self,
        controller: &Controller,
        security: &Security,
    ) -> Result<(), jangbu_controller::Error> {
        let (wanted, is_exempt) = {
            let image = controller.image();
            let exempt = image.access.iter().flat_map(|rules| &rules.exempt);
            (wanted(security, &image), exempt.copied().any(|id| id == controller.broker()))
        };
        let is_due = wanted != self.recorded || (is_exempt && security.config.authorize);
        let Some(change) = wanted.filter(|_| is_due) else { return Ok(()) };
        if controller.change_access_rules(change, own_claims(&security.config)).await? {
            self.recorded = wanted;
            if change == Change::Disable {
                jangbu_log::info!(
                    "ACLs are disabled; nodes without --authorize give every client full access"
                );
            }
        }
        Ok(())
    }

    /// Records what has to wait for the metadata version or the first ACL, and declines an exemption that this node does not need.
    pub(super) async fn run(mut self, broker: Arc<Broker>) {
        let (controller, security) = (&broker.controller, &broker.security);
        let recording = async {
            let mut changes = controller.changes();
            loop {
                changes.mark_unchanged();
                if ignores_acls(&security.config) && security.authorizer.is_enabled() {
                    jangbu_log::error!(
                        "the cluster has begun to enforce ACLs, so this node refuses clients without a login; \
                         restart it with --authorize"
                    );
                    return;
                }
                if self.record(controller, security).await.is_err() {
                    tokio::time::sleep(RETRY).await;
                } else if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        broker.draining.run_until_cancelled(recording).await;
    }
}

//! The cluster's access rules in the metadata: whether ACLs are enforced, and which claims name the groups.
//!
//! Invariants:
//! - Only [`Change::Disable`] ends enforcement, and a link never overrides it.
//! - Brokers become exempt only when enforcement begins, so one that joins later never is.
//!
//! Not here: when a node records its settings (`server/src/node/access.rs`).

use jangbu_base::protocol::proto::metadata::AccessRules;
pub use jangbu_base::protocol::proto::metadata::change_access_rules::Change;
use jangbu_base::protocol::version;
use jangbu_base::security::rules::GroupsClaims;
use jangbu_boxed::boxed;

use super::{Command, Controller, Data, Error, outcome, proto};

impl Controller {
    /// Makes a change on behalf of this broker, unless the rules are like that already. Returns false, and changes nothing, below
    /// the metadata version that has access rules.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn change_access_rules(
        &self,
        change: Change,
        claims: Option<GroupsClaims>,
    ) -> Result<bool, Error> {
        let command =
            proto::ChangeAccessRules { change: change.into(), broker: self.broker, claims };
        let is_needed = {
            let image = self.image();
            if image.metadata_version < version::CURRENT {
                return Ok(false);
            }
            image.access != Some(changed(&image, change, &command))
        };
        if is_needed {
            self.submit(Command::ChangeAccessRules(command)).await?;
        }
        Ok(true)
    }
}

impl Data {
    /// Whether the cluster makes `broker` enforce ACLs.
    pub fn binds(&self, broker: i32) -> bool {
        self.access.as_ref().is_some_and(|rules| rules.binds(broker))
    }

    /// Whether an operator has turned enforcement off.
    pub fn has_acls_disabled(&self) -> bool {
        self.access.as_ref().is_some_and(|rules| !rules.enforces)
    }

    /// The rules of a cluster that is restored from this one. ACLs without rules were enforced when they were created.
    pub(super) fn restored_access(&self) -> Option<AccessRules> {
        let implied = || AccessRules { enforces: true, ..AccessRules::default() };
        let rules = self.access.clone().or_else(|| self.acls.iter().next().map(|_| implied()))?;
        Some(AccessRules { exempt: Vec::new(), ..rules })
    }
}

pub(super) fn apply(
    data: &mut Data,
    command: &proto::ChangeAccessRules,
) -> Result<(), outcome::Error> {
    let change = Change::try_from(command.change).map_err(|_| outcome::Error::Stale)?;
    data.access = Some(changed(data, change, command));
    Ok(())
}

fn changed(data: &Data, change: Change, command: &proto::ChangeAccessRules) -> AccessRules {
    let (old, new) = (data.access.clone().unwrap_or_default(), command.claims.clone());
    match change {
        Change::Enforce => {
            AccessRules { enforces: true, exempt: Vec::new(), claims: new.or(old.claims) }
        }
        Change::EnforceGradually => {
            let mut exempt =
                if old.enforces { old.exempt } else { data.brokers.keys().copied().collect() };
            exempt.retain(|id| *id != command.broker && data.brokers.contains_key(id));
            AccessRules { enforces: true, exempt, claims: new.or(old.claims) }
        }
        Change::Inherit if data.has_acls_disabled() => old,
        Change::Inherit => AccessRules { enforces: true, claims: old.claims.or(new), ..old },
        Change::Disable => AccessRules::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::Change::{Disable, Enforce, EnforceGradually, Inherit};
    use super::*;
    use crate::{Broker, acls};

    fn cluster() -> Data {
        let mut data = Data::default();
        data.metadata_version = version::CURRENT;
        data.brokers.extend([1, 2, 3].map(|id| (id, Broker { id, ..Broker::default() })));
        data
    }

    fn change(data: &mut Data, change: Change, broker: i32, claim: Option<&str>) {
        let claims = claim.map(|it| GroupsClaims { token: it.into(), sign_on: it.into() });
        apply(data, &proto::ChangeAccessRules { change: change.into(), broker, claims }).unwrap();
    }

    #[test]
    fn the_rules_bind_every_broker_that_a_gradual_start_has_not_left_out() {
        for (changes, bound) in [
            (&[][..], &[][..]),
            (&[(Enforce, 1)], &[1, 2, 3, 4]),
            (&[(EnforceGradually, 1)], &[1, 4]),
            (&[(EnforceGradually, 1), (EnforceGradually, 3)], &[1, 3, 4]),
            (&[(EnforceGradually, 1), (Enforce, 1)], &[1, 2, 3, 4]),
            (&[(Enforce, 1), (EnforceGradually, 2)], &[1, 2, 3, 4]),
            (&[(Inherit, 1)], &[1, 2, 3, 4]),
            (&[(Enforce, 1), (Disable, 2)], &[]),
            (&[(Disable, 2), (Inherit, 1)], &[]),
            (&[(Disable, 2), (Enforce, 1)], &[1, 2, 3, 4]),
        ] {
            let mut data = cluster();
            changes.iter().for_each(|(kind, broker)| change(&mut data, *kind, *broker, None));
            let data = Data::decode(&data.encode()).unwrap();
            assert_eq!(
                (1..=4).filter(|id| data.binds(*id)).collect::<Vec<_>>(),
                bound,
                "{changes:?}"
            );
        }
    }

    #[test]
    fn a_node_replaces_the_groups_claim_and_a_link_only_supplies_one() {
        let mut data = cluster();
        for (kind, given, stored) in [
            (Inherit, Some("a"), Some("a")),
            (Enforce, None, Some("a")),
            (Enforce, Some("b"), Some("b")),
            (Inherit, Some("a"), Some("b")),
            (Disable, None, None),
        ] {
            change(&mut data, kind, 1, given);
            let claims = data.access.as_ref().unwrap().claims.as_ref();
            assert_eq!(claims.map(|it| it.token.as_str()), stored, "{kind:?} {given:?}");
        }
    }

    #[test]
    fn a_restored_cluster_enforces_acls_unless_they_were_disabled() {
        let binds = |data: &Data| data.restored_access().is_some_and(|rules| rules.binds(2));
        let mut data = cluster();
        assert!(!binds(&data));
        let list = proto::Acls { acls: vec![acls::tests::reading("t")], guard: None };
        acls::create(&mut data, &list).unwrap();
        assert!(binds(&data), "a point of an earlier release");
        change(&mut data, Disable, 1, None);
        assert!(!binds(&data));
        change(&mut data, EnforceGradually, 1, None);
        assert!(binds(&data));
    }
}

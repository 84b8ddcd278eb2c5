//! Finds the principals that can log in and manage users and ACLs, by this node's settings.
//!
//! A name without a password is assumed to log in if a token or a certificate could carry it, and a group to have a member if the
//! node reads groups.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::Security;
use super::acl::{AclSet, Operation, Resource, ResourceType};
use super::principal::{Caller, GROUP, Groups, Principal};
use super::scram::Users;

impl Security {
    /// The names of the super users, and of those with Alter on the cluster from some host. A group is `Group:NAME`.
    pub fn administrators(&self, users: &Users, acls: &AclSet) -> BTreeSet<String> {
        let anywhere = Ipv4Addr::UNSPECIFIED.into();
        let known = users.keys().map(Principal::user).chain([Principal::anonymous()]);
        let known = known.chain(self.authorizer.super_users().cloned());
        let on_cluster = acls.iter().filter(|acl| acl.resource_type == ResourceType::Cluster);
        let on_cluster: Vec<_> = on_cluster.collect();
        let named = on_cluster.iter().filter_map(|acl| {
            let principal = Principal::user(acl.principal.strip_prefix("User:")?);
            Some(Caller { principal, host: acl.host.parse().unwrap_or(anywhere) })
        });
        let may_alter = |caller: &Caller| {
            self.authorizer.is_super_user(&caller.principal)
                || users.get(caller.principal.name()).is_some_and(|user| user.is_super)
                || self.authorizer.allows(acls, caller, Operation::Alter, Resource::Cluster)
        };
        let callers = known.map(|principal| Caller { principal, host: anywhere }).chain(named);
        let found = callers.filter(|it| self.can_log_in(users, &it.principal) && may_alter(it));
        let groups =
            on_cluster.iter().filter(|_| self.rules.claims().is_some()).filter_map(|acl| {
                let groups = Groups::new([acl.principal.strip_prefix(GROUP)?]);
                let principal = Principal::with_groups("", Some(groups));
                let member = Caller { principal, host: acl.host.parse().unwrap_or(anywhere) };
                may_alter(&member).then(|| acl.principal.clone())
            });
        found.map(|caller| caller.principal.name().to_owned()).chain(groups).collect()
    }

    /// Whether a client can be a super user without a login, as while a running cluster is being secured.
    pub fn trusts_anyone(&self) -> bool {
        let anonymous = Principal::anonymous();
        self.authorizer.is_super_user(&anonymous) && self.can_log_in(&Users::default(), &anonymous)
    }

    fn can_log_in(&self, users: &Users, principal: &Principal) -> bool {
        if principal.is_anonymous() {
            return self.has_open_listener || !self.http_authenticates();
        }
        let (config, name) = (&self.config, principal.name());
        let may_be_a_subject = name.contains('=') || config.tls_principal_rules.is_some();
        users.contains_key(name)
            || (name == "*" && !users.is_empty())
            || config.oauth_jwks.is_some()
            || config.oidc_issuer.is_some()
            || (config.tls_ca.is_some() && may_be_a_subject)
    }
}

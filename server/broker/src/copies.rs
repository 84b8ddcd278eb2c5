//! Protects each topic into which the cluster copies records: a restored topic, a diverged tail, a dead-letter topic.
//!
//! Invariant: the denials are stored before the first record that needs them.
//!
//! Not here: which denials those are (`server/base/src/security/acl/copy.rs`).

use std::sync::Arc;

use crate::access::Access;
use crate::topics::Refusal;
use crate::{Broker, acls};
use jangbu_base::security::acl::copy::{covering, denials};
use jangbu_base::security::acl::{Acl, AclSet, Permission};
use jangbu_boxed::boxed;

/// ACLs in one metadata command.
const TOGETHER_MAX: usize = 1000;

/// A topic that is about to get the records of another.
#[derive(Debug, Clone, Copy)]
pub struct TopicCopy<'a> {
    pub original: &'a str,
    pub name: &'a str,
    /// If the original has been deleted: the cluster's ACLs at a time when it existed.
    pub former_acls: Option<&'a AclSet>,
}

impl TopicCopy<'_> {
    fn missing_denials(&self, acls: &AclSet, allows_if_no_acl: bool) -> Vec<Acl> {
        let own = covering(acls.iter(), self.name);
        let against = |original: &[&Acl]| denials(original, &own, self.name, allows_if_no_acl);
        let mut missing = against(&covering(acls.iter(), self.original));
        // A cluster without any ACL did not restrict its topics.
        if let Some(former) = self.former_acls.filter(|former| former.iter().next().is_some()) {
            let mut original = covering(former.iter(), self.original);
            if self.name == self.original {
                // A later grant on the topic's own name is meant for it.
                original
                    .extend(own.iter().copied().filter(|acl| acl.permission == Permission::Allow));
            }
            missing.extend(against(&original));
        }
        missing.into_iter().collect()
    }
}

/// Adds the denials that keep `copy` from being more readable than its original, and returns them.
#[boxed]
pub async fn protect(
    broker: &Broker,
    access: &Access,
    copy: TopicCopy<'_>,
) -> Result<Vec<Acl>, Refusal> {
    let current = Arc::clone(&broker.controller.image().acls);
    let missing = copy.missing_denials(&current, broker.security.config.allow_everyone_if_no_acl);
    for some in missing.chunks(TOGETHER_MAX) {
        // Not validated: each repeats the principal and host of a stored ACL.
        acls::store(broker, access, &Vec::from_iter(some)).await?;
    }
    Ok(missing)
}

#[cfg(test)]
mod tests {
    use jangbu_base::security::acl::{Operation, PatternType, ResourceType};

    use super::*;

    fn set(acls: &[(Permission, &str, &str)]) -> AclSet {
        let acls = acls.iter().map(|&(permission, user, prefix)| Acl {
            principal: format!("User:{user}"),
            resource_type: ResourceType::Topic,
            name: prefix.to_owned(),
            pattern_type: PatternType::Prefixed,
            host: "*".to_owned(),
            operation: Operation::Read,
            permission,
        });
        acls.collect()
    }

    #[test]
    fn a_deleted_topic_is_restored_with_the_restrictions_of_its_restore_point() {
        let former = set(&[(Permission::Allow, "a", "t"), (Permission::Deny, "b", "t1")]);
        let later = set(&[(Permission::Allow, "a", "t"), (Permission::Allow, "c", "t")]);
        let none = AclSet::default();
        for (name, current, expected) in [
            ("t1", &later, vec!["User:b"]),
            ("t2", &later, vec!["User:b", "User:c"]),
            ("t1", &none, vec!["User:*", "User:b"]),
        ] {
            let copy = TopicCopy { original: "t1", name, former_acls: Some(&former) };
            let missing = copy.missing_denials(current, true);
            assert_eq!(Vec::from_iter(missing.iter().map(|acl| acl.principal.as_str())), expected);
        }
    }
}

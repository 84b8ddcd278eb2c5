//! ACLs in the metadata: their commands, the commands' effect, and their stored form.
//!
//! Invariants:
//! - A command names ACLs, never filters, so applying it twice changes nothing more.
//! - There are at most [`ACLS_MAX`] ACLs with [`ACL_BYTES_MAX`] of text, so that a snapshot fits one peer message.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Command, Controller, Data, Error, outcome, proto};
use jangbu_base::protocol::version;
use jangbu_base::security::acl::{ACLS_MAX, Acl, AclSet, Codes, ResourceType};
use jangbu_boxed::boxed;
use prost::Message;

/// The total length of the resource names, principals and hosts of all ACLs.
pub(super) const ACL_BYTES_MAX: usize = 24 << 20;

impl Controller {
    /// Stores all of these ACLs or none. One that exists is not an error.
    ///
    /// # Errors
    /// [`Error::TooManyAcls`], [`Error::Consensus`], and [`Error::Stale`] if the [`Data::access_guard`] has changed.
    #[boxed]
    pub async fn create_acls(&self, acls: &[&Acl], guard: Option<u64>) -> Result<(), Error> {
        self.submit(Command::CreateAcls(proto::Acls { guard, ..list(acls) })).await.map(|_| ())
    }

    /// Deletes these ACLs. One that does not exist is not an error.
    ///
    /// # Errors
    /// [`Error::Consensus`], and [`Error::Stale`] if the [`Data::access_guard`] has changed.
    #[boxed]
    pub async fn delete_acls(&self, acls: &[&Acl], guard: Option<u64>) -> Result<(), Error> {
        self.submit(Command::DeleteAcls(proto::Acls { guard, ..list(acls) })).await.map(|_| ())
    }
}

impl Data {
    /// A digest of what makes administrators: the users, their mechanisms, and the ACLs on the cluster. A change that was checked
    /// against this state passes it along, and so fails if another has come first.
    pub fn access_guard(&self) -> u64 {
        let acls = self.acls.iter().filter(|acl| acl.resource_type == ResourceType::Cluster);
        let acls = acls.map(|acl| crc32c::crc32c(&to_proto(acl).encode_to_vec()));
        let users = self.users.iter().map(|(name, user)| {
            let flags = [user.is_super, user.sha256.is_some(), user.sha512.is_some()].map(u8::from);
            crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), &flags)
        });
        acls.chain(users).map(u64::from).sum()
    }
}

pub(super) fn check_guard(data: &Data, guard: Option<u64>) -> Result<(), outcome::Error> {
    let current =
        || (data.metadata_version >= version::GUARDED_ACCESS).then(|| data.access_guard());
    if guard.is_some() && guard != current() { Err(outcome::Error::Stale) } else { Ok(()) }
}

pub(super) fn create(data: &mut Data, command: &proto::Acls) -> Result<(), outcome::Error> {
    let mut acls = parse(data, command)?;
    acls.retain(|acl| !data.acls.contains(acl));
    let bytes = data.acl_bytes + acls.iter().map(text_bytes).sum::<usize>();
    if data.acls.len() + acls.len() > ACLS_MAX || bytes > ACL_BYTES_MAX {
        return Err(outcome::Error::TooManyAcls);
    }
    for acl in acls {
        Arc::make_mut(&mut data.acls).insert(acl);
    }
    data.acl_bytes = bytes;
    Ok(())
}

pub(super) fn delete(data: &mut Data, command: &proto::Acls) -> Result<(), outcome::Error> {
    for acl in parse(data, command)? {
        if Arc::make_mut(&mut data.acls).remove(&acl) {
            data.acl_bytes -= text_bytes(&acl);
        }
    }
    Ok(())
}

/// The ACLs as a checkpoint stores them.
pub(super) fn encode(acls: &AclSet) -> Vec<proto::Acl> {
    acls.iter().map(to_proto).collect()
}

/// The inverse of [`encode`]. An invalid ACL is an error, because dropping a Deny would grant access.
pub(super) fn restore(data: &mut Data, stored: &[proto::Acl]) -> Option<()> {
    data.acls = Arc::new(stored.iter().map(from_proto).collect::<Option<AclSet>>()?);
    data.acl_bytes = data.acls.iter().map(text_bytes).sum();
    Some(())
}

pub(super) fn parse(data: &Data, command: &proto::Acls) -> Result<BTreeSet<Acl>, outcome::Error> {
    super::version::require_security(data)?;
    check_guard(data, command.guard)?;
    command.acls.iter().map(from_proto).collect::<Option<_>>().ok_or(outcome::Error::Stale)
}

pub(super) fn list(acls: &[&Acl]) -> proto::Acls {
    proto::Acls { acls: acls.iter().copied().map(to_proto).collect(), guard: None }
}

fn text_bytes(acl: &Acl) -> usize {
    let codes = acl.codes();
    codes.name.len() + codes.principal.len() + codes.host.len()
}

pub(super) fn to_proto(acl: &Acl) -> proto::Acl {
    let codes = acl.codes();
    proto::Acl {
        resource_type: codes.resource_type.into(),
        name: codes.name.to_owned(),
        pattern_type: codes.pattern_type.into(),
        principal: codes.principal.to_owned(),
        host: codes.host.to_owned(),
        operation: codes.operation.into(),
        permission: codes.permission.into(),
    }
}

pub(super) fn from_proto(acl: &proto::Acl) -> Option<Acl> {
    let codes = Codes {
        resource_type: acl.resource_type.try_into().ok()?,
        name: acl.name.as_str(),
        pattern_type: acl.pattern_type.try_into().ok()?,
        principal: acl.principal.as_str(),
        host: acl.host.as_str(),
        operation: acl.operation.try_into().ok()?,
        permission: acl.permission.try_into().ok()?,
    };
    Acl::new(codes).ok()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Allows alice to read a topic.
    pub(crate) fn reading(topic: &str) -> proto::Acl {
        proto::Acl {
            resource_type: 2,
            name: topic.to_owned(),
            pattern_type: 3,
            principal: "User:alice".to_owned(),
            host: "*".to_owned(),
            operation: 3,
            permission: 3,
        }
    }

    fn command(topics: &[&str]) -> proto::Acls {
        proto::Acls { acls: topics.iter().copied().map(reading).collect(), guard: None }
    }

    fn data() -> Data {
        let mut data = Data::default();
        data.metadata_version = version::SECURITY;
        data
    }

    #[test]
    fn a_repeated_command_changes_nothing_more() {
        let mut data = data();
        for _ in 0..2 {
            create(&mut data, &command(&["a", "b", "a"])).unwrap();
            assert_eq!((encode(&data.acls), data.acl_bytes), (command(&["a", "b"]).acls, 24));
        }
        for _ in 0..2 {
            delete(&mut data, &command(&["a", "c"])).unwrap();
            assert_eq!((encode(&data.acls), data.acl_bytes), (command(&["b"]).acls, 12));
        }
    }

    #[test]
    fn a_command_is_refused_whole_below_the_version_or_with_an_invalid_acl() {
        let mut data = data();
        assert_eq!(create(&mut data, &command(&["a", ""])), Err(outcome::Error::Stale));
        data.metadata_version -= 1;
        assert_eq!(create(&mut data, &command(&["a"])), Err(outcome::Error::Stale));
        assert_eq!(data.acls.len(), 0);
        assert_eq!(restore(&mut data, &command(&["a", ""]).acls), None);
    }

    #[test]
    fn of_two_changes_that_were_checked_against_one_state_only_the_first_applies() {
        let mut data = data();
        data.metadata_version = version::GUARDED_ACCESS;
        let on_cluster = |user: &str| {
            let acl = proto::Acl {
                resource_type: 4,
                principal: format!("User:{user}"),
                operation: 7,
                ..reading("kafka-cluster")
            };
            proto::Acls { acls: vec![acl], guard: None }
        };
        ["a", "b"].into_iter().for_each(|user| create(&mut data, &on_cluster(user)).unwrap());
        let guard = Some(data.access_guard());
        create(&mut data, &command(&["unrelated"])).unwrap();
        assert_eq!(delete(&mut data, &proto::Acls { guard, ..on_cluster("a") }), Ok(()));
        assert_eq!(
            delete(&mut data, &proto::Acls { guard, ..on_cluster("b") }),
            Err(outcome::Error::Stale)
        );
    }

    #[test]
    fn at_either_limit_only_new_acls_are_refused() {
        let mut full = data();
        let acls = (0..ACLS_MAX).map(|number| reading(&number.to_string())).collect();
        create(&mut full, &proto::Acls { acls, guard: None }).unwrap();
        let mut long = data();
        create(&mut long, &command(&["0"])).unwrap();
        long.acl_bytes = ACL_BYTES_MAX;
        for mut data in [full, long] {
            assert_eq!(create(&mut data, &command(&["0"])), Ok(()));
            assert_eq!(create(&mut data, &command(&["a"])), Err(outcome::Error::TooManyAcls));
            delete(&mut data, &command(&["0"])).unwrap();
            assert_eq!(create(&mut data, &command(&["a"])), Ok(()));
        }
    }

    #[test]
    fn the_set_is_copied_only_while_a_request_holds_it() {
        let mut data = data();
        let before = Arc::as_ptr(&data.acls);
        create(&mut data, &command(&["a"])).unwrap();
        assert_eq!(Arc::as_ptr(&data.acls), before);
        let held = Arc::clone(&data.acls);
        create(&mut data, &command(&["b"])).unwrap();
        assert_eq!((held.len(), data.acls.len()), (1, 2));
    }
}

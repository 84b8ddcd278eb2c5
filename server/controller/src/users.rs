//! SCRAM users in the metadata: their commands, the commands' effect, and their stored form.
//!
//! Invariants:
//! - A user exists exactly while it has a credential. Its super-user flag ends with it.
//! - Only the bootstrap user of a node's settings gets that flag.
//! - Applying a command twice changes nothing more.
//! - Deleting a credential ends this node's logins that rest on it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Command, Controller, Data, Error, outcome, proto};
use jangbu_base::protocol::version;
use jangbu_base::security::scram::{Credential, Mechanism, User, Users};
use jangbu_boxed::boxed;

/// Users in a cluster. With the handler's limits on names and salts, a snapshot fits one peer message.
pub(super) const USERS_MAX: usize = 20_000;

/// Sets or deletes one credential of a user.
#[derive(Debug)]
pub struct CredentialChange {
    pub user: String,
    pub mechanism: Mechanism,
    /// `None` deletes it.
    pub credential: Option<Credential>,
}

impl Controller {
    /// Stores the first user. Returns false, and changes nothing, if the cluster has other users.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn bootstrap_user(&self, name: &str, user: &User) -> Result<bool, Error> {
        match self.submit(Command::BootstrapUser(user_to_proto(name, user))).await {
            Ok(_) => Ok(true),
            Err(Error::Stale) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Stores the bootstrap user again, in place of any user of that name.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn restore_user(&self, name: &str, user: &User) -> Result<(), Error> {
        self.submit(Command::RestoreUser(user_to_proto(name, user))).await.map(drop)
    }

    /// Makes all of these changes or none.
    ///
    /// # Errors
    /// [`Error::TooManyUsers`], [`Error::Consensus`], and [`Error::Stale`] if the [`Data::access_guard`] has changed.
    #[boxed]
    pub async fn alter_credentials(
        &self,
        changes: &[&CredentialChange],
        guard: Option<u64>,
    ) -> Result<(), Error> {
        let to_proto = |change: &&CredentialChange| proto::alter_credentials::Change {
            user: change.user.clone(),
            mechanism: change.mechanism.code().into(),
            credential: change.credential.as_ref().map(credential_to_proto),
        };
        let changes = changes.iter().map(to_proto).collect();
        let command = proto::AlterCredentials { changes, guard, ends_logins_of: None };
        self.submit(Command::AlterCredentials(command)).await.map(|_| ())
    }

    /// Ends the password logins of `user` on every node. The caller checks for metadata version 14.
    ///
    /// # Errors
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn end_logins(&self, user: &str) -> Result<(), Error> {
        let ends_logins_of = Some(user.to_owned());
        let command = proto::AlterCredentials { changes: Vec::new(), guard: None, ends_logins_of };
        self.submit(Command::AlterCredentials(command)).await.map(drop)
    }
}

pub(super) fn bootstrap(data: &mut Data, command: proto::User) -> Result<(), outcome::Error> {
    super::version::require_security(data)?;
    let (name, user) = user_from_proto(command).ok_or(outcome::Error::Stale)?;
    if data.users.is_empty() {
        data.users = Arc::new(Users::from([(name, user)]));
    } else if data.users.get(&name) != Some(&user) {
        return Err(outcome::Error::Stale);
    }
    Ok(())
}

/// Exempt from [`USERS_MAX`], since nobody could delete a user to free a slot.
pub(super) fn restore(data: &mut Data, command: proto::User) -> Result<(), outcome::Error> {
    let user = user_from_proto(command).filter(|_| data.metadata_version >= version::RESTORE_USER);
    let (name, user) = user.ok_or(outcome::Error::Stale)?;
    if data.users.get(&name).is_some_and(|replaced| *replaced != user) {
        data.logins.end(&name, None);
    }
    Arc::make_mut(&mut data.users).insert(name, user);
    Ok(())
}

pub(super) fn alter(
    data: &mut Data,
    command: proto::AlterCredentials,
) -> Result<(), outcome::Error> {
    super::version::require_security(data)?;
    super::acls::check_guard(data, command.guard)?;
    let changes: Option<Vec<_>> = command.changes.into_iter().map(change_from_proto).collect();
    let changes = changes.ok_or(outcome::Error::Stale)?;
    let added: BTreeSet<&str> = changes
        .iter()
        .filter(|change| change.credential.is_some() && !data.users.contains_key(&change.user))
        .map(|change| change.user.as_str())
        .collect();
    if !added.is_empty() && data.users.len() + added.len() > USERS_MAX {
        return Err(outcome::Error::TooManyUsers);
    }
    if let Some(name) = &command.ends_logins_of {
        data.logins.end(name, None);
    }
    let users = Arc::make_mut(&mut data.users);
    for CredentialChange { user: name, mechanism, credential } in changes {
        if credential.is_none() {
            data.logins.end(&name, Some(mechanism));
        }
        let mut user = users.remove(&name).unwrap_or_default();
        match mechanism {
            Mechanism::Sha256 => user.sha256 = credential,
            Mechanism::Sha512 => user.sha512 = credential,
        }
        if has_credential(&user) {
            users.insert(name, user);
        }
    }
    Ok(())
}

/// The users as a checkpoint stores them.
pub(super) fn encode(users: &Users) -> Vec<proto::User> {
    users.iter().map(|(name, user)| user_to_proto(name, user)).collect()
}

/// The inverse of [`encode`].
pub(super) fn decode(stored: Vec<proto::User>) -> Option<Users> {
    stored.into_iter().map(user_from_proto).collect()
}

fn has_credential(user: &User) -> bool {
    user.sha256.is_some() || user.sha512.is_some()
}

fn change_from_proto(change: proto::alter_credentials::Change) -> Option<CredentialChange> {
    Some(CredentialChange {
        user: change.user,
        mechanism: Mechanism::from_code(change.mechanism.try_into().ok()?)?,
        credential: change.credential.map(credential_from_proto),
    })
}

fn user_to_proto(name: &str, user: &User) -> proto::User {
    proto::User {
        name: name.to_owned(),
        sha256: user.sha256.as_ref().map(credential_to_proto),
        sha512: user.sha512.as_ref().map(credential_to_proto),
        is_super: user.is_super,
    }
}

fn user_from_proto(stored: proto::User) -> Option<(String, User)> {
    let user = User {
        sha256: stored.sha256.map(credential_from_proto),
        sha512: stored.sha512.map(credential_from_proto),
        is_super: stored.is_super,
    };
    has_credential(&user).then_some((stored.name, user))
}

fn credential_to_proto(credential: &Credential) -> proto::Credential {
    let Credential { salt, iterations, stored_key, server_key } = credential.clone();
    proto::Credential { salt, iterations, stored_key, server_key }
}

fn credential_from_proto(stored: proto::Credential) -> Credential {
    let proto::Credential { salt, iterations, stored_key, server_key } = stored;
    Credential { salt, iterations, stored_key, server_key }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn credential(key: u8) -> proto::Credential {
        let (stored_key, server_key) = (vec![key; 32], vec![!key; 32]);
        proto::Credential { salt: vec![7; 16], iterations: 4096, stored_key, server_key }
    }

    /// A super user with a SCRAM-SHA-256 credential.
    pub(crate) fn first(name: &str, key: u8) -> proto::User {
        let sha256 = Some(credential(key));
        proto::User { name: name.to_owned(), sha256, sha512: None, is_super: true }
    }

    /// Sets a credential, or without a key deletes it.
    pub(crate) fn change(user: &str, mechanism: i32, key: Option<u8>) -> proto::AlterCredentials {
        let (user, credential) = (user.to_owned(), key.map(credential));
        let change = proto::alter_credentials::Change { user, mechanism, credential };
        proto::AlterCredentials { changes: vec![change], guard: None, ends_logins_of: None }
    }

    fn data() -> Data {
        let mut data = Data::default();
        data.metadata_version = version::SECURITY;
        data
    }

    #[test]
    fn the_bootstrap_user_never_replaces_a_user_or_a_password() {
        let mut data = data();
        assert_eq!(bootstrap(&mut data, first("admin", 1)), Ok(()));
        assert_eq!(bootstrap(&mut data, first("admin", 1)), Ok(()), "the same command again");
        assert_eq!(bootstrap(&mut data, first("admin", 2)), Err(outcome::Error::Stale));
        assert_eq!(bootstrap(&mut data, first("other", 1)), Err(outcome::Error::Stale));
        assert_eq!(encode(&data.users), [first("admin", 1)]);
    }

    #[test]
    fn restoring_needs_its_version_and_leaves_other_users_alone() {
        let mut data = data();
        bootstrap(&mut data, first("other", 1)).unwrap();
        assert_eq!(restore(&mut data, first("admin", 2)), Err(outcome::Error::Stale));
        data.metadata_version = version::RESTORE_USER;
        for _ in 0..2 {
            restore(&mut data, first("admin", 2)).unwrap();
            assert_eq!(encode(&data.users), [first("admin", 2), first("other", 1)]);
        }
    }

    #[test]
    fn the_super_user_flag_survives_a_new_password_but_not_a_deletion() {
        let mut data = data();
        bootstrap(&mut data, first("admin", 1)).unwrap();
        alter(&mut data, change("admin", 1, Some(2))).unwrap();
        assert_eq!(encode(&data.users), [first("admin", 2)]);
        for _ in 0..2 {
            alter(&mut data, change("admin", 1, None)).unwrap();
            assert!(data.users.is_empty());
        }
        alter(&mut data, change("admin", 1, Some(2))).unwrap();
        assert!(!data.users["admin"].is_super);
    }

    #[test]
    fn commands_are_refused_below_the_version_or_with_an_unknown_mechanism() {
        let mut data = data();
        assert_eq!(alter(&mut data, change("a", 3, Some(1))), Err(outcome::Error::Stale));
        data.metadata_version -= 1;
        assert_eq!(alter(&mut data, change("a", 1, Some(1))), Err(outcome::Error::Stale));
        assert_eq!(bootstrap(&mut data, first("a", 1)), Err(outcome::Error::Stale));
        assert!(data.users.is_empty());
    }

    #[test]
    fn at_the_limit_users_can_be_changed_but_not_added() {
        let mut data = data();
        for number in 0..USERS_MAX {
            alter(&mut data, change(&number.to_string(), 1, Some(1))).unwrap();
        }
        assert_eq!(alter(&mut data, change("more", 1, Some(1))), Err(outcome::Error::TooManyUsers));
        assert_eq!(alter(&mut data, change("0", 2, Some(1))), Ok(()));
    }

    #[test]
    fn the_debug_output_of_a_command_has_no_key() {
        let printed = format!("{:?}", Command::BootstrapUser(first("admin", 123)));
        assert!(printed.contains("admin") && !printed.contains("123"), "{printed}");
    }
}

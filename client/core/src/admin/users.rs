//! Lists users, and sets and deletes their SCRAM credentials (KIP-554).
//!
//! A user exists while it has a credential. The password is salted here and never sent.

use std::fmt;

use bytes::Bytes;
use jangbu_wire::scram;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::acls::check_count;
use crate::{Client, Error, ErrorCode, Result};

/// A jangbu broker's tagged field on a user that is stored as a super user.
const TAG_SUPER_USER: i32 = 27_234;
/// Tagged fields of AlterUserScramCredentials that ask a jangbu broker to count and to end the connections of a user.
const TAG_CONNECTIONS: i32 = 27_234;
const TAG_DISCONNECT: i32 = 27_235;

/// The hash function of a SCRAM credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ScramMechanism {
    /// `SCRAM-SHA-256`.
    Sha256 = 1,
    /// `SCRAM-SHA-512`.
    Sha512 = 2,
}

impl ScramMechanism {
    fn wire(self) -> scram::Mechanism {
        match self {
            Self::Sha256 => scram::Mechanism::Sha256,
            Self::Sha512 => scram::Mechanism::Sha512,
        }
    }
}

impl fmt::Display for ScramMechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.wire().name())
    }
}

/// The parameters of a SCRAM credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScramCredential {
    /// Its mechanism.
    pub mechanism: ScramMechanism,
    /// The rounds of password hashing, from 4,096 to 16,384.
    pub iterations: u32,
}

impl ScramCredential {
    /// The fewest iterations that brokers accept, which is also the default.
    pub const ITERATIONS_MIN: u32 = scram::ITERATIONS_MIN;
    /// The most iterations that brokers accept.
    pub const ITERATIONS_MAX: u32 = scram::ITERATIONS_MAX;

    /// A credential with the default number of iterations.
    pub fn new(mechanism: ScramMechanism) -> Self {
        Self { mechanism, iterations: Self::ITERATIONS_MIN }
    }

    /// The same with another number of iterations.
    #[must_use]
    pub fn with_iterations(self, iterations: u32) -> Self {
        Self { iterations, ..self }
    }

    /// The salted password of RFC 5802.
    fn salted_password(self, password: &str, salt: &[u8]) -> Result<Bytes> {
        let (min, max) = (Self::ITERATIONS_MIN, Self::ITERATIONS_MAX);
        if !(min..=max).contains(&self.iterations) {
            return Err(Error::Invalid(format!("iterations must be from {min} to {max}")));
        }
        Ok(Bytes::from_owner(self.mechanism.wire().salted(password, salt, self.iterations)))
    }
}

/// A user that can log in with a password.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserDescription {
    /// The name, without `User:`.
    pub name: String,
    /// One credential for each mechanism that the user has, sorted by mechanism.
    pub credentials: Vec<ScramCredential>,
    /// Whether it is jangbu's bootstrap user, to which no ACL applies. Super users in a broker's configuration are not marked.
    pub is_super: bool,
}

/// The Kafka connections that logged in with a user's password.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserConnections {
    /// How many are open on the brokers that were counted.
    pub open: u64,
    /// The brokers that did not respond, or cannot be asked during an upgrade.
    pub uncounted_brokers: Vec<i32>,
}

impl Client {
    /// All users, sorted by name.
    ///
    /// # Errors
    /// [`Error::Broker`] with `ClusterAuthorizationFailed` without Describe on the cluster, and those of the connection.
    pub async fn list_users(&self) -> Result<Vec<UserDescription>> {
        self.describe_users(None).await
    }

    /// A user, or `None` if it has no credential.
    ///
    /// # Errors
    /// As [`Client::list_users`].
    pub async fn describe_user(&self, user: &str) -> Result<Option<UserDescription>> {
        let name = UserName::default().with_name(StrBytes::from_string(user.to_owned()));
        Ok(self.describe_users(Some(vec![name])).await?.pop())
    }

    /// Sets a user's password for one mechanism, and creates the user if needed. A credential for the other mechanism keeps
    /// its password.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an empty password or iterations out of range; [`Error::Broker`] with
    /// `ClusterAuthorizationFailed` without Alter on the cluster.
    pub async fn set_scram_credential(
        &self,
        user: &str,
        credential: ScramCredential,
        password: &str,
    ) -> Result<()> {
        if password.is_empty() {
            return Err(Error::Invalid("the password must not be empty".to_owned()));
        }
        let salt = scram::salt_of(&scram::random());
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(StrBytes::from_string(user.to_owned()))
            .with_mechanism(credential.mechanism as i8)
            .with_salted_password(credential.salted_password(password, &salt)?)
            .with_iterations(credential.iterations.cast_signed())
            .with_salt(salt.into());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
        let about = format!("set {} credential of user {user}", credential.mechanism);
        self.alter_user(&request, &about).await
    }

    /// Deletes a user's credential for one mechanism. The user is deleted with its last credential; its ACLs remain.
    ///
    /// # Errors
    /// [`Error::Broker`] with `ResourceNotFound`, or with `ClusterAuthorizationFailed` without Alter on the cluster.
    pub async fn delete_scram_credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Result<()> {
        let deletion = ScramCredentialDeletion::default()
            .with_name(StrBytes::from_string(user.to_owned()))
            .with_mechanism(mechanism as i8);
        let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
        self.alter_user(&request, &format!("delete {mechanism} credential of user {user}")).await
    }

    /// Deletes a user with all its credentials; its ACLs remain, and jangbu ends its connections. A user that may not be deleted keeps every credential.
    ///
    /// # Errors
    /// As [`Client::delete_scram_credential`], or `PolicyViolation` for the last administrator of a jangbu cluster.
    pub async fn delete_user(&self, user: &UserDescription) -> Result<()> {
        let deletions = user.credentials.iter().map(|credential| {
            ScramCredentialDeletion::default()
                .with_name(StrBytes::from_string(user.name.clone()))
                .with_mechanism(credential.mechanism as i8)
        });
        let request =
            AlterUserScramCredentialsRequest::default().with_deletions(deletions.collect());
        // Brokers delete one credential of a user per request, but jangbu first says whether all of them may go.
        match self.alter_user(&request, &format!("delete user {}", user.name)).await {
            Err(error) if error.code() == Some(ErrorCode::DuplicateResource) => {}
            outcome => return outcome,
        }
        // Deleting the credential of this client's own login ends its connection.
        let mut credentials = user.credentials.clone();
        credentials.sort_by_key(|it| self.logs_in_with(it.mechanism));
        for credential in credentials {
            self.delete_scram_credential(&user.name, credential.mechanism).await?;
        }
        Ok(())
    }

    /// Counts the connections of a user across the cluster. `None` without Alter on the cluster, or if the broker is Kafka or
    /// jangbu before 0.6.0.
    ///
    /// # Errors
    /// [`Error::Broker`] for an invalid name, and those of the connection.
    pub async fn user_connections(&self, user: &str) -> Result<Option<UserConnections>> {
        let about = format!("count the connections of user {user}");
        let value = self.ask_about_user(TAG_CONNECTIONS, user, &about).await?;
        let parts = value.as_deref().and_then(|value| value.split_first_chunk::<8>());
        Ok(parts.map(|(open, ids)| {
            let ids = ids.as_chunks::<4>().0.iter().copied().map(i32::from_be_bytes);
            UserConnections { open: u64::from_be_bytes(*open), uncounted_brokers: ids.collect() }
        }))
    }

    /// Ends the connections that logged in with a user's password, on every broker. Clients that know the current password
    /// connect again.
    ///
    /// # Errors
    /// [`Error::Invalid`] without Alter on the cluster, or if the broker is Kafka or jangbu before 0.6.0; [`Error::Broker`]
    /// with `PolicyViolation` during an upgrade.
    pub async fn disconnect_user(&self, user: &str) -> Result<()> {
        let about = format!("end the connections of user {user}");
        let value = self.ask_about_user(TAG_DISCONNECT, user, &about).await?;
        let unsupported =
            "ending a user's connections needs jangbu 0.6.0 or later, and Alter on the cluster";
        value.map(drop).ok_or_else(|| Error::Invalid(unsupported.to_owned()))
    }

    /// Sends a request without changes, and returns the response's field with the same tag.
    async fn ask_about_user(&self, tag: i32, user: &str, about: &str) -> Result<Option<Bytes>> {
        let request = AlterUserScramCredentialsRequest::default()
            .with_unknown_tagged_field(tag, Bytes::from(user.to_owned()));
        let about = || about;
        self.retry(about, async || {
            let response = self.cluster().controller().await?.call(&request).await?;
            for result in &response.results {
                Error::check(result.error_code, result.error_message.as_deref(), about)?;
            }
            Ok(response.unknown_tagged_fields.get(&tag).cloned())
        })
        .await
    }

    fn logs_in_with(&self, mechanism: ScramMechanism) -> bool {
        let sasl = self.cluster().security.sasl.as_ref();
        sasl.is_some_and(|sasl| sasl.mechanism() == mechanism.wire().name())
    }

    async fn alter_user(
        &self,
        request: &AlterUserScramCredentialsRequest,
        about: &str,
    ) -> Result<()> {
        let about = || about;
        self.retry(about, async || {
            let response = self.cluster().controller().await?.call(request).await?;
            check_count(response.results.len(), 1)?;
            response.results.iter().try_for_each(|result| {
                Error::check(result.error_code, result.error_message.as_deref(), about)
            })
        })
        .await
    }

    async fn describe_users(&self, names: Option<Vec<UserName>>) -> Result<Vec<UserDescription>> {
        let request = DescribeUserScramCredentialsRequest::default().with_users(names);
        let about = || "describe users";
        self.retry(about, async || {
            let response = self.cluster().controller().await?.call(&request).await?;
            Error::check(response.error_code, response.error_message.as_deref(), about)?;
            let mut users = Vec::new();
            for result in &response.results {
                if result.error_code != ErrorCode::ResourceNotFound.code() {
                    Error::check(result.error_code, result.error_message.as_deref(), about)?;
                    users.push(description(result));
                }
            }
            users.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(users)
        })
        .await
    }
}

/// Leaves out credentials of mechanisms that this client does not know.
fn description(result: &DescribeUserScramCredentialsResult) -> UserDescription {
    let credential = |info: &CredentialInfo| {
        let mut known = [ScramMechanism::Sha256, ScramMechanism::Sha512].into_iter();
        let mechanism = known.find(|mechanism| *mechanism as i8 == info.mechanism)?;
        Some(ScramCredential { mechanism, iterations: u32::try_from(info.iterations).ok()? })
    };
    let mut credentials: Vec<_> = result.credential_infos.iter().filter_map(credential).collect();
    credentials.sort_by_key(|credential| credential.mechanism);
    UserDescription {
        name: result.user.to_string(),
        credentials,
        is_super: result.unknown_tagged_fields.contains_key(&TAG_SUPER_USER),
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    #[test]
    fn the_salted_password_is_that_of_the_example_in_rfc_7677() {
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let salted = ScramCredential::new(ScramMechanism::Sha256).salted_password("pencil", &salt);
        assert_eq!(
            STANDARD.encode(salted.unwrap()),
            "xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0="
        );
    }

    #[test]
    fn iterations_out_of_range_are_refused_before_any_hashing() {
        for iterations in [0, 4095, 16_385, u32::MAX] {
            let credential =
                ScramCredential::new(ScramMechanism::Sha512).with_iterations(iterations);
            assert!(matches!(credential.salted_password("p", b"salt"), Err(Error::Invalid(_))));
        }
    }
}

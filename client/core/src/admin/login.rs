//! Who the client is logged in as, what that user may do, and whether a password is current.

use kafka_protocol::messages::DescribeClusterRequest;

#[cfg(feature = "sasl")]
use crate::connection::Connection;
#[cfg(feature = "sasl")]
use crate::security::sasl::Mechanism;
use crate::{AclOperation, Client, Error, Result};
#[cfg(feature = "sasl")]
use crate::{ErrorCode, Sasl, ScramMechanism};

impl Client {
    /// The user name of its PLAIN or SCRAM login.
    #[cfg(feature = "sasl")]
    pub fn login_name(&self) -> Option<&str> {
        match &self.cluster().security.sasl.as_ref()?.0 {
            Mechanism::Plain(login) | Mechanism::Scram(_, login) => Some(&login.user),
            Mechanism::OAuthBearer(_) => None,
        }
    }

    /// Whether it has Alter on the cluster, which changes to ACLs and users need.
    ///
    /// # Errors
    /// Those of the connection.
    pub async fn may_alter_cluster(&self) -> Result<bool> {
        let request =
            DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        let about = || "describe cluster";
        self.retry(about, async || {
            let response = self.cluster().any().await?.call(&request).await?;
            Error::check(response.error_code, response.error_message.as_deref(), about)?;
            Ok(response.cluster_authorized_operations & (1 << AclOperation::Alter.code()) != 0)
        })
        .await
    }

    /// Whether `user` has this password, found by logging in on a new connection. The broker logs a mismatch as a
    /// failed login. `None` if the client's listener does not offer the mechanism.
    ///
    /// # Errors
    /// Those of the connection.
    #[cfg(feature = "sasl")]
    pub async fn verify_password(
        &self,
        user: &str,
        mechanism: ScramMechanism,
        password: &str,
    ) -> Result<Option<bool>> {
        let cluster = self.cluster();
        if let Some(node) = &cluster.security.in_process {
            return Ok(node.verify_password(user, password).await);
        }
        if cluster.security.sasl.is_none() {
            return Ok(None);
        }
        let security = cluster.security.clone().with_sasl(match mechanism {
            ScramMechanism::Sha256 => Sasl::scram_sha_256(user, password),
            ScramMechanism::Sha512 => Sasl::scram_sha_512(user, password),
        });
        let about = || format!("verify the password of user {user}");
        self.retry(about, async || {
            let broker = cluster.controller().await?;
            let Err(error) = Connection::open(broker.address(), &cluster.config, &security).await
            else {
                return Ok(Some(true));
            };
            match error.code() {
                Some(ErrorCode::SaslAuthenticationFailed) => Ok(Some(false)),
                Some(ErrorCode::UnsupportedSaslMechanism) => Ok(None),
                _ => Err(error),
            }
        })
        .await
    }
}

//! Tells the failures of a service that issues credentials, such as STS or the instance metadata service, from those of the bucket.
//!
//! Invariant: as for the bucket, only the status and the code of an error response are shown.

use std::sync::Arc;

use async_trait::async_trait;
use object_store::{CredentialProvider, RetryError};

use super::server::{error_code, excerpt};
use crate::Error;

type Source<C> = Arc<dyn CredentialProvider<Credential = C>>;

/// Is among the causes of a request that never reached the bucket.
#[derive(Debug, thiserror::Error)]
#[error("cannot get credentials")]
pub(super) struct NoCredentials(#[source] object_store::Error);

impl NoCredentials {
    /// `cause` is the text of the innermost error.
    pub(super) fn classify(object: String, response: Option<&RetryError>, cause: &str) -> Error {
        let status = response.and_then(RetryError::status).map(|status| status.as_u16());
        let code = response.and_then(RetryError::body).and_then(error_code).unwrap_or_default();
        let detail = status.map_or_else(|| excerpt(cause), |status| format!("{status} {code}"));
        let reason = format!(
            "cannot get credentials from the token or metadata service ({}); check the machine's role or the login, not the bucket",
            detail.trim_end()
        );
        match (status, code) {
            (None | Some(408 | 429 | 500..), _) | (_, "Throttling" | "IDPCommunicationError") => {
                Error::Unavailable { object, reason }
            }
            _ => Error::Refused { object, reason },
        }
    }
}

/// `source`, with its errors wrapped in [`NoCredentials`].
pub(super) fn marked<C: std::fmt::Debug + Send + Sync + 'static>(source: &Source<C>) -> Source<C> {
    Arc::new(Marked(Arc::clone(source)))
}

#[derive(Debug)]
struct Marked<C>(Source<C>);

#[async_trait]
impl<C: std::fmt::Debug + Send + Sync + 'static> CredentialProvider for Marked<C> {
    type Credential = C;

    async fn get_credential(&self) -> object_store::Result<Arc<C>> {
        self.0.get_credential().await.map_err(|error| object_store::Error::Generic {
            store: "jangbu",
            source: Box::new(NoCredentials(error)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Op;
    use crate::testing::Memory;

    #[derive(Debug)]
    struct NoRole;

    #[async_trait]
    impl CredentialProvider for NoRole {
        type Credential = ();

        async fn get_credential(&self) -> object_store::Result<Arc<()>> {
            Err(object_store::Error::NotFound { path: String::new(), source: "no role".into() })
        }
    }

    #[tokio::test]
    async fn a_failure_to_get_credentials_is_not_blamed_on_the_object() {
        let source: Source<()> = Arc::new(NoRole);
        let store = Memory::new().store();
        let request = store.request(Op::Get, "data/a", 0, |_| {
            let source = marked(&source);
            async move { source.get_credential().await }
        });
        let error = request.await.unwrap_err();
        assert!(error.is_outage(), "{error}");
        assert!(error.to_string().contains("metadata service (no role)"), "{error}");
    }
}

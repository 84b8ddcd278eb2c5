//! Signs requests to AWS services other than the object store, with Signature Version 4.
//!
//! Invariant: the keys are explicit, so no instance metadata service is contacted.

use hyper::Request;
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::HttpRequestBody;

use crate::{Error, Result};

/// The keys, and the scope of their signatures.
pub struct Signer {
    keys: AwsCredential,
    region: String,
    service: String,
}

impl Signer {
    /// A signer with the keys in `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`.
    pub fn from_env(region: &str, service: &str) -> Result<Self> {
        let variable = |name| {
            let value = std::env::var(name).ok()?;
            Some(value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        let required = |name| {
            variable(name).ok_or_else(|| Error::Config(format!("SigV4 needs the variable {name}")))
        };
        let keys = AwsCredential {
            key_id: required("AWS_ACCESS_KEY_ID")?,
            secret_key: required("AWS_SECRET_ACCESS_KEY")?,
            token: variable("AWS_SESSION_TOKEN"),
        };
        Ok(Self { keys, region: region.to_owned(), service: service.to_owned() })
    }

    /// The secret that a signed request carries, and that a refusal may quote.
    pub fn session_token(&self) -> Option<&str> {
        self.keys.token.as_deref()
    }

    /// Adds the signature of the request's URL, headers and body.
    pub fn sign(&self, request: Request<Vec<u8>>) -> Result<Request<Vec<u8>>> {
        let (head, body) = request.into_parts();
        let mut signed = Request::from_parts(head, HttpRequestBody::from(body.clone()));
        AwsAuthorizer::new(&self.keys, &self.service, &self.region)
            .try_authorize(&mut signed, None)
            .map_err(|error| Error::Config(format!("cannot sign a request: {error}")))?;
        Ok(signed.map(|_| body))
    }
}

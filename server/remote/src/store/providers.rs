//! The clients of S3, Google Cloud Storage and Azure Blob Storage.
//!
//! Invariant: without the opt-in, a client has explicit keys, so it never contacts an instance metadata service.

use std::path::Path;
use std::sync::Arc;

use jangbu_base::config::Config;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{Certificate, ClientOptions, RetryConfig, StaticCredentialProvider};
use url::Url;

use super::client::Connection;
use super::credentials::marked;
use super::keys::{self, Keys, invalid};
use super::observer::Observer;
use crate::{Error, Result};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Provider {
    S3,
    Google,
    Azure,
}

/// What a client is built from, besides its keys.
pub(super) struct Target {
    pub(super) provider: Provider,
    pub(super) bucket: String,
    /// Names the server, also where the settings leave it to the provider.
    pub(super) endpoint: String,
    pub(super) config: Config,
}

impl Target {
    pub(super) fn new(provider: Provider, url: &Url, config: &Config) -> Result<Self> {
        let bucket = url.authority().to_owned();
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        if !bucket.starts_with(char::is_alphanumeric) || !bucket.chars().all(is_allowed) {
            return Err(Error::Config(format!(
                "invalid bucket name {bucket:?}; use {}://BUCKET, and name the server with --object-store-endpoint",
                url.scheme()
            )));
        }
        let account = config.object_store_access_key_id.as_deref().unwrap_or_default();
        let endpoint = match (&config.object_store_endpoint, provider) {
            (Some(text), _) => {
                let url = Url::parse(text).map_err(|e| invalid("object_store_endpoint", e))?;
                url.as_str().trim_end_matches('/').to_owned()
            }
            (None, Provider::S3) => "Amazon S3".to_owned(),
            (None, Provider::Google) => "https://storage.googleapis.com".to_owned(),
            (None, Provider::Azure) if account.chars().all(|c| c.is_ascii_alphanumeric()) => {
                format!("https://{account}.blob.core.windows.net")
            }
            (None, Provider::Azure) => {
                return Err(invalid(
                    "object_store_access_key_id",
                    "expected a storage account name",
                ));
            }
        };
        Ok(Self { provider, bucket, endpoint, config: config.clone() })
    }

    pub(super) fn region(&self) -> &str {
        self.config.object_store_region.as_deref().unwrap_or("us-east-1")
    }

    /// Without `keys`, the client uses the machine's role. Sends no request.
    pub(super) fn connect(
        &self,
        keys: Option<&Keys>,
        sends_checksums: bool,
        observer: &Observer,
    ) -> Result<Connection> {
        let built = self.build(keys, sends_checksums, self.options()?, observer.clone());
        built.map_err(|error| self.explain(&error))
    }

    /// Credentials that a service issues come from a client of their own, so that its responses do not count as the bucket's.
    fn build(
        &self,
        keys: Option<&Keys>,
        sends_checksums: bool,
        options: ClientOptions,
        observer: Observer,
    ) -> object_store::Result<Connection> {
        let retry = RetryConfig { max_retries: 3, ..RetryConfig::default() };
        let are_issued = keys.is_none_or(|keys| self.google_login(keys).is_some());
        macro_rules! build {
            ($builder:expr) => {{
                let mut builder = $builder.with_client_options(options).with_retry(retry);
                if are_issued {
                    let source = marked(builder.clone().build()?.credentials());
                    builder = builder.with_credentials(source);
                }
                builder.with_http_connector(observer).build().map(Connection::of)
            }};
        }
        match self.provider {
            Provider::S3 => build!(self.s3(keys, sends_checksums)),
            Provider::Google => build!(self.google(keys)),
            Provider::Azure => build!(self.azure(keys)),
        }
    }

    /// The key file, if it is from `gcloud auth application-default login`. The library reads that kind only from a file.
    fn google_login(&self, keys: &Keys) -> Option<&str> {
        let is_login = self.provider == Provider::Google
            && self.config.object_store_secret_key.is_none()
            && keys.secret.contains("\"authorized_user\"")
            && !keys.secret.contains("\"source_credentials\"");
        self.config.object_store_secret_key_file.as_deref().filter(|_| is_login)?.to_str()
    }

    /// The library's errors about a key can quote it.
    fn explain(&self, error: &(dyn std::error::Error + 'static)) -> Error {
        let causes = std::iter::successors(Some(error), |error| error.source());
        let text = causes.map(ToString::to_string).collect::<String>();
        match self.provider {
            _ if text.contains("No CA certificates") => Error::Config(
                "this system has no root certificates; install the package ca-certificates, or \
                 name the server's CA with --object-store-ca"
                    .to_owned(),
            ),
            Provider::S3 => invalid("object_store", error),
            Provider::Google => invalid(
                keys::FILE,
                "expected a service account key in JSON, or the file of `gcloud auth application-default login` without impersonation",
            ),
            Provider::Azure => invalid(keys::FILE, "expected an account key or a SAS token"),
        }
    }

    fn s3(&self, keys: Option<&Keys>, sends_checksums: bool) -> AmazonS3Builder {
        // The environment supplies what has no setting, such as server-side encryption and the role to assume.
        let mut builder =
            AmazonS3Builder::from_env().with_bucket_name(&self.bucket).with_region(self.region());
        if self.config.object_store_endpoint.is_some() {
            builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, &self.endpoint);
        }
        if sends_checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        let Some(Keys { id, secret, token }) = keys.cloned() else { return builder };
        let keys = AwsCredential { key_id: id, secret_key: secret, token };
        builder.with_credentials(Arc::new(StaticCredentialProvider::new(keys)))
    }

    fn google(&self, keys: Option<&Keys>) -> GoogleCloudStorageBuilder {
        // Single deletions also work through gateways and emulators.
        let builder = GoogleCloudStorageBuilder::new()
            .with_bucket_name(&self.bucket)
            .with_base_url(&self.endpoint)
            .with_disable_bulk_delete(true);
        let Some(keys) = keys else { return builder };
        match self.google_login(keys) {
            Some(path) => builder.with_application_credentials(path),
            None => builder.with_service_account_key(&keys.secret),
        }
    }

    fn azure(&self, keys: Option<&Keys>) -> MicrosoftAzureBuilder {
        let builder = match keys.map(|keys| &keys.secret) {
            Some(token) if token.contains("sig=") => {
                MicrosoftAzureBuilder::new().with_config(AzureConfigKey::SasKey, token)
            }
            Some(key) => MicrosoftAzureBuilder::new().with_access_key(key),
            None => MicrosoftAzureBuilder::from_env(),
        };
        builder
            .with_account(self.config.object_store_access_key_id.clone().unwrap_or_default())
            .with_container_name(&self.bucket)
            .with_endpoint(self.endpoint.clone())
    }

    fn options(&self) -> Result<ClientOptions> {
        let is_plain = self.endpoint.starts_with("http:");
        // Timeouts depend on progress; see `client.rs`.
        let options = ClientOptions::new()
            .with_timeout_disabled()
            .with_allow_http(is_plain)
            .with_no_system_certificates(
                is_plain && !self.config.object_store_instance_credentials,
            );
        let authorities = self.config.object_store_ca.as_deref().map(certificates).transpose()?;
        Ok(authorities.into_iter().flatten().fold(options, ClientOptions::with_root_certificate))
    }
}

fn certificates(path: &Path) -> Result<Vec<Certificate>> {
    let pem = keys::read(path).map_err(|error| invalid("object_store_ca", error))?;
    let found = Certificate::from_pem_bundle(pem.as_bytes()).ok().filter(|all| !all.is_empty());
    found.ok_or_else(|| invalid("object_store_ca", "expected PEM certificates"))
}

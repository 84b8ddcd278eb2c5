//! A store on S3 or a compatible server: its client, and what its errors mean.
//!
//! Invariants:
//! - Without the opt-in, the client has static keys, so it never contacts an instance metadata service.
//! - Only the status and the code of an error response are shown. Its other fields can quote keys and tokens.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use jangbu_base::config::ObjectStoreConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential};
use object_store::{Certificate, ClientOptions, RetryConfig, RetryError, StaticCredentialProvider};
use url::Url;

use super::client::{Backend, Client, Op, TRUNCATED};
use crate::{Error, Result};

pub(super) const NO_CONDITIONAL_PUT: &str =
    "the server does not support conditional PUT (If-None-Match), which backups need";
const FILE_BYTES_MAX: u64 = 4 << 20;

pub(crate) struct Server {
    pub(super) endpoint: String,
    pub(super) fingerprint: u32,
    bucket: String,
}

pub(super) fn client(url: &Url, config: &ObjectStoreConfig) -> Result<Client> {
    let bucket = url.authority().to_owned();
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    if !bucket.starts_with(char::is_alphanumeric) || !bucket.chars().all(is_allowed) {
        let advice = "use s3://BUCKET, and name the server with --object-store-endpoint";
        return Err(Error::Config(format!("invalid bucket name {bucket:?}; {advice}")));
    }
    let region = config.object_store_region.as_deref().unwrap_or("us-east-1");
    // The environment supplies what has no setting, such as server-side encryption and the role to assume.
    let mut builder = AmazonS3Builder::from_env()
        .with_bucket_name(&bucket)
        .with_region(region)
        .with_client_options(options(config)?)
        .with_retry(RetryConfig { max_retries: 3, ..RetryConfig::default() });
    let mut endpoint = "Amazon S3".to_owned();
    if let Some(text) = &config.object_store_endpoint {
        let url = Url::parse(text).map_err(|error| invalid("object_store_endpoint", error))?;
        endpoint = url.as_str().trim_end_matches('/').to_owned();
        builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, &endpoint);
    }
    let mut fingerprint = crc32c::crc32c(region.as_bytes());
    if config.object_store_access_key_id.is_some() || !config.object_store_instance_credentials {
        let keys = keys(config)?;
        for text in [&keys.key_id, &keys.secret_key].into_iter().chain(&keys.token) {
            fingerprint = crc32c::crc32c_append(fingerprint, text.as_bytes());
        }
        builder = builder.with_credentials(Arc::new(StaticCredentialProvider::new(keys)));
    }
    let objects = Arc::new(builder.build().map_err(|error| invalid("object_store", error))?);
    let origin = format!("s3://{bucket}");
    let server = Server { endpoint, fingerprint, bucket };
    Client::new(objects, origin, Backend::S3(server)).with_threads()
}

fn options(config: &ObjectStoreConfig) -> Result<ClientOptions> {
    let is_plain = config.object_store_endpoint.as_ref().is_some_and(|e| e.starts_with("http:"));
    // Deadlines depend on the size of a request; see `client.rs`.
    let options = ClientOptions::new()
        .with_timeout_disabled()
        .with_allow_http(is_plain)
        .with_no_system_certificates(is_plain && !config.object_store_instance_credentials);
    let Some(path) = &config.object_store_ca else { return Ok(options) };
    let pem = read(path).map_err(|error| invalid("object_store_ca", error))?;
    let found = Certificate::from_pem_bundle(pem.as_bytes()).ok().filter(|all| !all.is_empty());
    let found = found.ok_or_else(|| invalid("object_store_ca", "expected PEM certificates"))?;
    Ok(found.into_iter().fold(options, ClientOptions::with_root_certificate))
}

fn keys(config: &ObjectStoreConfig) -> Result<AwsCredential> {
    let secret = match (&config.object_store_secret_key, &config.object_store_secret_key_file) {
        (Some(secret), _) => secret.expose().to_owned(),
        // The path is not shown: it may be the key, given by mistake.
        (None, Some(path)) => read(path).map_err(|e| invalid("object_store_secret_key_file", e))?,
        (None, None) => String::new(),
    };
    let id = config.object_store_access_key_id.as_deref().unwrap_or_default();
    let token = config.object_store_session_token.as_ref();
    Ok(AwsCredential {
        key_id: line("access key ID", id)?,
        secret_key: line("secret key", &secret)?,
        token: token.map(|token| line("session token", token.expose())).transpose()?,
    })
}

fn line(what: &str, text: &str) -> Result<String> {
    let text = text.trim_start_matches('\u{feff}').trim();
    if text.is_empty() || text.contains(char::is_control) {
        return Err(Error::Config(format!("the S3 {what} must be one non-empty line of text")));
    }
    Ok(text.to_owned())
}

fn read(path: &Path) -> io::Result<String> {
    io::read_to_string(File::open(path)?.take(FILE_BYTES_MAX))
}

fn invalid(key: &str, reason: impl std::fmt::Display) -> Error {
    Error::Config(format!("cannot use `{key}`: {reason}"))
}

impl Server {
    /// `cause` is the text of the innermost error.
    pub(super) fn classify(
        &self,
        op: Op,
        object: String,
        response: Option<&RetryError>,
        cause: &str,
    ) -> Error {
        let Self { endpoint, bucket, .. } = self;
        let status = response.and_then(RetryError::status).map(|status| status.as_u16());
        let status = status.or(cause.contains("redirect without LOCATION").then_some(301));
        let code = response.and_then(RetryError::body).and_then(error_code).unwrap_or_default();
        let Some(status) = status else {
            let text = cause.chars().take_while(|c| *c != '<' && !c.is_control()).take(200);
            let reason = format!("{endpoint}: {}", text.collect::<String>());
            if cause.starts_with("invalid peer certificate") {
                let advice = "check the endpoint's host name and --object-store-ca";
                return Error::Refused { object, reason: format!("{reason}; {advice}") };
            }
            return Error::Unavailable { object, reason };
        };
        let response = format!("{endpoint} returned {status} {code}").trim_end().to_owned();
        let problem = match (status, code) {
            (404, "NoSuchKey" | "") if op == Op::Get => return Error::Missing { object },
            (416, _) => return Error::Damaged { object, reason: TRUNCATED.to_owned() },
            (404, "NoSuchBucket" | "") => &format!("bucket {bucket} does not exist"),
            (_, "InvalidAccessKeyId") => "the access key ID is unknown",
            (_, "SignatureDoesNotMatch") => "the secret key does not match the access key ID",
            (_, "ExpiredToken" | "InvalidToken") => "the session token is invalid or has expired",
            (_, "RequestTimeTooSkewed") => "this machine's clock differs from the server's",
            (301, _) | (_, "AuthorizationHeaderMalformed") => {
                "the bucket is in another region; set --object-store-region"
            }
            (401 | 403, _) => &format!(
                "access denied; check the access key and its permissions on bucket {bucket}"
            ),
            (501, _) if op == Op::Put => NO_CONDITIONAL_PUT,
            (408 | 429 | 500.., _) | (_, "RequestTimeout") => {
                return Error::Unavailable { object, reason: response };
            }
            _ => "check the endpoint and the bucket name",
        };
        Error::Refused { object, reason: format!("{problem} ({response})") }
    }
}

fn error_code(body: &str) -> Option<&str> {
    let code = body.split_once("<Code>")?.1.split_once("</Code>")?.0;
    (code.len() <= 64 && code.chars().all(|c| c.is_ascii_alphanumeric())).then_some(code)
}

//! A store behind HTTP: its current client, and what its errors mean.
//!
//! Invariants:
//! - Only the status and the code of an error response are shown. Its other fields can quote keys and tokens.
//! - An object is missing only if the provider's own error code says so. A gateway's 404 is an outage.

use std::sync::atomic::AtomicBool;

use jangbu_base::config::Config;
use jangbu_panics::sync::Mutex;
use object_store::RetryError;
use url::Url;

use super::client::{Connection, Op, TRUNCATED};
use super::keys::Keys;
use super::observer::Observer;
use super::providers::{Provider, Target};
use crate::error::{LOCKED, THROTTLED};
use crate::{Error, Result};

pub(super) const NO_CONDITIONAL_PUT: &str =
    "the server does not support conditional PUT (If-None-Match), which backups need";
pub(super) const UNSUPPORTED: &str =
    "the server does not support this request; check the endpoint and the bucket name";
const NEEDS_CHECKSUM: &str =
    "the upload is invalid; a bucket with Object Lock needs support for SHA-256 checksums";

pub(crate) struct Server {
    pub(super) target: Target,
    pub(super) observer: Observer,
    /// Of the region and the keys at the start.
    pub(super) fingerprint: u32,
    /// Whether it has refused to list from a given name, and has listed without one.
    pub(super) lacks_offsets: AtomicBool,
    current: Mutex<Current>,
}

#[derive(Clone)]
struct Current {
    connection: Connection,
    keys: Option<Keys>,
    /// Object Lock requires them, and some compatible servers refuse them. So they are sent once a server asks for them.
    sends_checksums: bool,
}

impl Server {
    pub(super) fn new(provider: Provider, url: &Url, config: &Config) -> Result<Self> {
        let (target, observer) = (Target::new(provider, url, config)?, Observer::default());
        let keys = Keys::load(provider, config)?;
        let texts =
            keys.iter().flat_map(|keys| [&keys.id, &keys.secret].into_iter().chain(&keys.token));
        let region = crc32c::crc32c(target.region().as_bytes());
        let fingerprint =
            texts.fold(region, |crc, text| crc32c::crc32c_append(crc, text.as_bytes()));
        let connection = target.connect(keys.as_ref(), false, &observer)?;
        let current = Mutex::new(Current { connection, keys, sends_checksums: false });
        Ok(Self { target, observer, fingerprint, lacks_offsets: false.into(), current })
    }

    pub(super) fn connection(&self) -> Connection {
        self.current.lock().connection.clone()
    }

    /// Replaces the client after a refusal, if the key file has changed or the server wants checksums. Blocks.
    pub(super) fn renew(&self, refusal: &str) -> Result<()> {
        let (old, Target { provider, config, .. }) = (self.current.lock().clone(), &self.target);
        let keys = Keys::load(*provider, config)?;
        let sends_checksums = old.sends_checksums || refusal.starts_with(NEEDS_CHECKSUM);
        if (&keys, sends_checksums) != (&old.keys, old.sends_checksums) {
            let connection = self.target.connect(keys.as_ref(), sends_checksums, &self.observer)?;
            if keys != old.keys {
                jangbu_log::info!("using the changed keys of the object store");
            }
            *self.current.lock() = Current { connection, keys, sends_checksums };
        }
        Ok(())
    }

    /// Why deleted objects still exist.
    pub(super) fn keeps_deleted(&self) -> Option<String> {
        let (sends_checksums, seen) = (self.current.lock().sends_checksums, self.observer.0.lock());
        let rest = "deleted objects stay as old versions until a lifecycle rule removes them";
        Some(match &seen.locked_until {
            Some(time) => {
                format!("Object Lock retains the newest objects until {time}, and {rest}")
            }
            None if sends_checksums => format!("the bucket has Object Lock, and {rest}"),
            None if seen.is_versioned => format!("the bucket is versioned, so {rest}"),
            None if seen.deletes_softly == Some(true) => {
                "the storage account has soft delete, which keeps deleted objects for its retention period".to_owned()
            }
            None => return None,
        })
    }

    /// What may keep deleted objects unnoticed. Google shows it only to those who may read the bucket's settings.
    pub(super) fn may_keep_deleted(&self) -> Option<&'static str> {
        match self.target.provider {
            Provider::S3 => None,
            Provider::Google => Some(
                "the bucket's soft delete, which is on by default, and its versioning keep deleted objects",
            ),
            Provider::Azure => self.observer.0.lock().deletes_softly.is_none().then_some(
                "the next deletion shows whether the storage account's soft delete keeps deleted objects",
            ),
        }
    }

    /// `cause` is the text of the innermost error.
    pub(super) fn classify(
        &self,
        op: Op,
        object: String,
        response: Option<&RetryError>,
        cause: &str,
    ) -> Error {
        let Target { endpoint, bucket, provider, .. } = &self.target;
        let status = response.and_then(RetryError::status).map(|status| status.as_u16());
        let status = status.or(cause.contains("redirect without LOCATION").then_some(301));
        let code = response.and_then(RetryError::body).and_then(error_code).unwrap_or_default();
        if op == Op::Delete && is_lock(if status.is_some() { code } else { cause }) {
            return Error::Refused { object, reason: LOCKED.to_owned() };
        }
        let Some(status) = status else {
            let reason = format!("{endpoint}: {}", excerpt(cause));
            if cause.starts_with("invalid peer certificate") {
                let advice = "check the endpoint's host name and --object-store-ca";
                return Error::Refused { object, reason: format!("{reason}; {advice}") };
            }
            return Error::Unavailable { object, reason };
        };
        let response = format!("{endpoint} returned {status} {code}").trim_end().to_owned();
        let problem = match (status, code) {
            (404, "NoSuchKey" | "BlobNotFound") if op == Op::Get => {
                return Error::Missing { object };
            }
            (_, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated") if op == Op::Get => {
                let reason = format!("{} ({code}); move it back", crate::error::ARCHIVED);
                return Error::Damaged { object, reason };
            }
            (416, _) => return Error::Damaged { object, reason: TRUNCATED.to_owned() },
            (404, "NoSuchBucket" | "ContainerNotFound") => {
                &format!("bucket {bucket} does not exist")
            }
            (404, "") => {
                let reason = format!("{response} without an error code; check the endpoint");
                return Error::Unavailable { object, reason };
            }
            (_, "InvalidAccessKeyId") => "the access key ID is unknown",
            (_, "SignatureDoesNotMatch") => "the secret key does not match the access key ID",
            (_, "ExpiredToken" | "InvalidToken") => "the session token is invalid or has expired",
            (_, "RequestTimeTooSkewed") => "this machine's clock differs from the server's",
            (301, _) | (_, "AuthorizationHeaderMalformed") => {
                "the bucket is in another region; set --object-store-region"
            }
            (400, "InvalidRequest" | "MissingContentMD5")
                if (op, *provider) == (Op::Put, Provider::S3) =>
            {
                NEEDS_CHECKSUM
            }
            (_, code) if code.starts_with("KMS.") => "its encryption key cannot be used",
            (401 | 403, _) => &format!(
                "access denied; check the access key and its permissions on bucket {bucket}"
            ),
            (501, _) if op == Op::Put => NO_CONDITIONAL_PUT,
            (501, _) => UNSUPPORTED,
            (429, _) | (_, "SlowDown" | "ServerBusy") => {
                return Error::Unavailable { object, reason: format!("{THROTTLED} ({response})") };
            }
            (408 | 500.., _) | (_, "RequestTimeout") => {
                return Error::Unavailable { object, reason: response };
            }
            (400, _) if op == Op::List => UNSUPPORTED,
            _ => "check the endpoint and the bucket name",
        };
        Error::Refused { object, reason: format!("{problem} ({response})") }
    }
}

/// Whether the code of a failed deletion, or the text for one object of a batch, names a lock.
fn is_lock(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let signs = [
        "object lock",
        "objectlocked",
        "worm protected",
        "retentionpolicy",
        "activehold",
        "immutab",
    ];
    signs.iter().any(|sign| text.contains(sign))
}

/// The start of an error's text, without a response's body.
pub(super) fn excerpt(cause: &str) -> String {
    cause.chars().take_while(|c| *c != '<' && !c.is_control()).take(200).collect()
}

pub(super) fn error_code(body: &str) -> Option<&str> {
    let code = body.split_once("<Code>")?.1.split_once("</Code>")?.0;
    (code.len() <= 64 && code.chars().all(|c| c.is_ascii_alphanumeric() || c == '.'))
        .then_some(code)
}

//! How a registry client connects, retries and caches.

use std::fmt;
use std::time::Duration;

use crate::setters::{Reserved, setters};

/// The settings of a [`super::Registry`]. `Duration::MAX` means no limit.
#[derive(Clone)]
pub struct RegistryConfig {
    /// Comma-separated base URLs of one registry, each `http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH]`. Credentials are
    /// percent-encoded, and are sent with basic authentication. Default: `http://127.0.0.1:9600/registry`.
    pub urls: String,
    /// Time for a TCP connection. Default: 5 s.
    pub connect_timeout: Duration,
    /// Time for one request to one URL, including the response. Default: 30 s.
    pub request_timeout: Duration,
    /// Once every URL has failed, a request is retried until this long after its start. Default: 15 s.
    pub retry_timeout: Duration,
    /// The largest response that is read. Default: 64 MiB.
    pub response_bytes_max: usize,
    /// The schema text that each cache may hold. Default: 32 MiB.
    pub cache_bytes_max: usize,
    /// How long a subject's versions are cached. Schemas by id do not expire. Default: 60 s.
    pub cache_age_max: Duration,
    #[doc(hidden)]
    pub reserved: Reserved,
}

impl Default for RegistryConfig {
    fn default() -> Self {
        Self {
            urls: "http://127.0.0.1:9600/registry".into(),
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            retry_timeout: Duration::from_secs(15),
            response_bytes_max: 64 << 20,
            cache_bytes_max: 32 << 20,
            cache_age_max: Duration::from_secs(60),
            reserved: Reserved(()),
        }
    }
}

setters! { RegistryConfig:
    field with_urls urls: String,
    field with_connect_timeout connect_timeout: Duration,
    field with_request_timeout request_timeout: Duration,
    field with_retry_timeout retry_timeout: Duration,
    size with_response_bytes_max response_bytes_max: usize,
    size with_cache_bytes_max cache_bytes_max: usize,
    field with_cache_age_max cache_age_max: Duration,
}

impl RegistryConfig {
    /// The defaults, with other [`RegistryConfig::urls`].
    pub fn for_urls(urls: &str) -> Self {
        Self { urls: urls.to_owned(), ..Self::default() }
    }
}

/// Omits the URLs, which may contain passwords.
impl fmt::Debug for RegistryConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistryConfig")
            .field("connect_timeout", &self.connect_timeout)
            .field("request_timeout", &self.request_timeout)
            .field("retry_timeout", &self.retry_timeout)
            .field("response_bytes_max", &self.response_bytes_max)
            .field("cache_bytes_max", &self.cache_bytes_max)
            .field("cache_age_max", &self.cache_age_max)
            .finish_non_exhaustive()
    }
}

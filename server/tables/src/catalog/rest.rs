//! The client of an external Iceberg REST catalog.
//!
//! Invariants:
//! - A request that the catalog may have applied is never sent again. Only one whose token was refused is.
//! - Requests go only to the origin of the configured URL: redirects, and overrides that leave it, are not followed.
//!
//! Not here: credentials (`rest/auth.rs`), URLs (`rest/routes.rs`), responses (`rest/response.rs`).

mod auth;
mod response;
mod routes;

use std::fmt;
use std::time::Duration;

use hyper::header::{ACCEPT, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use jangbu_base::security::http::Http;
use serde_json::{Value, json};
use tokio::sync::OnceCell;
use url::Url;

use self::auth::Credentials;
pub use self::auth::{RestAuth, Secret};
use self::response::Response;
use self::routes::Routes;
use crate::{Error, Result};

/// For a request and its whole response.
const TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// Where a catalog is, and how to log in.
#[derive(Clone)]
pub struct RestSettings {
    /// The base URL, without `/v1`.
    pub url: String,
    /// For a catalog that has several.
    pub warehouse: Option<String>,
    /// Dots separate its levels.
    pub namespace: String,
    /// The credentials.
    pub auth: RestAuth,
}

impl fmt::Debug for RestSettings {
    /// Omits the URL, which may hold a password until it is checked.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RestSettings")
            .field("warehouse", &self.warehouse)
            .field("namespace", &self.namespace)
            .field("auth", &self.auth)
            .finish_non_exhaustive()
    }
}

/// One namespace of a catalog.
pub struct Rest {
    http: Http,
    url: Url,
    warehouse: Option<String>,
    namespace: Vec<String>,
    credentials: Credentials,
    routes: OnceCell<Routes>,
}

impl fmt::Debug for Rest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Rest").field(&self.url.as_str()).field(&self.namespace).finish()
    }
}

impl Rest {
    /// Checks the settings. Sends no request.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a setting that cannot be used, such as credentials for a remote `http://` URL.
    pub fn new(settings: RestSettings) -> Result<Self> {
        let RestSettings { url, warehouse, namespace, auth } = settings;
        let url = routes::parse("catalog URL", &url)?;
        if url.query().is_some() {
            return Err(Error::Invalid("the catalog URL must not have a query".to_owned()));
        }
        let levels: Vec<_> = namespace.split('.').map(str::to_owned).collect();
        if levels.iter().any(|level| level.is_empty() || level.contains(char::is_control)) {
            return Err(Error::Invalid(format!("invalid namespace {namespace:?}")));
        }
        let credentials = Credentials::new(auth, &url)?;
        let mut http = Http::for_service().map_err(Error::Invalid)?;
        http.bytes_max = RESPONSE_BYTES_MAX;
        Ok(Self { http, url, warehouse, namespace: levels, credentials, routes: OnceCell::new() })
    }

    /// Names a table for messages.
    pub fn describe(&self, table: &str) -> String {
        format!("{}.{table} in {}", self.namespace.join("."), routes::base(&self.url))
    }

    /// The metadata location and the metadata of a table, if it exists.
    pub(crate) async fn load(&self, table: &str) -> Result<Option<(String, Value)>> {
        let response = self.send(&self.routes().await?.table(table)?, None).await?;
        match response.status {
            StatusCode::NOT_FOUND => Ok(None),
            _ => response.table(&format!("load {}", self.describe(table))).map(Some),
        }
    }

    /// Sends a `CreateTableRequest`, after creating the namespace if it is missing.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the table exists.
    pub(crate) async fn create(&self, request: Value) -> Result<()> {
        let routes = self.routes().await?;
        // Any other refusal is ignored: a user may be allowed to create tables, and not to read their namespace.
        if self.send(&routes.namespace, None).await?.status == StatusCode::NOT_FOUND {
            let namespace = json!({ "namespace": self.namespace, "properties": {} });
            let response = self.send(&routes.namespaces, Some(&namespace)).await?;
            if response.status != StatusCode::CONFLICT {
                response.check(&format!("create the namespace {}", self.namespace.join(".")))?;
            }
        }
        let response = self.send(&routes.tables(), Some(&request)).await?;
        let table = self.describe(request["name"].as_str().unwrap_or_default());
        match response.status {
            StatusCode::CONFLICT => Err(Error::Conflict),
            _ => response.check(&format!("create {table}")),
        }
    }

    /// Sends a `CommitTableRequest`, and returns the new metadata location and metadata.
    ///
    /// # Errors
    /// [`Error::Conflict`] if a requirement fails. After [`Error::Unavailable`] the commit may have been applied, or still be.
    pub(crate) async fn commit(&self, table: &str, mut request: Value) -> Result<(String, Value)> {
        if let Some(fields) = request.as_object_mut() {
            // Optional in the specification, but some catalogs require it.
            let identifier = json!({ "namespace": self.namespace, "name": table });
            fields.insert("identifier".to_owned(), identifier);
        }
        let response = self.send(&self.routes().await?.table(table)?, Some(&request)).await?;
        match response.status {
            StatusCode::CONFLICT => Err(Error::Conflict),
            _ => response.table(&format!("commit to {}", self.describe(table))),
        }
    }

    /// Reads the catalog's config at the first call.
    async fn routes(&self) -> Result<&Routes> {
        let fetch = || async {
            let url = routes::config(&self.url, self.warehouse.as_deref());
            let action = format!("read the config of the catalog {}", routes::base(&self.url));
            let response = self.send(&url, None).await?;
            let config = response.json(&action).map_err(|error| match error {
                Error::Invalid(text) if matches!(response.status.as_u16(), 400 | 404) => {
                    Error::Invalid(format!(
                        "{text}; check the warehouse, and that the URL ends before /v1"
                    ))
                }
                error => error,
            })?;
            Routes::new(&self.url, &config, &self.namespace)
        };
        self.routes.get_or_try_init(fetch).await
    }

    /// A POST of `body`, or else a GET.
    async fn send(&self, url: &str, body: Option<&Value>) -> Result<Response> {
        let response = self.attempt(url, body).await?;
        if response.refuses_token() && self.credentials.forget_token().await {
            return self.attempt(url, body).await;
        }
        Ok(response)
    }

    async fn attempt(&self, url: &str, body: Option<&Value>) -> Result<Response> {
        let request = Request::builder().uri(url).header(ACCEPT, "application/json");
        let request = match body {
            Some(body) => (request.method(Method::POST))
                .header(CONTENT_TYPE, "application/json")
                .body(body.to_string().into_bytes()),
            None => request.body(Vec::new()),
        };
        let request = request.map_err(|error| Error::Invalid(format!("cannot use {url}: {error}")));
        let (request, secret) = self.credentials.authorize(&self.http, request?).await?;
        let server = format!("the catalog {}", routes::base(&self.url));
        exchange(&self.http, &server, request, secret).await
    }
}

/// Sends a request that carries `secret` to `server`, once.
async fn exchange(
    http: &Http,
    server: &str,
    request: Request<Vec<u8>>,
    secret: Option<String>,
) -> Result<Response> {
    let reason = match tokio::time::timeout(TIMEOUT, http.send(request)).await {
        Ok(Ok(response)) => return Ok(Response::new(response, secret)),
        Ok(Err(reason)) => reason,
        Err(_) => format!("timed out after {} s", TIMEOUT.as_secs()),
    };
    Err(Error::Unavailable(format!("no complete response from {server}: {reason}")))
}

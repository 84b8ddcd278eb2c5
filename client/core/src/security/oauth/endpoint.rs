//! Sends token requests to a provider.

use std::net::IpAddr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue, USER_AGENT};
use hyper::{Request, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use zeroize::Zeroizing;

use super::response::{self, Issued};
use super::{OAuthClientAuthentication, OAuthConfig};
use crate::http;
use crate::security::sasl::{TOKEN_BYTES_MAX, TokenError};
use crate::security::tls;

const TIMEOUT: Duration = Duration::from_secs(10);
/// The pauses before the retries of a request that failed for a temporary reason.
const PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(200)];
/// A response may also have an id token and a refresh token.
const RESPONSE_BYTES_MAX: usize = 4 * TOKEN_BYTES_MAX;
/// All but the unreserved characters of RFC 3986, which read the same whether or not a provider decodes them.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(super) struct Endpoint {
    client: http::Client,
    url: Uri,
    authorization: Option<HeaderValue>,
    body: Zeroizing<String>,
    /// Each form in which a provider could echo the secret.
    secrets: [Zeroizing<String>; 3],
    timeout: Duration,
}

impl Endpoint {
    pub(super) fn new(config: &OAuthConfig) -> Result<Self, String> {
        let url = parse_url(&config.token_url)
            .ok_or("invalid token URL: expected http[s]://HOST[:PORT]/PATH")?;
        let tls = match url.scheme_str() {
            Some("https") => config.tls.load().map_err(|error| error.to_string())?,
            _ if config.allows_http || is_loopback(&url) => http::without_roots()?,
            _ => {
                let reason = "the token URL would send the client secret unencrypted; \
                              use https, or `OAuthConfig::with_insecure_http`";
                return Err(reason.into());
            }
        };
        let (id, secret) = (&config.client_id, &config.client_secret);
        if id.is_empty() || secret.is_empty() {
            return Err("the OAuth client id and client secret must not be empty".into());
        }
        let encoded = Zeroizing::new(form_encoded(secret));
        let pair = Zeroizing::new(match config.authentication {
            OAuthClientAuthentication::BasicUnencoded if id.contains(':') => {
                return Err("an OAuth client id with a colon must be form-encoded".into());
            }
            OAuthClientAuthentication::BasicUnencoded => format!("{id}:{}", secret.as_str()),
            _ => format!("{}:{}", form_encoded(id), encoded.as_str()),
        });
        let basic = Zeroizing::new(STANDARD.encode(pair.as_bytes()));
        let authorization = (config.authentication != OAuthClientAuthentication::Body).then(|| {
            let value = HeaderValue::try_from(format!("Basic {}", basic.as_str()));
            let mut value = value.expect("base64 is valid in a header");
            value.set_sensitive(true);
            value
        });
        let timeout = config.timeout.unwrap_or(TIMEOUT);
        // Requests are minutes apart, so a pooled connection would usually be dead.
        let client = http::client(tls, timeout, 0);
        let secrets = [basic, encoded, secret.clone()];
        Ok(Self { client, url, authorization, body: body(config)?, secrets, timeout })
    }

    pub(super) async fn request(&self) -> Result<Issued, TokenError> {
        let attempts = async {
            for pause in PAUSES {
                match self.attempt().await {
                    Err(TokenError::Unavailable(_)) => tokio::time::sleep(pause).await,
                    done => return done,
                }
            }
            self.attempt().await
        };
        let outcome = tokio::time::timeout(self.timeout, attempts).await;
        outcome.unwrap_or_else(|_| Err(self.no_response(self.timeout)))
    }

    pub(super) fn no_response(&self, after: Duration) -> TokenError {
        TokenError::Unavailable(
            self.explain(&format!("no response within {} ms", after.as_millis())),
        )
    }

    pub(super) fn explain(&self, reason: &str) -> String {
        format!("cannot obtain a token from {}: {reason}", without_query(&self.url))
    }

    async fn attempt(&self) -> Result<Issued, TokenError> {
        let mut request = Request::post(self.url.clone())
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(USER_AGENT, http::AGENT);
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(Full::new(Bytes::from_owner(self.body.clone())));
        let request = request.expect("the URL and the headers are valid");
        let response = self.client.request(request).await.map_err(|error| self.broken(&error))?;
        let status = response.status();
        let body = http::read_body(response.into_body(), RESPONSE_BYTES_MAX).await;
        let Some(body) = body.map_err(|error| self.broken(&*error))? else {
            let reason = format!("the response has more than {RESPONSE_BYTES_MAX} bytes");
            return Err(TokenError::Unavailable(self.explain(&reason)));
        };
        response::parse(status, &body, &self.secrets).map_err(|failure| match failure.is_final {
            true => TokenError::Rejected(self.explain(&failure.reason)),
            false => TokenError::Unavailable(self.explain(&failure.reason)),
        })
    }

    fn broken(&self, error: &(dyn std::error::Error + 'static)) -> TokenError {
        match tls::rejection(error) {
            Some(reason) => TokenError::Tls(self.explain(&reason)),
            None => TokenError::Unavailable(self.explain(&http::root_cause(error))),
        }
    }
}

fn body(config: &OAuthConfig) -> Result<Zeroizing<String>, String> {
    let mut body = Zeroizing::new("grant_type=client_credentials".to_owned());
    let mut add = |name: &str, value: &str| {
        body.extend(["&", &form_encoded(name), "=", &Zeroizing::new(form_encoded(value))]);
    };
    if config.authentication == OAuthClientAuthentication::Body {
        add("client_id", &config.client_id);
        add("client_secret", &config.client_secret);
    }
    for (name, value) in &config.parameters {
        if matches!(name.as_str(), "" | "grant_type" | "client_secret") {
            return Err(format!("{name:?} cannot be added as a parameter of a token request"));
        }
        add(name, value);
    }
    Ok(body)
}

/// RFC 6749, appendix B.
fn form_encoded(text: &str) -> String {
    Zeroizing::new(utf8_percent_encode(text, ESCAPED).to_string()).replace("%20", "+")
}

/// `None` unless it is an HTTP or HTTPS URL without credentials or a fragment.
pub(super) fn parse_url(text: &str) -> Option<Uri> {
    let url: Uri = text.trim().parse().ok()?;
    let (authority, host) = (url.authority()?.as_str(), url.host()?);
    let is_valid = matches!(url.scheme_str()?, "http" | "https")
        && !host.is_empty()
        && (url.port_u16().is_some() || authority == host)
        && !authority.contains('@')
        && !text.contains('#');
    is_valid.then_some(url)
}

/// The URL for messages. Its query may hold a key.
pub(super) fn without_query(url: &Uri) -> String {
    let mut text = url.to_string();
    text.truncate(text.find('?').unwrap_or(text.len()));
    text
}

fn is_loopback(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}

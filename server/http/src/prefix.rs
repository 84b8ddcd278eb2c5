//! Undoes, before routing, what a reverse proxy does to a request's path.
//!
//! A proxy that keeps its prefix needs `--http-path-prefix`. One that strips it may leave a second slash, and nginx then
//! also decodes `%2F` in names, so the console repeats such a path in a header.
//!
//! Invariant: a header can change only the encoding of a path, so it cannot get around a proxy's rules for paths.

use axum::Router;
use axum::extract::Request;
use axum::http::HeaderValue;
use axum::middleware::map_request;
use percent_encoding::percent_decode_str;

use jangbu_base::config::Config;

/// The prefix in the client's URL, if the proxy or [`restore`] has set it.
pub(crate) const FORWARDED_PREFIX: &str = "x-forwarded-prefix";
const ENCODED_PATH: &str = "x-jangbu-path";

/// Serves `routes` at the root, where probes and scrapers expect them, and under the configured prefix.
pub(super) fn mount(routes: Router, settings: &Config) -> Router {
    let prefix = settings.http_path_prefix.trim_end_matches('/').to_owned();
    let restoring = move |request: Request| std::future::ready(restore(&prefix, request));
    Router::new().fallback_service(routes).layer(map_request(restoring))
}

fn restore(prefix: &str, mut request: Request) -> Request {
    let uri = request.uri().clone();
    let mut path = uri.path();
    if let Some(rest) = path.strip_prefix(prefix).filter(|_| !prefix.is_empty())
        && (rest.is_empty() || rest.starts_with('/'))
        && let Ok(value) = HeaderValue::from_str(prefix)
    {
        request.headers_mut().entry(FORWARDED_PREFIX).or_insert(value);
        path = if rest.is_empty() { "/" } else { rest };
    }
    path = path.strip_prefix('/').filter(|rest| rest.starts_with('/')).unwrap_or(path);
    if let Some(encoded) = request.headers().get(ENCODED_PATH).and_then(|it| it.to_str().ok())
        && encoded.starts_with('/')
        && !encoded.contains(['?', '#'])
        && decoded_segments(encoded) == decoded_segments(path)
    {
        path = encoded;
    }
    if path != uri.path() {
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        if let Ok(restored) = format!("{path}{query}").parse() {
            *request.uri_mut() = restored;
        }
    }
    request
}

/// The segments of a path, which are the same whether or not a proxy has decoded it and merged its slashes.
pub(super) fn decoded_segments(path: &str) -> Vec<Vec<u8>> {
    let decoded: Vec<u8> = percent_decode_str(path).collect();
    decoded.split(|byte| *byte == b'/').filter(|it| !it.is_empty()).map(<[u8]>::to_vec).collect()
}

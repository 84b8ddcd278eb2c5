//! The cookies of a session and of a sign-on in progress. Browsers share cookies between the ports of a host, so each cluster has a name of its own.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, header};

use super::store::LIFETIME;
use crate::prefix::FORWARDED_PREFIX;
use jangbu_base::config::http::is_plain_path;
use jangbu_broker::Broker;

const SESSION: &str = "session";
const ATTEMPT: &str = "sign_on";
/// How long a user may take at the identity provider.
const ATTEMPT_LIFETIME: Duration = Duration::from_secs(900);

fn name(broker: &Broker, kind: &str) -> String {
    let cluster = crc32c::crc32c(broker.controller.image().cluster_id.as_bytes());
    format!("jangbu_{kind}_{cluster:08x}")
}

/// The session id that a request presents to this node.
pub(crate) fn read<'a>(broker: &Broker, headers: &'a HeaderMap) -> Option<&'a str> {
    find(broker, headers, SESSION)
}

pub(super) fn read_attempt<'a>(broker: &Broker, headers: &'a HeaderMap) -> Option<&'a str> {
    find(broker, headers, ATTEMPT)
}

fn find<'a>(broker: &Broker, headers: &'a HeaderMap, kind: &str) -> Option<&'a str> {
    let name = headers.contains_key(header::COOKIE).then(|| name(broker, kind))?;
    // Other applications on the host may have set cookies that are not text.
    let values = headers.get_all(header::COOKIE).into_iter().map(HeaderValue::as_bytes);
    let pairs = values.flat_map(|value| value.split(|byte| *byte == b';'));
    let pairs = pairs.filter_map(|pair| std::str::from_utf8(pair).ok()?.trim().split_once('='));
    pairs.filter(|(key, id)| *key == name && !id.is_empty()).map(|(_, id)| id).next()
}

/// The response headers that set the cookie to `id`, or remove it.
pub(super) fn write(broker: &Broker, request: &HeaderMap, id: Option<&str>) -> HeaderMap {
    set(broker, request, (SESSION, LIFETIME), id)
}

pub(super) fn write_attempt(broker: &Broker, request: &HeaderMap, text: Option<&str>) -> HeaderMap {
    set(broker, request, (ATTEMPT, ATTEMPT_LIFETIME), text)
}

fn set(
    broker: &Broker,
    request: &HeaderMap,
    (kind, lifetime): (&str, Duration),
    id: Option<&str>,
) -> HeaderMap {
    let text = |name: &str| request.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
    // The browser's own word counts first: it would drop a `Secure` cookie on a plaintext page.
    let scheme = text("origin").split_once("://").map_or(text("x-forwarded-proto"), |it| it.0);
    let is_tls = broker.security.config.http_tls || scheme == "https";
    let prefix = text(FORWARDED_PREFIX).trim_end_matches('/');
    let prefix = if is_plain_path(prefix) { prefix } else { "" };
    let cookie = format!(
        "{}={}; Path={prefix}/; Max-Age={}; HttpOnly; SameSite=Strict{}",
        name(broker, kind),
        id.unwrap_or_default(),
        id.map_or(0, |_| lifetime.as_secs()),
        if is_tls { "; Secure" } else { "" }
    );
    let value = HeaderValue::try_from(cookie).expect("the name, id and path are visible ASCII");
    HeaderMap::from_iter([(header::SET_COOKIE, value)])
}

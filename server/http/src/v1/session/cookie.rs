//! The session cookie. Browsers share cookies between the ports of a host, so each node has a name of its own.

use axum::http::{HeaderMap, HeaderValue, header};

use super::store::LIFETIME;
use jangbu_broker::Broker;

fn name(broker: &Broker) -> String {
    let directory = crc32c::crc32c(&broker.peers.identity().directory);
    format!("jangbu_session_{}_{directory:08x}", broker.id())
}

/// The session id that a request presents to this node.
pub(crate) fn read<'a>(broker: &Broker, headers: &'a HeaderMap) -> Option<&'a str> {
    let name = headers.contains_key(header::COOKIE).then(|| name(broker))?;
    // Other applications on the host may have set cookies that are not text.
    let values = headers.get_all(header::COOKIE).into_iter().map(HeaderValue::as_bytes);
    let pairs = values.flat_map(|value| value.split(|byte| *byte == b';'));
    let pairs = pairs.filter_map(|pair| std::str::from_utf8(pair).ok()?.trim().split_once('='));
    pairs.filter(|(key, id)| *key == name && !id.is_empty()).map(|(_, id)| id).next()
}

/// The response headers that set the cookie to `id`, or remove it.
pub(super) fn write(broker: &Broker, request: &HeaderMap, id: Option<&str>) -> HeaderMap {
    let origin = request.get(header::ORIGIN).map(HeaderValue::as_bytes).unwrap_or_default();
    let is_tls = broker.security.config.http_tls || origin.starts_with(b"https://");
    let cookie = format!(
        "{}={}; Path=/; Max-Age={}; HttpOnly; SameSite=Strict{}",
        name(broker),
        id.unwrap_or_default(),
        id.map_or(0, |_| LIFETIME.as_secs()),
        if is_tls { "; Secure" } else { "" }
    );
    let value = HeaderValue::try_from(cookie).expect("a name and an id are visible ASCII");
    HeaderMap::from_iter([(header::SET_COOKIE, value)])
}

//! The properties of [`Config`], and `security.protocol`.

use std::time::Duration;

use super::problem::Fault;
use super::reader::Reader;
use super::value::{Parsed, choice, list, millis, timeout};
use crate::Config;
use crate::config::LONGEST;
use crate::connection::address::listener_needs;

pub(super) const PROTOCOL: &str = "security.protocol";
const BOOTSTRAP: [&str; 2] = ["bootstrap.servers", "metadata.broker.list"];

#[derive(Clone, Copy, PartialEq, Default)]
pub(super) struct Protocol {
    pub(super) has_tls: bool,
    pub(super) has_sasl: bool,
}

/// Returns the security protocol, or `None` if its value is invalid.
pub(super) fn read(reader: &mut Reader<'_>, config: &mut Config) -> Option<Protocol> {
    let protocol = match reader.raw(PROTOCOL) {
        Some(_) => reader.get(&[PROTOCOL], parse_protocol),
        None => Some(Protocol::default()),
    };
    match reader.get(&BOOTSTRAP, |text| brokers(text, protocol)) {
        Some(brokers) => config.bootstrap = brokers,
        None => reader.require(&BOOTSTRAP, "at least one broker is required"),
    }
    if let Some(id) = reader.text(&["client.id"]) {
        config.client_id = id.value.to_owned();
    }
    reader.set(&mut config.connect_timeout, &["socket.connection.setup.timeout.ms"], timeout);
    let request = merged(reader, &["request.timeout.ms", "socket.timeout.ms"], timeout);
    config.request_timeout = request.unwrap_or(config.request_timeout);

    let min = merged(reader, &["retry.backoff.ms", "reconnect.backoff.ms"], millis);
    let max = merged(reader, &["retry.backoff.max.ms", "reconnect.backoff.max.ms"], millis);
    config.backoff_min = min.unwrap_or(config.backoff_min);
    config.backoff_max = max.unwrap_or(config.backoff_max.max(config.backoff_min));

    // Both are upper bounds, so the smaller satisfies both.
    let age = reader.get(&["metadata.max.age.ms"], millis);
    let interval = reader.get(&["topic.metadata.refresh.interval.ms"], |text| match text {
        "-1" | "0" => Ok(LONGEST),
        _ => millis(text),
    });
    config.metadata_age_max =
        age.into_iter().chain(interval).min().unwrap_or(config.metadata_age_max);
    protocol
}

/// Properties that are distinct in Kafka and one setting here. A lenient build uses the first.
fn merged(
    reader: &mut Reader<'_>,
    names: &[&'static str],
    parse: fn(&str) -> Parsed<Duration>,
) -> Option<Duration> {
    let all = reader.each(names, |_, text| parse(text).map(Some));
    reader.agree(all, true).map(|found| found.value)
}

fn parse_protocol(text: &str) -> Parsed<Protocol> {
    let protocols = [
        ("PLAINTEXT", (false, false)),
        ("SSL", (true, false)),
        ("SASL_PLAINTEXT", (false, true)),
        ("SASL_SSL", (true, true)),
    ];
    choice(text, &protocols).map(|(has_tls, has_sasl)| Protocol { has_tls, has_sasl })
}

fn brokers(text: &str, protocol: Option<Protocol>) -> Parsed<Vec<String>> {
    let invalid = || Fault::expected("HOST[:PORT], separated by commas");
    let mut all = Vec::new();
    for entry in list(text) {
        let (listener, rest) = entry.split_once("://").unwrap_or(("", entry));
        // Dropping an `SSL://` would connect in plain text.
        let (needs_tls, needs_sasl) = listener_needs(listener);
        let conflicts = |it: Protocol| match parse_protocol(listener) {
            Ok(named) => it != named,
            Err(_) => (needs_tls && !it.has_tls) || (needs_sasl && !it.has_sasl),
        };
        if protocol.is_some_and(conflicts) {
            return Err(Fault::conflict("a broker's prefix differs from security.protocol"));
        }
        all.push(address(rest).ok_or_else(invalid)?);
    }
    if all.is_empty() { Err(invalid()) } else { Ok(all) }
}

/// The port defaults to 9092, as in librdkafka.
fn address(text: &str) -> Option<String> {
    let (host, port) =
        text.rsplit_once(':').filter(|_| !text.ends_with(']')).unwrap_or((text, "9092"));
    let is_valid = match host.strip_prefix('[') {
        Some(rest) => rest.ends_with(']') && rest.contains(':'),
        None => {
            !host.is_empty() && host.chars().all(|it| it.is_alphanumeric() || "._-".contains(it))
        }
    };
    let port = port.parse::<u16>().ok().filter(|port| is_valid && *port > 0)?;
    Some(format!("{host}:{port}"))
}

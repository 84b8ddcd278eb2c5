//! The broker configs that limit client connections.
//!
//! Not here: enforcing them (`server/kafka/src/listener/limits.rs`).

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::value::{Invalid, elements};

pub const MAX: &str = "max.connections";
pub const PER_ADDRESS: &str = "max.connections.per.ip";
pub const OVERRIDES: &str = "max.connections.per.ip.overrides";
pub const RATE: &str = "max.connection.creation.rate";
pub(super) const DYNAMIC: [&str; 4] = [MAX, PER_ADDRESS, OVERRIDES, RATE];

/// An IP address in its canonical form. An IPv6 address may be in brackets.
pub fn parse_address(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    bare.parse().ok().map(|address: IpAddr| address.to_canonical())
}

/// The hosts and limits in a value of [`OVERRIDES`]; `None` for a malformed entry.
pub fn overrides(text: &str) -> impl Iterator<Item = Option<(&str, usize)>> {
    elements(text).map(|entry| {
        let (host, limit) = entry.rsplit_once(':')?;
        let host = host.trim();
        let is_name = host.bytes().any(|byte| byte.is_ascii_alphabetic())
            && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
        (is_name || parse_address(host).is_some()).then_some((host, limit.trim().parse().ok()?))
    })
}

/// Refuses malformed overrides, and limits that would keep out every client, including the one that could lift them.
pub(super) fn check(configs: &BTreeMap<String, String>) -> Result<(), Invalid> {
    let value = |name: &str| configs.get(name).map_or("", String::as_str);
    let is_zero = |name: &str| value(name).trim().parse() == Ok(0_i32);
    let invalid = |name: &str, rule: String| {
        Err(Invalid::Value { name: name.to_owned(), value: value(name).to_owned(), rule })
    };
    let Some(hosts) = overrides(value(OVERRIDES)).collect::<Option<Vec<_>>>() else {
        return invalid(
            OVERRIDES,
            "Value must be a list of HOST:COUNT, such as 192.0.2.1:200".into(),
        );
    };
    if is_zero(PER_ADDRESS) && hosts.iter().all(|(_, limit)| *limit == 0) {
        return invalid(PER_ADDRESS, format!("Value can be 0 only if {OVERRIDES} admits a host"));
    }
    match [MAX, RATE].into_iter().find(|name| is_zero(name)) {
        Some(name) => invalid(name, "Value must be at least 1".into()),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_name_addresses_or_hosts() {
        let parsed: Option<Vec<_>> = overrides("192.0.2.1:5, [::1]:0,::2:7 ,app-1 : 9,").collect();
        assert_eq!(parsed.unwrap(), [("192.0.2.1", 5), ("[::1]", 0), ("::2", 7), ("app-1", 9)]);
        assert_eq!(parse_address("[::ffff:192.0.2.1]"), parse_address("192.0.2.1"));
        for bad in ["app", "app:", ":1", "app:-1", "192.0.2.0/24:1", "192.0.2.256:1", "a b:1"] {
            assert_eq!(overrides(bad).next(), Some(None), "{bad}");
        }
    }
}

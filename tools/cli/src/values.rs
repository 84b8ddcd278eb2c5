//! Parses the values that several commands share: configs with units, points in time, and broker addresses.
//!
//! Not here: the syntax that the HTTP API shares (`server/base/src/config/values.rs`).

use std::time::UNIX_EPOCH;

use jangbu_base::config::timestamp::Timestamp;
use jangbu_base::config::values::time_at;
pub use jangbu_base::config::values::without_unit;

/// Applies [`without_unit`] to configs from the command line.
///
/// # Errors
/// The first wrong unit. It is not a usage error, because a value that the broker refuses exits with 1 too.
pub fn without_units(configs: &[(String, String)]) -> anyhow::Result<Vec<(String, String)>> {
    let plain = configs.iter().map(|(name, value)| Ok((name.clone(), without_unit(name, value)?)));
    plain.collect::<Result<_, String>>().map_err(anyhow::Error::msg)
}

/// A [`Timestamp`], `now`, or a duration before now: `1h`, or `-1h` as in rpk. A number in another unit is refused.
pub(crate) fn time(text: &str) -> Result<Timestamp, String> {
    let now_ms = UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis());
    time_at(text, i64::try_from(now_ms).unwrap_or(i64::MAX))
}

/// Comma-separated addresses. A host without a port gets 9092, as in kcat and rpk.
pub(crate) fn addresses(text: &str) -> Result<String, std::convert::Infallible> {
    let with_port = |address: &str| match address.trim() {
        host if host.ends_with(']') || !(host.is_empty() || host.contains(':')) => {
            format!("{host}:9092")
        }
        _ => address.to_owned(),
    };
    Ok(text.split(',').map(with_port).collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_without_a_port_gets_the_default() {
        assert_eq!(addresses("a,b:1,[::1],[::1]:2").unwrap(), "a:9092,b:1,[::1]:9092,[::1]:2");
    }
}

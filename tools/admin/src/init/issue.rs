//! Certificates in PEM text, for a program that keeps them current without files.

use std::time::{Duration, SystemTime};

use jangbu_wire::keystore;
use rcgen::KeyPair;

pub use super::certificates::Pair;
use super::certificates::{Authority, expiry};

const DAYS: u16 = 365;
/// A certificate is renewed this long before it expires.
const RENEWAL: Duration = Duration::from_secs(120 * 86_400);

/// A new CA.
///
/// # Errors
/// If no key can be generated.
pub fn authority() -> anyhow::Result<Pair> {
    Ok(Authority::new(&format!("jangbu CA {}", super::random::<4>()?))?.1)
}

/// A certificate of `ca` for `hosts`, unless the `current` one will do at `now`. A renewal keeps the key and the earlier hosts, so
/// that a running node accepts it.
///
/// # Errors
/// If a certificate or a key cannot be used.
pub fn certificate(
    ca: &Pair,
    hosts: &[String],
    current: Option<&Pair>,
    now: SystemTime,
) -> anyhow::Result<Option<Pair>> {
    let (mut hosts, authorities) = (hosts.to_vec(), certificates(ca)?);
    if let Some(old) = current.map(certificates).transpose()?.iter().flatten().next() {
        let (known, end) = (keystore::hosts(old), expiry(old)?);
        let is_last = authorities.first().map(|ca| expiry(ca)).transpose()? == Some(end);
        let is_due = !is_last && SystemTime::UNIX_EPOCH + end.unix_duration() < now + RENEWAL;
        if !is_due && hosts.iter().all(|host| known.contains(host)) {
            return Ok(None);
        }
        hosts.extend(known);
    }
    let own = current.map_or_else(|| Ok(KeyPair::generate()?), key)?;
    let certificate =
        Authority::open(&authorities, key(ca)?)?.certify("jangbu node", &hosts, &own, DAYS)?;
    let key = current.map_or_else(|| own.serialize_pem(), |current| current.key.clone());
    Ok(Some(Pair { certificate, key }))
}

fn certificates(pair: &Pair) -> anyhow::Result<Vec<Vec<u8>>> {
    Ok(keystore::certificates(pair.certificate.as_bytes(), None)?)
}

fn key(pair: &Pair) -> anyhow::Result<KeyPair> {
    Ok(KeyPair::try_from(keystore::private_key(pair.key.as_bytes(), None)?.as_slice())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_renewed_with_its_key_when_it_is_due_or_lacks_a_host() {
        let (ca, now) = (authority().unwrap(), SystemTime::now());
        let issue =
            |host: &str, current, now| certificate(&ca, &[host.to_owned()], current, now).unwrap();
        let first = issue("a.example", None, now).unwrap();
        assert!(issue("a.example", Some(&first), now + RENEWAL).is_none());
        assert_eq!(issue("a.example", Some(&first), now + 3 * RENEWAL).unwrap().key, first.key);
        let wider = issue("192.0.2.1", Some(&first), now).unwrap();
        assert!(issue("a.example", Some(&wider), now).is_none());
        assert!(issue("192.0.2.1", Some(&wider), now).is_none());
    }
}

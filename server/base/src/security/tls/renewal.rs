//! Decides whether clients that accept the certificate in use would accept a renewed one.
//!
//! Invariants:
//! - Only a defect that the certificate in use does not have is a reason to refuse.
//! - An expired certificate is replaced by any that loads. So is every certificate at a restart.

use std::net::IpAddr;

use jangbu_wire::keystore::{common_name, hosts};
use rustls::RootCertStore;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use x509_cert::Certificate;
use x509_cert::der::oid::db::rfc5280::ID_KP_SERVER_AUTH;
use x509_cert::der::oid::db::rfc5912::{MD_5_WITH_RSA_ENCRYPTION, SHA_1_WITH_RSA_ENCRYPTION};
use x509_cert::ext::pkix::KeyUsage;

use super::files::Identity;
use super::{error, provider, x509};

/// `advertised` are the hosts of the TLS listeners, and `trusted` the CAs that clients are known to trust.
///
/// # Errors
/// Completes "the new certificate ...".
pub(super) fn check(
    (old, new): (&Identity, &Identity),
    advertised: &[String],
    trusted: &RootCertStore,
) -> Result<(), String> {
    if !is_current(&old.parsed[0]) {
        return Ok(());
    }
    let lost = lost_hosts(old, new, advertised);
    if !lost.is_empty() {
        return Err(format!("lacks the subject alternative names {}", lost.join(", ")));
    }
    let known = defects(old);
    if let Some(defect) = defects(new).into_iter().find(|defect| !known.contains(defect)) {
        return Err(defect.to_owned());
    }
    match verify(new, trusted) {
        Err(rustls::Error::InvalidCertificate(cause)) if verify(old, trusted).is_ok() => {
            Err(format!("{} (see --tls-issuer-ca)", error::defect(&cause)))
        }
        Err(_) if lacks_intermediate(old, new) => {
            Err("comes without a valid certificate of its intermediate CA".to_owned())
        }
        _ => Ok(()),
    }
}

fn is_current(certificate: &Certificate) -> bool {
    x509::check_validity(certificate, UnixTime::now()).is_ok()
}

/// As in Kafka, every name must stay, since clients may bootstrap through any. Loopback may go unless it is advertised.
fn lost_hosts(old: &Identity, new: &Identity, advertised: &[String]) -> Vec<String> {
    let mut needed = hosts(&old.key.cert[0]);
    // Java and librdkafka fall back to the common name.
    let uses_common_name = needed.is_empty();
    let covers = |identity: &Identity, host: &String| {
        let der = &identity.key.cert[0];
        let names = hosts(der);
        if names.is_empty() && uses_common_name {
            return common_name(der).is_some_and(|name| name.eq_ignore_ascii_case(host));
        }
        let parsed = ParsedCertificate::try_from(der).ok().zip(ServerName::try_from(&**host).ok());
        names.contains(host)
            || parsed.is_some_and(|(it, host)| verify_server_name(&it, &host).is_ok())
    };
    let served: Vec<_> = advertised.iter().filter(|host| covers(old, host)).cloned().collect();
    let is_loopback =
        |host: &str| host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback());
    needed.retain(|host| served.is_empty() || !is_loopback(host));
    needed.extend(served);
    needed.retain(|host| !covers(new, host));
    needed.sort();
    needed.dedup();
    needed
}

/// What makes some clients reject a certificate.
fn defects(identity: &Identity) -> Vec<&'static str> {
    let leaf = &identity.parsed[0];
    let weak = [MD_5_WITH_RSA_ENCRYPTION, SHA_1_WITH_RSA_ENCRYPTION];
    let all = [
        (!x509::serves(leaf, ID_KP_SERVER_AUTH), "lacks the extended key usage serverAuth"),
        (
            x509::extension::<KeyUsage>(leaf).is_some_and(|usage| !usage.digital_signature()),
            "lacks the key usage digitalSignature",
        ),
        (x509::is_self_issued(leaf), "is self-signed"),
        (x509::is_ca(leaf) == Some(true), "is marked as a CA"),
        (weak.contains(&leaf.signature_algorithm().oid), "is signed with MD5 or SHA-1"),
        (
            ParsedCertificate::try_from(&identity.key.cert[0]).is_err(),
            "is X.509 version 1, or has an unknown critical extension",
        ),
    ];
    all.into_iter().filter_map(|(applies, defect)| applies.then_some(defect)).collect()
}

fn verify(identity: &Identity, roots: &RootCertStore) -> Result<(), rustls::Error> {
    let (chain, algorithms) = (&identity.key.cert, provider().signature_verification_algorithms);
    let (leaf, now) = (ParsedCertificate::try_from(&chain[0])?, UnixTime::now());
    verify_server_cert_signed_by_trust_anchor(&leaf, roots, &chain[1..], now, algorithms.all)
}

/// Whether `new` names an issuer whose certificate only `old` sends along.
fn lacks_intermediate(old: &Identity, new: &Identity) -> bool {
    new.parsed.iter().map(|it| it.tbs_certificate().issuer()).any(|issuer| {
        let is_it = |it: &Certificate| it.tbs_certificate().subject() == issuer && is_current(it);
        old.parsed.iter().any(|it| is_it(it) && !x509::is_self_issued(it))
            && !new.parsed.iter().any(is_it)
    })
}

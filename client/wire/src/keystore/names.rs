//! The names that a certificate is issued for.

use std::net::IpAddr;

use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

/// The common name of a DER certificate's subject.
pub fn common_name(certificate: &[u8]) -> Option<String> {
    let parsed = Certificate::from_der(certificate).ok()?;
    Some(parsed.tbs_certificate().subject().common_name().ok()??.value().into_owned())
}

/// The host names, in lower case, and IP addresses among a DER certificate's subject alternative names.
pub fn hosts(certificate: &[u8]) -> Vec<String> {
    let host = |name| match name {
        GeneralName::DnsName(name) => Some(name.as_str().to_ascii_lowercase()),
        GeneralName::IpAddress(address) => {
            let v4 = <[u8; 4]>::try_from(address.as_bytes()).map(IpAddr::from);
            let v6 = <[u8; 16]>::try_from(address.as_bytes()).map(IpAddr::from);
            Some(v4.or(v6).ok()?.to_string())
        }
        _ => None,
    };
    let parsed = Certificate::from_der(certificate).ok();
    let names =
        parsed.and_then(|it| it.tbs_certificate().get_extension::<SubjectAltName>().ok()?);
    names.into_iter().flat_map(|(_is_critical, names)| names.0).filter_map(host).collect()
}

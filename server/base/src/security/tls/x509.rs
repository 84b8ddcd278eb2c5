//! Reads properties of a single certificate. Nothing here checks a signature.

use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use x509_cert::der::Decode;
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage};
use x509_cert::{Certificate, Version};

pub(super) fn extension<'a, T: Decode<'a> + AssociatedOid>(of: &'a Certificate) -> Option<T> {
    of.tbs_certificate().get_extension().ok()?.map(|(_is_critical, value)| value)
}

/// `None` if it does not say.
pub(super) fn is_ca(certificate: &Certificate) -> Option<bool> {
    extension::<BasicConstraints>(certificate).map(|constraints| constraints.ca)
}

pub(super) fn is_self_issued(certificate: &Certificate) -> bool {
    certificate.tbs_certificate().issuer() == certificate.tbs_certificate().subject()
}

/// Whether trusting it means trusting what it has signed. Version 1 has no extension that could say so.
pub(super) fn may_issue(certificate: &Certificate) -> bool {
    let is_old_root =
        certificate.tbs_certificate().version() == Version::V1 && is_self_issued(certificate);
    let signs = extension::<KeyUsage>(certificate).is_some_and(|usage| usage.key_cert_sign());
    is_ca(certificate).unwrap_or(is_old_root || signs)
}

/// Whether its extended key usage, if it has one, includes `purpose`.
pub(super) fn serves(certificate: &Certificate, purpose: ObjectIdentifier) -> bool {
    extension::<ExtendedKeyUsage>(certificate).is_none_or(|usage| usage.0.contains(&purpose))
}

pub(super) fn check_validity(of: &Certificate, time: UnixTime) -> Result<(), CertificateError> {
    let validity = of.tbs_certificate().validity();
    let [not_before, not_after] = [validity.not_before, validity.not_after]
        .map(|limit| UnixTime::since_unix_epoch(limit.to_unix_duration()));
    if time > not_after {
        Err(CertificateError::ExpiredContext { time, not_after })
    } else if time < not_before {
        Err(CertificateError::NotValidYetContext { time, not_before })
    } else {
        Ok(())
    }
}

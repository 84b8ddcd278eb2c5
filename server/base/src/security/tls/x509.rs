//! Reads properties of a single certificate. Nothing here checks a signature.

use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage};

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

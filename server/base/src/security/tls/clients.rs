//! Verifies client certificates: one that is itself in the trust file is pinned, and rustls verifies the chain of any other.
//!
//! Invariants:
//! - A pinned certificate matches byte for byte, is within its validity, and its holder signs the handshake.
//! - As in Java, a trusted certificate can issue others only if it is marked as a CA, or is self-signed and of version 1.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use x509_cert::Certificate;
use x509_cert::der::oid::db::rfc5280::ID_KP_CLIENT_AUTH;
use x509_cert::der::{Decode, Encode};

use super::files::Authorities;
use super::{provider, x509};

#[derive(Debug)]
pub(super) struct Verifier {
    /// `None` if the trust file has no CA.
    issued: Option<Arc<dyn ClientCertVerifier>>,
    pinned: HashSet<Vec<u8>>,
    /// Java and Go send only a certificate whose issuer is among these.
    hints: Vec<DistinguishedName>,
    is_required: bool,
    has_warned: AtomicBool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub(super) fn new(trusted: &Authorities, is_required: bool) -> Self {
        let (mut roots, mut issuers) = (RootCertStore::empty(), HashSet::new());
        for der in &trusted.encoded {
            match Certificate::from_der(der) {
                Ok(leaf) if !x509::may_issue(&leaf) => {
                    issuers.extend(leaf.tbs_certificate().issuer().to_der());
                }
                _ => _ = roots.add_parsable_certificates([der.as_slice().into()]),
            }
        }
        let hints = roots.subjects().into_iter().chain(issuers.into_iter().map(Into::into));
        let issued = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
        Self {
            issued: issued.build().ok(),
            pinned: trusted.encoded.iter().cloned().collect(),
            hints: hints.collect(),
            is_required,
            has_warned: AtomicBool::new(false),
            algorithms: provider().signature_verification_algorithms,
        }
    }

    fn pinned(&self, der: &[u8]) -> Option<Certificate> {
        Certificate::from_der(self.pinned.get(der)?).ok()
    }

    /// rustls cannot take the key from a version 1 certificate.
    fn pinned_key(&self, der: &[u8]) -> Option<SubjectPublicKeyInfoDer<'static>> {
        Some(self.pinned(der)?.tbs_certificate().subject_public_key_info().to_der().ok()?.into())
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let Some(pinned) = self.pinned(certificate) else {
            let issued = self.issued.as_ref().ok_or(CertificateError::UnknownIssuer)?;
            return issued.verify_client_cert(certificate, intermediates, now);
        };
        x509::check_validity(&pinned, now)?;
        if !x509::serves(&pinned, ID_KP_CLIENT_AUTH) {
            return Err(CertificateError::InvalidPurpose.into());
        }
        if x509::may_issue(&pinned) && !self.has_warned.swap(true, Ordering::Relaxed) {
            jangbu_log::warn!(
                subject = %pinned.tbs_certificate().subject(),
                "a client logs in with a pinned certificate that can issue others, for any name; \
                 reissue it with basicConstraints=CA:FALSE"
            );
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = self.pinned_key(certificate) else {
            return crypto::verify_tls12_signature(message, certificate, signed, &self.algorithms);
        };
        let key = webpki::RawPublicKeyEntity::try_from(&key);
        let key = key.map_err(|_| CertificateError::BadEncoding)?;
        // In TLS 1.2 a scheme does not name the curve, so it stands for several algorithms.
        let schemes = self.algorithms.mapping.iter().filter(|(it, _)| *it == signed.scheme);
        let mut algorithms = schemes.flat_map(|(_, algorithms)| algorithms.iter());
        match algorithms.any(|it| key.verify_signature(*it, message, signed.signature()).is_ok()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.algorithms;
        match self.pinned_key(certificate) {
            Some(key) => {
                crypto::verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
            }
            None => crypto::verify_tls13_signature(message, certificate, signed, algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

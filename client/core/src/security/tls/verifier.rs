//! Verifies server certificates with webpki, and also accepts one that the user trusts directly.
//!
//! `openssl req -x509` marks a self-signed certificate as a CA, and Java and OpenSSL clients accept that.
//!
//! Not here: certificates of version 1 or without alternative names (`legacy.rs`).

#[cfg(test)]
mod tests;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::HostNameCheck;
use super::legacy::{Restated, Signed};

#[derive(Debug)]
pub(super) struct Verifier {
    roots: RootCertStore,
    /// The certificates that the user named.
    trusted: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
    check: HostNameCheck,
}

impl Verifier {
    /// A verifier that trusts nothing yet.
    pub(super) fn new(provider: &CryptoProvider, check: HostNameCheck) -> Self {
        let algorithms = provider.signature_verification_algorithms;
        Self { roots: RootCertStore::empty(), trusted: Vec::new(), algorithms, check }
    }

    pub(super) fn trust(&mut self, all: Vec<CertificateDer<'static>>) -> Result<(), &'static str> {
        let (valid, _) = self.roots.add_parsable_certificates(all.clone());
        self.trusted.extend(all);
        if valid == 0 { Err("no valid certificate found") } else { Ok(()) }
    }

    pub(super) fn trust_system(&mut self) -> Result<(), &'static str> {
        self.roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        match self.roots.is_empty() {
            true => Err("the system has no root certificates; specify a CA file"),
            false => Ok(()),
        }
    }

    fn readable<'a>(&self, cert: &CertificateDer<'a>) -> CertificateDer<'a> {
        Restated::new(cert, self.check).map_or_else(|| cert.clone(), |it| it.certificate)
    }
}

/// Whether the server's certificate was refused for being a CA's. webpki checks the validity period before that.
pub(super) fn is_a_ca(error: &CertificateError) -> bool {
    matches!(error, CertificateError::Other(other) if format!("{other:?}").contains("CaUsedAsEndEntity"))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let restated = Restated::new(end_entity, self.check);
        let restated = restated.as_ref();
        let cert = ParsedCertificate::try_from(restated.map_or(end_entity, |it| &it.certificate))?;
        let signed = Vec::from_iter(
            self.algorithms.all.iter().map(|&algorithm| Signed { algorithm, restated }),
        );
        let algorithms =
            Vec::from_iter(signed.iter().map(|it| it as &dyn SignatureVerificationAlgorithm));
        let roots = &self.roots;
        let is_trusted = || self.trusted.iter().any(|it| it.as_ref() == end_entity.as_ref());
        match verify_server_cert_signed_by_trust_anchor(
            &cert,
            roots,
            intermediates,
            now,
            &algorithms,
        ) {
            Err(Error::InvalidCertificate(error))
                if (is_a_ca(&error) || error == CertificateError::UnknownIssuer)
                    && is_trusted() => {}
            verdict => verdict?,
        }
        if self.check != HostNameCheck::Off {
            verify_server_name(&cert, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, &self.readable(cert), signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, &self.readable(cert), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

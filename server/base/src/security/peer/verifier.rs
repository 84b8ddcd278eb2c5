//! Decides whether a certificate is a node's, by the same rule for both ends of a connection.
//!
//! The dialed address is not compared with the certificate, since nodes may change their addresses.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use crate::security::tls::files::Authorities;
use crate::security::tls::provider;

#[derive(Debug)]
pub(super) struct Verifier {
    trust: Trust,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
enum Trust {
    /// The public keys of the shared secrets. Nothing else in the certificate matters.
    Pinned(Vec<Vec<u8>>),
    /// A chain to a peer CA and, if there are `names`, one of them as a subject alternative name.
    Issued {
        roots: Arc<RootCertStore>,
        clients: Arc<dyn ClientCertVerifier>,
        names: Vec<ServerName<'static>>,
    },
}

/// The end of the connection that a certificate is presented for.
#[derive(Clone, Copy)]
enum Role {
    Client,
    Server,
}

impl Verifier {
    pub(super) fn pinned(keys: Vec<Vec<u8>>) -> Self {
        Self::new(Trust::Pinned(keys))
    }

    pub(super) fn issued(authorities: &Authorities, names: &[String]) -> Result<Self, String> {
        let parse = |name: &String| {
            ServerName::try_from(name.clone())
                .map_err(|_| format!("--peer-names: `{name}` is not a host name or an IP address"))
        };
        Ok(Self::new(Trust::Issued {
            roots: Arc::clone(&authorities.roots),
            clients: authorities.client_verifier()?,
            names: names.iter().map(parse).collect::<Result<_, _>>()?,
        }))
    }

    fn new(trust: Trust) -> Self {
        Self { trust, algorithms: provider().signature_verification_algorithms }
    }

    /// Checks this node's own chain, which must serve at both ends.
    pub(super) fn check_own(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (own, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.verify(Role::Server, own, intermediates, UnixTime::now())?;
        self.verify(Role::Client, own, intermediates, UnixTime::now())
    }

    fn verify(
        &self,
        role: Role,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let (is_node, error) = match &self.trust {
            Trust::Pinned(keys) => {
                let presented = parsed.subject_public_key_info();
                let is_pinned = keys.iter().any(|key| key.as_slice() == presented.as_ref());
                (is_pinned, CertificateError::ApplicationVerificationFailure)
            }
            Trust::Issued { roots, clients, names } => {
                match role {
                    Role::Client => {
                        clients.verify_client_cert(certificate, intermediates, now)?;
                    }
                    Role::Server => verify_server_cert_signed_by_trust_anchor(
                        &parsed,
                        roots,
                        intermediates,
                        now,
                        self.algorithms.all,
                    )?,
                }
                let is_named = names.iter().any(|name| verify_server_name(&parsed, name).is_ok());
                (names.is_empty() || is_named, CertificateError::NotValidForName)
            }
        };
        if is_node { Ok(()) } else { Err(error.into()) }
    }
}

/// The methods that both verifier traits have: the proof that the other side holds its certificate's key.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, certificate, signed, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signed, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _dialed: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(Role::Server, certificate, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(Role::Client, certificate, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
    }

    signature_methods!();
}

//! TLS settings: which certificates are trusted, the client's own, and what a failed handshake means.
//!
//! Invariant: a server's certificate chain is always verified, and its name unless [`HostNameCheck::Off`] is set.

mod der;
#[cfg(feature = "keystore")]
mod jks;
mod legacy;
mod verifier;

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{error, fmt};

use jangbu_wire::keystore;
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{
    AlertDescription as Alert, CertificateError, ClientConfig, SignatureScheme,
    SupportedProtocolVersion,
};
use zeroize::Zeroizing;

use self::verifier::Verifier;
use crate::{Error, Result, logging};

const FILE_BYTES_MAX: u64 = 8 << 20;

/// The certificates of a TLS client, in PEM, DER, PKCS#12 or JKS. By default it has none of its own, and trusts the system's, or
/// those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.
#[derive(Debug, Clone, Default)]
pub struct TlsConfig {
    ca: Option<Source>,
    cert: Option<Source>,
    key: Option<Source>,
    ca_password: Password,
    key_password: Password,
    key_entry_password: Password,
    has_system_roots: bool,
    host_name_check: HostNameCheck,
    /// The only protocol version to offer; both if `None`.
    version: Option<&'static SupportedProtocolVersion>,
}

/// How a server's certificate must name the host that is dialed. Its chain is verified in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum HostNameCheck {
    /// As a subject alternative name.
    #[default]
    AlternativeName,
    /// Or, if no alternative name is a DNS name, as the common name. The Java client and librdkafka do this.
    AlternativeOrCommonName,
    /// Not at all, so whoever has a certificate of a trusted CA can pose as the server.
    Off,
}

#[derive(Clone, Default)]
struct Password(Option<Zeroizing<String>>);

#[derive(Clone)]
enum Source {
    File(PathBuf),
    Text(Zeroizing<Vec<u8>>),
}

impl TlsConfig {
    /// Trusts only the certificates in this file or directory. A server's own certificate may be one of them.
    #[must_use]
    pub fn with_ca_file(self, path: impl Into<PathBuf>) -> Self {
        Self { ca: Some(Source::File(path.into())), ..self }
    }

    /// As [`TlsConfig::with_ca_file`], from memory.
    #[must_use]
    pub fn with_ca_pem(self, pem: impl Into<Vec<u8>>) -> Self {
        Self { ca: Some(Source::Text(pem.into().into())), ..self }
    }

    /// Presents the certificate chain in this file or key store. It and the key are read again for each
    /// connection, so they can be renewed; while they are invalid, the last valid pair is used.
    #[must_use]
    pub fn with_cert_file(self, path: impl Into<PathBuf>) -> Self {
        Self { cert: Some(Source::File(path.into())), ..self }
    }

    /// As [`TlsConfig::with_cert_file`], from memory.
    #[must_use]
    pub fn with_cert_pem(self, pem: impl Into<Vec<u8>>) -> Self {
        Self { cert: Some(Source::Text(pem.into().into())), ..self }
    }

    /// The private key (PKCS#8, PKCS#1 or SEC1), unless it is in the certificate's file.
    #[must_use]
    pub fn with_key_file(self, path: impl Into<PathBuf>) -> Self {
        Self { key: Some(Source::File(path.into())), ..self }
    }

    /// As [`TlsConfig::with_key_file`], from memory.
    #[must_use]
    pub fn with_key_pem(self, pem: impl Into<Vec<u8>>) -> Self {
        Self { key: Some(Source::Text(pem.into().into())), ..self }
    }

    /// The password of an encrypted private key or a key store.
    #[must_use]
    pub fn with_key_password(self, password: impl Into<String>) -> Self {
        Self { key_password: Password(Some(password.into().into())), ..self }
    }

    /// The password of the key within a JKS key store, if it is not that of the store.
    #[must_use]
    pub fn with_key_entry_password(self, password: impl Into<String>) -> Self {
        Self { key_entry_password: Password(Some(password.into().into())), ..self }
    }

    /// Whether the system's certificates are trusted in addition to those of [`TlsConfig::with_ca_file`]. Default: false.
    #[must_use]
    pub fn with_system_roots(self, has_system_roots: bool) -> Self {
        Self { has_system_roots, ..self }
    }

    /// How a server's name is checked. Default: [`HostNameCheck::AlternativeName`].
    #[must_use]
    pub fn with_host_name_check(self, host_name_check: HostNameCheck) -> Self {
        Self { host_name_check, ..self }
    }

    /// The password of a trust store. Without it, a JKS store is read without its integrity check, as in Java.
    #[must_use]
    pub fn with_ca_password(self, password: impl Into<String>) -> Self {
        Self { ca_password: Password(Some(password.into().into())), ..self }
    }

    pub(crate) fn with_only_version(self, version: &'static SupportedProtocolVersion) -> Self {
        Self { version: Some(version), ..self }
    }

    pub(crate) fn load(&self) -> Result<ClientConfig> {
        self.build().map_err(|reason| Error::Invalid(format!("cannot set up TLS: {reason}")))
    }

    fn build(&self) -> std::result::Result<ClientConfig, String> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut verifier = Verifier::new(&provider, self.host_name_check);
        if let Some(ca) = &self.ca {
            let all = trusted_certificates(ca, self.ca_password.expose())?;
            verifier.trust(all).map_err(|reason| format!("{ca}: {reason}"))?;
        }
        if self.ca.is_none() || self.has_system_roots {
            verifier.trust_system()?;
        }
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(
                self.version.as_ref().map_or(rustls::DEFAULT_VERSIONS, std::slice::from_ref),
            )
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match (self.cert.clone(), self.key.clone()) {
            (Some(cert), key) => {
                let (password, last) = (self.key_password.clone(), Mutex::default());
                let entry_password = self.key_entry_password.clone();
                let identity = Identity { cert, key, password, entry_password, provider, last };
                identity.refresh()?;
                builder.with_client_cert_resolver(Arc::new(identity))
            }
            (None, Some(_)) => return Err("a private key is given without a certificate".into()),
            (None, None) => builder.with_no_client_auth(),
        };
        // A resumed session would keep the principal of a replaced certificate.
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

fn trusted_certificates(
    ca: &Source,
    password: Option<&str>,
) -> std::result::Result<Vec<CertificateDer<'static>>, String> {
    if let Source::File(path) = ca
        && path.is_dir()
    {
        return Ok(rustls_native_certs::load_certs_from_paths(None, Some(path)).certs);
    }
    let all = match &ca.read()? {
        #[cfg(feature = "keystore")]
        file if jks::is_store(file) => jks::Store::open(file, password).map(|it| it.trusted()),
        file => keystore::certificates(file, password),
    };
    Ok(all.map_err(|reason| format!("{ca}: {reason}"))?.into_iter().map(Into::into).collect())
}

impl Password {
    fn expose(&self) -> Option<&str> {
        self.0.as_deref().map(String::as_str)
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.as_ref().map(|_| "[hidden]").fmt(f)
    }
}

impl Source {
    fn read(&self) -> std::result::Result<Zeroizing<Vec<u8>>, String> {
        let path = match self {
            Self::File(path) => path,
            Self::Text(text) => return Ok(text.clone()),
        };
        File::open(path)
            .and_then(|file| jangbu_wire::text::read_bytes(file, FILE_BYTES_MAX))
            .map_err(|error| format!("cannot read {self}: {error}"))
    }

    /// False for a pipe, which can be read only once.
    fn can_be_read_again(&self) -> bool {
        !matches!(self, Self::File(path) if !path.is_file())
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Text(_) => f.write_str("inline PEM"),
        }
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The client's certificate.
struct Identity {
    cert: Source,
    key: Option<Source>,
    password: Password,
    #[cfg_attr(not(feature = "keystore"), expect(dead_code, reason = "only JKS has one"))]
    entry_password: Password,
    provider: Arc<CryptoProvider>,
    last: Mutex<Option<Loaded>>,
}

/// A valid pair, and the contents of its two files, which are decrypted again only when they change.
struct Loaded {
    pair: Arc<CertifiedKey>,
    files: [keystore::Secret; 2],
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("cert", &self.cert).finish_non_exhaustive()
    }
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        if self.key.iter().chain([&self.cert]).all(Source::can_be_read_again)
            && let Err(reason) = self.refresh()
        {
            logging::warn!(reason, "using the previous client certificate");
        }
        self.last().as_ref().map(|last| Arc::clone(&last.pair))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl Identity {
    fn last(&self) -> MutexGuard<'_, Option<Loaded>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn refresh(&self) -> std::result::Result<(), String> {
        let cert = self.cert.read()?;
        let key = self.key.as_ref().map_or_else(|| Ok(cert.clone()), Source::read)?;
        let files = [cert, key];
        if self.last().as_ref().is_none_or(|last| last.files != files) {
            let pair = Arc::new(self.decode(&files[0], &files[1])?);
            *self.last() = Some(Loaded { pair, files });
        }
        Ok(())
    }

    fn decode(
        &self,
        cert_file: &[u8],
        key_file: &[u8],
    ) -> std::result::Result<CertifiedKey, String> {
        let (cert, key) = (&self.cert, self.key.as_ref().unwrap_or(&self.cert));
        let in_cert = |reason| format!("{cert}: {reason}");
        let password = self.password.expose();
        let all = match cert_file {
            #[cfg(feature = "keystore")]
            file if jks::is_store(file) => jks::Store::open(file, password).map(|it| it.chains()),
            file => keystore::certificates(file, password),
        };
        let all = all.map_err(in_cert)?;
        let der = match key_file {
            #[cfg(feature = "keystore")]
            file if jks::is_store(file) => jks::Store::open(file, password)
                .and_then(|store| store.private_key(self.entry_password.expose().or(password))),
            file => keystore::private_key(file, password),
        };
        let der = der.map_err(|reason| format!("{key}: {reason}"))?;
        let signer = (PrivateKeyDer::try_from(der.as_slice()).ok())
            .and_then(|der| self.provider.key_provider.load_private_key(der.clone_key()).ok())
            .ok_or_else(|| format!("{key}: {}", keystore::UNSUPPORTED_KEY))?;
        let chain = keystore::chain(&all, signer.public_key().as_deref().unwrap_or_default());
        let chain = chain.map_err(in_cert)?.ok_or_else(|| {
            format!("the private key in {key} does not match a certificate in {cert}")
        })?;
        Ok(CertifiedKey::new(chain.into_iter().map(Into::into).collect(), signer))
    }
}

/// Why TLS failed, if `error` or one of its causes is a failure that another attempt would repeat.
pub(crate) fn rejection(mut error: &(dyn error::Error + 'static)) -> Option<String> {
    loop {
        if let Some(error) = error.downcast_ref::<rustls::Error>() {
            return describe(error).map(|reason| format!("TLS handshake failed: {reason}"));
        }
        // The `source` of an I/O error skips the error that it wraps.
        error = match error.downcast_ref::<io::Error>() {
            Some(wrapper) => wrapper.get_ref()?,
            None => error.source()?,
        };
    }
}

fn describe(error: &rustls::Error) -> Option<String> {
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage, PeerIncompatible};
    Some(match error {
        InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "the server's certificate is not signed by a trusted CA".into()
        }
        InvalidCertificate(error) if verifier::is_a_ca(error) => {
            "the server presents a CA or self-signed certificate that is not trusted".into()
        }
        InvalidCertificate(error) => format!("invalid server certificate: {error}"),
        AlertReceived(Alert::CertificateRequired) => {
            "the server requires a client certificate".into()
        }
        AlertReceived(Alert::CertificateExpired) => {
            "the client certificate has expired or is not valid yet".into()
        }
        AlertReceived(Alert::UnknownCA) => {
            "the server does not trust the CA of the client certificate".into()
        }
        AlertReceived(
            alert @ (Alert::BadCertificate
            | Alert::CertificateUnknown
            | Alert::CertificateRevoked
            | Alert::UnsupportedCertificate
            | Alert::DecryptError
            | Alert::AccessDenied),
        ) => format!("the server requires a client certificate that it trusts ({alert:?})"),
        AlertReceived(alert @ (Alert::HandshakeFailure | Alert::ProtocolVersion)) => format!(
            "the server supports no TLS version or cipher of this client, or requires a client certificate ({alert:?})"
        ),
        InvalidMessage(_) => "the server does not use TLS on this port".into(),
        PeerIncompatible(_) => error.to_string(),
        _ => return None,
    })
}

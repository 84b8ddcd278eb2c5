//! Reads the files of certificates, private keys, trusted CAs and their passwords. `jangbu_wire::keystore` decodes them.
//!
//! Invariant: an error names the flag, the file and the cause, and never quotes the file.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use jangbu_wire::{keystore, text};
use rustls::RootCertStore;
use rustls::pki_types::{PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SigningKey};
use x509_cert::Certificate;
use x509_cert::der::Decode;
use zeroize::Zeroizing;

use super::error::defect;
use super::{provider, x509};
use crate::config::Config;

/// Ten times a distribution's CA bundle.
const FILE_BYTES_MAX: u64 = 2 << 20;

/// A certificate chain and the private key of its first certificate.
pub(in crate::security) struct Identity {
    pub(in crate::security) key: Arc<CertifiedKey>,
    /// The chain; empty if the key is derived from a secret.
    pub(in crate::security) parsed: Vec<Certificate>,
    /// When the first certificate of the chain expires, in Unix seconds.
    pub(in crate::security) expiry: i64,
}

/// Trusted CA certificates.
pub(in crate::security) struct Authorities {
    pub(in crate::security) roots: Arc<RootCertStore>,
    certificates: Vec<Certificate>,
    /// In DER.
    pub(super) encoded: Vec<Vec<u8>>,
}

/// The password of a key or a store.
struct Password {
    flag: String,
    text: Option<Zeroizing<String>>,
}

impl Password {
    /// Reads the first line of the file of `FLAG-password-file`, as OpenSSL and keytool do.
    fn read(flag: &str, file: Option<&Path>) -> Result<Self, String> {
        let flag = format!("{flag}-password-file");
        let read = |path| read_text(path).map_err(|it| format!("{flag} {}: {it}", path.display()));
        Ok(Self { text: file.map(read).transpose()?, flag })
    }

    fn open<T>(
        &self,
        path: &Path,
        decode: fn(&[u8], Option<&str>) -> Result<T, keystore::Error>,
    ) -> Result<T, String> {
        let bytes = read_bytes(path).map_err(|error| format!("cannot read the file: {error}"))?;
        let password = self.text.as_ref().and_then(|text| text.lines().next());
        decode(&bytes, password).map_err(|error| match error {
            keystore::Error::Unusable(_) | keystore::Error::NotText(_) => error.to_string(),
            error => format!("{error}; see {}", self.flag),
        })
    }
}

impl Identity {
    /// Reads the files of `--PREFIX-cert` and `--PREFIX-key`. Without `key`, the key is in `cert`.
    pub(in crate::security) fn read(
        prefix: &str,
        cert: &Path,
        key: Option<&Path>,
        password: Option<&Path>,
    ) -> Result<Self, String> {
        let in_cert = |cause: String| format!("--{prefix}-cert {}: {cause}", cert.display());
        let in_key = |cause: String| match key {
            Some(key) => format!("--{prefix}-key {}: {cause}", key.display()),
            None => in_cert(format!("{cause} (--{prefix}-key is not set)")),
        };
        let password = Password::read(&format!("--{prefix}-key"), password)?;
        let all = password.open(cert, keystore::certificates).map_err(in_cert)?;
        let key = password.open(key.unwrap_or(cert), signing_key).map_err(in_key)?;
        let chain = keystore::chain(&all, key.public_key().as_deref().unwrap_or_default());
        let chain = chain.map_err(|error| in_cert(error.to_string()))?.ok_or_else(|| {
            in_key(format!("the private key does not match the certificate {}", cert.display()))
        })?;
        let parsed = chain.iter().map(|der| Certificate::from_der(der));
        let parsed = parsed.collect::<Result<Vec<_>, _>>();
        let parsed = parsed.map_err(|error| in_cert(format!("invalid certificate: {error}")))?;
        x509::check_validity(&parsed[0], UnixTime::now())
            .map_err(|error| in_cert(format!("the certificate {}", defect(&error))))?;
        let chain = chain.into_iter().map(Into::into).collect();
        // Clients skip an expired certificate of the chain if they know another path to a CA.
        let current = parsed.iter().map(expiry).filter(|expiry| *expiry >= now());
        let expiry = current.min().unwrap_or_else(|| expiry(&parsed[0]));
        Ok(Self { key: Arc::new(CertifiedKey::new(chain, key)), parsed, expiry })
    }
}

impl Authorities {
    /// Those of `--tls-ca`, if it is set.
    pub(in crate::security) fn of_clients(config: &Config) -> Result<Option<Self>, String> {
        let password = ("--tls-ca", config.tls_ca_password_file.as_deref());
        config.tls_ca.as_deref().map(|path| Self::read("--tls-ca", path, password)).transpose()
    }

    /// `password` is the flag that `-password-file` extends, and that file.
    pub(in crate::security) fn read(
        flag: &str,
        path: &Path,
        password: (&str, Option<&Path>),
    ) -> Result<Self, String> {
        let in_file = |cause: String| format!("{flag} {}: {cause}", path.display());
        let password = Password::read(password.0, password.1)?;
        let all = password.open(path, keystore::certificates).map_err(in_file)?;
        let parsed = all.iter().filter_map(|der| Certificate::from_der(der).ok()).collect();
        let mut roots = RootCertStore::empty();
        for der in &all {
            roots
                .add(der.as_slice().into())
                .map_err(|error| in_file(format!("invalid CA certificate: {error}")))?;
        }
        Ok(Self { roots: Arc::new(roots), certificates: parsed, encoded: all })
    }

    /// When the next of them expires, in Unix seconds, or when the last one did.
    pub(in crate::security) fn expiry(&self) -> Option<i64> {
        let expiries = || self.certificates.iter().map(expiry);
        expiries().filter(|expiry| *expiry >= now()).min().or_else(|| expiries().max())
    }

    /// Whether one of `others` is among these CAs, or is an intermediate CA directly below one.
    pub(in crate::security) fn cover(&self, others: &Self) -> bool {
        let has_key = |key: &[u8]| {
            self.roots.roots.iter().any(|own| own.subject_public_key_info.as_ref() == key)
        };
        let is_below = |other: &Certificate| {
            let (issuer, subject) =
                (other.tbs_certificate().issuer(), other.tbs_certificate().subject());
            issuer != subject
                && self.certificates.iter().any(|own| own.tbs_certificate().subject() == issuer)
        };
        others.roots.roots.iter().any(|other| has_key(&other.subject_public_key_info))
            || others.certificates.iter().any(is_below)
    }

    pub(in crate::security) fn client_verifier(
        &self,
    ) -> Result<Arc<dyn ClientCertVerifier>, String> {
        let builder =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.roots), provider());
        builder.build().map_err(|error| error.to_string())
    }
}

/// The content of a file of at most [`FILE_BYTES_MAX`].
pub(super) fn read_bytes(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    text::read_bytes(File::open(path)?, FILE_BYTES_MAX)
}

/// The text of a file of at most [`FILE_BYTES_MAX`].
pub(in crate::security) fn read_text(path: &Path) -> Result<Zeroizing<String>, String> {
    let read = File::open(path).and_then(|file| text::read(file, FILE_BYTES_MAX));
    read.map(Zeroizing::new).map_err(|error| format!("cannot read the file: {error}"))
}

pub(super) fn signing_key(
    file: &[u8],
    password: Option<&str>,
) -> Result<Arc<dyn SigningKey>, keystore::Error> {
    let der = keystore::private_key(file, password)?;
    let der = PrivateKeyDer::try_from(der.as_slice()).ok();
    let key = der.and_then(|der| provider().key_provider.load_private_key(der.clone_key()).ok());
    key.ok_or(keystore::UNSUPPORTED_KEY)
}

/// The CAs that the operating system trusts.
pub(in crate::security) fn system_roots() -> Arc<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Arc::new(roots)
}

fn expiry(certificate: &Certificate) -> i64 {
    let end = certificate.tbs_certificate().validity().not_after;
    end.to_unix_duration().as_secs().try_into().unwrap_or(i64::MAX)
}

fn now() -> i64 {
    UnixTime::now().as_secs().try_into().unwrap_or(i64::MAX)
}

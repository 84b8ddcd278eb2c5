//! Reads certificates, private keys and CA bundles from PEM files as people have them.
//!
//! Accepted: PKCS#8, PKCS#1 and SEC1 keys; the key and the chain in one file, in any order; text between the blocks; indentation;
//! CRLF; a byte order mark; UTF-16.
//!
//! Invariant: an error names the flag, the file and the cause, and never quotes the file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SigningKey};
use x509_cert::Certificate;
use x509_cert::der::{Decode, Encode};
use zeroize::Zeroizing;

use super::error::date;
use super::provider;

/// Ten times a distribution's CA bundle.
const FILE_BYTES_MAX: u64 = 2 << 20;
const NOT_PEM: &str = "convert DER, PKCS#12 and JKS files to PEM with openssl or keytool";

/// A certificate chain and the private key of its first certificate.
pub(in crate::security) struct Identity {
    pub(in crate::security) key: Arc<CertifiedKey>,
    /// When the first certificate of the chain expires, in Unix seconds.
    pub(in crate::security) expiry: i64,
}

/// Trusted CA certificates.
pub(in crate::security) struct Authorities {
    pub(in crate::security) roots: Arc<RootCertStore>,
    certificates: Vec<Certificate>,
}

impl Identity {
    /// Reads the files of `--PREFIX-cert` and `--PREFIX-key`. Without `key`, the key is in `cert`.
    pub(in crate::security) fn read(
        prefix: &str,
        cert: &Path,
        key: Option<&Path>,
    ) -> Result<Self, String> {
        let in_cert = |cause: String| format!("--{prefix}-cert {}: {cause}", cert.display());
        let in_key = |cause: String| match key {
            Some(key) => format!("--{prefix}-key {}: {cause}", key.display()),
            None => in_cert(format!("{cause} (--{prefix}-key is not set)")),
        };
        let key = read_pem(key.unwrap_or(cert)).and_then(|text| private_key(&text));
        let mut chain = read_pem(cert).and_then(|text| certificates(&text)).map_err(in_cert)?;
        let key = key.map_err(in_key)?;
        let parsed = chain.iter().map(|der| Certificate::from_der(der));
        let parsed = parsed.collect::<Result<Vec<_>, _>>();
        let parsed = parsed.map_err(|error| in_cert(format!("invalid certificate: {error}")))?;
        let Some(own) = parsed.iter().position(|certificate| certifies(certificate, &*key)) else {
            let cause =
                format!("the private key does not match the certificate {}", cert.display());
            return Err(in_key(cause));
        };
        check_validity(&parsed[own]).map_err(in_cert)?;
        chain[..=own].rotate_right(1);
        // Clients skip an expired certificate of the chain if they know another path to a CA.
        let current = parsed.iter().map(expiry).filter(|expiry| *expiry >= now());
        let expiry = current.min().unwrap_or_else(|| expiry(&parsed[own]));
        Ok(Self { key: Arc::new(CertifiedKey::new(chain, key)), expiry })
    }
}

impl Authorities {
    pub(in crate::security) fn read(flag: &str, path: &Path) -> Result<Self, String> {
        let in_file = |cause: String| format!("{flag} {}: {cause}", path.display());
        let all = read_pem(path).and_then(|text| certificates(&text)).map_err(in_file)?;
        let parsed = all.iter().filter_map(|der| Certificate::from_der(der).ok()).collect();
        let mut roots = RootCertStore::empty();
        for der in all {
            roots.add(der).map_err(|error| in_file(format!("invalid CA certificate: {error}")))?;
        }
        Ok(Self { roots: Arc::new(roots), certificates: parsed })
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
        is_required: bool,
    ) -> Result<Arc<dyn ClientCertVerifier>, String> {
        let builder =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.roots), provider());
        let builder = if is_required { builder } else { builder.allow_unauthenticated() };
        builder.build().map_err(|error| error.to_string())
    }
}

/// The content of a file of at most [`FILE_BYTES_MAX`].
pub(super) fn read_bytes(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(16 << 10));
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it is larger than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

/// The text of a file, in UTF-8 or in UTF-16 with a byte order mark. Invalid bytes become U+FFFD.
pub(in crate::security) fn read_text(path: &Path) -> Result<Zeroizing<String>, String> {
    let bytes = read_bytes(path).map_err(|error| format!("cannot read the file: {error}"))?;
    Ok(decode(&bytes))
}

pub(super) fn decode(bytes: &[u8]) -> Zeroizing<String> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| -> String {
        let units = bytes.as_chunks().0.iter().copied().map(unit);
        char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
    };
    let mut text = Zeroizing::new(match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    });
    // Concatenated files have byte order marks in the middle.
    text.retain(|c| c != '\u{feff}');
    text
}

fn read_pem(path: &Path) -> Result<Zeroizing<String>, String> {
    read_text(path).map(|text| normalize(&text))
}

/// Trims the lines, and separates blocks that were concatenated without a newline.
pub(super) fn normalize(text: &str) -> Zeroizing<String> {
    let mut normal = Zeroizing::new(String::with_capacity(text.len() + 64));
    for line in text.split(['\n', '\r']).map(str::trim) {
        let at = line.find("----------BEGIN").map_or(line.len(), |at| at + 5);
        let (first, second) = line.split_at(at);
        for part in [first, second].into_iter().filter(|part| !part.is_empty()) {
            normal.push_str(part);
            normal.push('\n');
        }
    }
    normal
}

pub(super) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match all.map_err(|error| malformed(&error))? {
        all if all.is_empty() => Err(format!("the file has no PEM certificate; {NOT_PEM}")),
        all => Ok(all),
    }
}

pub(super) fn private_key(text: &str) -> Result<Arc<dyn SigningKey>, String> {
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(
            "the private key is encrypted; decrypt it with `openssl pkey -in FILE -out NEW`"
                .to_owned(),
        );
    }
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
        pem::Error::NoItemsFound if text.contains("-----BEGIN") => {
            "the file has no private key".to_owned()
        }
        pem::Error::NoItemsFound => format!("the file has no PEM private key; {NOT_PEM}"),
        error => malformed(&error),
    })?;
    provider().key_provider.load_private_key(key).map_err(|_| {
        "the private key is invalid or unsupported; use RSA of at least 2048 bits, ECDSA with \
         P-256, P-384 or P-521, or Ed25519"
            .to_owned()
    })
}

/// The parser's own messages quote the file.
fn malformed(error: &pem::Error) -> String {
    match error {
        pem::Error::MissingSectionEnd { .. } => {
            "a PEM block has no END line; the file is truncated"
        }
        _ => "a PEM block is malformed or encrypted",
    }
    .to_owned()
}

fn certifies(certificate: &Certificate, key: &dyn SigningKey) -> bool {
    let certified = certificate.tbs_certificate().subject_public_key_info().to_der();
    certified.is_ok_and(|certified| key.public_key().is_some_and(|own| *own == *certified))
}

fn check_validity(certificate: &Certificate) -> Result<(), String> {
    let validity = certificate.tbs_certificate().validity();
    let start = validity.not_before.to_unix_duration().as_secs();
    let end = validity.not_after.to_unix_duration().as_secs();
    match UnixTime::now().as_secs() {
        now if now > end => Err(format!("the certificate expired at {}", date(end))),
        now if now < start => {
            Err(format!("the certificate is not valid before {}; check the clock", date(start)))
        }
        _ => Ok(()),
    }
}

fn expiry(certificate: &Certificate) -> i64 {
    let end = certificate.tbs_certificate().validity().not_after;
    end.to_unix_duration().as_secs().try_into().unwrap_or(i64::MAX)
}

fn now() -> i64 {
    UnixTime::now().as_secs().try_into().unwrap_or(i64::MAX)
}

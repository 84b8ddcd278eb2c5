//! Reads certificates and private keys from PEM, DER and PKCS#12, with or without a password.
//!
//! Invariants:
//! - The content decides the format, as in Java, whose `.jks` files are usually PKCS#12.
//! - No error quotes the input or the password.
//!
//! Not here: whether a certificate is valid or trusted, which rustls decides.

mod asn1;
#[cfg(not(feature = "keystore"))]
mod disabled;
#[cfg(feature = "keystore")]
mod encryption;
#[cfg(feature = "keystore")]
mod kdf;
mod names;
mod pem;
#[cfg(feature = "keystore")]
mod pkcs12;
#[cfg(test)]
#[cfg(feature = "keystore")]
mod tests;

use x509_cert::der::{Encode, Tag, Tagged};
use zeroize::Zeroizing;

#[cfg(not(feature = "keystore"))]
use self::disabled::{self as encryption, self as kdf, self as pkcs12};
use self::kdf::Password;
pub use self::names::{common_name, hosts};

/// Bytes that are erased when dropped.
pub type Secret = Zeroizing<Vec<u8>>;
type Result<T> = std::result::Result<T, Error>;

/// Why a file cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The caller should name its setting for the password.
    #[error("the file is encrypted, and no password is set")]
    NoPassword,
    /// Decryption or the integrity check failed.
    #[error("the password is wrong, or the file is damaged")]
    WrongPassword,
    /// The cause, and the remedy if there is one.
    #[error("{0}")]
    Unusable(&'static str),
    /// The file is neither in a binary format nor text.
    #[error("the file is not PEM, DER or PKCS#12: {0}")]
    NotText(crate::text::Error),
}

/// The error for a key that was read, but that rustls does not take.
pub const UNSUPPORTED_KEY: Error = Error::Unusable(
    "the private key is invalid or unsupported; use RSA of at least 2048 bits, ECDSA with P-256, \
     P-384 or P-521, or Ed25519",
);
const JKS: Error = Error::Unusable(
    "JKS and JCEKS are not supported; convert the file with `keytool -importkeystore \
     -srckeystore FILE -destkeystore NEW.p12 -deststoretype pkcs12`",
);
const UNSUPPORTED: Error = Error::Unusable(
    "the file is damaged, or its encoding or cipher is not supported; convert a store with \
     `openssl pkcs12 -legacy -in FILE -out NEW.pem`, a key with `openssl pkey -aes256 -in FILE \
     -out NEW.pem`, or PKCS#7 with `openssl pkcs7 -print_certs -in FILE`",
);

enum Format {
    Pem,
    Pkcs12,
    Certificate,
    Key,
    EncryptedKey,
}

fn format(file: &[u8]) -> Result<Format> {
    let fields = match (file, asn1::parse(file).and_then(asn1::fields)) {
        ([0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..], _) => return Err(JKS),
        (_, Ok(fields)) => fields,
        ([0x30, 0x80..=0x84, ..], Err(error)) => return Err(error),
        _ => return Ok(Format::Pem),
    };
    match fields.iter().map(Tagged::tag).collect::<Vec<_>>()[..] {
        [Tag::Integer, ..] if fields[0].value() == [3] => Ok(Format::Pkcs12),
        [Tag::Integer, ..] => Ok(Format::Key),
        [Tag::Sequence, Tag::OctetString] => Ok(Format::EncryptedKey),
        [Tag::Sequence, Tag::Sequence, Tag::BitString] => Ok(Format::Certificate),
        _ => Err(UNSUPPORTED),
    }
}

/// Every certificate of a file, in DER.
///
/// # Errors
/// If there is none, or the file cannot be decoded.
pub fn certificates(file: &[u8], password: Option<&str>) -> Result<Vec<Vec<u8>>> {
    let all = match format(file)? {
        Format::Pem => pem::certificates(file)?,
        Format::Pkcs12 => pkcs12::certificates(file, &mut Password::new(password))?,
        Format::Certificate => vec![file.to_vec()],
        Format::Key | Format::EncryptedKey => Vec::new(),
    };
    let none = Error::Unusable("the file has no PEM certificate, nor one in DER or PKCS#12");
    if all.is_empty() { Err(none) } else { Ok(all) }
}

/// The private key of a file, as unencrypted PKCS#8, PKCS#1 or SEC1 in DER.
///
/// # Errors
/// If there is none, a key store has several, or the file cannot be decoded.
pub fn private_key(file: &[u8], password: Option<&str>) -> Result<Secret> {
    let password = &mut Password::new(password);
    let key = match format(file)? {
        Format::Pem => pem::private_key(file, password)?,
        Format::Pkcs12 => pkcs12::private_key(file, password)?,
        Format::Key => Some(file.to_vec().into()),
        Format::EncryptedKey => Some(encryption::decrypt_key(asn1::parse(file)?, password)?),
        Format::Certificate => None,
    };
    key.ok_or(Error::Unusable("the file has no private key"))
}

/// The chain to present for a public key (a DER `SubjectPublicKeyInfo`): its certificate, then the issuers. Other
/// certificates, which key stores often hold, are left out if the chain reaches a root. `None` if none has that key.
///
/// # Errors
/// If a certificate is malformed.
pub fn chain(certificates: &[Vec<u8>], public_key: &[u8]) -> Result<Option<Vec<Vec<u8>>>> {
    let others: Option<Vec<_>> = certificates.iter().map(|der| Link::parse(der)).collect();
    let mut others = others.ok_or(Error::Unusable("the file has an invalid certificate"))?;
    let Some(own) = others.iter().position(|it| it.key == public_key) else { return Ok(None) };
    let mut chain = vec![others.remove(own)];
    let mut at = 0;
    while let Some(issuer) = chain.get(at).map(|link| link.issuer) {
        chain.extend(others.extract_if(.., |other| other.subject == issuer));
        at += 1;
    }
    if chain.iter().all(|link| link.issuer != link.subject) {
        chain.append(&mut others);
    }
    chain.dedup_by_key(|link| link.der);
    Ok(Some(chain.iter().map(|link| link.der.to_vec()).collect()))
}

/// What places a certificate in a chain. The other fields are left to the side that verifies it.
struct Link<'a> {
    der: &'a [u8],
    issuer: &'a [u8],
    subject: &'a [u8],
    key: Vec<u8>,
}

impl<'a> Link<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        let [signed] = asn1::parse(der).and_then(asn1::first).ok()?;
        let mut fields = asn1::fields(signed).ok()?;
        fields.retain(|field| field.tag() == Tag::Sequence);
        let [_algorithm, issuer, _validity, subject, key] = fields[..] else { return None };
        Some(Self {
            der,
            issuer: issuer.value(),
            subject: subject.value(),
            key: key.to_der().ok()?,
        })
    }
}

//! Password-based decryption: PBES2 (RFC 8018), the schemes of PKCS#12 (RFC 7292), and OpenSSL's traditional one.
//!
//! Triple DES and RC2 are weak, but Java 8, Windows and OpenSSL 1 write them. Nothing here encrypts.

use aws_lc_rs::cipher::{self, DecryptionContext, PaddedBlockDecryptingKey, UnboundCipherKey};
use aws_lc_rs::pbkdf2;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit};
use sha1::Sha1;
use x509_cert::der::{Tag, Tagged};

use super::asn1::{self, Value};
use super::kdf::{Password, Purpose};
use super::{Result, Secret, UNSUPPORTED};

const PBES2: &str = "1.2.840.113549.1.5.13";
const PBKDF2: &str = "1.2.840.113549.1.5.12";

/// A block cipher in CBC mode.
#[derive(Clone, Copy)]
enum Cipher {
    Aes(&'static cipher::Algorithm),
    TripleDes,
    Rc2,
}

impl Cipher {
    /// The cipher with this name or object identifier, and the bytes of its key.
    fn named(name: &str) -> Result<(Self, usize)> {
        Ok(match name {
            "AES-128-CBC" | "2.16.840.1.101.3.4.1.2" => (Self::Aes(&cipher::AES_128), 16),
            "AES-192-CBC" | "2.16.840.1.101.3.4.1.22" => (Self::Aes(&cipher::AES_192), 24),
            "AES-256-CBC" | "2.16.840.1.101.3.4.1.42" => (Self::Aes(&cipher::AES_256), 32),
            "DES-EDE3-CBC" | "1.2.840.113549.3.7" => (Self::TripleDes, 24),
            _ => return Err(UNSUPPORTED),
        })
    }

    /// `None` unless the result is a DER sequence: the padding alone passes one wrong password in 256.
    fn decrypt(self, key: &[u8], iv: &[u8], encrypted: &[u8]) -> Option<Secret> {
        let mut data = Secret::new(encrypted.to_vec());
        let bytes = match self {
            Self::Aes(algorithm) => {
                let key = UnboundCipherKey::new(algorithm, key).ok()?;
                let iv = DecryptionContext::Iv128(iv.try_into().ok()?);
                PaddedBlockDecryptingKey::cbc_pkcs7(key).ok()?.decrypt(&mut data, iv).ok()?.len()
            }
            Self::TripleDes => legacy::<des::TdesEde3>(key, iv, &mut data)?,
            Self::Rc2 => legacy::<rc2::Rc2>(key, iv, &mut data)?,
        };
        data.truncate(bytes);
        asn1::parse(&data).and_then(asn1::fields).is_ok().then_some(data)
    }
}

/// Decrypts in place, and returns the length without the padding.
fn legacy<C: BlockCipherDecrypt + KeyInit>(
    key: &[u8],
    iv: &[u8],
    data: &mut [u8],
) -> Option<usize> {
    let mode = cbc::Decryptor::inner_iv_slice_init(C::new_from_slice(key).ok()?, iv).ok()?;
    Some(mode.decrypt_padded::<Pkcs7>(data).ok()?.len())
}

/// Decrypts an `EncryptedPrivateKeyInfo` (RFC 5958).
pub(super) fn decrypt_key(info: Value<'_>, password: &mut Password<'_>) -> Result<Secret> {
    let [scheme, data] = asn1::first(info)?;
    decrypt(scheme, data.value(), password)
}

/// `scheme` is an `AlgorithmIdentifier`.
pub(super) fn decrypt(
    scheme: Value<'_>,
    data: &[u8],
    password: &mut Password<'_>,
) -> Result<Secret> {
    let (name, parameters) = asn1::typed(scheme)?;
    let (cipher, key_bytes) = match name.as_str() {
        PBES2 => return pbes2(parameters, data, password),
        "1.2.840.113549.1.12.1.3" => (Cipher::TripleDes, 24),
        "1.2.840.113549.1.12.1.5" => (Cipher::Rc2, 16),
        "1.2.840.113549.1.12.1.6" => (Cipher::Rc2, 5),
        _ => return Err(UNSUPPORTED),
    };
    let salting = salting(parameters)?;
    let key = password.pkcs12::<Sha1>(Purpose::EncryptionKey, salting, key_bytes)?;
    let iv = password.pkcs12::<Sha1>(Purpose::Iv, salting, 8)?;
    cipher.decrypt(&key, &iv, data).ok_or(password.rejected())
}

fn pbes2(parameters: Value<'_>, data: &[u8], password: &mut Password<'_>) -> Result<Secret> {
    let [derivation, encryption] = asn1::first(parameters)?;
    let ((function, parameters), (cipher, iv)) =
        (asn1::typed(derivation)?, asn1::typed(encryption)?);
    let hash = asn1::fields(parameters)?.pop().filter(|last| last.tag() == Tag::Sequence);
    let hash = hash.map(asn1::typed).transpose()?.map(|(name, _)| name);
    let algorithm = match (function.as_str(), hash.as_deref()) {
        (PBKDF2, None | Some("1.2.840.113549.2.7")) => pbkdf2::PBKDF2_HMAC_SHA1,
        (PBKDF2, Some("1.2.840.113549.2.9")) => pbkdf2::PBKDF2_HMAC_SHA256,
        (PBKDF2, Some("1.2.840.113549.2.10")) => pbkdf2::PBKDF2_HMAC_SHA384,
        (PBKDF2, Some("1.2.840.113549.2.11")) => pbkdf2::PBKDF2_HMAC_SHA512,
        _ => return Err(UNSUPPORTED),
    };
    let (cipher, key_bytes) = Cipher::named(&cipher)?;
    let key = password.pbkdf2(algorithm, salting(parameters)?, key_bytes)?;
    cipher.decrypt(&key, iv.value(), data).ok_or(password.rejected())
}

/// The salt and the iteration count.
fn salting(parameters: Value<'_>) -> Result<(&[u8], u32)> {
    let [salt, iterations] = asn1::first(parameters)?;
    Ok((salt.value(), asn1::number(iterations)?))
}

/// Decrypts a PEM block with the cipher and IV of its `DEK-Info` header.
pub(super) fn decrypt_traditional(
    cipher: &str,
    iv: &[u8],
    data: &[u8],
    password: &Password<'_>,
) -> Result<Secret> {
    let (cipher, key_bytes) = Cipher::named(cipher)?;
    let key = password.traditional(iv.get(..8).ok_or(UNSUPPORTED)?, key_bytes);
    cipher.decrypt(&key, iv, data).ok_or(password.rejected())
}

//! Reads PKCS#12 key stores and trust stores (RFC 7292). Aliases and other attributes are ignored.
//!
//! The crates p12-keystore and pkcs5 read fewer files: no RC2 with 128 bits, no salt above 32 bytes, and no bound on the iterations.
//!
//! Invariant: if the store has a MAC, it is verified before anything is decrypted.

use aws_lc_rs::hmac;

use super::asn1::{self, Value};
use super::kdf::{Password, Purpose};
use super::{Error, Result, Secret, UNSUPPORTED, encryption};

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";

pub(super) fn certificates(file: &[u8], password: &mut Password<'_>) -> Result<Vec<Vec<u8>>> {
    let certificate = |(_, bag): (String, Secret)| {
        let (_, content) = asn1::typed(asn1::parse(&bag)?)?;
        Ok(asn1::inner(content)?.value().to_vec())
    };
    bags(file, &[CERTIFICATE_BAG], password)?.into_iter().map(certificate).collect()
}

pub(super) fn private_key(file: &[u8], password: &mut Password<'_>) -> Result<Option<Secret>> {
    match &bags(file, &[KEY_BAG, ENCRYPTED_KEY_BAG], password)?[..] {
        [] => Ok(None),
        [(kind, key)] if kind == KEY_BAG => Ok(Some(key.clone())),
        [(_, key)] => encryption::decrypt_key(asn1::parse(key)?, password).map(Some),
        _ => Err(Error::Unusable(
            "the key store has several keys; copy one with `keytool -importkeystore \
             -srckeystore FILE -srcalias ALIAS -destkeystore NEW.p12`",
        )),
    }
}

/// The kind and content of each bag of the `wanted` kinds.
fn bags(
    file: &[u8],
    wanted: &[&str],
    password: &mut Password<'_>,
) -> Result<Vec<(String, Secret)>> {
    let store = asn1::fields(asn1::parse(file)?)?;
    let (_, content) = asn1::typed(*store.get(1).ok_or(UNSUPPORTED)?)?;
    let safes = asn1::inner(content)?;
    if let Some(mac) = store.get(2) {
        verify(*mac, safes.value(), password)?;
    }
    let mut found = Vec::new();
    for safe in asn1::fields(asn1::inner(safes)?)? {
        let safe = open(safe, password)?;
        for bag in asn1::fields(asn1::parse(&safe)?)? {
            let (kind, content) = asn1::typed(bag)?;
            if wanted.contains(&kind.as_str()) {
                found.push((kind, content.value().to_vec().into()));
            }
        }
    }
    Ok(found)
}

/// The plaintext of a `ContentInfo`.
fn open(safe: Value<'_>, password: &mut Password<'_>) -> Result<Secret> {
    let (kind, content) = asn1::typed(safe)?;
    let content = asn1::inner(content)?;
    match kind.as_str() {
        DATA => Ok(content.value().to_vec().into()),
        ENCRYPTED_DATA => {
            let [_version, encrypted] = asn1::first(content)?;
            let [_kind, scheme, data] = asn1::first(encrypted)?;
            encryption::decrypt(scheme, data.value(), password)
        }
        _ => Err(UNSUPPORTED),
    }
}

fn verify(mac: Value<'_>, data: &[u8], password: &mut Password<'_>) -> Result<()> {
    let [digest, salt] = asn1::first(mac)?;
    let iterations = asn1::fields(mac)?.get(2).copied().map_or(Ok(1), asn1::number)?;
    let [algorithm, expected] = asn1::first(digest)?;
    type Derive<'a> = fn(&mut Password<'a>, Purpose, (&[u8], u32), usize) -> Result<Secret>;
    let (algorithm, derive): (_, Derive<'_>) = match asn1::typed(algorithm)?.0.as_str() {
        "1.3.14.3.2.26" => (hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, Password::pkcs12::<sha1::Sha1>),
        "2.16.840.1.101.3.4.2.1" => (hmac::HMAC_SHA256, Password::pkcs12::<sha2::Sha256>),
        "2.16.840.1.101.3.4.2.2" => (hmac::HMAC_SHA384, Password::pkcs12::<sha2::Sha384>),
        "2.16.840.1.101.3.4.2.3" => (hmac::HMAC_SHA512, Password::pkcs12::<sha2::Sha512>),
        _ => return Err(UNSUPPORTED),
    };
    let (bytes, salting) = (algorithm.digest_algorithm().output_len(), (salt.value(), iterations));
    loop {
        let key = derive(password, Purpose::Mac, salting, bytes)?;
        if hmac::verify(&hmac::Key::new(algorithm, &key), data, expected.value()).is_ok() {
            return Ok(());
        }
        if !password.try_other_form() {
            return Err(password.rejected());
        }
    }
}

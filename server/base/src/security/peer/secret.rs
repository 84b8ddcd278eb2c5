//! Derives a node's TLS identity from a shared secret: PBKDF2 gives the seed of an Ed25519 key, which signs its own certificate.
//!
//! Whoever reaches the peer port sees the public key and can test guesses offline, so the secret must be random.
//!
//! Invariant: the salt, the iterations and the trimming of lines are part of the peer protocol and cannot change.

use std::num::NonZeroU32;
use std::sync::Arc;

use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use aws_lc_rs::signature::Ed25519KeyPair;
use rcgen::{CertificateParams, DnType, KeyPair, PublicKeyData};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::CertifiedKey;
use zeroize::Zeroizing;

use crate::security::tls::files::Identity;
use crate::security::tls::provider;

const SECRET_BYTES_MIN: usize = 16;
/// Bounds the time that loading takes.
const SECRETS_MAX: usize = 4;
const SALT: &[u8] = b"jangbu peer secret v1";
const ITERATIONS: NonZeroU32 = NonZeroU32::new(100_000).expect("it is not zero");

/// The identity of the first line of `text`, and the public keys of all lines as DER SubjectPublicKeyInfo.
pub(super) fn derive(text: &str) -> Result<(Identity, Vec<Vec<u8>>), String> {
    let keys = secrets(text)?.into_iter().map(key).collect::<Option<Vec<_>>>();
    let derived = keys.and_then(|keys| {
        let public = keys.iter().map(PublicKeyData::subject_public_key_info).collect();
        Some((identity(keys.first()?)?, public))
    });
    derived.ok_or_else(|| "failed to derive a key from the secret".to_owned())
}

pub(super) fn secrets(text: &str) -> Result<Vec<&str>, String> {
    let lines = text.split(['\n', '\r']).map(str::trim);
    let secrets: Vec<_> = lines.filter(|line| !line.is_empty()).collect();
    let cause = if text.contains([char::REPLACEMENT_CHARACTER, '\0']) {
        "the secret is not text".to_owned()
    } else if secrets.is_empty() {
        "the secret is empty".to_owned()
    } else if secrets.len() > SECRETS_MAX {
        format!("each line is a secret, and at most {SECRETS_MAX} are allowed")
    } else if secrets.iter().any(|secret| secret.len() < SECRET_BYTES_MIN) {
        format!("each line is a secret, and must have at least {SECRET_BYTES_MIN} bytes")
    } else if secrets.iter().any(|secret| secret.starts_with("# ") || secret.starts_with("-----")) {
        // Such a line would be a secret that anyone can guess.
        "each line is a secret, so comments and PEM blocks are not allowed".to_owned()
    } else {
        return Ok(secrets);
    };
    Err(format!("{cause}; generate one with `openssl rand -hex 32`"))
}

fn key(secret: &str) -> Option<KeyPair> {
    let mut seed = Zeroizing::new([0; 32]);
    pbkdf2::derive(PBKDF2_HMAC_SHA256, ITERATIONS, SALT, secret.as_bytes(), &mut *seed);
    let pkcs8 = Ed25519KeyPair::from_seed_unchecked(&*seed).ok()?.to_pkcs8v1().ok()?;
    KeyPair::try_from(pkcs8.as_ref()).ok()
}

fn identity(key: &KeyPair) -> Option<Identity> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "jangbu peer secret");
    let chain = vec![params.self_signed(key).ok()?.into()];
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let key = CertifiedKey::from_der(chain, key, &provider()).ok()?;
    Some(Identity { key: Arc::new(key), parsed: Vec::new(), expiry: i64::MAX })
}

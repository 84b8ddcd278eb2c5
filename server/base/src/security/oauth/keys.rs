//! The public signing keys of a JSON Web Key Set (RFC 7517).
//!
//! Symmetric keys, encryption keys and keys of unknown types are skipped, so no token is ever checked with an HMAC.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_PAD_INDIFFERENT;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde_json::Value;

/// At least one usable key.
#[derive(Debug)]
pub(super) struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

impl KeySet {
    /// # Errors
    /// A message that does not quote the text, which may be another file with a secret.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let document: Value =
            serde_json::from_str(text).map_err(|error| format!("not valid JSON: {error}"))?;
        let Some(keys) = document["keys"].as_array() else {
            return Err(match document["jwks_uri"].is_string() {
                true => "this is an OpenID discovery document; use the URL in its jwks_uri".into(),
                false => "not a JSON Web Key Set: it has no `keys` array".into(),
            });
        };
        let keys: Vec<Key> = keys.iter().filter_map(Key::parse).collect();
        if keys.is_empty() {
            return Err("the key set has no RSA, P-256, P-384 or Ed25519 signing key".into());
        }
        Ok(Self(keys))
    }

    /// Whether a token with this key id may have been signed by one of the keys.
    pub(super) fn has(&self, id: Option<&str>) -> bool {
        self.0.iter().any(|key| key.has_id(id))
    }

    /// The keys that may have signed a token with this header.
    pub(super) fn find(
        &self,
        id: Option<&str>,
        algorithm: Algorithm,
    ) -> impl Iterator<Item = &DecodingKey> {
        let fits = move |key: &&Key| key.has_id(id) && key.algorithms.contains(&algorithm);
        self.0.iter().filter(fits).map(|key| &key.key)
    }
}

impl Key {
    fn parse(jwk: &Value) -> Option<Self> {
        let text = |name: &str| jwk[name].as_str();
        let verifies = |operations: &Vec<Value>| operations.iter().any(|it| it == "verify");
        if text("use").is_some_and(|usage| usage != "sig")
            || !jwk["key_ops"].as_array().is_none_or(verifies)
        {
            return None;
        }
        let (key, mut algorithms) = match (text("kty")?, text("crv")) {
            ("RSA", _) => {
                let (modulus, exponent) = (integer(text("n")?)?, integer(text("e")?)?);
                let key = DecodingKey::from_rsa_raw_components(&modulus, &exponent);
                (key, AlgorithmFamily::Rsa.algorithms().to_vec())
            }
            ("EC", Some(curve @ ("P-256" | "P-384"))) => {
                let key = DecodingKey::from_ec_components(text("x")?, text("y")?).ok()?;
                (key, vec![if curve == "P-256" { Algorithm::ES256 } else { Algorithm::ES384 }])
            }
            ("OKP", Some("Ed25519")) => {
                (DecodingKey::from_ed_components(text("x")?).ok()?, vec![Algorithm::EdDSA])
            }
            _ => return None,
        };
        if let Some(named) = text("alg") {
            let named: Algorithm = named.parse().ok()?;
            algorithms.retain(|algorithm| *algorithm == named);
        }
        let id = text("kid").map(str::to_owned);
        (!algorithms.is_empty()).then_some(Self { id, algorithms, key })
    }

    /// A key or a token without an id matches any.
    fn has_id(&self, id: Option<&str>) -> bool {
        self.id.as_deref().zip(id).is_none_or(|(own, id)| own == id)
    }
}

/// A positive big-endian integer. Issuers written in Java often add a zero byte in front, which AWS-LC refuses.
fn integer(text: &str) -> Option<Vec<u8>> {
    let bytes = URL_SAFE_PAD_INDIFFERENT.decode(text).ok()?;
    let start = bytes.iter().position(|byte| *byte != 0)?;
    Some(bytes[start..].to_vec())
}

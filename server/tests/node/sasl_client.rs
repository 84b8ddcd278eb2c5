//! Logs a test connection in with each SASL mechanism, and issues bearer tokens.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};

use super::harness::Client;

pub(crate) const SHA_256: &str = "SCRAM-SHA-256";
pub(crate) const SHA_512: &str = "SCRAM-SHA-512";
pub(crate) const ISSUER: &str = "https://issuer.test";
pub(crate) const AUDIENCE: &str = "kafka";

/// The error code and message of a failed login.
pub(crate) type Refusal = (i16, String);

/// A connection to a SASL_PLAINTEXT listener, logged in with SCRAM-SHA-512.
pub(crate) async fn login(address: SocketAddr, user: &str, password: &str) -> Client {
    let mut client = Client::connect_to(address).await;
    scram(&mut client, SHA_512, user, password).await.unwrap();
    client
}

pub(crate) fn handshake_request(mechanism: &str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(StrBytes::from_string(mechanism.to_owned()))
}

/// SaslHandshake, version 1. The message of a refusal lists the enabled mechanisms.
pub(crate) async fn handshake(client: &mut Client, mechanism: &str) -> Result<(), Refusal> {
    let response = client.ask(&handshake_request(mechanism), 1).await;
    let enabled: Vec<&str> = response.mechanisms.iter().map(|name| &**name).collect();
    if response.error_code == 0 { Ok(()) } else { Err((response.error_code, enabled.join(","))) }
}

/// SaslAuthenticate: the server's message and the session lifetime in ms.
pub(crate) async fn authenticate(
    client: &mut Client,
    message: &str,
) -> Result<(String, i64), Refusal> {
    let bytes = Bytes::copy_from_slice(message.as_bytes());
    let response = client.ask(&SaslAuthenticateRequest::default().with_auth_bytes(bytes), 2).await;
    if response.error_code != 0 {
        return Err((response.error_code, response.error_message.unwrap_or_default().to_string()));
    }
    Ok((String::from_utf8(response.auth_bytes.to_vec()).unwrap(), response.session_lifetime_ms))
}

/// Logs in with PLAIN; the session lifetime in ms.
pub(crate) async fn plain(client: &mut Client, user: &str, password: &str) -> Result<i64, Refusal> {
    handshake(client, "PLAIN").await?;
    Ok(authenticate(client, &format!("\0{user}\0{password}")).await?.1)
}

/// Logs in with a SCRAM mechanism and checks the server's signature; the session lifetime in ms.
pub(crate) async fn scram(
    client: &mut Client,
    mechanism: &str,
    user: &str,
    password: &str,
) -> Result<i64, Refusal> {
    handshake(client, mechanism).await?;
    let bare = format!("n={},r=nonce", user.replace('=', "=3D").replace(',', "=2C"));
    let (challenge, _) = authenticate(client, &format!("n,,{bare}")).await?;
    let (last, expected) = scram_final(mechanism, password, &bare, &challenge);
    let (signature, lifetime_ms) = authenticate(client, &last).await?;
    assert_eq!(signature, expected);
    Ok(lifetime_ms)
}

/// The client-final message for a server-first message, and the server-final message that must follow.
pub(crate) fn scram_final(
    mechanism: &str,
    password: &str,
    bare: &str,
    challenge: &str,
) -> (String, String) {
    let field = |key: &str| challenge.split(',').find_map(|it| it.strip_prefix(key)).unwrap();
    let salt = STANDARD.decode(field("s=")).unwrap();
    let salted = salted(mechanism, password, &salt, field("i=").parse().unwrap());
    let algorithm = algorithms(mechanism).0;
    let sign =
        |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(algorithm, key), text.as_bytes());
    let signed = format!("c=biws,r={}", field("r="));
    let transcript = format!("{bare},{challenge},{signed}");
    let client_key = sign(&salted, "Client Key");
    let stored_key = digest::digest(algorithm.digest_algorithm(), client_key.as_ref());
    let signature = sign(stored_key.as_ref(), &transcript);
    let proof: Vec<u8> =
        client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
    let expected = sign(sign(&salted, "Server Key").as_ref(), &transcript);
    (format!("{signed},p={}", STANDARD.encode(proof)), format!("v={}", STANDARD.encode(expected)))
}

fn algorithms(mechanism: &str) -> (hmac::Algorithm, pbkdf2::Algorithm) {
    match mechanism {
        SHA_256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
        _ => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
    }
}

fn salted(mechanism: &str, password: &str, salt: &[u8], iterations: NonZeroU32) -> Vec<u8> {
    let (hmac, pbkdf2) = algorithms(mechanism);
    let mut salted = vec![0; hmac.tag_len()];
    pbkdf2::derive(pbkdf2, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

/// Logs in with OAUTHBEARER; the session lifetime in ms.
pub(crate) async fn bearer(client: &mut Client, token: &str) -> Result<i64, Refusal> {
    handshake(client, "OAUTHBEARER").await?;
    let (challenge, lifetime_ms) =
        authenticate(client, &format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}")).await?;
    if challenge.is_empty() {
        return Ok(lifetime_ms);
    }
    Err(authenticate(client, "\u{1}").await.unwrap_err())
}

/// Sets a user's password for both SCRAM mechanisms.
pub(crate) async fn set_password(admin: &mut Client, user: &str, password: &str) {
    for (code, mechanism) in [(1, SHA_256), (2, SHA_512)] {
        let salt = Bytes::from(uuid::Uuid::new_v4().to_string());
        let salted = salted(mechanism, password, &salt, NonZeroU32::new(4096).unwrap());
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(StrBytes::from_string(user.to_owned()))
            .with_mechanism(code)
            .with_iterations(4096)
            .with_salt(salt)
            .with_salted_password(salted.into());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
        let result = admin.ask(&request, 0).await.results.remove(0);
        assert_eq!(result.error_code, 0, "{:?}", result.error_message);
    }
}

/// Signs tokens with a new ES256 key.
pub(crate) struct Issuer {
    key_id: String,
    pair: EcdsaKeyPair,
}

impl Issuer {
    pub(crate) fn new(key_id: &str) -> Self {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
        Self { key_id: key_id.to_owned(), pair }
    }

    /// The JSON Web Key Set with this issuer's key.
    pub(crate) fn jwks(&self) -> String {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        let (x, y) = (URL_SAFE_NO_PAD.encode(x), URL_SAFE_NO_PAD.encode(y));
        json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": self.key_id, "x": x, "y": y }] })
            .to_string()
    }

    /// A token of [`ISSUER`] for [`AUDIENCE`] that is valid for an hour.
    pub(crate) fn token(&self, subject: &str) -> String {
        let expires = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + 3600;
        self.sign(&json!({ "iss": ISSUER, "aud": AUDIENCE, "sub": subject, "exp": expires }))
    }

    pub(crate) fn sign(&self, claims: &Value) -> String {
        let header = json!({ "alg": "ES256", "kid": self.key_id });
        let parts = [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let signed = parts.join(".");
        let signature = self.pair.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

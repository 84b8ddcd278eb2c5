//! SCRAM credentials (RFC 5802, KIP-84): what is stored for a user, and how a password is checked against it.
//!
//! Invariant: neither a password nor a salted password is stored, so a credential alone is not enough to log in.
//!
//! Not here: the messages of a login (`scram/exchange.rs`), where users are stored (the controller).

pub(super) mod exchange;

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU32;

use aws_lc_rs::{constant_time, digest, hmac, pbkdf2, rand};
use zeroize::Zeroizing;

/// The fewest PBKDF2 iterations of a credential, as in Kafka.
pub const ITERATIONS_MIN: u32 = 4096;
/// The most PBKDF2 iterations of a credential, as in Kafka.
pub const ITERATIONS_MAX: u32 = 16_384;
/// Kafka's admin client makes salts of about this many base 36 digits.
const SALT_DIGITS: usize = 26;

/// A SCRAM hash function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mechanism {
    Sha256,
    Sha512,
}

impl Mechanism {
    /// In the order of their codes.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The code in Kafka's credential APIs (KIP-554).
    pub fn code(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// The mechanism with this code, if there is one.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.code() == code)
    }

    /// The SASL mechanism name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The length of a salted password and of the keys derived from it.
    pub fn key_bytes(self) -> usize {
        self.hmac().tag_len()
    }

    fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    fn sign(self, key: &[u8], message: &[u8]) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(self.hmac(), key), message)
    }

    fn hash(self, bytes: &[u8]) -> digest::Digest {
        digest::digest(self.hmac().digest_algorithm(), bytes)
    }

    /// `Hi` of RFC 5802. Like Kafka, it does not apply SASLprep.
    fn salted(self, password: &str, salt: &[u8], iterations: u32) -> Zeroizing<Vec<u8>> {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = NonZeroU32::new(iterations.min(ITERATIONS_MAX)).unwrap_or(NonZeroU32::MIN);
        let mut salted = Zeroizing::new(vec![0; self.key_bytes()]);
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }
}

/// What is stored of a password for one mechanism.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    pub salt: Vec<u8>,
    pub iterations: u32,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

impl Credential {
    /// The credential for a salted password, as AlterUserScramCredentials brings it.
    pub fn from_salted(
        mechanism: Mechanism,
        salt: Vec<u8>,
        iterations: u32,
        salted: &[u8],
    ) -> Self {
        let client_key = mechanism.sign(salted, b"Client Key");
        let stored_key = mechanism.hash(client_key.as_ref()).as_ref().to_vec();
        let server_key = mechanism.sign(salted, b"Server Key").as_ref().to_vec();
        Self { salt, iterations, stored_key, server_key }
    }

    /// The credential for a password, with a random salt. Takes milliseconds of CPU time.
    pub(crate) fn from_password(mechanism: Mechanism, password: &str) -> Self {
        let salt = salt_of(&random());
        let salted = mechanism.salted(password, &salt, ITERATIONS_MIN);
        Self::from_salted(mechanism, salt, ITERATIONS_MIN, &salted)
    }

    /// A credential that matches no password, for a user who has none. The same `seed` gives the same salt.
    pub(super) fn mock(mechanism: Mechanism, seed: &[u8], iterations: u32) -> Self {
        let key = vec![0; mechanism.key_bytes()];
        Self { salt: salt_of(seed), iterations, stored_key: key.clone(), server_key: key }
    }

    /// Whether this is a credential for `password`. Takes milliseconds of CPU time.
    pub(super) fn matches(&self, mechanism: Mechanism, password: &str) -> bool {
        let salted = mechanism.salted(password, &self.salt, self.iterations);
        self.has_client_key(mechanism, mechanism.sign(&salted, b"Client Key").as_ref())
    }

    fn has_client_key(&self, mechanism: Mechanism, client_key: &[u8]) -> bool {
        let stored_key = mechanism.hash(client_key);
        constant_time::verify_slices_are_equal(stored_key.as_ref(), &self.stored_key).is_ok()
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

/// A user's credentials.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct User {
    pub sha256: Option<Credential>,
    pub sha512: Option<Credential>,
    /// Set for the bootstrap user, whom ACLs do not restrict.
    pub is_super: bool,
}

impl User {
    /// The credential for one mechanism.
    pub fn credential(&self, mechanism: Mechanism) -> Option<&Credential> {
        match mechanism {
            Mechanism::Sha256 => self.sha256.as_ref(),
            Mechanism::Sha512 => self.sha512.as_ref(),
        }
    }
}

/// Users by name.
pub type Users = BTreeMap<String, User>;

/// Bytes from the system's random number generator.
pub(super) fn random() -> [u8; 32] {
    let mut bytes = [0; 32];
    rand::fill(&mut bytes).expect("AWS-LC aborts if the system has no entropy source");
    bytes
}

/// A salt in the form that Kafka's tools use, so that its form does not reveal a mock credential.
fn salt_of(seed: &[u8]) -> Vec<u8> {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    seed.iter().take(SALT_DIGITS).map(|byte| DIGITS[usize::from(*byte) % DIGITS.len()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_matches_only_its_password() {
        for mechanism in Mechanism::ALL {
            let credential = Credential::from_password(mechanism, "pässword");
            assert!(credential.matches(mechanism, "pässword"));
            assert!(!credential.matches(mechanism, "password"));
            assert!(!credential.matches(mechanism, ""));
            assert_ne!(credential.salt, Credential::from_password(mechanism, "pässword").salt);
        }
    }

    #[test]
    fn debug_output_has_no_key_or_salt() {
        let credential = Credential::from_password(Mechanism::Sha256, "secret");
        assert_eq!(format!("{credential:?}"), "Credential { iterations: 4096, .. }");
    }

    #[test]
    fn mechanisms_have_kafkas_codes() {
        let found = [0, 1, 2, 3].map(Mechanism::from_code);
        assert_eq!(found, [None, Some(Mechanism::Sha256), Some(Mechanism::Sha512), None]);
    }
}

//! The client's side of SCRAM (RFC 5802), as Kafka uses it: without SASLprep and channel binding. No I/O.
//!
//! ```text
//! client-first  n,,n=USER,r=NONCE
//! server-first  r=NONCE+SERVER_NONCE,s=SALT,i=ITERATIONS
//! client-final  c=biws,r=NONCE+SERVER_NONCE,p=PROOF
//! server-final  v=SIGNATURE
//! ```

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
pub(crate) use jangbu_wire::scram::Mechanism as Hash;
use jangbu_wire::scram::random;

/// Fewer would make the proof cheap to crack (RFC 7677), more would let a broker tie up a thread. Kafka stores at most 16,384.
const ITERATIONS: RangeInclusive<u32> = 4096..=1_000_000;
const MESSAGE_BYTES_MAX: usize = 8192;
const NONCE_BYTES: usize = 24;

/// An exchange that awaits the server's first message.
pub(crate) struct Exchange {
    nonce: String,
    first_bare: String,
}

/// An exchange that awaits the server's final message.
pub(crate) struct Challenge {
    pub(crate) salt: Vec<u8>,
    pub(crate) iterations: NonZeroU32,
    final_without_proof: String,
    auth_message: String,
}

impl Exchange {
    pub(crate) fn new(user: &str) -> Self {
        Self::with_nonce(user, STANDARD.encode(&random()[..NONCE_BYTES]))
    }

    fn with_nonce(user: &str, nonce: String) -> Self {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        Self { first_bare: format!("n={user},r={nonce}"), nonce }
    }

    pub(crate) fn first(&self) -> String {
        format!("n,,{}", self.first_bare)
    }

    pub(crate) fn challenge(&self, server_first: &[u8]) -> Result<Challenge, String> {
        let malformed = "the broker's SCRAM challenge is malformed";
        let text = text(server_first).ok_or(malformed)?;
        let mut fields = text.split(',');
        let mut field =
            |name: &str| fields.next().and_then(|it| it.strip_prefix(name)).ok_or(malformed);
        let (nonce, salt, iterations) = (field("r=")?, field("s=")?, field("i=")?);
        if nonce.strip_prefix(self.nonce.as_str()).is_none_or(str::is_empty) {
            return Err("the broker's SCRAM nonce does not extend the client's".into());
        }
        let salt = STANDARD.decode(salt).ok().filter(|salt| !salt.is_empty()).ok_or(malformed)?;
        let iterations: NonZeroU32 = iterations.parse().map_err(|_| malformed)?;
        if !ITERATIONS.contains(&iterations.get()) {
            let (min, max) = (ITERATIONS.start(), ITERATIONS.end());
            return Err(format!(
                "the broker asks for {iterations} SCRAM iterations; {min} to {max} are accepted"
            ));
        }
        let final_without_proof = format!("c=biws,r={nonce}");
        let auth_message = format!("{},{text},{final_without_proof}", self.first_bare);
        Ok(Challenge { salt, iterations, final_without_proof, auth_message })
    }
}

impl Challenge {
    /// The client's final message.
    pub(crate) fn response(&self, hash: Hash, salted: &[u8]) -> String {
        let proof = hash.proof(salted, &self.auth_message);
        format!("{},p={}", self.final_without_proof, STANDARD.encode(proof))
    }

    /// Checks that the server knows the password too.
    pub(crate) fn verify(
        &self,
        hash: Hash,
        salted: &[u8],
        server_final: &[u8],
    ) -> Result<(), String> {
        let field = text(server_final).and_then(|text| text.split(',').next()?.strip_prefix("v="));
        let signature = field.and_then(|field| STANDARD.decode(field).ok()).unwrap_or_default();
        if !hash.is_server_signature(salted, &self.auth_message, &signature) {
            return Err("the broker did not prove that it knows the password".into());
        }
        Ok(())
    }
}

fn text(message: &[u8]) -> Option<&str> {
    str::from_utf8(message).ok().filter(|text| text.len() <= MESSAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::{Exchange, Hash};

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    fn exchange() -> Exchange {
        Exchange::with_nonce("user", "rOprNGfwEbeRWgbNEkqO".into())
    }

    fn server_first() -> String {
        format!("r={NONCE},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")
    }

    #[test]
    fn the_example_of_rfc_7677_is_reproduced() {
        assert_eq!(exchange().first(), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let challenge = exchange().challenge(server_first().as_bytes()).unwrap();
        let salted = Hash::Sha256.salted("pencil", &challenge.salt, challenge.iterations.get());
        assert_eq!(
            challenge.response(Hash::Sha256, &salted),
            format!("c=biws,r={NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")
        );
        let verify = |last: &str| challenge.verify(Hash::Sha256, &salted, last.as_bytes());
        verify("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=").unwrap();
        for wrong in ["v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=", "v=", "", "e=other-error"] {
            assert!(verify(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn names_are_escaped_and_nonces_differ() {
        assert_eq!(Exchange::with_nonce("a=b,c", "x".into()).first(), "n,,n=a=3Db=2Cc,r=x");
        assert_ne!(Exchange::new("a").first(), Exchange::new("a").first());
    }

    #[test]
    fn a_weak_costly_or_foreign_challenge_is_refused() {
        let good = server_first();
        for bad in [
            good.replace("4096", "1"),
            good.replace("4096", "4000000000"),
            good.replace("r=rO", "r=xO"),
            good.replace(NONCE, "rOprNGfwEbeRWgbNEkqO"),
            good.replace("W22ZaJ0SNY7soEsUEjb6gQ==", ""),
            format!("m=mandatory,{good}"),
        ] {
            assert!(exchange().challenge(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_messages_are_refused_without_a_panic(bytes: Vec<u8>, text in "r=.*,s=.*,i=.*") {
            assert!(exchange().challenge(&bytes).is_err());
            assert!(exchange().challenge(text.as_bytes()).is_err());
            let challenge = exchange().challenge(server_first().as_bytes()).unwrap();
            assert!(challenge.verify(Hash::Sha512, &[1; 64], &bytes).is_err());
        }
    }
}

//! The server's side of a SCRAM login (RFC 5802), without channel binding.
//!
//! ```text
//! client-first  n,[a=AUTHZID],n=USER,r=NONCE[,EXTENSIONS]
//! server-first  r=NONCE+SERVER_NONCE,s=SALT,i=ITERATIONS
//! client-final  c=GS2_HEADER,r=NONCE+SERVER_NONCE[,EXTENSIONS],p=PROOF
//! server-final  v=SIGNATURE
//! ```

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jangbu_wire::scram::salt_of;

use super::{Credential, Mechanism};
use crate::security::sasl::Error;
use crate::security::sasl::messages::{Gs2, text, unescape};

const FIRST: Error = Error::Malformed("invalid SCRAM client-first message");
const FINAL: Error = Error::Malformed("invalid SCRAM client-final message");
/// The GS2 header without an authorization id. Kafka's Java client always binds to this one.
const PLAIN_HEADER: &[u8] = b"n,,";

/// The client-first message.
pub(in crate::security) struct ClientFirst<'a> {
    pub(in crate::security) user: String,
    header: &'a str,
    /// The message without its GS2 header.
    bare: &'a str,
    nonce: &'a str,
}

impl<'a> ClientFirst<'a> {
    /// # Errors
    /// [`Error::Malformed`].
    pub(in crate::security) fn parse(message: &'a [u8]) -> Result<Self, Error> {
        let (gs2, bare) = Gs2::split(text(message)?)?;
        let mut attributes = bare.split(',');
        let mut next = |key| attributes.next().and_then(|it| it.strip_prefix(key)).ok_or(FIRST);
        let (user, nonce) = (unescape(next("n=")?)?, next("r=")?);
        if nonce.is_empty() || !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(FIRST);
        }
        if attributes.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")) {
            return Err(Error::Malformed("delegation tokens are not supported"));
        }
        gs2.check(&user)?;
        Ok(Self { user, header: gs2.header, bare, nonce })
    }
}

/// A login that waits for the client-final message.
pub(in crate::security) struct Challenge {
    mechanism: Mechanism,
    credential: Credential,
    header: String,
    client_nonce: String,
    /// The client's nonce followed by the server's.
    nonce: String,
    /// The start of RFC 5802's AuthMessage.
    transcript: String,
}

impl Challenge {
    /// The state of the login and the server-first message. `entropy` becomes the server's nonce.
    pub(in crate::security) fn new(
        mechanism: Mechanism,
        first: &ClientFirst<'_>,
        credential: Credential,
        entropy: &[u8],
    ) -> (Self, String) {
        let server_nonce: String = salt_of(entropy).into_iter().map(char::from).collect();
        Self::with_nonce(mechanism, first, credential, &server_nonce)
    }

    fn with_nonce(
        mechanism: Mechanism,
        first: &ClientFirst<'_>,
        credential: Credential,
        server_nonce: &str,
    ) -> (Self, String) {
        let nonce = format!("{}{server_nonce}", first.nonce);
        let salt = STANDARD.encode(&credential.salt);
        let message = format!("r={nonce},s={salt},i={}", credential.iterations);
        let transcript = format!("{},{message}", first.bare);
        let (header, client_nonce) = (first.header.to_owned(), first.nonce.to_owned());
        (Self { mechanism, credential, header, client_nonce, nonce, transcript }, message)
    }

    /// Checks the client-final message and returns the server-final message.
    ///
    /// # Errors
    /// [`Error::Credentials`] for a wrong proof, [`Error::Malformed`] for anything else.
    pub(in crate::security) fn verify(self, message: &[u8]) -> Result<String, Error> {
        let (signed, proof) = text(message)?.rsplit_once(",p=").ok_or(FINAL)?;
        let mut attributes = signed.split(',');
        let mut next = |key| attributes.next().and_then(|it| it.strip_prefix(key)).ok_or(FINAL);
        let (binding, nonce) = (next("c=")?, next("r=")?);
        let binding = STANDARD.decode(binding).map_err(|_| FINAL)?;
        if binding != self.header.as_bytes() && binding != PLAIN_HEADER {
            return Err(Error::Malformed("the SCRAM channel binding does not match the header"));
        }
        // librdkafka before 2.6.1 repeats its own nonce in front of the combined one.
        let is_repeated = nonce.strip_prefix(&self.client_nonce) == Some(self.nonce.as_str());
        if nonce != self.nonce && !is_repeated {
            return Err(Error::Malformed("the SCRAM nonce does not match the server's"));
        }
        let proof = STANDARD.decode(proof).map_err(|_| FINAL)?;
        let Self { mechanism, credential, transcript, .. } = self;
        if proof.len() != mechanism.key_bytes() {
            return Err(FINAL);
        }
        let transcript = format!("{transcript},{signed}");
        let signature =
            credential.verify(mechanism, &transcript, &proof).ok_or(Error::Credentials)?;
        Ok(format!("v={}", STANDARD.encode(signature)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, proptest};
    use zeroize::Zeroizing;

    use super::*;

    // The example of RFC 7677, section 3.
    const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
    const PROOF: &str = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    const MECHANISM: Mechanism = Mechanism::Sha256;

    fn salted() -> Zeroizing<Vec<u8>> {
        MECHANISM.salted("pencil", &STANDARD.decode(SALT).unwrap(), 4096)
    }

    fn challenge() -> (Challenge, String) {
        let salt = STANDARD.decode(SALT).unwrap();
        let credential = Credential::from_salted(MECHANISM, salt, 4096, &salted());
        let message = format!("n,,n=user,r={CLIENT_NONCE}");
        let first = ClientFirst::parse(message.as_bytes()).unwrap();
        Challenge::with_nonce(MECHANISM, &first, credential, SERVER_NONCE)
    }

    /// Sends `signed` with the proof of a client that knows the password.
    fn prove(signed: &str) -> Result<String, Error> {
        let (challenge, _) = challenge();
        let transcript = format!("{},{signed}", challenge.transcript);
        let proof = MECHANISM.proof(&salted(), &transcript);
        challenge.verify(format!("{signed},p={}", STANDARD.encode(proof)).as_bytes())
    }

    #[test]
    fn the_example_of_rfc_7677_logs_in() {
        let (challenge, server_first) = challenge();
        assert_eq!(server_first, format!("r={CLIENT_NONCE}{SERVER_NONCE},s={SALT},i=4096"));
        let last = format!("c=biws,r={CLIENT_NONCE}{SERVER_NONCE},p={PROOF}");
        let server_final = challenge.verify(last.as_bytes()).unwrap();
        assert_eq!(server_final, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn only_the_combined_nonce_and_old_librdkafkas_form_are_accepted() {
        let (client, server) = (CLIENT_NONCE, SERVER_NONCE);
        for nonce in [format!("{client}{server}"), format!("{client}{client}{server}")] {
            assert!(prove(&format!("c=biws,r={nonce}")).is_ok(), "{nonce}");
        }
        let wrong = [format!("x{client}{server}"), format!("{client}{server}x"), client.into()];
        for nonce in wrong {
            let result = prove(&format!("c=biws,r={nonce}"));
            assert!(matches!(result, Err(Error::Malformed(_))), "{nonce}");
        }
    }

    #[test]
    fn another_channel_binding_is_refused() {
        let result = prove(&format!("c=eSws,r={CLIENT_NONCE}{SERVER_NONCE}"));
        assert!(matches!(result, Err(Error::Malformed(_))));
    }

    #[test]
    fn a_wrong_proof_is_a_wrong_password() {
        let last = format!("c=biws,r={CLIENT_NONCE}{SERVER_NONCE},p=A{}", &PROOF[1..]);
        assert_eq!(challenge().0.verify(last.as_bytes()), Err(Error::Credentials));
    }

    #[test]
    fn client_first_messages_are_checked() {
        let user = |message: &str| ClientFirst::parse(message.as_bytes()).ok().map(|it| it.user);
        assert_eq!(user("n,,n=a=2Cb=3D2C,r=x").as_deref(), Some("a,b=2C"));
        assert_eq!(user("n,a=é,n=é,r=x,other=1").as_deref(), Some("é"));
        for refused in [
            "n,a=admin,n=a,r=x",
            "p=tls-unique,,n=a,r=x",
            "n,,m=x,n=a,r=x",
            "n,,n=a=b,r=x",
            "n,,n=,r=x",
            "n,,n=a,r=",
            "n,,n=a",
            "n,,n=a,r=x,tokenauth=true",
        ] {
            assert_eq!(user(refused), None, "{refused}");
        }
    }

    proptest! {
        #[test]
        fn a_parsed_first_message_names_a_user(
            message in "(n,,|n,a=.{0,3},|.{0,3})(n=)?[a=2C3Dé,]{0,6}(,r=)?.{0,6}",
            bytes in any::<Vec<u8>>(),
        ) {
            for message in [message.as_bytes(), &bytes[..]] {
                if let Ok(first) = ClientFirst::parse(message) {
                    prop_assert!(!first.user.is_empty() && !first.nonce.is_empty());
                }
            }
        }

        #[test]
        fn no_final_message_matches_a_mock_credential(
            binding in "biws|.{0,5}",
            nonce in "xy|xxy|.{0,3}",
            proof in "[A-Za-z0-9+/]{42}A=|.{0,50}",
        ) {
            let first = ClientFirst::parse(b"n,,n=a,r=x").unwrap();
            let credential = Credential::mock(MECHANISM, b"seed", 4096);
            let (challenge, _) = Challenge::with_nonce(MECHANISM, &first, credential, "y");
            let last = format!("c={binding},r={nonce},p={proof}");
            prop_assert!(challenge.verify(last.as_bytes()).is_err());
        }
    }
}

//! Parsers for the client messages of PLAIN (RFC 4616) and OAUTHBEARER (RFC 7628), and for the GS2 header (RFC 5801).
//!
//! Invariants:
//! - An authorization id is accepted only if it is the authenticated user's own name.
//! - No error repeats a byte of the message, which may hold a password or a token.

use super::Error;

const SEPARATOR: char = '\u{1}';

/// The message as text.
pub(in crate::security) fn text(message: &[u8]) -> Result<&str, Error> {
    str::from_utf8(message).map_err(|_| Error::Malformed("the SASL message is not UTF-8"))
}

/// Decodes a `saslname`, in which `=2C` stands for a comma and `=3D` for an equals sign.
pub(in crate::security) fn unescape(name: &str) -> Result<String, Error> {
    let is_escape = |rest: &str| rest.starts_with("2C") || rest.starts_with("3D");
    if name.is_empty() || name.contains('\0') || !name.split('=').skip(1).all(is_escape) {
        return Err(Error::Malformed("the user name is empty or wrongly escaped"));
    }
    Ok(name.replace("=2C", ",").replace("=3D", "="))
}

fn check_authzid(authzid: &str, user: &str) -> Result<(), Error> {
    if authzid.is_empty() || authzid == user {
        return Ok(());
    }
    Err(Error::Malformed("the authorization id is different from the user name"))
}

/// The header of a first SCRAM or OAUTHBEARER message.
pub(in crate::security) struct Gs2<'a> {
    /// As it was sent, with both commas.
    pub(in crate::security) header: &'a str,
    /// Empty if there is none.
    authzid: String,
}

impl<'a> Gs2<'a> {
    /// The header and the rest of the message.
    pub(in crate::security) fn split(message: &'a str) -> Result<(Self, &'a str), Error> {
        const INVALID: Error = Error::Malformed("invalid GS2 header");
        let (binding, rest) = message.split_once(',').ok_or(INVALID)?;
        let (authzid, rest) = rest.split_once(',').ok_or(INVALID)?;
        if binding.starts_with("p=") {
            return Err(Error::Malformed("channel binding is not supported"));
        }
        if !matches!(binding, "n" | "y") {
            return Err(INVALID);
        }
        let authzid = match authzid {
            "" => String::new(),
            named => unescape(named.strip_prefix("a=").ok_or(INVALID)?)?,
        };
        let header = message.strip_suffix(rest).ok_or(INVALID)?;
        Ok((Self { header, authzid }, rest))
    }

    /// Refuses a client that asks to act as someone other than `user`.
    pub(in crate::security) fn check(&self, user: &str) -> Result<(), Error> {
        check_authzid(&self.authzid, user)
    }
}

/// The user name and password of `[AUTHZID] NUL USER NUL PASSWORD`.
pub(super) fn plain(message: &[u8]) -> Result<(&str, &str), Error> {
    let mut fields = text(message)?.split('\0');
    let (Some(authzid), Some(user), Some(password), None) =
        (fields.next(), fields.next(), fields.next(), fields.next())
    else {
        return Err(Error::Malformed("a PLAIN message must have three fields"));
    };
    if user.is_empty() {
        return Err(Error::Malformed("username not specified"));
    }
    if password.is_empty() {
        return Err(Error::Malformed("password not specified"));
    }
    check_authzid(authzid, user)?;
    Ok((user, password))
}

/// The header and token of `GS2_HEADER ^A auth=Bearer TOKEN ^A [KEY=VALUE ^A]... ^A`. Extensions are ignored.
pub(super) fn bearer(message: &[u8]) -> Result<(Gs2<'_>, &str), Error> {
    const INVALID: Error = Error::Malformed("invalid OAUTHBEARER client-first message");
    let (gs2, rest) = Gs2::split(text(message)?)?;
    let pairs = rest.strip_prefix(SEPARATOR).and_then(|rest| rest.strip_suffix("\u{1}\u{1}"));
    let mut auth = None;
    for pair in pairs.ok_or(INVALID)?.split(SEPARATOR) {
        let (key, value) = pair.split_once('=').ok_or(INVALID)?;
        if key == "auth" && auth.replace(value).is_some() {
            return Err(INVALID);
        }
    }
    let (scheme, token) = auth.and_then(|auth| auth.split_once(' ')).ok_or(INVALID)?;
    let token = token.trim_ascii();
    if !scheme.eq_ignore_ascii_case("bearer") || token.is_empty() {
        return Err(INVALID);
    }
    Ok((gs2, token))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn a_plain_message_has_a_user_a_password_and_no_other_identity() {
        assert_eq!(plain(b"\0a\0b"), Ok(("a", "b")));
        assert_eq!(plain(b"a\0a\0b"), Ok(("a", "b")));
        for refused in ["", "a\0b", "\0a\0b\0", "\0\0b", "\0a\0", "admin\0a\0b"] {
            assert!(plain(refused.as_bytes()).is_err(), "{refused:?}");
        }
        assert!(plain(b"\0a\0\xff").is_err());
    }

    #[test]
    fn a_bearer_message_has_exactly_one_token() {
        let token = |message: &str| {
            let message = message.replace('^', "\u{1}");
            bearer(message.as_bytes()).ok().map(|(_, token)| token.to_owned())
        };
        for accepted in
            ["n,,^auth=Bearer a.b^^", "n,a=u,^host=h^auth=bearer  a.b\n^logicalCluster=x=y^^"]
        {
            assert_eq!(token(accepted).as_deref(), Some("a.b"), "{accepted}");
        }
        for refused in [
            "^",
            "n,,^^",
            "n,,^host=h^^",
            "n,,^auth=Bearer a^",
            "n,,^auth=Bearer ^^",
            "n,,^auth=Basic a^^",
            "n,,^auth=Bearer a^auth=Bearer b^^",
            "n,u,^auth=Bearer a^^",
        ] {
            assert_eq!(token(refused), None, "{refused}");
        }
    }

    proptest! {
        #[test]
        fn an_escaped_name_is_restored(name in "[a,=2C3Dé]{1,12}") {
            prop_assert_eq!(unescape(&name.replace('=', "=3D").replace(',', "=2C")), Ok(name));
        }

        #[test]
        fn what_is_parsed_is_never_empty(
            message in "(n,,|n,a=.{0,3},)?\\x01?(auth=)?(Bearer )?[aé=\\x00\\x01 ]{0,8}\\x01{0,2}",
            bytes in any::<Vec<u8>>(),
        ) {
            for message in [message.as_bytes(), &bytes[..]] {
                if let Ok((user, password)) = plain(message) {
                    prop_assert!(!user.is_empty() && !password.is_empty());
                }
                if let Ok((_, token)) = bearer(message) {
                    prop_assert!(!token.is_empty());
                }
            }
        }
    }
}

//! Parses the `Authorization` header: Basic (RFC 7617) and Bearer (RFC 6750).
//!
//! Invariant: no error quotes the header.

use axum::http::{HeaderMap, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use zeroize::Zeroizing;

/// Enough for a token with many claims.
const HEADER_BYTES_MAX: usize = 32 << 10;

/// What a request presents. It has no `Debug`, because it holds a secret.
pub(super) enum Credentials<'a> {
    Basic { user: String, password: Zeroizing<String> },
    Bearer(&'a str),
}

/// The credentials of a request, if it has any.
///
/// # Errors
/// What is wrong with the header.
pub(super) fn parse(headers: &HeaderMap) -> Result<Option<Credentials<'_>>, &'static str> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err("the request has several Authorization headers");
    }
    if value.len() > HEADER_BYTES_MAX {
        return Err("the Authorization header exceeds 32 KiB");
    }
    let parts = value.to_str().ok().and_then(|text| text.trim().split_once(' '));
    match parts.map(|(scheme, rest)| (scheme, rest.trim_start())) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
            Ok(Some(Credentials::Bearer(token)))
        }
        Some((scheme, encoded)) if scheme.eq_ignore_ascii_case("basic") => {
            basic(encoded).map(Some).ok_or("Basic credentials must be USER:PASSWORD in Base64")
        }
        _ => Err("the Authorization header must be `Basic CREDENTIALS` or `Bearer TOKEN`"),
    }
}

fn basic(encoded: &str) -> Option<Credentials<'static>> {
    let decoded = Zeroizing::new(STANDARD_NO_PAD.decode(encoded.trim_end_matches('=')).ok()?);
    let (user, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
    let password = Zeroizing::new(password.to_owned());
    Some(Credentials::Basic { user: user.to_owned(), password })
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;
    use base64::engine::general_purpose::STANDARD;
    use proptest::prelude::{any, proptest};

    use super::*;

    fn parsed(values: &[&[u8]]) -> Result<Option<(String, String)>, &'static str> {
        let mut headers = HeaderMap::new();
        for value in values {
            let value = HeaderValue::from_bytes(value).map_err(|_| "not a header value")?;
            headers.append(header::AUTHORIZATION, value);
        }
        Ok(parse(&headers)?.map(|credentials| match credentials {
            Credentials::Basic { user, password } => (user, password.as_str().to_owned()),
            Credentials::Bearer(token) => ("bearer".to_owned(), token.to_owned()),
        }))
    }

    #[test]
    fn schemes_ignore_case_and_padding_is_optional() {
        let aladdin = Ok(Some(("Aladdin".to_owned(), "open sesame".to_owned())));
        assert_eq!(parsed(&[b"Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ=="]), aladdin);
        assert_eq!(parsed(&[b"bASIC   QWxhZGRpbjpvcGVuIHNlc2FtZQ"]), aladdin);
        assert_eq!(parsed(&[b"BEARER a.b.c"]), Ok(Some(("bearer".to_owned(), "a.b.c".to_owned()))));
        assert_eq!(parsed(&[]), Ok(None));
    }

    #[test]
    fn a_malformed_header_is_an_error_and_not_the_absence_of_credentials() {
        let long = format!("Bearer {}", "a".repeat(HEADER_BYTES_MAX));
        let malformed = ["", "Basic", "Bearer ", "Digest a", "Basic !", "Basic YQ==", "Basic /zph"];
        for value in malformed.into_iter().chain([long.as_str()]) {
            assert!(parsed(&[value.as_bytes()]).is_err(), "{value:.32}");
        }
        assert!(parsed(&[b"Bearer a", b"Bearer a"]).is_err());
    }

    proptest! {
        #[test]
        fn any_user_and_password_survive_encoding(user in "[^:]{0,20}", password in ".{0,20}") {
            let value = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
            assert_eq!(parsed(&[value.as_bytes()]), Ok(Some((user, password))));
        }

        #[test]
        fn no_header_counts_as_absent(
            scheme in "(Basic |Bearer |)[ -~]{0,12}",
            rest in any::<Vec<u8>>(),
        ) {
            for rest in [Vec::new(), STANDARD.encode(&rest).into_bytes(), rest] {
                assert_ne!(parsed(&[&[scheme.as_bytes(), &rest].concat()]), Ok(None));
            }
        }
    }
}

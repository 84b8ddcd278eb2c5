//! A registry's base URL, split from its credentials so that no message shows them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::Uri;
use hyper::header::HeaderValue;
use percent_encoding::percent_decode_str;

use super::{Error, Result};

#[derive(Debug)]
pub(super) struct Endpoint {
    /// Without credentials and without a trailing slash.
    pub url: String,
    pub authorization: Option<HeaderValue>,
}

/// Parses comma-separated URLs. One without a scheme is `http`.
pub(super) fn parse_list(list: &str) -> Result<Vec<Endpoint>> {
    let urls = list.split(',').map(str::trim).filter(|url| !url.is_empty());
    let endpoints: Option<Vec<_>> = urls.map(parse).collect();
    endpoints.filter(|all| !all.is_empty()).ok_or_else(|| {
        let shown = if list.contains('@') { String::new() } else { format!(" {list:?}") };
        Error::InvalidArgument(format!(
            "invalid schema registry URL{shown}: expected http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH]"
        ))
    })
}

fn parse(url: &str) -> Option<Endpoint> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let scheme = ["http", "https"].into_iter().find(|it| it.eq_ignore_ascii_case(scheme))?;
    // The last `@`, because API secrets are often pasted with their `/` and `@` unescaped.
    let (credentials, rest) = match rest.rsplit_once('@') {
        Some((credentials, rest)) => (Some(credentials), rest),
        None => (None, rest),
    };
    let url = format!("{scheme}://{}", rest.trim_end_matches('/'));
    let uri: Uri = url.parse().ok()?;
    let host = uri.host().filter(|host| !host.is_empty())?;
    let has_valid_port = uri.port_u16().is_some() || uri.authority()?.as_str() == host;
    if !has_valid_port || url.contains(['?', '#']) {
        return None;
    }
    Some(Endpoint { url, authorization: credentials.and_then(basic) })
}

fn basic(credentials: &str) -> Option<HeaderValue> {
    let mut plain: Vec<u8> = percent_decode_str(credentials).collect();
    if !credentials.contains(':') {
        plain.push(b':');
    }
    let mut value = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(plain))).ok()?;
    value.set_sensitive(true);
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_split_from_their_credentials() {
        let all = parse_list("a:1/registry/, HTTPS://me:p%2C/w@[::1]:2 ,").unwrap();
        assert_eq!((&*all[0].url, &*all[1].url), ("http://a:1/registry", "https://[::1]:2"));
        assert_eq!(all[0].authorization, None);
        let expected = format!("Basic {}", STANDARD.encode("me:p,/w"));
        assert_eq!(all[1].authorization.as_ref().unwrap(), &expected);
        assert!(!format!("{all:?}").contains(&expected));
    }

    #[test]
    fn an_invalid_url_is_refused_without_showing_its_password() {
        let bad = ["", ",", "ftp://a", "http://", "a:x", "a:99999", "a b", "a/?x", "u:secret,x@a"];
        for list in bad {
            let error = parse_list(list).unwrap_err().to_string();
            assert!(error.starts_with("invalid schema registry URL"), "{list}: {error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}

//! The URLs of a catalog's resources, as its config shapes them.

use percent_encoding::{
    AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode as encode,
};
use serde_json::Value;
use url::Url;

use crate::{Error, Result};

/// All but the unreserved characters of RFC 3986.
const NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// A prefix may have several segments, and is already encoded by most catalogs.
const PREFIX: &AsciiSet = &NAME.remove(b'/').remove(b'%').remove(b':');
/// Between the levels of a namespace, unless the config has another.
const SEPARATOR: &str = "%1F";

pub(super) struct Routes {
    pub(super) namespaces: String,
    pub(super) namespace: String,
}

impl Routes {
    /// `config` is the response to [`config`].
    pub(super) fn new(url: &Url, config: &Value, namespace: &[String]) -> Result<Self> {
        let overridden = config["overrides"]["uri"].as_str().and_then(|it| parse("", it).ok());
        let overridden =
            overridden.filter(|it| it.origin() == url.origin() && it.query().is_none());
        let base = base(overridden.as_ref().unwrap_or(url));
        let property =
            |name| config["overrides"][name].as_str().or(config["defaults"][name].as_str());
        let prefix = property("prefix").unwrap_or_default().trim_matches('/');
        prefix
            .split('/')
            .try_for_each(|part| check(&percent_decode_str(part).decode_utf8_lossy()))?;
        let namespaces = match prefix {
            "" => format!("{base}/v1/namespaces"),
            _ => format!("{base}/v1/{}/namespaces", encode(prefix, PREFIX)),
        };
        let separator = percent_decode_str(property("namespace-separator").unwrap_or(SEPARATOR));
        let name = namespace.join(&*separator.decode_utf8_lossy());
        Ok(Self { namespace: format!("{namespaces}/{}", encode(&name, NAME)), namespaces })
    }

    pub(super) fn tables(&self) -> String {
        format!("{}/tables", self.namespace)
    }

    pub(super) fn table(&self, name: &str) -> Result<String> {
        if name.is_empty() {
            return Err(Error::Invalid("the table's name is empty".to_owned()));
        }
        check(name)?;
        Ok(format!("{}/{}", self.tables(), encode(name, NAME)))
    }
}

/// Refuses the segments that would address another resource.
fn check(segment: &str) -> Result<()> {
    match segment {
        "." | ".." => Err(Error::Invalid(format!("a catalog's URL cannot contain {segment:?}"))),
        _ => Ok(()),
    }
}

/// The URL of the catalog's config.
pub(super) fn config(url: &Url, warehouse: Option<&str>) -> String {
    let query = warehouse.map(|name| format!("?warehouse={}", encode(name, NAME)));
    format!("{}/v1/config{}", base(url), query.unwrap_or_default())
}

pub(super) fn base(url: &Url) -> &str {
    url.as_str().trim_end_matches('/')
}

/// Parses the setting called `what`. No error quotes it, since it may hold a password.
pub(super) fn parse(what: &str, text: &str) -> Result<Url> {
    let problem = match Url::parse(text) {
        Ok(url) if !matches!(url.scheme(), "http" | "https") => {
            "must begin with https:// or http://"
        }
        Ok(url) if !url.username().is_empty() || url.password().is_some() => {
            "must not contain a user name or password"
        }
        Ok(url) if url.fragment().is_some() => "must not have a fragment",
        Ok(url) => return Ok(url),
        Err(_) => "is not a valid https:// or http:// URL",
    };
    Err(Error::Invalid(format!("the {what} {problem}")))
}

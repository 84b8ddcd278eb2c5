//! The credentials for a registry that is named by its URL, and so may be another service than the brokers.
//!
//! Invariant: a registry's login goes only to the URLs that it is stored with.

use url::{Host, Url};

use super::settings::Settings;

/// What a properties file says about the registry.
#[derive(Debug, Default)]
pub struct Separate {
    /// Without logins.
    pub urls: Option<String>,
    pub settings: Settings,
}

impl Separate {
    /// Whether the settings are for all of `urls`. Those of a file without URLs are for any.
    pub fn is_for(&self, urls: &str) -> bool {
        let plain = |url: &str| split_login(url.trim()).0.trim_end_matches('/').to_owned();
        let has = |own: &str, url| own.split(',').any(|it| plain(it) == plain(url));
        self.urls.as_ref().is_none_or(|own| urls.split(',').all(|url| has(own, url)))
    }

    /// The settings for `urls`, which are empty for another registry.
    pub fn settings_for(&self, urls: &str) -> Settings {
        if self.is_for(urls) { self.settings.clone() } else { Settings::default() }
    }
}

/// `own`, with the brokers' certificates where it has none. A provider may use a public CA for only the registry.
pub fn completed(urls: &str, own: &Settings, brokers: &Settings) -> Settings {
    if !urls.to_ascii_lowercase().contains("https://") {
        return Settings::default().with_login_of(own);
    }
    let (mut all, brokers) = (Settings { tls: true, ..own.clone() }, brokers.clone());
    if all.tls_ca.is_none() {
        (all.tls_ca, all.tls_ca_password) = (brokers.tls_ca, brokers.tls_ca_password);
        all.has_system_roots = true;
    }
    if all.tls_cert.is_none() {
        (all.tls_cert, all.tls_key) = (brokers.tls_cert, brokers.tls_key);
        all.tls_key_password = brokers.tls_key_password;
        all.tls_key_entry_password = brokers.tls_key_entry_password;
    }
    all
}

/// With TLS, a URL without a scheme is `https`.
pub fn with_schemes(urls: &str, uses_tls: bool) -> String {
    let complete = urls.split(',').map(str::trim).map(|url| match url {
        _ if !uses_tls || url.is_empty() || url.contains("://") => url.to_owned(),
        _ => format!("https://{url}"),
    });
    complete.collect::<Vec<_>>().join(",")
}

/// A URL without its `USER:PASSWORD`, and that part. `Url` would take an unescaped `/` in a password for the end of the host.
pub fn split_login(url: &str) -> (String, Option<&str>) {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + 3));
    match rest.rsplit_once('@') {
        Some((login, rest)) => (format!("{scheme}{rest}"), Some(login)),
        None => (url.to_owned(), None),
    }
}

/// `url` on another host, which may be an IPv6 address without brackets. `None` if that is its host, or either is invalid.
pub fn on_host(url: &str, host: &str) -> Option<String> {
    let own = Url::parse(url).ok()?;
    let mut other = own.clone();
    match host.parse() {
        Ok(address) => other.set_ip_host(address).ok()?,
        Err(_) => other.set_host(Some(host)).ok()?,
    }
    (other != own).then(|| other.into())
}

pub fn is_loopback(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        host => host == Some(Host::Domain("localhost")),
    })
}

#[cfg(test)]
mod tests {
    use super::super::settings::Source;
    use super::*;

    #[test]
    fn a_login_is_only_for_the_urls_of_its_file() {
        let settings = Settings { user: Some("key".into()), ..Settings::default() };
        let separate = Separate { urls: Some("https://a/,https://b".into()), settings };
        assert!(separate.settings_for("https://b/, https://u:p@a").has_login());
        for other in ["http://a", "https://a,https://c", "https://a@c"] {
            assert!(!separate.settings_for(other).has_login(), "{other}");
        }
    }

    #[test]
    fn a_registry_inherits_certificates_but_no_login_and_no_relaxed_check() {
        let tls_ca = Some(Source::File("ca.pem".into()));
        let user = Some("ada".into());
        let brokers = Settings { tls_ca, user, skips_host_name: true, ..Settings::default() };
        let all = completed("https://a", &Settings::default(), &brokers);
        assert!(all.tls_ca.is_some() && all.has_system_roots);
        assert!(!all.has_login() && !all.skips_host_name);
    }

    #[test]
    fn hosts_are_found_in_urls() {
        let url = "http://[::1]:9600/registry";
        assert_eq!(on_host(url, "a").unwrap(), "http://a:9600/registry");
        assert_eq!(on_host(url, "::1"), None);
        assert!(is_loopback("http://[::1]/a:b") && !is_loopback("http://localhost.example"));
    }
}

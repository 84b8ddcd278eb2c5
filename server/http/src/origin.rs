//! Keeps foreign web pages from using a browser against this node, whether or not authentication is on.
//!
//! `Origin` and `Sec-Fetch-Site` reveal a request from another origin. `Host` reveals DNS rebinding, where a foreign name
//! resolves to this node and the browser takes it for the page's own origin.
//!
//! Invariant: no CORS header is ever sent, so a browser shows no response to another origin.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use axum::http::request::Parts;
use axum::http::{HeaderMap, header};

use super::routes::Rule;
use jangbu_base::config::http::{AllowedHost, host_name, split_origin};

/// Marks the console's requests, for which a Basic challenge would open the browser's own login dialog.
pub(super) const CONSOLE_HEADER: &str = "x-jangbu-console";
const SITE: &str = "sec-fetch-site";
const MODE: &str = "sec-fetch-mode";
const PRIVATE_DOMAINS: [&str; 5] = ["internal", "lan", "local", "localdomain", "svc"];

/// The names and origins under which this node may be reached.
#[derive(Debug)]
pub(super) struct Origins {
    allowed: Vec<AllowedHost>,
    is_tls: bool,
}

impl Origins {
    /// `names` are the node's advertised addresses and the entries of `--http-allowed-hosts`.
    pub(super) fn new(names: &[String], is_tls: bool) -> Self {
        let machine = jangbu_base::platform::host_name();
        let own = ["localhost", "*.localhost", &machine];
        let names = names.iter().map(String::as_str).chain(own);
        Self { allowed: names.filter_map(|name| name.parse().ok()).collect(), is_tls }
    }

    /// # Errors
    /// Why the request is refused.
    pub(super) fn check(&self, head: &Parts, rule: Rule, client: IpAddr) -> Result<(), String> {
        let headers = &head.headers;
        let host = text(headers, header::HOST.as_str()).unwrap_or_default();
        // On loopback, the defence against a public name does not depend on recognizing a browser.
        let is_suspect = rule.is_api() && client.is_loopback() && !is_private(&host_name(host));
        // By default nginx sends the name of its upstream block. Browsers send `Sec-Fetch-Site` only to secure origins,
        // which a name that is rebound to a plaintext port is not.
        let is_upstream = !self.is_tls && !host.contains(['.', ':']) && headers.contains_key(SITE);
        if (is_browser(headers) || is_suspect) && !self.knows(host) && !is_upstream {
            return Err(format!(
                "the host name '{:.255}' is not allowed; add it to --http-allowed-hosts",
                host_name(host)
            ));
        }
        if let Some(origin) = text(headers, header::ORIGIN.as_str())
            && !self.is_own(origin, host, headers)
        {
            return Err(format!(
                "requests from the origin '{origin:.255}' are not allowed; if it is a reverse proxy \
                 for this node, add it to --http-allowed-hosts"
            ));
        }
        let is_foreign =
            text(headers, SITE).is_some_and(|it| !matches!(it, "same-origin" | "none"));
        let is_link = rule == Rule::Console
            && text(headers, MODE) == Some("navigate")
            && text(headers, "sec-fetch-dest") == Some("document");
        if is_foreign && !is_link {
            return Err("requests from a web page of another origin are not allowed".to_owned());
        }
        Ok(())
    }

    fn knows(&self, host: &str) -> bool {
        let name = host_name(host);
        let is_address = match name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(address) => address.parse::<Ipv6Addr>().is_ok(),
            None => name.parse::<Ipv4Addr>().is_ok(),
        };
        // Only HTTP/1.0 clients send no host, and browsers are none.
        host.is_empty() || is_address || self.allowed.iter().any(|it| it.covers(&name))
    }

    fn is_own(&self, origin: &str, host: &str, headers: &HeaderMap) -> bool {
        let Some((is_https, authority)) = split_origin(origin) else { return false };
        // A reverse proxy that ends TLS makes an https origin arrive on a plaintext port.
        let scheme = if is_https { "https" } else { "http" };
        let is_host =
            split_origin(&format!("{scheme}://{host}")).is_some_and(|own| own.1 == authority);
        // A proxy may replace `Host` or drop its port. Without CORS, only a page of the same origin can add a header.
        let is_vouched =
            text(headers, SITE) == Some("same-origin") || headers.contains_key(CONSOLE_HEADER);
        let is_same =
            (is_https || !self.is_tls) && (is_host || is_vouched) && self.knows(&authority);
        is_same || self.allowed.contains(&AllowedHost::Origin { is_https, authority })
    }
}

/// Whether public DNS cannot hold `name`, as with the service names of Docker and Kubernetes.
fn is_private(name: &str) -> bool {
    name.rsplit_once('.').is_none_or(|(_, last)| PRIVATE_DOMAINS.contains(&last))
}

/// A header's first value. One that is not text matches nothing, but is present.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// Browsers send the `Sec-Fetch` headers only to secure origins, so a rebound name needs the other signs. Node's `fetch`
/// sends `Accept-Language` together with `Sec-Fetch-Mode`, and PowerShell calls itself Mozilla.
pub(super) fn is_browser(headers: &HeaderMap) -> bool {
    let agent = text(headers, header::USER_AGENT.as_str()).unwrap_or_default();
    headers.contains_key(header::ORIGIN)
        || headers.contains_key(SITE)
        || headers.contains_key(header::REFERER)
        || (headers.contains_key(header::ACCEPT_LANGUAGE) && !headers.contains_key(MODE))
        || (agent.starts_with("Mozilla/") && !agent.contains("PowerShell"))
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    const REMOTE: [u8; 4] = [192, 0, 2, 1];

    /// `headers` are `name: value` pairs, separated by `|`.
    fn allows(allowed: &[&str], rule: Rule, client: [u8; 4], headers: &str) -> bool {
        let pairs = headers.split('|').map(|pair| pair.split_once(": ").unwrap());
        let request = pairs.fold(Request::builder(), |it, (name, value)| it.header(name, value));
        let head = request.body(()).unwrap().into_parts().0;
        let names: Vec<_> = allowed.iter().map(|name| (*name).to_owned()).collect();
        Origins::new(&names, false).check(&head, rule, client.into()).is_ok()
    }

    #[test]
    fn only_the_own_origin_is_allowed() {
        for (origin, is_allowed) in [
            ("http://localhost:9600", true),
            ("https://LOCALHOST:9600", true),
            ("http://localhost:9601", false),
            ("http://localhost", false),
            ("http://127.0.0.1:9600", false),
            ("http://other.example", false),
            ("null", false),
            ("", false),
        ] {
            let headers = format!("host: localhost:9600|origin: {origin}");
            assert_eq!(allows(&["*"], Rule::Api, REMOTE, &headers), is_allowed, "{origin}");
        }
    }

    #[test]
    fn a_listed_origin_works_whether_or_not_its_proxy_rewrites_the_host() {
        let listed = ["https://Console.example:443/"];
        for host in ["console.example", "console.example:443", "127.0.0.1:9600"] {
            let headers = format!("host: {host}|origin: https://console.example");
            assert!(allows(&listed, Rule::Api, REMOTE, &headers), "{host}");
        }
        let plain = "host: 127.0.0.1:9600|origin: http://console.example";
        assert!(!allows(&listed, Rule::Api, REMOTE, plain));
    }

    #[test]
    fn a_proxy_may_change_the_host_of_a_same_origin_request_from_a_known_name() {
        for (host, origin, sign, is_allowed) in [
            ("upstream", "https://a.example", "sec-fetch-site: same-origin", true),
            ("a.example", "http://a.example:81", "x-jangbu-console: 1", true),
            ("a.example", "http://a.example:81", "accept: */*", false),
            ("a.example", "https://a.example:81", "sec-fetch-site: same-site", false),
            ("127.0.0.1:9600", "http://other.example", "x-jangbu-console: 1", false),
            ("upstream", "https://other.example", "sec-fetch-site: same-origin", false),
            ("rebound", "http://rebound", "x-jangbu-console: 1", false),
        ] {
            let headers = format!("host: {host}|origin: {origin}|{sign}");
            assert_eq!(
                allows(&["a.example"], Rule::Api, REMOTE, &headers),
                is_allowed,
                "{headers}"
            );
        }
    }

    #[test]
    fn a_browser_needs_a_known_host() {
        for (host, is_allowed) in [
            ("10.0.0.1:9600", true),
            ("[::1]:9600", true),
            ("a.localhost", true),
            ("NODE1.example.:1", true),
            ("a.b.svc", true),
            ("asvc", false),
            ("localhost.other.example", false),
            ("127.0.0.1.other.example", false),
        ] {
            let headers = format!("host: {host}|user-agent: Mozilla/5.0");
            let allowed = ["node1.example:9092", "*.svc"];
            assert_eq!(allows(&allowed, Rule::Subjects, REMOTE, &headers), is_allowed, "{host}");
        }
    }

    #[test]
    fn other_clients_may_use_any_name_except_a_public_one_for_the_api_on_loopback() {
        for client in [
            "user-agent: curl/8.5.0",
            "user-agent: Mozilla/5.0 (Windows NT 10.0) WindowsPowerShell/5.1",
            "user-agent: node|accept-language: *|sec-fetch-mode: cors",
        ] {
            let headers = format!("host: other.example|{client}");
            assert!(allows(&[], Rule::Api, REMOTE, &headers), "{client}");
            assert!(allows(&[], Rule::Subjects, [127, 0, 0, 1], &headers), "{client}");
            assert!(!allows(&[], Rule::Api, [127, 0, 0, 1], &headers), "{client}");
        }
        for host in ["jangbu:9600", "host.docker.internal", "jangbu.ns.svc.cluster.local."] {
            let from = |agent| format!("host: {host}|user-agent: {agent}");
            assert!(allows(&[], Rule::Api, [127, 0, 0, 1], &from("curl")), "{host}");
            assert!(!allows(&[], Rule::Api, [127, 0, 0, 1], &from("Mozilla/5.0")), "{host}");
        }
        assert!(!allows(&[], Rule::Subjects, REMOTE, "host: other.example|accept-language: en"));
    }

    #[test]
    fn another_site_may_only_link_to_the_console() {
        let from = |dest| {
            format!("host: localhost|{SITE}: same-site|{MODE}: navigate|sec-fetch-dest: {dest}")
        };
        assert!(allows(&[], Rule::Console, REMOTE, &from("document")));
        assert!(!allows(&[], Rule::Console, REMOTE, &from("iframe")));
        assert!(!allows(&[], Rule::Api, REMOTE, &from("document")));
    }
}

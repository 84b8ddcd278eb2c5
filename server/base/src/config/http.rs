//! Checks the settings of the HTTP API and the web console.
//!
//! Not here: TLS and authentication of the HTTP port (`security.rs`).

use std::str::FromStr;

use super::Config;

const CLUSTER_NAME_CHARS_MAX: usize = 64;

/// The first segments of the HTTP port's routes, which a path prefix would shadow.
pub const ROUTE_ROOTS: [&str; 10] = [
    "api", "assets", "brokers", "healthz", "iceberg", "metrics", "readyz", "registry", "topics",
    "ui",
];

/// Turns an encoded DescribeHealth snapshot into the JSON body of `GET /api/v1/cluster/health`, or says why it cannot.
pub type HealthEvaluator = fn(&[u8]) -> Result<String, String>;

impl Config {
    /// Whether the node serves the console's pages.
    #[must_use]
    pub fn has_console(&self) -> bool {
        !self.no_console && !self.no_http_api
    }

    /// Checks the settings of the HTTP API and the console.
    pub fn validate_http(&self) -> Result<(), String> {
        check_cluster_name(&self.cluster_name)?;
        check_path_prefix(self.http_path_prefix.trim_end_matches('/'))?;
        self.http_allowed_hosts.iter().try_for_each(|text| text.parse::<AllowedHost>().map(drop))
    }
}

fn check_cluster_name(name: &str) -> Result<(), String> {
    if name.chars().count() > CLUSTER_NAME_CHARS_MAX || name.contains(char::is_control) {
        return Err(format!(
            "invalid --cluster-name: expected at most {CLUSTER_NAME_CHARS_MAX} characters, and no control characters"
        ));
    }
    Ok(())
}

fn check_path_prefix(prefix: &str) -> Result<(), String> {
    let reason = match prefix.split('/').nth(1) {
        _ if prefix.is_empty() => return Ok(()),
        _ if !is_plain_path(prefix) => {
            "expected a path such as /kafka, of at most 255 letters, digits and /-._~".to_owned()
        }
        Some(root) if ROUTE_ROOTS.contains(&root) => {
            format!("the node serves /{root} itself; let the proxy strip this prefix instead")
        }
        _ => return Ok(()),
    };
    Err(format!("invalid --http-path-prefix {prefix:?}: {reason}"))
}

/// Whether `path` is absolute, has no final slash, and needs no escaping in a URL or a cookie.
pub fn is_plain_path(path: &str) -> bool {
    let is_plain = |segment: &str| {
        !matches!(segment, "" | "." | "..")
            && segment.chars().all(|it| it.is_ascii_alphanumeric() || "-._~".contains(it))
    };
    path.len() <= 255 && path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_plain))
}

/// An entry of [`Config::http_allowed_hosts`], in lower case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AllowedHost {
    Any,
    Name(String),
    /// With its leading dot.
    Suffix(String),
    /// As [`split_origin`] returns it.
    Origin {
        is_https: bool,
        authority: String,
    },
}

impl AllowedHost {
    /// Whether it allows a result of [`host_name`].
    pub fn covers(&self, name: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Name(own) => own == name,
            Self::Suffix(suffix) => name.ends_with(suffix),
            Self::Origin { authority, .. } => host_name(authority) == name,
        }
    }
}

impl FromStr for AllowedHost {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_name = |name: &str| {
            let is_bracketed = name.starts_with('[') && name.ends_with(']');
            let others = if is_bracketed { "[]:." } else { "-_." };
            name.starts_with(|first| first != '.')
                && name.chars().all(|it| it.is_ascii_alphanumeric() || others.contains(it))
        };
        let name = host_name(text);
        match (split_origin(text.trim_end_matches('/')), name.strip_prefix("*.")) {
            _ if text == "*" => Ok(Self::Any),
            (Some((is_https, authority)), _) if is_name(&host_name(&authority)) => {
                Ok(Self::Origin { is_https, authority })
            }
            (None, Some(suffix)) if is_name(suffix) => Ok(Self::Suffix(format!(".{suffix}"))),
            (None, None) if is_name(&name) => Ok(Self::Name(name.clone())),
            _ => Err(format!(
                "invalid entry '{text}' in --http-allowed-hosts: expected NAME, *.SUFFIX, \
                 http[s]://NAME[:PORT] or *"
            )),
        }
    }
}

/// `HOST[:PORT]` in lower case, without its port and final dot.
pub fn host_name(authority: &str) -> String {
    let split = authority.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    let name = split.map_or(authority, |(name, _)| name);
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

/// Whether an origin is https, and its `HOST[:PORT]` in lower case without a default port. `None` for other schemes.
pub fn split_origin(origin: &str) -> Option<(bool, String)> {
    let origin = origin.to_ascii_lowercase();
    let (is_https, authority, port) = match origin.split_once("://")? {
        ("http", authority) => (false, authority, ":80"),
        ("https", authority) => (true, authority, ":443"),
        _ => return None,
    };
    Some((is_https, authority.strip_suffix(port).unwrap_or(authority).to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_name_is_one_line_of_at_most_64_characters() {
        let is_valid =
            |cluster_name| Config { cluster_name, ..Config::default() }.validate_http().is_ok();
        let names = [String::new(), "장".repeat(64), "a".repeat(65), "a\nb".to_owned()];
        assert_eq!(names.map(is_valid), [true, true, false, false]);
    }

    #[test]
    fn an_allowed_host_that_could_never_match_is_refused() {
        for text in [
            "",
            "*.",
            "a*",
            ".a",
            "a b",
            "a/",
            "a:b",
            "ftp://a",
            "https://",
            "https://*.a",
            "https://a/ui",
            "bücher.example",
        ] {
            assert!(text.parse::<AllowedHost>().is_err(), "{text}");
        }
        for text in ["*", "A.b.", "a:9600", "*.a", "[::1]:1", "https://a/", "http://[::1]:8080"] {
            assert!(text.parse::<AllowedHost>().is_ok(), "{text}");
        }
    }
}

//! How long a node's syncs take, from the histogram on its metrics page.

use std::io::ErrorKind;
use std::time::Duration;

use anyhow::{Context, bail};
use jangbu_client::{Error, Security, TlsConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

const NAME: &str = "jangbu_engine_sync_duration_seconds";
/// A metrics page larger than this is none of jangbu's.
const PAGE_MAX: u64 = 16 << 20;
const PATIENCE: Duration = Duration::from_secs(2);

/// A histogram as Prometheus writes it: upper bounds in seconds and how many were at most that long, ascending.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Syncs(Vec<(f64, u64)>);

/// A node's HTTP port.
#[derive(Debug)]
pub(super) struct Endpoint {
    /// As the user wrote it.
    pub(super) name: String,
    address: String,
    security: Security,
}

impl Endpoint {
    /// `name` is `[http[s]://]HOST:PORT`; without a scheme it uses TLS if `security` does. Credentials that come with TLS
    /// are not sent without it.
    pub(super) fn new(name: &str, security: &Security) -> anyhow::Result<Self> {
        let (scheme, address) = name.split_once("://").unwrap_or(("", name));
        let security = match (scheme.to_ascii_lowercase().as_str(), security.uses_tls()) {
            _ if name.contains('@') => bail!("an HTTP address cannot have credentials; use --user"),
            ("", _) | ("http", false) | ("https", true) => security.clone(),
            ("http", true) => Security::default(),
            ("https", false) => security.clone().with_tls(&TlsConfig::default())?,
            _ => bail!("invalid HTTP address {name:?}: expected [http[s]://]HOST:PORT"),
        };
        Ok(Self {
            name: name.to_owned(),
            address: address.trim_end_matches('/').to_owned(),
            security,
        })
    }

    pub(super) async fn ask(&self) -> anyhow::Result<Syncs> {
        let page = timeout(PATIENCE, self.page()).await.context("request timed out")??;
        Syncs::parse(&page).context("no fsync metrics")
    }

    async fn page(&self) -> anyhow::Result<String> {
        let mut stream = match self.security.open_stream(&self.address).await {
            Err(error) if error.is_retriable() => bail!("not reachable"),
            Err(Error::Unreachable { reason, .. }) => bail!(reason),
            stream => stream?,
        };
        let authorization = self.security.http_authorization().await?;
        let header =
            authorization.map(|value| format!("Authorization: {value}\r\n")).unwrap_or_default();
        let request = format!("GET /metrics HTTP/1.0\r\nHost: {}\r\n{header}\r\n", self.address);
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        let mut page = Vec::new();
        // Servers may close TLS without a close_notify.
        if let Err(error) = stream.take(PAGE_MAX).read_to_end(&mut page).await
            && error.kind() != ErrorKind::UnexpectedEof
        {
            return Err(error.into());
        }
        let page = String::from_utf8_lossy(&page).into_owned();
        match page.split(' ').nth(1) {
            Some("200") => Ok(page),
            Some("401") => bail!("authentication required"),
            Some("403") => bail!("no ACL allows Describe on the cluster"),
            _ => bail!("no metrics endpoint"),
        }
    }
}

impl Syncs {
    fn parse(page: &str) -> Option<Self> {
        let buckets = page.lines().filter_map(|line| {
            let bucket = line.strip_prefix(NAME)?.strip_prefix("_bucket{")?;
            let (bound, rest) = bucket.split_once("le=\"")?.1.split_once('"')?;
            let count = rest.split_once('}')?.1.trim().parse::<f64>().ok()?;
            // Counts are whole numbers, written as Prometheus writes all numbers.
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked")]
            let count = (count.is_finite() && count >= 0.0).then_some(count as u64)?;
            Some((bound.parse::<f64>().ok()?, count))
        });
        let mut buckets: Vec<_> = buckets.collect();
        buckets.sort_by(|a, b| a.0.total_cmp(&b.0));
        (!buckets.is_empty()).then_some(Self(buckets))
    }

    /// The syncs since an earlier look. A node that has started again since begins anew.
    pub(super) fn since(&self, earlier: &Self) -> Self {
        let is_same = self.0.len() == earlier.0.len();
        if !is_same || self.0.iter().zip(&earlier.0).any(|(now, then)| now.1 < then.1) {
            return self.clone();
        }
        Self(self.0.iter().zip(&earlier.0).map(|(now, then)| (now.0, now.1 - then.1)).collect())
    }

    pub(super) fn count(&self) -> u64 {
        self.0.last().map_or(0, |bucket| bucket.1)
    }

    /// The bound, in milliseconds, that this share of the syncs did not pass; `None` when there were none.
    pub(super) fn within_ms(&self, percent: u64) -> Option<f64> {
        let count = self.count();
        let wanted = (u128::from(count) * u128::from(percent)).div_ceil(100).max(1);
        let bucket = self.0.iter().find(|bucket| u128::from(bucket.1) >= wanted)?;
        Some(bucket.0 * 1000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::Syncs;

    const PAGE: &str = "HTTP/1.0 200 OK\r\n\r\n# HELP jangbu_engine_sync_duration_seconds x\n\
        jangbu_engine_sync_duration_seconds_bucket{le=\"0.001\"} 90\n\
        jangbu_engine_sync_duration_seconds_bucket{le=\"0.01\"} 99\n\
        jangbu_engine_sync_duration_seconds_bucket{le=\"+Inf\"} 100\n\
        jangbu_engine_sync_duration_seconds_count 100\n";

    #[test]
    fn bounds_are_read_from_the_page() {
        let syncs = Syncs::parse(PAGE).unwrap();
        assert_eq!(syncs.count(), 100);
        assert_eq!(syncs.within_ms(50), Some(1.0));
        assert_eq!(syncs.within_ms(99), Some(10.0));
        assert_eq!(syncs.within_ms(100), Some(f64::INFINITY));
        assert_eq!(Syncs::parse("HTTP/1.0 200 OK\r\n\r\nelse 1\n"), None);
    }

    #[test]
    fn only_what_came_since_counts_and_a_restart_begins_anew() {
        let then = Syncs(vec![(0.001, 10), (f64::INFINITY, 10)]);
        let now = Syncs(vec![(0.001, 10), (f64::INFINITY, 12)]);
        assert_eq!(now.since(&then).count(), 2);
        assert_eq!(now.since(&then).within_ms(50), Some(f64::INFINITY));
        assert_eq!(now.since(&now).within_ms(50), None);
        assert_eq!(then.since(&now), then);
    }
}

//! How long a node's syncs take, from the histogram on its metrics page.

use std::time::Duration;

use anyhow::{Context, bail};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const NAME: &str = "jangbu_engine_sync_duration_seconds";
/// A metrics page larger than this is none of jangbu's.
const PAGE_MAX: u64 = 16 << 20;
const PATIENCE: Duration = Duration::from_secs(2);

/// A histogram as Prometheus writes it: upper bounds in seconds and how many were at most that long, ascending.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Syncs(Vec<(f64, u64)>);

/// Asks a node's HTTP port.
pub(super) async fn ask(address: &str) -> anyhow::Result<Syncs> {
    let page = timeout(PATIENCE, page(address)).await.context("request timed out")??;
    Syncs::parse(&page).context("no fsync metrics")
}

async fn page(address: &str) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(address).await.context("not reachable")?;
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut page = String::new();
    stream.take(PAGE_MAX).read_to_string(&mut page).await?;
    if !page.lines().next().is_some_and(|status| status.contains(" 200")) {
        bail!("no metrics endpoint");
    }
    Ok(page)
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

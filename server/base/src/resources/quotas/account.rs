//! The quotas that refuse work while they are overdrawn: fetches, partition mutations and new connections.
//!
//! Invariants:
//! - Checking and charging are one step, so concurrent clients exceed the overdraft by at most one charge.
//! - Refused work is not charged.

use std::time::Duration;

use super::bucket::Bucket;
use super::{Kind, Quotas, Scope};

/// What a fetch may take beyond its part of the balance, so that throttled responses do not shrink to single batches.
const SLICE_S: f64 = 0.2;

/// The token bucket of one quota and scope.
#[derive(Debug)]
pub struct Account<'a> {
    pub(super) quotas: &'a Quotas,
    pub(super) kind: Kind,
    pub(super) scope: Scope,
    pub(super) limit: f64,
    pub(super) refusals: u32,
}

impl Account<'_> {
    /// The account for a client that was refused this many times in a row. Its overdraft grows with that, up to twice the
    /// usual one, so the client that has waited longest is served first.
    #[must_use]
    pub fn after_refusals(self, refusals: u32) -> Self {
        Self { refusals, ..self }
    }

    /// Charges `amount`, and returns the time until the quota is met again.
    ///
    /// # Errors
    /// When to retry, if the account is overdrawn.
    pub fn try_charge(&self, amount: f64) -> Result<Duration, Duration> {
        self.try_charge_at(amount, self.quotas.now_ms())
    }

    /// Charges `amount` even if the account is overdrawn, and returns the time until the quota is met again.
    pub fn charge(&self, amount: f64) -> Duration {
        self.with_bucket(self.quotas.now_ms(), |bucket| self.take(bucket, amount))
    }

    /// How much one fetch should read. It leaves half of the balance to concurrent fetches.
    ///
    /// # Errors
    /// As [`Self::try_charge`].
    pub fn allowance(&self) -> Result<f64, Duration> {
        self.allowance_at(self.quotas.now_ms())
    }

    fn try_charge_at(&self, amount: f64, now_ms: u64) -> Result<Duration, Duration> {
        self.with_bucket(now_ms, |bucket| self.check(bucket).map(|()| self.take(bucket, amount)))
    }

    fn allowance_at(&self, now_ms: u64) -> Result<f64, Duration> {
        self.with_bucket(now_ms, |bucket| {
            self.check(bucket)?;
            Ok(((-self.debt_s(bucket)).max(0.0) / 2.0 + SLICE_S) * self.limit)
        })
    }

    fn with_bucket<T>(&self, now_ms: u64, work: impl FnOnce(&mut Bucket) -> T) -> T {
        let mut buckets = self.quotas.buckets.lock();
        let bucket = buckets.of((self.kind, self.scope.clone()), now_ms, |it| it.is_full(now_ms));
        bucket.refill(self.limit, now_ms);
        work(bucket)
    }

    fn debt_s(&self, bucket: &Bucket) -> f64 {
        bucket.used_s() - self.kind.burst_s()
    }

    fn take(&self, bucket: &mut Bucket, amount: f64) -> Duration {
        bucket.take(amount);
        self.pause(self.debt_s(bucket))
    }

    fn check(&self, bucket: &Bucket) -> Result<(), Duration> {
        let refusals = f64::from(self.refusals);
        let overdraft_s = self.kind.overdraft_s() * (1.0 + refusals / (refusals + 10.0));
        let excess_s = self.debt_s(bucket) - overdraft_s;
        if excess_s <= 0.0 { Ok(()) } else { Err(self.pause(excess_s)) }
    }

    /// Rounded up to the protocol's milliseconds.
    fn pause(&self, seconds: f64) -> Duration {
        let pause = Duration::from_secs_f64((seconds.max(0.0) * 1e3).ceil() / 1e3);
        self.quotas.count(self.kind, pause.min(self.kind.pause_max()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(quotas: &Quotas, kind: Kind, limit: f64) -> Account<'_> {
        Account { quotas, kind, scope: Scope::default(), limit, refusals: 0 }
    }

    /// The bytes that each consumer of a backlog gets, if it fetches whenever its throttle ends.
    fn consume(consumers: usize, batch: f64, rate: f64, seconds: u32) -> Vec<f64> {
        let quotas = Quotas::default();
        let mut all = vec![(0_u64, 0, 0.0); consumers];
        loop {
            let (now_ms, refusals, read) =
                all.iter_mut().min_by_key(|(due_ms, ..)| *due_ms).unwrap();
            if *now_ms >= u64::from(seconds) * 1_000 {
                return all.into_iter().map(|(.., read)| read).collect();
            }
            let account = account(&quotas, Kind::Fetch, rate).after_refusals(*refusals);
            let charged = account.allowance_at(*now_ms).and_then(|allowed| {
                let bytes = (allowed / batch).floor().max(1.0) * batch;
                account.try_charge_at(bytes, *now_ms).inspect(|_| *read += bytes)
            });
            *refusals = if charged.is_ok() { 0 } else { *refusals + 1 };
            let (Ok(pause) | Err(pause)) = charged;
            assert!(pause <= Duration::from_secs(10), "{pause:?}");
            *now_ms += 1 + u64::try_from(pause.as_millis()).unwrap();
        }
    }

    #[test]
    fn consumers_share_a_quota_without_exceeding_it_or_starving() {
        let (rate, seconds) = (100_000.0, 2_000);
        for consumers in [1_u8, 2, 12, 40] {
            for batch in [100.0, 16_384.0, 300_000.0, 1_000_000.0] {
                let read = consume(consumers.into(), batch, rate, seconds);
                let (total, allowed) = (read.iter().sum::<f64>(), rate * f64::from(seconds));
                let case = format!("{consumers} consumers, batches of {batch}: {read:?}");
                assert!((allowed..allowed + 15.0 * rate + batch).contains(&total), "{case}");
                assert!(read.iter().all(|own| *own > total / f64::from(consumers) * 0.7), "{case}");
            }
        }
    }

    #[test]
    fn one_mutation_may_overdraw_and_the_next_waits_until_that_is_repaid() {
        let quotas = Quotas::default();
        let account = account(&quotas, Kind::Mutation, 2.0);
        assert_eq!(account.try_charge_at(22.0, 0), Ok(Duration::ZERO));
        assert_eq!(account.try_charge_at(100.0, 0), Ok(Duration::from_secs(50)));
        assert_eq!(account.try_charge_at(100.0, 20_000), Err(Duration::from_secs(30)));
        assert_eq!(account.try_charge_at(2.0, 50_000), Ok(Duration::from_secs(1)));
    }

    #[test]
    fn changing_a_quota_never_lengthens_a_debt() {
        let quotas = Quotas::default();
        let charge =
            |limit, amount| account(&quotas, Kind::Mutation, limit).try_charge_at(amount, 0);
        assert_eq!(charge(1e6, 1e7), Ok(Duration::ZERO));
        assert_eq!(charge(1.0, 101.0), Ok(Duration::from_secs(100)));
        assert_eq!(charge(100.0, 1.0), Ok(Duration::ZERO));
        assert!(charge(f64::MIN_POSITIVE, 1e9).unwrap() <= Duration::from_secs(3_600));
    }
}

//! The `consumer_byte_rate` quota of one Fetch or ShareFetch request.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::call::Call;
use jangbu_base::resources::quotas::{Account, Kind, as_number, at_most};
use jangbu_broker::Broker;

pub(super) struct FetchQuota<'a> {
    account: Option<Account<'a>>,
    /// Bytes, or the throttle time.
    allowance: Result<Option<f64>, Duration>,
    refusals: &'a AtomicU32,
}

impl<'a> FetchQuota<'a> {
    pub(super) fn of(broker: &'a Broker, call: &'a Call) -> Self {
        let refusals = &call.origin.refused_fetches;
        let account = broker.quota(Kind::Fetch, call.quota_client());
        let account =
            account.map(|account| account.after_refusals(refusals.load(Ordering::Relaxed)));
        Self { allowance: account.as_ref().map(Account::allowance).transpose(), account, refusals }
    }

    pub(super) fn is_overdrawn(&self) -> bool {
        self.allowance.is_err()
    }

    /// Lowers the request's `max_bytes` to the allowance.
    pub(super) fn limit(&self, max_bytes: i32) -> i32 {
        self.allowance.ok().flatten().map_or(max_bytes, |bytes| at_most(max_bytes, bytes.max(1.0)))
    }

    /// Charges the records of the response, and returns the throttle time.
    ///
    /// # Errors
    /// The throttle time, if the records must not be sent: clients that share the quota may have used it up during the read.
    pub(super) fn charge(self, bytes: usize) -> Result<Duration, Duration> {
        let charge = |account: Account<'_>| account.try_charge(as_number(bytes));
        let charged = self.allowance.and_then(|_| self.account.map_or(Ok(Duration::ZERO), charge));
        let refused = self.refusals.load(Ordering::Relaxed).saturating_add(1);
        self.refusals.store(charged.map_or(refused, |_| 0), Ordering::Relaxed);
        charged
    }
}

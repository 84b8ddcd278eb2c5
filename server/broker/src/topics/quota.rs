//! Charges the partitions that one request creates or deletes to its client's `controller_mutation_rate` (KIP-599).
//!
//! Invariant: a topic is charged after its validation, and not at all with `validate_only`.

use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;

use crate::Broker;
use crate::topics::Refusal;
use jangbu_base::resources::quotas::{Account, Client, Kind, as_number};

/// The mutation quota of one request.
#[derive(Debug)]
pub struct MutationQuota<'a> {
    account: Option<Account<'a>>,
    is_strict: bool,
    throttled_until: Option<Instant>,
}

impl<'a> MutationQuota<'a> {
    /// A strict quota refuses topics while it is overdrawn. Otherwise it only throttles, for clients that predate the error.
    pub fn new(broker: &'a Broker, client: Client<'_>, is_strict: bool) -> Self {
        Self { account: broker.quota(Kind::Mutation, client), is_strict, throttled_until: None }
    }

    /// Charges one topic.
    ///
    /// # Errors
    /// THROTTLING_QUOTA_EXCEEDED.
    pub fn charge(&mut self, partitions: usize) -> Result<(), Refusal> {
        let Some(account) = &self.account else { return Ok(()) };
        if !self.is_strict {
            self.throttled_until = Some(Instant::now() + account.charge(as_number(partitions)));
        } else if let Err(pause) = account.try_charge(as_number(partitions)) {
            self.throttled_until = Some(Instant::now() + pause);
            let text = "the controller_mutation_rate quota is exceeded";
            let text = format!("{text}; retry in {} s", pause.as_secs() + 1);
            return Err(Refusal::new(ResponseError::ThrottlingQuotaExceeded, text));
        }
        Ok(())
    }

    /// The throttle time of the response.
    pub fn pause(&self) -> Duration {
        self.throttled_until.map_or(Duration::ZERO, |end| end.duration_since(Instant::now()))
    }
}

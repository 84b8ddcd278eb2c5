//! Counts the time that a request takes against its client's `request_percentage` quota, where quotas are set.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::protocol::StrBytes;

use crate::call::{Call, Response};
use jangbu_base::resources::quotas::{Client, Kind, Table};
use jangbu_base::security::principal::Principal;
use jangbu_broker::Broker;

/// The meter of one request; empty if no quota is set.
pub(super) struct Metered(Option<Account>);

struct Account {
    broker: Arc<Broker>,
    table: Arc<Table>,
    principal: Principal,
    client_id: Option<StrBytes>,
}

impl Metered {
    pub(super) fn new(broker: &Arc<Broker>, call: &Call) -> Self {
        Self(broker.quotas_set().map(|table| Account {
            broker: Arc::clone(broker),
            table,
            principal: call.origin.principal.clone(),
            client_id: call.client_id.clone(),
        }))
    }

    /// Runs `work` and adds its duration to `spent`, if there is a quota.
    pub(super) fn add_time<T>(&self, spent: &mut Duration, work: impl FnOnce() -> T) -> T {
        let begun = self.0.as_ref().map(|_| Instant::now());
        let result = work();
        *spent += begun.map_or(Duration::ZERO, |begun| begun.elapsed());
        result
    }

    /// The response, after which the connection rests if its client has taken too much time.
    pub(super) fn charge(&self, response: Option<Response>, spent: Duration) -> Option<Response> {
        let Some(Account { broker, table, principal, client_id }) = &self.0 else {
            return response;
        };
        let client =
            Client { user: principal.name(), id: client_id.as_deref().unwrap_or_default() };
        let percent_seconds = spent.as_secs_f64() * 100.0;
        let pause = broker.quotas.charge(table, Kind::Request, client, percent_seconds);
        match response {
            None if pause.is_zero() => None,
            None => Some(Response::silent(pause)),
            Some(response) => Some(response.resting(pause)),
        }
    }
}

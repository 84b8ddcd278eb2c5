//! Enforces client quotas on HTTP producers, on the node that receives their requests.
//!
//! The Kafka port mutes the connection of a client that has exceeded its quota. HTTP clients open new connections freely,
//! so here the pause belongs to the quota's scope, and every request in that scope waits for its end.
//!
//! Not here: measuring rates (`resources/quotas.rs`).

use std::collections::HashMap;
use std::time::Duration;

use jangbu_panics::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use crate::v1::context::Context;
use crate::v1::error::ApiError;
use jangbu_base::resources::descriptors::Descriptors;
use jangbu_base::resources::quotas::{Client, Kind, Quotas, Scope, Table, as_number};

/// A request that would have to wait longer is refused.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// How soon a waiting request notices a changed quota.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Scopes with a pause; further ones share one.
const SCOPES_MAX: usize = 10_000;

/// The pauses of throttled clients.
#[derive(Debug)]
pub(super) struct Throttle {
    pauses: Mutex<Pauses>,
    /// Waiting requests may take an eighth of the port's connections.
    waiters: Semaphore,
}

/// The end of each pause, and the limit that it was computed for.
#[derive(Debug, Default)]
struct Pauses(HashMap<(Kind, Scope), (Instant, f64)>);

impl Default for Throttle {
    fn default() -> Self {
        let waiters = Semaphore::new(Descriptors::of_process().http().div_ceil(8));
        Self { pauses: Mutex::default(), waiters }
    }
}

impl Throttle {
    /// Waits until the caller has no pause, and charges it `bytes`.
    ///
    /// # Errors
    /// 429 if the wait is too long, or too many requests wait.
    pub(super) async fn admit(&self, context: &Context, bytes: usize) -> Result<(), ApiError> {
        let (broker, client) = (&context.broker, context.client());
        let (deadline, mut waiter) = (Instant::now() + WAIT_MAX, None);
        while let Some(table) = broker.quotas_set() {
            let now = Instant::now();
            let Err(end) = self.pauses.lock().admit(&broker.quotas, &table, client, bytes, now)
            else {
                break;
            };
            waiter = waiter.or_else(|| self.waiters.try_acquire().ok());
            if end > deadline || waiter.is_none() || broker.draining.is_cancelled() {
                return Err(ApiError::throttled(end - now));
            }
            sleep_until(end.min(now + CHECK_INTERVAL)).await;
        }
        Ok(())
    }

    /// Charges thread time against `request_percentage`.
    pub(super) fn charge_time(&self, context: &Context, spent: Duration) {
        let Some(table) = context.broker.quotas_set() else { return };
        let charge = (Kind::Request, spent.as_secs_f64() * 100.0);
        let (quotas, now) = (&context.broker.quotas, Instant::now());
        self.pauses.lock().charge(quotas, &table, context.client(), charge, now);
    }
}

impl Pauses {
    /// Charges `bytes`, or returns the end of the client's pause.
    fn admit(
        &mut self,
        quotas: &Quotas,
        table: &Table,
        client: Client<'_>,
        bytes: usize,
        now: Instant,
    ) -> Result<(), Instant> {
        let ends = [Kind::Produce, Kind::Request].map(|kind| self.end(table, kind, client, now));
        if let Some(end) = ends.into_iter().flatten().max() {
            return Err(end);
        }
        if bytes > 0 {
            self.charge(quotas, table, client, (Kind::Produce, as_number(bytes)), now);
        }
        Ok(())
    }

    /// A change of the quota ends its pause.
    fn end(&self, table: &Table, kind: Kind, client: Client<'_>, now: Instant) -> Option<Instant> {
        let (limit, scope) = table.find(kind, client.user, client.id)?;
        let (end, computed_for) = self.0.get(&self.key(kind, scope))?;
        (*end > now && computed_for.total_cmp(&limit).is_eq()).then_some(*end)
    }

    fn charge(
        &mut self,
        quotas: &Quotas,
        table: &Table,
        client: Client<'_>,
        (kind, amount): (Kind, f64),
        now: Instant,
    ) {
        let pause = quotas.charge(table, kind, client, amount);
        if !pause.is_zero()
            && let Some((limit, scope)) = table.find(kind, client.user, client.id)
        {
            if self.0.len() >= SCOPES_MAX {
                self.0.retain(|_, (end, _)| *end > now);
            }
            let key = self.key(kind, scope);
            self.0.insert(key, (now + pause, limit));
        }
    }

    fn key(&self, kind: Kind, scope: Scope) -> (Kind, Scope) {
        let own = (kind, scope);
        let has_capacity = self.0.len() < SCOPES_MAX || self.0.contains_key(&own);
        if has_capacity { own } else { (kind, Scope::default()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_base::resources::quotas::{Entity, Name};

    fn per_user(limit: f64) -> Table {
        let mut table = Table::default();
        table.set(
            Entity { user: Some(Name::Default), client: None, ip: None },
            Kind::Produce,
            Some(limit),
        );
        table
    }

    #[test]
    fn a_pause_holds_every_request_of_its_user_until_it_ends_or_the_quota_changes() {
        let (quotas, mut pauses, now) = (Quotas::default(), Pauses::default(), Instant::now());
        let mut admit = |limit, user, bytes, at| {
            pauses.admit(&quotas, &per_user(limit), Client { user, id: "c" }, bytes, at)
        };
        assert_eq!(admit(100.0, "alice", 100_000, now), Ok(()));
        let end = admit(100.0, "alice", 1, now).unwrap_err();
        assert!(end > now + Duration::from_secs(900));
        assert_eq!(admit(100.0, "alice", 1, now + Duration::from_secs(60)), Err(end));
        assert_eq!(admit(100.0, "bob", 1, now), Ok(()));
        assert_eq!(admit(100.0, "alice", 0, end), Ok(()));
        assert_eq!(admit(1e9, "alice", 1, now), Ok(()));
    }
}

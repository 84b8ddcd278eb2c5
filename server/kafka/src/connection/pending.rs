//! The requests of one connection that have been submitted and wait for their commit.
//!
//! Only the oldest is polled, since no later response can leave before it. Requests that commit together therefore share one
//! wake-up and one timer.

use std::collections::VecDeque;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use tokio::sync::OwnedSemaphorePermit;

use super::Completed;
use super::metered::Metered;
use crate::call::Response;
use jangbu_base::protocol::Key;
use jangbu_broker::Broker;

/// What is counted and released when a request gets a response.
pub(super) struct Ticket {
    pub(super) key: Key,
    pub(super) begun: Instant,
    pub(super) metered: Metered,
    /// The handler's time so far.
    pub(super) spent: Duration,
    pub(super) permit: Option<OwnedSemaphorePermit>,
}

impl Ticket {
    pub(super) fn complete(self, broker: &Broker, response: Option<Response>) -> Completed {
        let response = self.metered.charge(response, self.spent);
        let codes = response.as_ref().map_or(&[][..], Response::error_codes);
        broker.metrics.count_response(self.key, self.begun, codes);
        (response, self.permit)
    }
}

/// Bounded by the connection's pipeline.
#[derive(Default)]
pub(super) struct Pending(VecDeque<(Ticket, BoxFuture<'static, Option<Response>>)>);

impl Pending {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn push(&mut self, ticket: Ticket, response: BoxFuture<'static, Option<Response>>) {
        self.0.push_back((ticket, response));
    }

    /// Removes the oldest request once it is complete. Pending while there is none.
    pub(super) fn poll_next(
        &mut self,
        broker: &Broker,
        context: &mut Context<'_>,
    ) -> Poll<Completed> {
        let Some((ticket, response)) = self.0.front_mut() else { return Poll::Pending };
        let polled = ticket.metered.add_time(&mut ticket.spent, || response.as_mut().poll(context));
        let response = ready!(polled);
        let (ticket, _) = self.0.pop_front().expect("it was just polled");
        Poll::Ready(ticket.complete(broker, response))
    }
}

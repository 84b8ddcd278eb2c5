//! Takes the dead letters of share groups to their topic's leader, as the records of an HTTP request are taken.
//!
//! It uses only peer connections, so it also works with the HTTP API turned off.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::append::{Author, Failure};
use super::deliver::deliver;
use crate::v1::context::{Context, Services};
use jangbu_broker::Broker;
use jangbu_broker::topics::Refusal;
use jangbu_coordinator::Coordinators;
use jangbu_coordinator::share::dead_letters::Writer;
use jangbu_ingest::batches::Batch;

#[derive(Debug)]
struct Relaying {
    broker: Arc<Broker>,
    /// They own this writer.
    coordinators: Weak<Coordinators>,
    services: Arc<Services>,
}

pub(crate) fn install(context: Context) {
    let Context { broker, coordinators, services, .. } = context;
    let writer = Relaying { broker, coordinators: Arc::downgrade(&coordinators), services };
    coordinators.shares.dead_letters.set_writer(Box::new(writer));
}

impl Writer for Relaying {
    fn append(
        &self,
        topic: Uuid,
        partition: i32,
        batches: Vec<Bytes>,
    ) -> BoxFuture<'_, Vec<Result<(), Refusal>>> {
        let batches: Vec<_> =
            batches.into_iter().map(|bytes| Batch { partition, records: 0..0, bytes }).collect();
        Box::pin(async move {
            let Some(coordinators) = self.coordinators.upgrade() else {
                let stopped =
                    Refusal::new(ResponseError::BrokerNotAvailable, "the node has stopped");
                return vec![Err(stopped); batches.len()];
            };
            let context = Context::anonymous(&self.broker, &coordinators, &self.services);
            let outcomes = deliver(&context, Author::DeadLetters, topic, &batches).await;
            outcomes.into_iter().map(|outcome| outcome.map(drop).map_err(refusal)).collect()
        })
    }
}

fn refusal(Failure { error, culprits }: Failure) -> Refusal {
    let message = culprits.first().map_or(error.message(), |(_, reason)| reason.as_str());
    Refusal::new(error.kafka_error().unwrap_or(ResponseError::RequestTimedOut), message)
}

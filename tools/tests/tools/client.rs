//! The client crate against a real broker: a node that each test starts, or whichever broker `BOOTSTRAP` names.
//!
//!     BOOTSTRAP=127.0.0.1:9092 make test-one TEST=client::     (for instance Kafka)
//!
//! Every test has topics and groups of its own, so that a broker can be used again.

mod admin;
mod calls;
mod cancellation;
mod consume;
mod consumer_groups;
mod examples;
mod failover;
mod fetch_sessions;
mod fixture;
mod groups;
mod no_limits;
mod no_skips;
mod processing;
mod produce;
mod service;
mod share;
mod status;
mod stream_transactions;
mod telemetry;
mod testing;
mod topics;
mod transactional_producer;
mod transactions;
mod typed;

use fixture::{acknowledged, committed, fill, number, numbers, read, reader, seek_to_end};

use crate::harness::{Broker, PATIENCE};

//! When a client of either port reads its response too slowly.

use std::time::Duration;

use crate::Broker;

/// A client whose response cannot be spilled must read so many bytes in so much time, while others wait for memory.
pub const PROGRESS_BYTES: usize = 1 << 20;
const PROGRESS_TIME: Duration = Duration::from_secs(5);

/// The interval at which the progress of a client is checked whose response is not spilled.
pub fn progress_time(broker: &Broker) -> Duration {
    PROGRESS_TIME.min(Duration::from_millis(broker.config.request_arrival_ms))
}

/// Whether a client that read `taken` bytes in that interval holds memory that others wait for.
pub fn holds_up(broker: &Broker, taken: usize) -> bool {
    taken < PROGRESS_BYTES && broker.response_memory.is_wanted()
}

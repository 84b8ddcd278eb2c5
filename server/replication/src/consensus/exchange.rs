//! The requests between replicas, on either replication path: their encoding, flow control and transport, and the router that
//! delivers them to a replica.

pub(super) mod appends;
pub(super) mod beats;
pub(super) mod chunks;
pub(super) mod disks;
pub(super) mod outbound;
pub(super) mod remote;
pub(super) mod responder;
pub(super) mod router;
pub(super) mod space;
pub(super) mod staging;
pub(super) mod supervision;
pub(super) mod throttle;
pub(super) mod transport;
pub(super) mod window;
pub(super) mod wire;

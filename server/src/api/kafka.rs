//! The Kafka port: `listener` accepts, `connection` reads and writes, `dispatch` picks one of the `handlers`.

mod access;
pub(crate) mod call;
pub(crate) mod connection;
pub(crate) mod dispatch;
pub(crate) mod handlers;
pub(crate) mod listener;
mod origin;
pub(crate) mod starting;

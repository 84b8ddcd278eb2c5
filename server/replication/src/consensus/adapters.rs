//! openraft's traits on jangbu's parts: the log store, the state machine and the network, and the instance that runs on them.

pub(super) mod config;
pub(super) mod instance;
pub(super) mod log_store;
pub(super) mod network;
pub(super) mod patience;
pub(super) mod reading;
pub(super) mod state_machine;
pub(super) mod tail;
pub(super) mod transfer;

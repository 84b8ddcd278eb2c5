//! What all Raft instances of a node share to send to other nodes.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::beats::Beats;
use super::disks::Disks;
use super::throttle::Throttle;
use super::transport::Transport;
use super::window::Windows;
use crate::repair::Repairs;

#[derive(Debug)]
pub(crate) struct Outbound {
    pub(crate) transport: Transport,
    pub(crate) beats: Arc<Beats>,
    pub(crate) windows: Arc<Windows>,
    pub(crate) throttle: Arc<Throttle>,
    /// Counts the streams of compacted batches that are sent from here.
    pub(crate) streams: AtomicU64,
    /// Bytes of compacted batches sent to replicas that lacked them.
    pub(crate) compacted_bytes: AtomicU64,
    pub(crate) disks: Arc<Disks>,
    pub(crate) repairs: Arc<Repairs>,
}

impl Outbound {
    pub(crate) fn new(transport: Transport) -> Self {
        Self {
            beats: Arc::new(Beats::new(transport.clone())),
            transport,
            windows: Arc::default(),
            throttle: Arc::default(),
            streams: AtomicU64::default(),
            compacted_bytes: AtomicU64::default(),
            disks: Arc::default(),
            repairs: Arc::default(),
        }
    }
}

//! What the operating system gives one process: sockets, threads and a disk.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use jangbu_engine::Stepper;
use jangbu_server::simulation::{Host, Listener, Socket};
use tokio::sync::Notify;

use crate::network::{self, Port};

/// Small, because the engine sizes its memtables and preallocated files by it.
const VOLUME_BYTES: u64 = 512 << 20;

#[derive(Debug, Default)]
pub(super) struct SimulatedHost {
    pub id: i32,
    pub engine: Arc<Stepper>,
    pub synced: Notify,
    pub is_full: AtomicBool,
}

impl Host for SimulatedHost {
    fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(Port::bind(address)?))
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async move { Ok(Box::new(network::connect_from(self.id, address).await?) as _) })
    }

    fn run_blocking<'a>(&'a self, work: Box<dyn FnOnce() + Send + 'a>) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            wait_for_cpu().await;
            let waits = self.engine.waits();
            work();
            if self.engine.waits() > waits {
                self.synced.notified().await;
            }
            wait_for_cpu().await;
        })
    }

    fn volume(&self) -> (u64, u64) {
        (VOLUME_BYTES, if self.is_full.load(Ordering::Relaxed) { 0 } else { VOLUME_BYTES })
    }
}

async fn wait_for_cpu() {
    let ms = match rand::random::<u8>() {
        0 => 40,
        1..48 => 1,
        _ => return,
    };
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

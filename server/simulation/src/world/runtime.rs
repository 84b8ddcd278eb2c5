//! The tasks and timers of one process.
//!
//! Each process has a turmoil simulation of its own, because turmoil can neither pause one of its hosts nor skip an idle one.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::Handle;

use crate::system::{now_ms, set_now_ms};

/// A process without I/O runs this often, so its timers fire up to this late.
const TIMER_SLACK_MS: u64 = 5;

pub(super) struct Runtime<T> {
    sim: turmoil::Sim<'static>,
    handle: Rc<OnceCell<Handle>>,
    output: Rc<Cell<Option<T>>>,
    /// What tokio's clock shows.
    clock_ms: u64,
}

impl<T: 'static> Runtime<T> {
    /// Starts `main`, and runs its first millisecond.
    pub(super) fn start(main: impl Future<Output = T> + 'static) -> Self {
        let now = now_ms();
        // turmoil advances a new runtime by 1 ms, after which its clock must equal the system's.
        set_now_ms(now - 1);
        let mut sim =
            turmoil::Builder::new().simulation_duration(Duration::MAX).rng_seed(0).build();
        let (handle, output) = (Rc::new(OnceCell::new()), Rc::new(Cell::new(None)));
        let (own_handle, own_output) = (Rc::clone(&handle), Rc::clone(&output));
        sim.client("process", async move {
            own_handle.get_or_init(Handle::current);
            own_output.set(Some(main.await));
            Ok(())
        });
        set_now_ms(now);
        let mut runtime = Self { sim, handle, output, clock_ms: now };
        runtime.run();
        runtime
    }

    /// Whether it is time to look at the timers.
    pub(super) fn is_due(&self, now: u64) -> bool {
        now + 1 >= self.clock_ms + TIMER_SLACK_MS
    }

    /// Runs every task until it waits. Returns the result of `main` once that has ended.
    pub(super) fn step(&mut self) -> Option<T> {
        self.run();
        self.output.take()
    }

    fn run(&mut self) {
        let Some(behind) = now_ms().checked_sub(self.clock_ms) else { return };
        if let Some(handle) = self.handle.get().filter(|_| behind > 0) {
            let _entered = handle.enter();
            // The first poll moves the clock.
            tokio::time::advance(Duration::from_millis(behind)).now_or_never();
        }
        // The only error is a panic, which the panic hook reports.
        let _ = self.sim.step();
        self.clock_ms = now_ms() + 1;
    }

    /// Drops every task.
    pub(super) fn kill(self) {
        // Destructors may spawn.
        let _entered = self.handle.get().map(Handle::enter);
        drop(self.sim);
    }
}

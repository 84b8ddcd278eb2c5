//! Limits the bytes in flight in one direction to what the link carries in a few seconds.
//!
//! So transfers end one after another on a slow link, instead of all of them crawling, and a fast link is filled within a few round trips.
//!
//! Invariant: transfers are admitted in the order of their arrival, and one is always admitted, whatever its size.

use std::sync::Arc;
use std::time::Duration;

use jangbu_panics::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

const BYTES_MIN: u64 = 1 << 20;
const BYTES_INITIAL: u64 = 4 << 20;
const BYTES_MAX: u64 = 1 << 30;
/// The window grows after a transfer that takes less than this, and halves after one that takes twice as long.
const QUICK: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub(super) struct Window {
    state: Mutex<State>,
    /// Held by the first transfer that waits.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
}

#[derive(Debug)]
struct State {
    bytes: u64,
    in_flight: u64,
    /// How often the link has stood still.
    stalls: u64,
    advanced: Option<Instant>,
}

/// The share of one transfer, until it is dropped.
pub(super) struct Share {
    window: Arc<Window>,
    bytes: u64,
    began: Instant,
    /// Only a window that is used says something about a larger one.
    is_limited: bool,
}

impl Window {
    pub(super) fn new() -> Arc<Self> {
        let state =
            Mutex::new(State { bytes: BYTES_INITIAL, in_flight: 0, stalls: 0, advanced: None });
        Arc::new(Self { state, turn: tokio::sync::Mutex::new(()), freed: Notify::new() })
    }

    pub(super) fn bytes(&self) -> u64 {
        self.state.lock().bytes
    }

    /// Waits for capacity. `None` if the link has stood still meanwhile.
    pub(super) async fn admit(self: Arc<Self>, bytes: u64) -> Option<Share> {
        let stalls = self.state.lock().stalls;
        let _turn = self.turn.lock().await;
        loop {
            {
                let mut state = self.state.lock();
                if state.stalls != stalls {
                    return None;
                }
                if state.in_flight == 0 || state.in_flight + bytes <= state.bytes {
                    state.in_flight += bytes;
                    let (window, is_limited) =
                        (Arc::clone(&self), 2 * state.in_flight >= state.bytes);
                    return Some(Share { window, bytes, began: Instant::now(), is_limited });
                }
            }
            self.freed.notified().await;
        }
    }

    /// Notes that some transfer has moved bytes.
    pub(super) fn advance(&self) {
        self.state.lock().advanced = Some(Instant::now());
    }

    pub(super) fn has_advanced_within(&self, time: Duration) -> bool {
        self.state.lock().advanced.is_some_and(|at| at.elapsed() < time)
    }

    /// Notes a transfer that has timed out after `idle`. If no other has advanced meanwhile, those that wait fail with it.
    pub(super) fn time_out(&self, idle: Duration) {
        let is_stalled = !self.has_advanced_within(idle);
        let mut state = self.state.lock();
        (state.bytes, state.stalls) = (BYTES_MIN, state.stalls + u64::from(is_stalled));
    }
}

impl Share {
    /// Ends a transfer that has succeeded.
    pub(super) fn complete(self) {
        let (took, mut state) = (self.began.elapsed(), self.window.state.lock());
        state.advanced = Some(Instant::now());
        if took >= 2 * QUICK {
            state.bytes = (state.bytes / 2).max(BYTES_MIN);
        } else if took < QUICK && self.is_limited {
            state.bytes = (state.bytes + self.bytes).min(BYTES_MAX);
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.window.state.lock().in_flight -= self.bytes;
        self.window.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Sends 200 transfers of 1 MiB over a link that they share. Returns the longest time of one, and the time of all.
    async fn send(bytes_per_s: u64, latency: Duration) -> (Duration, Duration) {
        let (window, link, began) = (Window::new(), &tokio::sync::Mutex::new(()), Instant::now());
        let transfer = async |window: Arc<Window>| {
            let share = window.admit(MIB).await.unwrap();
            for _ in 0..16 {
                let _busy = link.lock().await;
                sleep(Duration::from_micros(1_000_000 * MIB / 16 / bytes_per_s)).await;
            }
            sleep(latency).await;
            let took = share.began.elapsed();
            share.complete();
            took
        };
        let times = join_all((0..200).map(|_| transfer(Arc::clone(&window)))).await;
        (times.into_iter().max().unwrap(), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn transfers_stay_short_on_a_slow_link_and_fill_a_fast_one() {
        let (longest, all) = send(625_000, Duration::from_millis(50)).await;
        assert!(longest < 3 * QUICK && all < Duration::from_secs(350), "{longest:?} {all:?}");
        let (_, all) = send(60 * MIB, Duration::from_secs(1)).await;
        assert!(all < Duration::from_secs(15), "{all:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_transfers_fail_only_if_the_whole_link_stands_still() {
        for has_advanced in [true, false] {
            let window = Window::new();
            let hung = Arc::clone(&window).admit(BYTES_INITIAL).await;
            let waiting = tokio::spawn(Arc::clone(&window).admit(MIB));
            sleep(QUICK).await;
            if has_advanced {
                window.advance();
            }
            window.time_out(QUICK);
            drop(hung);
            assert_eq!(waiting.await.unwrap().is_some(), has_advanced);
        }
    }
}

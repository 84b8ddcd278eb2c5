//! Bounds the bytes of appends that are on their way to one node, over all groups and both replication paths.
//!
//! Credit is taken before the log is read, and returned when the response arrives or the connection ends. The limit follows the
//! link: it grows while responses are prompt, and shrinks while they queue, so that a thin link holds 1 to 3 s of data.
//!
//! Invariant: each [`Path`] can always use half of the limit. So at most 1.5 times the limit and two appends are outstanding.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jangbu_panics::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::mutation::{self, Mutation};

const LIMIT_MIN: usize = 128 << 10;
const LIMIT_FIRST: usize = 256 << 10;
const LIMIT_MAX: usize = 24 << 20;
/// Payload bytes of one append, unless a single entry is larger.
pub(crate) const APPEND_BYTES_MAX: usize = 1 << 20;
/// A response counts as prompt within this time, plus two idle round trips and four of the follower's syncs.
const QUEUE_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Path {
    Instance,
    Quiesced,
}

#[derive(Debug)]
struct State {
    limit: usize,
    /// By [`Path`].
    used: [usize; 2],
    /// The fastest response on this connection.
    round_trip: Option<Duration>,
}

impl Default for State {
    fn default() -> Self {
        Self { limit: LIMIT_FIRST, used: [0; 2], round_trip: None }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Window {
    state: Mutex<State>,
    /// Instances wait in the order of their arrival.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
}

impl Window {
    /// Credit for one append, if there is any.
    pub(crate) fn try_take(self: &Arc<Self>, path: Path) -> Option<Credit> {
        let mut state = self.state.lock();
        let has_capacity = state.used[0] + state.used[1] < state.limit
            || state.used[path as usize] < state.limit / 2
            || mutation::is_on(Mutation::UnboundedWindow);
        let bytes = has_capacity.then(|| APPEND_BYTES_MAX.min(state.limit / 2))?;
        state.used[path as usize] += bytes;
        Some(Credit { window: Arc::clone(self), path, bytes, since: Instant::now() })
    }

    /// Waits for the credit of a Raft instance.
    pub(crate) async fn take(self: &Arc<Self>) -> Credit {
        let _turn = self.turn.lock().await;
        loop {
            match self.try_take(Path::Instance) {
                Some(credit) => return credit,
                None => self.freed.notified().await,
            }
        }
    }

    /// Forgets the rate, because the next connection may be slower.
    pub(crate) fn restart(&self) {
        let mut state = self.state.lock();
        (state.limit, state.round_trip) = (state.limit.min(LIMIT_FIRST), None);
    }
}

/// A share of a window. Dropping it returns it.
#[derive(Debug)]
pub(crate) struct Credit {
    window: Arc<Window>,
    path: Path,
    bytes: usize,
    since: Instant,
}

impl Credit {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets the size of the append, which is sent now.
    pub(crate) fn send(&mut self, bytes: usize) {
        self.resize(bytes);
        self.since = Instant::now();
    }

    /// Separate credit for a frame of `bytes`, which is sent now.
    pub(crate) fn split(&self, bytes: usize) -> Self {
        let (window, since) = (Arc::clone(&self.window), Instant::now());
        let mut share = Self { window, path: self.path, bytes: 0, since };
        share.resize(bytes);
        share
    }

    fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        let mut state = self.window.state.lock();
        assert!(before <= state.used[self.path as usize], "only taken credit is returned");
        state.used[self.path as usize] = state.used[self.path as usize] - before + bytes;
        if bytes < before {
            self.window.freed.notify_one();
        }
    }

    /// The append has its response, from a follower whose syncs take `sync_latency`.
    pub(crate) fn confirm(self, sync_latency: Duration) {
        let (elapsed, mut state) = (self.since.elapsed(), self.window.state.lock());
        let idle = state.round_trip.unwrap_or_default();
        if elapsed > QUEUE_TIME + 2 * idle + 4 * sync_latency {
            state.limit = state.limit.saturating_sub(self.bytes).max(LIMIT_MIN);
        } else if 2 * (state.used[0] + state.used[1]) >= state.limit {
            state.limit = (state.limit + self.bytes).min(LIMIT_MAX);
        }
        debug_assert!((LIMIT_MIN..=LIMIT_MAX).contains(&state.limit), "the limit is bounded");
        if elapsed <= QUEUE_TIME {
            state.round_trip = Some(state.round_trip.map_or(elapsed, |known| known.min(elapsed)));
        }
    }

    /// The append's connection has ended.
    pub(crate) fn lose(self) {
        self.window.restart();
    }
}

impl Drop for Credit {
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// The windows of each node: one for its partitions, and one for the metadata.
#[derive(Debug, Default)]
pub(crate) struct Windows(Mutex<BTreeMap<(i32, bool), Arc<Window>>>);

impl Windows {
    pub(crate) fn of(&self, node: i32, is_metadata: bool) -> Arc<Window> {
        Arc::clone(self.0.lock().entry((node, is_metadata)).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fills the window, and confirms everything after `latency`. Returns the bytes that were outstanding.
    async fn round(window: &Arc<Window>, latency: Duration) -> usize {
        let credits: Vec<_> = std::iter::from_fn(|| window.try_take(Path::Instance)).collect();
        tokio::time::advance(latency).await;
        let bytes = credits.iter().map(Credit::bytes).sum();
        credits.into_iter().for_each(|credit| credit.confirm(Duration::ZERO));
        bytes
    }

    #[tokio::test(start_paused = true)]
    async fn the_limit_follows_the_link_within_its_bounds() {
        let window = Arc::<Window>::default();
        for (latency_ms, limit) in [(10, LIMIT_MAX), (3000, LIMIT_MIN)] {
            let mut outstanding = 0;
            for _ in 0..30 {
                outstanding = round(&window, Duration::from_millis(latency_ms)).await;
            }
            assert_eq!(outstanding, limit);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn neither_path_starves_the_other() {
        let window = Arc::<Window>::default();
        let mut large = window.try_take(Path::Instance).unwrap();
        large.send(100 << 20);
        assert!(window.try_take(Path::Instance).is_none());
        let share: Vec<_> = std::iter::from_fn(|| window.try_take(Path::Quiesced)).collect();
        assert_eq!(share.iter().map(Credit::bytes).sum::<usize>(), LIMIT_FIRST / 2);
        let (credit, ()) = tokio::join!(window.take(), async { drop(large) });
        assert_eq!(credit.bytes(), LIMIT_FIRST / 2);
    }

    #[test]
    #[should_panic(expected = "only taken credit is returned")]
    fn returning_more_credit_than_was_taken_panics() {
        let mut credit = Arc::<Window>::default().try_take(Path::Instance).unwrap();
        credit.bytes += 1;
        drop(credit);
    }
}

//! How far one mirrored partition is behind its source. Pure: the time is an argument.
//!
//! The lag in time is the age of the newest observation of the source that the mirror has fully copied.

use std::sync::Arc;
use std::time::Duration;

use jangbu_panics::sync::Mutex;
use tokio::time::Instant;

/// When a fetch session last had a response. Silence about a partition means that it has not changed.
pub(crate) type Contact = Arc<Mutex<Instant>>;

/// A session responds at least this often, so a shorter silence is no lag.
const SILENCE: Duration = Duration::from_millis(1500);

#[derive(Debug)]
pub(crate) struct Progress {
    /// The offset below which everything is committed, with the source's log start.
    end: i64,
    pub(crate) source_end: Option<i64>,
    caught_up: Instant,
    pub(crate) has_caught_up: bool,
    /// The oldest end of the source that is not reached yet.
    target: Option<(Instant, i64)>,
    /// Set while the partition is fetched and verified.
    contact: Option<Contact>,
    pub(crate) error: String,
}

impl Progress {
    pub(crate) fn new(end: i64, now: Instant) -> Self {
        let error = String::new();
        Self {
            end,
            source_end: None,
            caught_up: now,
            has_caught_up: false,
            target: None,
            contact: None,
            error,
        }
    }

    pub(crate) fn is_verified(&self) -> bool {
        self.contact.is_some()
    }

    pub(crate) fn end(&self) -> i64 {
        self.end
    }

    /// When it was last known to have everything.
    fn current_at(&self) -> Instant {
        let is_level = self.source_end.is_some_and(|source_end| self.end >= source_end);
        let contact = self.contact.as_ref().filter(|_| is_level);
        contact.map_or(self.caught_up, |contact| self.caught_up.max(*contact.lock()))
    }

    pub(crate) fn lag(&self, now: Instant) -> Duration {
        let lag = now.saturating_duration_since(self.current_at());
        let is_level = self.is_verified() && self.source_end <= Some(self.end);
        if is_level && lag < SILENCE { Duration::ZERO } else { lag }
    }

    /// The source ends at `source_end` now.
    pub(crate) fn observe(&mut self, source_end: i64, now: Instant) {
        self.caught_up = self.current_at();
        self.source_end = Some(source_end);
        self.target.get_or_insert((now, source_end));
        self.advance(self.end);
    }

    pub(crate) fn advance(&mut self, end: i64) {
        self.end = end;
        if let Some((at, _)) = self.target.take_if(|(_, target)| *target <= end) {
            (self.caught_up, self.has_caught_up) = (self.caught_up.max(at), true);
        }
    }

    pub(crate) fn connect(&mut self, contact: &Contact) {
        self.contact.get_or_insert_with(|| Arc::clone(contact));
        self.error.clear();
    }

    pub(crate) fn disconnect(&mut self, error: String) {
        self.caught_up = self.current_at();
        (self.contact, self.error) = (None, error);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_age_of_the_last_end_that_was_reached() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let (mut progress, contact) = (Progress::new(0, start), Arc::new(Mutex::new(start)));
        progress.connect(&contact);
        progress.observe(10, at(1));
        progress.observe(20, at(2));
        progress.advance(10);
        assert_eq!(progress.lag(at(3)).as_secs(), 2);
        progress.advance(20);
        *contact.lock() = at(60);
        assert_eq!(progress.lag(at(61)).as_secs(), 0, "an idle partition");
        assert_eq!(progress.lag(at(70)).as_secs(), 10, "a silent source");
        progress.disconnect(String::new());
        *contact.lock() = at(80);
        assert_eq!(progress.lag(at(90)).as_secs(), 30);
    }
}

//! How far one mirrored partition is behind its source. Pure: the time is an argument.
//!
//! The lag in time is the age of the newest end that the source's leader has confirmed and the mirror has reached.

use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::Gaps;
use jangbu_panics::sync::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The state of a fetch session. Silence about a partition means that it has not changed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Session {
    /// When the source wrote its last response that a quota did not withhold.
    pub(crate) at: Instant,
    pub(crate) is_throttled: bool,
}

pub(crate) type Contact = Arc<Mutex<Session>>;

/// A session responds at least this often, so a shorter silence is no lag.
const SILENCE: Duration = Duration::from_millis(1500);
/// An end counts for this long after its confirmation.
const CONFIRMATION_AGE_MAX: Duration = Duration::from_secs(15);
const THROTTLED: &str =
    "a quota of the source withholds the link's fetches; raise its consumer_byte_rate";

#[derive(Debug)]
pub(crate) struct Progress {
    /// The offset below which everything is committed, with the source's log start.
    end: i64,
    pub(crate) source_end: Option<i64>,
    pub(crate) source_start: Option<i64>,
    /// As of the last confirmation of its end by ListOffsets.
    pub(crate) source_gaps: Gaps,
    confirmed: Option<Instant>,
    /// Why the end could not be confirmed since.
    doubt: String,
    caught_up: Instant,
    pub(crate) has_caught_up: bool,
    /// The lag when this node became the leader.
    inherited: Duration,
    /// The oldest end of the source that is not reached yet.
    target: Option<(Instant, i64)>,
    /// Set while the partition is fetched and verified.
    contact: Option<Contact>,
    error: String,
    /// The source's leader epoch that the copier fetches in, and what makes it start again.
    pub(crate) attempt: Option<(i32, CancellationToken)>,
}

impl Progress {
    pub(crate) fn new(end: i64, inherited: Duration, now: Instant) -> Self {
        Self {
            end,
            source_end: None,
            source_start: None,
            source_gaps: Gaps::NONE,
            confirmed: None,
            doubt: String::new(),
            caught_up: now,
            has_caught_up: false,
            inherited,
            target: None,
            contact: None,
            error: String::new(),
            attempt: None,
        }
    }

    pub(crate) fn is_verified(&self) -> bool {
        self.contact.is_some()
    }

    pub(crate) fn end(&self) -> i64 {
        self.end
    }

    pub(crate) fn is_confirmed(&self, now: Instant) -> bool {
        let is_recent = |at| now.saturating_duration_since(at) < CONFIRMATION_AGE_MAX;
        self.doubt.is_empty() && self.confirmed.is_some_and(is_recent)
    }

    /// What keeps it from following its source; empty if nothing does.
    pub(crate) fn error(&self) -> &str {
        let is_throttled = self.contact.as_ref().is_some_and(|it| it.lock().is_throttled);
        let all = [&self.error[..], &self.doubt, if is_throttled { THROTTLED } else { "" }];
        all.into_iter().find(|text| !text.is_empty()).unwrap_or_default()
    }

    /// The session's last response, if that shows the partition to have had everything.
    fn level_at(&self, now: Instant) -> Option<Instant> {
        let is_level = self.is_confirmed(now) && self.source_end <= Some(self.end);
        self.contact.as_ref().filter(|_| is_level).map(|contact| contact.lock().at)
    }

    pub(crate) fn lag(&self, now: Instant) -> Duration {
        let inherited = if self.has_caught_up { Duration::ZERO } else { self.inherited };
        match self.level_at(now) {
            Some(at) if now.saturating_duration_since(at) < SILENCE => Duration::ZERO,
            at => {
                now.saturating_duration_since(self.caught_up.max(at.unwrap_or(self.caught_up)))
                    + inherited
            }
        }
    }

    /// The source's leader had this end at `at` or later.
    pub(crate) fn observe(&mut self, source_end: i64, at: Instant) {
        if self.confirmed.is_none_or(|confirmed| confirmed <= at) {
            (self.source_end, self.confirmed) = (Some(source_end), Some(at));
        }
        self.doubt.clear();
        self.target.get_or_insert((at, source_end));
        self.advance(self.end);
    }

    /// A fetch has returned the end that the source had at `at`. The session's silence until then was no lag.
    pub(crate) fn fetched(&mut self, source_end: i64, at: Instant) {
        if self.lag(at).is_zero() {
            self.caught_up = self.caught_up.max(at.checked_sub(SILENCE / 3).unwrap_or(at));
        }
        // It counts towards the lag even if another confirmation is dated later.
        self.source_end = self.source_end.max(Some(source_end));
        self.observe(source_end, at);
    }

    pub(crate) fn doubt(&mut self, reason: String) {
        self.doubt = reason;
    }

    /// The source's end counts again only once it is confirmed anew.
    pub(crate) fn forget_confirmation(&mut self) {
        self.confirmed = None;
    }

    pub(crate) fn advance(&mut self, end: i64) {
        self.end = end;
        let target = self.target.take_if(|(_, target)| *target <= end).map(|(at, _)| at);
        let newest = self.confirmed.filter(|_| self.source_end <= Some(end));
        if let Some(at) = target.max(newest) {
            (self.caught_up, self.has_caught_up) = (self.caught_up.max(at), true);
        }
    }

    pub(crate) fn connect(&mut self, contact: &Contact) {
        self.contact.get_or_insert_with(|| Arc::clone(contact));
        self.error.clear();
    }

    pub(crate) fn disconnect(&mut self, error: String) {
        if self.is_verified() && !error.is_empty() {
            self.doubt.clone_from(&error);
        }
        (self.contact, self.error) = (None, error);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connected(start: Instant) -> (Progress, Contact) {
        let contact = Arc::new(Mutex::new(Session { at: start, is_throttled: false }));
        let mut progress = Progress::new(0, Duration::ZERO, start);
        progress.connect(&contact);
        (progress, contact)
    }

    #[test]
    fn the_lag_is_the_age_of_the_last_end_that_was_reached() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let (mut progress, contact) = connected(start);
        progress.observe(10, at(1));
        progress.observe(20, at(2));
        progress.advance(10);
        assert_eq!(progress.lag(at(3)).as_secs(), 2);
        progress.advance(20);
        progress.observe(20, at(58));
        contact.lock().at = at(60);
        assert_eq!(progress.lag(at(61)).as_secs(), 0, "an idle partition");
        assert_eq!(progress.lag(at(70)).as_secs(), 10, "a silent source");
        progress.disconnect(String::new());
        contact.lock().at = at(80);
        assert_eq!(progress.lag(at(90)).as_secs(), 32);
    }

    #[test]
    fn empty_responses_alone_do_not_keep_a_partition_current() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let (mut progress, contact) = connected(start);
        progress.observe(0, at(1));
        contact.lock().at = at(41);
        assert_eq!(progress.lag(at(41)).as_secs(), 40, "a deposed leader goes on responding");
        assert!(!progress.is_confirmed(at(41)));
    }

    #[test]
    fn a_new_leader_continues_the_lag_until_it_catches_up() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut progress = Progress::new(0, Duration::from_secs(100), start);
        progress.observe(5, at(1));
        assert_eq!(progress.lag(at(2)).as_secs(), 102);
        progress.advance(5);
        assert_eq!(progress.lag(at(2)).as_secs(), 1);
    }
}

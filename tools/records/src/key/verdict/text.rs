//! A verdict as the command prints it.

use std::fmt::{self, Display, Formatter};

use jangbu_terminal::output::visible;
use jangbu_terminal::timestamp::Timestamp;

use super::{Deadline, State, Verdict};

impl Display for Deadline {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let reason = visible(&self.reason);
        match (self.by_ms, self.state) {
            (Some(ms), _) => write!(f, "by {}: {reason}", Timestamp(ms)),
            (None, State::Never) => write!(f, "never: {reason}"),
            (None, State::None) => write!(f, "{reason}"),
            (None, _) => write!(f, "unknown: {reason}"),
        }
    }
}

impl Display for Verdict {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "its values will be gone from\n  the log  {}\n  disks    {}",
            self.log, self.disks
        )?;
        if let Some(tier) = &self.tier {
            write!(f, "\n  the tier {tier}")?;
        }
        write!(f, "\n  backups  {}", self.backups)?;
        if self.copies.is_empty() {
            write!(
                f,
                "\nno copies were found in the dead letters and mirrors that could be checked"
            )?;
        }
        for copy in &self.copies {
            write!(f, "\ncopy: {}", visible(&copy.description))?;
            write!(f, "\n  disks    {}\n  backups  {}", copy.disks, copy.backups)?;
            write!(f, "\n  {}", visible(&copy.remedy))?;
        }
        self.notes.iter().try_for_each(|note| write!(f, "\nnote: {note}"))?;
        self.unchecked.iter().try_for_each(|what| write!(f, "\nnot checked: {}", visible(what)))
    }
}

//! Gives lines on standard error a priority if that stream goes to systemd's journal, as described in `sd-daemon(3)`.

use std::borrow::Cow;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::sync::LazyLock;

/// The syslog priority of an error.
pub const ERROR: u8 = 3;

/// Child processes inherit the variable, so it counts only if it names this very stream.
static IS_CONNECTED: LazyLock<bool> = LazyLock::new(|| {
    let stream = io::stderr().as_fd().try_clone_to_owned().and_then(|it| File::from(it).metadata());
    let named = std::env::var("JOURNAL_STREAM").ok().zip(stream.ok());
    named.is_some_and(|(named, stream)| named == format!("{}:{}", stream.dev(), stream.ino()))
});

/// `text` with a syslog priority before each line; unchanged outside the journal.
pub fn prioritized(priority: u8, text: &str) -> Cow<'_, str> {
    match *IS_CONNECTED {
        true => text.split_inclusive('\n').map(|line| format!("<{priority}>{line}")).collect(),
        false => text.into(),
    }
}

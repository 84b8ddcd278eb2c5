//! Asks before a command does what cannot be undone.

use std::io::{self, BufRead, IsTerminal, Read};

use anyhow::bail;

use crate::explain::BadUsage;
use crate::output;

/// Length of the reply to the prompt.
const REPLY_BYTES_MAX: u64 = 256;

/// Succeeds only if a person at a terminal agrees to `action`. A script fails with `refusal`.
pub fn irreversible(action: &str, refusal: &'static str, json: bool) -> anyhow::Result<()> {
    if json || !io::stdin().is_terminal() {
        bail!(BadUsage(refusal));
    }
    output::note(&format!("This cannot be undone. Type \"yes\" to {action}:"));
    let mut reply = String::new();
    io::stdin().lock().take(REPLY_BYTES_MAX).read_line(&mut reply)?;
    if !reply.trim().eq_ignore_ascii_case("yes") {
        bail!("not confirmed; nothing was changed");
    }
    Ok(())
}

//! Backup rounds, which the controller runs and every node takes part in.
//!
//! ```text
//!  begin: compare stores, pin ─> cut ─> upload ─> commit a manifest ─> check ─> write a point ─> publish
//! ```
//! A round commits whatever was uploaded. It writes a point only if every partition reached a valid cut.
//!
//! On the controller: `leader` schedules, `round` has the steps, with `session`, `fence`, `cut`, `transfer`, `upkeep` and `handover`.
//! On every node: `member`, `origin` and `positions`.

mod cut;
pub(crate) mod fence;
mod handover;
pub(crate) mod leader;
pub(crate) mod member;
pub(crate) mod origin;
pub(crate) mod positions;
mod round;
mod session;
mod transfer;
mod upkeep;

use std::time::Duration;

use prost::Message;

/// How long a node starts new uploads in one round.
const UPLOAD_BUDGET: Duration = Duration::from_secs(20);
/// How long a step may take that only reads memory.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node may wait for its store before it responds to a step.
const STORE_WAIT: Duration = Duration::from_secs(8);
/// Chains travel in messages of about this size, so that votes and markers do not queue behind them.
const CHUNK_BYTES: usize = 256 << 10;

/// How many of `items` go into the next message; at least one, if there is any.
fn chunk_len(items: &[impl Message]) -> usize {
    let mut bytes = 0;
    let last = items.iter().position(|item| {
        bytes += item.encoded_len();
        bytes >= CHUNK_BYTES
    });
    last.map_or(items.len(), |last| last + 1)
}

/// Why a round wrote no point, the most serious first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Failure {
    /// Another cluster writes to the store, or this one is a copy.
    #[error("{0}")]
    Fenced(String),
    /// The store or the configuration is at fault.
    #[error("{0}")]
    Lasting(String),
    /// More rounds will get there. Meanwhile, the elections of other partitions delay nothing.
    #[error("{0}")]
    Behind(String),
    /// An election or a restart may explain it.
    #[error("{0}")]
    Transient(String),
}

impl Failure {
    fn of(mut self, subject: &str) -> Self {
        let (Self::Fenced(text) | Self::Lasting(text) | Self::Transient(text) | Self::Behind(text)) =
            &mut self;
        *text = format!("{subject}: {text}");
        self
    }
}

impl From<jangbu_remote::Error> for Failure {
    fn from(error: jangbu_remote::Error) -> Self {
        match error {
            // The previous controller has committed once more.
            jangbu_remote::Error::Exists { .. } => Self::Transient(error.to_string()),
            _ => Self::Lasting(error.to_string()),
        }
    }
}

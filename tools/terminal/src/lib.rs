//! What the commands of `jangbu` share to deal with their user: output, progress, prompts, signals and exit codes.
//!
//! Everything a user reads on standard output or as an error goes through [`output`].

pub mod confirm;
pub mod explain;
pub mod incomplete;
pub mod journal;
pub mod meter;
pub mod output;
pub mod progress;
pub mod secret;
pub mod stop;
#[cfg(test)]
mod warnings;

pub use jangbu_base::config::timestamp;

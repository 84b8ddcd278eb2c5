//! The security check of a start: a node that would be less safe than its settings ask for does not start.
//!
//! Invariants:
//! - It is a pure function of the settings: it reads no file and resolves no name.
//! - Every finding is an error, and names the setting, the remedy, and the exception if there is one.
//!
//! Not here: the contents of files (the `security` layer), misspelt variables (`tools/src/serve/variables`).

mod effect;
mod incomplete;
mod ports;
#[cfg(test)]
mod tests;

use super::ListenerConfig;
use crate::config::Config;

#[derive(Default)]
struct Findings(Vec<String>);

impl Findings {
    fn add_if(&mut self, applies: bool, text: impl Into<String>) {
        if applies {
            self.0.push(text.into());
        }
    }

    fn needs(&mut self, is_set: bool, setting: &str, has_other: bool, other: &str) {
        self.add_if(is_set && !has_other, format!("{setting} needs {other}"));
    }
}

impl Config {
    /// Checks the security settings of a node with these listeners.
    ///
    /// # Errors
    /// All findings, one on each line.
    #[doc(hidden)]
    pub fn validate_security(&self, listeners: &[ListenerConfig]) -> Result<(), String> {
        let mut findings = Findings::default();
        incomplete::check(self, listeners, &mut findings);
        if !self.is_regaining_access() {
            effect::check(self, listeners, &mut findings);
        }
        ports::check(self, listeners, &mut findings);
        if findings.0.is_empty() { Ok(()) } else { Err(findings.0.join("\n")) }
    }
}

fn asks_for_login(listeners: &[ListenerConfig]) -> bool {
    listeners.iter().any(ListenerConfig::authenticates)
}

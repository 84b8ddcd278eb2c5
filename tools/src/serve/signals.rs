//! The signals of `jangbu serve`: SIGTERM and SIGINT stop the node, and SIGHUP reloads its credentials.
//!
//! Invariant: a reload never stops the node, and logs each changed setting that it does not apply.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::Context;
use jangbu_server::{Config, Node};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::systemd;

fn listen(kind: SignalKind) -> anyhow::Result<Signal> {
    signal(kind).context("cannot install a signal handler")
}

/// Requests to shut down.
pub(super) struct Stop {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
    had_terminal: bool,
}

impl Stop {
    pub(super) fn listen() -> anyhow::Result<Self> {
        Ok(Self {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hangup: listen(SignalKind::hangup())?,
            had_terminal: io::stderr().is_terminal(),
        })
    }

    pub(super) async fn requested(&mut self) {
        let terminal_closed =
            async { while self.hangup.recv().await.is_some() && io::stderr().is_terminal() {} };
        tokio::select! {
            _ = self.terminate.recv() => tracing::info!("received SIGTERM; shutting down"),
            _ = self.interrupt.recv() => tracing::info!("received SIGINT; shutting down"),
            () = terminal_closed, if self.had_terminal => {}
        }
        systemd::stopping();
    }
}

/// Requests to reload.
pub(super) struct Reload {
    hangup: Signal,
    /// The config file, and its settings at startup.
    config: Option<(PathBuf, toml::Table)>,
}

impl Reload {
    pub(super) fn listen(config: Option<&Path>) -> anyhow::Result<Self> {
        // A pipe can be read only once.
        let config = config.filter(|file| file.is_file());
        let config = config.and_then(|file| Some((file.to_owned(), read(file).ok()?)));
        Ok(Self { hangup: listen(SignalKind::hangup())?, config })
    }

    /// Serves each request, including one that arrived during startup.
    pub(super) async fn serve(&mut self, node: &Node) {
        while self.hangup.recv().await.is_some() {
            tracing::info!("received SIGHUP; reloading certificates and keys");
            node.reload().await;
            if let Some((file, running)) = &self.config {
                check(file, running);
            }
        }
    }
}

fn read(file: &Path) -> anyhow::Result<toml::Table> {
    let text = jangbu_terminal::secret::read_text(file)?;
    Config::from_toml(&text)?;
    Ok(text.parse()?)
}

fn check(path: &Path, running: &toml::Table) {
    let file = path.display();
    match read(path) {
        Ok(stored) => {
            let keys = running.keys().chain(stored.keys());
            let keys: BTreeSet<_> =
                keys.filter(|key| running.get(*key) != stored.get(*key)).collect();
            if !keys.is_empty() {
                tracing::warn!(%file, ?keys, "changed settings take effect only after a restart");
            }
        }
        Err(error) => {
            let error = format!("{error:#}");
            tracing::warn!(%file, error, "the config file is invalid; a restart would fail");
        }
    }
}

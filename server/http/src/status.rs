//! How far the node's start has come, for `/readyz`, `/metrics` and the log.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use jangbu_panics::sync::Mutex;
use tokio::time::Instant;

use crate::v1::context::Services;
use jangbu_backup::Backups;
use jangbu_base::config::Config;
use jangbu_base::security::Security;
use jangbu_broker::Broker;
use jangbu_coordinator::Coordinators;
use jangbu_links::Links;

/// The log says again what the node still waits for.
const REMIND_EVERY: Duration = Duration::from_secs(10);

/// Written by the start, read by the HTTP port.
#[derive(Debug)]
pub struct Status {
    security: Arc<Security>,
    services: Arc<Services>,
    broker: OnceLock<Arc<Broker>>,
    coordinators: OnceLock<Weak<Coordinators>>,
    backups: OnceLock<Weak<Backups>>,
    links: OnceLock<Weak<Links>>,
    waiting: Mutex<Waiting>,
    held: Mutex<Option<&'static str>>,
    has_all_replicas: AtomicBool,
}

#[derive(Debug)]
struct Waiting {
    /// `None` once the node is ready.
    text: Option<String>,
    logged: Instant,
}

impl Status {
    /// The status of a node that begins to start.
    pub fn new(security: Arc<Security>, http: Config) -> Self {
        let text = Some("its store to open".to_owned());
        let waiting = Waiting { text, logged: Instant::now() };
        Self {
            security,
            services: Arc::new(Services::new(http)),
            broker: OnceLock::new(),
            coordinators: OnceLock::new(),
            backups: OnceLock::new(),
            links: OnceLock::new(),
            waiting: Mutex::new(waiting),
            held: Mutex::default(),
            has_all_replicas: AtomicBool::new(false),
        }
    }

    /// The node's security settings, which are loaded before any port opens.
    pub fn security(&self) -> &Arc<Security> {
        &self.security
    }

    /// The settings and state of the HTTP API.
    pub fn services(&self) -> &Arc<Services> {
        &self.services
    }

    /// What the node waits for now. The log says it once, and again every ten seconds while it stays the same.
    pub fn wait_for(&self, text: String) {
        let mut waiting = self.waiting.lock();
        let told = waiting.text.as_ref() == Some(&text);
        if told && waiting.logged.elapsed() < REMIND_EVERY {
            return;
        }
        jangbu_log::info!("waiting for {text}");
        *waiting = Waiting { text: Some(text), logged: Instant::now() };
    }

    /// What the node waits for now, which takes no longer than a start takes: the log need not say it.
    pub fn proceed(&self, text: &str) {
        *self.waiting.lock() = Waiting { text: Some(text.to_owned()), logged: Instant::now() };
    }

    /// The node can serve.
    pub fn ready(&self) {
        self.waiting.lock().text = None;
    }

    /// Every replica has started and has had a leader. A node with many can be ready before that.
    pub fn set_all_replicas_started(&self) {
        self.has_all_replicas.store(true, Ordering::Release);
    }

    /// See [`Status::set_all_replicas_started`].
    pub(crate) fn has_all_replicas(&self) -> bool {
        self.has_all_replicas.load(Ordering::Acquire)
    }

    /// What the node waits for; `None` when it is ready.
    pub fn waiting(&self) -> Option<String> {
        self.waiting.lock().text.clone().or_else(|| self.held.lock().map(str::to_owned))
    }

    /// Sets or clears what readiness waits for beyond the node's own startup.
    pub fn hold(&self, reason: Option<&'static str>) {
        *self.held.lock() = reason;
    }

    /// The node's parts are there.
    pub fn set_broker(&self, broker: Arc<Broker>) {
        // A node starts once.
        let _ = self.broker.set(broker);
    }

    /// The node's parts, once they are there.
    pub fn broker(&self) -> Option<&Arc<Broker>> {
        self.broker.get()
    }

    /// Makes the coordinators available to the HTTP port and to other nodes.
    pub fn set_coordinators(&self, coordinators: &Arc<Coordinators>) {
        self.coordinators.get_or_init(|| Arc::downgrade(coordinators));
    }

    /// Makes the backup service available to other nodes.
    pub fn set_backups(&self, backups: &Arc<Backups>) {
        self.backups.get_or_init(|| Arc::downgrade(backups));
    }

    /// The backup service, while it runs.
    pub fn backups(&self) -> Option<Arc<Backups>> {
        self.backups.get()?.upgrade()
    }

    pub fn set_links(&self, links: &Arc<Links>) {
        self.links.get_or_init(|| Arc::downgrade(links));
    }

    /// The cluster links, while they run.
    pub fn links(&self) -> Option<Arc<Links>> {
        self.links.get()?.upgrade()
    }

    /// The coordinators, while they run.
    pub fn coordinators(&self) -> Option<Arc<Coordinators>> {
        self.coordinators.get()?.upgrade()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_says_what_it_waits_for_until_it_is_ready() {
        let security = Arc::new(Security::load(Default::default(), &[]).unwrap());
        let status = Status::new(security, Config::default());
        assert_eq!(status.waiting().as_deref(), Some("its store to open"));
        status.wait_for("node 2".to_owned());
        assert_eq!(status.waiting().as_deref(), Some("node 2"));
        status.hold(Some("a file"));
        status.ready();
        assert_eq!(status.waiting().as_deref(), Some("a file"));
        status.hold(None);
        assert_eq!(status.waiting(), None);
    }
}

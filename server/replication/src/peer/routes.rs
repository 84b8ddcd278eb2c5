//! The addresses at which a node may be found, beside the one that is registered for it.
//!
//! A node that moved can register its new address only once the controller reaches it, so every hello announces the
//! sender's address. Until a node has announced one, hints from the command line, the data directory and other nodes are
//! tried too. A wrong address is harmless: the handshake checks the node ID, cluster and data directory.

use std::collections::{BTreeMap, VecDeque};

use jangbu_panics::sync::Mutex;

use jangbu_base::config::parse_host_port;

/// Nodes with a route. Further ones are reached at their registered address only.
const NODES_MAX: usize = 4096;
/// Hints per node; the oldest is dropped.
const HINTS_MAX: usize = 8;
/// A host name and a port.
const ADDRESS_BYTES_MAX: usize = 300;

/// What is known by node ID.
#[derive(Debug, Default)]
pub(super) struct Routes(Mutex<BTreeMap<i32, Route>>);

#[derive(Debug, Default)]
struct Route {
    /// From its last hello.
    announced: Option<String>,
    /// Of the process that sent that hello.
    incarnation: Option<u64>,
    /// Newest first.
    hints: VecDeque<String>,
}

/// Whether an address from the network may be dialled, stored and logged.
pub fn is_address(text: &str) -> bool {
    text.len() <= ADDRESS_BYTES_MAX
        && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',')
        && parse_host_port(text).is_some()
}

impl Routes {
    /// The addresses to try, the most likely one first.
    pub(super) fn candidates(&self, node: i32, registered: String) -> Vec<String> {
        let routes = self.0.lock();
        let Some(route) = routes.get(&node) else { return vec![registered] };
        let mut candidates = Vec::new();
        for address in route.announced.iter().chain([&registered]).chain(&route.hints) {
            if !candidates.contains(address) {
                candidates.push(address.clone());
            }
        }
        candidates
    }

    /// The address that `node` announced last.
    pub(super) fn announced(&self, node: i32) -> Option<String> {
        self.0.lock().get(&node)?.announced.clone()
    }

    /// Records a hello. Returns whether it is the first one of that process.
    pub(super) fn announce(&self, node: i32, incarnation: u64, address: &str) -> bool {
        self.update(node, |route| {
            route.announced = is_address(address).then(|| address.to_owned());
            if route.announced.is_some() {
                route.hints.clear();
            }
            route.incarnation.replace(incarnation) != Some(incarnation)
        })
    }

    /// Adds a hint. Returns whether it is new and will be tried.
    pub(super) fn suggest(&self, node: i32, address: &str) -> bool {
        self.update(node, |route| {
            let is_new = route.announced.is_none()
                && is_address(address)
                && !route.hints.iter().any(|hint| hint == address);
            if is_new {
                route.hints.truncate(HINTS_MAX - 1);
                route.hints.push_front(address.to_owned());
            }
            is_new
        })
    }

    /// Forgets a node that left the cluster.
    pub(super) fn forget(&self, node: i32) {
        self.0.lock().remove(&node);
    }

    fn update(&self, node: i32, change: impl FnOnce(&mut Route) -> bool) -> bool {
        let mut routes = self.0.lock();
        let has_capacity = routes.len() < NODES_MAX || routes.contains_key(&node);
        has_capacity && change(routes.entry(node).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announced_address_comes_first_and_replaces_the_hints() {
        let routes = Routes::default();
        let candidates = || routes.candidates(0, "registered:1".into());
        assert!(routes.suggest(0, "hint:1") && !routes.suggest(0, "hint:1"));
        assert!(routes.announce(0, 7, ""), "a node that has no address yet");
        assert_eq!(candidates(), ["registered:1", "hint:1"]);
        assert!(routes.announce(0, 8, "new:1") && !routes.announce(0, 8, "new:1"));
        assert!(!routes.suggest(0, "hint:2"));
        assert_eq!(candidates(), ["new:1", "registered:1"]);
    }

    #[test]
    fn hints_are_checked_and_bounded() {
        let routes = Routes::default();
        for wrong in ["", "host", "a\n:1", "a,1@b:1", &format!("{}:1", "a".repeat(300))] {
            assert!(!routes.suggest(1, wrong), "{wrong:?}");
        }
        for port in 0..100 {
            routes.suggest(1, &format!("hint:{port}"));
        }
        assert_eq!(routes.candidates(1, "registered:1".into()).len(), 1 + HINTS_MAX);
    }
}

//! Separates a recovered cluster from the nodes it left behind.
//!
//! Each recovery appends `+` and eight hex digits to the cluster id that peers exchange. A node refuses a peer with a
//! different id, so the two sides cannot replicate. A node that sees an extension of its own id has been superseded.
//! Clients and the metadata keep the id without suffixes.
//!
//! Invariant: a recovered *copy* supersedes nothing. It is known by its original, which is running or was seen in a later state.
//!
//! Not here: stopping a superseded node (`node/fence.rs`).

use jangbu_base::history::History;
use jangbu_base::protocol::proto::peer::Welcome;
use jangbu_panics::sync::Mutex;
use tokio::sync::watch;

use super::book::Core;
use crate::mutation::{self, Mutation};

const SEPARATOR: char = '+';
/// Recoveries of one cluster. Bounds the length of the id, and what recoveries skip of the leader epochs.
const RECOVERIES_MAX: usize = 100;
/// Recovered copies that a node remembers; the oldest is dropped.
const COPIES_MAX: usize = 16;

/// The cluster id that clients see.
pub fn base(id: &str) -> &str {
    id.split_once(SEPARATOR).map_or(id, |(base, _)| base)
}

/// The id after one more recovery; `None` after [`RECOVERIES_MAX`].
pub fn extend(id: &str, recovery: u32) -> Option<String> {
    (id.matches(SEPARATOR).count() < RECOVERIES_MAX)
        .then(|| format!("{id}{SEPARATOR}{recovery:08x}"))
}

/// Whether `later` results from one or more recoveries of `earlier`.
pub fn supersedes(later: &str, earlier: &str) -> bool {
    let is_suffix = |text: &str| text.len() == 8 && text.bytes().all(|b| b.is_ascii_hexdigit());
    let added = later.strip_prefix(earlier).and_then(|rest| rest.strip_prefix(SEPARATOR));
    !earlier.is_empty() && added.is_some_and(|added| added.split(SEPARATOR).all(is_suffix))
}

/// Refuses a node that a recovery has separated from this one.
///
/// # Errors
/// The reason, which the other node logs.
pub(super) fn check(node: i32, its_id: &str, own_id: &str) -> Result<(), String> {
    if supersedes(own_id, its_id) {
        return Err(format!(
            "the cluster was recovered from a lost majority without node {node}; stop that node, and \
             keep its data directory, which may hold records that the recovery has lost"
        ));
    }
    if its_id != own_id && base(its_id) == base(own_id) && !supersedes(its_id, own_id) {
        return Err(format!(
            "node {node} was recovered separately and is now a different cluster; keep one of \
             the two, copy over the records that only the other has, and add its nodes with new data directories"
        ));
    }
    Ok(())
}

/// What handshakes have shown of recoveries.
#[derive(Debug, Default)]
pub(super) struct Successor {
    /// The id of the cluster that has superseded this node.
    id: watch::Sender<Option<String>>,
    /// The ids of recovered copies. Nodes that join one later have no past by which to tell.
    copies: Mutex<Vec<String>>,
    /// Why the original has refused this node as a recovered copy, and whether it had a majority.
    original: Mutex<Option<(String, bool)>>,
}

impl Successor {
    /// Notes the refusal by a node of the cluster that this one was recovered from.
    pub(super) fn note_original(&self, welcome: &Welcome) {
        let reason = welcome.refused.replace(char::is_control, " ");
        let mut original = self.original.lock();
        if original.is_none() {
            jangbu_log::error!("{reason}");
        }
        if original.is_none() || welcome.has_majority {
            *original = Some((reason, welcome.has_majority));
        }
    }
}

impl Core {
    /// Notes the cluster id in the handshake message of `node`.
    ///
    /// # Errors
    /// Why it is refused as a recovered copy.
    pub(super) fn observe_lineage(
        &self,
        node: i32,
        its_id: &str,
        history: Option<&History>,
    ) -> Result<(), String> {
        let own = self.identity();
        if !supersedes(its_id, &own.cluster_id) {
            return Ok(());
        }
        let is_itself =
            node == own.node && history.is_some_and(|it| it.directory == own.directory[..]);
        let is_outdated = history.is_some_and(|history| self.past.has_seen_later(node, history));
        let mut copies = self.successor.copies.lock();
        let is_known = copies.iter().any(|copy| copy == its_id || supersedes(its_id, copy));
        if is_outdated && !is_known {
            let excess = (copies.len() + 1).saturating_sub(COPIES_MAX);
            copies.drain(..excess);
            copies.push(its_id.to_owned());
            self.past.note_change();
        }
        drop(copies);
        // A survivor that has not gone back in time shows a real recovery, although a salvaged one looked like a copy.
        let is_known =
            is_known && !history.is_some_and(|history| self.past.has_seen(node, history));
        let is_running = is_itself || self.states.borrow().get(&node).is_some_and(|it| it.alive);
        let evidence = match (is_outdated, is_running, is_known) {
            _ if mutation::is_on(Mutation::IgnoreOutdated) => None,
            (true, ..) => Some("has seen the original in a later state"),
            (_, true, _) => Some("still runs with the original"),
            (.., true) => Some("has gone further than the copy that it was recovered from"),
            _ => None,
        };
        let Some(evidence) = evidence else {
            self.successor.id.send_replace(Some(its_id.to_owned()));
            return Ok(());
        };
        Err(format!(
            "node {node} is a recovered copy, and node {} {evidence}, so the copy is refused; stop it, or \
             give it a --cluster list with only new addresses (if the recovery is meant to replace the cluster, \
             stop the old brokers instead, and keep their data directories)",
            own.node
        ))
    }

    /// Whether this node is connected to most of the nodes that it knows.
    pub(super) fn has_majority(&self) -> bool {
        let states = self.states.borrow();
        2 * (states.values().filter(|state| state.alive).count() + 1) > states.len() + 1
    }
}

impl super::Peers {
    /// The id of the cluster that has superseded this node, if a peer has presented one.
    pub fn successor(&self) -> watch::Receiver<Option<String>> {
        self.core().successor.id.subscribe()
    }

    /// Why a running majority of the original cluster has refused this node as a recovered copy, if it has.
    pub fn refusal_as_copy(&self) -> Option<String> {
        let original = self.core().successor.original.lock().clone();
        original.filter(|(_, has_majority)| *has_majority).map(|(reason, _)| reason)
    }

    /// The cluster ids of the recovered copies that this node has refused.
    pub fn recovered_copies(&self) -> Vec<String> {
        self.core().successor.copies.lock().clone()
    }

    pub fn set_recovered_copies(&self, copies: Vec<String>) {
        *self.core().successor.copies.lock() = copies;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_extension_of_an_id_supersedes_it() {
        let once = extend("c", 1).unwrap();
        let twice = extend(&once, 2).unwrap();
        assert_eq!((base(&twice), twice.as_str()), ("c", "c+00000001+00000002"));
        assert!(supersedes(&once, "c") && supersedes(&twice, "c") && supersedes(&twice, &once));
        for (later, earlier) in
            [("c", "c"), ("c", &*once), ("cd", "c"), ("c+\u{1b}[2J", "c"), ("+00000001", "")]
        {
            assert!(!supersedes(later, earlier), "{later:?} {earlier:?}");
        }
    }

    #[test]
    fn the_refusal_says_how_a_recovery_separated_the_nodes() {
        assert!(check(2, "c", "c+00000001").unwrap_err().contains("without node 2"));
        assert!(check(2, "c+00000002", "c+00000001").unwrap_err().contains("separately"));
        for (its_id, own_id) in [("c", "c"), ("", "c+00000001"), ("c+00000001", "")] {
            assert_eq!(check(2, its_id, own_id), Ok(()));
        }
    }

    #[test]
    fn the_number_of_recoveries_is_bounded() {
        let ids = std::iter::successors(Some("c".to_owned()), |id| extend(id, 7));
        assert_eq!(ids.count(), 1 + RECOVERIES_MAX);
    }
}

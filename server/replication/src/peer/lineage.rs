//! Separates a recovered cluster from the nodes it left behind.
//!
//! Each recovery appends `+` and eight hex digits to the cluster id that peers exchange. Every release refuses a peer with a
//! different id, so the two sides cannot replicate. A node that sees an extension of its own id has been superseded.
//! Clients and the metadata keep the id without suffixes.
//!
//! Not here: stopping a superseded node (`node/fence.rs`).

use tokio::sync::watch;

const SEPARATOR: char = '+';
/// Recoveries of one cluster. Bounds the length of the id, and what recoveries skip of the leader epochs.
const RECOVERIES_MAX: usize = 100;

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
            "the cluster was recovered from a lost majority without node {node}; stop that node, \
             then start it with an empty data directory and --join"
        ));
    }
    if its_id != own_id && base(its_id) == base(own_id) && !supersedes(its_id, own_id) {
        return Err(format!(
            "node {node} was recovered separately and is now a different cluster; keep one of \
             the two, and join the other's nodes to it with empty data directories"
        ));
    }
    Ok(())
}

/// The id of the cluster that has superseded this node, once a handshake has shown one.
#[derive(Debug, Default)]
pub(super) struct Successor(watch::Sender<Option<String>>);

impl Successor {
    /// Notes the cluster id in a peer's handshake message.
    pub(super) fn observe(&self, its_id: &str, own_id: &str) {
        if supersedes(its_id, own_id) {
            self.0.send_replace(Some(its_id.to_owned()));
        }
    }
}

impl super::Peers {
    /// The id of the cluster that has superseded this node, if a peer has presented one.
    pub fn successor(&self) -> watch::Receiver<Option<String>> {
        self.core().successor.0.subscribe()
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

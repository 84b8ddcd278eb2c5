//! Forming a cluster out of a list of empty nodes.
//!
//! ```text
//! first voter                                   every other voter
//!   draws the cluster's id, stores it
//!   are you there, empty, with this list?  -->  yes
//!            (until all say so)
//!   you belong to this cluster             -->  stores it, responds, starts the metadata group
//!            (until all have stored it)
//!   stores it, starts the metadata group and initializes it
//! ```
//!
//! Whoever stops in between goes on where it was: the first voter keeps the id it has drawn, and the others take no
//! other id after the first. One of them whose disk was lost before all had stored the id keeps the cluster from being
//! formed, and says so; it never makes a second one. A node that finds the cluster formed rejoins it (`rejoin.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{Cluster, Standing, names};
use crate::node::error::Error;
use jangbu_base::config::Role;
use jangbu_base::platform::{self, spawn_blocking};
use jangbu_base::protocol::proto::peer::{Form, Formed};
use jangbu_replication::peer::{self, Request, Response};

/// Between two rounds of asking.
const PAUSE: Duration = Duration::from_millis(300);
/// How long one node may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);

/// What a round of asking came to.
#[derive(Debug, Default, PartialEq, Eq)]
struct Round {
    /// Nodes that do not respond.
    missing: BTreeMap<i32, String>,
    /// What is wrong with those that do.
    problems: Vec<String>,
    /// A node belongs to a cluster that this one is not forming.
    has_cluster: bool,
}

impl Round {
    fn is_fine(&self) -> bool {
        self.missing.is_empty() && self.problems.is_empty()
    }

    /// For people, after "waiting for".
    fn text(&self) -> String {
        let missing: Vec<_> = self.missing.iter().collect();
        let missing = Some(names(&missing)).filter(|names| !names.is_empty());
        missing.into_iter().chain(self.problems.iter().cloned()).collect::<Vec<_>>().join("; ")
    }
}

impl Cluster {
    /// Forms the cluster as its first voter.
    pub(super) async fn form(
        self: &Arc<Self>,
        nodes: &BTreeMap<i32, String>,
        voters: Vec<i32>,
    ) -> Result<Standing, Error> {
        let node = self.own.node;
        let cluster_id = self.directory.forming()?;
        let others = || voters.iter().copied().filter(|id| *id != node);
        let observers = || nodes.keys().copied().filter(|id| !voters.contains(id));
        loop {
            let (mut round, observed) = tokio::join!(
                self.ask_all(others(), nodes, "", &cluster_id),
                self.ask_all(observers(), nodes, "", &cluster_id)
            );
            if round.has_cluster || observed.has_cluster {
                return self.rejoin().await;
            }
            // A sole voter cannot tell a first start from a lost disk without the other node.
            if voters.len() == 1 {
                round = observed;
            }
            if round.is_fine() {
                round = self.ask_all(others(), nodes, &cluster_id, &cluster_id).await;
            }
            if round.is_fine() {
                break;
            }
            self.status.wait_for(round.text());
            tokio::time::sleep(PAUSE).await;
        }
        jangbu_log::info!(cluster_id, "formed a cluster of {} nodes", nodes.len());
        let standing = Standing { node, cluster_id, voters, nodes: nodes.clone() };
        self.directory.settle(&standing)?;
        Ok(standing)
    }

    /// Waits until the first voter has formed the cluster.
    pub(super) async fn wait_to_be_formed(
        self: &Arc<Self>,
        nodes: &BTreeMap<i32, String>,
    ) -> Result<Standing, Error> {
        let mut formed = self.formed.subscribe();
        let voters = self.role.voters();
        let asking = async {
            loop {
                let others = nodes.keys().copied().filter(|id| *id != self.own.node);
                let mut round = self.ask_all(others, nodes, "", "").await;
                round.missing.retain(|id, _| voters.contains(id));
                if round.has_cluster {
                    // The first voter may still be forming it.
                    tokio::time::sleep(PAUSE).await;
                    return self.rejoin().await;
                }
                self.status.wait_for(match round.is_fine() {
                    true => "the first node in --cluster to form the cluster".to_owned(),
                    false => round.text(),
                });
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::select! {
            biased;
            standing = formed.wait_for(Option::is_some) => {
                let standing = standing.ok().and_then(|standing| standing.clone());
                standing.ok_or_else(|| Error::Start("the node is stopping".to_owned()))
            }
            rejoined = asking => rejoined,
        }
    }

    /// Asks nodes at the same time, with `given` that they belong to that cluster. `own` is this node's cluster.
    async fn ask_all(
        &self,
        ids: impl Iterator<Item = i32>,
        nodes: &BTreeMap<i32, String>,
        given: &str,
        own: &str,
    ) -> Round {
        let listed: Vec<i32> = nodes.keys().copied().collect();
        let form = Form { nodes: listed.clone(), cluster_id: given.to_owned() };
        let mut asking = tokio::task::JoinSet::new();
        for id in ids {
            let Some(address) = nodes.get(&id).cloned() else { continue };
            let (peers, form) = (self.peers.clone(), form.clone());
            asking.spawn(platform::task(async move {
                let response = peers.ask(&address, Request::Form(form), RESPONSE_TIMEOUT).await;
                (id, address, response)
            }));
        }
        let mut round = Round::default();
        for (id, address, response) in asking.join_all().await {
            match response {
                Ok(Response::Formed(response)) => {
                    round.has_cluster |=
                        !response.cluster_id.is_empty() && response.cluster_id != own;
                    let objection = objection(&listed, given, own, &response);
                    round
                        .problems
                        .extend(objection.map(|why| format!("node {id} ({address}){why}")));
                }
                Err(peer::Error::Refused { reason, .. }) => {
                    round.has_cluster |= reason.contains(peer::OTHER_DIRECTORY);
                    round.problems.push(format!(
                        "node {id} ({address}), which rejected the request: {reason}"
                    ));
                }
                Ok(_) | Err(peer::Error::Unreachable { .. } | peer::Error::Timeout { .. }) => {
                    round.missing.insert(id, address);
                }
            }
        }
        round.problems.sort();
        round
    }

    /// Responds to whoever forms the cluster, or only asks how it stands.
    pub(super) async fn handle_form(
        self: Arc<Self>,
        from: i32,
        form: Form,
    ) -> Result<Formed, String> {
        // The disk is waited for.
        let storing = spawn_blocking(move || self.be_formed(from, &form));
        storing.await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
    }

    fn be_formed(&self, from: i32, form: &Form) -> Result<Formed, Error> {
        let _forming = self.forming.lock();
        let nodes: Vec<i32> = self.role.nodes().into_keys().collect();
        let stored = self.directory.cluster_id()?;
        if stored.is_none() && self.directory.must_rejoin()? {
            return Err(Error::Start("its store was salvaged, and it waits to rejoin".to_owned()));
        }
        if stored.is_some() || !self.may_be_formed(from, form) {
            return Ok(Formed { nodes, cluster_id: stored.unwrap_or_default(), renews: true });
        }
        let standing = Standing {
            node: self.own.node,
            cluster_id: form.cluster_id.clone(),
            voters: Vec::new(),
            nodes: self.role.nodes(),
        };
        self.directory.settle(&standing)?;
        jangbu_log::info!(
            cluster_id = form.cluster_id,
            "formed a cluster of {} nodes",
            nodes.len()
        );
        self.formed.send_replace(Some(standing));
        Ok(Formed { nodes, cluster_id: form.cluster_id.clone(), renews: true })
    }

    /// Whether `from` is the node that forms the cluster, with the same list, and this one is another of its voters.
    fn may_be_formed(&self, from: i32, form: &Form) -> bool {
        let Role::Member(nodes) = &self.role else { return false };
        let voters = self.role.voters();
        !form.cluster_id.is_empty()
            && voters.first() == Some(&from)
            && voters.iter().skip(1).any(|id| *id == self.own.node)
            && nodes.keys().eq(form.nodes.iter())
    }
}

/// What is wrong with a response, to follow the node's name. `given` is the cluster it was to become a part of, `own` the
/// one that this node forms.
fn objection(listed: &[i32], given: &str, own: &str, response: &Formed) -> Option<String> {
    if response.nodes.is_empty() && response.cluster_id.is_empty() {
        return Some(": it was started without --cluster".to_owned());
    }
    if !response.cluster_id.is_empty() && response.cluster_id != own {
        return Some(format!(": it already belongs to cluster {}", response.cluster_id));
    }
    if response.nodes != listed {
        return Some(format!(
            ": it was started with a different --cluster (nodes {:?} instead of {listed:?}); \
             use the same list on all nodes",
            response.nodes
        ));
    }
    (!given.is_empty() && response.cluster_id != given).then(|| " to join the cluster".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::cluster::{Directory, Own};

    fn formed(nodes: &[i32], cluster_id: &str) -> Formed {
        Formed { nodes: nodes.to_vec(), cluster_id: cluster_id.to_owned(), renews: true }
    }

    #[test]
    fn only_empty_nodes_with_the_same_list_form_a_cluster() {
        let listed = [1, 2, 3];
        let asked = |response: &Formed| objection(&listed, "", "new", response);
        assert_eq!(asked(&formed(&listed, "")), None);
        assert_eq!(asked(&formed(&listed, "new")), None, "it had stored it when this node stopped");
        assert!(asked(&formed(&[1, 2, 4], "")).unwrap().contains("[1, 2, 4] instead of [1, 2, 3]"));
        assert!(asked(&formed(&listed, "old")).unwrap().contains("cluster old"));
        assert!(asked(&formed(&[], "")).unwrap().contains("without --cluster"));
    }

    #[test]
    fn a_cluster_is_formed_only_when_everybody_has_stored_its_id() {
        let listed = [1, 2, 3];
        let told = |response: &Formed| objection(&listed, "new", "new", response);
        assert_eq!(told(&formed(&listed, "new")), None);
        assert!(told(&formed(&listed, "")).is_some());
    }

    #[test]
    fn people_are_told_who_is_missing_and_what_is_wrong() {
        let missing = [(2, "b:2".to_owned()), (3, "c:3".to_owned())].into();
        let problems = vec!["node 4 (d:4): it was".to_owned()];
        let round = Round { missing, problems, has_cluster: false };
        assert_eq!(round.text(), "nodes 2 (b:2), 3 (c:3); node 4 (d:4): it was");
        assert!(!round.is_fine());
        assert!(Round::default().is_fine());
    }

    const LIST: &str = "1@a:1,2@b:2,3@c:3,4@d:4";

    /// The voter 2 of [`LIST`] with an empty directory, or whatever is left in it.
    async fn with_voter(dir: &std::path::Path, test: impl FnOnce(&Cluster)) {
        let failed = Arc::new(|error: &jangbu_engine::Error| panic!("{error}"));
        let engine = jangbu_engine::Engine::open(dir, Default::default(), failed).unwrap();
        let config = jangbu_base::config::Config {
            cluster: Some(LIST.into()),
            node: Some(2),
            ..Default::default()
        };
        let own = Own {
            node: 2,
            kafka: "b:9".into(),
            peer: "b:2".into(),
            rack: String::new(),
            holds_version: false,
        };
        let directory = Directory::open(engine.clone()).unwrap();
        let security = jangbu_base::security::Security::load(Default::default(), &[]).unwrap();
        let status =
            Arc::new(jangbu_http::status::Status::new(Arc::new(security), Default::default()));
        test(&Cluster::open(&config, directory, own, status).unwrap().0);
        engine.close().unwrap();
    }

    fn form(nodes: &[i32], cluster_id: &str) -> Form {
        Form { nodes: nodes.to_vec(), cluster_id: cluster_id.to_owned() }
    }

    #[tokio::test]
    async fn a_voter_becomes_part_of_one_cluster_for_ever_and_only_by_the_first_of_the_list() {
        let dir = tempfile::tempdir().unwrap();
        let all = [1, 2, 3, 4];
        with_voter(dir.path(), |voter| {
            let told = |from, form: &Form| voter.be_formed(from, form).unwrap();
            assert_eq!(told(1, &form(&all, "")), formed(&all, ""), "it was only asked");
            assert_eq!(told(3, &form(&all, "x")), formed(&all, ""), "not by the first");
            assert_eq!(told(1, &form(&[1, 2, 3], "x")), formed(&all, ""), "another list");
            assert!(voter.formed.borrow().is_none());
            assert_eq!(told(1, &form(&all, "x")), formed(&all, "x"));
            let standing = voter.formed.borrow().clone().unwrap();
            assert_eq!((standing.node, standing.voters), (2, Vec::new()));
        })
        .await;
        with_voter(dir.path(), |voter| {
            let told = |from, form: &Form| voter.be_formed(from, form).unwrap();
            assert_eq!(told(1, &form(&all, "y")), formed(&all, "x"), "also after a restart");
            assert_eq!(told(1, &form(&all, "")), formed(&all, "x"));
            assert_eq!(voter.peers.identity().cluster_id, "x");
        })
        .await;
    }
}

//! Summarizes a stopped node's data directory, and checks that the surveys of a recovery belong together.

use jangbu_engine::inspect::Store;
use jangbu_engine::{PartitionId, Term};

use super::Error;
use crate::node::fence;
use jangbu_base::config::parse_nodes;
use jangbu_base::protocol::proto::recovery::{Log, LogId, Survey};
use jangbu_controller::{METADATA, recovery};
use jangbu_replication::consensus::force;
use jangbu_replication::peer::lineage;

/// The survey of a store. `node/cluster/identity.rs` describes the node values.
pub(super) fn take(store: &Store) -> Result<Survey, Error> {
    let text = |key| -> Result<_, Error> {
        Ok(store.node_value(key)?.and_then(|bytes| String::from_utf8(bytes).ok()))
    };
    let node = text("node.id")?.and_then(|id| id.parse().ok());
    let peers = text("cluster.nodes")?.and_then(|nodes| parse_nodes(&nodes).ok());
    let (Some(node), Some(peers), Some(cluster_id)) = (node, peers, text("cluster.id")?) else {
        let text = "the data directory does not belong to a cluster of several brokers, so there \
                    is no majority to recover";
        return Err(Error(text.to_owned()));
    };
    let metadata = recovery::replay(store)
        .inspect_err(|error| jangbu_log::warn!("cannot use the metadata of node {node}: {error}"));
    let mut survey = Survey {
        superseded: fence::is_superseded(store.node_value(fence::SUCCESSOR)?, &cluster_id),
        cluster_id,
        node,
        directory: store.node_value("directory.id")?.unwrap_or_default(),
        peers,
        metadata: metadata.ok(),
        logs: Vec::new(),
        term_max: 0,
        salvaged: store.forgotten()?.is_some(),
        time_ms: jangbu_broker::now_ms(),
    };
    for (id, replica) in store.replicas()? {
        let mut log = Log { group: id.0, replica, ..Log::default() };
        match read(store, id, &mut log, survey.salvaged) {
            Ok(term) => survey.term_max = survey.term_max.max(term.0),
            Err(_) if id == METADATA => {}
            Err(error) => {
                jangbu_log::warn!("cannot use the log of partition {id}: {error}");
                log.unreadable = true;
            }
        }
        if id != METADATA {
            survey.logs.push(log);
        }
    }
    Ok(survey)
}

/// Fills in the end of a log, and returns its highest term.
fn read(store: &Store, id: PartitionId, log: &mut Log, is_salvaged: bool) -> Result<Term, Error> {
    let (state, vote) = store.log_state(id)?;
    let voted = vote.as_deref().map(force::vote_term).transpose()?.unwrap_or_default();
    // The checkpoint of a salvaged log may be ahead of its entries.
    let checkpoint = store.checkpoint(id)?.filter(|_| !is_salvaged);
    let Some((last, end_offset)) = force::end(state, checkpoint.as_deref())? else {
        return Ok(voted);
    };
    log.last = Some(LogId { term: last.term.0, index: last.index.0 });
    log.end_offset = end_offset.0;
    Ok(voted.max(last.term))
}

/// The cluster id of the survey that has been through the most recoveries.
///
/// # Errors
/// If a survey is from a different cluster than `own`, or two were recovered separately.
pub(super) fn latest_cluster_id<'a>(surveys: &'a [Survey], own: &Survey) -> Result<&'a str, Error> {
    let ids = surveys.iter().map(|survey| survey.cluster_id.as_str());
    let latest = ids.max_by_key(|id| id.len()).unwrap_or_default();
    let is_foreign = |s: &&Survey| lineage::base(&s.cluster_id) != lineage::base(&own.cluster_id);
    if let Some(Survey { node, .. }) = surveys.iter().find(is_foreign) {
        return Err(Error(format!("the survey of node {node} is from a different cluster")));
    }
    let diverges =
        |s: &&Survey| s.cluster_id != latest && !lineage::supersedes(latest, &s.cluster_id);
    match surveys.iter().find(diverges) {
        Some(Survey { node, .. }) => Err(Error(format!(
            "node {node} was recovered separately from the other survivors and cannot be merged \
             with them; leave it out"
        ))),
        None => Ok(latest),
    }
}

/// Checks that the surveys include this node as it is now.
pub(super) fn check_current(surveys: &[Survey], own: &Survey) -> Result<(), Error> {
    let node = own.node;
    match surveys.iter().find(|survey| survey.node == node) {
        None => Err(Error(format!(
            "the survey of this node ({node}) is missing; pass the files of all survivors with \
             --survey, including its own"
        ))),
        // A survivor that was started by mistake may have seen the recovered ones, which changes none of its logs.
        Some(given @ &Survey { superseded, time_ms, .. })
            if *given == (Survey { superseded, time_ms, ..own.clone() }) =>
        {
            Ok(())
        }
        Some(_) => Err(Error(format!(
            "node {node} has changed since its survey was exported; stop all survivors, export \
             their surveys again and repeat the recovery on each"
        ))),
    }
}

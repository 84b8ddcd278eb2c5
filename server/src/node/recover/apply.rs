//! Applies one survivor's part of a recovery plan to its data directory.
//!
//! The engine makes writes durable in order, so an interruption leaves a prefix of them. Every step can be repeated.

use std::path::Path;
use std::sync::Arc;

use jangbu_engine::{Engine, RetentionClass};
use prost::Message;

use super::Error;
use crate::node::cluster::{Directory, METADATA_EPOCH};
use crate::node::{fence, parts};
use jangbu_base::config::Config;
use jangbu_base::config::memory::Sizes;
use jangbu_base::protocol::proto::recovery::Surveys;
use jangbu_controller::recovery::{PartitionPlan, Plan};
use jangbu_controller::{METADATA, replica_id};
use jangbu_replication::consensus::{Floors, force, repaired};

/// A plan, and the survivor that it is applied to.
#[derive(Debug)]
pub(super) struct Change<'a> {
    pub(super) node: i32,
    pub(super) surveys: &'a Surveys,
    pub(super) plan: &'a Plan,
    pub(super) cluster_id: &'a str,
}

impl Change<'_> {
    pub(super) fn apply(&self, dir: &Path) -> Result<(), Error> {
        let engine = open(dir)?;
        let written = self.write(&engine);
        // After a failed write, this has the cause.
        engine.close()?;
        written
    }

    fn write(&self, engine: &Engine) -> Result<(), Error> {
        let directory = Directory::open(engine.clone())?;
        engine.set_node_value(fence::PENDING, &self.surveys.encode_to_vec())?;
        directory.set_cluster_id(self.cluster_id)?;
        for partition in &self.plan.partitions {
            self.write_partition(engine, partition)?;
        }
        self.write_metadata(engine)?;
        let mut peers = self.plan.peers.clone();
        peers.retain(|id, _| self.plan.survivors.contains(id));
        if !peers.is_empty() {
            directory.set_nodes(&peers)?;
        }
        Floors::default().store(engine)?;
        directory.clear_marks()?;
        Ok(engine.set_node_value(fence::PENDING, &[])?)
    }

    /// A log that the plan does not keep still has its old replica epoch, so the node deletes it when it starts.
    fn write_partition(&self, engine: &Engine, plan: &PartitionPlan) -> Result<(), Error> {
        let (group, term) = (plan.after.group, self.plan.term);
        let Some(replica) = plan.after.replica_of(self.node) else { return Ok(()) };
        if plan.holders.contains(&self.node) {
            engine.renumber(group, replica.epoch())?;
            // After a salvage, the source keeps every record, as a sole replica does. The others keep what is provably a Raft log.
            let voters: Vec<_> = [plan.source, self.node]
                .into_iter()
                .filter_map(|id| plan.after.replica_of(id))
                .collect();
            let voters = if plan.source == self.node { &voters[..1] } else { &voters };
            repaired::resume_partition(
                (engine, &engine.log(group, plan.class)?),
                replica,
                voters,
                term,
            )?;
        } else if plan.source == self.node {
            engine.delete(group)?;
        } else {
            return Ok(());
        }
        let log = engine.log_of(group, plan.class, replica.epoch())?;
        force::raise_term(&log, replica, term)?;
        if plan.source == self.node {
            force::set_voters(&log, &plan.after.replicas(), term)?;
            force::skip_to(&log, plan.continues_at.unwrap_or_default(), term)?;
        }
        Ok(())
    }

    fn write_metadata(&self, engine: &Engine) -> Result<(), Error> {
        let Plan { term, index, voters, survivors, metadata, .. } = self.plan;
        let replicas = |ids: &[i32]| ids.iter().copied().map(replica_id).collect::<Vec<_>>();
        engine.set_node_value(METADATA_EPOCH, &0_u32.to_be_bytes())?;
        engine.delete(METADATA)?;
        engine.forget_rebuilt(METADATA)?;
        // The new replica has epoch 0. A higher stored one would start a rebuild (`cluster/rebuild.rs`).
        engine.set_node_value("metadata.replica", &0_u32.to_be_bytes())?;
        let log = engine.log(METADATA, RetentionClass::from_retention_ms(-1))?;
        force::raise_term(&log, replica_id(self.node), *term)?;
        let (voters, members) = (replicas(voters), replicas(survivors));
        Ok(force::install(&log, (*term, *index), (&voters, &members), metadata.clone())?)
    }
}

/// Makes the checkpoint of a salvaged metadata log agree with its entries. If that fails, the survey has no metadata.
pub(super) fn resume_metadata(engine: &Engine) {
    let log =
        engine.log(METADATA, RetentionClass::from_retention_ms(-1)).map_err(std::io::Error::other);
    // The replica only appears in a vote, which the recovery or a renewal voids.
    if let Err(error) =
        log.and_then(|log| repaired::resume_metadata(engine, &log, replica_id(i32::MAX), true))
    {
        jangbu_log::warn!("cannot use the salvaged metadata log: {error}");
    }
}

pub(super) fn open(dir: &Path) -> Result<Engine, Error> {
    let config = Config { data: dir.to_owned(), ..Config::default() };
    let options = parts::engine_options(&config, &Sizes::of(&config))?;
    // A failure also fails every later write, and closing.
    Ok(Engine::open(dir, options, Arc::new(|_| {}))?)
}

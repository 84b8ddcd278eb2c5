//! The operator's mistakes. Work goes on during and after each.

use std::time::Duration;

use jangbu_base::protocol::proto::admin::BackupRequest;
use jangbu_base::protocol::proto::admin::backup_request::Action;
use jangbu_remote::testing::Memory;
use tokio::time::sleep;

use super::{Operator, PLAIN, TIERED, VERIFICATION_PERIOD, serves, until_all_serve};
use crate::client::{Client, Partition, Trail};
use crate::network::address;
use crate::oracle::Checked;
use crate::scenario::CARELESS_RETENTION_MS;
use crate::workload::incidents::{
    failure, impose, leader_of, others, power, wait_until, write, writer,
};
use crate::world::{EXTRA_HOST, Fault, Operation, Power};

const YEAR_MS: i64 = 365 * 86_400_000;

impl Operator {
    pub(super) async fn make_mistake(&mut self) -> Checked {
        let is_alone = self.run.context.nodes.len() == 1;
        match self.run.draw(0..15) {
            _ if self.is_misconfigured => Ok(()),
            0..3 if is_alone => self.start_copy().await,
            0..5 => self.roll_back_directories().await,
            5..8 => self.roll_back_store().await,
            8..10 => self.lose_objects().await,
            10..12 => self.shorten_window().await,
            12..14 => self.step_clocks().await,
            _ => self.drop_store_flag().await,
        }
    }

    fn begin(&self, mistake: &'static str) {
        tracing::info!("mistake: {mistake}");
        self.run.count(mistake);
    }

    /// Restarts `nodes`, and does `meanwhile` while they are down.
    async fn restart(&self, nodes: &[i32], meanwhile: impl FnOnce()) -> Checked {
        let is_clean = self.run.chance(50);
        let faults =
            if is_clean { power(nodes, Power::Stopped) } else { failure(&self.run, nodes) };
        let down = impose(&self.run, faults);
        let have_ended = || nodes.iter().all(|node| !crate::world::has_process(*node));
        wait_until("liveness/shutdown", "the nodes have stopped", have_ended).await?;
        meanwhile();
        drop(down);
        self.run.pause(10..20).await;
        until_all_serve(&self.run).await
    }

    /// A copy of a stopped node gets the same leader epochs as the original. Its clients are as busy.
    async fn start_copy(&mut self) -> Checked {
        self.begin("copies");
        let stopped = if self.run.chance(60) { vec![1] } else { Vec::new() };
        self.restart(&stopped, || self.run.context.operate(Operation::Snapshot(1))).await?;
        // Of two nodes that start together, either may be the copy.
        self.run.pause(1000..3000).await;
        self.run.context.operate(Operation::StartCopy);
        self.run.pause(10..20).await;
        wait_until("liveness/startup", "the copy serves", || serves(EXTRA_HOST)).await?;
        for _ in 0..3 {
            let mut actor = writer(&self.run, &Partition::new(PLAIN, 0));
            let trail = Trail::new("client of the copy".to_owned());
            actor.client = Client::new(vec![address(EXTRA_HOST, 9092)], trail);
            for topic in [PLAIN, PLAIN, TIERED, TIERED] {
                self.foreign.insert(write(&mut actor, &Partition::new(topic, 0)).await.1);
            }
            let now = BackupRequest { action: Action::Now.into(), ..BackupRequest::default() };
            for _ in 0..2 {
                // The copy may be refused.
                let _ = actor.client.manage_backup(now.clone()).await;
                self.run.pause(500..1500).await;
            }
            self.work().await;
        }
        self.run.context.operate(Operation::EndCopy);
        Ok(())
    }

    async fn roll_back_directories(&mut self) -> Checked {
        self.begin("rolled-back directories");
        let (nodes, kept) = (others(&self.run, &[]), self.acknowledged.clone());
        nodes.iter().for_each(|node| self.run.context.operate(Operation::Snapshot(*node)));
        self.run.pause(10..20).await;
        self.work().await;
        let restore = |node: &i32| self.run.context.operate(Operation::Restore(*node));
        self.restart(&nodes, || nodes.iter().for_each(restore)).await?;
        let lost = std::mem::replace(&mut self.acknowledged, kept);
        let lost = lost.into_iter().filter(|(at, _)| !self.acknowledged.contains_key(at));
        self.foreign.extend(lost.map(|(_, value)| value));
        self.work().await;
        if !self.is_healthy().await && self.ask(Action::TakeOver).await.is_some() {
            self.run.count("takeovers");
        }
        Ok(())
    }

    /// To a copy that is consistent, or whose data was copied before the rest.
    async fn roll_back_store(&mut self) -> Checked {
        self.begin("rolled-back stores");
        let objects = self.run.context.store.objects.clone();
        let data = objects.fork();
        if self.run.chance(60) {
            self.work().await;
        }
        let rest = if self.run.chance(50) { objects.fork() } else { data.clone() };
        if self.run.chance(60) {
            self.work().await;
        }
        let put_back = || {
            objects.names().iter().for_each(|name| objects.remove(name));
            copy(&data, &objects, |name| name.contains("/data/"));
            copy(&rest, &objects, |name| !name.contains("/data/"));
        };
        let stopped = if self.run.chance(50) { others(&self.run, &[]) } else { Vec::new() };
        self.restart(&stopped, put_back).await?;
        self.forget_objects().await
    }

    async fn lose_objects(&mut self) -> Checked {
        self.begin("lost objects");
        let objects = &self.run.context.store.objects;
        let part = ["/data/", ".pack", ".segment", "/manifests/", "/"][self.run.draw(0..5_usize)];
        let (percent, corrupts) = (self.run.draw(20..120), self.run.chance(30));
        for name in objects.names() {
            if !name.contains(part) || !self.run.chance(percent) {
                continue;
            }
            match objects.read(&name).filter(|_| corrupts) {
                Some(bytes) => objects.write(&name, bytes.iter().map(|byte| !byte).collect()),
                None => objects.remove(&name),
            }
        }
        self.forget_objects().await
    }

    async fn forget_objects(&mut self) -> Checked {
        self.has_lost_objects = true;
        self.points.clear();
        self.work().await;
        Ok(())
    }

    /// On one node, which becomes the controller for a while.
    async fn shorten_window(&mut self) -> Checked {
        self.begin("short windows");
        let (node, context) = (others(&self.run, &[])[0], &self.run.context);
        self.restart(&[node], || context.operate(Operation::SetRetention(node, Some(4000))))
            .await?;
        for _ in 0..4 {
            self.run.pause(2000..3000).await;
            if let Some(leader) = leader_of(&self.run, None).filter(|leader| *leader != node) {
                self.restart(&[leader], || ()).await?;
            }
        }
        self.work().await;
        let right = Operation::SetRetention(node, Some(CARELESS_RETENTION_MS));
        self.restart(&[node], || self.run.context.operate(right)).await
    }

    async fn step_clocks(&mut self) -> Checked {
        self.begin("clock steps");
        let ms = [-300_000, -YEAR_MS, 300_000, YEAR_MS][self.run.draw(0..4_usize)];
        let skews = others(&self.run, &[]).into_iter().map(|node| Fault::Skew { node, ms });
        let _wrong = impose(&self.run, skews.collect());
        self.work().await;
        sleep(if self.run.chance(50) { VERIFICATION_PERIOD } else { Duration::ZERO }).await;
        self.work().await;
        Ok(())
    }

    async fn drop_store_flag(&mut self) -> Checked {
        self.begin("lost store flags");
        let node = others(&self.run, &[])[0];
        self.is_misconfigured = true;
        self.restart(&[node], || self.run.context.operate(Operation::SetRetention(node, None)))
            .await
    }
}

fn copy(from: &Memory, to: &Memory, is_wanted: fn(&str) -> bool) {
    for name in from.names().into_iter().filter(|name| is_wanted(name)) {
        to.write(&name, from.read(&name).expect("it is listed"));
    }
}

//! An operator makes mistakes with a backup, and follows the advice of its errors. The oracle:
//!
//! - If the backup is healthy one verification period after the last mistake, its newest point restores exactly.
//! - The original serves only what it has acknowledged, and all of it unless tiered objects were lost.
//! - Points stay for their window, and a point's time selects it.
//! - Lost objects stop neither new points nor the restore of the other records.

mod mistakes;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::protocol::proto::admin::backup_request::Action;
use jangbu_base::protocol::proto::admin::{BackupRequest, Outcome};
use tokio::time::sleep;

use super::{serves, until_all_serve, write, writer};
use crate::client::records::{Entry, Isolation, Value};
use crate::client::{Client, Partition, Route, Trail};
use crate::context::Restore;
use crate::oracle::{Checked, ensure};
use crate::scenario::CARELESS_RETENTION_MS;
use crate::store;
use crate::system::now_ms;
use crate::workload::run::Run;
use crate::workload::succession::{self, Succession};
use crate::workload::topics;

const PLAIN: &str = "plain";
const TIERED: &str = "tiered";
/// An eighth of the window, and the time to act on a finding.
const VERIFICATION_PERIOD: Duration = Duration::from_millis(CARELESS_RETENTION_MS / 8 + 10_000);

/// By topic and offset.
type Records = BTreeMap<(&'static str, i64), Value>;

struct Operator {
    run: Rc<Run>,
    /// In the history that the cluster has now.
    acknowledged: Records,
    /// What a copy, or a history that was rolled back, has acknowledged.
    foreign: BTreeSet<Value>,
    /// The times of the points that the store must have, by when `backup now` was sent.
    points: BTreeMap<u64, i64>,
    /// Whether objects were deleted or damaged.
    has_lost_objects: bool,
    /// Whether a node lacks the store.
    is_misconfigured: bool,
}

pub(in crate::workload) async fn run(run: &Rc<Run>) -> Checked {
    let tiering =
        [("remote.storage.enable", "true"), ("local.retention.ms", "1000"), ("segment.ms", "1000")];
    for (name, configs) in [(PLAIN, &[][..]), (TIERED, &tiering)] {
        let any_time = ("message.timestamp.after.max.ms", "9223372036854775807");
        let common = [("retention.ms", "-1"), any_time];
        let configs = configs.iter().chain(&common);
        let configs = configs.map(|(name, value)| topics::config(name, value)).collect();
        topics::create(run, topics::placed(run, name, 1).with_configs(configs)).await;
    }
    let (acknowledged, foreign, points) = Default::default();
    let mut operator = Operator {
        run: Rc::clone(run),
        acknowledged,
        foreign,
        points,
        has_lost_objects: false,
        is_misconfigured: false,
    };
    operator.work().await;
    operator.work().await;
    for _ in 0..run.draw(1..4) {
        Box::pin(operator.make_mistake()).await?;
        operator.check_points().await?;
    }
    operator.check().await
}

impl Operator {
    fn client(&self) -> Client {
        let bootstrap = self.run.nodes().iter().map(|node| node.kafka).collect();
        Client::new(bootstrap, Trail::new("operator".to_owned()))
    }

    /// Writes to both topics, takes a point, and lets records leave the disk.
    async fn work(&mut self) {
        for topic in [PLAIN, TIERED] {
            let partition = Partition::new(topic, 0);
            let mut actor = writer(&self.run, &partition);
            for _ in 0..2 {
                let (offset, value) = write(&mut actor, &partition).await;
                self.acknowledged.insert((topic, offset), value);
                self.run.offsets.borrow_mut().acknowledged(&partition, offset);
            }
        }
        for _ in 0..2 {
            let sent_ms = now_ms();
            if let Some(outcome) = self.ask(Action::Now).await {
                self.points.insert(sent_ms, outcome.times_ms[0]);
            }
            self.run.pause(1000..2500).await;
        }
    }

    async fn ask(&self, action: Action) -> Option<Outcome> {
        let request = BackupRequest { action: action.into(), ..BackupRequest::default() };
        self.client().manage_backup(request).await.ok()
    }

    async fn is_healthy(&self) -> bool {
        let mut client = self.client();
        loop {
            if let Ok(failed) = client.failed_checks(&Route::Any).await {
                return failed.iter().all(|check| check.name != "backup");
            }
        }
    }

    async fn check_points(&mut self) -> Checked {
        self.points.retain(|sent_ms, _| now_ms() < sent_ms + CARELESS_RETENTION_MS - 20_000);
        let stored = self.run.context.store.points();
        for time_ms in self.points.values() {
            let exists = stored.iter().any(|point| point.time_ms == *time_ms);
            ensure!(exists, "backup/window", "the point of {time_ms} was deleted early");
        }
        let Some(&time_ms) = self.points.values().next() else { return Ok(()) };
        let request = BackupRequest {
            action: Action::RestoreTopic.into(),
            topic: PLAIN.to_owned(),
            new_name: format!("restored{}", self.run.unique_id()),
            time_ms: Some(time_ms),
            ..BackupRequest::default()
        };
        if let Ok(Outcome { times_ms, .. }) = self.client().manage_backup(request).await {
            ensure!(times_ms == [time_ms], "backup/time", "{time_ms} selects {times_ms:?}");
        }
        Ok(())
    }

    async fn check(mut self) -> Checked {
        let before = self.run.context.store.points().pop();
        self.work().await;
        sleep(VERIFICATION_PERIOD).await;
        if self.has_lost_objects && self.run.chance(50) {
            self.ask(Action::AcceptLoss).await;
        }
        let is_healthy = self.is_healthy().await;
        let objects = self.run.context.store.objects.fork();
        let newest = self.run.context.store.points().pop();
        self.run.count(if is_healthy { "healthy backups" } else { "degraded backups" });

        let served = read(&mut self.client()).await;
        let is_whole = !self.has_lost_objects && !self.is_misconfigured;
        self.compare("safety/served", &served, |topic| topic == PLAIN || is_whole)?;
        ensure!(is_healthy || !is_whole, "backup/status", "an intact backup is degraded");
        if self.is_misconfigured {
            ensure!(!is_healthy, "backup/status", "the backup is healthy without its store");
            return Ok(());
        }
        ensure!(newest.is_some() && newest != before, "liveness/backup", "points have stopped");

        // No point in `objects` has this record.
        let plain = Partition::new(PLAIN, 0);
        succession::advance(&self.run, &mut self.client(), &plain).await?;
        let succession = Succession::new(&self.run, "a cluster restore");
        let successor = Rc::new(self.run.successor(1));
        successor.context.restore(Restore {
            url: objects.register(),
            cluster_id: store::cluster_id(&objects),
            point: newest.expect("checked above"),
            nodes: 1,
            allows_gaps: !is_healthy,
            plan: Arc::default(),
        });
        successor.pause(10..20).await;
        until_all_serve(&successor).await?;
        let bootstrap = vec![successor.context.nodes[0].kafka];
        let mut client = Client::new(bootstrap, Trail::new("reader".to_owned()));
        let restored = read(&mut client).await;
        self.compare("restore/lost", &restored, |topic| topic == PLAIN)?;
        let lost: Vec<_> = served.keys().filter(|at| !restored.contains_key(at)).collect();
        // A cached record can outlive its object.
        let is_exact = lost.iter().all(|(topic, _)| *topic == TIERED && self.has_lost_objects);
        ensure!(is_exact, "restore/lost", "the newest point lacks {lost:?}");
        succession.check(&self.run, &mut client, &plain, 0).await.map(drop)
    }

    fn compare(
        &self,
        check: &'static str,
        found: &Records,
        is_whole: impl Fn(&str) -> bool,
    ) -> Checked {
        let foreign = found.iter().find(|(_, value)| self.foreign.contains(value));
        ensure!(foreign.is_none(), check, "{foreign:?} is from another history");
        for (at, value) in &self.acknowledged {
            let is_right = found.get(at).map_or(!is_whole(at.0), |found| found == value);
            ensure!(is_right, check, "{at:?} has {:?}, not {value}", found.get(at));
        }
        Ok(())
    }
}

/// The records of both topics, without those that do not arrive.
async fn read(client: &mut Client) -> Records {
    let mut records = Records::new();
    for topic in [PLAIN, TIERED] {
        let partition = Partition::new(topic, 0);
        let (end, gaps) = loop {
            if let Ok(found) = client.end_and_gaps(&partition).await {
                break found;
            }
        };
        let mut position = 0;
        while position < end {
            let (from, mut fetched) = (position, Vec::new());
            for _ in 0..2 {
                if position == from {
                    let fetch = client.poll(&partition, &mut position, Isolation::Uncommitted);
                    fetched = fetch.await.unwrap_or_default();
                }
            }
            position = position.max(gaps.skip(from + 1));
            for found in fetched {
                if let Entry::Record(value) = found.entry {
                    records.insert((topic, found.offset), value);
                }
            }
        }
    }
    records
}

//! `jangbu cluster status`: who is there, what lives where, and how far moves are.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jangbu_cli::Brokers;
use jangbu_client::{Broker, BrokerId, Client, Moving};
use jangbu_connection::connect;
use jangbu_planner::{Load, Outcome, Plan, Scope};
use jangbu_terminal::{incomplete, output};
use serde_json::{Value, json};

use super::plan::Model;
use super::report;
use super::view::View;

/// Moves that are shown one by one.
const MOVES_SHOWN: usize = 20;
/// How long a broker may take to report its sizes. One that hangs must not hold the command up.
const SIZES_TIMEOUT: Duration = Duration::from_secs(2);

/// What a rebalance would do.
struct Balance {
    plan: Plan,
    /// The live brokers that have not reported their sizes.
    silent: Vec<i32>,
    /// Whether every broker has reported, and every partition could be planned.
    is_complete: bool,
    /// The brokers that reject writes.
    full: BTreeSet<i32>,
    cordoned: BTreeSet<i32>,
    /// The unavailable partitions, described.
    outages: Vec<String>,
    /// What each broker stores now. The plan counts reassignments as complete.
    bytes: BTreeMap<i32, u64>,
    /// By broker, the replicas of topics that the caller may not describe.
    hidden: BTreeMap<i32, Load>,
    hidden_note: Option<String>,
    /// A draining broker that still has replicas. Only its drain moves them.
    undrained: Option<i32>,
}

impl Balance {
    async fn of(client: &Client, flags: &Brokers, view: &View) -> Self {
        let model = Model::for_status(client, flags, view, SIZES_TIMEOUT).await;
        let planned = model.plan(Scope::Everything).ok();
        let is_complete = model.silent.is_empty()
            && model.hidden.is_empty()
            && planned.as_ref().is_some_and(|it| it.deferred + it.stranded == 0);
        let has_replicas = |id: BrokerId| {
            view.replicas_on(id) > 0 || model.hidden.get(&id.0).is_some_and(|it| it.replicas > 0)
        };
        Self {
            plan: planned.map(|it| it.plan).unwrap_or_default(),
            hidden_note: model.hidden_note(),
            undrained: (view.cluster.brokers.iter())
                .find(|broker| broker.draining && has_replicas(broker.id))
                .map(|broker| broker.id.0),
            silent: model.silent,
            is_complete,
            full: model.full,
            cordoned: model.cordoned,
            outages: model.outages,
            bytes: model.bytes,
            hidden: model.hidden,
        }
    }

    fn replicas_on(&self, view: &View, id: BrokerId) -> usize {
        view.replicas_on(id) + self.hidden.get(&id.0).map_or(0, |load| load.replicas)
    }

    /// A broker's part in the plan, with the bytes that it stores now.
    fn broker(&self, id: BrokerId) -> Option<Outcome> {
        let mut broker = *self.plan.brokers.iter().find(|broker| broker.id == id.0)?;
        broker.before.size.bytes =
            self.bytes.get(&id.0).copied().unwrap_or(broker.before.size.bytes);
        (!self.silent.contains(&id.0)).then_some(broker)
    }

    fn to_text(&self) -> Option<String> {
        if let Some(id) = self.undrained {
            return Some(format!(
                "the drain of broker {id} is unfinished; `jangbu cluster drain {id}` completes it"
            ));
        }
        let plan = &self.plan;
        Some(match (plan.goal, self.silent.first(), plan.shortfall()) {
            (_, Some(id), _) => {
                format!("the balance is unknown: broker {id} has not reported its sizes")
            }
            (Some(goal), ..) => format!(
                "unbalanced: {}; `jangbu cluster rebalance` would {}",
                goal.violation(),
                report::summary(plan, "move", "change")
            ),
            _ if !self.is_complete || plan.brokers.len() < 2 => return None,
            (.., Some(why)) if plan.is_balanced() => format!("balanced, but {why}"),
            (.., Some(why)) => format!("unbalanced, but no move helps: {why}"),
            _ => "balanced: each broker is within 10% or 64 MiB of its share".to_owned(),
        })
    }

    fn to_json(&self) -> Value {
        let plan = &self.plan;
        let is_balanced = plan.is_balanced() && self.undrained.is_none();
        json!({
            "balanced": (self.is_complete || !is_balanced).then_some(is_balanced),
            "goal": plan.goal.map(|goal| goal.name()),
            "shortfall": plan.shortfall(),
            "partitions_to_move": plan.relocations(),
            "bytes_to_move": plan.bytes(),
            "leaders_to_change": plan.moves.len() - plan.relocations(),
        })
    }
}

/// How far a replica that is being added is.
#[derive(Debug, PartialEq, Eq)]
struct Added {
    broker: BrokerId,
    /// Bytes it has, and bytes the leader has; `None` when one of them does not tell.
    bytes: Option<(u64, u64)>,
}

impl Added {
    fn percent(&self) -> Option<u64> {
        let (has, of) = self.bytes?;
        // The new replica may begin further back than the leader.
        Some(if of == 0 {
            100
        } else {
            u64::try_from(100 * u128::from(has.min(of)) / u128::from(of)).unwrap_or(100)
        })
    }

    fn to_text(&self) -> String {
        match (self.bytes, self.percent()) {
            (Some((has, of)), Some(percent)) => format!(
                "broker {} has copied {} of {} ({percent}%)",
                self.broker.0,
                output::human_bytes(has.min(of)),
                output::human_bytes(of)
            ),
            _ => format!("progress of broker {} is unknown", self.broker.0),
        }
    }

    fn to_json(&self) -> Value {
        let (bytes, of_bytes) = self.bytes.unzip();
        json!({ "broker": self.broker.0, "bytes": bytes, "of_bytes": of_bytes, "percent": self.percent() })
    }
}

/// How far a move is.
struct Progress<'a> {
    moving: &'a Moving,
    added: Vec<Added>,
    /// For so many seconds it makes no headway, as its leader says.
    stalled_seconds: Option<u64>,
    leader: Option<BrokerId>,
    /// A dead broker that it waits for.
    dead: Option<BrokerId>,
}

impl Progress<'_> {
    /// `full` are the brokers that reject writes.
    fn to_text(&self, full: &BTreeSet<i32>) -> String {
        let to: Vec<_> = self.moving.to.iter().map(|id| id.0.to_string()).collect();
        let mut parts: Vec<_> = self.added.iter().map(Added::to_text).collect();
        if parts.is_empty() {
            parts.push("nothing to copy".to_owned());
        }
        if let Some(BrokerId(id)) = self.dead {
            parts = vec![format!("blocked: broker {id} is dead")];
        } else if let Some(id) = self.moving.adding.iter().find(|id| full.contains(&id.0)) {
            parts.push(format!(
                "blocked: free disk space on broker {}, or cancel with `jangbu cluster rebalance`",
                id.0
            ));
        } else if let (Some(seconds), Some(leader)) = (self.stalled_seconds, self.leader) {
            parts.push(format!(
                "stalled for {seconds} s: raise leader.replication.throttled.rate on broker {}, or check its log and network",
                leader.0
            ));
        }
        let (topic, partition) = (&self.moving.topic, self.moving.partition);
        format!("reassigning {topic}-{partition} to {}: {}", to.join(","), parts.join("; "))
    }

    fn to_json(&self) -> Value {
        let moving = self.moving;
        json!({
            "topic": moving.topic, "partition": moving.partition,
            "to": moving.to.iter().map(|id| id.0).collect::<Vec<_>>(),
            "removing": moving.removing.iter().map(|id| id.0).collect::<Vec<_>>(),
            "adding": self.added.iter().map(Added::to_json).collect::<Vec<_>>(),
            "stalled_seconds": self.stalled_seconds,
        })
    }
}

pub(super) async fn run(brokers: &Brokers, json: bool) -> anyhow::Result<()> {
    let client = connect(brokers).await?;
    let view = View::of(&client).await?;
    let (progress, balance) =
        tokio::join!(progress(&client, &view), Balance::of(&client, brokers, &view));
    if let Some(note) = &balance.hidden_note {
        incomplete::report(&format!("{note}; the status leaves out their partitions"), json);
    }
    if json { print_json(&view, &progress, &balance) } else { print(&view, &progress, &balance) }
}

/// How far each move is, by the sizes that leaders and new replicas tell.
async fn progress<'a>(client: &Client, view: &'a View) -> Vec<Progress<'a>> {
    let leader = |moving: &Moving| view.leaders.get(&(moving.topic.clone(), moving.partition));
    let leaders = view.moving.iter().filter_map(|moving| leader(moving).copied());
    let asked: BTreeSet<BrokerId> =
        view.moving.iter().flat_map(|moving| moving.adding.clone()).chain(leaders).collect();
    let topics = view.moving.iter().map(|moving| moving.topic.clone()).collect();
    let mut sizes = BTreeMap::new();
    let dead = view.dead();
    for broker in asked.difference(&dead) {
        // One that does not respond just now is shown as not known.
        if let Ok(told) = client.replica_sizes(*broker, &topics).await {
            sizes.insert(*broker, told);
        }
    }
    let of = |moving: &'a Moving| {
        let id = (moving.topic.clone(), moving.partition);
        let size =
            |broker: &BrokerId| Some(sizes.get(broker)?.get(&id).copied().unwrap_or_default());
        let bytes = |broker: &BrokerId| size(broker).map(|size| size.bytes);
        let leader = leader(moving).copied();
        let whole = leader.as_ref().and_then(bytes);
        let added = moving
            .adding
            .iter()
            .map(|broker| Added { broker: *broker, bytes: bytes(broker).zip(whole) });
        let stalled_seconds = leader.as_ref().and_then(size).and_then(|size| size.stalled_seconds);
        let dead = awaited(moving, leader.is_some(), &dead);
        Progress { moving, added: added.collect(), stalled_seconds, leader, dead }
    };
    view.moving.iter().map(of).collect()
}

/// One of the `dead` brokers without which a reassignment cannot complete. Metadata can name a leader that has no majority.
pub(super) fn awaited(
    moving: &Moving,
    has_leader: bool,
    dead: &BTreeSet<BrokerId>,
) -> Option<BrokerId> {
    let old = moving.removing.iter().chain(&moving.to).filter(|id| !moving.adding.contains(id));
    let (down, up): (Vec<_>, Vec<_>) = old.partition(|id| dead.contains(id));
    let is_offline = !has_leader || up.len() <= down.len();
    let receiver = moving.adding.iter().find(|id| dead.contains(id));
    receiver.or(down.first().copied().filter(|_| is_offline)).copied()
}

fn state(broker: &Broker, balance: &Balance) -> &'static str {
    match (broker.alive, broker.draining) {
        (true, false) if balance.cordoned.contains(&broker.id.0) => "cordoned",
        (true, false) => "alive",
        (true, true) => "draining",
        (false, false) => "dead",
        (false, true) => "dead, draining",
    }
}

fn print_json(view: &View, progress: &[Progress<'_>], balance: &Balance) -> anyhow::Result<()> {
    let broker = |broker: &Broker| {
        let load = balance.broker(broker.id);
        json!({
            "id": broker.id.0, "address": broker.address, "rack": broker.rack,
            "alive": broker.alive, "draining": broker.draining,
            "cordoned": balance.cordoned.contains(&broker.id.0),
            "replicas": balance.replicas_on(view, broker.id),
            "leads": view.led_by(broker.id),
            "preferred_leaders": load.map(|it| it.before.leaders),
            "bytes": load.map(|it| it.before.size.bytes),
            "share_bytes": load.and_then(|it| it.share_bytes),
            "imbalance_percent": load.and_then(|it| it.imbalance_percent(&it.before)),
        })
    };
    Ok(output::json_line(&json!({
        "cluster_id": view.cluster.cluster_id,
        "controller": view.cluster.controller.map(|id| id.0),
        "brokers": view.cluster.brokers.iter().map(broker).collect::<Vec<_>>(),
        "dead": view.dead().iter().map(|id| id.0).collect::<Vec<_>>(),
        "partitions": view.placed.len(),
        "under_replicated": view.behind,
        "leaderless": view.leaderless,
        "outages": balance.outages,
        "moving": view.moving.len(),
        "moves": progress.iter().map(Progress::to_json).collect::<Vec<_>>(),
        "balance": balance.to_json(),
    }))?)
}

fn print(view: &View, progress: &[Progress<'_>], balance: &Balance) -> anyhow::Result<()> {
    let row = |broker: &Broker| {
        let load = balance.broker(broker.id);
        vec![
            broker.id.0.to_string(),
            broker.address.clone(),
            broker.rack.clone().unwrap_or_else(|| "-".into()),
            state(broker, balance).to_owned(),
            balance.replicas_on(view, broker.id).to_string(),
            view.led_by(broker.id).to_string(),
            // The size of a dead broker's sole replicas is unknown.
            load.map(|it| it.before.size.bytes)
                .filter(|bytes| broker.alive || *bytes > 0)
                .map_or("-".to_owned(), output::human_bytes),
            load.map_or("-".to_owned(), |it| report::imbalance(&it, &it.before)),
            if view.cluster.controller == Some(broker.id) { "yes" } else { "" }.to_owned(),
        ]
    };
    let rows: Vec<_> = view.cluster.brokers.iter().map(row).collect();
    output::table(
        &[
            "BROKER",
            "ADDRESS",
            "RACK",
            "STATE",
            "REPLICAS",
            "LEADERS",
            "BYTES",
            "IMBALANCE",
            "CONTROLLER",
        ],
        &rows,
    )?;
    for id in view.dead() {
        let replicas = output::plural(view.replicas_on(id), "replica");
        output::line(&format!("broker {} is offline; it holds {replicas}", id.0))?;
    }
    for id in &balance.full {
        output::line(&format!("broker {id} rejects writes: its disk is nearly full"))?;
    }
    for outage in &balance.outages {
        output::line(&format!("{outage}; see `jangbu cluster health`"))?;
    }
    for progress in progress.iter().take(MOVES_SHOWN) {
        output::line(&progress.to_text(&balance.full))?;
    }
    if progress.len() > MOVES_SHOWN {
        output::line(&format!(
            "... and {}",
            output::plural(progress.len() - MOVES_SHOWN, "more reassignment")
        ))?;
    }
    if let Some(text) = balance.to_text() {
        output::line(&text)?;
    }
    Ok(output::line(&format!(
        "{}, {} without a leader, {} under-replicated, {} being reassigned",
        output::plural(view.placed.len(), "partition"),
        view.leaderless,
        view.behind,
        view.moving.len()
    ))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_told_in_bytes_and_percent_where_both_sides_tell() {
        let added = |bytes| Added { broker: BrokerId(4), bytes };
        assert_eq!(added(Some((25, 100))).percent(), Some(25));
        assert_eq!(added(Some((0, 0))).percent(), Some(100), "an empty partition has all it needs");
        assert_eq!(added(Some((120, 100))).percent(), Some(100), "it begins further back");
        assert_eq!(added(Some((u64::MAX, u64::MAX))).percent(), Some(100));
        assert!(added(Some((25, 100))).to_text().contains("(25%)"));
        assert!(added(None).to_text().contains("is unknown"));
    }

    #[test]
    fn a_reassignment_waits_for_its_receiver_and_for_a_majority() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let (to, adding, removing) = (ids(&[2, 3, 4]), ids(&[4]), ids(&[1]));
        let moving = Moving { to, adding, removing, ..Moving::default() };
        for (dead, expected) in [(&[1][..], None), (&[1, 2], Some(1)), (&[1, 4], Some(4))] {
            let dead = ids(dead).into_iter().collect();
            assert_eq!(awaited(&moving, true, &dead), expected.map(BrokerId));
        }
    }

    #[test]
    fn a_move_without_headway_says_what_to_change() {
        let to = vec![BrokerId(4)];
        let moving =
            Moving { topic: "t".into(), partition: 2, adding: to.clone(), to, ..Moving::default() };
        let leader = Some(BrokerId(1));
        let told = |stalled_seconds, full: &[i32]| {
            let progress = Progress {
                moving: &moving,
                added: Vec::new(),
                stalled_seconds,
                leader,
                dead: None,
            };
            progress.to_text(&full.iter().copied().collect())
        };
        assert_eq!(told(None, &[]), "reassigning t-2 to 4: nothing to copy");
        let blocked = told(Some(75), &[4]);
        assert!(blocked.contains("free disk space on broker 4") && !blocked.contains("throttled"));
        let stalled = told(Some(75), &[1]);
        assert!(
            stalled
                .contains("stalled for 75 s: raise leader.replication.throttled.rate on broker 1")
        );
    }
}

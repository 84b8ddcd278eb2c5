//! Prints a plan: in full for `--dry-run`, and as a summary once it is carried out.

use jangbu_client::BrokerId;
use jangbu_planner::{Load, Outcome, Plan};
use jangbu_terminal::{incomplete, output};
use serde_json::{Value, json};

use super::plan::Planned;

pub(super) fn dry_run(planned: &Planned, as_json: bool) -> anyhow::Result<()> {
    if let Some(omission) = planned.omission() {
        incomplete::report(&omission, as_json);
    }
    let all = || planned.moves.iter().zip(&planned.origins).zip(&planned.plan.moves);
    if as_json {
        let moves = all().map(|((named, from), moved)| {
            json!({
                "topic": named.topic, "partition": named.partition,
                "from": ids(&from.replicas), "to": moved.replicas, "bytes": moved.bytes,
            })
        });
        let mut value = to_json(&planned.plan, true);
        value["moves"] = moves.collect();
        return Ok(output::json_line(&value)?);
    }
    let list = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let row = all().map(|((named, from), moved)| {
        let copies = if moved.receivers.is_empty() {
            "-".to_owned()
        } else {
            output::human_bytes(moved.bytes)
        };
        vec![
            format!("{}-{}", named.topic, named.partition),
            list(&ids(&from.replicas)),
            list(&moved.replicas),
            copies,
        ]
    });
    if !planned.moves.is_empty() {
        output::table(&["PARTITION", "FROM", "TO", "COPIES"], &row.collect::<Vec<_>>())?;
        output::line("")?;
    }
    let row = |broker: &Outcome| {
        let change = |text: &dyn Fn(&Load) -> String| {
            format!("{} -> {}", text(&broker.before), text(&broker.after))
        };
        vec![
            broker.id.to_string(),
            change(&|load| load.replicas.to_string()),
            change(&|load| load.leaders.to_string()),
            change(&|load| output::human_bytes(load.size.bytes)),
            change(&|load| imbalance(broker, load)),
        ]
    };
    let rows: Vec<_> = planned.plan.brokers.iter().map(row).collect();
    output::table(&["BROKER", "REPLICAS", "PREFERRED LEADERS", "BYTES", "IMBALANCE"], &rows)?;
    caveats(planned);
    Ok(output::line(&format!(
        "dry run: would {}; nothing was changed",
        summary(&planned.plan, "move", "change")
    ))?)
}

/// `rest` follows the summary.
pub(super) fn done(planned: &Planned, rest: &str, as_json: bool) -> anyhow::Result<()> {
    caveats(planned);
    let text = format!("{}; {rest}", summary(&planned.plan, "moved", "changed"));
    output::say(as_json, &text, to_json(&planned.plan, false))
}

/// What a plan does, with these forms of the verbs.
pub(super) fn summary(plan: &Plan, moves: &str, changes: &str) -> String {
    let partitions = output::counted(plan.relocations(), "partition");
    let moved = format!("{moves} {partitions} ({})", output::human_bytes(plan.bytes()));
    match plan.moves.len() - plan.relocations() {
        0 => moved,
        count => format!("{moved} and {changes} {}", output::counted(count, "preferred leader")),
    }
}

/// How far a broker's bytes are from its share.
pub(super) fn imbalance(broker: &Outcome, load: &Load) -> String {
    broker.imbalance_percent(load).map_or("-".to_owned(), |percent| format!("{percent:+}%"))
}

/// Says what the plan does not reach.
fn caveats(planned: &Planned) {
    if planned.deferred > 0 {
        output::note(&format!(
            "would wait for {} in progress, and then plan again",
            output::counted(planned.deferred, "reassignment")
        ));
    }
    if planned.plan.is_partial {
        output::note("would then plan again, for the replicas that need the freed disk space");
    } else {
        planned.plan.brokers.iter().filter_map(Outcome::shortfall).for_each(|it| output::note(&it));
    }
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

fn to_json(plan: &Plan, dry_run: bool) -> Value {
    let broker = |broker: &Outcome| {
        let load = |load: &Load| {
            json!({
                "replicas": load.replicas, "leaders": load.leaders, "bytes": load.size.bytes,
                "imbalance_percent": broker.imbalance_percent(load),
            })
        };
        json!({
            "id": broker.id, "before": load(&broker.before), "after": load(&broker.after),
            "share_bytes": broker.share_bytes, "shortfall": broker.shortfall(),
        })
    };
    json!({
        "moved": plan.relocations(),
        "moved_bytes": plan.bytes(),
        "changed_leaders": plan.moves.len() - plan.relocations(),
        "dry_run": dry_run,
        "brokers": plan.brokers.iter().map(broker).collect::<Vec<_>>(),
    })
}

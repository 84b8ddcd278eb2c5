//! Times plans for 200,000 partitions of skewed sizes on 100 brokers: `cargo run --release -p jangbu-planner --example large_plans [CASE]`.

use std::io::Write;
use std::time::Instant;

use jangbu_planner::{Broker, Cluster, Disk, Partition, Scope, Size, State, Topic, plan};

const PARTITIONS: usize = 200_000;
const BROKERS: i32 = 100;

fn main() -> std::io::Result<()> {
    let mut out = std::io::stdout();
    writeln!(
        out,
        "{:<46} {:>7} {:>8} {:>7} {:>14}",
        "CASE", "SECONDS", "COPIES", "COPIED", "WORST BROKER"
    )?;
    for (racks, per_topic) in [(0, 100), (3, 100), (3, 1), (3, PARTITIONS)] {
        for case in ["add 10", "add 50", "drain 1", "disks of two sizes"] {
            let name = format!("{case}, {racks} racks, topics of {per_topic}");
            if std::env::args().nth(1).is_some_and(|wanted| name != wanted) {
                continue;
            }
            let mut cluster = loaded(
                racks,
                per_topic,
                match case {
                    "add 10" => 90,
                    "add 50" => 50,
                    _ => BROKERS,
                },
            );
            match case {
                "drain 1" => cluster.brokers[0].state = State::Leaving,
                "disks of two sizes" => {
                    cluster.brokers.iter_mut().step_by(2).for_each(|it| it.disk = disk(2))
                }
                _ => {}
            }
            let begun = Instant::now();
            let plan = plan(
                &cluster,
                if case == "drain 1" { Scope::Onto(&[]) } else { Scope::Everything },
            );
            let total: u64 = plan.brokers.iter().map(|it| it.after.size.bytes).sum();
            let worst = plan.brokers.iter().filter_map(|it| it.imbalance_percent(&it.after));
            writeln!(
                out,
                "{:<46} {:>7.2} {:>8} {:>6.1}% {:>+13}%",
                name,
                begun.elapsed().as_secs_f64(),
                plan.copies(),
                100.0 * plan.bytes() as f64 / total as f64,
                worst.max_by_key(|percent| percent.abs()).unwrap_or(0)
            )?;
        }
    }
    Ok(())
}

fn disk(scale: u64) -> Option<Disk> {
    Some(Disk { total_bytes: scale << 46, usable_bytes: scale << 46, reserve_bytes: 0 })
}

/// A cluster whose topics were created on its first `old` brokers, and have grown since.
fn loaded(racks: i32, per_topic: usize, old: i32) -> Cluster {
    let broker = |id: i32| Broker {
        id,
        rack: id.checked_rem(racks).map_or(String::new(), |rack| rack.to_string()),
        state: if id < old { State::Active } else { State::Closed },
        disk: disk(1),
        ..Broker::default()
    };
    let topic = Topic { partitions: vec![Partition::new(3); per_topic], ..Topic::default() };
    let topics = vec![topic; PARTITIONS / per_topic];
    let mut cluster = Cluster { brokers: (0..BROKERS).map(broker).collect(), topics };
    cluster.apply(&plan(&cluster, Scope::Required));
    let mut state = 1_u64;
    let mut below = |end: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) % end
    };
    for topic in &mut cluster.topics {
        // Topics differ by up to 1,000 times, and their partitions by up to 16.
        let unit = 1 << (16 + below(11));
        for partition in &mut topic.partitions {
            partition.size = Size::plain((unit << below(4)) + below(unit));
        }
    }
    cluster.brokers.iter_mut().for_each(|broker| broker.state = State::Active);
    cluster
}

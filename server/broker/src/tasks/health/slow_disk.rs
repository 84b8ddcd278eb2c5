//! Judges whether this node's disk hangs or is far slower than those of the other nodes.
//!
//! Not here: giving up leadership for it (`leadership/decide.rs`).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::survey::probe_disk;
use crate::{Broker, HUNG};

const SAMPLE: Duration = Duration::from_millis(200);
/// A disk is slow from this latency on, if that is also [`FACTOR`] times the others'.
const SLOW: Duration = Duration::from_millis(100);
const FACTOR: u32 = 10;
/// Slow samples raise a score and the others lower it. The node steps back at the first value (3 s), and returns at zero,
/// which takes at most the second (10 s).
const SCORE: (u32, u32) = (15, 50);
/// While any disk looks slow, each node writes this often, so that idle nodes report current latencies too.
const PROBE: Duration = Duration::from_secs(1);

/// Whether the disk has been slow for long enough to act.
#[derive(Debug, Default)]
struct Verdict {
    score: u32,
    slow: bool,
}

impl Verdict {
    /// Takes in this node's latency and those of the other live nodes.
    fn sample(&mut self, own: Duration, others: &[Duration]) {
        let faster = others.iter().filter(|other| own >= **other * FACTOR).count();
        // A group needs two other replicas to do without this one, but one of them may be unreachable from here.
        let needed = if own >= HUNG { 1 } else { 2 };
        let is_slow = own >= SLOW && faster >= needed && 2 * faster >= others.len();
        self.score =
            if is_slow { SCORE.1.min(self.score + 1) } else { self.score.saturating_sub(1) };
        self.slow = self.score >= SCORE.0 || (self.slow && self.score > 0);
    }
}

/// Runs until it is dropped.
pub(super) async fn run(broker: &Arc<Broker>) {
    tokio::join!(judge(broker), probe(broker));
}

fn peer_latencies(broker: &Broker) -> Vec<Duration> {
    let states = broker.peers.states().borrow().clone();
    let alive = states.iter().filter(|(_, state)| state.alive);
    alive.map(|(node, _)| broker.peers.sync_latency(*node)).collect()
}

async fn judge(broker: &Broker) {
    let (mut verdict, mut was_hung) = (Verdict::default(), false);
    loop {
        tokio::time::sleep(SAMPLE).await;
        let latency = broker.sync_latency();
        verdict.sample(latency, &peer_latencies(broker));
        let hung = broker.controller.has_abdicated();
        match (broker.disk_slow.swap(verdict.slow, Ordering::AcqRel), verdict.slow) {
            (false, true) => jangbu_log::warn!(
                ?latency,
                "the disk is far slower than those of the other brokers; giving up leadership"
            ),
            (true, false) => jangbu_log::info!("the disk has recovered; taking leadership again"),
            _ => {}
        }
        if hung && !was_hung {
            broker.send_clients_away();
        }
        was_hung = hung;
    }
}

async fn probe(broker: &Broker) {
    loop {
        tokio::time::sleep(PROBE).await;
        let Some(slowest) = peer_latencies(broker).into_iter().max() else { continue };
        if slowest.max(broker.sync_latency()) >= SLOW || broker.is_disk_slow() {
            probe_disk(broker).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict after `count` equal samples, in milliseconds.
    fn after(verdict: &mut Verdict, count: u32, own: u64, others: &[u64]) -> bool {
        let others: Vec<_> = others.iter().copied().map(Duration::from_millis).collect();
        (0..count).for_each(|_| verdict.sample(Duration::from_millis(own), &others));
        verdict.slow
    }

    #[test]
    fn a_disk_is_slow_only_if_two_others_and_half_of_all_are_far_faster() {
        let is_slow = |own, others| after(&mut Verdict::default(), 100, own, others);
        assert!(is_slow(500, &[2, 3]));
        assert!(is_slow(500, &[2, 3, 600, 700]));
        assert!(!is_slow(50, &[1, 1]), "fast enough");
        assert!(!is_slow(3000, &[2800, 3100]), "all are slow");
        assert!(!is_slow(1000, &[2, 1100]), "every majority is slow");
        assert!(!is_slow(1000, &[2]), "the third node is down");
        assert!(is_slow(2000, &[2]), "the third node may be cut off only from this one");
        assert!(!is_slow(10_000, &[9000]));
    }

    #[test]
    fn a_short_stall_changes_nothing_and_recovery_takes_time() {
        let mut verdict = Verdict::default();
        assert!(!after(&mut verdict, SCORE.0 - 1, 900, &[1, 1]));
        assert!(after(&mut verdict, 1000, 900, &[1, 1]));
        assert!(after(&mut verdict, SCORE.1 - 1, 1, &[1, 1]));
        assert!(!after(&mut verdict, 1, 1, &[1, 1]));
    }
}

//! The kinds of incident, and the faults that each consists of.

use std::collections::BTreeSet;
use std::fmt;

use rand::RngExt;
use rand::rngs::StdRng;

use super::machine::Power;
use super::plan::{Plan, pick};
use crate::network::{self, CLIENTS, EndId};

/// Something that happens to a node or around it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Process(Power),
    RackFailure,
    CutLink,
    CutOneWay,
    /// From all other nodes, in one direction or both.
    Isolate,
    /// From all other nodes but one.
    Bridge,
    /// Of the cluster into two sides.
    Split,
    SilentConnection,
    /// Every existing connection with one other node. New ones work.
    SilentPair,
    SlowLink,
    SlowLinks,
    /// Only in seeds with an incident.
    ThinLinks,
    LostReplies,
    LostClientReplies,
    ClockJump,
    SlowDisk,
    HungDisk,
    FullDisk,
}

pub(super) const KINDS: [Kind; 20] = [
    Kind::Process(Power::Paused),
    Kind::Process(Power::Stopped),
    Kind::Process(Power::Killed),
    Kind::Process(Power::Crashed),
    Kind::RackFailure,
    Kind::CutLink,
    Kind::CutOneWay,
    Kind::Isolate,
    Kind::Bridge,
    Kind::Split,
    Kind::SilentConnection,
    Kind::SilentPair,
    Kind::SlowLink,
    Kind::SlowLinks,
    Kind::LostReplies,
    Kind::LostClientReplies,
    Kind::ClockJump,
    Kind::SlowDisk,
    Kind::HungDisk,
    Kind::FullDisk,
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Process {
        node: i32,
        power: Power,
    },
    Cut {
        from: i32,
        to: i32,
    },
    Delay {
        from: i32,
        to: i32,
        ms: u64,
    },
    Thin {
        from: i32,
        to: i32,
        bytes_per_second: u64,
    },
    /// These connections deliver nothing in either direction.
    Silent {
        from: i32,
        to: i32,
        connections: Vec<EndId>,
    },
    /// These connections deliver only requests, and are reset when the fault ends.
    LostReplies {
        from: i32,
        to: i32,
        connections: Vec<EndId>,
    },
    Skew {
        node: i32,
        ms: i64,
    },
    SlowDisk {
        node: i32,
        ms: u64,
    },
    HungDisk {
        node: i32,
    },
    FullDisk {
        node: i32,
    },
}

impl Fault {
    /// Whether `core` must make progress in spite of this fault.
    pub(super) fn spares(&self, core: &BTreeSet<i32>) -> bool {
        match self {
            Self::Silent { .. } | Self::Skew { .. } => true,
            Self::LostReplies { from, .. } => *from != CLIENTS,
            Self::Cut { from, to } | Self::Delay { from, to, .. } | Self::Thin { from, to, .. } => {
                !core.contains(from) || !core.contains(to)
            }
            Self::Process { node, .. }
            | Self::SlowDisk { node, .. }
            | Self::HungDisk { node }
            | Self::FullDisk { node } => !core.contains(node),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Process { node, power } => {
                write!(out, "node {node} {}", format!("{power:?}").to_lowercase())
            }
            Self::Cut { from, to } => write!(out, "cut {from}->{to}"),
            Self::Delay { from, to, ms } => write!(out, "delay {from}->{to} {ms} ms"),
            Self::Thin { from, to, bytes_per_second } => {
                write!(out, "link {from}->{to} carries {bytes_per_second} B/s")
            }
            Self::Silent { from, to, connections } => {
                write!(out, "silence on {} of the connections {from}->{to}", connections.len())
            }
            Self::LostReplies { from: CLIENTS, to, .. } => {
                write!(out, "lost replies {to}->clients")
            }
            Self::LostReplies { from, to, .. } => write!(out, "lost replies {to}->{from}"),
            Self::Skew { node, ms } => write!(out, "clock of node {node} {ms:+} ms"),
            Self::SlowDisk { node, ms } => write!(out, "disk of node {node} slow by {ms} ms"),
            Self::HungDisk { node } => write!(out, "disk of node {node} hung"),
            Self::FullDisk { node } => write!(out, "disk of node {node} full"),
        }
    }
}

impl Kind {
    /// The faults of an incident at `node`. Those of a single link are on that to `peer`.
    pub(super) fn draw(self, random: &mut StdRng, plan: &Plan, node: i32, peer: i32) -> Vec<Fault> {
        let others: Vec<_> = plan.ids().into_iter().filter(|id| *id != node).collect();
        let (from, to) = pick(random, &[(node, peer), (peer, node)]);
        let open = |from, to| network::with(|network| network.connections(from, to));
        let cut =
            |links: Vec<_>| links.into_iter().map(|(from, to)| Fault::Cut { from, to }).collect();
        match self {
            Self::Process(power) => vec![Fault::Process { node, power }],
            Self::RackFailure => {
                let power = pick(random, &[Power::Killed, Power::Crashed]);
                plan.rack_mates(node)
                    .into_iter()
                    .map(|node| Fault::Process { node, power })
                    .collect()
            }
            Self::CutLink => cut(both_ways(&[node], &[peer])),
            Self::CutOneWay => cut(vec![(from, to)]),
            Self::Isolate => cut(some_way(random, &[node], &others)),
            Self::Bridge => {
                let lost: Vec<_> = others.into_iter().filter(|id| *id != peer).collect();
                cut(both_ways(&[node], &lost))
            }
            Self::Split => {
                let is_near = |id: &i32| *id == node || (*id != peer && random.random_bool(0.4));
                let (near, far): (Vec<_>, Vec<_>) = plan.ids().into_iter().partition(is_near);
                cut(both_ways(&near, &far))
            }
            Self::SilentConnection => match open(from, to).as_slice() {
                [] => Vec::new(),
                all => vec![Fault::Silent { from, to, connections: vec![pick(random, all)] }],
            },
            Self::SilentPair => [(from, to), (to, from)]
                .map(|(from, to)| Fault::Silent { from, to, connections: open(from, to) })
                .into(),
            Self::SlowLink => delays(random, node, &[peer]),
            Self::SlowLinks => delays(random, node, &others),
            Self::ThinLinks => {
                let bytes_per_second = pick(random, &[10_000, 100_000]);
                let thin = |(from, to)| Fault::Thin { from, to, bytes_per_second };
                some_way(random, &[node], &others).into_iter().map(thin).collect()
            }
            Self::LostReplies => {
                vec![Fault::LostReplies { from: node, to: peer, connections: open(node, peer) }]
            }
            Self::LostClientReplies => vec![Fault::LostReplies {
                from: CLIENTS,
                to: node,
                connections: open(CLIENTS, node),
            }],
            Self::ClockJump => {
                let most = pick(random, &[500, 10_000, 300_000]);
                vec![Fault::Skew { node, ms: random.random_range(-most..=most) }]
            }
            Self::SlowDisk => {
                vec![Fault::SlowDisk { node, ms: pick(random, &[30, 150, 600, 2500]) }]
            }
            Self::HungDisk => vec![Fault::HungDisk { node }],
            Self::FullDisk => vec![Fault::FullDisk { node }],
        }
    }
}

fn delays(random: &mut StdRng, node: i32, peers: &[i32]) -> Vec<Fault> {
    let ms = random.random_range(50..=500);
    some_way(random, &[node], peers)
        .into_iter()
        .map(|(from, to)| Fault::Delay { from, to, ms })
        .collect()
}

fn one_way(from: &[i32], to: &[i32]) -> Vec<(i32, i32)> {
    from.iter().flat_map(|from| to.iter().map(|to| (*from, *to))).collect()
}

fn both_ways(near: &[i32], far: &[i32]) -> Vec<(i32, i32)> {
    [one_way(near, far), one_way(far, near)].concat()
}

fn some_way(random: &mut StdRng, near: &[i32], far: &[i32]) -> Vec<(i32, i32)> {
    match random.random_range(0..4) {
        0 => one_way(near, far),
        1 => one_way(far, near),
        _ => both_ways(near, far),
    }
}

//! Why a broker stays over its disk's limit, or far from its share of the bytes, once the search has ended.
//!
//! Each replica whose move would help is tried against the goals. The obstacle that holds back the most bytes is the reason.

use std::collections::BTreeMap;

use crate::layout::Layout;
use crate::search::worth::{gain, is_worth};
use crate::{Disk, Scope};

/// The brokers that are tried as the other side of a move.
const PARTNERS_MAX: usize = 8;

/// What keeps replicas where they are. A later one is closer to letting them move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The other brokers have these partitions already, or are in racks that do.
    Racks,
    /// A move would only shift the excess to another broker, or gain too little for what it copies.
    Sizes,
    /// The disks that would receive them have too little free space.
    Disks,
    /// A move would make a topic's spread uneven.
    Topics,
    /// The partitions may not move now.
    Pinned,
    /// The plan was not allowed to move them.
    Scope,
}

impl Obstacle {
    /// The reason and the remedy.
    pub(crate) fn explanation(self) -> &'static str {
        match self {
            Self::Racks => {
                "the racks and replication factors leave the replicas no other place; add a broker"
            }
            Self::Sizes => {
                "the partitions are too large for a move to be worth its copy; add partitions to the largest topics"
            }
            Self::Disks => {
                "the disks that would receive replicas have no room; add disk space or a broker"
            }
            Self::Topics => {
                "an even spread of each topic comes before even bytes, until a disk is over its limit"
            }
            Self::Pinned => {
                "the partitions are being reassigned, or have a replica on a dead broker"
            }
            Self::Scope => "only a rebalance may move the other replicas",
        }
    }
}

/// `None` unless the broker is active, and over its limit or outside the tolerance.
pub(crate) fn of(layout: &Layout<'_>, node: usize) -> Option<Obstacle> {
    let broker = &layout.nodes[node];
    let is_over = broker.above(Disk::limit_bytes, 0) > 0;
    if !broker.is_active() || (!is_over && broker.unevenness(0) == 0) {
        return None;
    }
    if layout.scope != Scope::Everything {
        return Some(Obstacle::Scope);
    }
    let mut nearest = BTreeMap::<usize, Obstacle>::new();
    for (from, to) in pairs(layout, node, is_over) {
        for part in &layout.nodes[from].parts {
            let found = barrier(layout, *part, (from, to), is_over);
            nearest.entry(*part).and_modify(|known| *known = found.max(*known)).or_insert(found);
        }
    }
    let mut held_back = BTreeMap::<Obstacle, i128>::new();
    for (part, obstacle) in nearest {
        *held_back.entry(obstacle).or_default() += i128::from(layout.parts[part].size.bytes);
    }
    // Large partitions that make up the whole difference are the cause, whatever keeps the small ones.
    if held_back.get(&Obstacle::Sizes).is_some_and(|bytes| *bytes >= broker.surplus().abs()) {
        return Some(Obstacle::Sizes);
    }
    // Most partitions of a small cluster are on the other broker already, which says little.
    held_back.retain(|obstacle, bytes| *obstacle != Obstacle::Racks && *bytes > 0);
    let most = held_back.into_iter().max_by_key(|(_, bytes)| *bytes);
    Some(most.map_or(Obstacle::Racks, |(obstacle, _)| obstacle))
}

/// The givers and takers between which a move would help `node`.
fn pairs(layout: &Layout<'_>, node: usize, is_over: bool) -> Vec<(usize, usize)> {
    let side = if is_over { 1 } else { layout.nodes[node].surplus().signum() };
    let load = |other: &usize| match is_over {
        true => layout.nodes[*other].above(Disk::fill_bytes, 0),
        false => side * layout.nodes[*other].surplus(),
    };
    let mut others = layout.active.clone();
    others.retain(|other| *other != node && (is_over || load(other) < 0));
    others.sort_by_key(|other| (layout.is_walled(node, *other), load(other)));
    let pair = |other: usize| if side > 0 { (node, other) } else { (other, node) };
    others.into_iter().take(PARTNERS_MAX).map(pair).collect()
}

/// Why one replica does not move. For a disk that `is_over` its limit, the lower goals do not count.
fn barrier(
    layout: &Layout<'_>,
    part: usize,
    (from, to): (usize, usize),
    is_over: bool,
) -> Obstacle {
    let of = &layout.parts[part];
    let bytes = i128::from(of.size.bytes);
    if of.nodes.contains(&to) || layout.crowding(part, from, to) > 0 {
        Obstacle::Racks
    } else if !is_over && !is_worth(bytes, gain(layout.gap(from, to), bytes)) {
        Obstacle::Sizes
    } else if !layout.has_space(part, to, false) {
        Obstacle::Disks
    } else if !is_over && layout.topic_count(part, from) <= layout.topic_count(part, to) {
        Obstacle::Topics
    } else if of.given.is_pinned {
        Obstacle::Pinned
    } else {
        Obstacle::Sizes
    }
}

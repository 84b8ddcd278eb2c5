//! Whether an exchange is worth the bytes that it copies.
//!
//! Racks and the spread of a topic are worth any copy, because bytes do not measure what they gain.

use super::{Cost, Exchange};
use crate::layout::Layout;
use crate::{COPIES_PER_GAIN_MAX, Goal};

/// A replica of at most this part of a broker's tolerance may move for the replica counts alone.
const NEGLIGIBLE_PARTS: i128 = 64;

pub(crate) fn is_worth(copied_bytes: i128, gained_bytes: i128) -> bool {
    copied_bytes <= i128::from(COPIES_PER_GAIN_MAX) * gained_bytes.max(0)
}

/// How much less the fuller of two brokers holds once `bytes` have gone to the other, which holds `gap` fewer.
pub(crate) fn gain(gap: i128, bytes: i128) -> i128 {
    (gap.abs() - (gap - 2 * bytes).abs()) / 2
}

impl Layout<'_> {
    /// How many bytes more `from` holds than `to`, each beyond its share.
    pub(crate) fn gap(&self, from: usize, to: usize) -> i128 {
        self.nodes[from].surplus() - self.nodes[to].surplus()
    }

    /// The bytes that an exchange copies if none of its replicas moves anyway.
    pub(super) fn gross_bytes(&self, exchange: Exchange) -> i128 {
        exchange.steps().map(|(part, ..)| i128::from(self.parts[part].size.bytes)).sum()
    }

    /// The bytes that it takes off the giver.
    pub(super) fn net_bytes(&self, exchange: Exchange) -> i128 {
        2 * i128::from(self.parts[exchange.give].size.bytes) - self.gross_bytes(exchange)
    }

    /// The goal that an exchange improves, if that is worth copying `copied_bytes`.
    pub(super) fn pays(&self, exchange: Exchange, cost: &Cost, copied_bytes: i128) -> Option<Goal> {
        let net = self.net_bytes(exchange);
        cost.improves().filter(|goal| match goal {
            Goal::Racks | Goal::Topics | Goal::Leaders => true,
            Goal::Disks => is_worth(copied_bytes, net.abs()),
            Goal::Bytes | Goal::Replicas => {
                let negligible = self.nodes[exchange.to].tolerance() / NEGLIGIBLE_PARTS;
                is_worth(copied_bytes, gain(self.gap(exchange.from, exchange.to), net))
                    || (cost.replicas < 0 && copied_bytes <= negligible)
            }
        })
    }
}

//! The difference between two versions of a chain, which mostly changes at its two ends.

use super::Key;
use crate::proto::{Chain, ChainChange};

/// The change that turns `old` into `new`.
pub fn diff(key: Key, old: Option<&Chain>, new: &Chain) -> ChainChange {
    let old = old.map_or(&[][..], |old| &old.extents);
    let shared = new.extents.iter().enumerate().find_map(|(at, extent)| {
        let from = old.iter().position(|other| other == extent)?;
        let kept = old[from..].iter().zip(&new.extents[at..]).take_while(|(a, b)| a == b).count();
        Some((u32::try_from(kept).ok()?, u32::try_from(from).ok()?, u32::try_from(at).ok()?))
    });
    let (kept, kept_from, kept_at) = shared.unwrap_or_default();
    let (head, rest) = new.extents.split_at(kept_at as usize);
    let extents = [head, &rest[kept as usize..]].concat();
    let chain = Chain { extents, retired: new.retired.clone(), ..*new };
    ChainChange { key: Some(key.into()), chain: Some(chain), kept, kept_from, kept_at }
}

/// The chain after `change`, or `None` if that is a removal or does not fit `old`.
pub fn apply(old: Option<&Chain>, change: ChainChange) -> Option<Chain> {
    let old = old.map_or(&[][..], |old| &old.extents);
    let kept = old.get(change.kept_from as usize..)?.get(..change.kept as usize)?;
    let chain = change.chain?;
    let (head, tail) = chain.extents.split_at_checked(change.kept_at as usize)?;
    Some(Chain { extents: [head, kept, tail].concat(), ..chain })
}

//! The offsets that a restore lacks, because their objects are lost or their partition had no leader.

use std::collections::BTreeMap;

use jangbu_remote::audit::{self, Audit, Lost};
use jangbu_remote::catalog::Key;
use jangbu_remote::proto::{Chain, Gap, Lacking, Point};
use jangbu_remote::{Error, Result, Store, findings, points};

use crate::upload::chain::stored_bytes;

/// The objects that a restore looks for before it begins, unless it reads them all.
const OBJECTS_MAX: usize = 1024;
/// The gaps that a summary names.
const NAMED_MAX: usize = 3;

/// By partition, in order.
#[derive(Debug, Default)]
pub struct Gaps {
    pub ranges: BTreeMap<Key, Vec<Gap>>,
    /// The cause of the first.
    pub error: Option<Error>,
}

impl Gaps {
    /// Those that a few requests find.
    pub async fn look_for(store: &Store, chains: Vec<(Key, &Chain)>) -> Result<Self> {
        Audit::find_missing(store, chains, OBJECTS_MAX).await.map(Self::of)
    }

    /// All of them. `progress` gets the checked and the total bytes.
    pub async fn read(
        store: &Store,
        chains: Vec<(Key, &Chain)>,
        progress: &(dyn Fn(u64, u64) + Sync),
    ) -> Result<Self> {
        let (mut done, total) =
            (0, chains.iter().map(|(_, chain)| stored_bytes(&chain.extents)).sum());
        let mut count = |bytes| {
            done += bytes;
            progress(done, total);
        };
        match Audit::read_all(store, chains, &mut count).await? {
            lost if lost.len() < audit::LOST_MAX => Ok(Self::of(lost)),
            lost => Err(Error::Config(format!(
                "more than {} objects are lost; restore another point",
                lost.len() - 1
            ))),
        }
    }

    fn of(lost: Vec<Lost>) -> Self {
        let mut gaps = Self { error: lost.first().map(|one| one.error.clone()), ..Self::default() };
        for one in lost {
            let (ranges, gap) = (gaps.ranges.entry(one.key).or_default(), one.gap());
            match ranges.last_mut() {
                Some(last) if last.end == gap.start => {
                    (last.end, last.epoch) = (gap.end, gap.epoch)
                }
                _ => ranges.push(gap),
            }
        }
        gaps
    }
}

pub fn describe(topic: &str, gap: &Gap) -> String {
    format!("offsets {} to {} of {topic}-{}", gap.start, gap.end - 1, gap.partition)
}

/// Whether the partition had no leader when the point was taken.
pub(crate) fn lacks_end(point: &Point, key: Key) -> bool {
    point.lacking.iter().any(|one| one.partition.as_ref().and_then(Key::parse) == Some(key))
}

pub fn describe_end(topic: &str, lacking: &Lacking) -> String {
    let partition = lacking.partition.as_ref().map_or(0, |key| key.partition);
    format!("the end of {topic}-{partition} from offset {}", lacking.end)
}

/// What to do about the point `manifest`, which lacks the `described` ends.
pub async fn advice_for_ends(store: &Store, manifest: u64, described: &str) -> Result<String> {
    let all = points::list(store).await?;
    let flawed = findings::flawed(&findings::newest(store, &all).await?);
    let whole =
        all.iter().rfind(|id| id.manifest < manifest && !findings::is_marked(&flawed, id.manifest));
    let other = whole.map(|id| {
        format!(", or restore the last complete point, of {time} (--to {time})", time = id.time())
    });
    Ok(format!(
        "the point lacks {described}, because of partitions without a leader; allow gaps (--allow-gaps) to restore the other records{}",
        other.unwrap_or_default()
    ))
}

/// The first few of the described gaps; `None` if there is none.
pub fn summary(mut described: impl Iterator<Item = String>) -> Option<String> {
    let named = described.by_ref().take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    match described.count() {
        0 => Some(named).filter(|named| !named.is_empty()),
        more => Some(format!("{named} and {more} more")),
    }
}

/// What to do about a damaged object that holds the `lost` offsets, or no records.
pub fn advice(error: &Error, lost: Option<String>) -> String {
    let others = "put the object back, or restore another point (--to)";
    match lost {
        Some(lost) => format!(
            "{error}, so the point lacks {lost}; allow gaps (--allow-gaps) to restore the other records, {others}"
        ),
        None => format!("{error}; {others}"),
    }
}

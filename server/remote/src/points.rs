//! Restore points: a manifest whose chains all end at one cut, and the metadata of that moment.
//!
//! A point's id is the sequence number of its manifest. Points are ordered by it, because clocks can be wrong.

use chrono::{DateTime, SecondsFormat};
use jangbu_boxed::boxed;

use crate::proto::Point;
use crate::{Error, Result, Store, catalog, names, record};

/// What the name of a point says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PointId {
    pub manifest: u64,
    pub time_ms: i64,
}

impl PointId {
    pub fn of(point: &Point) -> Self {
        Self { manifest: point.manifest, time_ms: point.time_ms }
    }

    /// In RFC 3339, as `--to` accepts it.
    pub fn time(self) -> String {
        let time = DateTime::from_timestamp_millis(self.time_ms).unwrap_or_default();
        time.to_rfc3339_opts(SecondsFormat::Millis, true)
    }

    pub fn name(self) -> String {
        names::point(self.time_ms, self.manifest)
    }
}

/// Stores a point whose manifest is committed.
///
/// # Errors
/// [`Error::Exists`] if the writer was replaced so long ago that the point may have expired.
#[boxed]
pub async fn write(store: &Store, point: &Point) -> Result<PointId> {
    let id = PointId::of(point);
    record::write(store, &id.name(), point.clone()).await?;
    if catalog::is_superseded(store, id.manifest).await?
        && let [oldest, next, ..] = list(store).await?[..]
        && oldest == id
    {
        store.delete(&id.name()).await?;
        return Err(Error::Exists { object: store.url_of(&next.name()) });
    }
    Ok(id)
}

/// All points, oldest first.
#[boxed]
pub async fn list(store: &Store) -> Result<Vec<PointId>> {
    let listed = store.list(names::POINTS).await?;
    let parsed = listed.iter().filter_map(|object| names::parse_point(&object.name));
    let mut points: Vec<_> =
        parsed.map(|(time_ms, manifest)| PointId { manifest, time_ms }).collect();
    points.sort_unstable();
    Ok(points)
}

/// The newest of the listed points, or the one with the latest time at or before `to_ms`. So a point's own time selects it.
pub fn find(points: &[PointId], to_ms: Option<i64>) -> Option<PointId> {
    let Some(to_ms) = to_ms else { return points.last().copied() };
    points.iter().copied().filter(|point| point.time_ms <= to_ms).max_by_key(|point| point.time_ms)
}

#[boxed]
pub async fn load(store: &Store, id: PointId) -> Result<Point> {
    let point = record::read(store, &id.name()).await?;
    if PointId::of(&point) != id {
        return Err(store.damaged(&id.name(), "it holds another point"));
    }
    Ok(point)
}

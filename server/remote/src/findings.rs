//! Edits what verification has found. Each manifest carries it, so it outlives controllers and can be read without a cluster.
//!
//! Invariant: a mark may cover a point that is whole, until a pass has examined that point.

use std::ops::Range;

use jangbu_boxed::boxed;

use crate::error::{ARCHIVED, SINGLED_OUT};
use crate::points::PointId;
use crate::proto::Findings;
use crate::proto::findings::{Object, Span};
use crate::{Error, Result, Store, catalog};

/// Beyond this, the objects that only older points need are dropped.
pub const OBJECTS_MAX: usize = 1024;
/// Beyond this, the oldest are joined.
const SPANS_MAX: usize = 256;

/// `None` unless `error` is damage.
pub fn object(store: &Store, error: &Error, needed_until: u64) -> Option<Object> {
    let reason = match error {
        Error::Damaged { reason, .. } => format!("{reason:.200}"),
        _ => String::new(),
    };
    Some(Object { name: store.damaged_name(error)?.to_owned(), reason, needed_until })
}

/// The inverse of [`object`].
pub fn error(store: &Store, object: &Object) -> Error {
    match object.reason.as_str() {
        "" => Error::Missing { object: store.url_of(&object.name) },
        reason => store.damaged(&object.name, reason),
    }
}

/// Adds objects, or raises how long they are needed.
pub fn add(findings: &mut Findings, objects: impl IntoIterator<Item = Object>) {
    let damaged = &mut findings.damaged;
    damaged.extend(objects);
    damaged.sort_by(|a, b| (&a.name, b.needed_until).cmp(&(&b.name, a.needed_until)));
    damaged.dedup_by(|later, first| later.name == first.name);
    // A listing finds the missing ones again.
    damaged.sort_by_key(|one| (one.reason.is_empty(), std::cmp::Reverse(one.needed_until)));
    damaged.truncate(OBJECTS_MAX);
}

pub fn is_marked(spans: &[Span], id: u64) -> bool {
    spans.get(spans.partition_point(|span| span.end <= id)).is_some_and(|span| span.start <= id)
}

pub fn mark(spans: &mut Vec<Span>, ids: Range<u64>) {
    spans.extend((!ids.is_empty()).then_some(Span { start: ids.start, end: ids.end }));
    spans.sort_by_key(|span| span.start);
    let mut excess = spans.len().saturating_sub(SPANS_MAX);
    spans.dedup_by(|next, kept| {
        let joins = next.start <= kept.end || excess > 0;
        if joins {
            (kept.end, excess) = (kept.end.max(next.end), excess.saturating_sub(1));
        }
        joins
    });
}

pub fn unmark(spans: &mut Vec<Span>, ids: Range<u64>) {
    let parts = |span: &Span| {
        [
            Span { end: span.end.min(ids.start), ..*span },
            Span { start: span.start.max(ids.end), ..*span },
        ]
    };
    *spans = spans.iter().flat_map(parts).filter(|span| span.start < span.end).collect();
}

/// The points that are damaged or incomplete.
pub fn flawed(findings: &Findings) -> Vec<Span> {
    let mut spans = findings.unrestorable.clone();
    findings.incomplete.iter().for_each(|span| mark(&mut spans, span.start..span.end));
    spans
}

/// Forgets what concerns only the points before `oldest`.
pub fn expire(findings: &mut Findings, oldest: u64) {
    unmark(&mut findings.unrestorable, 0..oldest);
    unmark(&mut findings.incomplete, 0..oldest);
    findings.damaged.retain(|object| object.needed_until >= oldest);
}

/// The findings of the newest manifest. If that is unreadable, its point and later ones count as damaged.
#[boxed]
pub async fn newest(store: &Store, points: &[PointId]) -> Result<Findings> {
    let Some(last) = points.last() else { return Ok(Findings::default()) };
    let newest = catalog::newest_after(store, last.manifest).await?.unwrap_or(last.manifest);
    match catalog::read_manifest(store, newest).await {
        Err(error) if error.is_damage() => Ok(Findings {
            unrestorable: vec![Span { start: newest, end: u64::MAX }],
            ..Findings::default()
        }),
        manifest => Ok(manifest?.findings.unwrap_or_default()),
    }
}

/// The names of the archived or refused objects that can be read again. Other damage does not end by itself.
#[boxed]
pub async fn readable_again(store: &Store, findings: &Findings) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for object in &findings.damaged {
        if !object.reason.starts_with(ARCHIVED) && !object.reason.starts_with(SINGLED_OUT) {
            continue;
        }
        match store.get_range(&object.name, 0..1).await {
            Ok(_) => names.push(object.name.clone()),
            Err(error) if error.is_damage() || error.is_withheld() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(names)
}

/// The ids of those `points` that `spans` mark.
pub fn marked(spans: &[Span], points: &[PointId]) -> Vec<u64> {
    points.iter().map(|point| point.manifest).filter(|id| is_marked(spans, *id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_exact_within_their_bound_and_never_lose_a_point_beyond_it() {
        let mut findings = Findings::default();
        [5..9, 1..3, 8..12, 4..4].into_iter().for_each(|ids| mark(&mut findings.unrestorable, ids));
        unmark(&mut findings.unrestorable, 6..8);
        let marked = (0..20).filter(|id| is_marked(&findings.unrestorable, *id));
        assert_eq!(Vec::from_iter(marked), [1, 2, 5, 8, 9, 10, 11]);
        (10..1000).for_each(|id| mark(&mut findings.unrestorable, 2 * id..2 * id + 1));
        assert_eq!(findings.unrestorable.len(), SPANS_MAX);
        assert!((10..1000).all(|id| is_marked(&findings.unrestorable, 2 * id)));
    }

    #[tokio::test]
    async fn only_an_archived_or_refused_object_is_cleared_by_being_readable() {
        let (store, mut findings) = (crate::testing::Memory::new().store(), Findings::default());
        for (name, reason) in [
            ("back", ARCHIVED),
            ("served", SINGLED_OUT),
            ("gone", ARCHIVED),
            ("corrupt", "checksum"),
        ] {
            store.create(name, "bytes").await.unwrap();
            add(&mut findings, object(&store, &store.damaged(name, reason), 1));
        }
        store.delete("gone").await.unwrap();
        assert_eq!(readable_again(&store, &findings).await.unwrap(), ["back", "served"]);
    }
}

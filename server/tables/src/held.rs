//! Tells which records are rows already, while a resumed table reads its topic again from the start.
//!
//! It holds a window of each partition's rows, and scans the table for the next windows once a record is beyond its own.

use std::collections::{BTreeMap, BinaryHeap, HashMap};
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type, TimestampMicrosecondType};
use jangbu_boxed::boxed;
use jangbu_client_core::Received;

use crate::format::manifest::File;
use crate::head::Head;
use crate::layout::{self, CHECKSUM, OFFSET, PARTITION, TIMESTAMP};
use crate::position::{Overlap, Position};
use crate::source::index;
use crate::{Result, Settings};

/// The files whose offsets are remembered take at most this many entries.
const SPANS_MAX: usize = 500_000;
const PARTITIONS_MAX: i32 = 1 << 20;

/// An offset and a checksum.
type Row = (i64, i32);

pub(crate) struct Held {
    /// By partition: the next rows in ascending order, and whether the table has later ones.
    windows: Vec<(Vec<Row>, bool)>,
    /// The first and last offset of each partition in a file, so that later scans pass over most files.
    spans: HashMap<Arc<str>, BTreeMap<usize, (i64, i64)>>,
    rows_max: usize,
}

impl Held {
    pub(crate) fn new(settings: &Settings) -> Self {
        let rows_max = settings.share(4) / size_of::<Row>();
        Self { windows: Vec::new(), spans: HashMap::new(), rows_max }
    }

    /// Whether a record needs a row. `position` is just after it.
    pub(crate) async fn lacks(
        &mut self,
        head: &Head,
        position: &mut Position,
        received: &Received,
        checksum: i32,
    ) -> Result<bool> {
        if position.overlap.is_none() {
            return Ok(true);
        }
        let is_new = !self.contains(head, position, received, checksum).await?;
        let at = index(received.partition);
        if let Some(overlap) = position.overlap.as_mut().filter(|it| at < it.read.len()) {
            let start = std::mem::take(&mut overlap.unproven[at]);
            if is_new {
                overlap.read[at] = 0;
                position.gaps.extend((start > 0).then_some((received.partition, 0, start)));
            }
        }
        Ok(is_new)
    }

    async fn contains(
        &mut self,
        head: &Head,
        position: &Position,
        received: &Received,
        checksum: i32,
    ) -> Result<bool> {
        let (at, row) = (index(received.partition), (received.offset, checksum));
        let Some(overlap) = position.overlap.as_ref().filter(|it| it.may_have(received)) else {
            return Ok(false);
        };
        let is_beyond = |(rows, has_more): &(Vec<Row>, bool)| *has_more && rows.last() < Some(&row);
        if self.windows.get(at).is_none_or(is_beyond) {
            let cursors = position.partitions.iter().take(overlap.ends.len());
            let mut from: Vec<_> = cursors.map(|cursor| (cursor.next, i32::MIN)).collect();
            from[at] = row;
            self.load(head, &from).await?;
        }
        Ok(self.windows[at].0.binary_search(&row).is_ok())
    }

    #[boxed]
    async fn load(&mut self, head: &Head, from: &[Row]) -> Result<()> {
        self.windows.clear();
        let size = (self.rows_max / from.len()).max(1);
        let mut lowest = vec![BinaryHeap::<Row>::new(); from.len()];
        let mut known = std::mem::take(&mut self.spans);
        let mut files: Vec<_> = head.data().collect();
        files.sort_by_key(|file| (file.day, file.sequence));
        let mut entries = 0;
        for file in files {
            let mut spans = known.remove(&file.path).unwrap_or_default();
            let is_wanted = |(&at, &(first, last)): (&usize, &(i64, i64))| {
                from.get(at).is_some_and(|from| last >= from.0)
                    && (lowest[at].len() < size
                        || lowest[at].peek().is_some_and(|top| first <= top.0))
            };
            if spans.is_empty() || spans.iter().any(is_wanted) {
                let keep = |at: usize, row: Row, _| {
                    let span = spans.entry(at).or_insert((row.0, row.0));
                    *span = (span.0.min(row.0), span.1.max(row.0));
                    if from.get(at).is_none_or(|from| row < *from) {
                        return;
                    }
                    if lowest[at].len() < size {
                        lowest[at].push(row);
                    } else if let Some(mut top) = lowest[at].peek_mut() {
                        *top = row.min(*top);
                    }
                };
                visit(head, file, keep).await?;
            }
            entries += spans.len();
            if entries <= SPANS_MAX {
                self.spans.insert(Arc::clone(&file.path), spans);
            }
        }
        let window = |rows: BinaryHeap<Row>| {
            let is_full = rows.len() == size;
            (rows.into_sorted_vec(), is_full)
        };
        self.windows = lowest.into_iter().map(window).collect();
        Ok(())
    }
}

/// The limits of the rows that the table has in the first `partitions` partitions.
pub(crate) async fn overlap(head: &Head, partitions: usize) -> Result<Overlap> {
    let mut overlap =
        Overlap { ends: vec![0; partitions], newest_ms: i64::MIN, ..Overlap::default() };
    for file in head.data().collect::<Vec<_>>() {
        let widen = |at: usize, (offset, _): Row, timestamp_ms: Option<i64>| {
            if at >= overlap.ends.len() {
                overlap.ends.resize(at + 1, 0);
            }
            overlap.ends[at] = overlap.ends[at].max(offset + 1);
            overlap.newest_ms = overlap.newest_ms.max(timestamp_ms.unwrap_or(i64::MAX));
        };
        visit(head, file, widen).await?;
    }
    Ok(overlap)
}

/// Passes on the partition, the identity and the timestamp of each row.
async fn visit(
    head: &Head,
    file: &File,
    mut each: impl FnMut(usize, Row, Option<i64>),
) -> Result<()> {
    let mut scan =
        head.scan(file, &layout::select(&[PARTITION, OFFSET, TIMESTAMP, CHECKSUM])).await?;
    while let Some(batch) = scan.next().await? {
        let numbers = |at| batch.column(at).as_primitive::<Int32Type>().iter();
        let rows = batch.column(1).as_primitive::<Int64Type>().iter().zip(numbers(3));
        let times = batch.column(2).as_primitive::<TimestampMicrosecondType>().iter();
        for ((partition, (offset, checksum)), micros) in numbers(0).zip(rows).zip(times) {
            // Another program may have inserted rows.
            if let (Some(partition @ 0..PARTITIONS_MAX), Some(row)) =
                (partition, offset.zip(checksum))
            {
                each(index(partition), row, micros.map(|micros| micros / 1000));
            }
        }
    }
    Ok(())
}

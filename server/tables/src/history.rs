//! Whether a table still has the rows that its position stands for, and where to continue if not.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type};

use crate::head::{Change, Head};
use crate::keys::Keys;
use crate::layout::{self, CHECKSUM, OFFSET, PARTITION};
use crate::position::{Cursor, POSITION, Position, checksum};
use crate::source::{self, Survey, index};
use crate::{Error, Mode, Result, Settings, Table};

/// The rows that one pass of a resume compares with the log, over all partitions.
const WINDOW_ROWS: usize = 500_000;
const WINDOW_ROWS_MIN: usize = 100;
const FETCH_PATIENCE: Duration = Duration::from_secs(60);

/// The offsets and checksums of a partition's last rows.
type Window = BTreeSet<(i64, i32)>;

/// Fails if the table was rolled back. The property then has a later position than the current snapshot.
pub(crate) async fn check(head: &Head, settings: &Settings) -> Result<()> {
    let nearest = head.metadata().ancestors().find_map(|snapshot| snapshot.summary.get(POSITION));
    let is_intact = match (&head.position, nearest) {
        (Some(position), Some(text)) => Position::parse(text)?.sequence == position.sequence,
        // Another program has rewritten files and expired the snapshots before that.
        (Some(position), None) => {
            head.rows() == position.rows
                && (head.mode == Mode::Append
                    || Keys::load(head, settings).await?.digest == position.digest)
        }
        (None, _) => head.rows() == 0,
    };
    if is_intact {
        return Ok(());
    }
    Err(Error::Stopped("the table was rolled back, or lacks rows that were committed to it".into()))
}

/// Commits a position that fits the table and the topic as they are.
pub(crate) async fn resume(table: &Table, head: &mut Head, is_stopped: bool) -> Result<()> {
    let survey = Survey::take(&table.client, &table.settings.topic).await?;
    let mut position = head.position.clone().unwrap_or_default();
    if head.mode == Mode::Latest {
        position.refill = true;
        position.digest = Keys::load(head, &table.settings).await?.digest;
        position.gaps.clear();
    } else if is_stopped {
        let is_same_topic = position.topic_id == survey.topic_id;
        position.partitions = locate(table, head, &survey, is_same_topic).await?;
    } else {
        position.skip_to(&survey.starts);
        position.gaps.clear();
    }
    position.topic_id = survey.topic_id;
    head.commit(Change::default(), position, &head.layout.clone()).await
}

/// For each partition, the last record of the log that is a row of the table. It searches backwards.
async fn locate(
    table: &Table,
    head: &Head,
    survey: &Survey,
    is_same_topic: bool,
) -> Result<Vec<Cursor>> {
    let mut cursors: Vec<_> =
        survey.starts.iter().map(|&next| Cursor { next, last: None }).collect();
    // The partitions that are searched, each below an offset and checksum.
    let mut below: BTreeMap<i32, (i64, i32)> =
        (0..).zip(survey.ends.iter().map(|&end| (end, i32::MIN))).collect();
    while !below.is_empty() {
        let size = (WINDOW_ROWS / below.len()).max(WINDOW_ROWS_MIN);
        let windows = last_rows(head, &below, size).await?;
        let found = last_matches(table, &windows, survey).await?;
        below.clear();
        for (partition, window) in windows {
            let (cursor, start) = (&mut cursors[index(partition)], survey.starts[index(partition)]);
            let deleted = window.iter().rfind(|(offset, _)| *offset < start);
            if let Some(&last) = found.get(&partition) {
                *cursor = Cursor { next: last.0 + 1, last: Some(last) };
            } else if let Some((offset, _)) = deleted {
                // What lies between that row and the log's start is reported as a gap.
                cursor.next = if is_same_topic { offset + 1 } else { start };
            } else if window.len() == size {
                below.extend(window.first().map(|first| (partition, *first)));
            }
        }
    }
    Ok(cursors)
}

async fn last_rows(
    head: &Head,
    below: &BTreeMap<i32, (i64, i32)>,
    size: usize,
) -> Result<BTreeMap<i32, Window>> {
    let mut windows = BTreeMap::<i32, Window>::new();
    let fields = layout::select(&[PARTITION, OFFSET, CHECKSUM]);
    // Rows that a user has deleted count too, so that they do not return.
    for file in head.data().collect::<Vec<_>>() {
        let mut scan = head.scan(file, &fields).await?;
        while let Some(batch) = scan.next().await? {
            let numbers = |at| batch.column(at).as_primitive::<Int32Type>().iter();
            let offsets = batch.column(1).as_primitive::<Int64Type>().iter();
            for (partition, (offset, checksum)) in numbers(0).zip(offsets.zip(numbers(2))) {
                if let (Some(partition), Some(row)) = (partition, offset.zip(checksum))
                    && below.get(&partition).is_some_and(|below| row < *below)
                {
                    let window = windows.entry(partition).or_default();
                    window.insert(row);
                    if window.len() > size {
                        window.pop_first();
                    }
                }
            }
        }
    }
    Ok(windows)
}

async fn last_matches(
    table: &Table,
    windows: &BTreeMap<i32, Window>,
    survey: &Survey,
) -> Result<BTreeMap<i32, (i64, i32)>> {
    let topic = &table.settings.topic;
    let mut consumer = source::consumer(&table.client, &table.settings);
    let (mut unread, mut found) = (BTreeMap::new(), BTreeMap::new());
    for (&partition, window) in windows {
        if let Some(((first, _), (last, _))) = window.first().zip(window.last()) {
            consumer.assign(topic, partition, survey.starts[index(partition)].max(*first));
            unread.insert(partition, *last);
        }
    }
    let mut progress = Instant::now();
    loop {
        unread.retain(|&partition, last| {
            let is_done = consumer.position(topic, partition).is_some_and(|next| next > *last);
            if is_done {
                consumer.unassign(topic, partition);
            }
            !is_done
        });
        if unread.is_empty() {
            return Ok(found);
        } else if progress.elapsed() > FETCH_PATIENCE {
            return Err(Error::Unavailable("the topic's records cannot be fetched".into()));
        }
        for received in consumer.poll(Duration::from_millis(50)).await? {
            progress = Instant::now();
            let row = (received.offset, checksum(&received));
            if windows[&received.partition].contains(&row) {
                found.insert(received.partition, row);
            }
        }
    }
}

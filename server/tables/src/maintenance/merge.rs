//! Rewrites small files into larger ones, without their deleted rows.
//!
//! Files merge only with others of similar size, so a row is rewritten a logarithmic number of times.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow_select::filter::filter_record_batch;

use crate::deletes::Deletes;
use crate::format::data::Output;
use crate::format::manifest::{Entry, File};
use crate::head::{Change, Head};
use crate::keys::{self, Keys};
use crate::rows::DAY_MS;
use crate::settings::{long, now_ms};
use crate::{Error, Result, Settings};

/// Files of one size class that are merged, and the ratio between classes. Also the delete files that are merged.
const FAN_IN: usize = 8;
/// Commits without a new file after which all small files of a past day are merged.
const QUIET_COMMITS: i64 = 20;
/// The input of one step.
const FILES_MAX: usize = 256;

/// Commits one merge, if any is due. A file is due once it has held a deleted row since `erase_before_ms`.
pub(super) async fn step(
    head: &mut Head,
    mut keys: Option<&mut Keys>,
    settings: &Settings,
    erase_before_ms: i64,
) -> Result<bool> {
    let groups = plan(head, long(settings.file_bytes()), erase_before_ms);
    let delete_files: Vec<File> = head.files().filter(|file| file.is_deletes).cloned().collect();
    let mut by_day = BTreeMap::<_, usize>::new();
    delete_files.iter().for_each(|file| *by_day.entry(file.day).or_default() += 1);
    // The days whose delete files are replaced by one.
    by_day.retain(|day, count| *count >= FAN_IN || groups.contains_key(day));
    if groups.is_empty() && by_day.is_empty() {
        return Ok(false);
    }
    let mut change = Change { is_rewrite: true, ..Change::default() };
    for (day, files) in &groups {
        change.added.extend(rewrite(head, *day, files, keys.as_deref_mut(), settings).await?);
        change.removed.extend(files.iter().map(|file| Arc::clone(&file.path)));
    }
    for day in by_day.into_keys() {
        let left: Deletes = (head.data())
            .filter(|file| file.day == day && !change.removed.contains(&file.path))
            .filter_map(|file| {
                Some((Arc::clone(&file.path), head.deletes.get(&file.path)?.clone()))
            })
            .collect();
        if !left.is_empty() {
            change.added.push(head.upload_deletes(&left, day).await?);
        }
        let replaced = delete_files.iter().filter(|file| file.day == day);
        change.removed.extend(replaced.map(|file| Arc::clone(&file.path)));
    }
    if let Some(keys) = keys {
        keys.retain_files(|path| !change.removed.contains(path));
    }
    head.rewrite(change).await?;
    Ok(true)
}

/// The files to merge, by day, oldest first.
fn plan(head: &Head, file_bytes: i64, erase_before_ms: i64) -> BTreeMap<Option<i32>, Vec<File>> {
    let mut days = BTreeMap::<_, Vec<&File>>::new();
    head.data().for_each(|file| days.entry(file.day).or_default().push(file));
    let (mut groups, mut bytes, mut count) = (BTreeMap::new(), 0, 0);
    for (day, mut files) in days {
        files.sort_by_key(|file| file.sequence);
        let is_small = |file: &File| file.bytes < file_bytes / long(FAN_IN);
        let class = |file: &File| head.live_rows(file).max(1).ilog(long(FAN_IN));
        let mut classes = BTreeMap::<_, usize>::new();
        for file in files.iter().filter(|file| is_small(file)) {
            *classes.entry(class(file)).or_default() += 1;
        }
        let newest = files.last().map_or(0, |file| file.sequence);
        let is_closed = day.is_some_and(|day| i64::from(day) < now_ms() / DAY_MS)
            && newest + QUIET_COMMITS <= head.metadata().last_sequence_number
            && classes.values().sum::<usize>() > 1;
        files.retain(|file| {
            let is_stale = head.deletes.get(&file.path).is_some_and(|deleted| {
                deleted.since_ms <= erase_before_ms || deleted.count * 2 >= file.rows
            });
            is_stale || is_small(file) && (is_closed || classes[&class(file)] >= FAN_IN)
        });
        let mut group = Vec::new();
        for file in files {
            // A small file alone would be rewritten for ever.
            if (bytes >= file_bytes || count >= FILES_MAX) && group.len() != 1 {
                break;
            }
            (bytes, count) = (bytes + file.bytes, count + 1);
            group.push(file.clone());
        }
        if !group.is_empty() {
            groups.insert(day, group);
        }
    }
    groups
}

async fn rewrite(
    head: &Head,
    day: Option<i32>,
    files: &[File],
    mut keys: Option<&mut Keys>,
    settings: &Settings,
) -> Result<Vec<Entry>> {
    let fields = head.layout.fields();
    let is_key = |at: &usize| keys::COLUMNS.contains(&fields[*at].id);
    let key_columns: Vec<_> = (0..fields.len()).filter(is_key).collect();
    let mut entries = Vec::new();
    // With its rows so far.
    let mut open: Option<(Output, usize)> = None;
    for file in files.iter().filter(|file| head.live_rows(file) > 0).collect::<Vec<_>>() {
        let (mut scan, mut first) = (head.scan(file, &fields).await?, 0);
        while let Some(mut batch) = scan.next().await? {
            let count = batch.num_rows();
            if let Some(deleted) = head.deletes.get(&file.path) {
                let survivors = deleted.survivors(first, count);
                batch = filter_record_batch(&batch, &survivors).map_err(Error::unwritable)?;
            }
            first += count;
            if batch.num_rows() == 0 {
                continue;
            }
            let (mut output, rows) = match open.take() {
                Some(open) => open,
                None => (head.output(head.new_path("data", "parquet").into(), day, &fields)?, 0),
            };
            if let Some(keys) = keys.as_deref_mut() {
                if rows == 0 {
                    keys.begin(Arc::clone(&output.path));
                }
                let columns = batch.project(&key_columns).map_err(Error::unwritable)?;
                keys.insert_batch(&columns, rows, |_| true)?;
            }
            output.write(&batch)?;
            if output.bytes() >= settings.file_bytes() {
                entries.push(head.upload(output).await?);
            } else {
                open = Some((output, rows + batch.num_rows()));
            }
        }
    }
    if let Some((output, _)) = open {
        entries.push(head.upload(output).await?);
    }
    let (read, written): (i64, i64) = (
        files.iter().map(|file| head.live_rows(file)).sum(),
        entries.iter().map(|entry| entry.file.rows).sum(),
    );
    if read != written {
        return Err(Error::Invalid(format!(
            "a merge of files with {read} rows has found {written}"
        )));
    }
    Ok(entries)
}

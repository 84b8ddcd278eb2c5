//! Whether a table still has the rows that its position stands for, and where to continue if not.

use crate::head::{Change, Head};
use crate::keys::Keys;
use crate::position::{Cursor, POSITION, Position};
use crate::source::{Survey, index};
use crate::{Error, Mode, Result, Settings, Table, held};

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
        let mut overlap = held::overlap(head, survey.starts.len()).await?;
        match check(head, &table.settings).await {
            Err(Error::Stopped(_)) => {
                (position.partitions, position.overlap) = (cursors(&overlap.ends), None)
            }
            checked => checked?,
        }
        // A stop must not hide a gap, and a restored log may have the records of one again.
        position.skip_to(&survey.starts);
        position.gaps.retain_mut(|(partition, from, to)| {
            *to = survey.starts.get(index(*partition)).map_or(*to, |start| *start.min(to));
            from < to
        });
        overlap.read = (0..survey.starts.len()).map(|at| position.read(at)).collect();
        let is_other = position.topic_id != survey.topic_id;
        let unproven =
            |(&start, &read): (&i64, &i64)| if is_other && start < read { start } else { 0 };
        overlap.unproven = survey.starts.iter().zip(&overlap.read).map(unproven).collect();
        position.partitions = cursors(&survey.starts);
        position.overlap = Some(overlap);
    } else {
        position.skip_to(&survey.starts);
        position.gaps.clear();
    }
    (position.cluster_id, position.topic_id) = (Some(survey.cluster_id), survey.topic_id);
    head.commit(Change::default(), position, &head.layout.clone()).await
}

pub(crate) fn cursors(offsets: &[i64]) -> Vec<Cursor> {
    offsets.iter().map(|&next| Cursor { next, last: None }).collect()
}

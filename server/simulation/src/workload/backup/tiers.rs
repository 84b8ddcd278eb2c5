//! Readers that start over again and again while records move to the remote tier, and DeleteRecords.
//!
//! Only DeleteRecords may move a log start. The readers need the store, so they need not make progress before it is healed.

use std::rc::Rc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};

use super::{History, TRIMMED, client, first};
use crate::client::records::{Bound, Entry, Fetched, Isolation};
use crate::client::{Client, Error, Partition, text};
use crate::oracle::point::Contents;
use crate::oracle::{Checked, ensure};
use crate::workload::run::Run;

pub(super) async fn trim(run: Rc<Run>, history: Rc<History>) -> Checked {
    let (mut client, partition) = (client(&run, "DeleteRecords"), first(TRIMMED));
    while !run.is_healed() {
        // Often between the cut of a `backup now` and its upload.
        history.pause_ms(run.draw(1000..9000)).await;
        run.pause(80..300).await;
        let end = run.log(&partition).end();
        let offset = run.draw(history.trim_requested.get()..end + 1);
        let offset = if run.chance(15) { end } else { offset };
        history.before_trims.borrow_mut().push((end, history.trim_requested.replace(offset)));
        let wanted = DeleteRecordsPartition::default().with_offset(offset);
        let topic =
            DeleteRecordsTopic::default().with_name(text(TRIMMED)).with_partitions(vec![wanted]);
        let request =
            DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
        if client.call(&partition.leader(), &request).await.is_ok() {
            history.trim_acknowledged.set(offset);
            run.count("delete records");
        }
    }
    Ok(())
}

pub(super) async fn reread(run: Rc<Run>, history: Rc<History>, partition: Partition) -> Checked {
    let mut client = client(&run, &format!("reader of {partition}"));
    while !run.is_healed() {
        run.pause(500..4000).await;
        let isolation = if run.chance(65) { Isolation::Committed } else { Isolation::Uncommitted };
        read_remote(&run, &history, &mut client, &partition, isolation).await?;
    }
    Ok(())
}

/// Reads from the log start, or from within the remote tier, into the local tier. Returns whether there was a remote tier.
pub(super) async fn read_remote(
    run: &Run,
    history: &History,
    client: &mut Client,
    partition: &Partition,
    isolation: Isolation,
) -> Checked<bool> {
    let start = bound(client, partition, Bound::Start).await;
    let local_start = bound(client, partition, Bound::LocalStart).await;
    history.check_start(partition, start)?;
    let end = run.log(partition).end().min(local_start + 1);
    let mut position = if start < end && run.chance(30) { run.draw(start..end) } else { start };
    while position < end {
        client.trail.state(format!("is at offset {position}; the local start is {local_start}"));
        let fetched = client.fetch(partition, position, isolation).await;
        if matches!(fetched, Err(Error::Broker(ResponseError::OffsetOutOfRange))) {
            return history.check_start(partition, position + 1).map(|()| false);
        }
        for Fetched { offset, epoch, entry, aborted } in fetched.unwrap_or_default() {
            run.log(partition).fetched(position, offset, entry)?;
            run.offsets.borrow_mut().fetched(partition, offset, epoch);
            position += 1;
            if let (Entry::Record(value), Isolation::Committed) = (entry, isolation) {
                let witness = format_args!("offset {offset} of {partition}");
                run.transactions.borrow_mut().ended(value.writer, !aborted, witness)?;
            }
            if offset < local_start {
                run.count(if aborted { "remote aborted records" } else { "remote records" });
            }
        }
    }
    Ok(start < local_start)
}

/// Reads up to the high watermark with `read_committed`, which does not end while a transaction hangs.
pub(super) async fn read_all(client: &mut Client, partition: &Partition) -> Checked<Contents> {
    let start = bound(client, partition, Bound::Start).await;
    read_from(client, partition, start).await
}

pub(super) async fn read_from(
    client: &mut Client,
    partition: &Partition,
    start: i64,
) -> Checked<Contents> {
    let end = bound(client, partition, Bound::End).await;
    let mut read = Contents { start, end: start, entries: Vec::new() };
    while read.end < end {
        client.trail.state(format!("is at offset {} of {end} in {partition}", read.end));
        let fetched = client.poll(partition, &mut read.end, Isolation::Committed).await;
        let is_lost = matches!(fetched, Err(Error::Broker(ResponseError::OffsetOutOfRange)));
        ensure!(!is_lost, "restore/lost", "out of range: {}", client.trail);
        read.entries.extend(fetched.unwrap_or_default());
    }
    Ok(read)
}

async fn bound(client: &mut Client, partition: &Partition, bound: Bound) -> i64 {
    loop {
        if let Ok(offset) = client.bound(partition, bound).await {
            return offset;
        }
    }
}

//! Rows in batches, read on a thread of their own while earlier ones are sent.
//!
//! Invariants:
//! - A batch never waits for rows that are not there yet: typed input is sent line by line.
//! - The channel closes without an error only if all input was read. The rows before an error are delivered first.

use std::panic::{AssertUnwindSafe, catch_unwind};

use anyhow::anyhow;
use bytes::Bytes;
use tokio::sync::mpsc::{self, Receiver, Sender};

use super::files::Input;
use super::input::{Bad, Options, Reader, Row, catching};
use super::open;
use crate::parallel::STACK_BYTES;
use crate::read::Flags;

/// Rows and bytes after which a batch is sent.
const ROWS: usize = 500;
const BYTES: usize = 1 << 20;
/// Batches that wait to be sent: 8 MiB, and a row of each that may be larger.
const WAITING: usize = 8;

/// Rows of one file that came together, with the flags applied.
#[derive(Debug)]
pub struct Batch {
    /// The file.
    pub name: String,
    /// Its rows, in order.
    pub rows: Vec<Row>,
}

/// The batches of a run. An error is the last item.
pub type Batches = Receiver<anyhow::Result<Batch>>;

/// Reads all inputs, one after the other. An error is the last item.
pub fn read(inputs: Vec<Input>, options: Options) -> std::io::Result<Batches> {
    spawn(move |batches| {
        for input in &inputs {
            let end = options.counter.get() + input.bytes.unwrap_or(0);
            open::visit(input, &options, &mut |mut reader, options| {
                send_rows(&mut *reader, options, batches)
            })?;
            // No reader counts the directory of an archive.
            options.counter.add(end.saturating_sub(options.counter.get()));
        }
        Ok(())
    })
}

/// Runs `read` on a thread. A panic becomes an error, because a closed channel means that all input was read.
fn spawn(
    read: impl FnOnce(&Sender<anyhow::Result<Batch>>) -> anyhow::Result<()> + Send + 'static,
) -> std::io::Result<Batches> {
    let (batches, receiver) = mpsc::channel(WAITING);
    std::thread::Builder::new().name("reader".into()).stack_size(STACK_BYTES).spawn(move || {
        let done = catch_unwind(AssertUnwindSafe(|| read(&batches)))
            .unwrap_or_else(|_| Err(anyhow!("the input could not be read to its end")));
        if let Err(error) = done {
            // The receiver is gone only if the run has ended already.
            let _ = batches.blocking_send(Err(error));
        }
    })?;
    Ok(receiver)
}

/// At a slow rate, no more than a hundredth of a second's at once.
fn rows_at_once(args: &Flags) -> usize {
    let at_rate = |rate: u32| usize::try_from(rate / 100).unwrap_or(ROWS).max(1);
    args.rate.map_or(ROWS, at_rate).min(ROWS)
}

fn send_rows(
    reader: &mut dyn Reader,
    options: &Options,
    batches: &Sender<anyhow::Result<Batch>>,
) -> anyhow::Result<()> {
    let (at_once, mut line) = (rows_at_once(&options.args), 0);
    loop {
        let mut rows = Vec::with_capacity(at_once);
        let filled = fill(&mut rows, at_once, &mut line, reader, options);
        if !rows.is_empty() {
            let batch = Batch { name: options.name.clone(), rows };
            batches.blocking_send(Ok(batch)).map_err(|_| anyhow!("the run has ended"))?;
        }
        match filled {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            Err((line, reason)) => return Err(options.bad(line, reason)),
        }
    }
}

/// Reads the rows of one batch, which follow the row at `line`. Returns whether more may follow.
fn fill(
    rows: &mut Vec<Row>,
    at_once: usize,
    line: &mut u64,
    reader: &mut dyn Reader,
    options: &Options,
) -> Result<bool, Bad> {
    let (args, mut bytes) = (&*options.args, 0);
    while let Some(mut row) = catching(*line + 1, || reader.next())? {
        *line = row.line;
        bytes += options.limit.admit(&row.record).ok_or_else(|| (row.line, options.too_long()))?;
        if args.tombstones && row.record.value.as_ref().is_some_and(Bytes::is_empty) {
            row.record.value = None;
        }
        row.record.headers.extend_from_slice(&args.headers);
        row.partition =
            if args.keep_partitions { row.partition.or(options.partition) } else { args.partition };
        rows.push(row);
        if rows.len() >= at_once || bytes >= BYTES || !reader.is_at_hand() {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use jangbu_client::Record;

    use super::{Bad, Options, Reader, Row, send_rows, spawn};
    use crate::read::input::BadRow;

    /// Panics at its third row.
    struct Faulty(u64);

    impl Reader for Faulty {
        fn next(&mut self) -> Result<Option<Row>, Bad> {
            self.0 += 1;
            assert!(self.0 < 3, "a decoder has a bug");
            Ok(Some(Row { record: Record::default(), partition: None, line: self.0 }))
        }
    }

    #[test]
    fn a_reader_that_panics_delivers_its_earlier_rows_and_then_a_bad_row() {
        let options = Options::for_test(&[]);
        let mut batches = spawn(move |to| send_rows(&mut Faulty(0), &options, to)).unwrap();
        assert_eq!(batches.blocking_recv().unwrap().unwrap().rows.len(), 2);
        let error = batches.blocking_recv().unwrap().unwrap_err();
        assert!(error.is::<BadRow>() && error.to_string().starts_with("file:3: "), "{error}");
    }

    #[test]
    fn a_panic_does_not_look_like_the_end_of_the_input() {
        let mut batches = spawn(|_| panic!("a decoder has a bug")).unwrap();
        assert!(batches.blocking_recv().unwrap().is_err());
        assert!(spawn(|_| Ok(())).unwrap().blocking_recv().is_none());
    }
}

//! Rows in batches, read on a thread of their own while earlier ones are sent.
//!
//! A batch never waits for rows that are not there yet: what somebody types is sent line by line.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use anyhow::anyhow;
use bytes::Bytes;
use tokio::sync::mpsc::{self, Receiver, Sender};

use super::encode::Encoder;
use super::files::Input;
use super::input::{BadRow, Counter, Row, Rows};
use crate::cli::ProduceArgs;

/// Rows and bytes after which a batch is sent.
const ROWS: usize = 500;
const BYTES: usize = 1 << 20;
/// Batches that wait to be sent: 8 MiB, and a row of each that may be larger.
const WAITING: usize = 8;

/// Rows of one input that came together.
#[derive(Debug)]
pub(super) struct Batch {
    /// Where they are from.
    pub(super) name: String,
    pub(super) rows: Vec<Row>,
}

/// Reads all inputs, one after the other. A failure is the last that comes.
pub(super) fn read(
    inputs: Vec<Input>,
    args: &ProduceArgs,
    encoder: Option<Arc<Encoder>>,
    counter: &Counter,
) -> Receiver<anyhow::Result<Batch>> {
    let (args, counter) = (args.clone(), counter.clone());
    // Whoever takes them may be gone before the end: then nobody wants more.
    spawn(move |batches| {
        for input in &inputs {
            let rows = match Rows::open(input, &args, encoder.clone(), &counter) {
                Ok(rows) => rows,
                Err(error) => {
                    let _ = batches.blocking_send(Err(error));
                    return;
                }
            };
            if !send_rows(rows, &input.name, rows_at_once(&args), batches) {
                return;
            }
        }
    })
}

/// Runs `read` on a thread. A panic becomes a failure, because a closed channel means that all input was read.
fn spawn(
    read: impl FnOnce(&Sender<anyhow::Result<Batch>>) + Send + 'static,
) -> Receiver<anyhow::Result<Batch>> {
    let (batches, receiver) = mpsc::channel(WAITING);
    std::thread::spawn(move || {
        if catch_unwind(AssertUnwindSafe(|| read(&batches))).is_err() {
            let _ = batches.blocking_send(Err(anyhow!("the input could not be read to its end")));
        }
    });
    receiver
}

/// At a slow rate, no more than a hundredth of a second's at once.
fn rows_at_once(args: &ProduceArgs) -> usize {
    let at_rate = |rate: u32| usize::try_from(rate / 100).unwrap_or(ROWS).max(1);
    args.rate.map_or(ROWS, at_rate).min(ROWS)
}

/// Whether to go on with the next input.
fn send_rows(
    mut rows: Rows,
    name: &str,
    at_once: usize,
    batches: &Sender<anyhow::Result<Batch>>,
) -> bool {
    loop {
        let (batch, end) = next_batch(&mut rows, at_once);
        if !batch.is_empty() {
            let batch = Batch { name: name.to_owned(), rows: batch };
            if batches.blocking_send(Ok(batch)).is_err() {
                return false;
            }
        }
        match end {
            End::Full => {}
            End::Input => return true,
            End::Bad(bad) => {
                let _ = batches.blocking_send(Err(bad.into()));
                return false;
            }
        }
    }
}

/// Why a batch has no more rows.
enum End {
    Full,
    Input,
    Bad(BadRow),
}

fn next_batch(rows: &mut Rows, at_once: usize) -> (Vec<Row>, End) {
    let (mut batch, mut bytes) = (Vec::with_capacity(at_once), 0);
    loop {
        match rows.next() {
            None => return (batch, End::Input),
            Some(Err(bad)) => return (batch, End::Bad(bad)),
            Some(Ok(row)) => {
                let fields = [&row.record.key, &row.record.value];
                bytes += fields.into_iter().flatten().map(Bytes::len).sum::<usize>();
                batch.push(row);
            }
        }
        if batch.len() >= at_once || bytes >= BYTES || !rows.is_at_hand() {
            return (batch, End::Full);
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_reader_that_panics_does_not_look_like_the_end_of_the_input() {
        let mut batches = super::spawn(|_| panic!("a decoder has a bug"));
        assert!(batches.blocking_recv().unwrap().is_err());
        assert!(super::spawn(|_| {}).blocking_recv().is_none());
    }
}

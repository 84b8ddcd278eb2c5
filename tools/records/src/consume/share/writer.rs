//! Prints records on a thread of its own, so that a full pipe blocks neither lock renewal nor an interrupt.
//!
//! The caller bounds the queues, by the number of records that it holds.

use std::io;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::Context;
use jangbu_client::Acquired;
use jangbu_formats::write::decoded::Decoded;
use tokio::sync::watch;

use crate::consume::pipe;
use crate::consume::print::Printer;

/// How long stopping waits for a write that has begun.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Default)]
struct Progress {
    /// Records that were written since the caller last asked.
    written: usize,
    error: Option<io::Error>,
    is_stopped: bool,
    is_writing: bool,
}

pub(super) struct Writer {
    records: mpsc::Sender<(Acquired, Decoded)>,
    progress: watch::Sender<Progress>,
}

impl Writer {
    /// With `awaits_reader`, a record is written only when the reader of the pipe has taken it.
    pub(super) fn start(mut printer: Printer, awaits_reader: bool) -> Self {
        let (records, queue) = mpsc::channel::<(Acquired, Decoded)>();
        let progress = watch::Sender::new(Progress::default());
        let writer = Self { records, progress: progress.clone() };
        std::thread::spawn(move || {
            for (record, decoded) in queue {
                progress.send_if_modified(|progress| {
                    progress.is_writing = !progress.is_stopped;
                    false
                });
                if !progress.borrow().is_writing {
                    return;
                }
                let printed = printer
                    .print_acquired(&record, &decoded)
                    .and_then(|()| printer.flush())
                    .and_then(|()| {
                        if awaits_reader { pipe::wait_until_empty(&io::stdout()) } else { Ok(()) }
                    });
                progress.send_modify(|progress| {
                    progress.is_writing = false;
                    match printed {
                        Ok(()) => progress.written += 1,
                        Err(error) => (progress.error, progress.is_stopped) = (Some(error), true),
                    }
                });
            }
        });
        writer
    }

    pub(super) fn write(&self, record: Acquired, decoded: Decoded) {
        // If the thread has ended, `written` returns the reason.
        let _ = self.records.send((record, decoded));
    }

    /// Waits until more records are written, and returns how many. Cancellation-safe.
    pub(super) async fn written(&self) -> anyhow::Result<usize> {
        self.wait_for(|progress| progress.written > 0 || progress.error.is_some()).await;
        let mut result = Ok(0);
        self.progress.send_modify(|progress| {
            result = progress
                .error
                .take()
                .map_or_else(|| Ok(std::mem::take(&mut progress.written)), Err);
        });
        result.context("cannot write to standard output")
    }

    /// Begins no more records, and returns how many more were written.
    pub(super) async fn stop(&self) -> usize {
        self.progress.send_modify(|progress| progress.is_stopped = true);
        let _ = tokio::time::timeout(STOP_TIMEOUT, self.wait_for(|it| !it.is_writing)).await;
        self.progress.borrow().written
    }

    async fn wait_for(&self, condition: impl FnMut(&Progress) -> bool) {
        // It cannot fail while `self` has a sender.
        drop(self.progress.subscribe().wait_for(condition).await);
    }
}

//! `jangbu consume --share`: prints as a member of a share group.
//!
//! Invariants:
//! - A record is accepted only after it has been written to standard output. Until then its lock is renewed.
//! - Without `--count` or `--follow`, a record in a pipe counts as written only once the reader has taken it.
//! - No more records are acquired than `--count` allows.

mod offsets;
mod writer;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::Context;
use jangbu_cli::ConsumeArgs;
use jangbu_client::{Acknowledgement, Acquired, Client, CommitReport, ShareConfig, ShareConsumer};
use jangbu_terminal::{output, stop};

use self::offsets::Ends;
use self::writer::Writer;
use super::decode::Decoder;
use super::pipe;
use super::print::Printer;

/// Most records that are acquired and not yet written.
const HELD_MAX: usize = 500;
/// How often locks are renewed if due, acknowledgements are checked, and the end is looked for.
const TICK: Duration = Duration::from_millis(200);
/// How long the command is without partitions before it says so.
const UNASSIGNED: Duration = Duration::from_secs(10);

struct Run {
    consumer: ShareConsumer,
    decoder: Decoder,
    writer: Writer,
    /// The records that the writer has, in its order, and when each lock is to be renewed.
    held: VecDeque<(Acquired, Instant)>,
    printed: u64,
    /// Why printed records were not accepted, unless later ones were.
    failure: Option<jangbu_client::Error>,
    json: bool,
}

/// Prints until the backlog is finished, the count is reached, or it is asked to stop.
pub(super) async fn run(
    client: &Client,
    args: &ConsumeArgs,
    group: &str,
    printer: Printer,
    decoder: Decoder,
    json: bool,
) -> anyhow::Result<()> {
    let mut ends = offsets::prepare(client, args, group, json).await?;
    let consumer = client.share_consumer(ShareConfig::new(group), [&args.topic])?;
    let writer = Writer::start(printer, args.count.is_none() && !args.follow && pipe::is_output());
    let mut run =
        Run { consumer, decoder, writer, held: VecDeque::new(), printed: 0, failure: None, json };
    let read = tokio::select! {
        read = run.read(args.count.unwrap_or(u64::MAX), ends.as_mut()) => read,
        () = stop::asked() => Ok(()),
    };
    let written = run.writer.stop().await;
    run.accept(written);
    check(run.consumer.close().await, &mut run.failure, json);
    read?;
    run.failure.map_or(Ok(()), Err).context("the last printed records were not accepted")?;
    run.decoder.finish()
}

impl Run {
    async fn read(
        &mut self,
        mut count: u64,
        mut ends: Option<&mut Ends<'_>>,
    ) -> anyhow::Result<()> {
        let (mut active, mut assigned) = (Instant::now(), Some(Instant::now()));
        loop {
            let before = self.printed;
            self.print_until(Instant::now() + TICK, count).await?;
            if self.printed >= count {
                return Ok(());
            }
            self.renew();
            check(self.consumer.commit().await, &mut self.failure, self.json);
            if self.consumer.assignment().is_empty() {
                active = Instant::now();
                if assigned.take_if(|at| at.elapsed() > UNASSIGNED).is_some() {
                    output::note("waiting for a partition assignment; see `jangbu group describe`");
                }
                continue;
            }
            assigned = Some(Instant::now());
            if self.printed > before || !self.held.is_empty() {
                active = Instant::now();
            }
            if let Some(awaited) = &mut ends
                && awaited.are_reached(active.elapsed(), self.printed).await?
            {
                // Releasing what it holds would use up a delivery of each record.
                (count, ends) = (self.printed + self.held.len() as u64, None);
            }
        }
    }

    async fn print_until(&mut self, deadline: Instant, count: u64) -> anyhow::Result<()> {
        while self.printed < count
            && let Some(time) = deadline.checked_duration_since(Instant::now())
        {
            let left = usize::try_from(count - self.printed).unwrap_or(usize::MAX);
            let free = left.min(HELD_MAX) - self.held.len();
            tokio::select! {
                biased;
                written = self.writer.written() => self.accept(written?),
                records = self.consumer.poll_at_most(free, time) => self.write(records?).await?,
            }
        }
        Ok(())
    }

    async fn write(&mut self, records: Vec<Acquired>) -> anyhow::Result<()> {
        let now = Instant::now();
        for record in records {
            let decoded = self.decoder.decode(&record.received).await?;
            self.held.push_back((record.clone(), now + record.lock_duration() / 3));
            self.writer.write(record, decoded);
        }
        Ok(())
    }

    fn accept(&mut self, count: usize) {
        for (record, _) in self.held.drain(..count) {
            self.consumer.acknowledge(&record, Acknowledgement::Accept);
            self.printed += 1;
        }
    }

    fn renew(&mut self) {
        let now = Instant::now();
        for (record, due) in self.held.iter_mut().filter(|(_, due)| *due <= now) {
            self.consumer.acknowledge(record, Acknowledgement::Renew);
            *due = now + record.lock_duration() / 3;
        }
    }
}

/// Warns of printed records that were not accepted. A failed renewal matters only if it leads to that.
fn check(report: CommitReport, failure: &mut Option<jangbu_client::Error>, json: bool) {
    failure.take_if(|_| report.confirmed > 0);
    for failed in report.failures {
        if failed.acknowledgement == Acknowledgement::Accept {
            let (first, last) = failed.offsets.into_inner();
            let text = format!(
                "offsets {first} to {last} of {} were printed, but may be delivered again: {}",
                failed.partition, failed.error
            );
            output::warning(&output::visible(&text), json);
            *failure = Some(failed.error);
        }
    }
}

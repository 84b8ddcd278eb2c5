//! `jangbu consume --where`: prints the records that the brokers select, through the HTTP API's search or tail.
//!
//! Invariant: a record is printed once, however often the stream is resumed.

mod events;
mod port;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use jangbu_cli::{ConsumeArgs, IsolationLevel, Start};
use jangbu_client::{Client, Header, Received, Record, Topic};
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::progress::{Progress, Unit};
use jangbu_terminal::{incomplete, output, stop};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use self::events::{Event, Parser};
use self::port::{Fault, Port};
use super::decode::Decoder;
use super::spans::ends;
use super::{NOTHING_AFTER_START, Out, Spans, interrupted, note, output_is_file, spans};

/// How long a search retries without getting an event. A tail retries for ever.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
const LATEST: &str = "from=latest";

#[derive(Deserialize)]
struct View {
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<Raw>,
    value: Option<Raw>,
    headers: Vec<HeaderView>,
}

#[derive(Deserialize)]
struct HeaderView {
    key: String,
    value: Option<Raw>,
}

#[derive(Deserialize)]
struct Raw {
    /// Absent if the broker cut the record.
    base64: Option<String>,
}

/// The data of `progress` and `end`. The counts are those of one request.
#[derive(Default, Deserialize)]
struct Report {
    scanned_records: u64,
    total_records: u64,
    errors: u64,
    first_error: Option<String>,
    missing_fields: Option<Vec<String>>,
    cursor: String,
    reason: Option<String>,
}

#[derive(Deserialize)]
struct Warning {
    message: String,
}

/// What to do after an event.
#[derive(PartialEq, Eq)]
enum Next {
    Read,
    Resume,
    Stop,
}

struct Search<'a> {
    args: &'a ConsumeArgs,
    topic: Arc<str>,
    out: Out,
    decoder: Decoder,
    /// Where the next request resumes.
    cursor: Option<String>,
    /// The last printed offset of each partition. With many partitions, not every event has an id.
    last: HashMap<i32, i64>,
    printed: u64,
    /// The sums of the finished requests, and the last report of the current one.
    earlier: Report,
    current: Report,
    progress: Option<Progress>,
    /// Since when the stream has been failing.
    failing_since: Option<Instant>,
    json: bool,
}

/// Prints the matches of `filter` until the end, the count, or for ever.
pub(super) async fn run(
    client: &Client,
    args: &ConsumeArgs,
    filter: &str,
    mut decoder: Decoder,
    json: bool,
) -> anyhow::Result<()> {
    if filter.trim().is_empty() {
        bail!(BadUsage("--where needs an expression, such as 'value.total > 100'"));
    }
    let topic = client.topic(&args.topic).await?;
    let mut port = Port::find(client, args).await?;
    // Before a file is created. An empty search checks the filter, the partitions and the permissions.
    port.check(&path(args, filter, "search", LATEST, &args.partitions)).await?;
    // The API has no end offset. A line end closes a comment in the filter.
    let bounded = args.end_offset().map(|end| format!("offset < {end} && ({filter}\n)"));
    let filter = bounded.as_deref().unwrap_or(filter);
    let start = match args.start() {
        Some(Start::Offset(offset)) => format!("offset={offset}"),
        Some(Start::Time(time)) => format!("timestamp={}", time.0),
        Some(Start::Beginning) => "from=earliest".to_owned(),
        Some(Start::End | Start::Last(_)) | None => LATEST.to_owned(),
    };
    let is_last = matches!(args.start(), Some(Start::Last(_)));
    let out = Out::open(client, args, &topic, json, &mut decoder, &mut Spans::new()).await?;
    let mut search = Search {
        args,
        topic: args.topic.as_str().into(),
        out,
        decoder,
        cursor: None,
        last: HashMap::new(),
        printed: 0,
        earlier: Report::default(),
        current: Report::default(),
        progress: None,
        failing_since: None,
        json,
    };
    if start == LATEST && !is_last && !args.follow {
        note(args, NOTHING_AFTER_START);
        return search.out.finish();
    }
    if !is_last && !args.follow {
        // The brokers stop at an open transaction without saying so.
        ends(client, args, &topic, json).await?;
    }
    let route = if args.follow { "tail" } else { "search" };
    let path = path(args, filter, route, &start, &args.partitions);
    let read = async {
        if is_last {
            search.read_last(client, &topic, &mut port, filter).await?;
        }
        if is_last && !args.follow { Ok(()) } else { search.read(&mut port, &path).await }
    };
    let done = tokio::select! {
        done = read => done,
        () = stop::asked(), if args.to.is_some() => interrupted(args),
    };
    search.out.finish()?;
    if let Some(progress) = &search.progress {
        progress.finish();
    }
    done.and_then(|()| search.conclude()).and(search.decoder.finish())
}

fn path(args: &ConsumeArgs, filter: &str, route: &str, start: &str, partitions: &[i32]) -> String {
    let isolation = match args.isolation {
        IsolationLevel::ReadCommitted => "read_committed",
        IsolationLevel::ReadUncommitted => "read_uncommitted",
    };
    let (topic, filter) = (escape(&args.topic), escape(filter));
    let mut path = format!(
        "/api/v1/topics/{topic}/{route}?{start}&isolation={isolation}&raw=true&truncate=0&where={filter}"
    );
    if let Some(end) = args.end_time().filter(|_| start != LATEST) {
        path = format!("{path}&until={}", end.0);
    }
    if !partitions.is_empty() {
        let partitions: Vec<_> = partitions.iter().map(i32::to_string).collect();
        path = format!("{path}&partition={}", partitions.join(","));
    }
    path
}

/// Whether a broker's warning means only that records come later. Every other one means that some were skipped or cut.
fn is_delay(message: &str) -> bool {
    message.starts_with("the consumer_byte_rate quota")
        || (message.starts_with("partition") && message.contains(" unavailable: "))
}

fn escape(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(text, ESCAPED).to_string()
}

impl Search<'_> {
    /// Searches the last records, one partition at a time because a request has a single start offset. Leaves a cursor from
    /// which a tail misses nothing.
    async fn read_last(
        &mut self,
        client: &Client,
        topic: &Topic,
        port: &mut Port,
        filter: &str,
    ) -> anyhow::Result<()> {
        let args = self.args;
        self.read(port, &path(args, filter, "search", LATEST, &args.partitions)).await?;
        let end = self.cursor.take();
        for (partition, span) in spans(client, args, topic, self.json).await?.0 {
            self.last.insert(partition, span.start - 1);
            if !span.is_empty() {
                let start = format!("offset={}", span.start);
                self.cursor = None;
                if let Some(progress) = self.progress.take() {
                    progress.finish();
                }
                self.read(port, &path(args, filter, "search", &start, &[partition])).await?;
            }
        }
        self.cursor = end;
        Ok(())
    }

    async fn read(&mut self, port: &mut Port, path: &str) -> anyhow::Result<()> {
        while !self.is_counted_out() {
            let streamed = self.stream(port, path).await;
            let finished = std::mem::take(&mut self.current);
            self.earlier.scanned_records += finished.scanned_records;
            self.earlier.errors += finished.errors;
            self.earlier.first_error = self.earlier.first_error.take().or(finished.first_error);
            if let Some(fields) = finished.missing_fields {
                let missing = self.earlier.missing_fields.get_or_insert_with(|| fields.clone());
                missing.retain(|field| fields.contains(field));
            }
            match streamed {
                Ok(Next::Stop) => break,
                Ok(Next::Read | Next::Resume) => {}
                Err(Fault::Fatal(error)) => return Err(error),
                Err(Fault::Transient(reason)) => {
                    if self.failing_since.is_none() {
                        output::note(&format!("{reason}; resuming"));
                    }
                    let since = *self.failing_since.get_or_insert_with(Instant::now);
                    if !self.args.follow && since.elapsed() > RETRY_TIMEOUT {
                        bail!("the search is incomplete: {reason}");
                    }
                    port.rotate();
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
        Ok(())
    }

    /// Reads one response.
    async fn stream(&mut self, port: &Port, path: &str) -> Result<Next, Fault> {
        let mut response = port.open(path, self.cursor.as_deref()).await?;
        let mut parser = Parser::default();
        while let Some(chunk) = port.chunk(&mut response).await? {
            for event in parser.feed(&chunk)? {
                if event.name == "failure" {
                    return Err(Fault::of_body(event.data.as_bytes()));
                }
                let next = self.handle(event).await?;
                if next != Next::Read {
                    return Ok(next);
                }
            }
            self.out.flush()?;
        }
        Err(Fault::Transient(format!("{} closed the stream", port.url())))
    }

    async fn handle(&mut self, event: Event) -> anyhow::Result<Next> {
        let malformed = || format!("the broker sent a malformed {} event", event.name);
        let mut next = Next::Read;
        let before = self.cursor.clone();
        match event.name.as_str() {
            "record" => {
                let view: View = serde_json::from_str(&event.data).with_context(malformed)?;
                if self.last.get(&view.partition).is_none_or(|last| *last < view.offset) {
                    let received = view.into_received(&self.topic)?;
                    if self.out.wants(self.args, &received) {
                        let decoded = self.decoder.decode(&received).await?;
                        self.out.write(&received, decoded, &self.decoder).await?;
                        self.printed += 1;
                    }
                    self.last.insert(received.partition, received.offset);
                }
            }
            "progress" | "end" => {
                self.current = serde_json::from_str(&event.data).with_context(malformed)?;
                self.cursor = Some(self.current.cursor.clone());
                self.show_progress();
                next = match self.current.reason.as_deref() {
                    None => Next::Read,
                    Some("complete") => Next::Stop,
                    Some(_) => Next::Resume,
                };
            }
            "warning" => {
                let Warning { message } =
                    serde_json::from_str(&event.data).with_context(malformed)?;
                match is_delay(&message) {
                    true => output::warning(&output::visible(&message), self.json),
                    false => incomplete::report(&output::visible(&message), self.json),
                }
            }
            _ => {}
        }
        self.cursor = event.id.or(self.cursor.take());
        if self.cursor != before {
            self.failing_since = None;
        }
        Ok(if self.is_counted_out() { Next::Stop } else { next })
    }

    fn is_counted_out(&self) -> bool {
        self.args.count.is_some_and(|count| self.printed >= count)
    }

    /// A bar would mix with records on the terminal, so there it lasts only until the first match.
    fn show_progress(&mut self) {
        if self.args.quiet || (self.printed > 0 && self.args.to.is_none() && !output_is_file()) {
            if let Some(progress) = self.progress.take() {
                progress.finish();
            }
            return;
        }
        let (earlier, total) = (self.earlier.scanned_records, self.current.total_records);
        let label = Unit::Items("offsets searched");
        let progress = self.progress.get_or_insert_with(|| Progress::new(earlier + total, label));
        if progress.is_due() {
            progress.show(earlier + self.current.scanned_records, self.printed);
        }
    }

    /// Fails if the filter could not be evaluated for some records, which may hide matches.
    fn conclude(&self) -> anyhow::Result<()> {
        let Report { scanned_records, errors, first_error, .. } = &self.earlier;
        for field in self.earlier.missing_fields.iter().flatten() {
            let text = format!("none of the searched records has the field {field}");
            output::warning(&output::visible(&text), self.json);
        }
        if *errors > 0 {
            let first = output::visible(first_error.as_deref().unwrap_or("unknown"));
            let errors = output::grouped(*errors);
            bail!(
                "the filter failed on {errors} of the records, which were skipped; first error: {first}"
            );
        }
        if self.printed == 0 && !self.args.follow && !self.is_counted_out() {
            let offsets = output::plural(output::grouped(*scanned_records), "offset");
            note(self.args, &format!("no matches in {offsets}"));
        }
        Ok(())
    }
}

impl View {
    fn into_received(self, topic: &Arc<str>) -> anyhow::Result<Received> {
        let Self { partition, offset, .. } = self;
        let bytes = |raw: Option<Raw>| -> anyhow::Result<Option<Bytes>> {
            let Some(raw) = raw else { return Ok(None) };
            let base64 = raw.base64.with_context(|| {
                format!(
                    "a match is too large for HTTP; consume it without --where, with --partition {partition} --offset {offset}"
                )
            })?;
            Ok(Some(STANDARD.decode(base64)?.into()))
        };
        let header =
            |view: HeaderView| bytes(view.value).map(|value| Header { name: view.key, value });
        let record = Record {
            key: bytes(self.key)?,
            value: bytes(self.value)?,
            headers: self.headers.into_iter().map(header).collect::<Result<_, _>>()?,
            timestamp_ms: Some(self.timestamp),
        };
        Ok(Received { topic: Arc::clone(topic), partition, offset, record })
    }
}

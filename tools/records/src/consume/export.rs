//! `jangbu consume --to`: records in a file, each once, whatever stopped the command before.
//!
//! Now and then what was written is synced, and then where the file ends and which offset of each partition comes next is
//! written beside it, by renaming. `--resume` cuts off what came after that, and goes on from there.
//!
//! Invariants:
//! - What is kept beside the file is true of what is on disk. Of a partition that is not in it nothing was written, and all is
//!   wanted.
//! - One run at a time writes a file: it holds a lock on it.

mod restored;

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{ErrorKind, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use jangbu_cli::{ConsumeArgs, IsolationLevel};
use jangbu_client::{Client, Received, Topic};
use jangbu_formats::write::decoded::Decoded;
use jangbu_formats::write::table::Table;
use jangbu_formats::write::text::{self, Style, Text};
use jangbu_formats::write::{Parts, check_parquet, rename};
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use self::restored::Witness;
use super::Spans;
use super::decode::Decoder;

/// Time between two ends that are kept, while records come.
const KEEP: Duration = Duration::from_secs(5);
/// The same of Parquet, where each makes a file.
const KEEP_PART: Duration = Duration::from_secs(60);

/// What is kept beside the file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Kept {
    topic: String,
    /// The topic's id: another one of its name has other records, unless it was restored.
    #[serde(default)]
    id: Option<String>,
    /// Bytes of a text file, or files of a directory of Parquet.
    end: u64,
    /// The offset that comes next, by partition.
    next: BTreeMap<i32, i64>,
    /// The offset at which the export began, for the partitions where that is not 0.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    first: BTreeMap<i32, i64>,
    /// The first and the last record that were written, by partition. Release 0.5.0 has none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    witnesses: BTreeMap<i32, [Witness; 2]>,
    /// The time range, if records outside one are left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    times: Option<Range<i64>>,
    /// Whether the records are decoded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    decoded: bool,
    /// Whether open and aborted transactions are left out. Release 0.5.0 omitted it if not, which was its default; such an
    /// export continues at the level of the command that resumes it.
    #[serde(default)]
    read_committed: Option<bool>,
    /// Whether it has only the matches of `--where`, and so cannot be resumed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    filtered: bool,
    /// The columns from schemas, once a table of decoded records has rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    columns: Option<serde_json::Value>,
}

/// What is written, and where to.
pub(super) struct Export {
    file: Out,
    beside: PathBuf,
    kept: Kept,
    last: Instant,
    is_dirty: bool,
    /// A sync has failed, so records that `kept` counts may be missing from the file.
    has_failed: bool,
}

enum Out {
    Text(Text),
    Parquet(Box<Parts>),
    /// With the time between two checkpoints.
    Table(Box<Table>, Duration),
}

impl Out {
    /// Continues `file`, which is at `to`, from its checkpoint.
    fn open(
        file: File,
        to: &Path,
        style: Option<Style>,
        kept: &Kept,
        json: bool,
    ) -> anyhow::Result<Self> {
        let columns = kept.columns.clone();
        let Some(style) = style else {
            let parts = Parts::open(to, file, kept.end)?;
            return Ok(if kept.decoded {
                Self::Table(Box::new(Table::parquet(parts, columns, json)?), KEEP_PART)
            } else {
                Self::Parquet(Box::new(parts))
            });
        };
        let mut text = Text::open(file, style, kept.end)?;
        if kept.decoded && style == Style::Csv {
            return Ok(Self::Table(Box::new(Table::csv(text, columns, json)?), KEEP));
        }
        if kept.end == 0 {
            text.write_header()?;
        }
        Ok(Self::Text(text))
    }
}

impl Kept {
    /// Whether a file may be gone on with.
    ///
    /// # Errors
    /// When it has records of another topic, or other flags have selected them.
    fn check(&self, args: &ConsumeArgs, to: &Path) -> anyhow::Result<()> {
        let (to, known) = (to.display(), &self.topic);
        if *known != args.topic {
            bail!("{to} contains records from topic {known}; export to another file");
        }
        if self.filtered {
            bail!("{to} was exported with --where and cannot be resumed; export to another file");
        }
        if self.decoded != args.decode {
            let how = if self.decoded { "with" } else { "without" };
            bail!(
                "{to} was exported {how} --decode; resume it {how} that flag, or export to another file"
            );
        }
        let is_committed = args.isolation == IsolationLevel::ReadCommitted;
        if self.read_committed == Some(!is_committed) {
            let level = if is_committed { "read-uncommitted" } else { "read-committed" };
            bail!(
                "{to} was exported with --isolation {level}; resume it with that level, or export to another file"
            );
        }
        Ok(())
    }

    /// Settles the time range. The export has passed over the records outside its own, so it cannot take a wider one. Without an
    /// end time, a later start is ignored, because `--timestamp 1h` is later in each run.
    ///
    /// # Errors
    /// If the flags ask for another range.
    fn limit(&mut self, args: &ConsumeArgs, to: &Path, has_records: bool) -> anyhow::Result<()> {
        const ALL: Range<i64> = i64::MIN..i64::MAX;
        let (own, asked) = (self.times.clone().unwrap_or(ALL), args.times().unwrap_or(ALL));
        let is_open = own.end == ALL.end && asked.end == ALL.end;
        if own == asked || is_open && (args.start().is_none() || own.start < asked.start) {
            return Ok(());
        }
        if is_open && !has_records {
            self.times = args.times();
            return Ok(());
        }
        let bounds = [("--timestamp", own.start), ("--until", own.end)].into_iter();
        let named = bounds.filter(|(_, ms)| ![ALL.start, ALL.end].contains(ms));
        let flags: Vec<_> = named.map(|(flag, ms)| format!("{flag} {}", Timestamp(ms))).collect();
        let flags = if flags.is_empty() { "no time range".to_owned() } else { flags.join(" ") };
        bail!(
            "{} was exported with {flags}; resume it with the same range, or export to another file",
            to.display()
        )
    }

    /// Moves the start of each span to where the export continues.
    ///
    /// # Errors
    /// If a flag asks for records before the start of an export that has records already.
    fn place(
        &mut self,
        args: &ConsumeArgs,
        to: &Path,
        style: Option<Style>,
        spans: &mut Spans,
    ) -> anyhow::Result<()> {
        let names_start = args.start().is_some();
        let has_header = style == Some(Style::Csv) && !self.decoded;
        let has_records = self.end > if has_header { text::header_bytes() } else { 0 };
        self.limit(args, to, has_records)?;
        for (&partition, span) in spans {
            let next = self.next.get(&partition).copied();
            match next.filter(|next| has_records || !names_start || *next <= span.start) {
                Some(next) => {
                    let first = self.first.get(&partition).copied().unwrap_or(0);
                    if names_start && span.start < first {
                        bail!(
                            "{} begins at offset {first} of partition {partition}, so it cannot be resumed from offset {}; \
                             export to another file, or resume without --from-beginning, --offset, --last and --timestamp",
                            to.display(),
                            span.start
                        );
                    }
                    span.start = next;
                }
                None => {
                    self.next.insert(partition, span.start);
                    self.first.insert(partition, span.start);
                }
            }
        }
        self.first.retain(|_, first| *first > 0);
        Ok(())
    }
}

impl Export {
    /// Begins the file with `spans`, or goes on with it and has them begin where it ends.
    ///
    /// # Errors
    /// When it is there and `--resume` is not, when what is kept beside it does not fit, or when somebody else writes it.
    pub(super) async fn open(
        client: &Client,
        args: &ConsumeArgs,
        topic: &Topic,
        to: &Path,
        json: bool,
        spans: &mut Spans,
    ) -> anyhow::Result<Self> {
        let style = style(to)?;
        if !args.resume && is_there(to)? {
            bail!(
                "{} already exists; use --resume to continue the export, or remove it",
                to.display()
            );
        }
        let beside = match style {
            Some(_) => PathBuf::from(format!("{}.offsets", to.display())),
            None => to.join("_offsets.json"),
        };
        // Before anything else is looked at, which others would change.
        let file = take(to, style)?;
        let kept = if args.resume { read_kept(&beside)? } else { None };
        let read_committed = Some(args.isolation == IsolationLevel::ReadCommitted);
        let mut kept = match kept {
            Some(mut kept) => {
                kept.check(args, to)?;
                if kept.id.is_some() && kept.id != topic.id() {
                    restored::adopt(&mut kept, client, args, topic, (to, json)).await?;
                }
                Kept { id: topic.id(), read_committed, ..kept }
            }
            None if !is_empty(to, &beside)? => {
                bail!(
                    "cannot resume {}: not an export, because checkpoint file {} is missing",
                    to.display(),
                    beside.display()
                )
            }
            None => Kept {
                topic: args.topic.clone(),
                id: topic.id(),
                end: 0,
                next: BTreeMap::new(),
                first: BTreeMap::new(),
                witnesses: BTreeMap::new(),
                times: args.times(),
                decoded: args.decode,
                read_committed,
                filtered: args.filter.is_some(),
                columns: None,
            },
        };
        kept.place(args, to, style, spans)?;
        let cannot = || format!("cannot write {}", to.display());
        let file = Out::open(file, to, style, &kept, json).with_context(cannot)?;
        let export =
            Self { file, beside, kept, last: Instant::now(), is_dirty: true, has_failed: false };
        // Before the first byte: whatever stops this run, the file can be gone on with.
        export.note()?;
        Ok(export)
    }

    /// The timestamps of the records that belong in it.
    pub(super) fn times(&self) -> Option<Range<i64>> {
        self.kept.times.clone()
    }

    /// Loads the columns that a table has if its first rows have no schema.
    pub(super) async fn prepare(&mut self, decoder: &Decoder) {
        if let (Out::Table(table, _), None) = (&mut self.file, &self.kept.columns) {
            table.set_fallback(decoder.topic_versions(&self.kept.topic).await);
        }
    }

    /// Adds a record. If this is cancelled, the record is neither in the file nor in the checkpoint.
    pub(super) async fn write(
        &mut self,
        received: &Received,
        decoded: Decoded,
        decoder: &Decoder,
    ) -> anyhow::Result<()> {
        match &mut self.file {
            Out::Text(text) => text.write(received, &decoded)?,
            Out::Parquet(parts) => parts.write(received)?,
            Out::Table(table, _) => {
                if let Some(part) = decoded.value.as_ref().filter(|part| table.is_new(part)) {
                    table
                        .add_versions(&decoder.related_versions(&received.topic, part).await, part);
                }
                table.write(received, decoded);
            }
        }
        self.kept.next.insert(received.partition, received.offset + 1);
        let witness = Witness::of(received);
        self.kept.witnesses.entry(received.partition).or_insert([witness; 2])[1] = witness;
        self.is_dirty = true;
        Ok(())
    }

    /// Notes that every record of a partition below `end` is written, so that a resumed export skips trailing markers.
    pub(super) fn advance(&mut self, partition: i32, end: i64) {
        if let Some(next) = self.kept.next.get_mut(&partition).filter(|next| **next < end) {
            *next = end;
            self.is_dirty = true;
        }
    }

    /// Keeps where the file ends, when it is time.
    pub(super) fn keep_when_due(&mut self) -> anyhow::Result<()> {
        let is_due = match &self.file {
            Out::Text(_) => self.last.elapsed() >= KEEP,
            Out::Parquet(parts) => parts.is_full() || self.last.elapsed() >= KEEP_PART,
            Out::Table(table, interval) => table.is_full() || self.last.elapsed() >= *interval,
        };
        if is_due { self.keep() } else { Ok(()) }
    }

    /// Syncs what was written, and then keeps where it ends.
    pub(super) fn keep(&mut self) -> anyhow::Result<()> {
        self.last = Instant::now();
        if !self.is_dirty || self.has_failed {
            return Ok(());
        }
        self.has_failed = true;
        self.kept.end = match &mut self.file {
            Out::Text(text) => text.sync()?,
            Out::Parquet(parts) => parts.finish()?,
            Out::Table(table, _) => {
                let end = table.sync()?;
                self.kept.columns = table.saved();
                end
            }
        };
        self.has_failed = false;
        self.note()?;
        self.is_dirty = false;
        Ok(())
    }

    /// Writes beside the file where it ends.
    fn note(&self) -> anyhow::Result<()> {
        let text = serde_json::to_vec(&self.kept)?;
        put(&self.beside, &text).with_context(|| format!("cannot write {}", self.beside.display()))
    }
}

/// Refuses a file whose format this build lacks.
pub(super) fn check_built(to: &Path) -> anyhow::Result<()> {
    if matches!(style(to), Ok(None)) { check_parquet() } else { Ok(()) }
}

/// How text is written; `None` for Parquet.
fn style(to: &Path) -> anyhow::Result<Option<Style>> {
    let ending = to.extension().and_then(|ending| ending.to_str()).map(str::to_ascii_lowercase);
    Ok(match ending.as_deref() {
        Some("csv") => Some(Style::Csv),
        Some("json" | "jsonl" | "ndjson") => Some(Style::Json),
        Some("parquet") => None,
        _ => bail!(BadUsage(
            "--to requires a file name ending in .csv, .json, .jsonl, .ndjson or .parquet"
        )),
    })
}

fn is_there(to: &Path) -> anyhow::Result<bool> {
    to.try_exists().with_context(|| format!("cannot access {}", to.display()))
}

/// Makes the file or the directory if it is missing, and keeps other runs away from it for as long as it is open.
fn take(to: &Path, style: Option<Style>) -> anyhow::Result<File> {
    let opened = match style {
        Some(_) => OpenOptions::new().write(true).create(true).truncate(false).open(to),
        None => fs::create_dir_all(to).and_then(|()| File::open(to)),
    };
    let file = opened.with_context(|| format!("cannot write {}", to.display()))?;
    // Some file systems have no locks; there nobody is kept away.
    if let Err(TryLockError::WouldBlock) = file.try_lock() {
        bail!("{} is locked by another `jangbu consume`; wait for it to finish", to.display());
    }
    Ok(file)
}

/// Whether nothing was written yet: a kill may come before anything is kept beside what was just made.
fn is_empty(to: &Path, beside: &Path) -> anyhow::Result<bool> {
    if !to.is_dir() {
        return Ok(to.metadata()?.len() == 0);
    }
    let unfinished = unfinished(beside);
    Ok(fs::read_dir(to)?.all(|entry| entry.is_ok_and(|entry| entry.path() == unfinished)))
}

fn read_kept(beside: &Path) -> anyhow::Result<Option<Kept>> {
    match fs::read(beside) {
        Ok(text) => {
            let kept = serde_json::from_slice(&text);
            Ok(Some(kept.with_context(|| format!("invalid checkpoint file {}", beside.display()))?))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", beside.display())),
    }
}

/// What a file is called until it is whole.
fn unfinished(path: &Path) -> PathBuf {
    PathBuf::from(format!("{}.new", path.display()))
}

/// Puts a file where it is to be, whole and synced, with its name.
fn put(path: &Path, content: &[u8]) -> std::io::Result<()> {
    let unfinished = unfinished(path);
    let mut file = File::create(&unfinished)?;
    file.write_all(content)?;
    file.sync_all()?;
    rename(&unfinished, path)
}

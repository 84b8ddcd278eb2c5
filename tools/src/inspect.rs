//! `jangbu inspect`: looks into a stopped node's data directory; only `repair` changes anything in it.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::bail;
use jangbu_cli::{DumpArgs, InspectCommand};
use jangbu_engine::batch::{Header, Marker};
use jangbu_engine::inspect::{self, Forgotten, Loss, Repair, Report, Store};
use jangbu_engine::{Entry, EntryKind, Offset, PartitionId};
use jangbu_terminal::output;
use jangbu_terminal::progress::{self, Progress, Unit};
use serde_json::{Value, json};

/// Problems that fit on a screen.
const SHOWN_MAX: usize = 15;
/// Kafka's codecs, by number.
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// The topic and the number of each partition. A log of an embedded store has only a name.
type Names = BTreeMap<PartitionId, (String, Option<usize>)>;

/// The terms of a broker's store, or those of an embedded one.
#[derive(Clone, Copy)]
struct Terms {
    is_embedded: bool,
    log: &'static str,
    /// Between the first and the last of a range. The library's ranges are Rust's, in which `..` excludes the last.
    through: &'static str,
}

impl Terms {
    fn of(dir: &Path) -> Self {
        match jangbu_engine::embedded::is_store(dir) {
            true => Self { is_embedded: true, log: "log", through: "..=" },
            false => Self { is_embedded: false, log: "partition", through: ".." },
        }
    }
}

fn names(store: &Store) -> Names {
    match store.log_names() {
        Some(names) => names.into_iter().map(|(id, name)| (id, (name, None))).collect(),
        None => {
            let names = jangbu_server::topic_names(store).into_iter();
            names.map(|(id, (topic, number))| (id, (topic, Some(number)))).collect()
        }
    }
}

/// Runs one of the inspect commands.
pub(crate) fn run(command: &InspectCommand, json: bool) -> anyhow::Result<()> {
    match command {
        InspectCommand::Verify(args) => {
            verify(&Store::open(&args.dir)?, Terms::of(&args.dir), json)
        }
        InspectCommand::Partitions(args) => {
            partitions(&Store::open(&args.dir)?, Terms::of(&args.dir), json)
        }
        InspectCommand::Buckets(args) => {
            buckets(&Store::open(&args.dir)?, Terms::of(&args.dir), json)
        }
        InspectCommand::Dump(args) => dump(&Store::open(&args.dir)?, args, json),
        InspectCommand::Repair(args) => repair(&args.dir, json),
    }
}

fn repair(dir: &Path, json: bool) -> anyhow::Result<()> {
    let what = format!("checking and repairing {}", dir.display());
    let begun_ms = jangbu_engine::clock::now_ms().unsigned_abs();
    let Repair::Done { reason, lost } = progress::during(&what, || inspect::repair(dir))? else {
        return unrepaired(dir, json);
    };
    let (store, terms) = (Store::open(dir)?, Terms::of(dir));
    let names = names(&store);
    let losses =
        store.salvage_report().filter(|report| report.at_ms >= begun_ms).unwrap_or_default().losses;
    let mut unnamed = store.partitions()?;
    let lacks_metadata = losses.iter().any(|loss| loss.partition.0 == 0);
    unnamed.retain(|log| match terms.is_embedded {
        true => log.end > Offset(0) && name(&names, log.id) == format!("recovered-{}", log.id),
        false => lacks_metadata && log.log_start < log.end && !names.contains_key(&log.id),
    });
    if json {
        let (known, possible): (Vec<_>, Vec<_>) =
            losses.iter().partition(|loss| loss.end.is_some());
        let list =
            |losses: Vec<_>| Value::from_iter(losses.into_iter().map(|it| loss_json(&names, it)));
        return Ok(output::json_line(&json!({
            "repaired": true,
            "reason": reason,
            "lost": lost,
            "lost_offsets": list(known),
            "uncertain_ends": list(possible),
            "logs_without_topic": Vec::from_iter(unnamed.iter().map(|log| log.id.0)),
        }))?);
    }
    output::line(&format!("the store was damaged: {reason}"))?;
    for file in lost {
        output::line(&format!("  quarantined: {}", file.display()))?;
    }
    tell_losses(&losses, &names, terms)?;
    for log in unnamed {
        let (id, start, last) = (log.id, log.log_start, log.end.0 - 1);
        output::line(&match terms.is_embedded {
            true => format!("  lost its name and options: the log that is now recovered-{id}"),
            false => format!("  lost its topic: log {id}, offsets {start}..{last}"),
        })?;
    }
    let may_lack_logs = store.forgotten()? == Some(Forgotten::All);
    if losses.is_empty() {
        let which = if may_lack_logs { " from the logs that were found" } else { "" };
        output::line(&format!("no records were lost{which}"))?;
    }
    if may_lack_logs {
        output::line(match terms.is_embedded {
            true => "whole logs may be missing: check `jangbu inspect partitions`",
            false => {
                "a tiered partition without other replicas may have lost its remote records: check \
                 `jangbu topic describe`, and get them back with `jangbu topic restore --to`"
            }
        })?;
    }
    let dir = dir.display();
    if terms.is_embedded {
        output::line("next, open the store once with StoreOptions::accept_loss")?;
        output::line("set the logs' options, trims and deletions again: the latest may be lost")?;
        return Ok(output::line(&format!("then check it:  jangbu inspect verify {dir}"))?);
    }
    output::line(&format!("to check the store:  jangbu inspect verify {dir}"))?;
    Ok(output::line(&format!("to start the node:   jangbu serve --data {dir} --accept-loss"))?)
}

fn tell_acceptance(terms: Terms) -> anyhow::Result<()> {
    let how = if terms.is_embedded { "StoreOptions::accept_loss" } else { "--accept-loss" };
    let text = format!("the store was repaired and may lack records; open it once with {how}");
    Ok(output::line(&text)?)
}

/// Reports a store that a repair has left as it was. It may have unreadable records that an earlier read or repair has found.
fn unrepaired(dir: &Path, json: bool) -> anyhow::Result<()> {
    // A store whose first start was interrupted cannot be inspected, and has no records.
    let (losses, names, unaccepted) = match Store::open(dir) {
        Ok(store) => {
            let report = || store.salvage_report().unwrap_or_default().losses;
            (store.unreadable()?, names(&store), store.awaits_acceptance().then(report))
        }
        Err(_) => Default::default(),
    };
    let (terms, awaits_acceptance) = (Terms::of(dir), unaccepted.is_some());
    let mut uncertain = unaccepted.unwrap_or_default();
    uncertain.retain(|loss| loss.end.is_none());
    if json {
        let list =
            |losses: &[Loss]| Value::from_iter(losses.iter().map(|it| loss_json(&names, it)));
        return Ok(output::json_line(&json!({
            "repaired": false,
            "lost_offsets": list(&losses),
            "uncertain_ends": list(&uncertain),
            "awaits_acceptance": awaits_acceptance,
        }))?);
    }
    tell_losses(&uncertain, &names, terms)?;
    if losses.is_empty() && awaits_acceptance {
        return tell_acceptance(terms);
    } else if losses.is_empty() {
        return Ok(output::line("no repair needed: the store opens and was not modified")?);
    }
    output::line(
        "the store was not modified, but has unreadable records that no repair can restore",
    )?;
    tell_losses(&losses, &names, terms)?;
    Ok(output::line(match terms.is_embedded {
        true => "to give them up, open the store once with StoreOptions::accept_loss",
        false => {
            "a running node fetches them from other replicas; without any, see `jangbu cluster discard-lost`"
        }
    })?)
}

fn tell_losses(losses: &[Loss], names: &Names, terms: Terms) -> std::io::Result<()> {
    for Loss { partition, start, end, .. } in losses {
        let name = name(names, *partition);
        output::line(&match end {
            Some(end) => format!("  lost: {name} offsets {start}{}{}", terms.through, end.0 - 1),
            None if partition.0 == 0 => "  possibly lost: the newest metadata changes".to_owned(),
            None => format!("  possibly lost: {name} from offset {start}, where it ends now"),
        })?;
    }
    if losses.iter().any(|loss| loss.end.is_none() && loss.partition.0 != 0) {
        let exception = if terms.is_embedded { "" } else { ", except in internal topics" };
        output::line(&format!("offsets that were possibly lost are skipped{exception}"))?;
    }
    Ok(())
}

fn loss_json(names: &Names, loss: &Loss) -> Value {
    let (topic, partition) = names.get(&loss.partition).cloned().unzip();
    json!({
        "id": loss.partition.0,
        "topic": topic,
        "partition": partition,
        "first_offset": loss.start.0,
        "last_offset": loss.end.map(|end| end.0 - 1),
    })
}

fn verify(store: &Store, terms: Terms, json: bool) -> anyhow::Result<()> {
    let mut progress: Option<Progress> = None;
    let report = store.verify(|done, total| {
        let progress = progress.get_or_insert_with(|| Progress::new(total, Unit::Stored));
        if progress.is_due() {
            progress.show(done, 0);
        }
    })?;
    if let Some(progress) = &progress {
        progress.finish();
    }
    if json {
        output::json_line(&report_json(&report, store.awaits_acceptance()))?;
    } else {
        tell(&report, terms)?;
        if store.awaits_acceptance() {
            tell_acceptance(terms)?;
        }
    }
    match report.problem_count {
        0 => Ok(()),
        count => bail!("found {}", output::plural(output::grouped(count), "problem")),
    }
}

fn tell(report: &Report, terms: Terms) -> std::io::Result<()> {
    output::line(&format!(
        "{}, {}, {}, {}, {}",
        output::plural(output::grouped(report.partitions), terms.log),
        output::plural(output::grouped(report.buckets), "bucket"),
        output::plural(output::grouped(report.rows), "row"),
        output::plural(output::grouped(report.entries), "entry"),
        output::human_bytes(report.bytes),
    ))?;
    for problem in report.problems.iter().take(SHOWN_MAX) {
        output::line(&format!("  {}: {}", problem.place, problem.what))?;
    }
    let more = report.problem_count.saturating_sub(SHOWN_MAX as u64);
    if more > 0 {
        output::line(&format!("  and {} more; --json lists up to 200", output::grouped(more)))?;
    }
    if report.problem_count == 0 {
        output::line("no problems found in checksums, entry chains, indexes or rows")?;
    }
    Ok(())
}

fn report_json(report: &Report, awaits_acceptance: bool) -> Value {
    let problem = |p: &jangbu_engine::inspect::Problem| json!({ "place": p.place, "what": p.what });
    json!({
        "partitions": report.partitions,
        "buckets": report.buckets,
        "rows": report.rows,
        "entries": report.entries,
        "bytes": report.bytes,
        "awaits_acceptance": awaits_acceptance,
        "problem_count": report.problem_count,
        "problems": report.problems.iter().map(problem).collect::<Vec<_>>(),
    })
}

fn name(names: &Names, id: PartitionId) -> String {
    match names.get(&id) {
        Some((topic, Some(number))) => format!("{topic}-{number}"),
        Some((name, None)) => name.clone(),
        None if id.0 == 0 => "(metadata)".to_owned(),
        None => "(no topic)".to_owned(),
    }
}

fn partitions(store: &Store, terms: Terms, json: bool) -> anyhow::Result<()> {
    let names = names(store);
    let mut rows = Vec::new();
    for info in store.partitions()? {
        let name = name(&names, info.id);
        if json {
            output::json_line(&json!({
                "id": info.id.0,
                "name": name,
                "log_start": info.log_start.0,
                "end": info.end.0,
                "first_index": info.indexes.map(|(first, _)| first.0),
                "last_index": info.indexes.map(|(_, last)| last.0),
                "buckets": info.buckets,
                // Null if it is unreadable.
                "checkpoint_bytes": store.checkpoint(info.id).ok().map(|found| found.map_or(0, |bytes| bytes.len())),
                "damage": info.damage,
            }))?;
            continue;
        }
        let indexes = info
            .indexes
            .map_or("-".to_owned(), |(first, last)| format!("{first}{}{last}", terms.through));
        rows.push(vec![
            info.id.to_string(),
            name,
            info.log_start.to_string(),
            info.end.to_string(),
            indexes,
            info.buckets.to_string(),
            info.damage.unwrap_or_default(),
        ]);
    }
    if !json {
        let log = terms.log.to_uppercase();
        let header = ["ID", &log, "START", "END", "INDEXES", "BUCKETS", "DAMAGE"];
        output::table(&header, &rows)?;
    }
    Ok(())
}

fn buckets(store: &Store, terms: Terms, json: bool) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    for info in store.buckets()? {
        if json {
            output::json_line(&json!({
                "name": info.name,
                "state": info.state,
                "created_ms": info.created_ms,
                "bytes": info.bytes,
                "partitions": info.partitions,
            }))?;
            continue;
        }
        rows.push(vec![
            info.name,
            info.state.to_owned(),
            info.created_ms.to_string(),
            output::human_bytes(info.bytes),
            info.partitions.to_string(),
        ]);
    }
    if !json {
        let logs = format!("{}S", terms.log.to_uppercase());
        output::table(&["BUCKET", "STATE", "CREATED MS", "BYTES", &logs], &rows)?;
    }
    Ok(())
}

fn dump(store: &Store, args: &DumpArgs, json: bool) -> anyhow::Result<()> {
    let terms = Terms::of(&args.dir);
    let id = match (&args.topic, args.id) {
        (_, Some(id)) => PartitionId(id),
        (Some(topic), None) => {
            let names = names(store);
            match names
                .iter()
                .find(|(_, (name, number))| name == topic && number.unwrap_or(0) == args.partition)
            {
                Some((id, _)) => *id,
                None if terms.is_embedded => {
                    bail!("log {topic} not found; list the logs with `jangbu inspect partitions`")
                }
                None => bail!(
                    "partition {topic}-{} not found; list partitions with `jangbu inspect partitions` and select one with --id",
                    args.partition
                ),
            }
        }
        (None, None) if terms.is_embedded => bail!("specify a log with --topic NAME, or with --id"),
        (None, None) => bail!("specify a partition with --topic and --partition, or with --id"),
    };
    // A broker's dumps stay equal across replicas, whose stored log starts can differ.
    let state = terms.is_embedded.then(|| store.log_state(id).ok()).flatten();
    let start = state.map(|(state, _)| state.log_start_offset);
    let (mut printed, mut damage, mut closed) = (0, 0, Ok(()));
    store.dump(id, |entry| {
        let text = match entry {
            Ok((entry, _)) if entry.next_offset() <= Offset(args.from) && args.from > 0 => {
                return true;
            }
            Ok((entry, header)) => entry_line(entry, header.as_ref(), start, terms, json),
            Err(error) => {
                damage += 1;
                if json {
                    json!({ "error": error.to_string() }).to_string()
                } else {
                    error.to_string()
                }
            }
        };
        closed = output::line(&text);
        printed += 1;
        closed.is_ok() && args.count.is_none_or(|count| printed < count)
    })?;
    closed?;
    if damage > 0 {
        bail!("found corruption in {}", output::plural(damage, "place"));
    }
    Ok(())
}

/// What a batch is to its transaction, if it has one.
fn transaction_part(entry: &Entry, header: &Header) -> Option<&'static str> {
    match Marker::parse(&entry.payload) {
        Some(marker) if marker.is_commit => Some("commit"),
        Some(_) => Some("abort"),
        None => header.is_transactional().then_some("data"),
    }
}

/// The records below `log_start` are marked as trimmed.
fn entry_line(
    entry: &Entry,
    header: Option<&Header>,
    log_start: Option<Offset>,
    Terms { through, .. }: Terms,
    json: bool,
) -> String {
    let trimmed =
        log_start.map(|start| (start.min(entry.next_offset()).0 - entry.base_offset.0).max(0));
    let kind = match entry.kind {
        EntryKind::Batch => "batch",
        EntryKind::Blank => "blank",
        EntryKind::Membership => "membership",
        EntryKind::Command => "command",
    };
    let (index, term, bytes) = (entry.index.0, entry.term.0, entry.payload.len());
    let codec = header.and_then(|h| CODECS.get(usize::from(h.codec()))).copied().unwrap_or("?");
    if json {
        let batch = header.map(|h| {
            json!({
                "records": h.record_count,
                "codec": codec,
                "base_timestamp": h.base_timestamp,
                "max_timestamp": h.max_timestamp,
                "producer_id": h.producer_id,
                "producer_epoch": h.producer_epoch,
                "base_sequence": h.base_sequence,
                "transaction": transaction_part(entry, h),
                "crc_matches": h.verify_crc(&entry.payload).is_ok(),
            })
        });
        let offset = entry.base_offset.0;
        let mut line = json!({ "index": index, "term": term, "kind": kind, "offset": offset, "bytes": bytes, "batch": batch });
        if let Some(count) = trimmed {
            line["trimmed_records"] = count.into();
        }
        return line.to_string();
    }
    let start = format!("index {index} term {term} {kind}");
    let Some(h) = header else { return format!("{start} {bytes} bytes") };
    let crc = if h.verify_crc(&entry.payload).is_ok() { "" } else { " CRC MISMATCH" };
    let producer = if h.producer_id < 0 {
        String::new()
    } else {
        format!(
            " producer {} epoch {} sequence {}",
            h.producer_id, h.producer_epoch, h.base_sequence
        )
    };
    let part =
        transaction_part(entry, h).map(|part| format!(" transaction {part}")).unwrap_or_default();
    let last = entry.next_offset().0.saturating_sub(1);
    let trimmed = trimmed.filter(|count| *count > 0).map(|count| format!(" ({count} trimmed)"));
    format!(
        "{start} offsets {}{through}{last} {}{} {bytes} bytes {codec} time {}{through}{}{producer}{part}{crc}",
        entry.base_offset,
        output::plural(h.record_count, "record"),
        trimmed.unwrap_or_default(),
        h.base_timestamp,
        h.max_timestamp
    )
}

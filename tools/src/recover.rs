//! `jangbu cluster recover`: prints what a recovery from a lost majority may lose, asks for confirmation and applies it.

use std::io;
use std::path::Path;

use anyhow::anyhow;
use jangbu_cli::RecoverArgs;
use jangbu_server::recover::{self, Loss, PartitionReport, Recovery, Report};
use jangbu_terminal::{output, progress};
use serde_json::{Value, json};

/// Runs the command.
pub(crate) async fn run(args: &RecoverArgs, json: bool) -> anyhow::Result<()> {
    // A large store needs as many descriptors here as in a node. With fewer, the engine reports the problem.
    let _ = rlimit::increase_nofile_limit(u64::MAX);
    if let Some(file) = &args.export {
        return export(&args.data, file, json);
    }
    if args.unfence {
        return unfence(&args.data, json);
    }
    let planning = || Recovery::plan(&args.data, &args.surveys);
    let Some(recovery) = progress::during("reading the logs", planning)? else {
        let text = "nothing to recover: the data directory is already recovered, or no broker \
                    or replica is lost";
        return Ok(print(json, &json!({ "status": "unchanged" }), text)?);
    };
    recovery.check_stopped().await?;
    let report = recovery.report();
    if !json {
        // A closed standard output normally counts as success, but here nothing has been recovered yet.
        print_plan(&report).map_err(|error| anyhow!("cannot print the plan: {error}"))?;
    }
    if args.dry_run {
        return Ok(print(json, &to_json(&report, "dry-run"), "dry run: nothing was changed")?);
    }
    if !args.yes {
        confirm(&report, json)?;
    }
    progress::during("recovering the partitions", || recovery.apply())?;
    Ok(print(json, &to_json(&report, "recovered"), &next_steps(&report))?)
}

fn export(dir: &Path, file: &Path, json: bool) -> anyhow::Result<()> {
    let node = progress::during("reading the logs", || recover::export(dir, file))?;
    let file = file.display().to_string();
    let text = format!(
        "wrote the survey of broker {node} to {}; copy it to every survivor, and keep this \
         broker stopped",
        output::visible(&file)
    );
    Ok(print(json, &json!({ "status": "exported", "node": node, "file": file }), &text)?)
}

fn unfence(dir: &Path, json: bool) -> anyhow::Result<()> {
    let (status, text) = match progress::during("opening the store", || recover::unfence(dir))? {
        true => (
            "unfenced",
            "the broker can start again with its original flags; keep the recovered brokers stopped, \
             or they fence it again",
        ),
        false => ("unchanged", "nothing to do: no recovery has fenced this broker"),
    };
    Ok(print(json, &json!({ "status": status }), text)?)
}

fn print(json: bool, value: &Value, text: &str) -> io::Result<()> {
    if json { output::json_line(value) } else { output::line(text) }
}

fn confirm(report: &Report, json: bool) -> anyhow::Result<()> {
    if json {
        // The exit code must report the missing confirmation even if standard output is closed.
        let _ = output::json_line(&to_json(report, "unconfirmed"));
    }
    jangbu_terminal::confirm::irreversible(
        "recover",
        "nothing was changed; confirm the recovery with --yes",
        json,
    )
}

fn ids(brokers: &[i32]) -> String {
    let ids: Vec<String> = brokers.iter().map(ToString::to_string).collect();
    if ids.is_empty() { "-".to_owned() } else { ids.join(",") }
}

fn row(partition: &PartitionReport) -> Vec<String> {
    let mut loss = match partition.loss {
        Loss::Nothing => "nothing".to_owned(),
        Loss::Tail => format!("records from offset {} on", partition.end_offset),
        Loss::All => "all records: no replica survives, restarts empty".to_owned(),
    };
    if let Some(offset) = partition.continues_at {
        loss += &format!("; continues at offset {offset}");
    }
    if !partition.unreadable.is_empty() {
        loss += &format!(" (discards the unreadable replica on {})", ids(&partition.unreadable));
    }
    vec![
        format!("{}-{}", partition.topic, partition.partition),
        ids(&partition.replicas),
        ids(&partition.surviving),
        partition.end_offset.to_string(),
        loss,
    ]
}

fn print_plan(report: &Report) -> io::Result<()> {
    let rows: Vec<_> = report.partitions.iter().map(row).collect();
    output::table(&["PARTITION", "REPLICAS", "SURVIVING", "END OFFSET", "MAY BE LOST"], &rows)?;
    let count = |loss| report.partitions.iter().filter(|p| p.loss == loss).count();
    let metadata = match report.metadata_complete {
        true => "complete",
        false => "recent changes to topics, configs and assignments may be lost",
    };
    output::line(&format!(
        "\ncluster:       {}\n\
         survivors:     {}\n\
         lost brokers:  {} (removed permanently)\n\
         metadata:      from broker {}; {metadata}\n\
         partitions:    {} complete, {} may lose their newest records, {} restart empty\n\
         leader epochs: continue above {}\n",
        output::visible(&report.cluster_id),
        ids(&report.survivors),
        ids(&report.lost),
        report.metadata_source,
        count(Loss::Nothing),
        count(Loss::Tail),
        count(Loss::All),
        report.leader_epoch,
    ))?;
    let orphans =
        format!("{} without a topic will be deleted.", output::plural(report.orphaned_logs, "log"));
    let notes = [
        (report.resumed, "This completes an interrupted recovery, with its original plan."),
        (report.orphaned_logs > 0, orphans.as_str()),
        (
            report.superseded,
            "The cluster was already recovered without one of these survivors. Continuing creates \
             a second, separate cluster.",
        ),
        (
            !report.resumed && !report.lost.is_empty(),
            "If a broker listed as lost still has its data, stop here and include it with \
             --export and --survey.",
        ),
    ];
    notes.iter().filter(|(applies, _)| *applies).try_for_each(|(_, note)| output::line(note))
}

fn next_steps(report: &Report) -> String {
    let others: Vec<i32> =
        report.survivors.iter().copied().filter(|id| *id != report.node).collect();
    let first = match others.is_empty() {
        true => "start it with the flags of its last start".to_owned(),
        false => format!(
            "run the same command on the other survivors ({}) if you have not, and start all \
             with the flags of their last start",
            ids(&others)
        ),
    };
    format!("recovered broker {}; {first}, then add empty brokers with --join", report.node)
}

fn to_json(report: &Report, status: &str) -> Value {
    let partition = |p: &PartitionReport| {
        let loss = match p.loss {
            Loss::Nothing => "none",
            Loss::Tail => "tail",
            Loss::All => "all",
        };
        json!({
            "topic": p.topic,
            "partition": p.partition,
            "replicas": p.replicas,
            "surviving": p.surviving,
            "unreadable": p.unreadable,
            "end_offset": p.end_offset,
            "continues_at": p.continues_at,
            "may_lose": loss,
        })
    };
    json!({
        "status": status,
        "cluster_id": report.cluster_id,
        "node": report.node,
        "survivors": report.survivors,
        "lost": report.lost,
        "metadata_source": report.metadata_source,
        "metadata_complete": report.metadata_complete,
        "leader_epoch": report.leader_epoch,
        "orphaned_logs": report.orphaned_logs,
        "resumed": report.resumed,
        "superseded": report.superseded,
        "partitions": report.partitions.iter().map(partition).collect::<Vec<_>>(),
    })
}

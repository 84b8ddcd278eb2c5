//! Starts the brokers of a run, checks them at its end, and reports what they logged.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use anyhow::{anyhow, bail};
use jangbu_cli::run::RunArgs;
use jangbu_client::testing::TestCluster;
use jangbu_client::{BrokerId, Error};
use jangbu_terminal::output;
use serde_json::Value;

/// The warnings and errors of each broker that a failed command is followed by.
const WARNINGS_MAX: usize = 10;
/// What a broker logs when it starts to reject writes.
const DISK_FULL: &str = "the disk is nearly full";

/// Starts brokers that accept writes.
pub(crate) async fn start(args: &RunArgs, binary: &Path) -> anyhow::Result<TestCluster> {
    let mut builder = TestCluster::builder().with_binary(binary).with_brokers(args.nodes.into());
    if args.default_settings {
        builder = builder.with_default_settings();
    }
    if args.apply.is_some() {
        // Only brokers that authorize store ACLs. The command has no login, and keeps every right.
        builder = builder
            .with_env("JANGBU_AUTHORIZE", "true")
            .with_env("JANGBU_SUPER_USERS", "User:ANONYMOUS");
    }
    let addresses =
        [("listen", &args.listen), ("advertise", &args.advertise), ("http", &args.http)];
    for (flag, lists) in addresses {
        builder = builder.with_args(lists.iter().map(|list| format!("--{flag}={list}")));
    }
    let cluster = builder.with_args(&args.serve_arg).start().await.map_err(failure)?;
    // The command's producers would retry for minutes.
    if let Some(line) = find_in_logs(&cluster, DISK_FULL) {
        bail!(
            "{} has too little free space; set TMPDIR to another directory. A broker logged:\n{line}",
            std::env::temp_dir().display()
        );
    }
    Ok(cluster)
}

/// The error of a broker that failed, without the client's words about connections.
pub(crate) fn failure(error: Error) -> anyhow::Error {
    match error {
        Error::Unreachable { reason, .. } => {
            anyhow!(reason.lines().map(plain).collect::<Vec<_>>().join("\n"))
        }
        error => error.into(),
    }
}

/// A line of a log as text. The brokers run with `--json`, so the error with which one exits is JSON.
fn plain(line: &str) -> String {
    let value: Value = serde_json::from_str(line).unwrap_or_default();
    match (value["error"].as_str(), value["hint"].as_str()) {
        (Some(error), Some(hint)) => format!("{error}\n  hint: {hint}"),
        (Some(error), None) => error.to_owned(),
        (None, _) => line.to_owned(),
    }
}

/// Fails if a broker has exited, or is about to because it was killed.
pub(crate) fn ensure_alive(cluster: &TestCluster) -> anyhow::Result<()> {
    for broker in cluster.brokers() {
        // Returns once the process has either stopped or exited. `check` reports the latter.
        let _ = cluster.freeze(broker).and_then(|()| cluster.thaw(broker));
    }
    cluster.check().map_err(failure)
}

/// Shuts the brokers down. Fails if one exits with an error or has panicked, which a client's retry would hide.
pub(crate) async fn shut_down(cluster: &TestCluster) -> anyhow::Result<()> {
    for broker in cluster.brokers() {
        stop(cluster, broker).await.map_err(failure)?;
    }
    match find_in_logs(cluster, " panicked at ") {
        Some(line) => bail!("a broker panicked:\n{line}"),
        None => Ok(()),
    }
}

/// Shuts a broker down, unless it is down already.
pub(crate) async fn stop(cluster: &TestCluster, broker: BrokerId) -> Result<(), Error> {
    match cluster.process_id(broker) {
        Some(_) => cluster.stop(broker).await,
        None => cluster.check(),
    }
}

fn find_in_logs(cluster: &TestCluster, text: &str) -> Option<String> {
    let find = |id| cluster.log(id).lines().find(|line| line.contains(text)).map(str::to_owned);
    cluster.brokers().into_iter().find_map(find)
}

/// The number of lines in each broker's log.
pub(crate) fn log_lengths(cluster: &TestCluster) -> Vec<usize> {
    cluster.brokers().into_iter().map(|broker| cluster.log(broker).lines().count()).collect()
}

/// Prints each broker's last warnings and errors after its [`log_lengths`]. They may explain why the command failed.
pub(crate) fn show_warnings(cluster: &TestCluster, skipped: &[usize]) {
    let is_warning = |line: &&str| matches!(line.split_whitespace().nth(1), Some("WARN" | "ERROR"));
    for (broker, &skipped) in cluster.brokers().into_iter().zip(skipped) {
        let log = cluster.log(broker);
        let lines: Vec<_> = log.lines().skip(skipped).filter(is_warning).collect();
        if !lines.is_empty() {
            let last = lines[lines.len().saturating_sub(WARNINGS_MAX)..].join("\n");
            output::note(&format!(
                "jangbu: warnings of broker {} during the command:\n{last}",
                broker.0
            ));
        }
    }
}

/// Writes the logs one after the other, each line with the id of its broker if there are several.
pub(crate) fn write_logs(cluster: &TestCluster, file: File) -> io::Result<()> {
    let (brokers, mut file) = (cluster.brokers(), io::BufWriter::new(file));
    for &broker in &brokers {
        let prefix =
            if brokers.len() > 1 { format!("broker-{} ", broker.0) } else { String::new() };
        cluster.log(broker).lines().try_for_each(|line| writeln!(file, "{prefix}{line}"))?;
    }
    file.flush()
}

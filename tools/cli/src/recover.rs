//! The arguments of `jangbu cluster recover`.

use std::path::PathBuf;

use clap::Args;

/// The data directory to recover, and the other survivors.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  One broker survives:
    jangbu cluster recover --data /var/lib/jangbu --dry-run
    jangbu cluster recover --data /var/lib/jangbu
  Several survive. Stop them all, export a survey on each, copy the files to every survivor, then recover each:
    jangbu cluster recover --data /var/lib/jangbu --export 1.survey
    jangbu cluster recover --data /var/lib/jangbu --survey 1.survey 2.survey
  A recovery that was a mistake has stopped this broker. Stop the recovered brokers, then:
    jangbu cluster recover --data /var/lib/jangbu --unfence")]
pub struct RecoverArgs {
    /// Data directory of a stopped surviving broker
    #[arg(long, env = "JANGBU_DATA", value_name = "DIR")]
    pub data: PathBuf,
    /// Write a survey of this broker's logs to a file, and change nothing
    #[arg(long, value_name = "FILE", conflicts_with_all = ["surveys", "yes", "dry_run"])]
    pub export: Option<PathBuf>,
    /// Surveys of all survivors, including this one [default: this broker is the only survivor]
    #[arg(long = "survey", value_name = "FILE", num_args = 1..)]
    pub surveys: Vec<PathBuf>,
    /// Let a broker start again that a recovered cluster has stopped; stop that cluster first
    #[arg(long, conflicts_with_all = ["export", "surveys", "dry_run"])]
    pub unfence: bool,
    /// Print what survives and what may be lost, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    pub yes: bool,
}

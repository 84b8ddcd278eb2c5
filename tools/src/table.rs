//! `jangbu table`: keeps a topic as an Iceberg table, and shows or resumes one that a command or the brokers keep.
//!
//! Not here: the table itself (`server/tables`).

mod destination;
mod resume;
mod status;
mod sync;

use std::path::Path;

use anyhow::anyhow;
use jangbu_admin::init::quoted;
use jangbu_cli::table::{TableCommand, flags_for_resume};
use jangbu_tables::Error;
use jangbu_terminal::output;

pub(crate) async fn run(command: &TableCommand, json: bool) -> anyhow::Result<()> {
    match command {
        TableCommand::Sync(args) => sync::run(args, json).await,
        TableCommand::Status(args) => status::run(args, json).await,
        TableCommand::Resume(args) => resume::run(args, json).await,
    }
}

/// Keeps a client's error as it is, since the exit code and the hint derive from it. Other texts quote a table or a catalog.
fn explain(error: Error) -> anyhow::Error {
    match error {
        Error::Client(error) => error.into(),
        error => anyhow!(output::visible(&error.to_string())),
    }
}

/// The command line that resumes the table of `topic`, with the cluster and the destination of this one.
fn resume_command(topic: &str) -> String {
    let (topic, flags) = (topic.to_owned(), flags_for_resume());
    let words = match topic.starts_with('-') {
        true => [flags, vec!["--".to_owned(), topic]].concat(),
        false => [vec![topic], flags].concat(),
    };
    let is_plain = |word: &str| {
        !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || "/._-:,=".contains(c))
    };
    let words = words.iter().map(|word| match is_plain(word) {
        true => word.clone(),
        false => quoted(Path::new(word)).into_owned(),
    });
    output::visible(&format!("jangbu table resume {}", Vec::from_iter(words).join(" ")))
}

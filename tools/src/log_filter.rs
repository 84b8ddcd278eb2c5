//! Starts the log, with the filter of `--log-filter`.

use jangbu_cli::{Command, DEFAULT_LOG_FILTER, LogStyle};
use jangbu_terminal::output;
use tracing_subscriber::EnvFilter;

/// Starts the log on standard error. A node logs as its flags say, other commands only warnings.
pub(crate) fn log_to_stderr(command: &Command) {
    let (style, filter) = match command {
        Command::Serve(args) => (args.log, args.log_filter.as_str()),
        Command::Kubernetes(_) => (LogStyle::Human, "error,jangbu_deploy=info"),
        // It reports deleted records itself.
        Command::Consume(_) => (LogStyle::Human, "warn,jangbu_client::consumer::skipped=off"),
        _ => (LogStyle::Human, "warn"),
    };
    let filter = EnvFilter::builder().parse(filter).unwrap_or_else(|error| {
        output::warning(&format!("invalid log filter {filter:?} ({error}); using info"), false);
        EnvFilter::new(DEFAULT_LOG_FILTER)
    });
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(crate::log_lines::Stderr::new(style));
    // Reporting a failed write on the same stream would panic, as after a terminal was closed.
    let log = log.log_internal_errors(false);
    match style {
        LogStyle::Human => log.with_ansi(false).init(),
        LogStyle::Json => log.json().init(),
    }
}

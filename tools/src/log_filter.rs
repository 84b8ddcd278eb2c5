//! Starts the log, with the filter of `--log-filter`.

use jangbu_cli::{Command, DEFAULT_LOG_FILTER, LogStyle};
use jangbu_terminal::output;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

const SERVER: &str = "jangbu_server::";
/// The modules directly below [`SERVER`] (`server/log`).
const SERVER_MODULES: &str = "api backup broker config controller coordinator history links node platform protocol \
    remote replication resources security tables";
/// The crates that can log in a node.
const CRATES: &str = "jangbu_server jangbu_engine jangbu_client jangbu_connection jangbu_clusters jangbu_panics \
    jangbu_terminal openraft object_store h2 hyper_util mio reqwest rustls_platform_verifier";

/// Starts the log on standard error. A node logs as its flags say, other commands only warnings.
pub(crate) fn log_to_stderr(command: &Command) {
    let (style, filter) = match command {
        Command::Serve(args) => (args.log, args.log_filter.as_str()),
        Command::Kubernetes(_) => (LogStyle::Human, "error,jangbu_deploy=info"),
        // It reports deleted records itself.
        Command::Consume(_) => (LogStyle::Human, "warn,jangbu_client::consumer::skipped=off"),
        _ => (LogStyle::Human, "warn"),
    };
    let (filter, problem) = match EnvFilter::builder().parse(filter) {
        Ok(parsed) => (parsed, unknown_modules(filter)),
        Err(error) => (
            EnvFilter::new(DEFAULT_LOG_FILTER),
            Some(format!("invalid log filter {filter:?} ({error}); using info")),
        ),
    };
    // A node must start even if its filter is from another release.
    if let Some(problem) = problem {
        output::warning(&problem, false);
    }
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

/// Names the modules of a valid filter that match nothing. Only the crate and the server's layer are checked.
fn unknown_modules(filter: &str) -> Option<String> {
    let is_known = |module: &str| {
        let (known, path) = match module.strip_prefix(SERVER) {
            Some(path) => (SERVER_MODULES, path),
            None => (CRATES, module),
        };
        // A module is matched as a prefix. `jangbu` itself is the binary.
        module.starts_with("jangbu::")
            || known.split(' ').any(|name| match path.split_once("::") {
                Some((first, _)) => name == first,
                None => name.starts_with(path),
            })
    };
    // The fields of a span may have commas too.
    let directives = filter.split('[').next().unwrap_or_default().split(',');
    let unknown: Vec<_> = directives
        .map(|directive| directive.split('=').next().unwrap_or_default().trim())
        .filter(|module| module.parse::<LevelFilter>().is_err() && !is_known(module))
        .collect();
    (!unknown.is_empty()).then(|| {
        format!(
            "the log filter has an unknown module, which matches nothing: {}; use jangbu_engine, or {SERVER} and one \
             of: {SERVER_MODULES}",
            unknown.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::{DEFAULT_LOG_FILTER, unknown_modules};

    #[test]
    fn a_module_that_matches_nothing_is_named() {
        for filter in [
            DEFAULT_LOG_FILTER,
            "",
            "off,jangbu=debug,jangbu::serve=info",
            "WARN,jangbu_server=debug,jangbu_server::replication::consensus=trace,jangbu_engine",
            "info,[request{a=1,b=2}]=debug",
        ] {
            assert_eq!(unknown_modules(filter), None, "{filter}");
        }
        for module in ["jangbu_server::consensus", "replication", "jangbu_kafka::dispatch"] {
            let problem = unknown_modules(&format!("info,{module}=debug")).unwrap();
            assert!(problem.contains(&format!("nothing: {module};")), "{problem}");
        }
        assert!(unknown_modules("verbose").is_some());
    }
}

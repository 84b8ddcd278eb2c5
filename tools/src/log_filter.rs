//! Lets `--log-filter` name the modules of the server and the engine without their layer: `jangbu_server::consensus` for
//! `jangbu_server::replication::consensus`. Released versions know only the short names.

use jangbu_cli::{Command, DEFAULT_LOG_FILTER, LogStyle};
use jangbu_terminal::output;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

const SERVER: &str = "jangbu_server::";
const ENGINE: &str = "jangbu_engine::";

/// Short names and the modules that they stand for. A module added since needs no entry.
const ALIASES: &[(&str, &str)] = &[
    ("answers", "resources::answers"),
    ("background", "resources::background"),
    ("cluster", "node::cluster"),
    ("compaction", "broker::tasks::compaction"),
    ("compaction::report", "broker::state::report"),
    ("configs", "config::kafka"),
    ("connection", "api::kafka::connection"),
    ("connection::admission", "resources::admission"),
    ("connection::order", "api::produce::order"),
    ("connection::spill", "resources::spill"),
    ("consensus", "replication::consensus"),
    ("disk", "resources::disk"),
    ("dispatch", "api::kafka::dispatch"),
    ("fetch_sessions", "broker::fetch_sessions"),
    ("groups", "coordinator::groups"),
    ("groups::queue", "coordinator::runtime::queue"),
    ("groups::shard", "coordinator::runtime::shard"),
    ("groups::tail", "coordinator::runtime::tail"),
    ("groups::topic", "coordinator::runtime::topic"),
    ("handlers", "api::kafka::handlers"),
    ("handlers::produce", "api::produce"),
    ("handlers::topics", "broker::topics"),
    ("health", "broker::tasks::health"),
    ("housekeeping", "broker::tasks::housekeeping"),
    ("http", "api::http"),
    ("idle", "broker::tasks::idle"),
    ("listener", "api::kafka::listener"),
    ("lookup", "broker::lookup"),
    ("memory", "config::memory"),
    ("partition", "replication::partition"),
    ("peer", "replication::peer"),
    ("producers", "replication::producers"),
    ("quotas", "resources::quotas"),
    ("replicas", "broker::replicas"),
    ("retention", "replication::retention"),
    ("status", "api::status"),
];

/// The same for the modules of the engine that log.
const ENGINE_ALIASES: &[(&str, &str)] = &[
    ("bucket", "store::bucket"),
    ("corrupt", "store::corrupt"),
    ("db", "store::db"),
    ("format", "store::format"),
    ("payload", "store::payload"),
    ("scrub", "maintenance::scrub"),
    ("space", "log::logs"),
    ("space", "maintenance::space"),
    ("sync", "write::sync"),
    ("watermark", "store::watermark"),
];

/// Starts the log on standard error. A node logs as its flags say, other commands only warnings.
pub(crate) fn log_to_stderr(command: &Command) {
    let (style, filter) = match command {
        Command::Serve(args) => (args.log, args.log_filter.as_str()),
        Command::Kubernetes(_) => (LogStyle::Human, "error,jangbu_deploy=info"),
        _ => (LogStyle::Human, "warn"),
    };
    let filter = EnvFilter::builder().parse(expand(filter)).unwrap_or_else(|error| {
        output::note(&format!("warning: invalid log filter {filter:?} ({error}); using info"));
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

/// `filter` with a directive for each module that one of its directives names by a short name.
///
/// As in `EnvFilter`, a target matches by prefix, the longest match wins, and of two equal targets the later one.
fn expand(filter: &str) -> String {
    let mut directives: Vec<(&str, &str)> = filter.split(',').map(split).collect();
    directives.sort_by_key(|(target, _)| target.len());
    let mut expanded = Vec::from_iter(cluster_apart_from_node(&directives));
    for (target, rest) in directives {
        let (root, aliases) =
            if target.starts_with(ENGINE) { (ENGINE, ENGINE_ALIASES) } else { (SERVER, ALIASES) };
        let Some(name) = target.strip_prefix(root).filter(|name| !name.is_empty()) else {
            continue;
        };
        for (short, module) in aliases {
            match name.strip_prefix(short) {
                Some(below) if below.starts_with("::") => {
                    expanded.push(format!("{root}{module}{below}{rest}"))
                }
                _ if short.starts_with(name) => expanded.push(format!("{root}{module}{rest}")),
                _ => {}
            }
        }
    }
    expanded.push(filter.to_owned());
    expanded.join(",")
}

/// The target of a directive, and its span, fields and level.
fn split(directive: &str) -> (&str, &str) {
    let directive = directive.trim();
    directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()))
}

/// The short name `node` does not cover `cluster`, which is inside it: that module keeps the level of the whole server.
fn cluster_apart_from_node(by_length: &[(&str, &str)]) -> Option<String> {
    by_length.iter().find(|(target, _)| target.strip_prefix(SERVER) == Some("node"))?;
    let is_level = |text: &str| !text.is_empty() && text.parse::<LevelFilter>().is_ok();
    let of_server = by_length.iter().rev().find_map(|(target, rest)| {
        let covers = !target.is_empty() && SERVER.starts_with(target);
        covers.then(|| if rest.is_empty() { Some("trace") } else { rest.strip_prefix('=') })?
    });
    let default = by_length.iter().rev().find(|(target, rest)| rest.is_empty() && is_level(target));
    let level = of_server.or(default.map(|(level, _)| *level)).unwrap_or("off");
    Some(format!("{SERVER}node::cluster={level}"))
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    /// Whether `--log-filter $filter` lets an event of this level and server module through.
    macro_rules! logs {
        ($filter:expr, $level:ident, $module:literal) => {{
            let filter = EnvFilter::builder().parse(expand($filter)).unwrap();
            tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
                tracing::event_enabled!(target: concat!("jangbu_server::", $module), Level::$level)
            })
        }};
    }

    #[test]
    fn a_short_name_selects_its_module_and_no_other() {
        let filter = "warn,jangbu_server::consensus=debug";
        assert!(logs!(filter, DEBUG, "replication::consensus::group"));
        assert!(!logs!(filter, INFO, "replication::peer"));
        assert!(logs!(filter, WARN, "replication::peer"));
        assert!(!logs!("info,jangbu_server::health=off", ERROR, "broker::tasks::health::moves"));
        assert!(logs!("jangbu_server::peer::link", DEBUG, "replication::peer::link"));
        assert!(logs!("jangbu_server::con=debug", DEBUG, "api::kafka::connection"));
    }

    #[test]
    fn a_short_name_covers_the_parts_that_live_in_other_layers() {
        assert!(logs!("jangbu_server::groups=debug", DEBUG, "coordinator::runtime::shard"));
        let filter = "jangbu_server::groups::tail=error,jangbu_server::groups=debug";
        assert!(!logs!(filter, WARN, "coordinator::runtime::tail"));
        assert!(logs!(filter, DEBUG, "coordinator::runtime::queue"));
    }

    #[test]
    fn node_does_not_cover_cluster() {
        assert!(logs!("info,jangbu_server::node=off", INFO, "node::cluster::form"));
        assert!(!logs!("info,jangbu_server::node=off", ERROR, "node::opened"));
        assert!(!logs!("jangbu_server::node=debug", ERROR, "node::cluster"));
        assert!(!logs!(
            "debug,jangbu_server=warn,jangbu_server::node=debug",
            INFO,
            "node::cluster"
        ));
        assert!(logs!(
            "jangbu_server::node=off,jangbu_server::cluster=debug",
            DEBUG,
            "node::cluster"
        ));
    }

    #[test]
    fn other_filters_are_unchanged() {
        for filter in [
            "",
            "info,openraft=error",
            "jangbu_server=debug",
            "jangbu_server::replication=debug",
            "=?",
        ] {
            assert_eq!(expand(filter), filter);
        }
    }

    #[test]
    fn engine_modules_keep_their_short_names() {
        let filter = "jangbu_engine::db=debug";
        assert_eq!(expand(filter), format!("jangbu_engine::store::db=debug,{filter}"));
    }

    #[test]
    fn every_alias_names_a_module() {
        for (_, module) in ALIASES {
            let path = module.trim_start_matches("api::").replace("::", "/");
            let (layer, rest) = path.split_once('/').unwrap_or((&path, "lib"));
            let sources = [(layer, rest), ("base", &path), ("http", &path), (".", &path)];
            let mut files =
                sources.iter().map(|(dir, file)| format!("../server/{dir}/src/{file}.rs"));
            assert!(files.any(|file| std::path::Path::new(&file).exists()), "{module}");
        }
    }
}

//! Tells the `JANGBU_*` variables that mean something from those that are probably mistakes.

use std::collections::BTreeSet;

use clap::CommandFactory;
use jangbu_server::Config;
use jangbu_server::config::kafka::fate::{self, Fate};
use jangbu_server::config::links::matches;
use jangbu_server::config::spelling;

use super::{Variables, keys, near_miss, shown};
use crate::cli::Cli;

const PREFIX: &str = "JANGBU_";

/// The variables that commands read without a flag.
const WITHOUT_FLAG: &str = "JANGBU_BINARY JANGBU_BOOTSTRAP_USER JANGBU_BROKERS \
    JANGBU_CATALOG_CLIENT_SECRET JANGBU_CATALOG_TOKEN JANGBU_CLIENT_TLS \
    JANGBU_CLIENT_TLS_CA JANGBU_CLIENT_TLS_CA_PASSWORD JANGBU_CLIENT_TLS_CERT JANGBU_CLIENT_TLS_KEY \
    JANGBU_CLIENT_TLS_KEY_PASSWORD JANGBU_CLUSTERS JANGBU_NEW_PASSWORD JANGBU_PASSWORD \
    JANGBU_PEER_SECRET JANGBU_REGISTRY JANGBU_TOKEN JANGBU_USER";

/// Patterns that are never suggested: the passwords of an exported cluster file, and the variables of the image, the build and the tests.
const OTHERS: &str = "JANGBU_USER_*_PASSWORD JANGBU_AGEING_DAYS JANGBU_BENCH_* JANGBU_CLIENTS_DIR \
    JANGBU_IMAGE JANGBU_IMAGE_HTTP JANGBU_IMAGE_LISTEN JANGBU_NEXTEST JANGBU_RELEASED JANGBU_ROCKSDB \
    JANGBU_RUN_* JANGBU_*SEED JANGBU_*SEEDS \
    JANGBU_SIM_FROM JANGBU_TABLE_COMMITS JANGBU_TEST_* JANGBU_TIER_SPENT_SECONDS JANGBU_URL \
    JANGBU_WRITE_OPENAPI";

/// Whether Kubernetes has set this variable for a Service, or Docker for a linked container.
pub(super) fn is_injected(name: &str, value: &str) -> bool {
    let is_among = |patterns: &str| patterns.split(' ').any(|pattern| matches(pattern, name));
    let is_address = ["tcp://", "udp://", "sctp://"].iter().any(|it| value.starts_with(it));
    is_among("*_SERVICE_HOST *_SERVICE_PORT *_SERVICE_PORT_* *_ENV_*")
        || is_among("*_PORT_*_TCP* *_PORT_*_UDP* *_PORT_*_SCTP*")
        || (name.ends_with("_PORT") && is_address)
        || (name.ends_with("_NAME") && value.starts_with('/'))
}

/// A message for each variable that looks like ours and has no meaning.
#[derive(Debug, Default)]
pub(super) struct Unknown {
    /// For the misspellings of security settings, which stop the start.
    pub(super) near_misses: Vec<String>,
    pub(super) warnings: Vec<String>,
}

pub(super) fn unknown(variables: &Variables, serve: &clap::Command) -> Unknown {
    let mut known: BTreeSet<_> = Config::keys().into_iter().map(keys::variable).collect();
    known.extend(WITHOUT_FLAG.split(' ').map(str::to_owned));
    add_flags(serve, &mut known);
    let is_unknown = |(name, value): &(&String, &String)| {
        (name.starts_with(PREFIX) || near_miss::resembles_ours(name))
            && !known.contains(*name)
            && !is_injected(name, value)
            && !OTHERS.split(' ').any(|pattern| matches(pattern, name))
    };
    let names: Vec<_> = variables.iter().filter(is_unknown).map(|(name, _)| name).collect();
    if !names.is_empty() {
        // Building every command takes time, which a usual start is spared.
        add_flags(&Cli::command(), &mut known);
    }
    let mut unknown = Unknown::default();
    for name in names.into_iter().filter(|name| !known.contains(*name)) {
        let name = shown(name);
        if let Some(meant) = near_miss::meant(&name, &known, serve) {
            unknown.near_misses.push(format!(
                "unknown variable {name} resembles the security setting {meant}; rename or unset it"
            ));
        } else if name.starts_with(PREFIX) {
            unknown.warnings.push(warning(&name, &known));
        }
    }
    unknown
}

fn add_flags(command: &clap::Command, known: &mut BTreeSet<String>) {
    let variables = command.get_arguments().filter_map(|flag| flag.get_env()?.to_str());
    known.extend(variables.map(str::to_owned));
    command.get_subcommands().for_each(|command| add_flags(command, known));
}

fn warning(name: &str, known: &BTreeSet<String>) -> String {
    let rest = name.strip_prefix(PREFIX).unwrap_or(name);
    let nearest = spelling::nearest(name, known);
    let (nearest, edits) = nearest.map(|(it, edits)| (it.clone(), edits)).unwrap_or_default();
    let suggestion = match fate::of(&rest.to_ascii_lowercase().replace('_', ".")) {
        Some(Fate::Setting(key)) if edits > 1 => keys::variable(key),
        Some(Fate::Honoured | Fate::Config(_)) => {
            format!("KAFKA_{rest} with --kafka-variables, or {nearest}")
        }
        _ => nearest,
    };
    format!("unknown variable {name} is ignored; did you mean {suggestion}?")
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::super::{serve_command, variables_of};
    use super::*;

    fn warnings(text: &str) -> Vec<String> {
        let Unknown { near_misses, warnings } = unknown(&variables_of(text), &serve_command());
        assert_eq!(near_misses, [""; 0]);
        warnings
    }

    #[test]
    fn a_near_miss_of_a_security_setting_is_a_finding() {
        for (name, meant) in [
            ("JANGBU_AUTHORISE", "JANGBU_AUTHORIZE"),
            ("jangbu_authorize", "JANGBU_AUTHORIZE"),
            ("JANGBUAUTHORIZE", "JANGBU_AUTHORIZE"),
            ("JANGU_AUTHORIZE", "JANGBU_AUTHORIZE"),
            ("JANGBU_AUTHORIZER_CLASS_NAME", "JANGBU_AUTHORIZE"),
            ("JANGBU_AUTHORIZATION", "JANGBU_AUTHORIZE"),
            ("JANGBU_ENABLE_ACLS", "JANGBU_AUTHORIZE"),
            ("JANGBU_ACLS_ENABLED", "JANGBU_AUTHORIZE"),
            ("JANGBU_SUPERUSERS", "JANGBU_SUPER_USERS"),
            ("JANGBU_LISTENERS", "JANGBU_LISTEN"),
            ("JANGBU_PEER_SECRT", "JANGBU_PEER_SECRET"),
            ("JANGBU_TLS_CERT_FILE", "JANGBU_TLS_CERT"),
            ("JANGBU_HTTP_TLS_ENABLED", "JANGBU_HTTP_TLS"),
            ("JANGBU_CONFIG_FILE", "JANGBU_CONFIG"),
        ] {
            let found = unknown(&variables_of(&format!("{name}=hunter2")), &serve_command());
            let found = found.near_misses.concat();
            assert!(found.contains(&format!("setting {meant};")), "{name}: {found}");
            assert!(found.contains(name) && !found.contains("hunter2"), "{found}");
        }
    }

    #[test]
    fn the_variables_of_clients_and_later_releases_only_warn() {
        let text = "JANGBU_TLS_CIPHERS=a JANGBU_NEW_FEATURE=a JANGBU_PORT=9092 JANGBU_HOST=a \
            JANGBU_BOOTSTRAP_SERVERS=a JANGBU_PASSWORD_FILE=a JANGBU_CLIENT_TLS_CRT=a";
        assert_eq!(warnings(text).len(), 7);
        assert_eq!(warnings("DJANGO_CONFIG=a jangbu_rack=a AUTHORIZE=a"), [""; 0]);
    }

    #[test]
    fn an_unknown_variable_gets_the_nearest_match_and_no_value() {
        for (name, nearest) in [
            ("JANGBU_NUM_PARTITION", "JANGBU_NUM_PARTITIONS?"),
            ("JANGBU_rack", "JANGBU_RACK?"),
            ("JANGBU_LOG_DIRS", "JANGBU_DATA?"),
            ("JANGBU_LOG_RETENTION_MS", "KAFKA_LOG_RETENTION_MS with"),
            ("JANGBU_HTTP_PORT", "JANGBU_HTTP"),
            ("JANGBU_\u{1b}", "JANGBU_\\u{1b} is"),
        ] {
            let found = warnings(&format!("{name}=hunter2")).concat();
            assert!(found.contains(nearest) && !found.contains("hunter2"), "{name}: {found}");
        }
    }

    #[test]
    fn the_variables_of_services_and_links_are_known() {
        let injected = "JANGBU_PORT=tcp://10.0.0.1:9092 JANGBU_HTTP_PORT=tcp://10.0.0.1:9600 \
            JANGBU_SERVICE_HOST=10.0.0.1 JANGBU_0_SERVICE_PORT=1 JANGBU_SERVICE_PORT_KAFKA=1 \
            JANGBU_PORT_9092_TCP=tcp://10.0.0.1:9092 JANGBU_HTTP_PORT_9600_TCP_ADDR=10.0.0.1 \
            JANGBU_1_NAME=/app/jangbu-1 JANGBU_ENV_JANGBU_DATA=/data JANGBU_STATEFUL_SET=a";
        assert_eq!(warnings(injected), [""; 0]);
        for name in Config::keys().into_iter().map(keys::variable) {
            assert!(!is_injected(&name, "tcp://a:1"), "a Service could set {name}");
        }
    }

    /// The names in string literals of the Rust files below `dir`, outside tests.
    fn names_in(dir: &Path, names: &mut String) {
        for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() && !path.ends_with("tests") && !path.ends_with("target") {
                names_in(&path, names);
            } else if path.extension().is_some_and(|it| it == "rs") && !path.ends_with("tests.rs") {
                let text = fs::read_to_string(&path).unwrap();
                let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
                let rests = code.split("\"JANGBU_").skip(1).filter_map(|it| it.split('"').next());
                let is_name = |rest: &&str| {
                    rest.ends_with(|last: char| last.is_ascii_uppercase())
                        && rest.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_')
                };
                names.extend(rests.filter(is_name).map(|rest| format!("JANGBU_{rest}=1 ")));
            }
        }
    }

    #[test]
    fn every_variable_that_a_command_or_the_client_reads_is_known() {
        let (tools, mut names) = (Path::new(env!("CARGO_MANIFEST_DIR")), String::new());
        names_in(tools, &mut names);
        names_in(&tools.join("../client"), &mut names);
        assert!(names.contains("JANGBU_TOKEN=") && names.contains("JANGBU_BINARY="));
        assert_eq!(warnings(&names), [""; 0]);
    }
}

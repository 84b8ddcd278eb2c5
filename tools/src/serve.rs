//! `jangbu serve`: runs a node until it is told to stop.
//!
//! The banner goes to standard output, where scripts read the bound ports from it; the log goes to
//! standard error.

mod checksums;
pub(crate) mod failure;
mod memory;
mod security;
mod signals;
mod systemd;
mod variables;

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use jangbu_engine::inspect::awaits_salvage;
use jangbu_server::config::security::split_list;
use jangbu_server::{
    BoundListener, Config, DRAIN_TIMEOUT, ExitOnPanic, HAND_OVER_TIMEOUT, Memory, Node,
};
use rustix::fs::Mode;
use rustix::process::umask;
use serde_json::json;

use crate::apply::startup::Startup;
use crate::cli::ServeArgs;
use crate::output;

/// What the pauses around the hand-over, checkpoints and closing the engine may take beside what the node allows itself.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a stop may take: 10 s.
const STOP_TIMEOUT: Duration =
    HAND_OVER_TIMEOUT.saturating_add(DRAIN_TIMEOUT).saturating_add(CLOSE_TIMEOUT);

/// Corrupt data restarts the node at most this often within [`SALVAGE_WINDOW`].
const SALVAGES_MAX: usize = 5;
const SALVAGE_WINDOW: Duration = Duration::from_secs(600);

/// Runs a node until SIGTERM, SIGINT or a fatal error. Corrupt data that stops the storage engine restarts it.
pub(crate) async fn run(args: &ServeArgs, json: bool) -> anyhow::Result<()> {
    let _exit_on_panic = ExitOnPanic::install();
    // Only a build with test hooks has fail points. `FAILPOINTS` in the environment configures them.
    let _fail_points = fail::has_failpoints().then(fail::FailScenario::setup);
    let config = configure(args)?;
    crate::hosted::install();
    let startup = args.apply.as_deref().map(Startup::read).transpose()?;
    // In a data directory of another owner, only the modes of the files keep other accounts out.
    umask(umask(Mode::RWXO) | Mode::RWXO);
    let has_console = config.has_console();
    let http_scheme = if config.http_tls { "https" } else { "http" };
    let data = std::path::absolute(&config.data).unwrap_or_else(|_| config.data.clone());
    let has_peers = config.cluster.is_some() || config.join.is_some();
    let mut stop = signals::Stop::listen()?;
    let mut reload = signals::Reload::listen(args.config.as_deref())?;
    variables::record_translation(&config);
    raise_file_limit();
    memory::return_when_idle();
    let mut signalled = async || stop.requested().await;
    let (mut salvages, mut has_restarted) = (Vec::new(), false);
    loop {
        let was_due = awaits_salvage(&data);
        let starting = systemd::starting(has_peers, signalled());
        match start(config.clone(), startup.as_ref(), starting).await {
            Ok(None) => return Ok(()),
            Ok(Some(node)) => {
                let _watching = memory::watch(node.memory())?;
                checksums::warn_if_slow(&data);
                let shown = banner(&node, &data, http_scheme, has_console, json);
                // Whoever read the first banner may have closed the pipe.
                if salvages.is_empty() && !has_restarted {
                    shown?;
                }
                systemd::ready();
                let has_failed = tokio::select! {
                    () = signalled() => false,
                    () = reload.serve(&node) => false,
                    () = node.failed() => true,
                };
                if has_failed && !node.needs_restart() {
                    bail!("the node stopped after a fatal error; see the log for the cause");
                }
                if tokio::time::timeout(STOP_TIMEOUT, node.shutdown()).await.is_err() {
                    tracing::warn!(
                        "shutdown did not finish within {} s; exiting",
                        STOP_TIMEOUT.as_secs()
                    );
                    ensure!(!has_failed, "the node stopped in order to restart; start it again");
                }
                if !has_failed {
                    return Ok(());
                }
                has_restarted = true;
                if !awaits_salvage(&data) {
                    continue;
                }
            }
            Err(error) if was_due || !awaits_salvage(&data) => return Err(error),
            Err(_) => {}
        }
        salvages.retain(|at: &Instant| at.elapsed() < SALVAGE_WINDOW);
        ensure!(
            salvages.len() < SALVAGES_MAX,
            "corrupt data keeps stopping the node; replace the disk"
        );
        salvages.push(Instant::now());
        tracing::warn!("restarting the node to salvage its store");
    }
}

/// Starts a node within its memory bound. `None` if `stop` ends first.
async fn start(
    config: Config,
    startup: Option<&Startup>,
    stop: impl Future<Output = ()> + Send,
) -> anyhow::Result<Option<Node>> {
    let _watching = memory::watch(Memory::starting(&config))?;
    match startup {
        Some(startup) => startup.start(config, stop, STOP_TIMEOUT).await,
        None => Ok(Node::start(config, stop).await?),
    }
}

/// `jangbu serve --check`: fails if a start would refuse the settings.
pub(crate) fn check(args: &ServeArgs, json: bool) -> anyhow::Result<()> {
    Node::check(&configure(args)?)?;
    args.apply.as_deref().map(Startup::read).transpose()?;
    output::say(json, "the settings pass the check", json!({ "event": "checked" }))
}

/// Every connection is a file descriptor, and the limit a shell sets is often 1024: takes all the system
/// allows, as a JVM does. The node divides what it gets, and warns if that is too little.
fn raise_file_limit() {
    if let Err(error) = rlimit::increase_nofile_limit(u64::MAX) {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
}

/// Flag over environment over file over default. Findings in the variables are reported together with the node's own.
fn configure(args: &ServeArgs) -> anyhow::Result<Config> {
    let environment = variables::Environment::read();
    let (mut text, mut of_file) = (String::new(), Config::default());
    if let Some(file) = &args.config {
        text = jangbu_terminal::secret::read_text(file)?;
        of_file = Config::from_toml(&text).with_context(|| format!("in {}", file.display()))?;
    }
    let config = environment.settings(&text, |config| with_flags(config, args))?;
    let mut findings = environment.findings(&config, &of_file);
    if !findings.is_empty() {
        findings.extend(Node::check(&config).err().map(|error| error.to_string()));
        bail!("{}", findings.join("\n"));
    }
    Ok(config)
}

/// Applies the flags, and their variables.
fn with_flags(mut config: Config, args: &ServeArgs) -> anyhow::Result<Config> {
    config.kafka_variables = args.kafka_variables.or(config.kafka_variables);
    if let Some(names) = &args.kafka_ignore {
        config.kafka_ignore = split_list(names, ',');
    }
    if let Some(data) = &args.data {
        config.data.clone_from(data);
    }
    if let Some(http) = args.http {
        config.http = http;
    }
    if args.memory.is_some() {
        config.memory = args.memory;
    }
    configure_cluster(&mut config, args);
    if args.disk_reserve.is_some() {
        config.disk_reserve_bytes = args.disk_reserve.and_then(|bytes| u64::try_from(bytes).ok());
    }
    config.heal_after_ms = args.heal_after.unwrap_or(config.heal_after_ms);
    config.replica_lag_max_ms = args.replica_lag_max.unwrap_or(config.replica_lag_max_ms);
    if let Some(rate) = args.catch_up_rate.and_then(|bytes| u64::try_from(bytes).ok()) {
        config.catch_up_rate_bytes = rate;
    }
    config.accept_loss = args.accept_loss;
    security::configure(&mut config, args)?;
    configure_http(&mut config, args);
    config.erase_deadline_ms = args.erase_deadline.unwrap_or(config.erase_deadline_ms);
    config.hold_version = args.hold_version.unwrap_or(config.hold_version);
    args.tables.apply(&mut config);
    args.store.apply(&mut config);
    Ok(config)
}

fn configure_http(config: &mut Config, args: &ServeArgs) {
    let args = &args.console;
    config.console_read_only = args.console_read_only.unwrap_or(config.console_read_only);
    config.registry_listen = args.registry_listen.or(config.registry_listen);
    config.no_console = args.no_console.unwrap_or(config.no_console);
    config.no_http_api = args.no_http_api.unwrap_or(config.no_http_api);
    if let Some(name) = &args.cluster_name {
        config.cluster_name.clone_from(name);
    }
    if let Some(prefix) = &args.http_path_prefix {
        config.http_path_prefix.clone_from(prefix);
    }
    let hosts: Vec<_> = args.http_allowed_hosts.iter().flat_map(|it| split_list(it, ',')).collect();
    if !hosts.is_empty() {
        config.http_allowed_hosts = hosts;
    }
    config.health_evaluator = Some(crate::cluster::health::evaluator::evaluate_snapshot);
}

fn configure_cluster(config: &mut Config, args: &ServeArgs) {
    config.node = args.node.or(config.node);
    config.peer_listen = args.peer_listen.or(config.peer_listen);
    let texts = [
        (&mut config.cluster, &args.cluster),
        (&mut config.join, &args.join),
        (&mut config.peer_advertise, &args.peer_advertise),
    ];
    for (value, given) in texts {
        if given.is_some() {
            value.clone_from(given);
        }
    }
    if let Some(rack) = &args.rack {
        config.rack.clone_from(rack);
    }
}

/// Tells where the node listens. Scripts may rely on the lines that begin with `kafka:` (the first listener) and `http:`.
fn banner(
    node: &Node,
    data: &std::path::Path,
    http_scheme: &str,
    has_console: bool,
    as_json: bool,
) -> std::io::Result<()> {
    let (kafka, http) = (node.kafka_addr(), node.http_addr());
    let version = env!("CARGO_PKG_VERSION");
    let data = data.display();
    let console = has_console.then(|| console_url(node, http_scheme));
    let registry = node.registry_addr().map(|address| format!("{http_scheme}://{address}"));
    if as_json {
        let listener = |listener: &BoundListener| {
            json!({
                "name": listener.name,
                "protocol": listener.protocol.name(),
                "address": listener.address.to_string(),
                "advertised": listener.advertised,
            })
        };
        return output::json_line(&json!({
            "event": "ready",
            "version": version,
            "pid": std::process::id(),
            "node": node.id(),
            "kafka": kafka.to_string(),
            "http": http.to_string(),
            "console": console,
        "registry": registry,
            "data": data.to_string(),
            "listeners": node.listeners().iter().map(listener).collect::<Vec<_>>(),
        }));
    }
    let listeners = listener_lines(node.listeners());
    let brokers = node.listeners().first().map(client_flags).unwrap_or_default();
    let console = console.map(|url| format!("console: {url}\n")).unwrap_or_default();
    let registry = registry.map(|url| format!("registry: {url}\n")).unwrap_or_default();
    output::line(&format!(
        "jangbu {version} is ready\n\
         kafka: {kafka}\n\
         {listeners}\
         http: {http_scheme}://{http} (/healthz, /readyz, /metrics)\n\
         {console}\
         {registry}\
         data: {data}\n\
         \n\
         Try it in another terminal:\n  \
         echo hello | jangbu produce greetings{brokers}\n  \
         jangbu consume greetings --from-beginning{brokers}"
    ))
}

/// On all interfaces, the console's host is the one that the first listener advertises.
fn console_url(node: &Node, scheme: &str) -> String {
    let http = node.http_addr();
    let advertised = node.listeners().first().and_then(|first| first.advertised.rsplit_once(':'));
    match advertised.filter(|_| http.ip().is_unspecified()) {
        Some((host, _)) => format!("{scheme}://{host}:{}/", http.port()),
        None => format!("{scheme}://{http}/"),
    }
}

/// A line for each listener, unless there is only the default one.
fn listener_lines(listeners: &[BoundListener]) -> String {
    if matches!(listeners, [only] if only.name == "PLAINTEXT" && only.name == only.protocol.name())
    {
        return String::new();
    }
    let line = |BoundListener { name, protocol, address, advertised, .. }: &BoundListener| {
        format!("listener: {name}://{address} ({protocol}, advertised as {advertised})\n")
    };
    listeners.iter().map(line).collect()
}

/// The flags with which a command reaches a listener.
fn client_flags(listener: &BoundListener) -> String {
    let BoundListener { protocol, address, advertised, .. } = listener;
    let mut flags = match (protocol.is_tls(), address.port()) {
        (true, _) => format!(" --brokers {advertised} --tls-ca CA.pem"),
        (false, 9092) => String::new(),
        (false, _) => format!(" --brokers {address}"),
    };
    if protocol.is_sasl() {
        flags.push_str(" --user NAME --password-file FILE");
    }
    flags
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::{STOP_TIMEOUT, configure};
    use crate::cli::{Cli, Command};

    #[test]
    fn the_docs_tell_how_long_a_stop_may_take() {
        let told = format!("{} seconds", STOP_TIMEOUT.as_secs());
        for page in
            [include_str!("../../ARCHITECTURE.md"), include_str!("../../docs/guides/deploy.md")]
        {
            assert!(page.contains(&told), "{told}");
        }
    }

    #[test]
    fn a_flag_wins_over_the_file_and_the_file_over_the_default() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "listen = \"127.0.0.1:1\"\nhttp = \"127.0.0.1:2\"\n").unwrap();
        let path = file.path().to_str().unwrap();
        let cli = Cli::parse_from(["jangbu", "serve", "--config", path, "--http", "127.0.0.1:3"]);
        let Command::Serve(args) = cli.command else { panic!("serve was asked for") };
        let config = configure(&args).unwrap();
        assert_eq!(config.listen, ["127.0.0.1:1"]);
        assert_eq!(config.http.port(), 3);
        assert_eq!(config.data, std::path::Path::new("./jangbu-data"));
    }

    #[test]
    fn console_flags_replace_the_settings_of_the_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "no_console = true\nconsole_read_only = true\nhttp_allowed_hosts = ['a']";
        std::fs::write(file.path(), text).unwrap();
        let line = format!(
            "jangbu serve --config {} --no-console=false --http-allowed-hosts b,*.c",
            file.path().display()
        );
        let Command::Serve(args) = Cli::parse_from(line.split(' ')).command else {
            panic!("{line}");
        };
        let config = configure(&args).unwrap();
        assert!(config.has_console() && config.console_read_only);
        assert_eq!(config.http_allowed_hosts, ["b", "*.c"]);
    }

    #[test]
    fn security_flags_repeat_and_replace_the_settings_of_the_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "listen = ':1'\nauthorize = true\npeer_names = 'a'\ntls_cert = 'c'";
        std::fs::write(file.path(), text).unwrap();
        let line = format!(
            "jangbu serve --config {} --listen :2,SSL://:3 --listen A://:4 --authorize=false \
             --http-tls --super-users User:CN=a,O=b;User:c --sasl-reauth 2s --peer-names=",
            file.path().display()
        );
        let Command::Serve(args) = Cli::parse_from(line.split(' ')).command else {
            panic!("{line}");
        };
        let config = configure(&args).unwrap();
        assert_eq!(config.listen, [":2", "SSL://:3", "A://:4"]);
        assert_eq!(config.super_users, ["User:CN=a,O=b", "User:c"]);
        assert_eq!((config.authorize, config.http_tls), (false, true));
        assert_eq!((config.sasl_reauth_ms, config.tls_cert), (2000, Some("c".into())));
        assert_eq!(config.peer_names, ["a"]);
    }
}

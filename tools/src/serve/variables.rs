//! Merges the environment into a node's settings.
//!
//! Precedence: flag, `JANGBU_*` variable, `KAFKA_*` variable, config file, the image's value, default.
//!
//! Invariants:
//! - A near miss of a security setting stops the start. Any other unknown `JANGBU_*` variable is only named in a warning, so
//!   that an older release can run in its place.
//! - No message quotes a value.
//!
//! Not here: the variables of flags, which clap reads.

mod image;
mod kafka;
mod keys;
mod known;
mod near_miss;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Args, CommandFactory};
use jangbu_server::Config;
use toml::Table;

use crate::cli::{Cli, ServeArgs};
pub(super) use kafka::record as record_translation;

/// The image's values of `JANGBU_LISTEN`, which a recreated container keeps, and of `JANGBU_DATA`. `KAFKA_*` variables replace them.
const IMAGE_LISTEN: [&str; 2] = [":9092", "0.0.0.0:9092"];
const IMAGE_DATA: &str = "/var/lib/jangbu";

/// Variables by name. Bytes that are not UTF-8 are replaced by U+FFFD.
type Variables = BTreeMap<String, String>;

/// The environment of a node.
pub(super) struct Environment {
    variables: Variables,
    /// The flags of `jangbu serve`.
    serve: clap::Command,
    /// A finding for each near miss of a security setting.
    near_misses: Vec<String>,
}

impl Environment {
    /// Reads this process's variables, and warns of unknown ones.
    pub(super) fn read() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
        let (variables, serve): (Variables, _) = (variables.collect(), serve_command());
        let unknown = known::unknown(&variables, &serve);
        warn(&unknown.warnings);
        Self { variables, serve, near_misses: unknown.near_misses }
    }

    /// What the start check finds in the variables. `file` has the settings of the config file alone.
    pub(super) fn findings(&self, settings: &Config, file: &Config) -> Vec<String> {
        let open_listener = image::open_listener(settings, file, &self.variables);
        self.near_misses.iter().cloned().chain(open_listener).collect()
    }

    /// The settings of the config file's text, overridden by the variables, and then by `with_flags`.
    pub(super) fn settings(
        &self,
        file: &str,
        with_flags: impl Fn(Config) -> anyhow::Result<Config>,
    ) -> anyhow::Result<Config> {
        let mut table: Table = file.parse()?;
        image::add_defaults(&mut table, &self.variables)?;
        let data = self.data_of_file(&table)?;
        let with_flags = |config: Config| -> anyhow::Result<Config> {
            let mut config = with_flags(config)?;
            config.data = data.clone().unwrap_or(config.data);
            Ok(config)
        };
        let (given, warnings) = keys::read(&self.variables, &self.serve)?;
        warn(&warnings);
        keys::merge(&mut table, given.clone());
        let settings = with_flags(keys::settings(&table)?)?;
        let untranslated = |settings| {
            warn(kafka::ignored(&self.variables).as_slice());
            Ok(settings)
        };
        if settings.kafka_variables != Some(true) && !image::is_in_use(&self.variables) {
            return untranslated(settings);
        }
        let own = self.own(settings, &given)?;
        let Some(translated) = kafka::resolve(&self.variables, &own)? else {
            return untranslated(own.settings);
        };
        warn(&translated.warnings);
        if !translated.applied.is_empty() {
            tracing::info!("applied Kafka variables: {}", translated.applied.join(", "));
        }
        let replaces = |key: &str| translated.settings.contains_key(key);
        let (replaces_listen, replaces_data) = (replaces("listen"), replaces("data"));
        keys::merge(&mut table, translated.settings);
        let before_flags = keys::settings(&table)?;
        let mut settings = with_flags(before_flags.clone())?;
        // The image's defaults arrive as flags.
        if replaces_listen {
            settings.listen = before_flags.listen;
        }
        if replaces_data {
            settings.data = before_flags.data;
        }
        settings.broker_configs = translated.broker_configs;
        settings.kafka_variables = Some(true);
        kafka::check(&settings, &translated.sources, &self.serve)?;
        Ok(settings)
    }

    /// The config file's data directory, if only the image's `JANGBU_DATA` would override it.
    fn data_of_file(&self, file: &Table) -> anyhow::Result<Option<PathBuf>> {
        let Some(dir) = image::other_data(file, &self.variables) else { return Ok(None) };
        let matches = Cli::command().try_get_matches()?;
        let source = matches.subcommand_matches("serve").and_then(|it| it.value_source("data"));
        if source == Some(ValueSource::CommandLine) {
            return Ok(None);
        }
        image::check_unused(Path::new(IMAGE_DATA), &dir)?;
        Ok(Some(dir))
    }

    /// Finds out which keys a flag or a `JANGBU_*` variable sets. `given` are those of variables without a flag.
    fn own(&self, settings: Config, given: &Table) -> anyhow::Result<kafka::Own> {
        let matches = Cli::command().try_get_matches()?;
        let matches = matches.subcommand_matches("serve");
        let source = |key: &'static str| {
            let by_flag = keys::flag(&self.serve, key).and_then(|flag| {
                match matches?.value_source(flag.get_id().as_str())? {
                    ValueSource::CommandLine => Some(format!("--{}", flag.get_long()?)),
                    ValueSource::EnvVariable => Some(flag.get_env()?.to_string_lossy().into()),
                    _ => None,
                }
            });
            Some((key, by_flag.or_else(|| given.contains_key(key).then(|| keys::variable(key)))?))
        };
        let mut fixed: BTreeMap<_, _> = Config::keys().into_iter().filter_map(source).collect();
        let mut remove_default = |key: &str, defaults: &[&str]| {
            let value = fixed.get(key).and_then(|source| self.variables.get(source));
            value.is_some_and(|it| defaults.contains(&it.as_str())) && fixed.remove(key).is_some()
        };
        let has_image_listen = remove_default("listen", &IMAGE_LISTEN);
        // A node that has run without the opt-in keeps its data.
        let is_unused = !Path::new(IMAGE_DATA).join("store").exists();
        let has_image_data = is_unused && remove_default("data", &[IMAGE_DATA]);
        let has_image_data = has_image_data && settings.data == Path::new(IMAGE_DATA);
        let has_image_listen = has_image_listen
            || (!fixed.contains_key("listen") && image::has_listener(&settings, &self.variables));
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let (is_image, mounts) = (image::is_in_use(&self.variables), kafka::Mounts::read());
        Ok(kafka::Own { settings, fixed, has_image_listen, has_image_data, host, is_image, mounts })
    }
}

fn serve_command() -> clap::Command {
    ServeArgs::augment_args(clap::Command::new("serve"))
}

fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
}

/// A variable's name for the log: at most 100 characters, with control characters escaped.
fn shown(name: &str) -> String {
    name.chars().take(100).flat_map(char::escape_debug).collect()
}

/// The spellings of a boolean that flags accept.
fn boolean(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Some(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Parses `NAME=VALUE` pairs that are separated by whitespace.
#[cfg(test)]
fn variables_of(text: &str) -> Variables {
    let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

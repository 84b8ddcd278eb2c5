//! Finds the security setting that an unknown variable is a misspelling of.
//!
//! Invariant: a name that resembles no security setting is never matched, so the variables of later releases stop nothing.

use std::collections::BTreeSet;

use jangbu_server::Config;
use jangbu_server::config::kafka::fate::{self, Fate};
use jangbu_server::config::spelling;

use super::keys;

const PREFIX: &str = "JANGBU";
/// Longer names are not compared.
const NAME_BYTES_MAX: usize = 100;
/// From this length on, including the prefix, a name may differ by two edits instead of one.
const LONG_NAME_BYTES: usize = 14;
/// Endings that are easily added to a name, or left out.
const ENDINGS: [&str; 4] = ["FILE", "PATH", "ENABLED", "ENABLE"];

/// The variables that restrict access, besides those of the flags under the heading "Security".
const OTHERS: &str = "JANGBU_BOOTSTRAP_USER JANGBU_CONFIG JANGBU_CONSOLE_READ_ONLY \
    JANGBU_DELETE_TOPIC_ENABLE JANGBU_HTTP JANGBU_LISTEN \
    JANGBU_NO_CONSOLE JANGBU_NO_HTTP_API JANGBU_PEER_LISTEN JANGBU_PEER_SECRET";

/// Whether `name` begins with something like `JANGBU`.
pub(super) fn resembles_ours(name: &str) -> bool {
    let start: String = letters(name).chars().take(PREFIX.len()).collect();
    name.len() <= NAME_BYTES_MAX && spelling::meant(&start, [PREFIX]).is_some()
}

/// The variable of a security setting that `name`, which is not `known`, was meant to be.
pub(super) fn meant(name: &str, known: &BTreeSet<String>, serve: &clap::Command) -> Option<String> {
    let security = security_variables(serve);
    let meant =
        nearest(name, known).or_else(|| by_kafkas_name(name)).or_else(|| by_subject(name))?;
    security.contains(&meant).then_some(meant)
}

fn security_variables(serve: &clap::Command) -> BTreeSet<String> {
    let is_security = |flag: &&clap::Arg| flag.get_help_heading() == Some("Security");
    let of_flags =
        serve.get_arguments().filter(is_security).filter_map(|it| it.get_env()?.to_str());
    let is_key = |key: &&str| keys::flag(serve, key).filter(is_security).is_some();
    let of_keys = Config::keys().into_iter().filter(is_key).map(keys::variable);
    of_flags.chain(OTHERS.split(' ')).map(str::to_owned).chain(of_keys).collect()
}

/// Compares whole names first, and then names without their endings.
fn nearest(name: &str, known: &BTreeSet<String>) -> Option<String> {
    let forms: [fn(&str) -> String; 2] = [letters, stem];
    forms.into_iter().find_map(|form| {
        let given = form(name);
        let (found, edits) = spelling::nearest(&given, known.iter().map(|it| form(it)))?;
        let edits_max = if given.len().max(found.len()) < LONG_NAME_BYTES { 1 } else { 2 };
        known.iter().find(|it| edits <= edits_max && form(it) == found).cloned()
    })
}

/// For a name such as `JANGBU_AUTHORIZER_CLASS_NAME`.
fn by_kafkas_name(name: &str) -> Option<String> {
    let config = name.to_ascii_lowercase().strip_prefix("jangbu_")?.replace('_', ".");
    match fate::of(&config)? {
        Fate::Setting(key) => Some(keys::variable(key)),
        _ => None,
    }
}

/// For other words for the setting whose absence opens the most.
fn by_subject(name: &str) -> Option<String> {
    let stem = stem(name);
    let subject = stem.strip_prefix(PREFIX)?;
    let subject = subject.strip_prefix("ENABLE").unwrap_or(subject);
    (subject.starts_with("AUTHORI") || ["ACL", "ACLS", "AUTH", "AUTHZ"].contains(&subject))
        .then(|| keys::variable("authorize"))
}

/// In upper case and without separators.
fn letters(name: &str) -> String {
    name.chars().filter(|it| it.is_alphanumeric()).map(|it| it.to_ascii_uppercase()).collect()
}

fn stem(name: &str) -> String {
    let name = letters(name);
    ENDINGS.into_iter().find_map(|it| name.strip_suffix(it)).unwrap_or(&name).to_owned()
}

//! States the findings of the node's security check, which name flags, in terms of variables.

use std::collections::BTreeSet;

use anyhow::{anyhow, bail};
use jangbu_server::Config;

use super::Sources;
use crate::serve::variables::keys;

/// Fails if the security check refuses `settings` that Kafka's variables have changed.
pub(in crate::serve::variables) fn check(
    settings: &Config,
    sources: &Sources,
    serve: &clap::Command,
) -> anyhow::Result<()> {
    if sources.is_empty() {
        return Ok(());
    }
    let Ok(listeners) = settings.listeners() else { return Ok(()) };
    let Err(findings) = settings.validate_security(&listeners) else { return Ok(()) };
    let variable = |long: &str| {
        let has_flag =
            |key: &str| keys::flag(serve, key).and_then(clap::Arg::get_long) == Some(long);
        if let Some((_, variable)) = sources.iter().find(|(key, _)| has_flag(key)) {
            return Some(format!("--{long} comes from {variable}"));
        }
        let flag = serve.get_arguments().find(|flag| flag.get_long() == Some(long))?;
        Some(format!("--{long} is {}", flag.get_env()?.to_str()?))
    };
    let words = findings.split(|it: char| it != '-' && !it.is_ascii_lowercase());
    let flags: BTreeSet<_> = words.filter_map(|word| word.strip_prefix("--")).collect();
    let variables: Vec<_> = flags.into_iter().filter_map(variable).collect();
    if variables.is_empty() {
        return Err(anyhow!(findings));
    }
    bail!("{findings}\nas variables: {}", variables.join(", "))
}

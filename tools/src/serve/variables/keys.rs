//! Gives every key of the config file the variable `JANGBU_<KEY>`.
//!
//! Invariant: there is no list of variables or types. The keys are those of [`Config::keys`], and the file's parser decides
//! which type a value has.

use anyhow::{anyhow, ensure};
use jangbu_server::Config;
use toml::{Table, Value};

use super::{Variables, boolean};

pub(super) fn variable(key: &str) -> String {
    format!("JANGBU_{}", key.to_ascii_uppercase())
}

/// The flag of a key. It has the key's name, or that name without its unit.
pub(super) fn flag<'a>(serve: &'a clap::Command, key: &str) -> Option<&'a clap::Arg> {
    let name = key.replace('_', "-");
    let names = [Some(name.as_str()), name.strip_suffix("-ms"), name.strip_suffix("-bytes")];
    let named = |name| serve.get_arguments().find(|flag| flag.get_long() == Some(name));
    names.into_iter().flatten().find_map(named)
}

/// The keys that variables set, except through a flag, and warnings about variables without effect.
pub(super) fn read(
    variables: &Variables,
    serve: &clap::Command,
) -> anyhow::Result<(Table, Vec<String>)> {
    let (mut given, mut warnings) = (Table::new(), Vec::new());
    for key in Config::keys() {
        let name = variable(key);
        let Some(text) = variables.get(&name) else { continue };
        match flag(serve, key).and_then(|flag| flag.get_env()?.to_str()) {
            Some(of_flag) if of_flag == name => {}
            Some(of_flag) if variables.contains_key(of_flag) => {
                warnings.push(format!("{name} is overridden by {of_flag}"));
            }
            _ if text.trim().is_empty() => warnings.push(format!("{name} is empty and is ignored")),
            _ => {
                ensure!(!text.contains(char::REPLACEMENT_CHARACTER), "{name} is not valid UTF-8");
                let value = typed(key, text).map_err(|why| anyhow!("invalid {name}: {why}"))?;
                given.insert(key.to_owned(), value);
            }
        }
    }
    Ok((given, warnings))
}

/// `text` as the string, number or boolean that `key` takes, within its bounds.
pub(super) fn typed(key: &str, text: &str) -> Result<Value, String> {
    let number = text.trim().parse().ok().map(Value::Integer);
    let mut errors = Vec::new();
    for value in
        [Some(text.into()), number, boolean(text).map(Value::Boolean)].into_iter().flatten()
    {
        match settings(&Table::from_iter([(key.to_owned(), value.clone())])) {
            Ok(read) => return read.validate().map(|()| value).map_err(|it| it.to_string()),
            // The lines before the last one quote the generated file.
            Err(error) => errors.extend(error.to_string().lines().last().map(str::to_owned)),
        }
    }
    let specific = errors.iter().rfind(|error| !error.starts_with("invalid type"));
    Err(specific.or(errors.first()).cloned().unwrap_or_default())
}

/// Replaces keys of `table`.
pub(super) fn merge(table: &mut Table, overrides: Table) {
    if overrides.contains_key("listener_protocol") {
        table.remove("listener_security_protocol_map");
    }
    table.extend(overrides);
}

pub(super) fn settings(table: &Table) -> anyhow::Result<Config> {
    Ok(Config::from_toml(&table.to_string())?)
}

#[cfg(test)]
mod tests {
    use super::super::{serve_command, variables_of};
    use super::*;

    #[test]
    fn every_key_has_a_variable() {
        let serve = serve_command();
        let values = ["7", "7s", "true", "32MiB", "127.0.0.1:7", "required"];
        assert!(Config::keys().len() > 80);
        for key in Config::keys() {
            let name = variable(key);
            if serve.get_arguments().any(|flag| flag.get_env().is_some_and(|it| *it == *name)) {
                assert!(flag(&serve, key).is_some(), "{name} belongs to another flag than {key}");
                continue;
            }
            let sets = |value| {
                let read = read(&variables_of(&format!("{name}={value}")), &serve);
                read.is_ok_and(|(given, _)| given.contains_key(key))
            };
            assert!(values.into_iter().any(sets), "{name} takes none of {values:?}");
        }
    }

    #[test]
    fn a_value_is_read_as_in_the_file() {
        let variables = variables_of(
            "JANGBU_NUM_PARTITIONS=6 JANGBU_AUTO_CREATE_TOPICS=0 JANGBU_IDLE_MS=1500 \
             JANGBU_CACHE_BYTES=1MiB JANGBU_HEAL_AFTER_MS=2m JANGBU_CONNECTIONS_MAX= \
             JANGBU_SASL_REAUTH_MS=1 JANGBU_SASL_REAUTH=2s",
        );
        let (given, warnings) = read(&variables, &serve_command()).unwrap();
        let node = settings(&given).unwrap();
        assert_eq!((node.num_partitions, node.auto_create_topics), (6, false));
        assert_eq!((node.idle_ms, node.heal_after_ms), (1500, 120_000));
        assert_eq!((node.cache_bytes, node.sasl_reauth_ms), (Some(1 << 20), 0));
        let expected = [
            "JANGBU_CONNECTIONS_MAX is empty and is ignored",
            "JANGBU_SASL_REAUTH_MS is overridden by JANGBU_SASL_REAUTH",
        ];
        assert_eq!(warnings, expected);
    }

    #[test]
    fn an_invalid_value_names_its_variable_and_what_is_allowed() {
        for (pair, remedy) in [
            ("JANGBU_NUM_PARTITIONS=0", "between 1 and 10,000"),
            ("JANGBU_AUTO_CREATE_TOPICS=maybe", "expected a boolean"),
            ("JANGBU_IDLE_MS=5x", "use ms, s, m"),
            ("JANGBU_IDLE_MS=\u{fffd}", "UTF-8"),
        ] {
            let error = read(&variables_of(pair), &serve_command()).unwrap_err().to_string();
            let name = pair.split('=').next().unwrap();
            assert!(error.contains(name) && error.contains(remedy), "{error}");
        }
    }
}

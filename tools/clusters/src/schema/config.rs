//! `jangbu schema config`: the compatibility settings and the mode of a registry or a subject.

use jangbu_cli::schema::ConfigArgs;
use jangbu_client::schema::{Mode, Registry, Settings};
use jangbu_terminal::output;
use serde_json::{Map, Value, json};

use super::{connect, import};

/// The API's name for `--policy`.
const POLICY: &str = "compatibilityPolicy";

pub(super) async fn run(args: &ConfigArgs, json: bool) -> anyhow::Result<()> {
    let registry = connect(&args.target).await?;
    let subject = args.subject.as_deref();
    if args.reset {
        match subject {
            Some(subject) => registry.reset_mode(subject).await?,
            None => registry.set_mode(None, Mode::ReadWrite, false).await?,
        }
        registry.reset_settings(subject).await?;
    } else {
        change(&registry, args).await?;
    }
    if args.reset || args.mode.is_some() {
        import::remove_note(&registry, subject).await;
    }
    show(&registry, subject, json).await
}

/// A read-only mode also freezes the settings, so it is entered last and left first.
async fn change(registry: &Registry, args: &ConfigArgs) -> anyhow::Result<()> {
    let subject = args.subject.as_deref();
    let mut settings = args.compatibility.map(Settings::from).unwrap_or_default();
    if let Some(policy) = &args.policy {
        settings.other.insert(POLICY.to_owned(), policy.to_uppercase().into());
    }
    if let Some(mode @ (Mode::ReadWrite | Mode::Import)) = args.mode {
        registry.set_mode(subject, mode, args.force).await?;
    }
    if settings != Settings::default() {
        registry.set_settings(subject, &settings).await?;
    }
    if let Some(mode @ (Mode::ReadOnly | Mode::ReadOnlyOverride)) = args.mode {
        registry.set_mode(subject, mode, args.force).await?;
    }
    Ok(())
}

/// Prints the values that are in effect, each with its source.
async fn show(registry: &Registry, subject: Option<&str>, json: bool) -> anyhow::Result<()> {
    let mut effective = Map::new();
    for scope in [None].into_iter().chain(subject.map(Some)) {
        let source = if scope.is_some() { "subject" } else { "global" };
        let settings = registry.settings(scope).await?;
        let level = ("compatibility".to_owned(), json!(settings.compatibility));
        let mode = ("mode".to_owned(), json!(registry.mode(scope).await?));
        for (name, value) in [level, mode].into_iter().chain(settings.other) {
            let name = if name == POLICY { "policy".to_owned() } else { name };
            let is_overridden = effective
                .get(&name)
                .is_some_and(|it: &Value| it["value"] == Mode::ReadOnlyOverride.name());
            if !value.is_null() && !is_overridden {
                effective.insert(
                    name.clone(),
                    json!({ "name": name, "value": value, "source": source }),
                );
            }
        }
    }
    if json {
        return Ok(effective.values().try_for_each(output::json_line)?);
    }
    let cell = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let row = |entry: &Value| ["name", "value", "source"].map(|key| cell(&entry[key])).to_vec();
    let rows: Vec<_> = effective.values().map(row).collect();
    Ok(output::table(&["NAME", "VALUE", "SOURCE"], &rows)?)
}

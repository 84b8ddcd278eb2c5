//! `jangbu cluster import`: adds a named cluster with the settings of a Kafka `client.properties`.
//!
//! Invariants:
//! - The entry is appended, so the rest of the cluster file and its comments stay. Nothing is overwritten.
//! - Secrets go to files of their own, which only the owner can read. They are removed if the import fails.

use std::fs::{DirBuilder, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use jangbu_cli::ClusterImportArgs;
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::{output, secret};
use serde_json::json;

use super::properties;
use super::settings::{Settings, Source};

const NAME_BYTES_MAX: usize = 64;

/// What is to be written.
struct Import {
    entry: String,
    /// Files beside the cluster file, with their contents.
    secrets: Vec<(PathBuf, String)>,
}

/// Runs `jangbu cluster import`.
pub fn run(args: &ClusterImportArgs, json: bool) -> anyhow::Result<()> {
    let name = &args.name;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
        bail!(BadUsage(
            "a cluster name has 1 to 64 ASCII letters, digits, hyphens and underscores"
        ));
    }
    let properties = properties::read(&args.file)?;
    let Some(brokers) = args.brokers.as_ref().or(properties.brokers.as_ref()) else {
        bail!(BadUsage("the file has no bootstrap.servers; specify --brokers HOST:PORT"));
    };
    let file = super::file()?;
    let dir = file.parent().unwrap_or(Path::new(""));
    let import = Import::plan(args, brokers, &properties.settings, dir)?;
    import.write(name, &file, dir)?;
    for warning in &properties.warnings {
        output::note(&match json {
            true => json!({ "warning": warning }).to_string(),
            false => format!("warning: {warning}"),
        });
    }
    let file = file.display().to_string();
    let written: Vec<_> =
        import.secrets.iter().map(|(path, _)| path.display().to_string()).collect();
    if json {
        return Ok(output::json_line(
            &json!({ "imported": name, "file": file, "created": written }),
        )?);
    }
    output::line(&format!("added cluster {name} to {file}"))?;
    written.iter().try_for_each(|path| output::line(&format!("created {path}")))?;
    Ok(output::line(&format!("try it: jangbu --cluster {name} topic list"))?)
}

impl Import {
    fn plan(
        args: &ClusterImportArgs,
        brokers: &str,
        settings: &Settings,
        dir: &Path,
    ) -> anyhow::Result<Self> {
        let name = &args.name;
        let mut import = Self { entry: format!("[clusters.{name}]\n"), secrets: Vec::new() };
        import.set("brokers", Some(brokers));
        import.set("http", args.http.as_deref());
        import.set("registry", args.registry.as_deref());
        import.set("tls", settings.uses_tls().then_some(true));
        import.set("user", settings.user.as_deref());
        import.set("sasl_mechanism", settings.mechanism.map(|mechanism| mechanism.name()));
        for (key, source, extension) in [
            ("password_file", &settings.password, "password"),
            ("token_file", &settings.token, "token"),
            ("tls_ca", &settings.tls_ca, "ca.pem"),
            ("tls_ca_password_file", &settings.tls_ca_password, "ca.password"),
            ("tls_cert", &settings.tls_cert, "cert.pem"),
            ("tls_key", &settings.tls_key, "key.pem"),
            ("tls_key_password_file", &settings.tls_key_password, "key.password"),
        ] {
            match source {
                Some(Source::File(path)) => {
                    // A token may be issued later.
                    ensure!(
                        key == "token_file" || path.exists(),
                        "{} does not exist",
                        path.display()
                    );
                    let path = std::path::absolute(path)?;
                    import.set(key, Some(path.to_str().context("a path is not valid UTF-8")?));
                }
                Some(Source::Text(text)) => {
                    ensure!(
                        !key.ends_with("password_file") || !text.contains(['\r', '\n', '\0']),
                        "a password file cannot hold a password with a line break"
                    );
                    let file_name = format!("{name}.{extension}");
                    import.secrets.push((dir.join(&file_name), format!("{text}\n")));
                    import.set(key, Some(file_name));
                }
                None => {}
            }
        }
        Ok(import)
    }

    fn set(&mut self, key: &str, value: Option<impl Into<toml::Value>>) {
        if let Some(value) = value {
            self.entry += &format!("{key} = {}\n", value.into());
        }
    }

    fn write(&self, name: &str, file: &Path, dir: &Path) -> anyhow::Result<()> {
        let context = || format!("cannot add cluster {name} to {}", file.display());
        DirBuilder::new().recursive(true).mode(0o700).create(dir).with_context(context)?;
        let opened = OpenOptions::new().append(true).create(true).mode(0o600).open(file);
        let mut opened = opened.with_context(context)?;
        opened.lock().with_context(context)?;
        let text = super::read_file(file)?;
        let is_new = !super::parse(&text).with_context(context)?.clusters.contains_key(name);
        ensure!(
            is_new,
            "cluster {name} already exists in {}; remove it or choose another name",
            file.display()
        );
        let addition = format!("{}{}", if text.is_empty() { "" } else { "\n" }, self.entry);
        super::parse(&format!("{text}{addition}")).with_context(context)?;

        let mut created = Vec::new();
        let written = self.secrets.iter().try_for_each(|(path, contents)| {
            secret::create(path, contents.as_bytes()).map(|()| created.push(path))
        });
        let written = written.and_then(|()| {
            let appended = opened.write_all(addition.as_bytes()).and_then(|()| opened.sync_all());
            appended.with_context(context)
        });
        if written.is_err() {
            let _ = opened.set_len(text.len() as u64);
            for path in created {
                let _ = std::fs::remove_file(path);
            }
        }
        written
    }
}

//! `jangbu cluster import`: adds a named cluster with the settings of a Kafka `client.properties`.
//!
//! Invariants:
//! - The entry is appended, so the rest of the cluster file and its comments stay. Nothing is overwritten.
//! - Secrets go to files of their own, which only the owner can read. They are removed if the import fails.
//! - An entry with a registry has `registry_security`, even if it is empty, so the registry does not get the brokers' login.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use jangbu_cli::ClusterImportArgs;
use jangbu_external::properties::{self, Properties};
use jangbu_external::settings::{Provider, SaslMechanism, Settings, Source};
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::{output, secret};
use jangbu_wire::text::{Encoding, UTF_8, UTF_16LE};
use serde_json::json;

const NAME_BYTES_MAX: usize = 64;

/// What is to be written.
struct Import {
    entry: String,
    /// Files beside the cluster file, with their contents.
    secrets: Vec<(PathBuf, String)>,
}

/// The keys of a table, in the order in which they are written.
#[derive(Default)]
struct Keys(Vec<(String, toml::Value)>);

impl Keys {
    fn set(&mut self, key: &str, value: Option<impl Into<toml::Value>>) {
        self.0.extend(value.map(|value| (key.to_owned(), value.into())));
    }
}

impl From<Keys> for toml::Value {
    fn from(keys: Keys) -> Self {
        Self::Table(keys.0.into_iter().collect())
    }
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
    let mut properties = properties::read(&args.file)?;
    if args.registry.as_ref().is_some_and(|urls| !properties.registry.is_for(urls)) {
        let warning = "--registry is not the file's schema.registry.url, so it does not get that registry's login and certificates";
        properties.warnings.push(warning.to_owned());
    }
    let Some(brokers) = args.brokers.as_ref().or(properties.brokers.as_ref()) else {
        bail!(BadUsage("the file has no bootstrap.servers; specify --brokers HOST:PORT"));
    };
    let file = super::file()?;
    let dir = file.parent().unwrap_or(Path::new(""));
    let import = Import::plan(args, brokers, &properties, dir)?;
    import.write(name, &file, dir)?;
    for warning in &properties.warnings {
        output::warning(warning, json);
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
        file: &Properties,
        dir: &Path,
    ) -> anyhow::Result<Self> {
        let name = &args.name;
        let mut import = Self { entry: format!("[clusters.{name}]\n"), secrets: Vec::new() };
        let registry = args.registry.clone().or_else(|| file.registry_of(brokers));
        let mut keys = Keys::default();
        keys.set("brokers", Some(brokers));
        keys.set("http", args.http.as_deref());
        keys.set("registry", registry.as_deref());
        keys.0.extend(import.keys(&file.settings, name, dir)?.0);
        if let Some(urls) = registry {
            let own =
                import.keys(&file.registry.settings_for(&urls), &format!("{name}.registry"), dir);
            keys.set(
                "registry_security",
                Some(own.context("cannot import the settings of the schema registry")?),
            );
        }
        import.entry.extend(keys.0.iter().map(|(key, value)| format!("{key} = {value}\n")));
        Ok(import)
    }

    /// The keys for `settings`. The names of the files for its secrets begin with `stem`.
    fn keys(&mut self, settings: &Settings, stem: &str, dir: &Path) -> anyhow::Result<Keys> {
        if let Some(reason) = &settings.refusal {
            bail!("{reason}");
        }
        let mut keys = Keys::default();
        keys.set("tls", settings.uses_tls().then_some(true));
        keys.set("tls_verify_host_name", settings.skips_host_name.then_some(false));
        keys.set("user", settings.user.as_deref());
        keys.set("sasl_mechanism", settings.mechanism.map(SaslMechanism::name));
        keys.set("sasl_extensions", Some(settings.extensions.clone()).filter(|it| !it.is_empty()));
        for (key, source, extension) in [
            ("password_file", &settings.password, "password"),
            ("token_file", &settings.token, "token"),
            ("tls_ca", &settings.tls_ca, "ca.pem"),
            ("tls_ca_password_file", &settings.tls_ca_password, "ca.password"),
            ("tls_cert", &settings.tls_cert, "cert.pem"),
            ("tls_key", &settings.tls_key, "key.pem"),
            ("tls_key_password_file", &settings.tls_key_password, "key.password"),
            ("tls_key_entry_password_file", &settings.tls_key_entry_password, "key-entry.password"),
        ] {
            let path =
                source.as_ref().map(|it| self.path(key, it, format!("{stem}.{extension}"), dir));
            keys.set(key, path.transpose()?);
        }
        let oauth =
            settings.provider.as_ref().map(|it| self.oauth(it, &format!("{stem}.oauth"), dir));
        keys.set("oauth", oauth.transpose()?);
        Ok(keys)
    }

    fn oauth(&mut self, provider: &Provider, stem: &str, dir: &Path) -> anyhow::Result<Keys> {
        let (mut keys, key) = (Keys::default(), "client_secret_file");
        keys.set("token_url", Some(provider.url.as_str()));
        keys.set("client_id", Some(provider.client_id.as_str()));
        keys.set(
            key,
            Some(self.path(key, &provider.client_secret, format!("{stem}.secret"), dir)?),
        );
        keys.set("scope", provider.scope.as_deref());
        keys.set("url_encode", provider.is_encoded.then_some(true));
        keys.set(
            "security",
            Some(self.keys(&provider.tls, stem, dir)?).filter(|it| !it.0.is_empty()),
        );
        Ok(keys)
    }

    /// The value of `key`. Text is to be written to the file `name`.
    fn path(
        &mut self,
        key: &str,
        source: &Source,
        name: String,
        dir: &Path,
    ) -> anyhow::Result<String> {
        match source {
            Source::File(path) => {
                // A token may be issued later.
                ensure!(key == "token_file" || path.exists(), "{} does not exist", path.display());
                Ok(std::path::absolute(path)?
                    .to_str()
                    .context("a path is not valid UTF-8")?
                    .to_owned())
            }
            Source::Text(text) => {
                ensure!(
                    !key.ends_with("password_file") || !text.contains(['\r', '\n', '\0']),
                    "a password file cannot hold a password with a line break"
                );
                self.secrets.push((dir.join(&name), format!("{text}\n")));
                Ok(name)
            }
        }
    }

    fn write(&self, name: &str, file: &Path, dir: &Path) -> anyhow::Result<()> {
        let context = || format!("cannot add cluster {name} to {}", file.display());
        DirBuilder::new().recursive(true).mode(0o700).create(dir).with_context(context)?;
        let opened = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(file);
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
        let addition = encoded_like(&opened, &addition).with_context(context)?;
        let length = opened.metadata().with_context(context)?.len();

        let mut created = Vec::new();
        let written = self.secrets.iter().try_for_each(|(path, contents)| {
            secret::create(path, contents.as_bytes()).map(|()| created.push(path))
        });
        let written = written.and_then(|()| {
            let appended = opened.write_all(&addition).and_then(|()| opened.sync_all());
            appended.with_context(context)
        });
        if written.is_err() {
            let _ = opened.set_len(length);
            for path in created {
                let _ = std::fs::remove_file(path);
            }
        }
        written
    }
}

/// `text` in the encoding of `file`, so that appending it does not mix encodings.
fn encoded_like(file: &File, text: &str) -> io::Result<Vec<u8>> {
    let mut head = [0; 3];
    let bytes = file.read_at(&mut head, 0)?;
    let encoding = Encoding::for_bom(&head[..bytes]).map_or(UTF_8, |(marked, _)| marked);
    if encoding == UTF_8 {
        return Ok(text.into());
    }
    let order = if encoding == UTF_16LE { u16::to_le_bytes } else { u16::to_be_bytes };
    Ok(text.encode_utf16().flat_map(order).collect())
}

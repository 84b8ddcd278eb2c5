//! The values that the container image sets (`packaging/Containerfile`). They rank below the config file.
//!
//! The image's data directory arrives as `JANGBU_DATA`, because other commands and scripts read that too. It is recognized by
//! its value.

use std::path::{Path, PathBuf};

use anyhow::{anyhow, ensure};
use jangbu_server::Config;
use jangbu_server::config::security::{HttpAuth, Protocol};
use toml::Table;

use super::{IMAGE_DATA, Variables, keys};

const LISTEN: &str = "JANGBU_IMAGE_LISTEN";
const DEFAULTS: [(&str, &str); 2] = [("listen", LISTEN), ("http", "JANGBU_IMAGE_HTTP")];

/// Whether the node runs in the image.
pub(super) fn is_in_use(variables: &Variables) -> bool {
    variables.contains_key(LISTEN)
}

/// Adds the image's addresses to a config file that lacks them.
pub(super) fn add_defaults(file: &mut Table, variables: &Variables) -> anyhow::Result<()> {
    for (key, name) in DEFAULTS {
        if let Some(text) = variables.get(name).filter(|_| !file.contains_key(key)) {
            let value = keys::typed(key, text).map_err(|why| anyhow!("invalid {name}: {why}"))?;
            file.insert(key.to_owned(), value);
        }
    }
    Ok(())
}

/// Whether the only listener is the image's.
pub(super) fn has_listener(settings: &Config, variables: &Variables) -> bool {
    matches!(settings.listen.as_slice(), [only] if variables.get(LISTEN) == Some(only))
}

/// The config file's data directory, if it is another one than the image's in `JANGBU_DATA`.
pub(super) fn other_data(file: &Table, variables: &Variables) -> Option<PathBuf> {
    let dir = Path::new(file.get("data")?.as_str()?);
    let is_images = variables.get("JANGBU_DATA")? == IMAGE_DATA;
    (is_images && dir != Path::new(IMAGE_DATA)).then(|| dir.to_owned())
}

/// Refuses to use `other` in place of the directory `image` if that would leave a node's data behind.
pub(super) fn check_unused(image: &Path, other: &Path) -> anyhow::Result<()> {
    ensure!(
        !image.join("store").exists(),
        "`data` in the config file is {}, but {} (JANGBU_DATA) holds a node's data; remove the \
         key to keep that data, or choose a directory with --data",
        other.display(),
        image.display()
    );
    Ok(())
}

/// The finding that the image's listener is open although `settings` ask for logins, or replaces a protected one of `file`.
pub(super) fn open_listener(
    settings: &Config,
    file: &Config,
    variables: &Variables,
) -> Option<String> {
    let address = variables.get(LISTEN).filter(|_| has_listener(settings, variables))?;
    let is_protected = |config: &Config| {
        config.listeners().is_ok_and(|all| all.iter().any(|it| it.protocol != Protocol::Plaintext))
    };
    let has_logins = settings.http_auth == HttpAuth::Required
        || settings.bootstrap_user.is_some()
        || settings.bootstrap_user_file.is_some()
        || settings.oauth_jwks.is_some()
        || settings.oidc_issuer.is_some();
    ((has_logins || is_protected(file)) && !is_protected(settings)).then(|| {
        format!(
            "the image's listener {address} accepts clients without a login, although other \
             settings ask for one; set --listen SASL_SSL://{address}, or allow it with --listen \
             PLAINTEXT://{address}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::variables_of;
    use super::*;

    fn image() -> Variables {
        let file = include_str!("../../../../packaging/Containerfile");
        let lines: Vec<_> = file.lines().filter(|line| line.starts_with("ENV ")).collect();
        variables_of(&lines.join(" "))
    }

    fn settings(file: &str) -> Config {
        let mut table: Table = file.parse().unwrap();
        add_defaults(&mut table, &image()).unwrap();
        keys::settings(&table).unwrap()
    }

    #[test]
    fn the_config_file_replaces_each_value_of_the_image() {
        assert!(!image().contains_key("JANGBU_LISTEN") && !image().contains_key("JANGBU_HTTP"));
        let default = settings("");
        assert!(has_listener(&default, &image()) && default.http.ip().is_unspecified());
        let own = settings("listen = 'SSL://:1'\nhttp = '127.0.0.1:2'");
        assert_eq!((own.listen, own.http.port()), (vec!["SSL://:1".to_owned()], 2));
        let data = |file: &str| other_data(&file.parse().unwrap(), &image());
        assert_eq!(data("data = '/data'"), Some(PathBuf::from("/data")));
        assert_eq!((data(""), data("data = '/var/lib/jangbu/'")), (None, None));
    }

    #[test]
    fn data_in_the_images_directory_is_not_left_behind() {
        let image = tempfile::tempdir().unwrap();
        check_unused(image.path(), Path::new("/data")).unwrap();
        std::fs::create_dir(image.path().join("store")).unwrap();
        let error = check_unused(image.path(), Path::new("/data")).unwrap_err();
        assert!(error.to_string().contains("--data"), "{error}");
    }

    #[test]
    fn the_images_listener_is_no_explicit_exception() {
        for (text, file, is_found) in [
            ("", "", false),
            ("http_auth = 'required'", "", true),
            ("http_auth = 'required'\nlisten = 'PLAINTEXT://:9092'", "", false),
            ("listen = ':9092'", "listen = 'SASL_SSL://:9092'", true),
        ] {
            let found = open_listener(&settings(text), &settings(file), &image());
            assert_eq!(found.is_some(), is_found, "{text}: {found:?}");
        }
    }
}

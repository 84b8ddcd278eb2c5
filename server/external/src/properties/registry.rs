//! The schema registry in a properties file, with the names of Confluent's clients.
//!
//! Invariants:
//! - The brokers' login is copied only if the file asks for that, with `SASL_INHERIT` or `SASL_OAUTHBEARER_INHERIT`.
//! - What is not supported here becomes a refusal, which does not affect the brokers.

use anyhow::{Context, bail, ensure};
use percent_encoding::percent_decode_str;

use super::super::separate::{Separate, split_login};
use super::super::settings::{Provider, Settings, Source};
use super::sasl::cleartext_warning;
use super::{Values, tls};

const PREFIX: &str = "schema.registry.";
const BASIC: &str = "basic.auth.credentials.source";
const BEARER: &str = "bearer.auth.credentials.source";

pub(super) fn read(all: &Values, brokers: &Settings, warnings: &mut Vec<String>) -> Separate {
    let prefixed = all.0.iter().filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?, value)));
    let logins = all.0.iter().filter(|(key, value)| {
        (key.starts_with("basic.auth.") || key.starts_with("bearer.auth.")) && !value.is_empty()
    });
    let values = Values(prefixed.chain(logins).collect());
    let urls = values
        .get("url")
        .map(|urls| Vec::from_iter(urls.split(',').map(|url| split_login(url.trim()).0)).join(","));
    let tls = tls(&values, "the schema registry", warnings);
    let login = (all.check_references(&[PREFIX, "basic.auth.", "bearer.auth."]))
        .and_then(|()| bearer(&values, brokers, &tls, warnings))
        .and_then(|bearer| bearer.map_or_else(|| basic(&values, brokers), Ok))
        .unwrap_or_else(|error| Settings {
            refusal: Some(error.to_string()),
            ..Settings::default()
        });
    Separate { urls, settings: tls.with_login_of(&login) }
}

fn basic(values: &Values, brokers: &Settings) -> anyhow::Result<Settings> {
    let login = |user: &str, password: &str| Settings {
        user: Some(user.to_owned()),
        password: Some(Source::Text(password.to_owned())),
        ..Settings::default()
    };
    let in_url =
        values.get("url").and_then(|urls| urls.split(',').find_map(|it| split_login(it).1));
    let source = values.get(BASIC).map(str::to_ascii_uppercase);
    Ok(match (source.as_deref(), in_url, values.get("basic.auth.user.info")) {
        (Some("SASL_INHERIT"), ..) => {
            ensure!(brokers.password.is_some(), "{BASIC}=SASL_INHERIT needs a SASL password");
            Settings::default().with_login_of(brokers)
        }
        (Some(other), ..) if other != "URL" && other != "USER_INFO" => {
            bail!("{BASIC}={other} is not supported")
        }
        (None | Some("URL"), Some(pair), _) | (_, Some(pair), None) => {
            let (user, password) = pair.split_once(':').unwrap_or((pair, ""));
            let [user, password] =
                [user, password].map(|it| percent_decode_str(it).decode_utf8_lossy());
            login(&user, &password)
        }
        (_, _, Some(pair)) => {
            let (user, password) =
                pair.split_once(':').context("basic.auth.user.info must be USER:PASSWORD")?;
            login(user, password)
        }
        (_, None, None) => Settings::default(),
    })
}

fn bearer(
    values: &Values,
    brokers: &Settings,
    tls: &Settings,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Option<Settings>> {
    let need =
        |key: &str| values.get(key).map(str::to_owned).with_context(|| format!("{key} is missing"));
    let mut login = Settings::default();
    match values.get(BEARER).map(str::to_ascii_uppercase).as_deref() {
        None if values.get("bearer.auth.token").is_none() => return Ok(None),
        None | Some("STATIC_TOKEN") => login.token = Some(Source::Text(need("bearer.auth.token")?)),
        Some("OAUTHBEARER") => {
            let url = need("bearer.auth.issuer.endpoint.url")?;
            warnings.extend(cleartext_warning(&url));
            login.provider = Some(Box::new(Provider {
                url,
                client_id: need("bearer.auth.client.id")?,
                client_secret: Source::Text(need("bearer.auth.client.secret")?),
                scope: need("bearer.auth.scope").ok(),
                is_encoded: false,
                tls: tls.clone(),
            }));
        }
        Some("SASL_OAUTHBEARER_INHERIT") => {
            (login.token, login.provider) = (brokers.token.clone(), brokers.provider.clone());
            ensure!(
                login.has_login(),
                "{BEARER}=SASL_OAUTHBEARER_INHERIT needs a login with OAUTHBEARER"
            );
        }
        Some(other) => bail!("{BEARER}={other} is not supported"),
    }
    for key in ["bearer.auth.logical.cluster", "bearer.auth.identity.pool.id"] {
        warnings.extend(values.get(key).map(|_| format!("{key} is not supported, and is ignored")));
    }
    Ok(Some(login))
}

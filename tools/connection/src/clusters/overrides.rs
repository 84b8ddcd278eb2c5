//! The TLS and SASL settings from a command's flags, variables and prompts.
//!
//! Invariant: the environment's password is used only if `JANGBU_USER` is unset or names the same user.

use std::path::PathBuf;

use anyhow::bail;
use jangbu_cli::ClientSecurityArgs;
use jangbu_client::Security;
use jangbu_external::settings::{Missing, SaslMechanism, Settings, Source};
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::secret::{self, variable};

pub(super) fn from_flags(flags: &ClientSecurityArgs) -> Settings {
    let file = |path: &Option<PathBuf>| path.clone().map(Source::File);
    Settings {
        tls: flags.tls,
        tls_ca: file(&flags.tls_ca),
        tls_ca_password: file(&flags.tls_ca_password_file),
        tls_cert: file(&flags.tls_cert),
        tls_key: file(&flags.tls_key),
        tls_key_password: file(&flags.tls_key_password_file),
        user: flags.user.clone(),
        password: file(&flags.password_file),
        mechanism: flags.sasl_mechanism,
        token: file(&flags.token_file),
        ..Settings::default()
    }
}

/// Without the password, which [`with_secret_variables`] adds.
pub(super) fn from_variables() -> anyhow::Result<Settings> {
    let file = |name| variable(name).map(|path| Source::File(path.into()));
    let tls = match variable("JANGBU_CLIENT_TLS").map(|it| it.to_ascii_lowercase()).as_deref() {
        Some("true" | "yes" | "on" | "1") => true,
        Some("false" | "no" | "off" | "0") | None => false,
        Some(_) => bail!(BadUsage("JANGBU_CLIENT_TLS must be true or false")),
    };
    let user = variable("JANGBU_USER");
    Ok(Settings {
        tls,
        tls_ca: file("JANGBU_CLIENT_TLS_CA"),
        tls_cert: file("JANGBU_CLIENT_TLS_CERT"),
        tls_key: file("JANGBU_CLIENT_TLS_KEY"),
        token: variable("JANGBU_TOKEN").filter(|_| user.is_none()).map(Source::Text),
        user,
        ..Settings::default()
    })
}

/// Takes a missing password or token from the environment.
pub(super) fn with_secret_variables(mut settings: Settings) -> Settings {
    let text = |name| variable(name).map(Source::Text);
    settings.tls_ca_password =
        settings.tls_ca_password.or_else(|| text("JANGBU_CLIENT_TLS_CA_PASSWORD"));
    settings.tls_key_password =
        settings.tls_key_password.or_else(|| text("JANGBU_CLIENT_TLS_KEY_PASSWORD"));
    let is_for_user = |user: &String| variable("JANGBU_USER").is_none_or(|it| it == *user);
    if settings.mechanism == Some(SaslMechanism::OAuthBearer) && settings.provider.is_none() {
        settings.token = settings.token.or_else(|| variable("JANGBU_TOKEN").map(Source::Text));
    } else if settings.user.as_ref().is_some_and(is_for_user) {
        settings.password =
            settings.password.or_else(|| variable("JANGBU_PASSWORD").map(Source::Text));
    }
    settings
}

/// As [`Settings::security`], but a missing password is asked for, with `place` at the end of the prompt.
pub(super) fn security(settings: &Settings, place: &str) -> anyhow::Result<Security> {
    let security = settings.without_login().map_err(name_password_flags)?;
    let sasl = settings.sasl().or_else(|error| match error.downcast::<Missing>()? {
        Missing::User => {
            bail!(BadUsage("a login with a password needs a user name; use --user or JANGBU_USER"))
        }
        Missing::Token => {
            bail!(BadUsage("OAUTHBEARER needs a token; use --token-file or JANGBU_TOKEN"))
        }
        Missing::Password => {
            let user = settings.user.as_deref().unwrap_or_default();
            let typed = secret::prompt(&format!("Password for {user}{place}"))?.ok_or(BadUsage(
                "no password; use --password-file, JANGBU_PASSWORD, or password_file in the named cluster",
            ))?;
            Settings { password: Some(Source::Text(typed)), ..settings.clone() }.sasl()
        }
    })?;
    Ok(sasl.into_iter().fold(security, Security::with_sasl))
}

/// The client crate's error cannot name this program's settings.
fn name_password_flags(mut error: anyhow::Error) -> anyhow::Error {
    if let Some(jangbu_client::Error::Invalid(reason)) = error.downcast_mut()
        && reason.ends_with(&jangbu_wire::keystore::Error::NoPassword.to_string())
    {
        reason
            .push_str("; use --tls-key-password-file, or --tls-ca-password-file for a trust store");
    }
    error
}

//! TLS and SASL settings from one source, how sources override each other, and the client's `Security` for the result.
//!
//! Invariant: a stored password is used only for the user that it is stored with, and a stored key only with its certificate.
//!
//! Not here: flags, variables and prompts (`tools/connection/src/clusters/overrides.rs`).

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use jangbu_client_core::{
    HostNameCheck, OAuthClientAuthentication, OAuthConfig, Sasl, Security, TlsConfig,
};

use crate::secret;

/// A SASL mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SaslMechanism {
    Plain,
    ScramSha256,
    ScramSha512,
    OAuthBearer,
}

impl SaslMechanism {
    pub const ALL: [Self; 4] =
        [Self::Plain, Self::ScramSha256, Self::ScramSha512, Self::OAuthBearer];

    /// The name in the protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// # Errors
    /// If `name` is none of the four, in any case.
    pub fn parse(name: &str) -> anyhow::Result<Self> {
        Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name)).with_context(|| {
            format!(
                "unsupported SASL mechanism {name:?}; use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"
            )
        })
    }
}

/// What a login lacks.
#[derive(Debug, thiserror::Error)]
pub enum Missing {
    #[error("a login with a password needs a user name")]
    User,
    #[error("the login has no password")]
    Password,
    #[error("OAUTHBEARER needs a token")]
    Token,
}

/// A password, token, certificate or key.
#[derive(Clone, PartialEq, Eq)]
pub enum Source {
    File(PathBuf),
    Text(String),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// TLS even without any certificate.
    pub tls: bool,
    pub tls_ca: Option<Source>,
    pub tls_ca_password: Option<Source>,
    pub tls_cert: Option<Source>,
    pub tls_key: Option<Source>,
    pub tls_key_password: Option<Source>,
    /// Of the key within a JKS store.
    pub tls_key_entry_password: Option<Source>,
    /// The system's CAs are trusted in addition to `tls_ca`.
    pub has_system_roots: bool,
    pub skips_host_name: bool,
    pub user: Option<String>,
    pub password: Option<Source>,
    pub mechanism: Option<SaslMechanism>,
    pub token: Option<Source>,
    pub provider: Option<Box<Provider>>,
    /// Of `OAUTHBEARER` (KIP-342).
    pub extensions: BTreeMap<String, String>,
    /// Why the login that a file asks for is not supported. Another login may replace it.
    pub refusal: Option<String>,
}

/// An OAuth token endpoint, and the client credentials for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Provider {
    pub url: String,
    pub client_id: String,
    pub client_secret: Source,
    pub scope: Option<String>,
    /// Whether the id and the secret are form-encoded within the `Authorization` header.
    pub is_encoded: bool,
    /// Only its TLS settings count.
    pub tls: Settings,
}

impl Provider {
    fn sasl(&self) -> anyhow::Result<Sasl> {
        let authentication = match self.is_encoded || self.client_id.contains(':') {
            true => OAuthClientAuthentication::Basic,
            false => OAuthClientAuthentication::BasicUnencoded,
        };
        let mut config = OAuthConfig::new(&self.url, &self.client_id, self.client_secret.read()?)
            .with_client_authentication(authentication)
            .with_tls(self.tls.tls_config()?)
            .with_insecure_http(true);
        if let Some(scope) = &self.scope {
            config = config.with_scope(scope);
        }
        Ok(Sasl::oauth_client_credentials(config)?)
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.fmt(f),
            Self::Text(_) => f.write_str("[redacted]"),
        }
    }
}

impl Source {
    fn read(&self) -> anyhow::Result<String> {
        match self {
            Self::File(path) => secret::read(path),
            Self::Text(text) => Ok(text.clone()),
        }
    }
}

impl Settings {
    /// These settings, completed by those of `base`.
    pub fn over(self, mut base: Self) -> Self {
        if self.tls_cert.is_some() {
            (base.tls_key, base.tls_key_password, base.tls_key_entry_password) = (None, None, None);
        }
        if self.tls_ca.is_some() {
            base.tls_ca_password = None;
        }
        if self.token.is_some() || self.user.is_some() {
            (base.provider, base.refusal) = (None, None);
        }
        if self.token.is_some() {
            (base.user, base.password, base.mechanism) = (None, None, None);
        } else if self.user.is_some() {
            base.token = None;
            base.password = base.password.filter(|_| self.user == base.user);
            base.mechanism = base.mechanism.filter(|it| *it != SaslMechanism::OAuthBearer);
        }
        Self {
            tls: self.tls || base.tls,
            tls_ca: self.tls_ca.or(base.tls_ca),
            tls_ca_password: self.tls_ca_password.or(base.tls_ca_password),
            tls_cert: self.tls_cert.or(base.tls_cert),
            tls_key: self.tls_key.or(base.tls_key),
            tls_key_password: self.tls_key_password.or(base.tls_key_password),
            user: self.user.or(base.user),
            password: self.password.or(base.password),
            mechanism: self.mechanism.or(base.mechanism),
            token: self.token.or(base.token),
            ..base
        }
    }

    /// The TLS settings of `self` with the login of `other`.
    pub fn with_login_of(self, other: &Self) -> Self {
        let Self { user, password, mechanism, token, provider, extensions, refusal, .. } =
            other.clone();
        Self { user, password, mechanism, token, provider, extensions, refusal, ..self }
    }

    pub fn has_login(&self) -> bool {
        self.user.is_some()
            || self.token.is_some()
            || self.provider.is_some()
            || self.refusal.is_some()
    }

    /// Changes the path of every certificate, key and token.
    pub fn relocate(&mut self, locate: &dyn Fn(&Path) -> PathBuf) {
        for source in [&mut self.tls_ca, &mut self.tls_cert, &mut self.tls_key, &mut self.token] {
            if let Some(Source::File(path)) = source {
                *path = locate(path);
            }
        }
        if let Some(provider) = &mut self.provider {
            provider.tls.relocate(locate);
        }
    }

    pub fn uses_tls(&self) -> bool {
        self.tls || self.tls_ca.is_some() || self.tls_cert.is_some() || self.tls_key.is_some()
    }

    /// Reads the files.
    ///
    /// # Errors
    /// [`Missing`], a refusal, or a file that is invalid.
    pub fn security(&self) -> anyhow::Result<Security> {
        Ok(self.sasl()?.into_iter().fold(self.without_login()?, Security::with_sasl))
    }

    /// The TLS part of [`Self::security`].
    pub fn without_login(&self) -> anyhow::Result<Security> {
        Ok(match self.uses_tls() {
            true => Security::default().with_tls(&self.tls_config()?)?,
            false => Security::default(),
        })
    }

    fn tls_config(&self) -> anyhow::Result<TlsConfig> {
        let check = match self.skips_host_name {
            true => HostNameCheck::Off,
            false => HostNameCheck::AlternativeOrCommonName,
        };
        let mut config = TlsConfig::default()
            .with_host_name_check(check)
            .with_system_roots(self.has_system_roots);
        if let Some(password) = &self.tls_key_entry_password {
            config = config.with_key_entry_password(password.read()?);
        }
        if let Some(password) = &self.tls_ca_password {
            config = config.with_ca_password(password.read()?);
        }
        if let Some(password) = &self.tls_key_password {
            config = config.with_key_password(password.read()?);
        }
        let config = match self.tls_ca.clone() {
            Some(Source::File(path)) => config.with_ca_file(path),
            Some(Source::Text(pem)) => config.with_ca_pem(pem),
            None => config,
        };
        let config = match self.tls_cert.clone() {
            Some(Source::File(path)) => config.with_cert_file(path),
            Some(Source::Text(pem)) => config.with_cert_pem(pem),
            None => config,
        };
        Ok(match self.tls_key.clone() {
            Some(Source::File(path)) => config.with_key_file(path),
            Some(Source::Text(pem)) => config.with_key_pem(pem),
            None => config,
        })
    }

    /// The SASL part of [`Self::security`].
    pub fn sasl(&self) -> anyhow::Result<Option<Sasl>> {
        if let (Some(reason), None, None) = (&self.refusal, &self.token, &self.password) {
            bail!("{reason}");
        }
        let login: fn(String, String) -> Sasl = match self.mechanism {
            None if self.token.is_some() || self.provider.is_some() => {
                return self.oauth_bearer().map(Some);
            }
            None if self.user.is_none() && self.password.is_none() => return Ok(None),
            Some(SaslMechanism::OAuthBearer) => return self.oauth_bearer().map(Some),
            Some(SaslMechanism::Plain) => Sasl::plain,
            Some(SaslMechanism::ScramSha256) => Sasl::scram_sha_256,
            Some(SaslMechanism::ScramSha512) | None => Sasl::scram_sha_512,
        };
        let user = self.user.clone().filter(|user| !user.is_empty()).ok_or(Missing::User)?;
        let password = self.password.as_ref().ok_or(Missing::Password)?.read()?;
        Ok(Some(login(user, password)))
    }

    fn oauth_bearer(&self) -> anyhow::Result<Sasl> {
        let sasl = match (self.token.clone(), &self.provider) {
            (Some(source), _) => {
                // Fails now, and not as an unreachable broker.
                source.read()?;
                Sasl::oauth_bearer(move || std::future::ready(source.read()))
            }
            (None, Some(provider)) => provider.sasl()?,
            (None, None) => bail!(Missing::Token),
        };
        let mut extensions = self.extensions.iter();
        Ok(extensions.try_fold(sasl, |sasl, (name, value)| sasl.with_extension(name, value))?)
    }
}

#[cfg(test)]
mod tests {
    use super::{SaslMechanism, Settings, Source};

    fn text(text: &str) -> Option<Source> {
        Some(Source::Text(text.to_owned()))
    }

    fn user(name: &str) -> Settings {
        Settings { user: Some(name.to_owned()), ..Settings::default() }
    }

    fn profile() -> Settings {
        Settings {
            tls_ca: text("ca"),
            tls_cert: text("cert"),
            tls_key: text("key"),
            password: text("hunter2"),
            mechanism: Some(SaslMechanism::Plain),
            ..user("admin")
        }
    }

    #[test]
    fn a_stored_password_stays_with_its_user() {
        assert_eq!(user("admin").over(profile()), profile());
        let expected = Settings { user: Some("bob".into()), password: None, ..profile() };
        assert_eq!(user("bob").over(profile()), expected);
        assert!(!format!("{:?}", profile()).contains("hunter2"));
    }

    #[test]
    fn a_token_and_a_user_replace_each_other() {
        let token = Settings { token: text("t"), ..Settings::default() }.over(profile());
        assert_eq!(token.sasl().unwrap().unwrap().mechanism(), "OAUTHBEARER");
        assert_eq!((&token.user, &token.password, &token.tls_ca), (&None, &None, &text("ca")));
        let bob = Settings { password: text("p"), ..user("bob") }.over(token);
        assert_eq!(bob.sasl().unwrap().unwrap().mechanism(), "SCRAM-SHA-512");
    }

    #[test]
    fn another_certificate_does_not_inherit_the_key() {
        let other = Settings { tls_cert: text("other"), ..Settings::default() }.over(profile());
        assert_eq!((other.tls_cert, other.tls_key), (text("other"), None));
    }

    #[test]
    fn incomplete_credentials_are_refused_and_not_dropped() {
        assert!(Settings::default().sasl().unwrap().is_none());
        for settings in [
            Settings { password: text("p"), ..Settings::default() },
            Settings { mechanism: Some(SaslMechanism::Plain), ..Settings::default() },
            Settings { mechanism: Some(SaslMechanism::OAuthBearer), ..user("a") },
        ] {
            assert!(settings.sasl().is_err(), "{settings:?}");
        }
    }
}

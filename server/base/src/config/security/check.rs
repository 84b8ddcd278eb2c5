//! Rejects security settings that are incomplete or contradict each other, and names those without effect.
//!
//! Not here: the contents of files, which the `security` layer checks as it loads them.

use super::{ClientAuth, ListenerConfig, MECHANISMS, Protocol};
use crate::config::Config;

/// 365 days.
const REAUTH_MS_MAX: u64 = 31_536_000_000;

impl Config {
    /// Checks the security settings of a node with these listeners.
    ///
    /// # Errors
    /// A message that names the flag and what it lacks.
    #[doc(hidden)]
    pub fn validate_security(&self, listeners: &[ListenerConfig]) -> Result<(), String> {
        self.validate_tls(listeners)?;
        self.validate_sasl()?;
        self.validate_oidc()?;
        self.validate_groups()?;
        self.validate_peers()?;
        self.validate_passwords()?;
        if self.bootstrap_user.is_some() && self.bootstrap_user_file.is_some() {
            let text = "JANGBU_BOOTSTRAP_USER and --bootstrap-user-file are mutually exclusive";
            return Err(text.to_owned());
        }
        Ok(())
    }

    fn validate_tls(&self, listeners: &[ListenerConfig]) -> Result<(), String> {
        let has_cert = self.tls_cert.is_some();
        if let Some(listener) = listeners.iter().find(|listener| listener.protocol.is_tls()) {
            needs(true, &format!("listener {}", listener.name), has_cert, "--tls-cert")?;
        }
        needs(self.http_tls, "--http-tls", has_cert, "--tls-cert")?;
        needs(self.tls_key.is_some(), "--tls-key", has_cert, "--tls-cert")?;
        needs(self.tls_ca.is_some(), "--tls-ca", has_cert, "--tls-cert")?;
        needs(self.tls_issuer_ca.is_some(), "--tls-issuer-ca", has_cert, "--tls-cert")?;
        let asks = self.client_auth_modes()?.values().any(|mode| *mode != ClientAuth::None);
        needs(asks, "--tls-client-auth", self.tls_ca.is_some(), "--tls-ca")?;
        self.http_client_auth().map(drop)
    }

    fn validate_passwords(&self) -> Result<(), String> {
        let trusted = if self.tls_ca.is_some() { &self.tls_ca } else { &self.tls_issuer_ca };
        let passwords = [
            (&self.tls_key_password_file, "--tls-key", &self.tls_cert, "--tls-cert"),
            (&self.tls_ca_password_file, "--tls-ca", trusted, "--tls-ca"),
            (&self.peer_key_password_file, "--peer-key", &self.peer_cert, "--peer-cert"),
            (&self.peer_ca_password_file, "--peer-ca", &self.peer_ca, "--peer-ca"),
            (&self.oauth_ca_password_file, "--oauth-ca", &self.oauth_ca, "--oauth-ca"),
        ];
        passwords.iter().try_for_each(|(password, flag, file, other)| {
            needs(password.is_some(), &format!("{flag}-password-file"), file.is_some(), other)
        })
    }

    fn validate_sasl(&self) -> Result<(), String> {
        let is_known = |name: &&String| MECHANISMS.iter().any(|m| m.eq_ignore_ascii_case(name));
        if let Some(unknown) = self.sasl_mechanisms.iter().find(|name| !is_known(name)) {
            let known = MECHANISMS.join(", ");
            return Err(format!("--sasl-mechanisms: `{unknown}` is not one of {known}"));
        }
        if self.sasl_reauth_ms > REAUTH_MS_MAX {
            return Err("--sasl-reauth must be at most 365 days".to_owned());
        }
        let has_jwks = self.oauth_jwks.is_some();
        let has_issuer = self.oauth_issuer.as_ref().is_some_and(|issuer| !issuer.is_empty());
        let has_audience = !self.oauth_audience.is_empty();
        needs(has_jwks, "--oauth-jwks", has_issuer, "--oauth-issuer")?;
        let has_rule = has_audience || self.oauth_allow_no_audience;
        needs(has_jwks, "--oauth-jwks", has_rule, "--oauth-audience or --oauth-allow-no-audience")?;
        let users_of_jwks = [
            ("--sasl-mechanisms OAUTHBEARER", self.mechanisms().contains(&"OAUTHBEARER")),
            ("--oauth-issuer", has_issuer),
            ("--oauth-audience", has_audience),
            ("--oauth-allow-no-audience", self.oauth_allow_no_audience),
            ("--oauth-ca", self.oauth_ca.is_some()),
        ];
        users_of_jwks.iter().try_for_each(|(flag, set)| needs(*set, flag, has_jwks, "--oauth-jwks"))
    }

    fn validate_oidc(&self) -> Result<(), String> {
        let has_issuer = self.oidc_issuer.is_some();
        let has_client = self.oidc_client_id.as_ref().is_some_and(|id| !id.is_empty());
        needs(has_issuer, "--oidc-issuer", has_client, "--oidc-client-id")?;
        // Otherwise every account of the provider would have full access.
        needs(has_issuer, "--oidc-issuer", self.authorize, "--authorize")?;
        let others = [
            ("--oidc-client-id", has_client),
            ("--oidc-client-secret-file", self.oidc_client_secret_file.is_some()),
            ("--oidc-scopes", !self.oidc_scopes.is_empty()),
            ("--oidc-principal-claim", self.oidc_principal_claim.is_some()),
            ("--oidc-skip-userinfo", self.oidc_skip_userinfo),
            ("--oidc-ca", self.oidc_ca.is_some()),
        ];
        others.iter().try_for_each(|(flag, set)| needs(*set, flag, has_issuer, "--oidc-issuer"))
    }

    fn validate_groups(&self) -> Result<(), String> {
        let has_provider = self.oauth_jwks.is_some() || self.oidc_issuer.is_some();
        let claims = [
            ("--oauth-groups-claim", &self.oauth_groups_claim),
            ("--oidc-groups-claim", &self.oidc_groups_claim),
        ];
        claims.iter().try_for_each(|(flag, claim)| {
            // Such a claim would find no groups, and so lift every Deny.
            if claim
                .as_ref()
                .is_some_and(|it| it.is_empty() || it.trim() != it || it.starts_with("$."))
            {
                return Err(format!(
                    "{flag} must name a claim, such as groups or realm_access.roles"
                ));
            }
            needs(claim.is_some(), flag, has_provider, "--oauth-jwks or --oidc-issuer")
        })
    }

    /// Without these checks, a node that lacks one setting would accept any peer.
    fn validate_peers(&self) -> Result<(), String> {
        let credentials = "--peer-cert, --peer-secret-file or JANGBU_PEER_SECRET";
        needs(self.peer_auth.is_some(), "--peer-auth", self.has_peer_credentials(), credentials)?;
        let has_cert = self.peer_cert.is_some();
        needs(self.peer_key.is_some(), "--peer-key", has_cert, "--peer-cert")?;
        needs(self.peer_ca.is_some(), "--peer-ca", has_cert, "--peer-cert")?;
        needs(!self.peer_names.is_empty(), "--peer-names", has_cert, "--peer-cert")
    }

    /// Warnings about settings that protect nothing, although they seem to.
    #[doc(hidden)]
    pub fn ineffective(&self, listeners: &[ListenerConfig]) -> Vec<&'static str> {
        let uses_tls = self.http_tls || listeners.iter().any(|one| one.protocol.is_tls());
        let modes = self.client_auth_modes().unwrap_or_default();
        let has_default_mode = modes.get(&None).is_some_and(|mode| *mode != ClientAuth::None);
        let is_skipped = |listener: &ListenerConfig| {
            listener.protocol == Protocol::SaslSsl
                && !modes.contains_key(&Some(listener.name.clone()))
        };
        let warnings = [
            (
                self.tls_cert.is_some() && !uses_tls,
                "--tls-cert has no effect: add an SSL or SASL_SSL listener, or --http-tls",
            ),
            (
                has_default_mode && listeners.iter().any(is_skipped),
                "--tls-client-auth applies to a SASL_SSL listener only if it names it, as NAME:MODE",
            ),
            (
                !self.authorize
                    && self
                        .oauth_groups_claim
                        .as_ref()
                        .or(self.oidc_groups_claim.as_ref())
                        .is_some(),
                "a groups claim has no effect without --authorize: every client may do everything",
            ),
            (
                !self.authorize && !self.super_users.is_empty(),
                "--super-users has no effect without --authorize: every client may do everything",
            ),
        ];
        warnings.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect()
    }
}

fn needs(is_set: bool, setting: &str, has_other: bool, other: &str) -> Result<(), String> {
    if is_set && !has_other { Err(format!("{setting} needs {other}")) } else { Ok(()) }
}

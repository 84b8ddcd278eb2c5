//! Applies the security flags and variables of `jangbu serve` to the settings of the config file.
//!
//! A list that is given replaces the file's list; it does not extend it.

use std::env::VarError;

use anyhow::bail;
use jangbu_server::Config;
use jangbu_server::config::security::{Secret, split_list};

use crate::cli::ServeArgs;

/// Overrides `config` with what `args` and the variables that hold secrets give.
pub(super) fn configure(config: &mut Config, args: &ServeArgs) -> anyhow::Result<()> {
    if let Some(secret) = secret("JANGBU_BOOTSTRAP_USER")? {
        (config.bootstrap_user, config.bootstrap_user_file) = (Some(secret), None);
    }
    if let Some(secret) = secret("JANGBU_PEER_SECRET")? {
        (config.peer_secret, config.peer_secret_file) = (Some(secret), None);
    }
    configure_lists(config, args);
    let args = &args.security;
    let paths = [
        (&mut config.tls_cert, &args.tls_cert),
        (&mut config.tls_key, &args.tls_key),
        (&mut config.tls_key_password_file, &args.tls_key_password_file),
        (&mut config.tls_ca, &args.tls_ca),
        (&mut config.tls_ca_password_file, &args.tls_ca_password_file),
        (&mut config.tls_issuer_ca, &args.tls_issuer_ca),
        (&mut config.oauth_ca, &args.oauth_ca),
        (&mut config.oauth_ca_password_file, &args.oauth_ca_password_file),
        (&mut config.bootstrap_user_file, &args.bootstrap_user_file),
        (&mut config.oidc_client_secret_file, &args.oidc_client_secret_file),
        (&mut config.oidc_ca, &args.oidc_ca),
        (&mut config.peer_cert, &args.peer_cert),
        (&mut config.peer_key, &args.peer_key),
        (&mut config.peer_key_password_file, &args.peer_key_password_file),
        (&mut config.peer_ca, &args.peer_ca),
        (&mut config.peer_ca_password_file, &args.peer_ca_password_file),
        (&mut config.peer_secret_file, &args.peer_secret_file),
        (&mut config.link_credentials_dir, &args.link_credentials_dir),
    ];
    paths.into_iter().for_each(|(value, given)| replace(value, given.as_ref()));
    replace(&mut config.tls_principal_rules, args.tls_principal_rules.as_ref());
    replace(&mut config.oauth_jwks, args.oauth_jwks.as_ref());
    replace(&mut config.oauth_issuer, args.oauth_issuer.as_ref());
    replace(&mut config.oauth_principal_claim, args.oauth_principal_claim.as_ref());
    replace(&mut config.oidc_issuer, args.oidc_issuer.as_ref());
    replace(&mut config.oidc_client_id, args.oidc_client_id.as_ref());
    replace(&mut config.oidc_principal_claim, args.oidc_principal_claim.as_ref());
    replace(&mut config.oauth_groups_claim, args.oauth_groups_claim.as_ref());
    replace(&mut config.oidc_groups_claim, args.oidc_groups_claim.as_ref());
    config.oidc_skip_userinfo = args.oidc_skip_userinfo.unwrap_or(config.oidc_skip_userinfo);
    replace(&mut config.peer_auth, args.peer_auth.as_ref());
    config.sasl_reauth_ms = args.sasl_reauth.unwrap_or(config.sasl_reauth_ms);
    config.oauth_allow_no_audience =
        args.oauth_allow_no_audience.unwrap_or(config.oauth_allow_no_audience);
    config.authorize = args.authorize.unwrap_or(config.authorize);
    config.disable_acls = args.disable_acls.unwrap_or(config.disable_acls);
    config.allow_everyone_if_no_acl =
        args.allow_everyone_if_no_acl.unwrap_or(config.allow_everyone_if_no_acl);
    config.http_tls = args.http_tls.unwrap_or(config.http_tls);
    config.http_auth = args.http_auth.unwrap_or(config.http_auth);
    Ok(())
}

fn configure_lists(config: &mut Config, args: &ServeArgs) {
    let lists = [
        (&mut config.listen, &args.listen, ','),
        (&mut config.advertise, &args.advertise, ','),
        (&mut config.listener_protocol, &args.security.listener_protocol, ','),
        (&mut config.tls_client_auth, &args.security.tls_client_auth, ','),
        (&mut config.sasl_mechanisms, &args.security.sasl_mechanisms, ','),
        (&mut config.oauth_audience, &args.security.oauth_audience, ','),
        (&mut config.oidc_scopes, &args.security.oidc_scopes, ','),
        (&mut config.peer_names, &args.security.peer_names, ','),
        (&mut config.super_users, &args.security.super_users, ';'),
    ];
    for (list, given, separator) in lists {
        let given: Vec<_> = given.iter().flat_map(|text| split_list(text, separator)).collect();
        // A variable that is set but empty must not lift a restriction of the file.
        if !given.is_empty() {
            *list = given;
        }
    }
}

fn replace<T: Clone>(value: &mut Option<T>, given: Option<&T>) {
    if given.is_some() {
        *value = given.cloned();
    }
}

/// An empty value is an error: it is usually a substitution that failed, and the node would start unprotected.
fn secret(variable: &str) -> anyhow::Result<Option<Secret>> {
    match std::env::var(variable) {
        Ok(text) if text.trim().is_empty() => bail!("{variable} is set but empty"),
        Ok(text) => Ok(Some(Secret::new(text))),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => bail!("{variable} is not valid UTF-8"),
    }
}

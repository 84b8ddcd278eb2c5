//! The brokers' login in a properties file: a password, a token file, or OAuth client credentials.
//!
//! A login that needs a plugin becomes a refusal instead of an error, because a flag may replace it.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};

use super::super::separate::is_loopback;
use super::super::settings::{Provider, SaslMechanism, Settings, Source};
use super::{Values, tls};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// Properties that select how to log in, and the values that are built in. Kafka's classes have their simple names.
const BUILT_IN: [(&str, &[&str]); 7] = [
    ("sasl.login.callback.handler.class", &["OAuthBearerLoginCallbackHandler"]),
    (
        "sasl.client.callback.handler.class",
        &["SaslClientCallbackHandler", "OAuthBearerSaslClientCallbackHandler"],
    ),
    ("sasl.login.class", &["DefaultLogin", "OAuthBearerRefreshingLogin"]),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &["DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever"],
    ),
    ("sasl.oauthbearer.grant.type", &["client_credentials"]),
    ("sasl.oauthbearer.metadata.authentication.type", &["none"]),
    ("enable.sasl.oauthbearer.unsecure.jwt", &["false"]),
];

pub(super) fn login(values: &Values, warnings: &mut Vec<String>) -> anyhow::Result<Settings> {
    let named = values.any(&["sasl.mechanism", "sasl.mechanisms"]);
    if named.is_some_and(|name| name.eq_ignore_ascii_case("GSSAPI")) {
        SaslMechanism::parse("GSSAPI").context("Kerberos is not supported")?;
    }
    let named = named.map(SaslMechanism::parse).transpose()?;
    let (class, options) = values.0.login_module()?.unwrap_or_default();
    let options = Values(options);
    let mechanism = match (named, class.rsplit('.').next()) {
        (Some(mechanism), _) => mechanism,
        (None, Some("PlainLoginModule")) => SaslMechanism::Plain,
        (None, Some("OAuthBearerLoginModule")) => SaslMechanism::OAuthBearer,
        (None, _) => {
            bail!("sasl.mechanism is missing, and its default GSSAPI (Kerberos) is not supported")
        }
    };
    let mut login =
        Settings { mechanism: Some(mechanism), refusal: plugin(values), ..Settings::default() };
    if mechanism == SaslMechanism::OAuthBearer {
        add_oauth(&mut login, values, &options, warnings);
    } else {
        let is_delegation =
            options.get("tokenauth").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        ensure!(!is_delegation, "delegation tokens are not supported");
        login.user = options.0.get("username").or(values.get("sasl.username")).map(str::to_owned);
        let password = options.0.get("password").or(values.get("sasl.password"));
        login.password = password.filter(|it| !it.is_empty()).map(|it| Source::Text(it.to_owned()));
    }
    if login.password.is_some() || login.token.is_some() {
        warnings.extend(login.refusal.take().map(|it| format!("{it}; logging in without it")));
    }
    Ok(login)
}

/// Names the first property that asks for a way to log in that is not built in.
fn plugin(values: &Values) -> Option<String> {
    BUILT_IN.iter().find_map(|(key, built_in)| {
        let value = values.get(key)?;
        let name = value.strip_prefix("org.apache.kafka.").and_then(|it| it.rsplit('.').next());
        let is_built_in = built_in.iter().any(|it| it.eq_ignore_ascii_case(name.unwrap_or(value)));
        (!is_built_in).then(|| format!("{key}={value} is not supported"))
    })
}

fn add_oauth(login: &mut Settings, values: &Values, options: &Values, warnings: &mut Vec<String>) {
    login.extensions = extensions(values, options);
    let Some(url) = values.get(URL) else { return };
    if let Some(path) = url.strip_prefix("file://").or(url.strip_prefix("file:")) {
        login.token = Some(Source::File(path.into()));
    } else if login.refusal.is_none() {
        match provider(url, values, options, warnings) {
            Ok(provider) => login.provider = Some(Box::new(provider)),
            Err(error) => login.refusal = Some(error.to_string()),
        }
    }
}

fn provider(
    url: &str,
    values: &Values,
    options: &Values,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Provider> {
    let credential = |name: &str, option: &str| {
        let java = format!("sasl.oauthbearer.client.credentials.client.{name}");
        let librdkafka = format!("sasl.oauthbearer.client.{name}");
        let found = values.any(&[&java, &librdkafka]).or(options.get(option)).map(str::to_owned);
        found.with_context(|| {
            format!("{URL} needs {java}, {librdkafka} or the JAAS option {option}; client assertions are not supported")
        })
    };
    let mut tls = tls(options, "the token endpoint", warnings);
    let location =
        values.file("https.ca.location").filter(|it| *it != Source::File("probe".into()));
    tls.tls_ca = tls.tls_ca.or(location).or(values.text(&["https.ca.pem"]));
    warnings.extend(cleartext_warning(url));
    let encoding = values.get("sasl.oauthbearer.header.urlencode");
    Ok(Provider {
        url: url.to_owned(),
        client_id: credential("id", "clientId")?,
        client_secret: Source::Text(credential("secret", "clientSecret")?),
        scope: values.get("sasl.oauthbearer.scope").or(options.get("scope")).map(str::to_owned),
        is_encoded: encoding.is_some_and(|it| it.eq_ignore_ascii_case("true")),
        tls,
    })
}

pub(super) fn cleartext_warning(token_url: &str) -> Option<String> {
    (token_url.to_ascii_lowercase().starts_with("http://") && !is_loopback(token_url))
        .then(|| "the token endpoint is http, so the client secret is sent unencrypted".to_owned())
}

fn extensions(values: &Values, options: &Values) -> BTreeMap<String, String> {
    let listed = values.get("sasl.oauthbearer.extensions").unwrap_or_default().split(',');
    let listed = listed.filter_map(|pair| pair.trim().split_once('='));
    let prefixed =
        options.0.iter().filter_map(|(key, value)| Some((key.strip_prefix("extension_")?, value)));
    listed.chain(prefixed).map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

//! Reads the brokers and the TLS and SASL settings of a Kafka `client.properties`, with Java's or librdkafka's names.
//!
//! Invariants:
//! - `security.protocol` alone decides whether TLS and SASL are used, as in Kafka.
//! - No error or note quotes a secret.

use std::collections::HashMap;
use std::path::Path;

use anyhow::{Context, anyhow, bail, ensure};
use jangbu_cli::SaslMechanism;
use jangbu_terminal::secret;

use super::jaas;
use super::settings::{Settings, Source};

/// What a file says about connecting. Its other properties are ignored.
#[derive(Debug, Default)]
pub(super) struct Properties {
    pub brokers: Option<String>,
    pub settings: Settings,
    pub registry: Option<String>,
    /// `USER:PASSWORD` for the registry.
    pub registry_login: Option<Source>,
    /// Settings that do not take effect.
    pub warnings: Vec<&'static str>,
}

struct Values(HashMap<String, String>);

/// Relative paths in it are relative to the working directory, as in Kafka.
pub(super) fn read(path: &Path) -> anyhow::Result<Properties> {
    parse(&secret::read_text(path)?).with_context(|| format!("in {}", path.display()))
}

fn parse(text: &str) -> anyhow::Result<Properties> {
    // The byte order mark selects UTF-8, and the line feed ends a last line that is continued.
    let values =
        java_properties::read(format!("\u{feff}{text}\n").as_bytes()).map_err(|error| {
            anyhow!("invalid \\u escape in line {}", error.line_number().unwrap_or_default())
        })?;
    let values = Values(values);
    let brokers = values.any(&["bootstrap.servers", "metadata.broker.list"]).map(addresses);
    let registry = values.get("schema.registry.url").map(str::to_owned);
    let registry_login =
        values.text(&["basic.auth.user.info", "schema.registry.basic.auth.user.info"]);
    let mut properties = Properties { brokers, registry, registry_login, ..Properties::default() };
    let protocol = values.get("security.protocol").map(str::to_ascii_uppercase);
    let (has_tls, has_sasl) = match protocol.as_deref() {
        None if values.0.keys().any(|key| key.starts_with("sasl.") || key.starts_with("ssl.")) => {
            bail!(
                "security.protocol is missing; set it to SSL, SASL_SSL, SASL_PLAINTEXT or PLAINTEXT"
            )
        }
        None | Some("PLAINTEXT") => (false, false),
        Some("SSL") => (true, false),
        Some("SASL_PLAINTEXT") => (false, true),
        Some("SASL_SSL") => (true, true),
        Some(_) => bail!("security.protocol must be SSL, SASL_SSL, SASL_PLAINTEXT or PLAINTEXT"),
    };
    if values.get("config.providers").is_some() {
        let is_used =
            |key: &str| ["bootstrap.", "sasl.", "ssl."].iter().any(|it| key.starts_with(it));
        let has_reference =
            values.0.iter().any(|(key, value)| is_used(key) && value.contains("${"));
        ensure!(
            !has_reference,
            "config providers are not supported; replace each ${{...}} with its value"
        );
    }
    if has_tls {
        add_tls(&values, &mut properties);
    }
    if has_sasl {
        add_sasl(&values, &mut properties)?;
    }
    Ok(properties)
}

/// Without listener names such as `SASL_SSL://`.
fn addresses(list: &str) -> String {
    let entries = list.split([',', ' ']).filter(|entry| !entry.is_empty());
    let bare = entries.map(|entry| entry.split_once("://").map_or(entry, |(_, address)| address));
    bare.collect::<Vec<_>>().join(",")
}

fn add_tls(values: &Values, properties: &mut Properties) {
    let settings = &mut properties.settings;
    settings.tls = true;
    settings.tls_ca = values
        .file("ssl.truststore.location")
        .or_else(|| values.text(&["ssl.truststore.certificates", "ssl.ca.pem"]))
        .or_else(|| {
            values.file("ssl.ca.location").filter(|it| *it != Source::File("probe".into()))
        });
    settings.tls_cert = values
        .file("ssl.keystore.location")
        .or_else(|| values.text(&["ssl.keystore.certificate.chain", "ssl.certificate.pem"]))
        .or_else(|| values.file("ssl.certificate.location"));
    settings.tls_key = values
        .text(&["ssl.keystore.key", "ssl.key.pem"])
        .or_else(|| values.file("ssl.key.location"));
    settings.tls_ca_password = values.text(&["ssl.truststore.password"]);
    let is_pem = values.get("ssl.keystore.type").is_some_and(|it| it.eq_ignore_ascii_case("PEM"));
    settings.tls_key_password = match values.get("ssl.keystore.location") {
        Some(_) if !is_pem => values.text(&["ssl.keystore.password", "ssl.key.password"]),
        _ => values.text(&["ssl.key.password"]),
    };
    let algorithm = values.0.get("ssl.endpoint.identification.algorithm");
    if algorithm.is_some_and(|algorithm| !algorithm.trim().eq_ignore_ascii_case("https"))
        || values.get("enable.ssl.certificate.verification") == Some("false")
    {
        properties
            .warnings
            .push("certificates and host names are always verified; the file turns that off");
    }
}

fn add_sasl(values: &Values, properties: &mut Properties) -> anyhow::Result<()> {
    let module = values.get("sasl.jaas.config").map(jaas::parse).transpose();
    let module = module.context("invalid sasl.jaas.config")?;
    let class = module.as_ref().and_then(|module| module.class.rsplit('.').next());
    let mechanism = match (values.any(&["sasl.mechanism", "sasl.mechanisms"]), class) {
        (Some(name), _) => SaslMechanism::parse(name)?,
        (None, Some("PlainLoginModule")) => SaslMechanism::Plain,
        (None, Some("OAuthBearerLoginModule")) => SaslMechanism::OAuthBearer,
        (None, _) => bail!("sasl.mechanism is missing, and its default GSSAPI is not supported"),
    };
    let settings = &mut properties.settings;
    settings.mechanism = Some(mechanism);
    if mechanism == SaslMechanism::OAuthBearer {
        let url = values.get("sasl.oauthbearer.token.endpoint.url");
        let path = url.and_then(|url| url.strip_prefix("file://").or(url.strip_prefix("file:")));
        settings.token = path.map(|path| Source::File(path.into()));
        if url.is_some() && path.is_none() {
            properties.warnings.push(
                "tokens are not requested from an endpoint; use --token-file or JANGBU_TOKEN",
            );
        }
        return Ok(());
    }
    let option = |name: &str| module.as_ref()?.options.get(name).map(String::as_str);
    let is_delegation = option("tokenauth").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    ensure!(!is_delegation, "delegation tokens are not supported");
    settings.user = option("username").or(values.get("sasl.username")).map(str::to_owned);
    let password = option("password").or(values.get("sasl.password")).filter(|it| !it.is_empty());
    settings.password = password.map(|password| Source::Text(password.to_owned()));
    Ok(())
}

impl Values {
    /// Trimmed, as Kafka does; `None` if empty.
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    fn any(&self, keys: &[&str]) -> Option<&str> {
        keys.iter().find_map(|key| self.get(key))
    }

    fn text(&self, keys: &[&str]) -> Option<Source> {
        self.any(keys).map(|text| Source::Text(text.to_owned()))
    }

    fn file(&self, key: &str) -> Option<Source> {
        self.get(key).map(|path| Source::File(path.into()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::{SaslMechanism, Settings, Source, parse};

    const JAVA: &str = "\
# A comment
bootstrap.servers = SASL_SSL://a:1, b:2
security.protocol: sasl_ssl\x20
sasl.mechanism=SCRAM-SHA-256
ssl.truststore.type=PEM
ssl.truststore.location=certs/ca.pem
acks=all
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\
    username=\"ada\" \\
    password=\"pä=s;s\";";

    const LIBRDKAFKA: &str = "\
bootstrap.servers=a:1,b:2
security.protocol=SASL_SSL
sasl.mechanisms=SCRAM-SHA-256
sasl.username=ada
sasl.password=p\\u00e4=s;s
ssl.ca.location=certs/ca.pem
";

    #[test]
    fn java_and_librdkafka_files_give_the_same_settings() {
        let expected = Settings {
            tls: true,
            tls_ca: Some(Source::File("certs/ca.pem".into())),
            user: Some("ada".into()),
            password: Some(Source::Text("pä=s;s".into())),
            mechanism: Some(SaslMechanism::ScramSha256),
            ..Settings::default()
        };
        for text in [JAVA, &JAVA.replace('\n', "\r\n"), &format!("{JAVA}\\"), LIBRDKAFKA] {
            let properties = parse(text).unwrap();
            assert_eq!(properties.settings, expected, "{text}");
            assert_eq!(properties.brokers.as_deref(), Some("a:1,b:2"));
            assert!(properties.warnings.is_empty());
        }
    }

    #[test]
    fn the_protocol_decides_which_settings_count() {
        let with = |protocol| parse(&JAVA.replace("sasl_ssl", protocol)).unwrap().settings;
        assert_eq!(with("PLAINTEXT"), Settings::default());
        assert!(with("SSL").uses_tls() && with("SSL").user.is_none());
        assert!(!with("SASL_PLAINTEXT").uses_tls() && with("SASL_PLAINTEXT").user.is_some());
    }

    #[test]
    fn a_token_file_is_used_and_disabled_verification_is_reported() {
        let text = "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n\
            sasl.oauthbearer.token.endpoint.url=file:///run/token\nssl.endpoint.identification.algorithm=";
        let properties = parse(text).unwrap();
        assert_eq!(properties.settings.token, Some(Source::File("/run/token".into())));
        assert_eq!(properties.warnings.len(), 1);
    }

    #[test]
    fn what_is_not_supported_is_refused_without_quoting_the_password() {
        for (from, to, cause) in [
            ("SCRAM-SHA-256", "GSSAPI", "unsupported SASL mechanism"),
            ("sasl.mechanism", "#", "sasl.mechanism is missing"),
            ("security.protocol", "#", "security.protocol is missing"),
            ("sasl_ssl", "TLS", "security.protocol must be"),
            ("s;s\"", "s;s", "quote"),
            ("s;s", "s;s\\uzzzz", "line 8"),
            ("required", "required tokenauth=true", "delegation"),
            ("acks=all", "config.providers=file\nssl.key.pem=${file:a:b}", "providers"),
        ] {
            let error = format!("{:#}", parse(&JAVA.replace(from, to)).unwrap_err());
            assert!(error.contains(cause) && !error.contains("s;s"), "{to}: {error}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_or_refused(text in r#"(sasl\.jaas\.config=|[\\\r\n\x0c\x00\x{85}\x{2028} #!:=u"]|.){0,40}"#) {
            let parsed = parse(&format!("{text}\n\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN"));
            assert!(parsed.ok().is_none_or(|properties| properties.settings.tls));
        }
    }
}

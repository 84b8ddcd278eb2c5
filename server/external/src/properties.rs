//! Reads how to reach the brokers and the registry from a Kafka `client.properties`, with Java's or librdkafka's names.
//!
//! Invariants:
//! - `security.protocol` alone decides whether TLS and SASL are used, as in Kafka.
//! - No error or note quotes a secret.
//!
//! Not here: the syntax of the file and of `sasl.jaas.config` (`jangbu_client_core::Properties`).

mod registry;
mod sasl;

use std::path::Path;

use anyhow::{Context, bail, ensure};
use jangbu_wire::text::decode_latin1_file;

use super::separate::Separate;
use super::settings::{Settings, Source};
use crate::secret;

/// What a file says about connecting. Its other properties are ignored.
#[derive(Debug, Default)]
pub struct Properties {
    pub brokers: Option<String>,
    pub settings: Settings,
    pub registry: Separate,
    /// Settings that do not take effect, or that weaken security.
    pub warnings: Vec<String>,
}

/// Properties, or the options of a login module.
#[derive(Default)]
struct Values(jangbu_client_core::Properties);

/// Relative paths in it are relative to the working directory, as in Kafka.
pub fn read(path: &Path) -> anyhow::Result<Properties> {
    let context = || format!("in {}", path.display());
    let text = decode_latin1_file(&secret::read_bytes(path)?).with_context(context)?;
    parse(&text).with_context(context)
}

impl Properties {
    /// The file's registry, unless the file is for other brokers than these.
    pub fn registry_of(&self, brokers: &str) -> Option<String> {
        let has =
            |own: &String| brokers.split(',').any(|it| own.split(',').any(|own| own == it.trim()));
        self.registry.urls.clone().filter(|_| self.brokers.as_ref().is_none_or(has))
    }
}

fn parse(text: &str) -> anyhow::Result<Properties> {
    let values = Values(text.parse()?);
    let brokers = values.any(&["bootstrap.servers", "metadata.broker.list"]).map(addresses);
    let protocol = values.get("security.protocol").map(str::to_ascii_uppercase);
    let (has_tls, has_sasl) = match protocol.as_deref() {
        None if values
            .0
            .iter()
            .any(|(key, _)| key.starts_with("sasl.") || key.starts_with("ssl.")) =>
        {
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
    values.check_references(&["bootstrap.", "sasl.", "ssl."])?;
    let (mut settings, mut warnings) = (Settings::default(), Vec::new());
    if has_tls {
        settings = Settings { tls: true, ..tls(&values, "the brokers", &mut warnings) };
    }
    if has_sasl {
        settings = settings.with_login_of(&sasl::login(&values, &mut warnings)?);
    }
    let registry = registry::read(&values, &settings, &mut warnings);
    Ok(Properties { brokers, settings, registry, warnings })
}

/// Without listener names such as `SASL_SSL://`.
fn addresses(list: &str) -> String {
    let entries = list.split([',', ' ']).filter(|entry| !entry.is_empty());
    let bare = entries.map(|entry| entry.split_once("://").map_or(entry, |(_, address)| address));
    bare.collect::<Vec<_>>().join(",")
}

/// The `ssl.*` properties. Warnings name `server`. The content of a store decides its type.
fn tls(values: &Values, server: &str, warnings: &mut Vec<String>) -> Settings {
    let algorithm = values.0.get("ssl.endpoint.identification.algorithm").map(str::trim);
    let skips_host_name =
        algorithm.is_some_and(|it| it.is_empty() || it.eq_ignore_ascii_case("none"));
    let mut settings = Settings { skips_host_name, ..Settings::default() };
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
    settings.tls_key_entry_password = values
        .text(&["ssl.key.password"])
        .filter(|it| settings.tls_key_password.as_ref() != Some(it));
    if skips_host_name {
        warnings.push(format!(
            "ssl.endpoint.identification.algorithm turns off the host name check for {server}; \
             any certificate of a trusted CA is accepted"
        ));
    }
    let verification = values.get("enable.ssl.certificate.verification");
    if verification.is_some_and(|it| ["false", "f", "0"].contains(&&*it.to_ascii_lowercase())) {
        warnings.push(format!(
            "enable.ssl.certificate.verification=false is ignored; the certificates of {server} are always verified"
        ));
    }
    for key in ["ssl.crl.location", "ssl.engine.factory.class", "ssl.engine.location"] {
        warnings.extend(values.get(key).map(|_| format!("{key} is not supported, and is ignored")));
    }
    settings
}

impl Values {
    /// Trimmed, as Kafka does; `None` if empty.
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(str::trim).filter(|value| !value.is_empty())
    }

    /// Fails if a property with one of these prefixes refers to a config provider.
    fn check_references(&self, prefixes: &[&str]) -> anyhow::Result<()> {
        for (key, value) in self.0.iter().filter(|_| self.get("config.providers").is_some()) {
            ensure!(
                !value.contains("${") || !prefixes.iter().any(|it| key.starts_with(it)),
                "config providers are not supported; replace each ${{...}} in {key} with its value"
            );
        }
        Ok(())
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

    use super::{Settings, Source, parse};
    use crate::settings::SaslMechanism;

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
    fn only_the_host_name_check_can_be_turned_off() {
        for (line, skips, warns) in [
            ("ssl.endpoint.identification.algorithm=", true, true),
            ("ssl.endpoint.identification.algorithm=None", true, true),
            ("ssl.endpoint.identification.algorithm=HTTPS", false, false),
            ("enable.ssl.certificate.verification=False", false, true),
        ] {
            let properties = parse(&format!("{LIBRDKAFKA}{line}")).unwrap();
            assert_eq!(properties.settings.skips_host_name, skips, "{line}");
            assert_eq!(properties.warnings.len(), usize::from(warns), "{line}");
            assert!(!properties.registry.settings.skips_host_name);
        }
    }

    const OAUTH: &str = "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n\
        sasl.oauthbearer.token.endpoint.url=https://idp/token\n";

    #[test]
    fn client_credentials_have_three_spellings() {
        let [first, second, third] = [
            "sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler\n\
             sasl.jaas.config=M required clientId=a clientSecret=b scope=c extension_pool=d ssl.truststore.location=idp.pem;",
            "sasl.oauthbearer.client.credentials.client.id=a\nsasl.oauthbearer.client.credentials.client.secret=b\n\
             sasl.oauthbearer.scope=c\nsasl.jaas.config=M required extension_pool=d ssl.truststore.location=idp.pem;",
            "sasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=a\nsasl.oauthbearer.client.secret=b\n\
             sasl.oauthbearer.scope=c\nsasl.oauthbearer.extensions=pool=d\nhttps.ca.location=idp.pem",
        ]
        .map(|lines| parse(&format!("{OAUTH}{lines}")).unwrap().settings);
        assert!(first.provider.is_some() && first.extensions["pool"] == "d");
        assert_eq!((&first, &first), (&second, &third));
    }

    #[test]
    fn a_login_that_needs_a_plugin_is_refused_by_name() {
        for (key, value) in [
            (
                "sasl.login.callback.handler.class",
                "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler",
            ),
            (
                "sasl.oauthbearer.jwt.retriever.class",
                "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever",
            ),
            ("sasl.oauthbearer.metadata.authentication.type", "azure_imds"),
        ] {
            let refusal =
                parse(&format!("{OAUTH}{key}={value}")).unwrap().settings.refusal.unwrap();
            assert!(refusal.contains(key) && refusal.contains(value), "{refusal}");
        }
    }

    #[test]
    fn the_registry_has_a_login_of_its_own() {
        let login = |lines: &str| {
            let properties = parse(&format!("{LIBRDKAFKA}{lines}")).unwrap();
            assert_eq!(properties.settings, parse(LIBRDKAFKA).unwrap().settings);
            assert!(!format!("{:?}", properties.registry).contains('@'));
            properties.registry.settings
        };
        assert!(!login("schema.registry.url=https://r").has_login());
        for lines in [
            "basic.auth.user.info=key:a:b",
            "schema.registry.basic.auth.credentials.source=USER_INFO\nschema.registry.basic.auth.user.info=key:a:b",
            "schema.registry.url=https://key:a%3Ab@r",
        ] {
            let Settings { user, password, .. } = login(lines);
            assert_eq!((user, password), (Some("key".into()), Some(Source::Text("a:b".into()))));
        }
        assert_eq!(login("basic.auth.credentials.source=SASL_INHERIT").user.unwrap(), "ada");
        assert!(login("bearer.auth.token=t").token.is_some());
        assert!(login("bearer.auth.credentials.source=CUSTOM").refusal.unwrap().contains("CUSTOM"));
    }

    #[test]
    fn what_is_not_supported_is_refused_without_quoting_the_password() {
        for (from, to, cause) in [
            ("SCRAM-SHA-256", "GSSAPI", "unsupported SASL mechanism"),
            ("SCRAM-SHA-256", "AWS_MSK_IAM", "AWS_MSK_IAM"),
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

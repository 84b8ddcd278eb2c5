//! Security properties take effect or fail the build, and no secret is shown.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::{
    Conflict, Invalid, Missing, Unknown, Unsupported, assert_refused, properties, settings,
};
use crate::security::oauth::mock::Provider;
use crate::security::sasl::Mechanism;
use crate::{Sasl, Settings};

const PLAIN: &str = "security.protocol=SASL_PLAINTEXT|sasl.mechanism=PLAIN";
const BEARER: &str = "security.protocol=SASL_PLAINTEXT|sasl.mechanism=OAUTHBEARER";
const MODULE: &str = "sasl.jaas.config=org.apache.kafka.common.security";

async fn initial_response(settings: Settings) -> String {
    let Mechanism::OAuthBearer(tokens) = settings.security.sasl.unwrap().0 else {
        panic!("not OAUTHBEARER")
    };
    tokens.initial_response(&tokens.get().await.unwrap())
}

#[tokio::test]
async fn a_password_comes_from_either_spelling_unchanged() {
    let java = format!(
        r#"{PLAIN}|{MODULE}.plain.PlainLoginModule required \|  username='ada' password="hunter2;\\" ";"#
    );
    let librdkafka =
        properties(PLAIN).set("sasl.username", "ada").set("sasl.password", "hunter2;\" ");
    for settings in [settings(&java), librdkafka.build().unwrap()] {
        let expected = format!("Basic {}", STANDARD.encode("ada:hunter2;\" "));
        assert_eq!(settings.security.http_authorization().await.unwrap(), Some(expected));
        assert!(!format!("{settings:?}").contains("hunter2"));
    }
}

#[tokio::test]
async fn oauth_comes_from_either_spelling() {
    let librdkafka = "sasl.oauthbearer.method=oidc|sasl.oauthbearer.client.id=a|sasl.oauthbearer.client.secret=b+|\
        sasl.oauthbearer.scope=s|sasl.oauthbearer.extensions=logicalCluster=c, identityPoolId=p";
    let java = format!(
        "sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler|\
         {MODULE}.oauthbearer.OAuthBearerLoginModule required clientId='a' clientSecret='b+' scope='s' \
         extension_logicalCluster='c' extension_identityPoolId='p';"
    );
    for text in [librdkafka, &java] {
        let provider = Provider::start(|_| (200, r#"{"access_token":"t"}"#.into())).await;
        let settings = settings(&format!(
            "{BEARER}|{text}|sasl.oauthbearer.token.endpoint.url={}",
            provider.url
        ));
        assert_eq!(
            initial_response(settings).await,
            "n,,\x01auth=Bearer t\x01identityPoolId=p\x01logicalCluster=c\x01\x01"
        );
        let request = provider.requests().remove(0);
        assert!(
            request.contains(&STANDARD.encode("a:b+")) && request.ends_with("&scope=s"),
            "{request}"
        );
    }
}

#[tokio::test]
async fn a_token_callback_combines_with_properties() {
    let sasl = Sasl::oauth_bearer(|| async { Ok::<_, String>("t".to_owned()) });
    let build = |text: &str| properties(text).with_sasl(sasl.clone()).build();
    let settings = build(&format!("{BEARER}|sasl.oauthbearer.extensions=a=b")).unwrap();
    assert_eq!(initial_response(settings).await, "n,,\x01auth=Bearer t\x01a=b\x01\x01");
    assert!(build("").is_err() && build(PLAIN).is_err());
}

#[test]
fn certificates_are_loaded_in_either_spelling() {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let values = [own.cert.pem(), own.cert.pem(), own.signing_key.serialize_pem()];
    for names in [
        ["ssl.ca.pem", "ssl.certificate.pem", "ssl.key.pem"],
        ["ssl.truststore.certificates", "ssl.keystore.certificate.chain", "ssl.keystore.key"],
    ] {
        let mut properties =
            properties("security.protocol=ssl|ssl.keystore.type=PEM|ssl.enabled.protocols=TLSv1.3");
        properties.extend(names.into_iter().zip(&values));
        assert!(
            properties.build().unwrap().security.tls.unwrap().client_auth_cert_resolver.has_certs()
        );
    }
}

#[test]
fn no_security_property_is_skipped_or_quoted() {
    for (text, name, kind) in [
        (
            "enable.ssl.certificate.verification=false",
            "enable.ssl.certificate.verification",
            Unsupported,
        ),
        (
            "ssl.endpoint.identification.algorithm=",
            "ssl.endpoint.identification.algorithm",
            Unsupported,
        ),
        (
            "ssl.endpoint.identification.algorithm=none",
            "ssl.endpoint.identification.algorithm",
            Unsupported,
        ),
        ("sasl.kerberos.keytab=hunter2", "sasl.kerberos.keytab", Unsupported),
        ("securty.protocol=SSL", "securty.protocol", Unknown),
        ("sasl.pasword=hunter2", "sasl.pasword", Unknown),
        ("hunter2/+Ab==", "(line 2)", Unknown),
        ("sasl.password=hunter2", "sasl.password", Conflict),
        ("ssl.ca.location=ca.pem", "ssl.ca.location", Conflict),
        ("bootstrap.servers=SSL://a:1", "bootstrap.servers", Conflict),
        ("bootstrap.servers=me:hunter2@a:1", "bootstrap.servers", Invalid),
        ("security.protocol=TLS|ssl.key.password=hunter2", "security.protocol", Invalid),
        ("security.protocol=SSL|ssl.ca.location=no-such-file.pem", "ssl.ca.location", Invalid),
        ("security.protocol=SSL|ssl.ca.pem=hunter2", "ssl.ca.pem", Invalid),
        ("ssl.key.location=-----BEGIN PRIVATE KEY-----hunter2", "ssl.key.location", Invalid),
        ("security.protocol=SASL_PLAINTEXT", "sasl.mechanism", Missing),
        ("security.protocol=SASL_PLAINTEXT|sasl.mechanisms=GSSAPI", "sasl.mechanisms", Unsupported),
        (&format!("{PLAIN}|sasl.username=a"), "sasl.password", Missing),
        (
            &format!("{PLAIN}|{MODULE}.plain.PlainLoginModule required password='hunter2"),
            "sasl.jaas.config",
            Invalid,
        ),
        (
            &format!("{PLAIN}|{MODULE}.scram.ScramLoginModule required hunter2=x;"),
            "sasl.jaas.config",
            Unsupported,
        ),
        (BEARER, "sasl.oauthbearer.token.endpoint.url", Missing),
    ] {
        assert_refused(text, name, kind);
    }
}

#[test]
fn a_secret_on_a_line_of_its_own_is_not_shown() {
    let properties =
        properties("hunter2|Hunter2hunter2=x|hunter2.x==").set("sasl.password=hunter2", "");
    let shown = format!("{} {properties:?}", properties.build().unwrap_err());
    assert!(!shown.contains("hunter2") && shown.contains("(line 3)"), "{shown}");
}

//! Key stores and encrypted keys from keytool and OpenSSL, on a node and in its clients.

#[path = "../tools/credentials/site.rs"]
#[expect(dead_code, reason = "the rest serves `tests/tools/credentials.rs`")]
mod site;

use site::Site;

#[test]
fn key_stores_and_encrypted_keys_serve_the_node_and_its_clients() {
    let mut site = Site::new("");
    let keytool = "keytool -J-XX:TieredStopAtLevel=1 -storepass changeit -noprompt";
    site.ok(&format!("{keytool} -genkeypair -keyalg EC -dname CN=app -keystore app.jks"));
    site.ok(&format!("{keytool} -importcert -file ca.pem -keystore trust.jks"));
    site.ok(&format!("{keytool} -importcert -file ca.pem -keystore old-trust.jks -storetype JKS"));
    site.ok(&format!(
        "{keytool} -importkeystore -srckeystore app.jks -srcstorepass changeit -srcalias mykey \
         -destkeystore old-app.jks -deststoretype JKS -destkeypass another"
    ));
    let export = "openssl pkcs12 -export -passout file:password";
    site.ok(&format!("{export} -legacy -in node-1/tls.pem -inkey node-1/tls.key -out node.p12"));
    site.ok("openssl pkcs12 -in app.jks -passin pass:changeit -passout pass:changeit -out app.pem");
    // Before OpenSSL 3.2, this is a version 1 certificate.
    site.ok("openssl req -new -key app.pem -passin file:password -subj /CN=old -out old.csr");
    site.ok("openssl x509 -req -in old.csr -CA ca.pem -CAkey ca.key -out old.pem");
    site.ok(&format!("{export} -nokeys -in app.pem -certfile old.pem -out clients.p12"));
    let address = format!("SSL://127.0.0.1:{}", site.kafka);
    site.restart(&format!(
        "--listen {address} --advertise {address} --tls-cert node.p12 --tls-key node.p12 \
         --tls-key-password-file password --tls-ca clients.p12 --tls-ca-password-file password \
         --tls-client-auth required --super-users User:CN=app;User:CN=old"
    ));
    let store = "ssl.keystore.location=app.jks ssl.keystore.password=changeit";
    let key = "ssl.key.location=app.pem ssl.key.password=changeit";
    for (name, settings) in [
        (
            "java",
            format!("{store} ssl.truststore.location=trust.jks ssl.truststore.password=changeit"),
        ),
        (
            "jks",
            "ssl.keystore.location=old-app.jks ssl.keystore.password=changeit \
             ssl.key.password=another ssl.truststore.location=old-trust.jks"
                .to_owned(),
        ),
        ("librdkafka", format!("{key} ssl.ca.location=ca.pem ssl.certificate.location=old.pem")),
    ] {
        let text = format!("bootstrap.servers={address} security.protocol=SSL {settings}");
        site.write(name, &text.replace(' ', "\n"));
        site.ok(&format!("jangbu topic create {name} --command-config {name}"));
        site.ok(&format!("jangbu cluster import {name} {name}"));
        assert!(site.ok(&format!("jangbu --cluster {name} topic list")).contains(name));
    }
    assert!(site.http("GET", "topics").contains("librdkafka"));
    let list = "jangbu topic list --tls-cert app.jks";
    site.fails(list, "--tls-key-password-file");
    site.fails(&format!("{list} --tls-key-password-file admin.password"), "password is wrong");
}

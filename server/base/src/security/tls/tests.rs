//! Certificate files load in the forms that people have them, and every failure names its cause.

use base64::Engine;
use jangbu_wire::keystore;
use proptest::prelude::{any, proptest};
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use super::testing::{Ca, params, sockets};
use super::*;

fn settings(ca: &Ca, cert: impl AsRef<[u8]>, key: Option<&str>) -> Config {
    Config {
        tls_cert: ca.write("cert.pem", cert),
        tls_key: key.and_then(|key| ca.write("key.pem", key)),
        ..Config::default()
    }
}

fn load(config: &Config) -> Arc<ServerTls> {
    ServerTls::load(config).unwrap().unwrap()
}

/// The principal or the error that the server sees, for a client that trusts `ca` and has the PEM text `identity`.
async fn handshake(
    server: &ServerTls,
    client_auth: ClientAuth,
    ca: &Ca,
    identity: Option<&str>,
) -> Result<Option<String>, String> {
    let old = handshake_in(&rustls::version::TLS12, server, client_auth, ca, identity).await;
    let new = handshake_in(&rustls::version::TLS13, server, client_auth, ca, identity).await;
    assert_eq!(old.as_ref().ok(), new.as_ref().ok(), "{old:?} in TLS 1.2, but {new:?}");
    new
}

async fn handshake_in(
    version: &'static SupportedProtocolVersion,
    server: &ServerTls,
    client_auth: ClientAuth,
    ca: &Ca,
    identity: Option<&str>,
) -> Result<Option<String>, String> {
    let mut roots = RootCertStore::empty();
    roots.add(ca.issuer.der().clone()).unwrap();
    let builder =
        ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[version]);
    let builder = builder.unwrap().with_root_certificates(roots);
    let config = match identity {
        Some(text) => {
            let chain = keystore::certificates(text.as_bytes(), None).unwrap();
            let key = files::signing_key(text.as_bytes(), None).unwrap();
            let key =
                rustls::sign::CertifiedKey::new(chain.into_iter().map(Into::into).collect(), key);
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
        }
        None => builder.with_no_client_auth(),
    };
    let (client, socket) = sockets().await;
    let name = ServerName::try_from("localhost").unwrap();
    let connecting = TlsConnector::from(Arc::new(config)).connect(name, client);
    let (accepted, _client) = tokio::join!(server.accept(socket, client_auth), connecting);
    let (_, principal) = accepted.map_err(|error| error.to_string())?;
    Ok(principal.map(|principal| principal.to_string()))
}

fn pem(label: &str, der: &[u8]) -> String {
    let body = base64::engine::general_purpose::STANDARD.encode(der);
    format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
}

#[tokio::test]
async fn a_chain_and_its_key_load_however_the_file_was_put_together() {
    let root = Ca::new("root", None);
    let middle = Ca::new("middle", Some(&root));
    let ((leaf, key), link) = (middle.issue(&params("localhost")), middle.issuer.pem());
    let usual = format!("{leaf}{link}{key}");
    let utf16 = format!("\u{feff}{usual}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts = [
        format!("{key}{link}{leaf}"),
        format!("\u{feff}{leaf}\u{feff}{link}{key}").replace('\n', "\r\n"),
        [leaf.trim(), link.trim(), key.trim()].concat(),
        format!("Bag Attributes\n  localKeyID: 01\nsubject=CN = localhost\n{usual}\n\n"),
        usual.replace('\n', " \n    "),
        usual,
    ];
    for text in texts.map(String::into_bytes).into_iter().chain([utf16]) {
        let server = load(&settings(&root, text, None));
        assert_eq!(handshake(&server, ClientAuth::None, &root, None).await, Ok(None));
    }
}

#[tokio::test]
async fn keys_load_as_pkcs1_sec1_and_pkcs8() {
    let ca = Ca::new("ca", None);
    // A PKCS#8 document has the other formats after a header of fixed length.
    for (algorithm, label, header_bytes) in [
        (&rcgen::PKCS_RSA_SHA256, "RSA PRIVATE KEY", 26),
        (&rcgen::PKCS_ECDSA_P256_SHA256, "EC PRIVATE KEY", 29),
        (&rcgen::PKCS_ECDSA_P384_SHA384, "PRIVATE KEY", 0),
        (&rcgen::PKCS_ED25519, "PRIVATE KEY", 0),
    ] {
        let key = KeyPair::generate_for(algorithm).unwrap();
        let cert = params("localhost").signed_by(&key, &ca.issuer).unwrap().pem();
        let key =
            pem("EC PARAMETERS", b"ignored") + &pem(label, &key.serialize_der()[header_bytes..]);
        let server = load(&settings(&ca, cert, Some(&key)));
        assert_eq!(
            handshake(&server, ClientAuth::None, &ca, None).await,
            Ok(None),
            "{algorithm:?}"
        );
    }
}

#[test]
fn an_unusable_file_is_refused_with_its_cause() {
    let ca = Ca::new("ca", None);
    let (cert, key) = ca.issue(&params("localhost"));
    let mut dated = params("localhost");
    dated.not_after = date_time_ymd(2020, 2, 3);
    let expired = ca.issue(&dated);
    (dated.not_before, dated.not_after) = (date_time_ymd(3000, 1, 1), date_time_ymd(3001, 1, 1));
    let early = ca.issue(&dated);
    let header = "-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: DES-EDE3-CBC,0011223344556677\n";
    let legacy = key.replacen("-----\n", header, 1);
    let cases: [(&str, Option<&str>, &str); 11] = [
        (&cert, Some(&expired.1), "key.pem: the private key does not match the certificate"),
        (&expired.0, Some(&expired.1), "cert.pem: the certificate expired at 2020-02-03T00:00:00Z"),
        (&early.0, Some(&early.1), "not valid before 3000-01-01"),
        (&cert, Some(&pem("ENCRYPTED PRIVATE KEY", b"x")), "openssl pkey"),
        (&cert, Some(&legacy), "no password is set; see --tls-key-password-file"),
        (&cert, Some(&pem("PRIVATE KEY", b"x")), "invalid or unsupported"),
        (&cert, Some(&key[..100]), "key.pem: a PEM block has no END line"),
        (&cert, None, "no private key (--tls-key is not set)"),
        (&key, Some(&cert), "cert.pem: the file has no PEM certificate"),
        (&pem("CERTIFICATE", b"x"), Some(&key), "invalid certificate"),
        (&"x".repeat(3 << 20), Some(&key), "larger than"),
    ];
    for (cert, key, cause) in cases {
        let error = ServerTls::load(&settings(&ca, cert, key)).unwrap_err();
        assert!(error.starts_with("--tls-") && error.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn a_client_certificate_is_verified_and_mapped() {
    let (ca, other) = (Ca::new("ca", None), Ca::new("other", None));
    let joined = |(cert, key): (String, String)| cert + &key;
    let server = load(&Config {
        tls_ca: ca.file(),
        tls_principal_rules: Some(r"RULE:CN=(\w+)\.users/$1/".to_owned()),
        ..settings(&ca, joined(ca.issue(&params("localhost"))), None)
    });
    let alice = joined(ca.issue(&params("alice.users")));
    for (client_auth, identity, principal) in [
        (ClientAuth::Required, Some(&*alice), Some("User:alice")),
        (ClientAuth::Requested, Some(&*alice), Some("User:alice")),
        (ClientAuth::Requested, None, None),
        (ClientAuth::None, Some(&*alice), None),
    ] {
        let found = handshake(&server, client_auth, &ca, identity).await.unwrap();
        assert_eq!(found.as_deref(), principal);
    }
    let mut expired = params("alice.users");
    expired.not_after = date_time_ymd(2020, 2, 3);
    let stolen = ca.issue(&params("alice.users")).0 + &ca.issue(&params("bob.users")).1;
    for (identity, cause) in [
        (joined(other.issue(&params("alice.users"))), "unknown CA"),
        (joined(ca.issue(&expired)), "expired at 2020-02-03"),
        (joined(ca.issue(&params("alice.robots"))), "\"CN=alice.robots\" matches no rule"),
        (stolen, "wrong key"),
    ] {
        let error = handshake(&server, ClientAuth::Requested, &ca, Some(&identity)).await;
        assert!(error.as_ref().is_err_and(|error| error.contains(cause)), "{error:?}");
    }
    let error = handshake(&server, ClientAuth::Required, &ca, None).await.unwrap_err();
    assert!(error.contains("a client certificate is required"), "{error}");
    let error = handshake(&server, ClientAuth::None, &other, None).await.unwrap_err();
    assert!(error.contains("rejected this node's certificate (UnknownCA)"), "{error}");
}

#[tokio::test]
async fn a_plaintext_client_is_told_from_one_that_leaves() {
    let ca = Ca::new("ca", None);
    let (cert, key) = ca.issue(&params("localhost"));
    let server = load(&settings(&ca, cert, Some(&key)));
    for request in [&b"\0\0\0\x0a\0\x12"[..], b"GET / HTTP/1.1\r\n", b"", b"\x16\x03\x01"] {
        let (mut client, socket) = sockets().await;
        client.write_all(request).await.unwrap();
        client.shutdown().await.unwrap();
        let error = server.accept(socket, ClientAuth::None).await.unwrap_err();
        assert_eq!(matches!(error, Error::Plaintext), request.len() > 3, "{error}");
        assert_eq!(error.is_lost(), request.len() <= 3, "{error}");
        if matches!(error, Error::Plaintext) {
            let mut response = Vec::new();
            client.read_to_end(&mut response).await.unwrap();
            assert_eq!(response, UNEXPECTED_MESSAGE);
        }
    }
}

#[tokio::test]
async fn only_a_complete_and_stable_pair_replaces_the_old_one() {
    let (old, new) = (Ca::new("old", None), Ca::new("new", None));
    let (cert, key) = old.issue(&params("localhost"));
    let server = load(&settings(&old, cert, Some(&key)));
    let is_trusted_by = async |ca| handshake(&server, ClientAuth::None, ca, None).await.is_ok();
    let mut renewed = params("localhost");
    renewed.not_after = date_time_ymd(2100, 1, 1);
    let (cert, key) = new.issue(&renewed);
    for (file, content) in [("cert.pem", &cert[..100]), ("cert.pem", &cert), ("key.pem", "")] {
        old.write(file, content);
        server.loaded.poll();
        server.loaded.poll();
        assert!(is_trusted_by(&old).await);
    }
    old.write("key.pem", key);
    server.loaded.poll();
    assert!(is_trusted_by(&old).await, "the files may still be changing");
    server.loaded.poll();
    assert!(is_trusted_by(&new).await);
    assert_eq!(server.expiries(), [("tls_cert", 4_102_444_800)]);
}

/// A certificate for `name` and its key, in one text.
fn issued(ca: &Ca, name: &str, change: fn(&mut CertificateParams)) -> String {
    let mut params = params(name);
    change(&mut params);
    let (cert, key) = ca.issue(&params);
    cert + &key
}

#[tokio::test]
async fn a_pinned_certificate_admits_its_holder_and_nobody_else() {
    let (ca, foreign) = (Ca::new("ca", None), Ca::new("foreign", None));
    let (cert, key) = foreign.issue(&params("alice"));
    let marked = issued(&foreign, "bob", |it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained));
    let expired = issued(&foreign, "old", |it| it.not_after = date_time_ymd(2020, 2, 3));
    let web = issued(&foreign, "web", |it| {
        it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]
    });
    let alice = rcgen::Issuer::new(params("alice"), KeyPair::from_pem(&key).unwrap());
    let other_key = KeyPair::generate().unwrap();
    let from_alice = params("admin").signed_by(&other_key, &alice).unwrap().pem();
    // Self-signed and without basic constraints, as keytool writes it.
    let carol_key = KeyPair::generate().unwrap();
    let carol = params("carol").self_signed(&carol_key).unwrap().pem();
    let issuer = rcgen::Issuer::new(params("carol"), &carol_key);
    let from_carol = params("admin").signed_by(&other_key, &issuer).unwrap().pem();
    let server = load(&Config {
        tls_ca: ca.write("trust.pem", format!("{cert}{marked}{expired}{web}{carol}")),
        ..settings(&ca, issued(&ca, "localhost", |_| ()), None)
    });
    for (identity, outcome) in [
        (format!("{cert}{key}"), "User:CN=alice"),
        (marked, "User:CN=bob"),
        (carol + &carol_key.serialize_pem(), "User:CN=carol"),
        (from_carol + &other_key.serialize_pem(), "unknown CA"),
        (expired, "expired at"),
        (web, "extended key usage"),
        (cert + &other_key.serialize_pem(), "wrong key"),
        (from_alice + &other_key.serialize_pem(), "unknown CA"),
        (issued(&foreign, "alice", |_| ()), "unknown CA"),
    ] {
        let found = handshake(&server, ClientAuth::Required, &ca, Some(&identity)).await;
        assert!(format!("{found:?}").contains(outcome), "{outcome}: {found:?}");
    }
}

#[tokio::test]
async fn a_renewal_that_clients_would_reject_is_reported_and_not_used() {
    let (root, other) = (Ca::new("root", None), Ca::new("other", None));
    let middle = Ca::new("middle", Some(&root));
    let chain = |change| issued(&middle, "localhost", change) + &middle.issuer.pem();
    for tls_issuer_ca in [None, root.file()] {
        let mut renewals = vec![
            (issued(&root, "b.example", |_| ()), "names localhost"),
            (chain(|it| it.subject_alt_names.clear()), "names localhost"),
            (
                chain(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]),
                "serverAuth",
            ),
            (chain(|it| it.key_usages = vec![KeyUsagePurpose::CrlSign]), "digitalSignature"),
            (chain(|it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)), "as a CA"),
            (issued(&middle, "localhost", |_| ()), "intermediate"),
        ];
        if tls_issuer_ca.is_some() {
            renewals.push((issued(&other, "localhost", |_| ()), "unknown CA"));
        }
        let server = load(&Config { tls_issuer_ca, ..settings(&root, chain(|_| ()), None) });
        for (renewed, cause) in renewals {
            root.write("cert.pem", renewed);
            server.reload().await;
            let error = server.reload_error().unwrap_or_default();
            assert!(error.contains(cause), "{cause}: {error}");
            assert_eq!(handshake(&server, ClientAuth::None, &root, None).await, Ok(None));
        }
        root.write("ca.pem", root.issuer.pem() + &other.issuer.pem());
        root.write("cert.pem", issued(&other, "localhost", |_| ()));
        server.reload().await;
        assert_eq!(server.reload_error(), None);
        assert_eq!(handshake(&server, ClientAuth::None, &other, None).await, Ok(None));
        root.file();
    }
}

proptest! {
    #[test]
    fn no_file_content_causes_a_panic(
        prefix in any::<Vec<u8>>(),
        blocks in "(-----(BEGIN|END) (CERTIFICATE|PRIVATE KEY)-----|[A-Zé=:-]{0,9}|\r|\n){0,20}",
    ) {
        let file = [&prefix[..], blocks.as_bytes()].concat();
        assert!(files::signing_key(&file, None).is_err());
        for certificate in keystore::certificates(&file, None).unwrap_or_default() {
            assert!(mapping::subject(&certificate).is_err());
        }
    }
}

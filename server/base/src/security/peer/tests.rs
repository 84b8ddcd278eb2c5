//! Only a holder of the secret, or of a node's certificate, is accepted at either end of a connection.

use proptest::prelude::proptest;
use rcgen::ExtendedKeyUsagePurpose;

use super::*;
use crate::security::tls::testing::{Ca, params, sockets, with_secret};

const OLD: &str = "0123456789abcdef";
const NEW: &str = "fedcba9876543210";

fn load(config: &Config) -> Arc<PeerAuth> {
    PeerAuth::load(config).unwrap().unwrap()
}

/// The error of the side that refuses the other's certificate.
async fn handshake(dialer: &PeerAuth, listener: &PeerAuth) -> Result<(), String> {
    let (client, server) = sockets().await;
    match tokio::join!(dialer.connect(client), listener.accept(server)) {
        (Ok(_), Ok(_)) => Ok(()),
        (Err(error), _) | (_, Err(error)) => Err(error.to_string()),
    }
}

/// `stranger` accepts `node`, but `node` refuses it in both directions.
async fn assert_refuses(node: &PeerAuth, stranger: &PeerAuth, cause: &str) {
    for refused in [handshake(node, stranger).await, handshake(stranger, node).await] {
        assert!(refused.as_ref().is_err_and(|error| error.contains(cause)), "{refused:?}");
    }
}

#[tokio::test]
async fn every_line_of_a_secret_is_accepted_and_the_first_is_used() {
    let ca = Ca::new("files", None);
    let peer_secret_file = ca.write("secret", format!("\u{feff}{OLD}\r\n\r\n {NEW} \r\n"));
    let both = load(&Config { peer_secret_file, ..Config::default() });
    let (old, swapped) = (load(&with_secret(OLD)), load(&with_secret(&format!("{NEW}\n{OLD}"))));
    for other in [&old, &swapped] {
        assert_eq!(handshake(&both, other).await, Ok(()));
        assert_eq!(handshake(other, &both).await, Ok(()));
    }
    assert_refuses(&old, &swapped, "peer secret").await;

    ca.write("secret", NEW);
    both.loaded.poll();
    both.loaded.poll();
    assert_eq!(handshake(&both, &swapped).await, Ok(()));
    assert!(handshake(&old, &both).await.is_err());
}

#[test]
fn the_key_of_a_secret_is_the_same_in_every_release() {
    let (_, keys) = secret::derive(OLD).unwrap();
    let hex: Vec<_> = keys[0].iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        hex[12..].concat(),
        "f0aba232c382473a1c8031d6d77c6b5209ab0fc7ef003769c2d7acc14c677800"
    );
}

#[test]
fn a_weak_secret_is_refused_without_being_shown() {
    for (text, cause) in [
        ("hunter2", "at least 16 bytes"),
        (&format!("{OLD}\nhunter2"), "at least 16 bytes"),
        (" \n", "empty"),
        (&format!("# hunter2 was the old secret\n{OLD}"), "comments"),
        (&format!("{OLD}\u{fffd}"), "not text"),
        (&format!("{OLD}\n").repeat(5), "at most 4"),
    ] {
        let error = PeerAuth::load(&with_secret(text)).unwrap_err();
        assert!(error.contains(cause), "{error}");
        assert!(!error.contains("hunter2") && !error.contains(OLD), "{error}");
    }
    assert!(!format!("{:?}", load(&with_secret(OLD))).contains(OLD));
}

#[tokio::test]
async fn only_certificates_of_the_peer_ca_are_accepted() {
    let (nodes, clients) = (Ca::new("nodes", None), Ca::new("clients", None));
    let (one, two) = (load(&nodes.node("one")), load(&nodes.node("two")));
    assert_eq!(handshake(&one, &two).await, Ok(()));
    let peer_ca = clients.write("both.pem", clients.issuer.pem() + &nodes.issuer.pem());
    let client = load(&Config { peer_ca, ..clients.node("one") });
    assert_refuses(&two, &client, "unknown CA").await;
    assert!(handshake(&load(&with_secret(OLD)), &one).await.is_err());
    let roles: Vec<_> = one.expiries().into_iter().map(|(role, _)| role).collect();
    assert_eq!(roles, ["peer_cert", "peer_ca"]);
}

#[tokio::test]
async fn a_ca_that_also_signs_clients_needs_the_names_of_the_nodes() {
    let ca = Ca::new("ca", None);
    let (below, namesake) = (Ca::new("below", Some(&ca)), Ca::new("ca", None));
    for (tls_ca, overlaps) in [(ca.file(), true), (below.file(), true), (namesake.file(), false)] {
        let loaded = PeerAuth::load(&Config { tls_ca, ..ca.node("one") });
        assert_eq!(loaded.is_err_and(|error| error.contains("overlaps")), overlaps);
    }
    let named = |name| {
        let peer_names = vec!["one".to_owned(), "two".to_owned()];
        Config { tls_ca: ca.file(), peer_names, ..ca.node(name) }
    };
    let one = load(&named("one"));
    assert_eq!(handshake(&load(&named("two")), &one).await, Ok(()));
    assert_refuses(&one, &load(&ca.node("alice")), "--peer-names").await;
    assert!(PeerAuth::load(&named("three")).unwrap_err().contains("--peer-names"));
}

#[test]
fn a_node_does_not_start_with_a_certificate_that_nodes_would_refuse() {
    let (ca, other) = (Ca::new("ca", None), Ca::new("other", None));
    let error = PeerAuth::load(&Config { peer_ca: other.file(), ..ca.node("one") });
    assert!(error.unwrap_err().contains("unknown CA"));
    let mut server_only = params("one");
    server_only.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let (cert, key) = ca.issue(&server_only);
    let peer_cert = ca.write("server.pem", cert + &key);
    let error = PeerAuth::load(&Config { peer_cert, ..ca.node("one") }).unwrap_err();
    assert!(error.contains("extended key usage ClientAuth"), "{error}");
}

proptest! {
    #[test]
    fn no_accepted_secret_is_short(text in "(\\PC{0,20}[\r\n ]){0,6}") {
        let secrets = secret::secrets(&text).unwrap_or_default();
        assert!(secrets.iter().all(|secret| secret.trim().len() >= 16));
    }
}

//! Which URLs are chosen among several servers, and which of them see the login.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jangbu_client_core::Sasl;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;

const WITHOUT_ID: &str = "WWW-Authenticate: Basic realm=\"jangbu\"\r\n";

struct Server {
    url: String,
    saw_login: Arc<AtomicBool>,
}

/// A registry of the cluster `id`. With `challenge`, it responds with these headers unless there is a login.
async fn serve(id: &'static str, challenge: Option<&'static str>) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/registry", listener.local_addr().unwrap());
    let server = Server { url, saw_login: Arc::default() };
    let saw_login = Arc::clone(&server.saw_login);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut head).await.is_ok_and(|bytes| bytes > 2) {}
            let has_login = head.contains("authorization");
            saw_login.fetch_or(has_login, Ordering::SeqCst);
            let response = match challenge.filter(|_| !has_login) {
                Some(headers) => format!("HTTP/1.0 401 -\r\n{headers}\r\n"),
                None => format!("HTTP/1.0 200 -\r\n\r\n{{\"id\":\"{id}\"}}"),
            };
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
    server
}

fn security() -> Security {
    Security::default().with_sasl(Sasl::plain("ada", "secret"))
}

async fn chosen(servers: &[&Server], trust: Trust) -> anyhow::Result<String> {
    let all = servers.iter().map(|it| Candidate { node: 0, url: it.url.clone(), trust });
    select(all.collect(), "own", &security()).await
}

#[tokio::test]
async fn the_own_node_is_chosen_without_a_login_being_sent() {
    let others = [
        serve("other", None).await,
        serve("other", Some("jangbu-cluster-id: other\r\n")).await,
        serve("other", Some("")).await,
    ];
    for challenge in [None, Some("jangbu-cluster-id: own\r\n")] {
        let own = serve("own", challenge).await;
        let all = Vec::from_iter(others.iter().chain([&own]));
        assert_eq!(chosen(&all, Trust::Advertised).await.unwrap(), own.url);
        let error = chosen(&all[..3], Trust::Advertised).await.unwrap_err().to_string();
        assert!(error.contains("belongs to another cluster"), "{error}");
        assert!(all.iter().all(|it| !it.saw_login.load(Ordering::SeqCst)));
    }
}

#[tokio::test]
async fn only_a_named_url_gets_the_login_without_showing_its_cluster_id() {
    let own = serve("own", Some(WITHOUT_ID)).await;
    for trust in [Trust::Advertised, Trust::ForeignLoopback] {
        assert!(chosen(&[&own], trust).await.is_err());
    }
    assert!(!own.saw_login.load(Ordering::SeqCst));
    assert_eq!(chosen(&[&own], Trust::Named).await.unwrap(), own.url);
    assert!(chosen(&[&serve("other", Some(WITHOUT_ID)).await], Trust::Named).await.is_err());
}

#[tokio::test]
async fn another_kind_of_registry_is_not_taken_for_a_node() {
    for server in [serve("", None).await, serve("own", Some("")).await, serve("other", None).await]
    {
        assert_eq!(nodes_among(&server.url, Some("own"), &security()).await, None);
        assert!(!server.saw_login.load(Ordering::SeqCst));
    }
}

#[tokio::test]
async fn the_advertised_port_is_also_tried_on_the_host_of_the_broker() {
    let all = Candidate::advertised(0, "https://jangbu-1:9600/registry", "::1:9094").await;
    let urls = Vec::from_iter(all.iter().map(|it| it.url.as_str()));
    assert_eq!(urls, ["https://jangbu-1:9600/registry", "https://[::1]:9600/registry"]);
    for (broker, trust) in
        [("127.0.0.1:1", Trust::Advertised), ("192.0.2.1:1", Trust::ForeignLoopback)]
    {
        let all = Candidate::advertised(0, "http://127.0.0.1:9600/registry", broker).await;
        assert!(all[0].trust == trust, "{broker}");
    }
}

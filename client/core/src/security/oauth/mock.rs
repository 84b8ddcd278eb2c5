//! A scripted token endpoint on a loopback port.

use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::sync::{Notify, RwLock};
use tokio_rustls::TlsAcceptor;

use crate::{OAuthConfig, Sasl};

/// Takes the number of a request, and returns a status and a body.
type Script = fn(usize) -> (u16, String);

pub(crate) struct Provider {
    pub(crate) url: String,
    /// Responses wait while this is locked for writing.
    pub(crate) gate: RwLock<()>,
    pub(crate) received: Notify,
    requests: Mutex<Vec<String>>,
    script: Script,
}

impl Provider {
    pub(crate) async fn start(script: Script) -> Arc<Self> {
        Self::start_with(None, script).await
    }

    pub(crate) async fn start_with(tls: Option<TlsAcceptor>, script: Script) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}/token", listener.local_addr().unwrap());
        let (gate, received, requests) = Default::default();
        let provider = Arc::new(Self { url, gate, received, requests, script });
        let serving = Arc::clone(&provider);
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let (provider, tls) = (Arc::clone(&serving), tls.clone());
                tokio::spawn(async move {
                    match tls {
                        Some(tls) => provider.serve(tls.accept(tcp).await.ok()?).await,
                        None => provider.serve(tcp).await,
                    }
                });
            }
        });
        provider
    }

    async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> Option<()> {
        let (mut stream, mut request) = (BufReader::new(stream), String::new());
        while stream.read_line(&mut request).await.ok()? > 2 {}
        let length = request.lines().find_map(|line| line.strip_prefix("content-length: "))?;
        let length = length.parse().ok()?;
        (&mut stream).take(length).read_to_string(&mut request).await.ok()?;
        let number = {
            let mut requests = self.requests.lock().unwrap();
            requests.push(request);
            requests.len() - 1
        };
        self.received.notify_one();
        drop(self.gate.read().await);
        let ((status, body), url) = ((self.script)(number), &self.url);
        let head =
            format!("HTTP/1.1 {status} X\r\nlocation: {url}\r\ncontent-length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.ok()?;
        stream.shutdown().await.ok()
    }

    /// The head and body of each request.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }

    pub(crate) fn config(&self) -> OAuthConfig {
        OAuthConfig::new(&self.url, "my app", "hunter2+/:")
    }

    pub(crate) fn sasl(&self) -> Sasl {
        Sasl::oauth_client_credentials(self.config()).unwrap()
    }
}

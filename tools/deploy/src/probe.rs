//! `jangbu probe`: requests a health route of the local node, for images without an HTTP client.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use futures_util::future::LocalBoxFuture;
use hyper::Request;
use jangbu_base::config::{Config, is_all_interfaces};
use jangbu_base::security::http::Http;
use jangbu_cli::probe::{Check, ProbeArgs};
use jangbu_terminal::output::say;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use serde_json::json;

/// Runs `jangbu probe`.
pub fn run(args: &ProbeArgs, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(async move {
        let url = url(args)?;
        let tls = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let tls = tls.with_safe_default_protocol_versions()?.dangerous();
        let tls = tls.with_custom_certificate_verifier(Arc::new(AnyCertificate));
        let http = Http::with_tls(tls.with_no_client_auth()).map_err(anyhow::Error::msg)?;
        let sending = http.send(Request::get(&url).body(Vec::new())?);
        let response = tokio::time::timeout(Duration::from_millis(args.timeout), sending).await;
        let response = response.unwrap_or_else(|_| Err("timed out".to_owned()));
        let response = response.map_err(|reason| anyhow!("no response from {url}: {reason}"))?;
        let text = String::from_utf8_lossy(response.body());
        ensure!(response.status().is_success(), "{url}: {}: {}", response.status(), text.trim());
        say(json, text.trim(), json!({ "url": url, "status": text.trim() }))
    })
}

fn url(args: &ProbeArgs) -> anyhow::Result<String> {
    let settings = match &args.config {
        None => Config::default(),
        Some(file) => {
            let context = || format!("cannot use {}", file.display());
            let text = jangbu_terminal::secret::read_text(file)?;
            Config::from_toml(&text).with_context(context)?
        }
    };
    let mut address = args.http.unwrap_or(settings.http);
    match address {
        _ if !address.ip().is_unspecified() => {}
        // A container may have IPv6 sockets, but no IPv6 loopback address.
        _ if is_all_interfaces(address) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        SocketAddr::V4(_) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        SocketAddr::V6(_) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
    }
    let scheme = if args.http_tls.unwrap_or(settings.http_tls) { "https" } else { "http" };
    let path = match args.check {
        Check::Live => "healthz",
        Check::Ready => "readyz",
        Check::Replicas => "readyz/replicas",
    };
    Ok(format!("{scheme}://{address}/{path}"))
}

/// A node's certificate rarely names loopback. Like the kubelet's, this probe sends no secret and needs no identity.
#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}

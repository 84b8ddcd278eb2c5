//! Creates the passwords and certificates that are missing, and renews certificates.
//!
//! A template cannot do that: without access to the cluster, it would draw new values at every rendering.
//!
//! Invariant: no password and no key is ever replaced. The secrets have no owner, so they outlive a release, as its volumes do.

use std::time::SystemTime;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jangbu_admin::init::issue::{self, Pair};
use jangbu_admin::init::random;
use serde_json::{Value, json};

use super::api::Api;
use super::workload::Workload;

/// The super user that the brokers create, and that the operator logs in as.
const OPERATOR: &str = "operator";

pub(super) async fn provide(api: &Api, set: &Workload) -> anyhow::Result<()> {
    let settings = &set.settings;
    if let Some(name) = &settings.internal_secret {
        let password = random::<16>()?;
        let data = json!({
            "bootstrap-user": format!("{OPERATOR}:{password}"),
            "operator.password": password,
            "peer.secret": random::<32>()?,
        });
        create_missing(api, set, name, data).await?;
    }
    for (name, user) in &settings.passwords {
        create_missing(api, set, name, json!({ "username": user, "password": random::<16>()? }))
            .await?;
    }
    let Some(first) = settings.certificates.keys().next() else { return Ok(()) };
    let ca_name = format!("{}-ca", set.name);
    if read(api, first).await?.is_none() {
        let Pair { certificate, key } = issue::authority()?;
        create_missing(api, set, &ca_name, json!({ "tls.crt": certificate, "tls.key": key }))
            .await?;
    }
    let ca = pair(api, &ca_name).await?;
    let ca = ca.with_context(|| {
        format!("the secret {ca_name}, which signed the certificates, is missing")
    })?;
    for (name, hosts) in &settings.certificates {
        let current = pair(api, name).await?;
        let issued = issue::certificate(&ca, hosts, current.as_ref(), SystemTime::now());
        let Some(new) =
            issued.with_context(|| format!("cannot issue the certificate in {name}"))?
        else {
            continue;
        };
        let data =
            json!({ "tls.crt": new.certificate, "tls.key": new.key, "ca.crt": ca.certificate });
        if current.is_some() {
            api.patch(&format!("secrets/{name}"), &json!({ "stringData": data })).await?;
            tracing::info!("renewed the certificate in secret {name}");
        } else {
            create_missing(api, set, name, data).await?;
        }
    }
    Ok(())
}

/// One entry of a secret that must exist.
pub(super) async fn value(api: &Api, name: &str, key: &str) -> anyhow::Result<String> {
    let secret = read(api, name).await?;
    entry(&secret.with_context(|| format!("the secret {name} does not exist yet"))?, key)
}

async fn read(api: &Api, name: &str) -> anyhow::Result<Option<Value>> {
    api.get(&format!("secrets/{name}")).await
}

async fn pair(api: &Api, name: &str) -> anyhow::Result<Option<Pair>> {
    let Some(secret) = read(api, name).await? else { return Ok(None) };
    Ok(Some(Pair { certificate: entry(&secret, "tls.crt")?, key: entry(&secret, "tls.key")? }))
}

fn entry(secret: &Value, key: &str) -> anyhow::Result<String> {
    let bytes = STANDARD.decode(secret["data"][key].as_str().unwrap_or_default())?;
    ensure!(!bytes.is_empty(), "the secret {} has no {key}", secret["metadata"]["name"]);
    Ok(String::from_utf8(bytes)?)
}

async fn create_missing(api: &Api, set: &Workload, name: &str, data: Value) -> anyhow::Result<()> {
    if read(api, name).await?.is_none() {
        let metadata = json!({ "name": name, "labels": { "app.kubernetes.io/name": set.name } });
        api.post("secrets", &json!({ "metadata": metadata, "stringData": data })).await?;
        tracing::info!("created the secret {name}");
    }
    Ok(())
}

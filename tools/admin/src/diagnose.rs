//! Asks brokers for their reports on lag, load and tables.

use futures_util::future::join_all;
use jangbu_client::{BrokerId, Client, Error};
use jangbu_diagnostics::lag::brief_duration;
use jangbu_diagnostics::table::{TableStatus, merge};
use jangbu_diagnostics::{Request, Response};
use serde::de::DeserializeOwned;

/// One broker's report.
pub(crate) async fn ask<T: DeserializeOwned>(
    client: &Client,
    broker: BrokerId,
    request: &Request,
) -> anyhow::Result<T> {
    let body = client.diagnose(broker, &serde_json::to_vec(request)?).await?;
    let about = format!("broker {}", broker.0);
    let response: Response<T> = serde_json::from_slice(&body)?;
    Ok(response.map_err(|failure| Error::of_diagnosis(failure.code, &failure.message, &about))?)
}

/// The reports of `brokers`, which are asked at the same time.
pub(crate) async fn ask_all<T: DeserializeOwned>(
    client: &Client,
    brokers: impl IntoIterator<Item = BrokerId>,
    request: &Request,
) -> Vec<(BrokerId, anyhow::Result<T>)> {
    let ask = async |broker| (broker, ask(client, broker, request).await);
    join_all(brokers.into_iter().map(ask)).await
}

/// The tables that the brokers keep and the caller may describe, ordered by topic. One whose broker does not respond is failing.
pub async fn table_statuses(client: &Client) -> anyhow::Result<Vec<TableStatus>> {
    let brokers = client.describe_cluster().await?.brokers;
    let alive = brokers.iter().filter(|broker| broker.alive).map(|broker| broker.id);
    let (mut reports, mut failure) = (Vec::new(), None);
    for (broker, report) in ask_all(client, alive, &Request::Tables).await {
        match report {
            Ok(report) => reports.push((broker.0, report)),
            Err(error) => failure = Some(error),
        }
    }
    match failure.filter(|_| reports.is_empty()) {
        Some(error) if is_unsupported(&error) => anyhow::bail!(
            "these brokers keep no tables; name a table with --to URL or --catalog URL"
        ),
        Some(error) => Err(error),
        None => Ok(merge(reports)),
    }
}

/// Whether the broker is Kafka, or an earlier release.
pub(crate) fn is_unsupported(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Error::Unsupported { .. }))
}

/// Seconds as a cell of a table.
pub(crate) fn duration(seconds: Option<f64>) -> String {
    let known = seconds.and_then(|it| std::time::Duration::try_from_secs_f64(it).ok());
    known.map_or("-".to_owned(), |it| brief_duration(it.as_secs().saturating_mul(1000)))
}

//! Refuses a release that the running brokers or their volumes cannot take, before any of it is applied.
//!
//! A template cannot do that everywhere: Argo CD renders it without access to the cluster.
//!
//! Invariant: a missing StatefulSet does not mean a new cluster. A resize deletes it, and leaves the pods and the claims.

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};
use serde::Deserialize;

use super::api::{Api, items, text};
use super::workload::{Workload, ordinal};

/// What the chart is about to apply, besides the number of brokers.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Release {
    first_ordinal: Option<u32>,
    secured: Option<bool>,
    storage_size: Option<String>,
}

impl Release {
    pub(super) fn parse(json: Option<&str>) -> anyhow::Result<Self> {
        serde_json::from_str(json.unwrap_or("{}")).context("invalid --next-release")
    }

    pub(super) fn check(&self, set: &Workload) -> anyhow::Result<()> {
        ensure!(self.first_ordinal.is_none_or(|it| it == set.first), "firstOrdinal cannot change");
        let is_secured = set.settings.login.is_some();
        ensure!(
            self.secured.is_none_or(|it| it == is_secured),
            "security.enabled cannot change; install another release, and move the data with a cluster link or a restore"
        );
        if let Some(size) = &self.storage_size
            && let (Some(new), Some(old)) = (bytes(size), bytes(&set.storage_size))
            && (new - old).abs() >= 1.0
        {
            bail!(
                "storage.size cannot change from {} to {size} while the StatefulSet exists; resize the claims, \
                 run `kubectl delete statefulset {} --cascade=orphan`, and try again",
                set.storage_size,
                set.name
            );
        }
        Ok(())
    }

    /// Refuses a new StatefulSet that would leave out a pod or a claim of an earlier one.
    pub(super) async fn check_leftovers(
        &self,
        api: &Api,
        name: &str,
        replicas: u32,
    ) -> anyhow::Result<()> {
        let mut found = BTreeSet::new();
        for (kind, prefix) in
            [("pods", name.to_owned()), ("persistentvolumeclaims", format!("data-{name}"))]
        {
            let list = api.list(kind, name).await?;
            let kept = items(&list, "/items")
                .iter()
                .filter(|it| text(it, "/metadata/deletionTimestamp").is_empty());
            found.extend(kept.filter_map(|it| ordinal(&prefix, text(it, "/metadata/name"))));
        }
        self.covers(name, replicas, &found)
    }

    fn covers(&self, name: &str, replicas: u32, found: &BTreeSet<u32>) -> anyhow::Result<()> {
        let (Some(&lowest), Some(&highest)) = (found.first(), found.last()) else { return Ok(()) };
        let first = self.first_ordinal.unwrap_or(lowest.min(1));
        ensure!(first <= lowest, "firstOrdinal cannot change");
        let needed = (highest - first).saturating_add(1);
        ensure!(
            needed <= replicas,
            "pod {name}-{highest} or its claim data-{name}-{highest} remains, and cannot be drained without the \
             StatefulSet; set replicas={needed} first and lower it afterwards, or delete a claim that no broker uses"
        );
        Ok(())
    }
}

/// The value of a quantity. Kubernetes rewrites its text, for example 1024Gi as 1Ti.
fn bytes(quantity: &str) -> Option<f64> {
    let number = quantity.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let unit = &quantity[number.len()..];
    let (prefix, base) = unit.strip_suffix('i').map_or((unit, 1000.0_f64), |it| (it, 1024.0));
    let (power, _) =
        (0..).zip(["", "K", "M", "G", "T", "P"]).find(|it| it.1.eq_ignore_ascii_case(prefix))?;
    // A small m means a thousandth.
    let factor = if unit == "m" { 0.001 } else { base.powi(power) };
    Some(number.parse::<f64>().ok()? * factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(result: anyhow::Result<()>) -> String {
        result.map_or_else(|error| error.to_string(), |()| "accepted".to_owned())
    }

    #[test]
    fn a_new_stateful_set_must_include_every_pod_and_claim() {
        for (release, replicas, found, expected) in [
            ("{}", 3, &[][..], "accepted"),
            ("{}", 3, &[1, 2, 3], "accepted"),
            ("{}", 5, &[1, 2, 3], "accepted"),
            ("{}", 3, &[0, 1, 2], "accepted"),
            ("{}", 3, &[0, 1, 2, 3], "set replicas=4"),
            ("{}", 3, &[2, 5], "set replicas=5"),
            (r#"{"firstOrdinal":0}"#, 3, &[1, 2, 3], "set replicas=4"),
            (r#"{"firstOrdinal":1}"#, 3, &[0, 1, 2], "firstOrdinal"),
        ] {
            let found = found.iter().copied().collect();
            let covered = Release::parse(Some(release)).unwrap().covers("a", replicas, &found);
            assert!(outcome(covered).contains(expected), "{release} {replicas} {found:?}");
        }
    }

    #[test]
    fn a_change_that_a_stateful_set_cannot_take_is_refused() {
        for (release, stored, expected) in [
            ("{}", "20Gi", "accepted"),
            (r#"{"firstOrdinal":0,"secured":false,"storageSize":"1024Gi"}"#, "1Ti", "accepted"),
            (r#"{"storageSize":"1.5G"}"#, "1500M", "accepted"),
            (r#"{"storageSize":"1.1Gi"}"#, "1181116006400m", "accepted"),
            (r#"{"storageSize":"20G"}"#, "20Gi", "--cascade=orphan"),
            (r#"{"firstOrdinal":1}"#, "20Gi", "firstOrdinal"),
            (r#"{"secured":true}"#, "20Gi", "security.enabled"),
        ] {
            let storage_size = stored.to_owned();
            let set = Workload { storage_size, ..Workload::default() };
            let checked = Release::parse(Some(release)).unwrap().check(&set);
            assert!(outcome(checked).contains(expected), "{release}");
        }
    }
}

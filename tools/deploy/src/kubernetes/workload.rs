//! The StatefulSet and its pods, as far as the operator cares, and its changes to them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::Context;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::api::{Api, MANAGER, items, text};

/// Annotations of the StatefulSet. The chart writes this one, ...
const SETTINGS: &str = "jangbu.io/settings";
/// ... `shrink` the number of brokers to keep, ...
pub(super) const SHRINK_TO: &str = "jangbu.io/shrink-to";
/// ... and the operator the ids of the brokers that have received their share of the replicas.
pub(super) const BALANCED: &str = "jangbu.io/balanced";

/// What the chart asks of the operator.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Settings {
    /// `None` for a cluster without security.
    pub(super) login: Option<Login>,
    /// The secret with the peer secret and the operator's password, if it is to be generated.
    pub(super) internal_secret: Option<String>,
    /// User names by the secrets that get a generated password for them.
    pub(super) passwords: BTreeMap<String, String>,
    /// Host names by the secrets that get a generated certificate for them.
    pub(super) certificates: BTreeMap<String, Vec<String>>,
    /// The health checks that do not hold back a restart.
    pub(super) ignored_checks: Vec<String>,
    /// Whether the pods begin with a restore.
    pub(super) restores: bool,
}

/// Where the operator finds its credentials.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Login {
    /// It has the key `bootstrap-user`.
    pub(super) secret: String,
    pub(super) ca_secret: String,
    pub(super) ca_key: String,
}

#[derive(Debug, Default)]
pub(super) struct Workload {
    pub(super) name: String,
    pub(super) uid: String,
    /// What follows a pod's name in its host name.
    pub(super) domain: String,
    pub(super) first: u32,
    pub(super) replicas: u32,
    /// The pods that have been ready for `minReadySeconds`.
    pub(super) available: u32,
    /// Whether the status reflects the current spec.
    pub(super) is_observed: bool,
    pub(super) shrink_to: Option<u32>,
    pub(super) balanced: Option<BTreeSet<i32>>,
    pub(super) settings: Settings,
    /// The quantity that a new claim requests.
    pub(super) storage_size: String,
    /// By ordinal.
    pub(super) pods: BTreeMap<u32, Pod>,
    /// The position of the operator's entry in `managedFields`.
    pub(super) managed: Option<usize>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Pod {
    pub(super) name: String,
    pub(super) uid: String,
    /// Whether it was created from the current template.
    pub(super) is_current: bool,
    pub(super) is_terminating: bool,
    pub(super) is_scheduled: bool,
    /// Whether its init containers have succeeded.
    pub(super) is_initialized: bool,
    /// Whether the broker's process runs.
    pub(super) is_running: bool,
    pub(super) is_ready: bool,
    pub(super) zone: String,
    /// The result of its init container `plan`.
    pub(super) plan: Option<String>,
    /// What Kubernetes says about a pod that does not run.
    pub(super) problem: String,
}

impl Workload {
    pub(super) async fn read(api: &Api, name: &str) -> anyhow::Result<Self> {
        let found = Self::find(api, name).await?;
        found.with_context(|| format!("the StatefulSet {name} does not exist"))
    }

    /// `None` if the StatefulSet does not exist.
    pub(super) async fn find(api: &Api, name: &str) -> anyhow::Result<Option<Self>> {
        let Some(set) = api.get(&format!("statefulsets/{name}")).await? else { return Ok(None) };
        let pods = api.list("pods", name).await?;
        let number = |pointer| set.pointer(pointer).and_then(Value::as_u64).unwrap_or(0);
        let count = |pointer| u32::try_from(number(pointer)).unwrap_or(u32::MAX);
        let annotation = |key: &str| set["metadata"]["annotations"][key].as_str();
        let settings = annotation(SETTINGS).map(serde_json::from_str).transpose();
        let mut workload = Self {
            name: name.to_owned(),
            uid: text(&set, "/metadata/uid").to_owned(),
            domain: format!("{}.{}.svc", text(&set, "/spec/serviceName"), api.namespace),
            first: count("/spec/ordinals/start"),
            replicas: count("/spec/replicas"),
            available: count("/status/availableReplicas"),
            is_observed: number("/status/observedGeneration") >= number("/metadata/generation"),
            shrink_to: annotation(SHRINK_TO).and_then(|it| it.parse().ok()),
            balanced: annotation(BALANCED).and_then(|it| serde_json::from_str(it).ok()),
            storage_size: text(
                &set,
                "/spec/volumeClaimTemplates/0/spec/resources/requests/storage",
            )
            .to_owned(),
            settings: settings
                .with_context(|| format!("invalid annotation {SETTINGS}"))?
                .unwrap_or_default(),
            pods: BTreeMap::new(),
            managed: items(&set, "/metadata/managedFields")
                .iter()
                .position(|it| it["manager"] == MANAGER),
        };
        for pod in items(&pods, "/items") {
            if let Some(ordinal) = workload.ordinal(text(pod, "/metadata/name")) {
                workload.pods.insert(ordinal, Pod::of(pod, text(&set, "/status/updateRevision")));
            }
        }
        Ok(Some(workload))
    }

    pub(super) fn ordinals(&self) -> Range<u32> {
        self.first..self.first.saturating_add(self.replicas)
    }

    /// The number in the name of one of its pods.
    pub(super) fn ordinal(&self, pod: &str) -> Option<u32> {
        ordinal(&self.name, pod)
    }

    pub(super) async fn annotate(
        &self,
        api: &Api,
        key: &str,
        value: Option<String>,
    ) -> anyhow::Result<()> {
        self.patch(api, &json!({ "metadata": { "annotations": { key: value } } })).await
    }

    pub(super) async fn scale(&self, api: &Api, replicas: u32) -> anyhow::Result<()> {
        let test = json!({ "op": "test", "path": "/spec/replicas", "value": self.replicas });
        let replace = json!({ "op": "replace", "path": "/spec/replicas", "value": replicas });
        self.patch(api, &json!([test, replace])).await
    }

    /// Gives up the ownership of the fields that the operator has written. Otherwise Helm's next change of `replicas` would conflict.
    pub(super) async fn release_fields(&self, api: &Api) -> anyhow::Result<()> {
        let Some(at) = self.managed else { return Ok(()) };
        let path = format!("/metadata/managedFields/{at}");
        let test = json!({ "op": "test", "path": format!("{path}/manager"), "value": MANAGER });
        self.patch(api, &json!([test, { "op": "remove", "path": path }])).await
    }

    async fn patch(&self, api: &Api, patch: &Value) -> anyhow::Result<()> {
        api.patch(&format!("statefulsets/{}", self.name), patch).await
    }
}

/// The number in a name of the form `PREFIX-NUMBER`.
pub(super) fn ordinal(prefix: &str, name: &str) -> Option<u32> {
    name.strip_prefix(prefix)?.strip_prefix('-')?.parse().ok()
}

impl Pod {
    fn of(pod: &Value, revision: &str) -> Self {
        let conditions = items(pod, "/status/conditions");
        let condition = |kind: &str| conditions.iter().find(|it| it["type"] == kind);
        let holds = |kind| condition(kind).is_some_and(|it| it["status"] == "True");
        let (inits, own) =
            (items(pod, "/status/initContainerStatuses"), items(pod, "/status/containerStatuses"));
        let plan = inits
            .iter()
            .find(|it| it["name"] == "plan" && it["state"]["terminated"]["exitCode"] == 0);
        let problems = inits.iter().chain(own).filter(|it| it["ready"] != true).flat_map(|it| {
            ["/lastState/terminated/message", "/state/waiting/message"].map(|at| text(it, at))
        });
        let unscheduled = condition("PodScheduled").map(|it| text(it, "/message"));
        let problem =
            unscheduled.into_iter().chain(problems).find_map(|it| it.trim().lines().last());
        Self {
            name: text(pod, "/metadata/name").to_owned(),
            uid: text(pod, "/metadata/uid").to_owned(),
            is_current: text(pod, "/metadata/labels/controller-revision-hash") == revision,
            is_terminating: !text(pod, "/metadata/deletionTimestamp").is_empty(),
            is_scheduled: holds("PodScheduled"),
            is_initialized: holds("Initialized"),
            is_running: own
                .iter()
                .any(|it| it["name"] == "jangbu" && it["state"]["running"].is_object()),
            is_ready: holds("Ready"),
            zone: text(pod, "/metadata/labels/topology.kubernetes.io~1zone").to_owned(),
            plan: plan.map(|it| text(it, "/state/terminated/message").trim().to_owned()),
            problem: problem.unwrap_or_default().to_owned(),
        }
    }

    pub(super) async fn delete(&self, api: &Api) -> anyhow::Result<()> {
        api.delete(&format!("pods/{}", self.name), Some(&self.uid)).await
    }

    /// Unlike a deletion, this respects the disruption budget, so it cannot overlap with a drain.
    pub(super) async fn evict(&self, api: &Api) -> anyhow::Result<()> {
        let eviction = json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": { "name": self.name },
            "deleteOptions": { "preconditions": { "uid": self.uid } },
        });
        api.post(&format!("pods/{}/eviction", self.name), &eviction).await
    }
}

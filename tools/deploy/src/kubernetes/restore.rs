//! Lets the pods of a new release restore the same point, through the keys of a ConfigMap.
//!
//! A container does not start while a key that it refers to is missing, which orders the steps:
//!
//! ```text
//! all pods are scheduled    → racks → each pod checks the backup and prints a plan
//! all have printed one      → plan  → each pod restores by the first pod's plan
//! all have restored         → done  → from now on, an empty volume is refilled by replication
//! ```

use serde_json::{Value, json};

use super::api::Api;
use super::workload::{Pod, Workload};

pub(super) async fn advance(api: &Api, set: &Workload) -> anyhow::Result<()> {
    if !set.settings.restores {
        return Ok(());
    }
    let name = format!("{}-restore", set.name);
    let stored = api.get(&format!("configmaps/{name}")).await?;
    // The map of an uninstalled release is about to be collected.
    if stored.as_ref().is_some_and(|it| it["metadata"]["ownerReferences"][0]["uid"] != *set.uid) {
        return api.delete(&format!("configmaps/{name}"), None).await;
    }
    let Some((key, value)) = next(set, stored.as_ref().map_or(&Value::Null, |it| &it["data"]))
    else {
        return Ok(());
    };
    tracing::info!("restore: {key} = {value:?}");
    let data = json!({ key: value });
    if stored.is_some() {
        return api.patch(&format!("configmaps/{name}"), &json!({ "data": data })).await;
    }
    let owner =
        json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": set.name, "uid": set.uid });
    let metadata = json!({ "name": name, "ownerReferences": [owner] });
    api.post("configmaps", &json!({ "metadata": metadata, "data": data })).await
}

fn next(set: &Workload, data: &Value) -> Option<(&'static str, String)> {
    let pod = |ordinal| set.pods.get(&ordinal).filter(|pod| pod.is_current && !pod.is_terminating);
    let pods: Vec<&Pod> =
        set.ordinals().map(pod).collect::<Option<_>>().filter(|_| set.is_observed)?;
    let key = ["racks", "plan", "done"].into_iter().find(|key| data[key].is_null())?;
    let value = match key {
        "racks" if pods.iter().all(|pod| pod.is_scheduled) => {
            let zoned = set.ordinals().zip(&pods).filter(|(_, pod)| !pod.zone.is_empty());
            zoned.map(|(id, pod)| format!("{id}={}", pod.zone)).collect::<Vec<_>>().join(",")
        }
        "plan" if pods.iter().all(|pod| pod.plan.is_some()) => pods.first()?.plan.clone()?,
        "done" if !pods.is_empty() && pods.iter().all(|pod| pod.is_initialized) => {
            "true".to_owned()
        }
        _ => return None,
    };
    Some((key, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_waits_for_every_pod() {
        let zone = |ordinal: u32| format!("z{ordinal}");
        let pod = |ordinal| Pod {
            is_current: true,
            is_scheduled: true,
            zone: zone(ordinal),
            ..Pod::default()
        };
        let pods = [1, 2].map(|ordinal| (ordinal, pod(ordinal))).into();
        let mut set =
            Workload { first: 1, replicas: 3, is_observed: true, pods, ..Workload::default() };
        assert_eq!(next(&set, &Value::Null), None);
        set.pods.insert(3, pod(3));
        assert_eq!(next(&set, &Value::Null), Some(("racks", "1=z1,2=z2,3=z3".into())));
        let (planning, restoring) = (json!({ "racks": "" }), json!({ "racks": "", "plan": "z1" }));
        for ordinal in 1..=3 {
            assert_eq!((next(&set, &planning), next(&set, &restoring)), (None, None));
            set.pods.insert(
                ordinal,
                Pod { plan: Some(zone(ordinal)), is_initialized: true, ..pod(ordinal) },
            );
        }
        assert_eq!(next(&set, &planning), Some(("plan", "z1".into())));
        assert_eq!(next(&set, &restoring), Some(("done", "true".into())));
    }
}

//! Lends the client's health rules to a node, for `GET /api/v1/cluster/health`: the server does not depend on the client.

use jangbu_client::{ClusterHealth, HealthCheck, HealthFinding, HealthStatus};
use serde_json::{Value, json};

use super::verdict::finding_json;

/// Turns an encoded DescribeHealth snapshot into the route's JSON.
pub fn evaluate_snapshot(snapshot: &[u8]) -> Result<String, String> {
    let checks = ClusterHealth::from_snapshot(snapshot).map_err(|e| e.to_string())?.checks();
    let status = checks.iter().map(HealthCheck::status).max().unwrap_or(HealthStatus::Ok);
    let checks: Vec<Value> = checks.iter().map(check).collect();
    let health = json!({"status": status.name(), "healthy": status.is_healthy(), "checks": checks});
    Ok(health.to_string())
}

fn check(check: &HealthCheck) -> Value {
    let findings: Vec<Value> = check.findings.iter().map(finding).collect();
    json!({"name": check.name, "status": check.status().name(), "findings": findings})
}

fn finding(finding: &HealthFinding) -> Value {
    let mut value = finding_json(finding);
    if finding.remedy.is_empty() {
        value["remedy"] = Value::Null;
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_check_decides_and_a_malformed_snapshot_is_an_error() {
        // An empty snapshot has no controller.
        let health: Value = serde_json::from_str(&evaluate_snapshot(&[]).unwrap()).unwrap();
        assert_eq!((&health["status"], &health["healthy"]), (&json!("critical"), &json!(false)));
        assert_eq!(health["checks"].as_array().unwrap().len(), HealthCheck::NAMES.len());
        assert_eq!(health["checks"][0]["findings"][0]["status"], "critical");
        assert!(evaluate_snapshot(&[0xff]).is_err());
    }
}

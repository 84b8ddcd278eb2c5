//! The check for the Iceberg tables that the brokers keep.

use jangbu_wire::protobuf::health::TableProblem;
use prost::Message;

use super::HealthFinding;
use super::HealthStatus::Warning;
use super::brokers::unchecked;
use super::view::View;

/// Of one node.
const REPORTED_MAX: usize = 20;

pub(super) fn check(view: &View) -> Vec<HealthFinding> {
    let mut findings = Vec::new();
    for (node, vitals) in view.vitals() {
        let mut encoded = &vitals.table_problems[..];
        let decode = || TableProblem::decode_length_delimited(&mut encoded).ok();
        for problem in std::iter::from_fn(decode).take(REPORTED_MAX) {
            let TableProblem { topic, state, reason, can_resume } = problem;
            let reason = format!("the table of {topic:.249} ({state:.16}): {reason:.600}");
            let remedy = if can_resume {
                format!("to accept that and continue, run `jangbu table resume {topic:.249}`")
            } else {
                format!("see `jangbu table status {topic:.249}`")
            };
            findings.push(HealthFinding::new(Warning, reason, &remedy, &[node]));
        }
    }
    findings.extend(unchecked(view));
    findings
}

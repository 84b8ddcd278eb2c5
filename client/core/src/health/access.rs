//! The check that every broker enforces the stored ACLs, and has the keys that verify bearer tokens.

use super::HealthFinding;
use super::HealthStatus::{Notice, Warning};
use super::brokers::{about_vitals, unchecked};
use super::view::View;

pub(super) fn check(view: &View) -> Vec<HealthFinding> {
    let reports = || view.vitals().filter_map(|(_, vitals)| vitals.access.as_ref());
    let enforcing = || reports().filter(|report| report.enforces_acls);
    // Otherwise the cluster may be open on purpose: it is being secured, or its ACLs were disabled.
    let status = if enforcing().any(|report| !report.trusts_anonymous) { Warning } else { Notice };
    let is_expected = reports().any(|report| report.has_acls || report.enforces_acls);
    let finding = (status, "ACLs are not enforced", "start every broker with --authorize");
    let unenforced = about_vitals(view, finding, |vitals| {
        (is_expected && !vitals.access.as_ref()?.enforces_acls)
            .then(|| "every client has full access".to_owned())
    });
    let finding = (
        Warning,
        "clients without a login are refused, and a restart would fail",
        "restart with --authorize",
    );
    let unconfigured = about_vitals(view, finding, |vitals| {
        vitals.access.as_ref()?.lacks_authorize.then(|| "the cluster enforces ACLs".to_owned())
    });
    let is_closed = enforcing().any(|report| !report.allows_if_no_acl);
    let finding =
        (status, "resources without an ACL are open", "give every broker the same setting");
    let wider = about_vitals(view, finding, |vitals| {
        (is_closed && vitals.access.as_ref()?.allows_if_no_acl)
            .then(|| "--allow-everyone-if-no-acl".to_owned())
    });
    let remedy = "check --oauth-jwks, and that the broker can reach the provider";
    let unfetched = |status, what, has_earlier_keys| {
        about_vitals(view, (status, what, remedy), |vitals| {
            let report =
                vitals.access.as_ref().filter(|it| it.has_earlier_keys == has_earlier_keys)?;
            Some(format!("{:.400}", report.key_set_error.as_ref()?))
        })
    };
    let findings = [
        unenforced,
        unconfigured,
        wider,
        unfetched(Warning, "bearer tokens are refused for lack of a key set", false),
        unfetched(Notice, "the key set for bearer tokens cannot be refreshed", true),
        unchecked(view),
    ];
    findings.into_iter().flatten().collect()
}

//! The check that every broker enforces the stored ACLs, and has the keys that verify bearer tokens.

use super::HealthFinding;
use super::HealthStatus::{Notice, Unknown, Warning};
use super::brokers::{about_vitals, unchecked};
use super::view::View;

pub(super) fn check(view: &View) -> Vec<HealthFinding> {
    // A cluster that enforces none may be open on purpose, such as a restored copy for tests.
    let mut reports = view.vitals().filter_map(|(_, vitals)| vitals.access.as_ref());
    let status = if reports.any(|report| report.enforces_acls) { Warning } else { Notice };
    let what = "the stored ACLs are not enforced";
    let unenforced =
        about_vitals(view, (status, what, "start every broker with --authorize"), |vitals| {
            let report = vitals.access.as_ref()?;
            (report.has_acls && !report.enforces_acls)
                .then(|| "every client has full access".to_owned())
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
        unfetched(Warning, "bearer tokens are refused for lack of a key set", false),
        unfetched(Notice, "the key set for bearer tokens cannot be refreshed", true),
        about_vitals(view, (Unknown, "not checked", ""), |vitals| {
            vitals.access.is_none().then(|| "its release does not report this".to_owned())
        }),
        unchecked(view),
    ];
    findings.into_iter().flatten().collect()
}

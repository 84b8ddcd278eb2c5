//! The check that every broker knows the groups of its logins.
//!
//! A finding is a warning only if a group's Deny applies to logins outside that group, because their groups are unknown.

use std::collections::BTreeSet;

use super::HealthFinding;
use super::HealthStatus::{Notice, Warning};
use super::brokers::{about_vitals, unchecked};
use super::view::View;

pub(super) fn check(view: &View) -> Vec<HealthFinding> {
    let reports = || view.vitals().filter_map(|(_, vitals)| vitals.group_acls.as_ref());
    if !reports().any(|report| report.exist) {
        return Vec::new();
    }
    let status = if reports().any(|report| report.deny_logins) { Warning } else { Notice };
    let what = "tokens meet every group's Deny and no group's Allow";
    let remedy = "restart a broker with --oauth-groups-claim or --oidc-groups-claim";
    let unread = about_vitals(view, (status, what, remedy), |vitals| {
        (!vitals.group_acls.as_ref()?.reads_groups).then(|| "no groups claim is set".to_owned())
    });
    let claims: BTreeSet<_> = reports().filter_map(|report| report.token_claim.as_ref()).collect();
    let finding = (
        status,
        "brokers read different groups claims",
        "set the same --oauth-groups-claim on all",
    );
    let different = about_vitals(view, finding, |vitals| {
        let claim = vitals.group_acls.as_ref()?.token_claim.as_ref()?;
        (claims.len() > 1).then(|| format!("{claim:.400}"))
    });
    let absent = |finding, is_misnamed| {
        about_vitals(view, finding, |vitals| {
            let report = vitals.group_acls.as_ref().filter(|it| it.is_misnamed == is_misnamed)?;
            Some(format!("{:.400}", report.absent_claim.as_ref()?))
        })
    };
    let misnamed = absent((status, what, "correct the name of the groups claim"), true);
    let remedy =
        "unless these users have no groups, check the claim's name, and that the provider sends it";
    let lacking = absent((Notice, what, remedy), false);
    [unread, different, misnamed, lacking, unchecked(view)].into_iter().flatten().collect()
}

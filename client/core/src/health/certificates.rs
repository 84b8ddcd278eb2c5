//! The check of the brokers' certificates: their expiry, and renewed files that are not in use.

use std::ops::Range;

use super::HealthFinding;
use super::HealthStatus::{Critical, Notice, Warning};
use super::brokers::{about_vitals, unchecked};
use super::view::View;

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// As the alert `JangbuCertificateExpiringSoon`.
const WARNING: i64 = 14 * DAY;
const NOTICE: i64 = 30 * DAY;

pub(super) fn check(view: &View) -> Vec<HealthFinding> {
    let remedy =
        "replace the file on the broker; `jangbu cert renew` renews those of `jangbu init`";
    let expiring = |status, what, seconds: Range<i64>| {
        about_vitals(view, (status, what, remedy), |v| {
            let left = v.certificate_seconds_left.filter(|left| seconds.contains(left))?;
            let file = &v.certificate_file;
            Some(match left {
                ..0 => format!("{file:.40}"),
                _ if left < 2 * DAY => format!("{file:.40}, in {} h", left / HOUR),
                _ => format!("{file:.40}, in {} days", left / DAY),
            })
        })
    };
    let refused = (Warning, "changed TLS files are not in use", "correct them before a restart");
    let findings = [
        expiring(Critical, "a certificate has expired", i64::MIN..0),
        expiring(Warning, "a certificate expires soon", 0..WARNING),
        about_vitals(view, refused, |v| Some(format!("{:.400}", v.reload_error.as_ref()?))),
        expiring(Notice, "a certificate expires within 30 days", WARNING..NOTICE),
        unchecked(view),
    ];
    findings.into_iter().flatten().collect()
}

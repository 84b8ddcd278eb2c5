//! The counters of the audit log, and the expiry of certificates.

use super::families::{Family, counter, gauge};

pub(super) static FAMILIES: &[Family] = &[
    counter(
        "jangbu_authentication_failures_total",
        "Failed logins and TLS handshakes.",
        |from, page| page.value(from.broker.security.audit.counts().logins_failed),
    ),
    counter(
        "jangbu_authorization_denials_total",
        "Operations denied by ACLs; resources that are left out of a list do not count.",
        |from, page| page.value(from.broker.security.audit.counts().denials),
    ),
    counter(
        "jangbu_audit_changes_total",
        "Audited changes made through this node, such as those to users, ACLs, topics and configs.",
        |from, page| page.value(from.broker.security.audit.counts().changes),
    ),
    counter(
        "jangbu_audit_events_dropped_total",
        "Audit events that were counted but not logged because of a rate limit.",
        |from, page| page.value(from.broker.security.audit.counts().dropped),
    ),
    gauge(
        "jangbu_certificate_expiry_timestamp_seconds",
        "Unix time at which a loaded certificate file expires, by the file's role.",
        |from, page| {
            for (file, expiry) in from.broker.security.expiries() {
                page.labelled(&[file], expiry);
            }
        },
    )
    .labels(&["file"]),
];

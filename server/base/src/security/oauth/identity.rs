//! The user and the groups that verified claims name: those of a token, or of an ID token and UserInfo.
//!
//! Invariants:
//! - A login has all groups that its claims list, or is refused. Dropping one could lift a Deny.
//! - The groups of a login without the claim are unknown, since the claim may be misspelt or the provider may withhold it.
//! - An address that any of the documents marks as unverified is never the user's name.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use serde_json::Value;

use super::Claims;
use super::absence::Absence;
use crate::config::Config;
use crate::security::principal::{Groups, Principal};
use crate::security::rules::Rules;
use crate::security::sasl::Error;

const NAME_BYTES_MAX: usize = 1024;
const GROUPS_MAX: usize = 1000;
/// The total length of the names.
const GROUPS_BYTES_MAX: usize = 32 << 10;
/// The standard claim, and Microsoft Entra's "email domain owner verified".
const VERIFICATIONS: [&str; 2] = ["email_verified", "xms_edov"];

const UNVERIFIED: Error = Error::Identity("the provider has not verified the e-mail address");
const TRUNCATED: Error = Error::Identity(
    "the provider left out groups, because the user has too many; make it send only the groups that are assigned to this application",
);
const TOO_MANY: Error = Error::Identity(
    "the user has more than 1000 groups, or 32 KiB of group names; make the provider send fewer",
);
const MALFORMED: Error = Error::Identity(
    "the groups claim is not a string or an array of strings without control characters",
);

/// Which claims name the user and the groups.
pub(super) struct Mapping {
    principal_claim: String,
    rules: Arc<Rules>,
    is_sign_on: bool,
    pub(super) absence: Absence,
}

impl Mapping {
    pub(super) fn of_bearer_tokens(config: &Config, rules: &Arc<Rules>) -> Self {
        Self::new(config.oauth_principal_claim.as_deref(), rules, false)
    }

    pub(super) fn of_sign_on(config: &Config, rules: &Arc<Rules>) -> Self {
        Self::new(config.oidc_principal_claim.as_deref(), rules, true)
    }

    fn new(principal_claim: Option<&str>, rules: &Arc<Rules>, is_sign_on: bool) -> Self {
        Self {
            principal_claim: principal_claim.unwrap_or("sub").to_owned(),
            rules: Arc::clone(rules),
            is_sign_on,
            absence: Absence::default(),
        }
    }

    /// Whether UserInfo could change what [`Self::principal`] makes of this ID token.
    pub(super) fn needs_more_than(&self, token: &Claims) -> bool {
        let has_verification = VERIFICATIONS.iter().any(|claim| token.contains_key(*claim));
        let may_be_unverified = |name: &str| {
            let may_be_address = self.principal_claim != "sub" && name.contains('@');
            (may_be_address || self.is_address(name, &[token])) && !has_verification
        };
        self.rules.claims().is_some() || self.name(&[token]).is_none_or(may_be_unverified)
    }

    /// The name is that of the first document that has one, and the groups are those of all.
    pub(super) fn principal(&self, documents: &[&Claims]) -> Result<Principal, Error> {
        let is_name = |name: &&str| {
            (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.chars().any(char::is_control)
        };
        let name = self.name(documents).filter(is_name);
        let name = name.ok_or(Error::Token("its principal claim is missing or invalid"))?;
        let mut verifications =
            documents.iter().flat_map(|claims| VERIFICATIONS.map(|claim| claims.get(claim)));
        if self.is_address(name, documents) && verifications.any(|it| it.is_some_and(is_not_true)) {
            return Err(UNVERIFIED);
        }
        let Some(claim) = self.rules.groups_claim(self.is_sign_on) else {
            return Ok(Principal::with_groups(name, None));
        };
        let groups = groups(&claim, documents)?;
        let has_claim = documents.iter().any(|claims| matches!(find(claims, &claim), Ok(Some(_))));
        if has_claim {
            self.absence.note_present();
        } else {
            self.absence.note_absent(&claim, documents);
        }
        Ok(Principal::with_groups(name, has_claim.then_some(groups)))
    }

    fn name<'a>(&self, documents: &[&'a Claims]) -> Option<&'a str> {
        documents.iter().find_map(|claims| claims.get(&self.principal_claim)?.as_str())
    }

    /// Other claims, such as `preferred_username`, can repeat the address. The provider alone chooses `sub`.
    fn is_address(&self, name: &str, documents: &[&Claims]) -> bool {
        let mut addresses = documents.iter().filter_map(|claims| claims.get("email")?.as_str());
        self.principal_claim.ends_with("email")
            || (self.principal_claim != "sub" && addresses.any(|it| it.eq_ignore_ascii_case(name)))
    }
}

/// Some providers write booleans as strings or numbers.
fn is_not_true(value: &Value) -> bool {
    match value {
        Value::String(text) => !text.eq_ignore_ascii_case("true") && text != "1",
        _ => *value != true && *value != 1,
    }
}

fn groups(claim: &str, documents: &[&Claims]) -> Result<Groups, Error> {
    let mut names = Vec::new();
    for claims in documents {
        let found = find(claims, claim)?;
        if is_truncated(claims, claim, found.is_some()) {
            return Err(TRUNCATED);
        }
        let values = match found {
            Some(Value::Array(values)) => values.as_slice(),
            Some(single) => std::slice::from_ref(single),
            None => &[],
        };
        for value in values {
            let name = value.as_str().filter(|name| !name.chars().any(char::is_control));
            names.push(name.ok_or(MALFORMED)?);
        }
    }
    let groups = Groups::new(names);
    let bytes: usize = groups.names().map(str::len).sum();
    if groups.names().len() > GROUPS_MAX || bytes > GROUPS_BYTES_MAX {
        return Err(TOO_MANY);
    }
    Ok(groups)
}

/// The value at a path such as `realm_access.roles`. A key may contain dots itself, as a URL does.
fn find<'a>(claims: &'a Claims, path: &str) -> Result<Option<&'a Value>, Error> {
    if let Some(value) = claims.get(path).filter(|value| !value.is_null()) {
        return Ok(Some(value));
    }
    for (dot, _) in path.rmatch_indices('.') {
        let found = match claims.get(&path[..dot]) {
            Some(Value::Object(nested)) => find(nested, &path[dot + 1..])?,
            Some(Value::Null) | None => None,
            Some(_) => return Err(MALFORMED),
        };
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Whether the groups are kept elsewhere: in an aggregated or distributed claim (OpenID Connect Core 5.6.2), or behind Entra's
/// `hasgroups`. Entra marks `groups` also if it sends them under another name.
fn is_truncated(claims: &Claims, claim: &str, has_claim: bool) -> bool {
    let elsewhere = claims.get("_claim_names").and_then(Value::as_object);
    let is_elsewhere = |path: &str| {
        let mut rests =
            elsewhere.into_iter().flatten().filter_map(|(key, _)| path.strip_prefix(key));
        rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    let has_more = claims.get("hasgroups").is_some_and(|value| !is_not_true(value));
    is_elsewhere(claim)
        || ((claim == "groups" || !has_claim) && (has_more || is_elsewhere("groups")))
}

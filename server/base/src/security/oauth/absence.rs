//! Notices a groups claim that no login has, because every login then meets each group's Deny and no group's Allow.
//!
//! One token without the claim proves nothing: providers omit it for a user without groups, and for services.
//!
//! Invariant: only the names of claims are reported, never their values.

use jangbu_panics::sync::Mutex;
use serde_json::Value;

use super::Claims;
use crate::config::spelling;

/// Bounds on the paths that are compared with the claim.
const PATHS_MAX: usize = 256;
const PATH_BYTES_MAX: usize = 200;
/// What most providers call it.
const USUAL: &str = "groups";

/// A groups claim that every login since the node's start has lacked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AbsentClaim {
    pub claim: String,
    /// A claim that a login had, and that was probably meant.
    pub meant: Option<String>,
}

impl std::fmt::Display for AbsentClaim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "no login since the start has had the claim {:?}", self.claim)?;
        self.meant.as_ref().map_or(Ok(()), |meant| write!(f, ", but one had {meant:?}"))
    }
}

#[derive(Default)]
enum State {
    #[default]
    NoLogin,
    Absent(AbsentClaim),
    Present,
}

/// What the logins of one kind have shown.
#[derive(Default)]
pub(super) struct Absence(Mutex<State>);

impl Absence {
    pub(super) fn note_present(&self) {
        *self.0.lock() = State::Present;
    }

    /// Notes a login without `claim`. Warns at most twice.
    pub(super) fn note_absent(&self, claim: &str, documents: &[&Claims]) {
        let mut state = self.0.lock();
        let is_first = match &*state {
            State::NoLogin => true,
            State::Absent(AbsentClaim { meant: None, .. }) => false,
            State::Absent(_) | State::Present => return,
        };
        let absent = AbsentClaim { claim: claim.to_owned(), meant: meant(claim, documents) };
        if is_first || absent.meant.is_some() {
            jangbu_log::warn!(
                "{absent}; a login without it meets every group's Deny and no group's Allow"
            );
            *state = State::Absent(absent);
        }
    }

    pub(super) fn get(&self) -> Option<AbsentClaim> {
        match &*self.0.lock() {
            State::Absent(absent) => Some(absent.clone()),
            State::NoLogin | State::Present => None,
        }
    }
}

fn meant(claim: &str, documents: &[&Claims]) -> Option<String> {
    let mut paths = Vec::new();
    for claims in documents {
        add_paths("", claims, &mut paths);
    }
    let usual = || paths.iter().find(|path| *path == USUAL);
    spelling::meant(claim, &paths).or_else(usual).cloned()
}

/// Adds the paths of the claims that could hold groups.
fn add_paths(prefix: &str, claims: &Claims, paths: &mut Vec<String>) {
    for (key, value) in claims.iter().take(PATHS_MAX) {
        if paths.len() == PATHS_MAX || prefix.len() + key.len() > PATH_BYTES_MAX {
            continue;
        }
        match value {
            Value::Object(nested) => add_paths(&format!("{prefix}{key}."), nested, paths),
            Value::Array(_) | Value::String(_) => paths.push(format!("{prefix}{key}")),
            _ => {}
        }
    }
}

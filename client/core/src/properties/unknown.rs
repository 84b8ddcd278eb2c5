//! Describes a property whose name is not known: the nearest known name, and whether it may be skipped.

use std::collections::BTreeSet;

use super::problem::Fault;
use super::{Entry, PropertyProblem, PropertyProblemKind, fixed};

const NAME_BYTES_MAX: usize = 100;

/// Parts of the names that concern security, or where and whether records are written and read.
const CRITICAL: &str = "ssl tls sasl secur auth jaas kerberos password secret token credential cert crypt https \
    keystore truststore config.providers bootstrap broker.list partitioner transaction idempot acks in.flight retries \
    isolation offset commit group interceptor plugin blacklist internal.topics auto.create gapless queuing";

pub(super) fn problem(entry: &Entry, known: &BTreeSet<&'static str>) -> PropertyProblem {
    let name = normalized(&entry.name);
    let nearest = nearest(&name, known);
    let is_ignorable =
        is_well_formed(&entry.name) && !is_critical(&name) && !nearest.is_some_and(is_critical);
    let unknown = |reason| Fault::new(PropertyProblemKind::Unknown, reason);
    let fault = match (fixed::family(&entry.name), nearest) {
        (Some(reason), _) => Fault::unsupported(reason),
        (None, Some(nearest)) => unknown(format!("unknown property; did you mean {nearest}?")),
        (None, None) => unknown("unknown property".to_owned()),
    };
    let is_misspelt = nearest.is_some() && is_well_formed(&entry.name);
    fault.ignorable_if(is_ignorable).of(if is_misspelt { entry.name.clone() } else { label(entry) })
}

/// The name, unless it may be part of a secret: a password or a key that spills onto the next line is parsed as a name.
pub(super) fn label(entry: &Entry) -> String {
    let Entry { name, value, line } = entry;
    let is_plain = !name.contains(|it: char| it.is_ascii_uppercase()) || name.contains('.');
    match line {
        None if is_well_formed(name) => name.clone(),
        None => "(malformed name)".to_owned(),
        Some(_) if is_well_formed(name) && is_plain && !value.trim_matches('=').is_empty() => {
            name.clone()
        }
        Some(line) => format!("(line {line})"),
    }
}

fn is_well_formed(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
}

fn is_critical(name: &str) -> bool {
    CRITICAL.split_whitespace().any(|part| name.contains(part))
}

/// Environment variables and other frameworks use capitals, underscores and hyphens.
fn normalized(name: &str) -> String {
    name.trim().to_ascii_lowercase().replace(['_', '-'], ".")
}

/// A known name that differs by a few characters, or by a prefix such as `producer.`.
fn nearest(name: &str, known: &BTreeSet<&'static str>) -> Option<&'static str> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let distances = known.iter().map(|it| (strsim::osa_distance(name, it), *it));
    let close = distances.min().filter(|(edits, _)| *edits <= (name.len() / 4).clamp(1, 4));
    let mut suffixes = name.match_indices('.').map(|(at, _)| &name[at + 1..]);
    close.map(|(_, it)| it).or_else(|| suffixes.find_map(|suffix| known.get(suffix).copied()))
}

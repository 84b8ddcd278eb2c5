//! Follows a schema's references, wherever they are stored, and orders them as [`crate::Schema::parse`] needs them.
//!
//! If a name stands for several schemas, the direct reference wins, then the first. In XML that holds only among the
//! versions of a subject, because a name is relative to its document; there it means the nearest earlier import.

use std::collections::HashMap;

use crate::limits::{IMPORTS_MAX, REFERENCE_DEPTH_MAX};
use crate::{InvalidSchema, SchemaType};

/// A reference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link<'a> {
    /// How the referring schema names it.
    pub name: &'a str,
    /// The subject that it leads to.
    pub subject: &'a str,
    /// The version of that subject.
    pub version: i32,
}

/// What a reference leads to: the caller's form of a schema, its type and its references.
pub type Target<'a, T> = (&'a T, SchemaType, Vec<Link<'a>>);

/// The schemas that `links` lead to, directly or not, by name, each before those that refer to it.
///
/// # Errors
/// If one is missing or is not of type `kind`, two links have one name, or a [limit](crate::limits) is exceeded.
pub fn collect<'a, T>(
    kind: SchemaType,
    links: &[Link<'a>],
    find: impl Fn(Link<'a>) -> Option<Target<'a, T>>,
) -> Result<Vec<(&'a str, &'a T)>, InvalidSchema> {
    let mut direct = HashMap::new();
    for &link in links {
        if direct.insert(link.name, link).is_some_and(|other| other != link) {
            return Err(InvalidSchema(format!("two references are named '{}'", link.name)));
        }
    }
    let mut walk = Walk { find, kind, direct, visited: HashMap::new(), found: Vec::new() };
    walk.visit(links, 0).map_err(InvalidSchema)?;
    Ok(walk.found)
}

/// References with equal keys stand for one import.
type Key<'a> = (&'a str, &'a str);

struct Walk<'a, T, F> {
    find: F,
    kind: SchemaType,
    direct: HashMap<&'a str, Link<'a>>,
    /// Each schema with the length of the longest chain that begins with it, which is 0 until it is in `found`.
    visited: HashMap<Key<'a>, (&'a T, usize)>,
    found: Vec<(&'a str, &'a T)>,
}

impl<'a, T, F: Fn(Link<'a>) -> Option<Target<'a, T>>> Walk<'a, T, F> {
    fn key(&self, link: Link<'a>) -> Key<'a> {
        (link.name, if self.kind == SchemaType::Xml { link.subject } else { "" })
    }

    /// Visits references that are `depth` links from the root, and returns the length of their longest chain.
    fn visit(&mut self, links: &[Link<'a>], depth: usize) -> Result<usize, String> {
        let mut longest = 0;
        for &link in links {
            let height = match self.visited.get(&self.key(link)) {
                Some((_, height)) => *height,
                None if depth < REFERENCE_DEPTH_MAX => self.add(link, depth)?,
                None => 1,
            };
            if depth + height > REFERENCE_DEPTH_MAX {
                return Err(format!(
                    "its references are nested deeper than {REFERENCE_DEPTH_MAX} levels"
                ));
            }
            longest = longest.max(height);
        }
        if self.kind == SchemaType::Xml {
            links.iter().for_each(|link| self.repeat_if_hidden(*link));
        }
        Ok(longest)
    }

    fn add(&mut self, link: Link<'a>, depth: usize) -> Result<usize, String> {
        if self.visited.len() >= IMPORTS_MAX {
            return Err(format!("it refers to more than {IMPORTS_MAX} schemas"));
        }
        let key = self.key(link);
        let link =
            self.direct.get(link.name).copied().filter(|it| self.key(*it) == key).unwrap_or(link);
        let Link { name, subject, version } = link;
        let Some((schema, kind, links)) = (self.find)(link) else {
            return Err(format!(
                "reference '{name}' names version {version} of subject '{subject}', which is missing or refers back to it"
            ));
        };
        if kind != self.kind {
            return Err(format!("reference '{name}' has type {kind}, not {}", self.kind));
        }
        self.visited.insert(key, (schema, 0));
        let height = 1 + self.visit(&links, depth + 1)?;
        self.visited.insert(key, (schema, height));
        self.found.push((name, schema));
        Ok(height)
    }

    fn repeat_if_hidden(&mut self, link: Link<'a>) {
        if let Some(&(own, 1..)) = self.visited.get(&self.key(link))
            && self.found.len() <= IMPORTS_MAX
            && let Some(&(_, nearest)) = self.found.iter().rfind(|it| it.0 == link.name)
            && !std::ptr::eq(nearest, own)
        {
            self.found.push((link.name, own));
        }
    }
}

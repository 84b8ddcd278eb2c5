//! A parsed pattern: its text for the `regex` crate, and what that text compiles to.

use super::RANGE_BYTES;

/// A part of a pattern.
#[derive(Debug)]
pub(super) enum Node {
    /// One character of a class, in the syntax of `regex`, and its compiled size.
    Class(String, u64),
    /// Branches, each a sequence.
    Group(Vec<Vec<Node>>),
    /// A minimum and a maximum count.
    Repeat(Box<Node>, u32, Option<u32>),
}

/// What a pattern compiles to.
#[derive(Debug, Clone, Copy)]
pub(super) struct Size {
    pub(super) positions: u64,
    pub(super) bytes: u64,
}

impl Node {
    /// Replaces counts above 1 by `*` or `+`. The result matches all that the original does.
    pub(super) fn uncounted(&self) -> Self {
        match self {
            Self::Class(class, bytes) => Self::Class(class.clone(), *bytes),
            Self::Group(branches) => Self::Group(
                branches.iter().map(|each| each.iter().map(Self::uncounted).collect()).collect(),
            ),
            Self::Repeat(body, min, max) => {
                Self::Repeat(Box::new(body.uncounted()), (*min).min(1), max.filter(|&max| max <= 1))
            }
        }
    }

    pub(super) fn text(&self) -> String {
        match self {
            Self::Class(class, _) => class.clone(),
            Self::Group(branches) => {
                let texts: Vec<String> =
                    branches.iter().map(|each| each.iter().map(Self::text).collect()).collect();
                format!("(?:{})", texts.join("|"))
            }
            Self::Repeat(body, min, max) => {
                let max = max.map(|max| max.to_string()).unwrap_or_default();
                format!("{}{{{min},{max}}}", body.text())
            }
        }
    }

    /// The size with every count expanded.
    pub(super) fn size(&self) -> Size {
        match self {
            Self::Class(_, bytes) => Size { positions: 1, bytes: *bytes },
            Self::Group(branches) => {
                let empty = Size { positions: branches.len() as u64, bytes: RANGE_BYTES };
                branches.iter().flatten().map(Self::size).fold(empty, |sum, size| Size {
                    positions: sum.positions.saturating_add(size.positions),
                    bytes: sum.bytes.saturating_add(size.bytes),
                })
            }
            Self::Repeat(body, min, max) => {
                let (size, copies) = (body.size(), u64::from(max.unwrap_or(*min).max(1)));
                Size {
                    positions: size.positions.saturating_mul(copies),
                    bytes: size.bytes.saturating_mul(copies),
                }
            }
        }
    }
}

//! Maps the subject of a client certificate to a user name, as Kafka's `ssl.principal.mapping.rules` does.
//!
//! ```text
//! RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L, DEFAULT
//! ```
//!
//! The first rule whose pattern matches the whole subject applies; a subject that matches none is refused. Patterns have the
//! syntax of the `regex` crate, which lacks Java's look-around and backreferences but runs in linear time.

mod subject;
#[cfg(test)]
mod tests;

use regex::{Captures, Regex};

pub(super) use self::subject::subject;

/// Of a subject, and of the name that it maps to.
const NAME_BYTES_MAX: usize = 4096;
/// Of a subject or a rule in an error message.
const QUOTED_CHARS_MAX: usize = 200;

/// An ordered list of rules.
#[derive(Debug)]
pub(super) struct Rules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// The subject itself.
    Default,
    Replace {
        whole: Regex,
        pattern: Regex,
        replacement: Vec<Piece>,
        case: Option<Case>,
    },
}

#[derive(Debug)]
enum Piece {
    Literal(char),
    Group(usize),
}

#[derive(Debug, Clone, Copy)]
enum Case {
    Lower,
    Upper,
}

impl Rules {
    /// Parses a comma-separated list of `DEFAULT` and `RULE:pattern/replacement/[L|U]`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (mut rules, mut rest) = (Vec::new(), text);
        loop {
            rest = rest.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if rest.is_empty() {
                break;
            }
            let invalid = |cause: &str| format!("invalid rule at {}: {cause}", quoted(rest));
            let (rule, after) = Rule::parse(rest).map_err(|cause| invalid(&cause))?;
            if !matches!(after.trim_start().chars().next(), None | Some(',')) {
                return Err(invalid("expected a comma after the rule"));
            }
            rules.push(rule);
            rest = after;
        }
        if rules.is_empty() {
            return Err("the list is empty; omit it, or use DEFAULT".to_owned());
        }
        Ok(Self(rules))
    }

    /// The user name of `subject`.
    pub(super) fn apply(&self, subject: &str) -> Result<String, String> {
        let cause = if subject.len() > NAME_BYTES_MAX {
            "is too long"
        } else {
            match self.0.iter().find_map(|rule| rule.apply(subject)) {
                None => "matches no rule of --tls-principal-rules",
                Some(name) if name.is_empty() => "maps to an empty user name",
                Some(name) if name.len() > NAME_BYTES_MAX => "maps to a name that is too long",
                Some(name) => return Ok(name),
            }
        };
        Err(format!("the certificate's subject {} {cause}", quoted(subject)))
    }
}

impl Rule {
    /// The rule at the start of `text`, and what follows it.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        const SYNTAX: &str = "expected DEFAULT or RULE:pattern/replacement/[L|U]";
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok((Self::Default, rest));
        }
        let (pattern, rest) = text.strip_prefix("RULE:").and_then(split_field).ok_or(SYNTAX)?;
        let (replacement, rest) = split_field(rest).ok_or(SYNTAX)?;
        let (case, rest) = match rest.split_at_checked(1) {
            Some(("L", rest)) => (Some(Case::Lower), rest),
            Some(("U", rest)) => (Some(Case::Upper), rest),
            _ => (None, rest),
        };
        let compile = |pattern: &str| Regex::new(pattern).map_err(|error| error.to_string());
        let (pattern, whole) = (compile(pattern)?, compile(&format!(r"\A(?:{pattern})\z"))?);
        let replacement = parse_replacement(replacement, &pattern)?;
        Ok((Self::Replace { whole, pattern, replacement, case }, rest))
    }

    fn apply(&self, subject: &str) -> Option<String> {
        let Self::Replace { whole, pattern, replacement, case } = self else {
            return Some(subject.to_owned());
        };
        let name = whole.is_match(subject).then(|| replace_all(subject, pattern, replacement))?;
        Some(match case {
            Some(Case::Lower) => name.to_lowercase(),
            Some(Case::Upper) => name.to_uppercase(),
            None => name,
        })
    }
}

/// Splits at the first slash that no backslash escapes.
fn split_field(text: &str) -> Option<(&str, &str)> {
    let mut chars = text.char_indices();
    loop {
        match chars.next()? {
            (at, '/') => return Some((&text[..at], &text[at + 1..])),
            (_, '\\') => chars.next()?,
            other => other,
        };
    }
}

/// Java's syntax: `$1`, `${name}`, and a backslash before a literal. As in Kafka, a number without a group is literal text.
fn parse_replacement(text: &str, pattern: &Regex) -> Result<Vec<Piece>, String> {
    let (mut pieces, mut chars) = (Vec::new(), text.chars());
    while let Some(c) = chars.next() {
        let rest = chars.as_str();
        pieces.push(match c {
            '\\' => Piece::Literal(chars.next().unwrap_or(c)),
            '$' => match reference(rest, pattern)? {
                Some((group, after)) => {
                    chars = after.chars();
                    Piece::Group(group)
                }
                None => Piece::Literal(c),
            },
            c => Piece::Literal(c),
        });
    }
    Ok(pieces)
}

/// The group that `text` names after a `$`, and what follows. A number takes as many digits as still name a group.
fn reference<'a>(text: &'a str, pattern: &Regex) -> Result<Option<(usize, &'a str)>, String> {
    if let Some((name, rest)) = text.strip_prefix('{').and_then(|text| text.split_once('}')) {
        let group = pattern.capture_names().position(|known| known == Some(name));
        let group = group.ok_or_else(|| format!("the pattern has no group {}", quoted(name)))?;
        return Ok(Some((group, rest)));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    if digits == 0 {
        return Err(r"`$` must be followed by a group; write `\$` for a dollar sign".to_owned());
    }
    Ok((1..=digits).rev().find_map(|end| {
        let group = text[..end].parse().ok().filter(|group| *group < pattern.captures_len())?;
        Some((group, &text[end..]))
    }))
}

/// Java's `replaceAll`. Unlike the `regex` crate's, it also replaces an empty match directly after another match, so
/// `RULE:.*/x/` gives `xx`. ACLs that were written for Kafka name its result.
fn replace_all(subject: &str, pattern: &Regex, replacement: &[Piece]) -> String {
    let (mut name, mut copied, mut from) = (String::new(), 0, 0);
    while name.len() <= NAME_BYTES_MAX
        && let Some(captures) = pattern.captures_at(subject, from)
    {
        let found = captures.get_match();
        name.push_str(&subject[copied..found.start()]);
        expand(replacement, &captures, &mut name);
        (copied, from) = (found.end(), found.end());
        if found.is_empty() {
            let Some(next) = subject[from..].chars().next() else { break };
            from += next.len_utf8();
        }
    }
    name + &subject[copied..]
}

fn expand(replacement: &[Piece], captures: &Captures<'_>, name: &mut String) {
    for piece in replacement {
        match piece {
            Piece::Literal(c) => name.push(*c),
            Piece::Group(group) => name.extend(captures.get(*group).map(|found| found.as_str())),
        }
    }
}

fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(QUOTED_CHARS_MAX).collect::<String>())
}

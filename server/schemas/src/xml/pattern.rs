//! Translates XML Schema patterns (Part 2, appendix F) for the `regex` crate, which matches in linear time.
//!
//! The library's own conversion anchors only the outer branches of `a|b`, reads `^` and `$` as anchors and
//! `[a-z-[aeiou]]` as a union. A translation uses only syntax that this conversion leaves alone, and no character
//! that XML would need escaped.
//!
//! Where counts would make a translation large, the library gets it without them, and a [`Matcher`] has the last word.

mod blocks;
mod matcher;
mod tree;

use std::collections::HashMap;
use std::iter::Peekable;
use std::str::Chars;

use xsd_schema::types::facets::PatternFacet;
use xsd_schema::{RegexCompat, XsdVersion};

pub(super) use self::matcher::Matcher;
use self::tree::Node;

/// The nesting of groups and subtractions.
const DEPTH_MAX: usize = 32;
/// The characters and classes of one pattern with its groups unrolled, which bounds the work per character matched.
const POSITIONS_MAX: u64 = 20_000;
/// The estimated size of one compiled pattern.
const PATTERN_BYTES_MAX: u64 = 10 << 20;
/// Above this estimated size, counts are left to a [`Matcher`].
const EXPANDED_BYTES_MAX: u64 = 256 << 10;
/// The estimated size of all compiled patterns of a schema.
const TOTAL_BYTES_MAX: u64 = 64 << 20;

/// Estimates of compiled sizes.
const PATTERN_BYTES: u64 = 8_000;
const STATE_BYTES: u64 = 100;
const RANGE_BYTES: u64 = 50;
const NON_ASCII_BYTES: u64 = 1_000;
const DIGIT_BYTES: u64 = 5_000;
const CATEGORY_BYTES: u64 = 50_000;

const CATEGORIES: &str = "L Lu Ll Lt Lm Lo M Mn Mc Me N Nd Nl No P Pc Pd Ps Pe Pi Pf Po Z Zs Zl Zp \
                          S Sm Sc Sk So C Cc Cf Co Cn";
const SPACE: &str = r"\x{20}\x{9}\x{A}\x{D}";
const NOT_WORD: &str = r"\p{gc=P}\p{gc=Z}\p{gc=C}";
/// `NameStartChar`, and what `NameChar` adds (XML 1.0, fifth edition).
const NAME_START: &str = concat!(
    r"\x{3A}A-Z_a-z\x{C0}-\x{D6}\x{D8}-\x{F6}\x{F8}-\x{2FF}\x{370}-\x{37D}\x{37F}-\x{1FFF}",
    r"\x{200C}\x{200D}\x{2070}-\x{218F}\x{2C00}-\x{2FEF}\x{3001}-\x{D7FF}\x{F900}-\x{FDCF}",
    r"\x{FDF0}-\x{FFFD}\x{10000}-\x{EFFFF}"
);
const NAME_REST: &str = r"\x{2D}\x{2E}0-9\x{B7}\x{300}-\x{36F}\x{203F}\x{2040}";

/// Translates the patterns of one schema within a budget.
#[derive(Debug, Default)]
pub(super) struct Translator {
    /// The original of each translation.
    pub(super) originals: HashMap<String, String>,
    /// For each original that needs a [`Matcher`], its translation.
    pub(super) uncounted: HashMap<String, String>,
    bytes: u64,
}

impl Translator {
    /// Returns the translation.
    pub(super) fn add(&mut self, pattern: &str) -> Result<String, String> {
        let (tree, plan) =
            plan(pattern).map_err(|reason| format!("invalid pattern \"{pattern}\": {reason}"))?;
        let translated = if plan.is_counted {
            // No value has a NUL, so the second branch only tells translations apart.
            let text = format!("(?:{}|\\x{{0}}{})", tree.uncounted().text(), self.uncounted.len());
            self.uncounted.entry(pattern.to_owned()).or_insert(text).clone()
        } else {
            tree.text()
        };
        self.bytes += plan.bytes;
        if self.bytes > TOTAL_BYTES_MAX {
            return Err(format!("the patterns compile to more than {TOTAL_BYTES_MAX} bytes"));
        }
        self.originals.insert(translated.clone(), pattern.to_owned());
        Ok(translated)
    }

    /// An estimate of the memory of all patterns so far.
    pub(super) fn compiled_bytes(&self) -> usize {
        usize::try_from(self.bytes).unwrap_or(usize::MAX)
    }
}

/// A compiled pattern.
#[derive(Debug)]
pub(super) enum Compiled {
    Regex(PatternFacet),
    Counted(Matcher),
}

impl Compiled {
    /// Whether the whole text matches.
    pub(super) fn matches(&self, text: &str) -> bool {
        match self {
            Self::Regex(regex) => regex.matches(text),
            Self::Counted(matcher) => matcher.matches(text),
        }
    }
}

/// Compiles one pattern as the validator does, and estimates its size in bytes.
pub(super) fn compile(pattern: &str) -> Option<(Compiled, u64)> {
    let (tree, plan) = plan(pattern).ok()?;
    let compiled = if plan.is_counted {
        Compiled::Counted(Matcher::new(&tree)?)
    } else {
        Compiled::Regex(facet(tree.text())?)
    };
    Some((compiled, plan.bytes))
}

fn facet(translated: String) -> Option<PatternFacet> {
    PatternFacet::new(translated, None, XsdVersion::V1_0, RegexCompat::LenientMs).ok()
}

type Parsed<T> = Result<T, &'static str>;

/// How a pattern is compiled.
struct Plan {
    /// Whether it needs a [`Matcher`].
    is_counted: bool,
    bytes: u64,
}

fn plan(pattern: &str) -> Parsed<(Node, Plan)> {
    let tree = parse(pattern)?;
    let (expanded, positions) = (tree.size(), matcher::positions(&tree));
    let uncounted_bytes = tree.uncounted().size().bytes;
    if positions > POSITIONS_MAX || uncounted_bytes > PATTERN_BYTES_MAX {
        return Err("it is too large with its groups unrolled; use * or + with maxLength");
    }
    let counted_bytes = uncounted_bytes + matcher::class_bytes(&tree) + positions * STATE_BYTES;
    let is_counted = expanded.positions > POSITIONS_MAX
        || expanded.bytes > counted_bytes.clamp(EXPANDED_BYTES_MAX, PATTERN_BYTES_MAX);
    let bytes = PATTERN_BYTES + if is_counted { counted_bytes } else { expanded.bytes };
    Ok((tree, Plan { is_counted, bytes }))
}

fn parse(pattern: &str) -> Parsed<Node> {
    let mut parser = Parser { rest: pattern.chars().peekable(), out: String::new() };
    let tree = parser.group(0)?;
    match parser.rest.next() {
        None => Ok(tree),
        Some(_) => Err("unmatched )"),
    }
}

/// The [`Matcher`] of a pattern, whatever its size with the counts expanded.
pub(super) fn matcher(pattern: &str) -> Option<Matcher> {
    Matcher::new(&plan(pattern).ok()?.0)
}

/// What follows a backslash.
enum Escape {
    Single(char),
    /// A class, and its compiled size.
    Class(String, u64),
}

struct Parser<'a> {
    rest: Peekable<Chars<'a>>,
    /// The class being translated.
    out: String,
}

impl Parser<'_> {
    fn eat(&mut self, expected: char) -> bool {
        self.rest.next_if_eq(&expected).is_some()
    }

    /// Branches up to a `)` or the end.
    fn group(&mut self, depth: usize) -> Parsed<Node> {
        if depth > DEPTH_MAX {
            return Err("groups are nested too deeply");
        }
        let (mut branches, mut branch) = (Vec::new(), Vec::new());
        while let Some(first) = self.rest.next_if(|&c| c != ')') {
            if first == '|' {
                branches.push(std::mem::take(&mut branch));
                continue;
            }
            let atom = self.atom(first, depth)?;
            branch.push(match self.quantifier()? {
                Some((min, max)) => Node::Repeat(Box::new(atom), min, max),
                None => atom,
            });
        }
        branches.push(branch);
        Ok(Node::Group(branches))
    }

    fn atom(&mut self, first: char, depth: usize) -> Parsed<Node> {
        let bytes = match first {
            '(' => {
                let group = self.group(depth + 1)?;
                return if self.eat(')') { Ok(group) } else { Err("unmatched (") };
            }
            '[' => self.class(depth + 1)?,
            '.' => self.write(Escape::Class(r"[^\x{A}\x{D}]".to_owned(), NON_ASCII_BYTES)),
            '\\' => {
                let escape = self.escape()?;
                self.write(escape)
            }
            '?' | '*' | '+' => return Err("a quantifier has nothing to repeat"),
            ']' => return Err("unmatched ]"),
            literal => self.write(Escape::Single(literal)),
        };
        Ok(Node::Class(std::mem::take(&mut self.out), bytes))
    }

    /// Returns the minimum and the maximum count.
    fn quantifier(&mut self) -> Parsed<Option<(u32, Option<u32>)>> {
        Ok(Some(match self.rest.next_if(|c| matches!(c, '?' | '*' | '+' | '{')) {
            None => return Ok(None),
            Some('?') => (0, Some(1)),
            Some('*') => (0, None),
            Some('+') => (1, None),
            Some(_) => {
                let min = self.number()?;
                let max = match self.eat(',') {
                    true if self.rest.peek() == Some(&'}') => None,
                    true => Some(self.number()?),
                    false => Some(min),
                };
                if !self.eat('}') || max.is_some_and(|max| max < min) {
                    return Err("malformed quantifier");
                }
                (min, max)
            }
        }))
    }

    fn number(&mut self) -> Parsed<u32> {
        let digits: String =
            std::iter::from_fn(|| self.rest.next_if(char::is_ascii_digit)).collect();
        digits.parse().map_err(|_| "malformed quantifier")
    }

    /// A class after its `[`. Returns its compiled size.
    fn class(&mut self, depth: usize) -> Parsed<u64> {
        if depth > DEPTH_MAX {
            return Err("classes are nested too deeply");
        }
        let is_negated = self.eat('^');
        self.out.push_str(if is_negated { "[[^" } else { "[[" });
        let mut bytes = 0;
        loop {
            match self.rest.next().ok_or("unmatched [")? {
                ']' if bytes == 0 => return Err("a class is empty"),
                ']' => {
                    self.out.push(']');
                    break;
                }
                '-' if bytes > 0 && self.eat('[') => {
                    self.out.push_str("]--");
                    bytes += self.class(depth + 1)?;
                    if !self.eat(']') {
                        return Err("a subtraction must end its class");
                    }
                    break;
                }
                '[' => return Err("[ must be escaped in a class"),
                first => bytes += self.range(first)?,
            }
        }
        self.out.push(']');
        // Categories overlap, so their union is no larger than the largest, but each is parsed.
        let merged = bytes.min(CATEGORY_BYTES + bytes / 100);
        Ok(merged + if is_negated { NON_ASCII_BYTES } else { 0 })
    }

    /// One member of a class.
    fn range(&mut self, first: char) -> Parsed<u64> {
        let start = if first == '\\' { self.escape()? } else { Escape::Single(first) };
        let mut ahead = self.rest.clone();
        let is_range = ahead.next() == Some('-') && !matches!(ahead.next(), Some('[' | ']') | None);
        let (Escape::Single(low), true) = (&start, is_range) else { return Ok(self.write(start)) };
        let end = match self.rest.nth(1).ok_or("unmatched [")? {
            '\\' => self.escape()?,
            last => Escape::Single(last),
        };
        if !matches!(end, Escape::Single(high) if high >= *low) {
            return Err("malformed range");
        }
        self.write(start);
        self.out.push('-');
        Ok(self.write(end))
    }

    fn escape(&mut self) -> Parsed<Escape> {
        let letter = self.rest.next().ok_or("it ends with a backslash")?;
        let (members, bytes) = match letter {
            'n' => return Ok(Escape::Single('\n')),
            'r' => return Ok(Escape::Single('\r')),
            't' => return Ok(Escape::Single('\t')),
            's' | 'S' => {
                (SPACE.to_owned(), if letter == 's' { RANGE_BYTES } else { NON_ASCII_BYTES })
            }
            'd' | 'D' => (r"\p{gc=Nd}".to_owned(), DIGIT_BYTES),
            'w' | 'W' => (format!("[^{NOT_WORD}]"), CATEGORY_BYTES),
            'i' | 'I' => (NAME_START.to_owned(), DIGIT_BYTES),
            'c' | 'C' => (format!("{NAME_START}{NAME_REST}"), DIGIT_BYTES),
            'p' | 'P' => self.property()?,
            // The grammar allows only metacharacters, but schemas in use also have `\/` and `\:`.
            _ if letter.is_ascii_punctuation() => return Ok(Escape::Single(letter)),
            _ => return Err("unknown escape"),
        };
        let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
        Ok(Escape::Class(format!("[{negation}{members}]"), bytes))
    }

    fn property(&mut self) -> Parsed<(String, u64)> {
        let is_opened = self.eat('{');
        let name: String = std::iter::from_fn(|| self.rest.next_if(|&c| c != '}')).collect();
        if !is_opened || !self.eat('}') {
            return Err("malformed \\p{...}");
        }
        if CATEGORIES.split(' ').any(|category| category == name) {
            let bytes = if name.starts_with(['N', 'Z']) { DIGIT_BYTES } else { CATEGORY_BYTES };
            return Ok((format!("\\p{{gc={name}}}"), bytes));
        }
        let members = name.strip_prefix("Is").and_then(blocks::members);
        Ok((members.ok_or("unknown category or block")?, NON_ASCII_BYTES))
    }

    /// Returns the compiled size.
    fn write(&mut self, escape: Escape) -> u64 {
        match escape {
            Escape::Single(c) if c.is_ascii_alphanumeric() => {
                self.out.push(c);
                RANGE_BYTES
            }
            Escape::Single(c) => {
                self.out.push_str(&format!("\\x{{{:X}}}", u32::from(c)));
                if c.is_ascii() { RANGE_BYTES } else { 4 * RANGE_BYTES }
            }
            Escape::Class(class, bytes) => {
                self.out.push_str(&class);
                bytes
            }
        }
    }
}

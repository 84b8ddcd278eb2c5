//! Compiles a pattern into instructions for the backtracking matcher, with the semantics of ECMA-262.
//!
//! A look-behind is compiled from right to left, so it may have any length.

use std::collections::HashMap;
use std::ptr;

use fancy_regex::{Assertion, Expr, LookAround};
use regex_syntax::hir::{Class, HirKind};

/// The size of a program, with counted groups unrolled.
const BYTES_MAX: usize = 2 << 20;

#[derive(Debug, Clone, Copy)]
pub(super) enum Instruction {
    /// Takes as many characters of a set as it may, and gives them back one by one.
    Run {
        set: usize,
        min: usize,
        max: usize,
    },
    /// Continues at the first target, and on failure at the second.
    Split(usize, usize),
    Jump(usize),
    /// Stores the position in a slot.
    Save(usize),
    /// Fails if the position is that of a slot, which ends a loop over the empty string.
    Progress(usize),
    /// Takes the text between a slot and the next one.
    Reference(usize),
    Start {
        of_line: bool,
    },
    End {
        of_line: bool,
    },
    WordBoundary(bool),
    /// Matches what follows as a look-around, or else as an atomic group, and continues at `next`.
    Inner {
        look: Option<LookAround>,
        next: usize,
    },
    Match,
}

#[derive(Debug, Default)]
pub(super) struct Program {
    pub(super) instructions: Vec<Instruction>,
    /// Sorted, inclusive ranges.
    pub(super) sets: Vec<Vec<(char, char)>>,
    pub(super) slot_count: usize,
    /// An upper bound of its memory.
    pub(super) bytes: usize,
}

impl Program {
    /// The error continues a sentence that begins with the pattern.
    pub(super) fn new(pattern: &str) -> Result<Self, String> {
        let root = Expr::parse_tree(pattern).map_err(|error| format!("is invalid: {error}"))?.expr;
        let mut compiler = Compiler::default();
        if root.has_descendant(|each| matches!(each, Expr::Backref { .. })) {
            compiler.number_groups(&root);
        }
        compiler.add(&root, false)?;
        compiler.push(Instruction::Match);
        Ok(compiler.program)
    }
}

pub(super) fn is_behind(look: LookAround) -> bool {
    matches!(look, LookAround::LookBehind | LookAround::LookBehindNeg)
}

#[derive(Default)]
struct Compiler {
    program: Program,
    /// The first slot of each capturing group.
    groups: HashMap<*const Expr, usize>,
    /// The index of each set, by its text and whether it ignores case.
    sets: HashMap<(String, bool), usize>,
}

impl Compiler {
    fn number_groups(&mut self, expr: &Expr) {
        if matches!(expr, Expr::Group(_)) {
            self.groups.insert(ptr::from_ref(expr), self.program.slot_count);
            self.program.slot_count += 2;
        }
        expr.children_iter().for_each(|child| self.number_groups(child));
    }

    fn next(&self) -> usize {
        self.program.instructions.len()
    }

    fn push(&mut self, instruction: Instruction) {
        self.program.bytes += size_of::<Instruction>();
        self.program.instructions.push(instruction);
    }

    /// Leaves space for an instruction whose target is not known yet.
    fn reserve(&mut self) -> usize {
        self.push(Instruction::Match);
        self.next() - 1
    }

    fn add(&mut self, expr: &Expr, is_backward: bool) -> Result<(), String> {
        // An empty expression counts too, or repeating it would never reach the limit.
        self.program.bytes += size_of::<Instruction>();
        if self.program.bytes > BYTES_MAX {
            return Err("is too large".to_owned());
        }
        match expr {
            Expr::Empty => {}
            Expr::Concat(parts) if is_backward => {
                parts.iter().rev().try_for_each(|part| self.add(part, true))?;
            }
            Expr::Concat(parts) => parts.iter().try_for_each(|part| self.add(part, false))?,
            Expr::Alt(branches) => self.alternatives(branches, is_backward)?,
            Expr::Group(inner) if let Some(&slot) = self.groups.get(&ptr::from_ref(expr)) => {
                self.push(Instruction::Save(slot + usize::from(is_backward)));
                self.add(inner, is_backward)?;
                self.push(Instruction::Save(slot + usize::from(!is_backward)));
            }
            Expr::Group(inner) => self.add(inner, is_backward)?,
            Expr::LookAround(inner, look) => self.inner(inner, Some(*look), is_behind(*look))?,
            Expr::AtomicGroup(inner) => self.inner(inner, None, is_backward)?,
            Expr::Repeat { lo, hi, .. } if lo > hi => {
                return Err("is invalid: a count is out of order".to_owned());
            }
            Expr::Repeat { child, lo, hi, greedy } => match self.set(child)? {
                Some(set) if *greedy => self.push(Instruction::Run { set, min: *lo, max: *hi }),
                _ => self.repeat(child, (*lo, *hi), *greedy, is_backward)?,
            },
            Expr::Backref { group, casei: false } if (1..=self.groups.len()).contains(group) => {
                self.push(Instruction::Reference(2 * (group - 1)));
            }
            Expr::Assertion(kind) if let Some(found) = assertion(*kind) => self.push(found),
            _ => {
                let set = self.set(expr)?.ok_or("is invalid in ECMA-262")?;
                self.push(Instruction::Run { set, min: 1, max: 1 });
            }
        }
        Ok(())
    }

    fn alternatives(&mut self, branches: &[Expr], is_backward: bool) -> Result<(), String> {
        let Some((last, others)) = branches.split_last() else { return Ok(()) };
        let mut exits = Vec::new();
        for branch in others {
            let split = self.reserve();
            self.add(branch, is_backward)?;
            exits.push(self.reserve());
            self.program.instructions[split] = Instruction::Split(split + 1, self.next());
        }
        self.add(last, is_backward)?;
        for exit in exits {
            self.program.instructions[exit] = Instruction::Jump(self.next());
        }
        Ok(())
    }

    fn inner(
        &mut self,
        body: &Expr,
        look: Option<LookAround>,
        is_backward: bool,
    ) -> Result<(), String> {
        let start = self.reserve();
        self.add(body, is_backward)?;
        self.push(Instruction::Match);
        self.program.instructions[start] = Instruction::Inner { look, next: self.next() };
        Ok(())
    }

    fn repeat(
        &mut self,
        body: &Expr,
        (min, max): (usize, usize),
        is_greedy: bool,
        is_backward: bool,
    ) -> Result<(), String> {
        (0..min).try_for_each(|_| self.add(body, is_backward))?;
        let mut splits = Vec::new();
        if max == usize::MAX {
            let (split, slot) = (self.reserve(), self.program.slot_count);
            self.program.slot_count += 1;
            self.push(Instruction::Save(slot));
            self.add(body, is_backward)?;
            self.push(Instruction::Progress(slot));
            self.push(Instruction::Jump(split));
            splits.push(split);
        } else {
            for _ in min..max {
                splits.push(self.reserve());
                self.add(body, is_backward)?;
            }
        }
        let end = self.next();
        for split in splits {
            let (first, second) = if is_greedy { (split + 1, end) } else { (end, split + 1) };
            self.program.instructions[split] = Instruction::Split(first, second);
        }
        Ok(())
    }

    /// The index of the set, if `expr` matches exactly one character.
    fn set(&mut self, expr: &Expr) -> Result<Option<usize>, String> {
        let key = match expr {
            Expr::Any { newline, .. } => (if *newline { r"[\s\S]" } else { "." }.to_owned(), false),
            Expr::Literal { val, casei } => (regex_syntax::escape(val), *casei),
            Expr::Delegate { inner, casei } => (inner.clone(), *casei),
            _ => return Ok(None),
        };
        self.program.bytes += key.0.len();
        if let Some(index) = self.sets.get(&key) {
            return Ok(Some(*index));
        }
        let ranges = ranges(&key.0, key.1).ok_or_else(|| format!("is invalid at {}", key.0))?;
        self.program.bytes += size_of_val(ranges.as_slice());
        self.program.sets.push(ranges);
        Ok(Some(*self.sets.entry(key).or_insert(self.program.sets.len() - 1)))
    }
}

fn assertion(kind: Assertion) -> Option<Instruction> {
    Some(match kind {
        Assertion::StartText => Instruction::Start { of_line: false },
        Assertion::StartLine { .. } => Instruction::Start { of_line: true },
        // Python's `\Z`.
        Assertion::EndText | Assertion::EndTextIgnoreTrailingNewlines { .. } => {
            Instruction::End { of_line: false }
        }
        Assertion::EndLine { .. } => Instruction::End { of_line: true },
        Assertion::WordBoundary => Instruction::WordBoundary(true),
        Assertion::NotWordBoundary => Instruction::WordBoundary(false),
        _ => return None,
    })
}

/// The characters of a class, as the linear engine reads it.
fn ranges(class: &str, ignores_case: bool) -> Option<Vec<(char, char)>> {
    let class = jsonschema_regex::to_rust_regex(class).ok()?;
    let mut parser = regex_syntax::ParserBuilder::new().case_insensitive(ignores_case).build();
    let class = match parser.parse(&class).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => class,
        HirKind::Class(Class::Bytes(class)) => class.to_unicode_class()?,
        HirKind::Literal(literal) => {
            let only: char = str::from_utf8(&literal.0).ok()?.parse().ok()?;
            return Some(vec![(only, only)]);
        }
        _ => return None,
    };
    Some(class.iter().map(|range| (range.start(), range.end())).collect())
}

//! The backtracking matcher.
//!
//! Invariants:
//! - Every instruction and every character that is read costs a step. `None` means that the budget has run out.
//! - It recurses only into look-around and atomic groups, whose nesting the parser limits.

use fancy_regex::LookAround;

use super::program::{Instruction, Program, is_behind};
use crate::json::steps::spend;

/// Open choices and overwritten slots, at most 16 MiB. More count as an exhausted budget.
const ENTRIES_MAX: usize = 1 << 19;
const UNSET: usize = usize::MAX;

/// Whether the pattern matches anywhere in `text`.
pub(super) fn is_match(program: &Program, text: &str) -> Option<bool> {
    spend(1 + program.slot_count / 8)?;
    let slots = vec![UNSET; program.slot_count];
    let mut search = Search { program, text, slots, choices: Vec::new(), overwritten: Vec::new() };
    for start in text.char_indices().map(|(at, _)| at).chain([text.len()]) {
        if search.run(0, start, false)?.is_some() {
            return Some(true);
        }
    }
    Some(false)
}

/// Where to continue after a failure: at instruction `next`, from each position between `at` and `last`.
#[derive(Clone, Copy)]
struct Choice {
    next: usize,
    at: usize,
    last: usize,
    overwritten_count: usize,
}

struct Search<'a> {
    program: &'a Program,
    text: &'a str,
    slots: Vec<usize>,
    choices: Vec<Choice>,
    /// Slots with their earlier values.
    overwritten: Vec<(usize, usize)>,
}

impl Search<'_> {
    /// The position at which the instructions from `next` reach their `Match`, if they do.
    fn run(&mut self, mut next: usize, mut at: usize, is_backward: bool) -> Option<Option<usize>> {
        let (choice_count, overwritten_count) = (self.choices.len(), self.overwritten.len());
        loop {
            let is_full = self.choices.len() + self.overwritten.len() >= ENTRIES_MAX;
            spend(if is_full { usize::MAX } else { 1 })?;
            if matches!(self.program.instructions[next], Instruction::Match) {
                self.choices.truncate(choice_count);
                return Some(Some(at));
            }
            if let Some(reached) = self.execute(&mut next, at, is_backward)? {
                at = reached;
            } else if self.choices.len() > choice_count {
                let choice = self.choices.pop()?;
                self.restore(choice.overwritten_count);
                (next, at) = (choice.next, choice.at);
                self.give_back(next, at, choice.last);
            } else {
                self.restore(overwritten_count);
                return Some(None);
            }
        }
    }

    /// Executes one instruction, and returns the new position unless it fails.
    fn execute(&mut self, next: &mut usize, at: usize, is_backward: bool) -> Option<Option<usize>> {
        let (before, after) = self.text.as_bytes().split_at(at);
        let is_edge = |byte: Option<&u8>, of_line| byte.is_none_or(|it| of_line && *it == b'\n');
        let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
        *next += 1;
        Some(match self.program.instructions[*next - 1] {
            Instruction::Run { set, min, max } => {
                let (count, shortest) = self.take(set, min, at, is_backward)?;
                if count < min {
                    return Some(None);
                }
                let (_, longest) = self.take(set, max - min, shortest, is_backward)?;
                self.give_back(*next, longest, shortest);
                Some(longest)
            }
            Instruction::Split(first, second) => {
                self.offer(second, at, at);
                *next = first;
                Some(at)
            }
            Instruction::Jump(target) => {
                *next = target;
                Some(at)
            }
            Instruction::Save(slot) => {
                self.overwritten.push((slot, std::mem::replace(&mut self.slots[slot], at)));
                Some(at)
            }
            Instruction::Progress(slot) => (self.slots[slot] != at).then_some(at),
            Instruction::Reference(slot) => {
                let group = self.text.get(self.slots[slot]..self.slots[slot + 1]).unwrap_or("");
                spend(group.len())?;
                if is_backward {
                    before.strip_suffix(group.as_bytes()).map(<[u8]>::len)
                } else {
                    after.starts_with(group.as_bytes()).then_some(at + group.len())
                }
            }
            Instruction::Start { of_line } => is_edge(before.last(), of_line).then_some(at),
            Instruction::End { of_line } => is_edge(after.first(), of_line).then_some(at),
            Instruction::WordBoundary(is_wanted) => {
                let differs =
                    before.last().is_some_and(is_word) != after.first().is_some_and(is_word);
                (differs == is_wanted).then_some(at)
            }
            Instruction::Inner { look, next: target } => {
                let end = self.run(*next, at, look.map_or(is_backward, is_behind))?;
                *next = target;
                match look {
                    None => end,
                    Some(LookAround::LookAhead | LookAround::LookBehind) => end.and(Some(at)),
                    Some(_) => end.is_none().then_some(at),
                }
            }
            Instruction::Match => Some(at),
        })
    }

    /// Reads up to `max` characters of a set. Returns their number and the position beyond them.
    fn take(
        &self,
        set: usize,
        max: usize,
        mut at: usize,
        is_backward: bool,
    ) -> Option<(usize, usize)> {
        let (ranges, mut count) = (&self.program.sets[set], 0);
        while count < max
            && let Some((found, beyond)) = self.read(at, is_backward)
            && let Some(range) = ranges.get(ranges.partition_point(|range| range.1 < found))
            && range.0 <= found
        {
            (count, at) = (count + 1, beyond);
        }
        spend(count).map(|()| (count, at))
    }

    fn read(&self, at: usize, is_backward: bool) -> Option<(char, usize)> {
        if is_backward {
            self.text[..at].chars().next_back().map(|found| (found, at - found.len_utf8()))
        } else {
            self.text[at..].chars().next().map(|found| (found, at + found.len_utf8()))
        }
    }

    /// Offers the positions that follow `at` on the way to `last`.
    fn give_back(&mut self, next: usize, at: usize, last: usize) {
        if at != last
            && let Some((_, nearer)) = self.read(at, last < at)
        {
            self.offer(next, nearer, last);
        }
    }

    fn offer(&mut self, next: usize, at: usize, last: usize) {
        self.choices.push(Choice { next, at, last, overwritten_count: self.overwritten.len() });
    }

    fn restore(&mut self, count: usize) {
        for (slot, value) in self.overwritten.drain(count..).rev() {
            self.slots[slot] = value;
        }
    }
}
